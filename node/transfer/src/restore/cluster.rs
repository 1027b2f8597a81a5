//! The restore of a whole cluster. The keyspace `default` is closed first and opened last. A keyspace that cannot be restored stays
//! closed, and holds up no other. While any is closed, the same command resumes the restore.

use std::collections::BTreeSet;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::tenants::{OrderState, TenantList, TenantPhase};
use althing_admin::transfer::{TransferReport, cluster_in_use};
use althing_admin::{KeyspaceRequest, KeyspaceStatus, Partitioning};
use althing_backup::catalog::{Point, date};
use althing_backup::history::ClusterHistory;
use althing_backup::lineage::Lineage;
use althing_backup::owners::name_of;
use althing_backup::storage::Storage;
use althing_backup::work::restore::{REVISION_JUMP, clock_time};
use althing_backup::{BackupError, Revision};
use futures::{StreamExt, stream};
use tracing::{info, warn};

use super::identity::{self, LoadTarget};
use super::times::SavedPoint;
use super::{RestoreRun, RestoreScope, folders};
use crate::backup::total;
use crate::destination::{check_default_replaceable, list_tenants};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::location::some_of;

/// Each load waits some seconds for the scheduler. This is half of the stages that a cluster takes.
pub(crate) const CONCURRENT_LOADS_MAX: usize = 8;
/// Members report their shards every second; these are for five times as long.
const REPORT_ROUNDS: u32 = 20;
const REPORT_PAUSE: Duration = Duration::from_millis(250);

/// The history to restore, as of a time. `clusters` are the one that a person has named, and the one that is restored.
pub(crate) async fn history(
    storage: &Storage,
    url: &str,
    clusters: (Option<&str>, Option<&str>),
    until: Option<u64>,
) -> Result<ClusterHistory, TransferError> {
    let found = ClusterHistory::find(storage, clusters.0, clusters.1, until.unwrap_or(u64::MAX)).await?;
    if let Some(found) = found.as_ref().filter(|_| until.is_none())
        && let Some((time, names)) = found.missed_last(storage).await?
    {
        let (time, names) = (date(time), some_of(&names));
        warn!(
            "the last backup of all keyspaces, at {time}, has missed {names}; only an earlier state of these is saved"
        );
    }
    if let Some(ClusterHistory { departed, index, .. }) = &found {
        for name in departed.iter().filter(|name| !index.keyspaces.contains_key(*name)) {
            warn!("{name} is left out: its tenant has departed since, and this cluster's backups of it are gone");
        }
    }
    found.ok_or_else(|| {
        let when = if until.is_some() { " up to that time" } else { "" };
        TransferError::new(format!(
            "{url} has no backup of all keyspaces{when}\n  check the location, or name the keyspace that was saved"
        ))
    })
}

/// The layout that the keyspace was given; `None` if it is as in a new cluster.
fn declared(keyspace: &KeyspaceStatus) -> Option<KeyspaceRequest> {
    let initial = KeyspaceRequest {
        shards: 1,
        partitioning: Some(Partitioning::Range { split_keys: Vec::new() }),
        ..KeyspaceRequest::default()
    };
    Some(keyspace.settings()).filter(|layout| *layout != initial)
}

/// Whether an interrupted restore has finished this keyspace: only a load makes revisions jump so far.
fn is_restored(keyspace: &KeyspaceStatus, through: i64) -> bool {
    let has_jumped = |revision: i64| {
        let is_from_clock = revision > through && clock_time(Revision(revision)).is_some();
        is_from_clock || revision >= through.saturating_add(REVISION_JUMP / 2)
    };
    !keyspace.loading && keyspace.shards.iter().any(|shard| has_jumped(shard.revision))
}

/// A keyspace that is still to be restored.
struct PendingLoad {
    endpoints: Endpoints,
    layout: KeyspaceRequest,
    /// What to restore, or why there is nothing.
    backup: Result<SavedPoint, BackupError>,
}

/// The cluster's keyspaces. A restore that has just opened `default` and left others closed shows in its revision only after the
/// next report, so that is awaited.
async fn present(endpoints: &Endpoints) -> Result<(TenantList, Vec<KeyspaceStatus>), TransferError> {
    let (mut list, mut present) = (TenantList::default(), Vec::new());
    for _ in 0..REPORT_ROUNDS {
        let target = endpoints.target()?;
        list = target.tenants().await?;
        present = target.members.keyspaces().await?;
        present.retain(|keyspace| {
            list.named(&keyspace.name)
                .is_none_or(|tenant| !tenant.temporary && tenant.phase != TenantPhase::Dropping)
        });
        let may_be_outdated =
            |one: &KeyspaceStatus| one.name == DEFAULT_KEYSPACE && !one.loading && !is_restored(one, 0);
        if !(present.iter().any(|keyspace| keyspace.loading) && present.iter().any(may_be_outdated)) {
            break;
        }
        tokio::time::sleep(REPORT_PAUSE).await;
    }
    Ok((list, present))
}

/// What is left to restore, with `default` last: the keyspaces of the index, and those that are declared here. If none has a backup
/// that the keys open, or the backups of any cannot give the time, that is found before anything changes.
async fn pending_loads(
    run: &RestoreRun<'_>,
    history: &ClusterHistory,
    endpoints: &Endpoints,
    point: Point,
) -> Result<Vec<PendingLoad>, TransferError> {
    let (list, present) = present(endpoints).await?;
    let find = |name: &str| present.iter().find(|keyspace| keyspace.name == name);
    let closed = present
        .iter()
        .filter(|keyspace| keyspace.loading)
        .map(|keyspace| &keyspace.name);
    let mut names: BTreeSet<&String> = closed.collect();
    let has_left_some = !names.is_empty() && find(DEFAULT_KEYSPACE).is_some_and(|default| is_restored(default, 0));
    if !has_left_some {
        if let Some(refusal) = cluster_in_use(&present) {
            return Err(TransferError::new(refusal));
        }
        let unused = present
            .iter()
            .filter(|keyspace| keyspace.shards.iter().all(|shard| shard.revision <= 1));
        names.extend(
            unused
                .map(|keyspace| &keyspace.name)
                .chain(history.index.keyspaces.keys()),
        );
    }
    let (mut loads, mut unsaved, mut lineage) = (Vec::new(), Vec::new(), Lineage::new(run.storage));
    for name in names {
        let mut backup = run.saved_point(history, name, point).await;
        let through = backup.as_ref().map_or(0, |saved| saved.through.0);
        if find(name).is_some_and(|found| is_restored(found, through)) {
            info!("{name} is restored already");
            continue;
        }
        match &mut backup {
            Ok(saved) => {
                let target = LoadTarget {
                    list: &list,
                    keyspace: name,
                    recipients: identity::recipients(find(name)),
                };
                let checked = identity::check(run.request, &mut lineage, target, &saved.folder, &history.cluster);
                backup = checked.await.and(backup);
            }
            Err(BackupError::NoBackup { what })
                if time_of(point).is_some() && history.index.keyspaces.contains_key(name) =>
            {
                *what += &format!(". Restore it alone, with --keyspace {name}");
                unsaved.push(name.clone());
            }
            Err(_) => {}
        }
        let saved = history.index.keyspaces.get(name).map(|saved| saved.layout.clone());
        let layout = find(name)
            .and_then(declared)
            .or(saved)
            .or_else(|| find(name).map(|keyspace| keyspace.settings()));
        loads.push(PendingLoad {
            endpoints: endpoints.of_keyspace(name),
            layout: layout.unwrap_or_default(),
            backup,
        });
    }
    if let Some(time) = time_of(point)
        && !unsaved.is_empty()
        && (!matches!(run.request.scope, RestoreScope::SavedKeyspaces)
            || unsaved.len() == history.index.keyspaces.len())
    {
        return Err(run.time_refusal(&history.cluster, time, &unsaved).await);
    }
    loads.sort_by_key(|load| load.endpoints.keyspace == DEFAULT_KEYSPACE);
    let is_hopeless = loads.len() == present.len().max(history.index.keyspaces.len())
        && loads.iter().all(|load| load.backup.is_err());
    if let Some(PendingLoad {
        endpoints,
        backup: Err(why),
        ..
    }) = loads.last().filter(|_| is_hopeless)
    {
        return Err(TransferError::new(format!("keyspace {}: {why}", endpoints.keyspace)));
    }
    Ok(loads)
}

fn time_of(point: Point) -> Option<u64> {
    match point {
        Point::Time(time) => Some(time),
        Point::Latest | Point::Revision(_) => None,
    }
}

/// Closes the pending keyspaces, the last one first, and returns them.
///
/// The leader's figures of keys and revisions are up to a second old, so a keyspace that was finished just now is listed as
/// pending, and refuses to be closed. A refusal is repeated for longer than that, and the list is current afterwards.
async fn close_pending<Load>(
    list: impl AsyncFn() -> Result<Vec<Load>, TransferError>,
    close: impl AsyncFn(&Load) -> Result<(), TransferError>,
) -> Result<Vec<Load>, TransferError> {
    let mut loads = list().await?;
    'listed: loop {
        for load in loads.iter().rev() {
            if let Err(refusal) = close(load).await {
                let left = list().await?;
                if left.len() >= loads.len() {
                    return Err(refusal);
                }
                loads = left;
                continue 'listed;
            }
        }
        return Ok(loads);
    }
}

/// Records the saved cluster's orders as spent, so that none is carried out on the restored keys.
async fn record_orders(
    history: &ClusterHistory,
    storage: &Storage,
    endpoints: &Endpoints,
) -> Result<(), TransferError> {
    let target = endpoints.target()?;
    for mut order in history.orders(storage).await? {
        if order.state == OrderState::Open {
            order.state = OrderState::Failed;
        }
        let mut standing = target.record(&order).await?;
        // A recreated object has been faster.
        if standing.state == OrderState::Open {
            standing.state = OrderState::Failed;
            target.record(&standing).await?;
        }
    }
    Ok(())
}

pub(super) async fn restore(
    run: &RestoreRun<'_>,
    endpoints: &Endpoints,
    point: Point,
) -> Result<TransferReport, TransferError> {
    let RestoreRun {
        request,
        storage,
        stages,
        ..
    } = *run;
    let tenants = list_tenants(&endpoints.target()?).await?;
    check_default_replaceable(&tenants)?;
    let (url, own) = (&request.location.url, &tenants.cluster);
    let history = history(storage, url, (request.history.as_deref(), Some(own)), time_of(point)).await?;
    let cluster = history.cluster.as_str();
    let list = async || pending_loads(run, &history, endpoints, point).await;
    let close = async |load: &PendingLoad| {
        let uid = load
            .backup
            .as_ref()
            .ok()
            .and_then(|saved| folders::restored_uid(&saved.folder, cluster, &tenants, &load.endpoints.keyspace));
        load.endpoints.target()?.close(load.layout.clone(), uid).await?;
        stages.has_closed.set(true);
        Ok(())
    };
    let loads = close_pending(list, close).await?;
    let tenants = endpoints.target()?.tenants().await?;
    record_orders(&history, storage, endpoints).await?;
    let restore = async |load: &PendingLoad| {
        let restored = match &load.backup {
            Ok(SavedPoint { folder, point, .. }) => match run.find(&tenants, folder, *point, Some(cluster)).await {
                Ok(found) => run.load(&load.endpoints, &tenants, folder, *point, found).await,
                Err(error) => Err(error),
            },
            Err(why) => Err(why.clone().into()),
        };
        stages.release(&load.endpoints.keyspace).await;
        restored.map_err(|failure| format!("keyspace {}: {}", load.endpoints.keyspace, failure))
    };
    let (others, last) = loads.split_at(loads.partition_point(|load| load.endpoints.keyspace != DEFAULT_KEYSPACE));
    let is_about_one = matches!(request.scope, RestoreScope::Unnamed) && loads.len() == 1;
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for group in [others, last] {
        let mut results = stream::iter(group).map(&restore).buffer_unordered(CONCURRENT_LOADS_MAX);
        while let Some(restored) = results.next().await {
            match restored {
                Ok(report) => {
                    if !is_about_one {
                        info!("{}", report.summary);
                    }
                    reports.push(report);
                }
                Err(failure) => failures.push(failure),
            }
        }
    }
    failures.sort();
    // Each failure says what has become of its keyspace.
    stages.has_closed.set(false);
    let mut names: BTreeSet<&String> = history.index.keyspaces.keys().collect();
    names.extend(loads.iter().map(|load| &load.endpoints.keyspace));
    let mut others = storage.keyspaces().await.unwrap_or_default();
    others.retain(|name| !names.contains(name) && name_of(name) == *name);
    if !others.is_empty() {
        info!(
            "there are backups of {} too: of tenants that were deleted or came later, of other clusters, or saved by rollbacks. `backup --list` shows whose they are",
            some_of(&others)
        );
    }
    if !failures.is_empty() {
        let failure = format!(
            "{} of {} keyspaces are not restored from cluster {cluster}, and stay closed\n{}",
            failures.len(),
            names.len(),
            failures.join("\n")
        );
        let done = TransferReport {
            history: Some(cluster.to_owned()),
            ..TransferReport::default()
        };
        return Err(TransferError::partial(failure, done));
    }
    if let Some(only) = reports.pop_if(|_| is_about_one) {
        return Ok(only);
    }
    Ok(TransferReport {
        summary: format!(
            "{} keyspaces are restored from cluster {cluster}, with their layouts",
            names.len()
        ),
        history: Some(cluster.to_owned()),
        ..total(reports.iter())
    })
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// `blue` refuses to be closed. Returns the pending keyspaces, and those that were closed.
    async fn close_with(lists: &[&[&'static str]]) -> (Result<Vec<&'static str>, TransferError>, Vec<&'static str>) {
        let (lists, closed) = (RefCell::new(lists.iter()), RefCell::new(Vec::new()));
        let list = async || Ok(lists.borrow_mut().next().unwrap().to_vec());
        let close = async |name: &&'static str| {
            if *name == "blue" {
                return Err(TransferError::new("has had keys".to_owned()));
            }
            closed.borrow_mut().push(*name);
            Ok(())
        };
        let pending = close_pending(list, close).await;
        (pending, closed.into_inner())
    }

    #[tokio::test]
    async fn a_keyspace_that_an_outdated_list_calls_pending_is_left_as_it_is() {
        let (pending, closed) = close_with(&[&["amber", "blue", "default"], &["amber", "default"]]).await;
        assert_eq!(pending.unwrap(), ["amber", "default"]);
        assert_eq!(closed, ["default", "default", "amber"]);
    }

    #[tokio::test]
    async fn a_keyspace_that_refuses_and_is_not_restored_ends_the_restore() {
        let (pending, closed) = close_with(&[&["amber", "blue", "default"][..]; 2]).await;
        assert!(pending.unwrap_err().to_string().contains("has had keys"));
        assert_eq!(closed, ["default"]);
    }
}
