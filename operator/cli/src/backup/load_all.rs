//! `restore --all-keyspaces`. The keyspace `default` is closed first and opened last: while it is being loaded, the restore has
//! not ended, and the same command resumes it.

use althing_admin::{KeyspaceRequest, KeyspaceStatus, Partitioning};
use althing_backup::catalog::{Point, plan_with_key, saved_by};
use althing_backup::cluster_index::ClusterIndex;
use althing_backup::format::Key;
use althing_backup::storage::Storage;
use althing_backup::target::admin::settings;
use althing_backup::work::restore::REVISION_JUMP;
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_plan::backup::run::cluster_in_use;

use super::args::Restore;
use super::load::restore_keyspace;
use super::reach::Reach;
use super::{sum, tell};
use crate::error::Error;

/// The newest index up to a time.
pub(super) async fn index(storage: &Storage, url: &str, until: Option<u64>) -> Result<ClusterIndex, Error> {
    let found = ClusterIndex::read(storage, until.unwrap_or(u64::MAX)).await?;
    found.map(|(_, index)| index).ok_or_else(|| {
        let when = if until.is_some() { " up to that time" } else { "" };
        Error::Data(format!(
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
    Some(settings(keyspace.clone())).filter(|layout| *layout != initial)
}

/// Whether an interrupted restore has finished this keyspace: only a load makes revisions jump so far.
fn is_restored(keyspace: &KeyspaceStatus, through: i64) -> bool {
    let jumped = through.saturating_add(REVISION_JUMP / 2);
    !keyspace.loading && keyspace.shards.iter().any(|shard| shard.revision >= jumped)
}

/// A keyspace that is still to be restored.
struct PendingLoad {
    reach: Reach,
    layout: KeyspaceRequest,
    point: Point,
}

/// What is left to restore, with `default` last. A missing backup or key is found here, before anything changes.
async fn pending_loads(
    index: &ClusterIndex,
    storage: &Storage,
    key: Option<&Key>,
    reach: &Reach,
    point: Point,
) -> Result<Vec<PendingLoad>, Error> {
    let present = reach.target()?.members.keyspaces().await?;
    if let Some(refusal) = cluster_in_use(&present) {
        return Err(Error::Data(refusal));
    }
    let mut loads = Vec::new();
    for (name, saved) in &index.keyspaces {
        let manifests = storage.list_readable(name).await?.0.manifests;
        let point = time_of(point).map_or(point, |time| saved_by(&manifests, time));
        let plan = plan_with_key(&manifests, point, key.map(Key::encryption).as_ref());
        let plan = plan.map_err(|error| Error::Data(format!("keyspace {name}: {error}")))?;
        let found = present.iter().find(|keyspace| keyspace.name == *name);
        if found.is_some_and(|found| is_restored(found, plan.through.0)) {
            eprintln!("{name} is restored already");
        } else {
            loads.push(PendingLoad {
                reach: reach.of_keyspace(name),
                layout: found.and_then(declared).unwrap_or_else(|| saved.layout.clone()),
                point,
            });
        }
    }
    loads.sort_by_key(|load| load.reach.keyspace == DEFAULT_KEYSPACE);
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
    list: impl AsyncFn() -> Result<Vec<Load>, Error>,
    close: impl AsyncFn(&Load) -> Result<(), Error>,
) -> Result<Vec<Load>, Error> {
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

pub(super) async fn restore(
    args: &Restore,
    storage: &Storage,
    key: Option<&Key>,
    reach: &Reach,
    point: Point,
) -> Result<(), Error> {
    let index = index(storage, &args.place.url, time_of(point)).await?;
    let list = async || pending_loads(&index, storage, key, reach, point).await;
    let close = async |load: &PendingLoad| {
        load.reach.target()?.close(load.layout.clone()).await?;
        Ok(())
    };
    let mut reports = Vec::new();
    for load in close_pending(list, close).await? {
        let (sentence, fields) = restore_keyspace(args, storage, key, &load.reach, load.point).await?;
        eprintln!("{sentence}");
        reports.push(fields);
    }
    let sentence = format!("{} keyspaces are restored, with their layouts", index.keyspaces.len());
    tell(args.output, &sentence, &sum(reports.iter()))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// `blue` refuses to be closed. Returns the pending keyspaces, and those that were closed.
    async fn close_with(lists: &[&[&'static str]]) -> (Result<Vec<&'static str>, Error>, Vec<&'static str>) {
        let (lists, closed) = (RefCell::new(lists.iter()), RefCell::new(Vec::new()));
        let list = async || Ok(lists.borrow_mut().next().unwrap().to_vec());
        let close = async |name: &&'static str| {
            if *name == "blue" {
                return Err(Error::Data("has had keys".to_owned()));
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
