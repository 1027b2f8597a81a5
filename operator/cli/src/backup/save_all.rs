//! `backup --all-keyspaces`: each keyspace is saved as it would be alone, and an index names them with their layouts. One that
//! fails does not keep the others from being saved.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_admin::{KeyspaceState, KeyspaceStatus};
use althing_backup::cluster_index::{ClusterIndex, IndexedKeyspace};
use althing_backup::storage::Storage;
use althing_backup::target::admin::{AdminTarget, settings};
use althing_backup::writers::BackupWriter;
use althing_crds::names::{DEFAULT_KEYSPACE, TEST_KEYSPACE};
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use serde_json::{Value, json};

use super::follower_status::FollowerStatus;
use super::reach::Reach;
use super::save::{BackupRun, now};
use super::writer::announce;
use super::{sum, tell};
use crate::error::Error;

/// How soon a follower notices a new keyspace, and tries a failed one again.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// A follower that lasts for so many segments works. Storage that only refuses writes lets it start.
const STABLE_SEGMENTS: u64 = 3;

/// The keyspaces that belong into a backup.
async fn present(cluster: &AdminTarget) -> Result<Vec<KeyspaceStatus>, Error> {
    let mut keyspaces = cluster.members.keyspaces().await?;
    keyspaces.retain(|keyspace| is_created(keyspace) && !keyspace.name.starts_with(TEST_KEYSPACE));
    if keyspaces
        .iter()
        .any(|keyspace| is_default(keyspace) && keyspace.loading)
    {
        return Err(Error::Data(
            "the cluster is being restored\n  back it up when that has ended".to_owned(),
        ));
    }
    Ok(keyspaces)
}

/// A member that has just started lists every keyspace as being created, also those with keys.
fn is_created(keyspace: &KeyspaceStatus) -> bool {
    match keyspace.state {
        KeyspaceState::Active => true,
        KeyspaceState::Creating => keyspace.shards.iter().any(|shard| shard.revision > 1),
        KeyspaceState::Dropping => false,
    }
}

fn is_default(keyspace: &KeyspaceStatus) -> bool {
    keyspace.name == DEFAULT_KEYSPACE
}

/// Writes the index if it has changed, and returns it with its time. It waits for a backup of `default`, which shows that the
/// location is this cluster's: otherwise an empty cluster would displace a good index.
async fn write_index(
    storage: &Storage,
    cluster: &AdminTarget,
    is_saved: impl Fn(u32) -> bool,
) -> Result<Option<(u64, ClusterIndex)>, Error> {
    let before = ClusterIndex::read(storage, u64::MAX).await?;
    // After the index: a follower may have added a keyspace to it meanwhile.
    let keyspaces = present(cluster).await?;
    if !keyspaces
        .iter()
        .any(|keyspace| is_default(keyspace) && is_saved(keyspace.id))
    {
        return Ok(None);
    }
    // Later than the one before, whatever the clocks say.
    let since = before.as_ref().map_or(0, |(time, _)| time.saturating_add(1)).max(now());
    let indexed = keyspaces.into_iter().map(|keyspace| {
        let (name, id, layout) = (keyspace.name.clone(), keyspace.id, settings(keyspace));
        (name, IndexedKeyspace { id, layout, since })
    });
    let old = before.as_ref().map(|(_, index)| index);
    let index = ClusterIndex::next(old, &cluster.cluster().await?, indexed.collect(), is_saved);
    if old == Some(&index) {
        return Ok(before);
    }
    index.write(storage, since).await?;
    Ok(Some((since, index)))
}

/// This cluster, as a writer of all its keyspaces.
pub(super) async fn writer(reach: &Reach) -> Result<BackupWriter, Error> {
    let cluster = reach.target()?;
    let names = present(&cluster).await?.into_iter().map(|keyspace| keyspace.name);
    Ok(BackupWriter::of_all(cluster.cluster().await?, names))
}

/// Saves each keyspace once.
pub(super) async fn save(run: &BackupRun<'_>, reach: &Reach) -> Result<(), Error> {
    let cluster = reach.target()?;
    let (mut saved, mut failures) = (BTreeMap::<u32, Value>::new(), Vec::new());
    for KeyspaceStatus { id, name, loading, .. } in present(&cluster).await? {
        if loading {
            eprintln!("{name} is being loaded, and is not backed up");
            continue;
        }
        match run.save(&reach.of_keyspace(&name), &name).await {
            Ok((sentence, fields)) => {
                eprintln!("{sentence}");
                saved.insert(id, fields);
            }
            Err(error) => failures.push(format!("keyspace {name}: {error}")),
        }
    }
    let index = write_index(run.storage, &cluster, |id| saved.contains_key(&id)).await?;
    let conflict = if saved.is_empty() {
        None
    } else {
        announce(run.storage, &writer(reach).await?).await
    };
    let Some((written, index)) = index.filter(|_| failures.is_empty()) else {
        return Err(Error::Data(format!(
            "{}\n  {} other keyspaces are backed up",
            failures.join("\n"),
            saved.len()
        )));
    };
    let url = &run.args.place.url;
    let mut fields = sum(saved.values());
    fields["history"] = index.cluster().into();
    fields["conflict"] = conflict.into();
    fields["place"] = url.as_str().into();
    fields["keyspaceIds"] = json!(saved.keys().collect::<Vec<_>>());
    fields["from"] = index.restorable_from(|id| saved.get(&id)?["from"].as_u64()).into();
    fields["until"] = written.max(now()).into();
    let sentence = format!("{} keyspaces are backed up to {url}, with their layouts", saved.len());
    tell(run.args.output, &sentence, &fields)
}

async fn follow_keyspace(run: &BackupRun<'_>, reach: Reach, id: u32, status: &FollowerStatus) {
    let name = &reach.keyspace;
    let mut has_failed = false;
    loop {
        let clear_failure = async {
            loop {
                let had_started = status.state().saved.contains_key(&id);
                tokio::time::sleep(Duration::from_secs(run.args.every.saturating_mul(STABLE_SEGMENTS))).await;
                if had_started {
                    status.state().failures.remove(&id);
                    has_failed = false;
                }
            }
        };
        let error: Error = tokio::select! {
            Err(error) = run.follow(&reach, name, status) => error,
            never = clear_failure => never,
        };
        let failure = format!("keyspace {name}: {error}");
        eprintln!("{failure}");
        status.state().saved.remove(&id);
        // A single failure is normal, as when a tenant enables authentication.
        if std::mem::replace(&mut has_failed, true) {
            status.state().failures.insert(id, failure);
        }
        tokio::time::sleep(LIST_INTERVAL).await;
    }
}

/// Follows all keyspaces, also those that come later.
pub(super) async fn follow(run: &BackupRun<'_>, reach: &Reach, status: &FollowerStatus) -> Result<(), Error> {
    let cluster = reach.target()?;
    let mut followers = FuturesUnordered::new();
    let mut handles = BTreeMap::<(u32, String), AbortHandle>::new();
    let mut keyspaces = present(&cluster).await?;
    let mut indexed = Vec::new();
    loop {
        keyspaces.retain(|keyspace| !keyspace.loading);
        handles.retain(|(id, name), handle| {
            let stays = keyspaces
                .iter()
                .any(|keyspace| keyspace.id == *id && keyspace.name == *name);
            if !stays {
                handle.abort();
                status.state().saved.remove(id);
                status.state().failures.remove(id);
            }
            stays
        });
        for KeyspaceStatus { id, name, .. } in &keyspaces {
            handles.entry((*id, name.clone())).or_insert_with(|| {
                let (follower, handle) = abortable(follow_keyspace(run, reach.of_keyspace(name), *id, status));
                followers.push(follower);
                handle
            });
        }
        let list = async {
            tokio::time::sleep(LIST_INTERVAL).await;
            let listed = present(&cluster).await?;
            let saved = status.state().saved.clone();
            let is_saved = |id: u32| saved.contains_key(&id);
            let state = listed
                .iter()
                .map(|one| (one.id, is_saved(one.id), settings(one.clone())));
            let state: Vec<_> = state.collect();
            // Requests to the storage cost money.
            if state != indexed {
                write_index(run.storage, &cluster, is_saved).await?;
                indexed = state;
            }
            Ok::<_, Error>(listed)
        };
        let mut list = std::pin::pin!(list);
        keyspaces = loop {
            tokio::select! {
                listed = &mut list => break listed?,
                Some(_) = followers.next() => {}
            }
        };
    }
}
