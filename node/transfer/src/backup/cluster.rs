//! The backup of a whole cluster: each keyspace is saved as it would be alone, and an index names them with their layouts. One that
//! fails does not keep the others from being saved.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::KeyspaceRequest;
use althing_admin::tenants::{TenantInfo, TenantList, TenantPhase};
use althing_admin::transfer::TransferReport;
use althing_backup::cluster_index::{ClusterIndex, IndexedKeyspace};
use althing_backup::heartbeats::SavedKeyspace;
use althing_backup::homes::HomeRecords;
use althing_backup::manifest::Mark;
use althing_backup::source::Source;
use althing_backup::target::admin::AdminTarget;
use althing_backup::{departed, expiries};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tracing::{info, warn};

use super::fence::promoted_away;
use super::follower::{FollowerRun, RETRY_PAUSE, has_moved, note_fault};
use super::follower_status::FollowerStatus;
use super::queue::{SaveQueue, Timeouts};
use super::stop::{StopSender, StopSignal};
use super::{BackupRun, BackupScope, now, total};
use crate::endpoints::Endpoints;
use crate::error::TransferError;

/// How soon a follower notices a keyspace that comes or goes. Around a move, the delays at both ends and the switch must fit between two marks.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
/// After so many lists it ends the followers of keyspaces that have left, which have read their last changes by then.
const LISTS_PER_DEPARTURE: u32 = 5;
/// Between two looks at the layouts.
const INDEX_INTERVAL: Duration = Duration::from_secs(5);
/// The same after a keyspace's first backup, whose report waits for the index.
const INDEX_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A follower that lasts for so many segments works. Storage that only refuses writes lets it start.
const STABLE_SEGMENTS: u32 = 3;
/// Seconds between two looks of a follower at the index, if nothing changes. It is written again when it is a day old.
const INDEX_LOOK_SECONDS: u64 = 3_600;
/// How often tenants and layouts are listed until both lists agree. They differ if a tenant is deleted in between.
const LIST_TRIES_MAX: u32 = 5;

pub(crate) fn needs_backup(tenant: &TenantInfo) -> bool {
    !tenant.temporary
        && !matches!(
            tenant.phase,
            TenantPhase::Creating | TenantPhase::Deleted | TenantPhase::Dropping
        )
}

/// The tenants that belong into a backup. `default` is first.
async fn present(cluster: &AdminTarget) -> Result<TenantList, TransferError> {
    let mut list = cluster.tenants().await?;
    list.tenants.retain(needs_backup);
    list.tenants.sort_by_key(|tenant| tenant.name != DEFAULT_KEYSPACE);
    let is_standby = |default: &TenantInfo| default.closure.is_some() || list.standbys.contains_key(DEFAULT_KEYSPACE);
    if list
        .named(DEFAULT_KEYSPACE)
        .is_some_and(|default| default.phase == TenantPhase::Loading && !is_standby(default))
    {
        return Err(TransferError::new(
            "the cluster is being restored\n  back it up when that has ended".to_owned(),
        ));
    }
    Ok(list)
}

/// As [`present`], with the layout of each.
async fn with_layouts(cluster: &AdminTarget) -> Result<(TenantList, Vec<KeyspaceRequest>), TransferError> {
    for _ in 0..LIST_TRIES_MAX {
        let list = present(cluster).await?;
        let mut keyspaces = BTreeMap::from_iter(
            cluster
                .members
                .keyspaces()
                .await?
                .into_iter()
                .map(|keyspace| (keyspace.name.clone(), keyspace)),
        );
        let layouts = list
            .tenants
            .iter()
            .map(|tenant| keyspaces.remove(&tenant.name).map(|keyspace| keyspace.settings()));
        if let Some(layouts) = layouts.collect() {
            return Ok((list, layouts));
        }
        tokio::time::sleep(crate::destination::LIST_PAUSE).await;
    }
    Err(TransferError::new(
        "the members do not list the layouts of all tenants\n  try again".to_owned(),
    ))
}

/// Writes the index if it has changed or is old, and returns it with its time. A cluster's first one waits for a backup of `default`,
/// by which a restore finds the cluster, unless that is a standby. It also names the tenants whose backups have failed, so that
/// no check or restore succeeds without them.
async fn write_index(
    run: &BackupRun<'_>,
    cluster: &AdminTarget,
    [saved_uids, failed_uids]: &[BTreeSet<String>; 2],
) -> Result<Option<(u64, ClusterIndex)>, TransferError> {
    let storage = run.storage;
    let own = ClusterIndex::read_of(storage, Some(&cluster.tenants().await?.cluster), u64::MAX).await?;
    // After the index: a follower may have added a keyspace to it meanwhile.
    let (list, layouts) = with_layouts(cluster).await?;
    let is_saved = |uid: &str| saved_uids.contains(uid);
    let can_begin = |default: &TenantInfo| is_saved(&default.uid) || default.phase == TenantPhase::Loading;
    if own.is_none() && !list.named(DEFAULT_KEYSPACE).is_some_and(can_begin) {
        return Ok(None);
    }
    // A cluster's first one follows that of the cluster that it may be restored from.
    let before = match &own {
        Some(own) => Some(own.clone()),
        None => ClusterIndex::read(storage, u64::MAX).await?,
    };
    // Later than the one before, whatever the clocks say.
    let since = before.as_ref().map_or(0, |(time, _)| time.saturating_add(1)).max(now());
    let indexed = list.tenants.iter().zip(layouts).map(|(tenant, layout)| {
        (
            tenant.name.clone(),
            IndexedKeyspace {
                id: tenant.keyspace_id,
                layout,
                since,
            },
        )
    });
    let old = before.as_ref().map(|(_, index)| index);
    let is_due = |uid: &str| is_saved(uid) || failed_uids.contains(uid);
    let mut index = ClusterIndex::of_tenants(old, &list, indexed.collect(), is_due);
    // With the tenants that can be brought back.
    let recorded = (
        own.map(|(_, own)| own.departed).unwrap_or_default(),
        &cluster.tenants().await?,
    );
    let warn = |error: &althing_backup::BackupError| warn!("the backups of a departed tenant are not deleted: {error}");
    index.departed = departed::sweep(storage, &run.request.writer, recorded, now(), &warn).await?;
    if let Err(error) = expiries::sweep(storage, now()).await {
        warn!("the keys that a rollback has replaced are not deleted: {error}");
    }
    if let Some((written, old)) = &before
        && *old == index
        && !old.is_old(storage, *written, now()).await?
    {
        return Ok(before);
    }
    index.write(storage, since).await?;
    Ok(Some((since, index)))
}

/// Saves each keyspace once.
pub(super) async fn save(run: &BackupRun<'_>, endpoints: &Endpoints) -> Result<TransferReport, TransferError> {
    let cluster = endpoints.target()?;
    let (mut saved, mut uids, mut failures) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
    let mut tenants = present(&cluster).await?.tenants;
    for TenantInfo { name, .. } in tenants.extract_if(.., |tenant| tenant.phase == TenantPhase::Loading) {
        info!("{name} is being loaded, and is not backed up");
    }
    let is_about_one = run.request.scope == BackupScope::Unnamed && tenants.len() == 1;
    let queue = SaveQueue {
        connect: async |tenant: &TenantInfo| {
            let source = endpoints.of_keyspace(&tenant.name).source().await?;
            source.head().await?;
            Ok(source)
        },
        save: async |TenantInfo { name, .. }: &TenantInfo, source| {
            let backup = run.save(source, &endpoints.of_keyspace(name), name).await;
            if let (Ok(backup), false) = (&backup, is_about_one) {
                info!("{}", backup.report.summary);
            }
            backup
        },
        timeouts: Timeouts::DEFAULT,
    };
    for (tenant, outcome) in tenants.iter().zip(queue.run(&tenants).await) {
        match outcome {
            Ok(backup) => {
                uids.insert(backup.report.tenant.as_ref().unwrap_or(&tenant.uid).clone());
                saved.insert(backup.head.keyspace_id.unwrap_or(tenant.keyspace_id), backup);
            }
            Err(error) => failures.push((&tenant.uid, format!("keyspace {}: {error}", tenant.name))),
        }
    }
    let (list, url) = (present(&cluster).await?, &run.request.location.url);
    let mut records = HomeRecords::new(run.storage);
    let homes = records.read().await?;
    for tenant in tenants
        .iter()
        .filter(|tenant| homes.has_lost(&list.cluster, &tenant.name))
    {
        saved.retain(|_, backup| backup.report.name.as_ref() != Some(&tenant.name));
        failures.push((&tenant.uid, promoted_away(&tenant.name)));
    }
    // A tenant that was deleted or closed meanwhile needs no backup.
    let serves = |tenant: &TenantInfo| tenant.phase != TenantPhase::Loading;
    failures.retain(|(uid, _)| list.tenants.iter().any(|tenant| tenant.uid == **uid && serves(tenant)));
    let uids = [uids, failures.iter().map(|(uid, _)| (*uid).clone()).collect()];
    let mut failures = Vec::from_iter(failures.into_iter().map(|(_, failure)| failure));
    failures.sort();
    let mut report = TransferReport {
        summary: format!("{} keyspaces are backed up to {url}, with their layouts", saved.len()),
        history: Some(list.cluster.clone()),
        place: Some(url.clone()),
        keyspace_ids: saved.keys().copied().collect(),
        ..total(saved.values().map(|backup| &backup.report))
    };
    if let Some(only) = saved.values().next().filter(|_| is_about_one) {
        report = only.report.clone();
    }
    let (mut until, mut indexed) = (now(), None);
    match write_index(run, &cluster, &uids).await {
        Ok(Some((written, index))) => {
            until = until.max(written);
            (report.until, indexed) = (Some(until), Some(index));
        }
        Ok(None) => failures.push("the index is not written, because default is not backed up".to_owned()),
        Err(error) => failures.push(format!("the index is not written: {error}")),
    }
    let keyspaces = saved.iter().map(|(id, backup)| {
        let saved = Mark {
            time: until,
            revision: backup.head.revision.0,
        };
        let name = backup.report.folder.clone().unwrap_or_default();
        (*id, SavedKeyspace { name, saved })
    });
    // One that has failed may have older backups.
    let oldest = saved.values().filter_map(|backup| backup.report.from).min();
    let oldest = oldest.filter(|_| failures.is_empty());
    let ended = run.end_run(&list.cluster, None, keyspaces.collect(), oldest).await;
    if ended.is_none() && report.until.take().is_some() {
        failures.push("the heartbeat is not written, so the end of this run cannot be restored by its time".to_owned());
    }
    report.conflict = ended.flatten();
    if let Some(index) = indexed
        && let Some(earliest) = index.restorable_from(|id| saved.get(&id)?.report.from)
    {
        let is_failing = |keyspace: &IndexedKeyspace| !saved.contains_key(&keyspace.id);
        let first = index.first_whole_time(run.storage, &run.request.writer, earliest, is_failing);
        let first = first
            .await
            .inspect_err(|error| warn!("the beginning of the window is not known: {error}"));
        report.from = first.ok().flatten().or(report.until);
    }
    if !failures.is_empty() {
        let why = format!(
            "{}\n  {} other keyspaces are backed up",
            failures.join("\n"),
            saved.len()
        );
        return Err(TransferError::partial(why, report));
    }
    Ok(report)
}

/// Follows one keyspace until `left` comes.
async fn follow_keyspace(follower: &FollowerRun<'_>, endpoints: Endpoints, id: u32, left: StopSignal) {
    let (name, status) = (&endpoints.keyspace, follower.status);
    // A member may lag behind the list for a moment, and a tenant that has moved in cannot wait.
    let (mut has_failed, mut pause) = (false, LIST_INTERVAL / 4);
    while !left.has_come() {
        let clear_failure = async {
            loop {
                let had_started = status.state().saved.contains_key(&id);
                tokio::time::sleep(follower.schedule.every.saturating_mul(STABLE_SEGMENTS)).await;
                if had_started {
                    status.state().failures.remove(&id);
                    has_failed = false;
                }
            }
        };
        // Only the list ends this loop: a member that lags may show an earlier keyspace as this one's successor.
        let ended = tokio::select! {
            ended = follower.follow(&endpoints, name, Some(id), &left) => ended,
            never = clear_failure => never,
        };
        status.state().end(|other| other == id);
        if let Err(error) = ended {
            let failure = format!("keyspace {name}: {error}");
            warn!("{failure}");
            // A single failure is normal, as when a tenant enables authentication.
            if std::mem::replace(&mut has_failed, true) {
                status.state().failures.insert(id, failure);
            }
        }
        let pause = std::mem::replace(&mut pause, RETRY_PAUSE);
        left.unless(tokio::time::sleep(pause)).await;
    }
    status.state().last_listed.remove(&id);
}

/// The tenants, as soon as there is one to follow that is not among `ids`, or else after some lists.
async fn next_tenants(
    cluster: &AdminTarget,
    status: &FollowerStatus,
    ids: &BTreeSet<u32>,
) -> Result<Vec<TenantInfo>, TransferError> {
    let mut lists = 0;
    loop {
        tokio::time::sleep(LIST_INTERVAL).await;
        let (asked, list) = (now(), present(cluster).await?);
        let loaded = list
            .tenants
            .iter()
            .filter(|tenant| tenant.phase != TenantPhase::Loading);
        let (known, new): (Vec<u32>, Vec<u32>) =
            loaded.map(|tenant| tenant.keyspace_id).partition(|id| ids.contains(id));
        let present = known.into_iter().filter(|id| !has_moved(&list, *id));
        status.state().last_listed.extend(present.map(|id| (id, asked)));
        lists += 1;
        if !new.is_empty() || lists == LISTS_PER_DEPARTURE {
            return Ok(list.tenants);
        }
    }
}

/// Runs beside the lists, which must not wait for the storage.
async fn index_regularly(run: &BackupRun<'_>, cluster: &AdminTarget, status: &FollowerStatus) -> Infallible {
    let (mut indexed, mut written, mut saved) = (None, None, BTreeSet::new());
    loop {
        let first_backup = async {
            loop {
                tokio::time::sleep(INDEX_INTERVAL_MIN).await;
                if status.state().saved.keys().any(|id| !saved.contains(id)) {
                    break;
                }
            }
        };
        let _ = tokio::time::timeout(INDEX_INTERVAL, first_backup).await;
        saved = status.state().saved.keys().copied().collect();
        let look = async {
            let (listed, layouts) = with_layouts(cluster).await?;
            let uids = uids(status, &saved, &listed);
            let changes = (listed.tenants, listed.orders, listed.purged, layouts);
            let state = Some((changes, uids.clone(), now() / INDEX_LOOK_SECONDS, run.turns.ended()));
            // Requests to the storage cost money.
            if state != indexed {
                let (time, index) = write_index(run, cluster, &uids).await?.unzip();
                let ids = match index {
                    Some(index) => index.keyspaces.values().map(|keyspace| keyspace.id).collect(),
                    // No restore of all keyspaces begins without an index.
                    None => saved.clone(),
                };
                status.state().note_index(ids);
                // A new one is looked at once more: a full backup may have written one at the same time, without the newest tenant.
                indexed = state.filter(|_| std::mem::replace(&mut written, time) == time);
            }
            Ok::<_, TransferError>(())
        };
        match look.await {
            Ok(()) => status.state().fault = None,
            Err(error) => note_fault(status, &error),
        }
    }
}

/// Follows all keyspaces, also those that come later, until it is stopped.
pub(super) async fn follow(follower: &FollowerRun<'_>, endpoints: &Endpoints) -> Result<(), TransferError> {
    let FollowerRun { run, status, stop, .. } = *follower;
    let cluster = endpoints.target()?;
    let mut followers = FuturesUnordered::new();
    let mut senders = BTreeMap::<u32, StopSender>::new();
    let Some(list) = stop.unless(present(&cluster)).await else {
        return Ok(());
    };
    let (mut tenants, mut indexing) = (list?.tenants, Box::pin(index_regularly(run, &cluster, status)));
    loop {
        tenants.retain(|tenant| tenant.phase != TenantPhase::Loading);
        let ids = BTreeSet::from_iter(tenants.iter().map(|tenant| tenant.keyspace_id));
        senders.retain(|id, _| ids.contains(id));
        status.state().retain(|id| ids.contains(&id));
        for TenantInfo { keyspace_id, name, .. } in &tenants {
            senders.entry(*keyspace_id).or_insert_with(|| {
                let (sender, left) = StopSignal::new();
                followers.push(follow_keyspace(
                    follower,
                    endpoints.of_keyspace(name),
                    *keyspace_id,
                    left,
                ));
                sender
            });
        }
        let mut list = std::pin::pin!(stop.unless(next_tenants(&cluster, status, &ids)));
        let listed = loop {
            tokio::select! {
                listed = &mut list => break listed,
                Some(()) = followers.next() => {}
                never = &mut indexing => match never {},
            }
        };
        match listed {
            Some(Ok(listed)) => tenants = listed,
            Some(Err(error)) => note_fault(status, &error),
            None => break,
        }
    }
    drop((senders, indexing));
    // The last look at the list may be before a tenant's first backup, or a purge.
    let saved = BTreeSet::from_iter(status.state().saved.keys().copied());
    let index = async {
        let uids = uids(status, &saved, &present(&cluster).await?);
        write_index(run, &cluster, &uids).await
    };
    futures::join!(followers.count(), index).1.map(drop)
}

/// The tenants that are `saved`, and those whose backups fail.
fn uids(status: &FollowerStatus, saved: &BTreeSet<u32>, list: &TenantList) -> [BTreeSet<String>; 2] {
    let failed = BTreeSet::from_iter(status.state().failures.keys().copied());
    [saved, &failed].map(|ids| {
        let meant = list.tenants.iter().filter(|tenant| ids.contains(&tenant.keyspace_id));
        meant.map(|tenant| tenant.uid.clone()).collect()
    })
}
