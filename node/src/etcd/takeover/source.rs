//! One etcd member's database and WAL together, as batches to load.

use super::database::EtcdDatabase;
use super::membership::{self, EtcdMember};
use super::replay::{EtcdState, LoggedWrite};
use super::wal::{self, WalTail};
use super::{SETTLE, limits, refuse};
use crate::service::takeover_gate::{TakeoverNeeds, TakeoverOffer};
use althing_api::pb::etcdserverpb::AlarmType;
use althing_store::load::{BATCH_BYTES, Change, LeaseRow, LoadBatch};
use althing_store::ops::LeaseId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct EtcdData {
    pub(super) cluster: u64,
    pub(super) member: u64,
    pub(super) members: Vec<EtcdMember>,
    pub(super) offer: TakeoverOffer,
    pub(super) needs: TakeoverNeeds,
    pub(super) compacted: i64,
    /// See [`WalTail::is_restored`].
    pub(super) is_restored: bool,
    /// Those that a restore has brought along. They end here.
    pub(super) old_alarms: Vec<AlarmType>,
    /// Writes that were only in the WAL.
    pub(super) replayed: usize,
    rows: Mutex<Option<Arc<EtcdRows>>>,
}

#[derive(Debug)]
pub(super) struct EtcdRows {
    /// Locked as bbolt does it, so no etcd runs meanwhile.
    pub(super) file: File,
    leases: BTreeMap<i64, i64>,
    logged: Vec<Change>,
}

fn find_segments(dir: &Path, wal_dir: Option<&Path>) -> io::Result<Vec<PathBuf>> {
    let places = [dir.join("wal")].into_iter().chain(wal_dir.map(Path::to_owned));
    let places: BTreeSet<_> = places.filter_map(|place| place.canonicalize().ok()).collect();
    let mut logs = places
        .iter()
        .map(|place| wal::segments(place))
        .collect::<io::Result<Vec<_>>>()?;
    logs.retain(|segments| !segments.is_empty());
    match logs.len() {
        0 => refuse("it has no WAL; give etcd's --wal-dir, or run `etcdutl snapshot restore` on the database"),
        1 => Ok(logs.remove(0)),
        _ => refuse("it has a WAL, and --wal-dir has another; move the stale one away"),
    }
}

impl EtcdData {
    /// Reads every row, and changes no file.
    pub(super) fn read(dir: &Path, wal_dir: Option<&Path>) -> io::Result<Self> {
        let file = File::open(dir.join("snap/db")).or_else(|error| refuse(format!("snap/db: {error}")))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return refuse("another process uses it; stop etcd first"),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let mut database = EtcdDatabase::open(&file)?;
        let has_storage_version = database.has_storage_version()?;
        let tail = WalTail::read(&find_segments(dir, wal_dir)?, database.applied()?)?;
        let auth_revision = database.auth_revision()?;
        let mut writes = Vec::new();
        for entry in &tail.entries {
            let write = LoggedWrite::of(entry, auth_revision);
            writes.extend(write.or_else(|what| {
                refuse(format!(
                    "entry {} is only in its WAL, and is {what}; {SETTLE}",
                    entry.index
                ))
            })?);
        }
        let (alarms, is_restored) = (database.alarms()?, tail.is_restored());
        // An alarm has etcd refuse writes that are in its log. Those of a restore are about the members of another cluster.
        let is_in_the_way = |alarm: &&AlarmType| !is_restored && (**alarm == AlarmType::Corrupt || !writes.is_empty());
        if let Some(alarm) = alarms.iter().find(is_in_the_way) {
            return refuse(format!(
                "it has the alarm {}; start etcd again, remove the cause, and disarm it, or restore a snapshot",
                alarm.as_str_name()
            ));
        }
        let mut state = EtcdState::before(&writes);
        while let Some(change) = database.next_change()? {
            state.record(change);
        }
        state.leases = database.leases()?;
        state.compacted = database.compacted()?;
        state.revision = database.revision.max(state.compacted);
        writes.iter().for_each(|write| state.apply(write));
        let offer = TakeoverOffer {
            position: tail.position(),
            revision: state.revision,
            checksum: state.checksum(),
        };
        let mut members = database.member_rows()?;
        if !has_storage_version {
            members = membership::of_etcd_3_5(&dir.join("snap"), &tail, members);
        }
        let (compacted, rows) = (state.compacted.max(0), EtcdRows::after(file, state));
        Ok(Self {
            cluster: tail.metadata.cluster,
            member: tail.metadata.member,
            members,
            offer,
            needs: limits::measure(&rows, offer.revision)?,
            compacted,
            is_restored,
            old_alarms: if is_restored { alarms } else { Vec::new() },
            replayed: writes.len(),
            rows: Mutex::new(Some(Arc::new(rows))),
        })
    }

    pub(super) fn rows(&self) -> Arc<EtcdRows> {
        self.rows.lock().clone().expect("invariant: released after the load")
    }

    /// Closes the database, so that deleting it frees its space.
    pub(super) fn release(&self) {
        self.rows.lock().take();
    }
}

impl EtcdRows {
    fn after(file: File, state: EtcdState) -> Self {
        Self {
            file,
            leases: state.leases,
            logged: state.changes,
        }
    }

    /// Of a file of `etcdctl snapshot save`.
    pub(super) fn of_snapshot(path: &Path) -> io::Result<Self> {
        let file = File::open(path).or_else(|error| refuse(format!("{}: {error}", path.display())))?;
        if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return refuse("another process uses it; check a file of `etcdctl snapshot save`");
        }
        let mut database = EtcdDatabase::open(&file)?;
        database.has_storage_version()?;
        Ok(Self {
            leases: database.leases()?,
            file,
            logged: Vec::new(),
        })
    }

    /// The leases, and then the history. No revision spans two batches.
    pub(super) fn batches(&self) -> io::Result<impl Iterator<Item = io::Result<LoadBatch>>> {
        let leases = self.leases.iter().map(|(id, ttl)| LeaseRow {
            lease: LeaseId(*id),
            ttl: *ttl.max(&1),
        });
        let leases = LoadBatch {
            leases: leases.collect(),
            changes: Vec::new(),
        };
        let mut database = EtcdDatabase::open(&self.file)?;
        let stored = std::iter::from_fn(move || database.next_change().transpose());
        let mut history = stored.chain(self.logged.iter().cloned().map(Ok)).peekable();
        let mut next_batch = move || {
            let (mut changes, mut bytes, mut last) = (Vec::new(), 0, None);
            while let Some(change) = history.next_if(|next| {
                next.as_ref().map_or(true, |next| {
                    bytes + next.bytes() <= BATCH_BYTES || last.is_none_or(|last| last == next.revision())
                })
            }) {
                let change = change?;
                (bytes, last) = (bytes + change.bytes(), Some(change.revision()));
                changes.push(change);
            }
            Ok(last.map(|_| self.batch(changes)))
        };
        Ok([Ok(leases)]
            .into_iter()
            .chain(std::iter::from_fn(move || next_batch().transpose())))
    }

    fn batch(&self, mut changes: Vec<Change>) -> LoadBatch {
        // A transaction may change a key twice, and a load takes one change of each revision.
        let mut seen = BTreeSet::new();
        changes.reverse();
        changes.retain(|change| seen.insert((change.revision(), change.key().clone())));
        changes.reverse();
        for change in &mut changes {
            // A load takes no lease that has ended, not even in history.
            if let Change::Put(kv) = change
                && !self.leases.contains_key(&kv.lease)
            {
                kv.lease = 0;
            }
        }
        LoadBatch {
            leases: Vec::new(),
            changes,
        }
    }
}
