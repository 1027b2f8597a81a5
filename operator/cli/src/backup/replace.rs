//! `restore --replace`: empties a keyspace that serves, so that it can be rolled back in place. Nothing is dropped until the backup to
//! restore has been read whole, and the keyspace is frozen and saved up to its last write. An interrupted run begins anew.

use althing_admin::KeyspaceState;
use althing_backup::Revision;
use althing_backup::catalog::Point;
use althing_backup::format::Key;
use althing_backup::storage::Storage;
use althing_backup::target::Nowhere;
use althing_backup::target::admin::{AdminTarget, settings};
use althing_backup::work::backup::Backups;
use althing_backup::work::restore::{Restore as Restoration, RestoreOptions};
use althing_crds::names::DEFAULT_KEYSPACE;
use futures::{StreamExt, TryStreamExt, stream};

use super::args::Restore;
use super::meter::Meter;
use super::notes::Notes;
use super::reach::Reach;
use super::save::{now, warn_of_lost_keys};
use crate::error::Error;

const CONCURRENT_LISTINGS_MAX: usize = 16;

/// Leaves the keyspace empty and closed, with its settings. Returns the history to restore from, and the last revision of the
/// keyspace that this run or an interrupted one has dropped.
pub(super) async fn make_room(
    args: &Restore,
    (storage, key): (&Storage, Option<&Key>),
    reach: &Reach,
    point: Point,
    save_as: &str,
) -> Result<(String, Option<Revision>), Error> {
    let keyspace = reach.keyspace.as_str();
    if keyspace == DEFAULT_KEYSPACE {
        return Err(Error::Data(
            "the keyspace default cannot be replaced\n  restore it into another keyspace, or into a new cluster"
                .to_owned(),
        ));
    }
    let target = reach.target()?;
    let (own, meter) = (target.cluster().await?, Meter::new("verifying"));
    let check = Restoration {
        storage,
        keyspace: args.place.name.as_deref().unwrap_or(keyspace),
        key,
        prefix: Default::default(),
        report: &|progress| meter.show(progress),
        note: &|_| {},
    };
    let mut options = RestoreOptions::default();
    (options.history, options.own_cluster) = (args.history.as_deref(), Some(own.as_str()));
    let (_, history) = check.run_with(point, None, &Nowhere, options).await?;
    drop(meter);

    let present = known_status(&target).await?;
    let serving = present
        .as_ref()
        .filter(|present| present.state == KeyspaceState::Active && !present.loading);
    let mut replaced = check_name(storage, &target, (&own, serving.map(|present| present.id)), save_as).await?;
    let is_unused = serving.is_none_or(|present| present.shards.iter().all(|shard| shard.revision <= 1));
    if is_unused && replaced <= Some(Revision(1)) {
        replaced = revision_saved_before(storage, &target, &own).await?;
    }
    Notes::forget(&target).await?;
    if serving.is_some() {
        // An interrupted run may have left it frozen.
        target.set_frozen(false).await?;
        let source = reach.of_keyspace(keyspace).source().await?.without_lost_values();
        let meter = Meter::new("backing up");
        let backups = Backups {
            source: &source,
            storage,
            keyspace: save_as,
            key,
            now: &now,
            report: &|progress| meter.show(progress),
        };
        let mut stored = backups.stored().await?;
        backups.full(&mut stored).await?;
        // Clients have gone on meanwhile, and should not wait while all of that is saved.
        backups.changes(&mut stored).await?;
        let rest = async {
            target.set_frozen(true).await?;
            backups.changes(&mut stored).await
        };
        let saved = rest.await;
        if saved.is_err()
            && let Err(error) = target.set_frozen(false).await
        {
            meter.say(&format!("warning: {keyspace} may still refuse writes: {error}"));
        }
        let revision = saved?;
        replaced = replaced.max(Some(revision));
        warn_of_lost_keys(&source, &meter);
        meter.say(&format!("{keyspace} is backed up as {save_as} at revision {revision}"));
    }
    if let Some(present) = present {
        if present.loading {
            // The member that said so may be behind. The leader refuses this for a keyspace that serves.
            target.close(settings(present.clone())).await?;
        }
        target.drop_keyspace(present.id).await?;
        target.close(settings(present)).await?;
    }
    Ok((history, replaced))
}

/// The keyspace, once it is known whether it has keys. A member that has just started lists every keyspace as being created.
async fn known_status(target: &AdminTarget) -> Result<Option<althing_admin::KeyspaceStatus>, Error> {
    const TRIES_MAX: u32 = 120;
    const PAUSE: std::time::Duration = std::time::Duration::from_millis(250);
    for _ in 0..TRIES_MAX {
        match target.status().await? {
            Some(present) if present.state == KeyspaceState::Creating && !present.loading => {
                tokio::time::sleep(PAUSE).await;
            }
            known => return Ok(known),
        }
    }
    Err(Error::Data(format!(
        "the keyspace {} does not serve yet, so its keys cannot be saved; nothing is changed\n  run this again when it serves",
        target.keyspace
    )))
}

/// The newest revision that an interrupted run may have saved before it dropped the keyspace. A backup does not say which keyspace
/// it has replaced, so all of this cluster count whose names are no keyspace's.
async fn revision_saved_before(
    storage: &Storage,
    target: &AdminTarget,
    cluster: &str,
) -> Result<Option<Revision>, Error> {
    let keyspaces = target.members.keyspaces().await?;
    let mut names = storage.keyspaces().await?;
    names.retain(|name| keyspaces.iter().all(|keyspace| keyspace.name != *name));
    let listings = stream::iter(&names).map(|name| storage.list_readable(name));
    let mut listings = listings.buffer_unordered(CONCURRENT_LISTINGS_MAX);
    let mut newest = None;
    while let Some((listing, _)) = listings.try_next().await? {
        let of_cluster = listing.manifests.iter().filter(|backup| backup.cluster == cluster);
        newest = newest.max(of_cluster.map(|backup| backup.content.through()).max());
    }
    Ok(newest)
}

/// Refuses a name that stands for other keys. So a command that is repeated after its success changes nothing, nor does one that
/// is repeated in a restored cluster. `serving` is the keyspace's id, unless an interrupted run has closed it. Returns the newest
/// revision that is saved under the name.
async fn check_name(
    storage: &Storage,
    target: &AdminTarget,
    (cluster, serving): (&str, Option<u32>),
    save_as: &str,
) -> Result<Option<Revision>, Error> {
    let (listing, unreadable) = storage.list_readable(save_as).await?;
    let mut backups = listing.manifests.iter();
    let has_others =
        backups.any(|backup| backup.cluster != cluster || (serving.is_some() && backup.keyspace_id != serving));
    let is_keyspace = target
        .members
        .keyspaces()
        .await?
        .iter()
        .any(|other| other.name == save_as);
    if has_others || is_keyspace || !unreadable.is_empty() {
        return Err(Error::Data(format!(
            "{save_as} is the name of a keyspace or of other backups, such as those of an earlier rollback; nothing was changed\n  \
             save the present keys of {} under another name",
            target.keyspace
        )));
    }
    Ok(listing.manifests.iter().map(|backup| backup.content.through()).max())
}
