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

pub(super) async fn restore(
    args: &Restore,
    storage: &Storage,
    key: Option<&Key>,
    reach: &Reach,
    point: Point,
) -> Result<(), Error> {
    let time = match point {
        Point::Time(time) => Some(time),
        Point::Latest | Point::Revision(_) => None,
    };
    let index = index(storage, &args.place.url, time).await?;
    let present = reach.target()?.members.keyspaces().await?;
    if let Some(refusal) = cluster_in_use(&present) {
        return Err(Error::Data(refusal));
    }
    // A missing backup or key is found before anything changes.
    let mut loads = Vec::new();
    for (name, saved) in &index.keyspaces {
        let manifests = storage.list_readable(name).await?.0.manifests;
        let point = time.map_or(point, |time| saved_by(&manifests, time));
        let plan = plan_with_key(&manifests, point, key.map(Key::encryption).as_ref());
        let plan = plan.map_err(|error| Error::Data(format!("keyspace {name}: {error}")))?;
        let found = present.iter().find(|keyspace| keyspace.name == *name);
        if found.is_some_and(|found| is_restored(found, plan.through.0)) {
            eprintln!("{name} is restored already");
        } else {
            let layout = found.and_then(declared).unwrap_or_else(|| saved.layout.clone());
            loads.push((reach.of_keyspace(name), layout, point));
        }
    }
    loads.sort_by_key(|(reach, ..)| reach.keyspace == DEFAULT_KEYSPACE);
    for (reach, layout, _) in loads.iter().rev() {
        reach.target()?.close(layout.clone()).await?;
    }
    let mut reports = Vec::new();
    for (reach, _, point) in &loads {
        let (sentence, fields) = restore_keyspace(args, storage, key, reach, *point).await?;
        eprintln!("{sentence}");
        reports.push(fields);
    }
    let sentence = format!("{} keyspaces are restored, with their layouts", index.keyspaces.len());
    tell(args.output, &sentence, &sum(reports.iter()))
}
