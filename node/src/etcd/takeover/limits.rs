//! Every limit that loading etcd's data can meet, checked before it begins.

use super::database::EtcdDatabase;
use super::refuse;
use super::source::EtcdRows;
use crate::config::Config;
use crate::config::memory::Budgets;
use crate::platform::member::largest_command;
use crate::service::takeover_gate::TakeoverNeeds;
use crate::storage::disk_space::DiskSpace;
use crate::storage::etcd_guard::has_takeover;
use crate::storage::file_sizes;
use althing_api::keyspace::{AuthCommand, AuthState};
use althing_store::IndexEstimate;
use althing_store::load::{Change, REVISION_MAX};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const MIB: u64 = 1 << 20;
/// Bytes of a command around the one row that it loads.
const COMMAND_OVERHEAD_BYTES: u64 = 64;
/// Index memory of a user or a role, beside its name.
const USER_INDEX_BYTES: u64 = 128;
/// The key index keeps one part in so many free, so that the member takes writes afterwards.
const INDEX_SPARE_SHARE: u64 = 16;
/// The store takes so much more than its rows, for half-filled pages, and this much for each row in sled and the saved index.
const STORE_SPARE_PERCENT: u64 = althing_store::PADDING_PERCENT_MAX;
const STORE_ROW_BYTES: u64 = 128;
/// What an empty store takes.
const STORE_BYTES_MIN: u64 = 4 * MIB;
/// The log is cut at checkpoints, and members keep it for each other only while they have room.
const LOG_BYTES_MAX: u64 = 64 * MIB;
/// Of a key in a message.
const SHOWN_KEY_BYTES: usize = 200;

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(MIB)
}

fn describe(change: &Change) -> String {
    let shown = &change.key()[..change.key().len().min(SHOWN_KEY_BYTES)];
    format!("the key `{}` at revision {}", shown.escape_ascii(), change.revision().0)
}

/// Goes through the batches that a load would send. Refuses what no setting makes room for.
pub(super) fn measure(rows: &EtcdRows, revision: i64) -> io::Result<TakeoverNeeds> {
    let user_bytes = check_users(&EtcdDatabase::open(&rows.file)?.users()?)?;
    let (mut needs, mut index) = (TakeoverNeeds::default(), IndexEstimate::default());
    let mut revision = revision;
    for batch in rows.batches()? {
        let batch = batch?;
        index.add(&batch);
        needs.rows += (batch.leases.len() + batch.changes.len()) as u64;
        needs.row_bytes += batch.bytes() as u64;
        for change in &batch.changes {
            revision = revision.max(change.revision().0);
            if change.bytes() as u64 > needs.largest_row_bytes {
                (needs.largest_row_bytes, needs.largest_row) = (change.bytes() as u64, describe(change));
            }
        }
        if revision > REVISION_MAX {
            return refuse(format!(
                "its revision {revision} is above the limit of {REVISION_MAX}; restore the snapshot with a smaller --bump-revision"
            ));
        }
        if !batch.is_sound() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a key or a lease is damaged",
            ));
        }
    }
    (needs.keys, needs.index_bytes) = (index.keys(), index.bytes() + user_bytes);
    Ok(needs)
}

/// Returns the index memory that they take.
fn check_users(command: &AuthCommand) -> io::Result<u64> {
    let AuthCommand::Restore { saved, .. } = command else {
        return Ok(0);
    };
    let names = || saved.users.keys().chain(saved.roles.keys());
    if let Err(limit) = AuthState::default().after(command) {
        let largest = saved.roles.iter().max_by_key(|(_, role)| role.permissions.len());
        let (role, permissions) = largest.map_or(("", 0), |(name, role)| (name, role.permissions.len()));
        let ranges = saved.roles.values().flat_map(|role| role.permissions.keys());
        let lengths = ranges.map(|keys| keys.key.len().max(keys.range_end.len()));
        return refuse(format!(
            "its users and roles cannot be loaded ({limit}). It has {} users and {} roles, {permissions} permissions in the role \
             {role:.80}, and a name or key of {} bytes; delete or split them in etcd",
            saved.users.len(),
            saved.roles.len(),
            names().map(String::len).chain(lengths).max().unwrap_or_default(),
        ));
    }
    Ok(names().map(|name| name.len() as u64 + USER_INDEX_BYTES).sum())
}

/// What a member has for a load.
#[derive(Clone, Debug)]
pub(super) struct TakeoverLimits {
    memory_bytes: u64,
    store_cache_bytes: Option<u64>,
    segment_bytes: u64,
    reserve_bytes: u64,
    disk_space: DiskSpace,
    /// Free bytes of the data directory's volume, with what an earlier attempt has taken.
    pub(super) room: u64,
    /// The same of `--wal-dir`, if that is on another volume.
    wal_room: Option<u64>,
}

impl TakeoverLimits {
    /// Measures the volumes now.
    pub(super) fn of(config: &Config, wal_dir: Option<&Path>) -> Self {
        let dir = &config.data_dir;
        let disk_space = DiskSpace::new(dir.clone(), config.volume_reserve_bytes);
        let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
        let own_wal = wal_dir.map_or(0, |wal_dir| file_sizes::on_disk(&wal_dir.join("althing")));
        let own: u64 = ["wal", "state", "ballast"]
            .map(|name| file_sizes::on_disk(&dir.join(name)))
            .iter()
            .sum();
        let has_attempt = has_takeover(dir);
        let wal_volume = wal_dir.filter(|wal_dir| device(wal_dir).is_some_and(|other| Some(other) != device(dir)));
        let wal_room = wal_volume.map(|wal_dir| DiskSpace::new(wal_dir.to_owned(), 0).free().saturating_add(own_wal));
        let own = if has_attempt { own } else { 0 } + if wal_room.is_none() { own_wal } else { 0 };
        Self {
            memory_bytes: config.budgets().total,
            store_cache_bytes: config.store_cache_bytes,
            segment_bytes: config.wal_segment_bytes,
            reserve_bytes: config.volume_reserve_bytes,
            room: disk_space.free().saturating_add(own),
            disk_space,
            wal_room,
        }
    }

    /// For a load that has begun: it finds out by itself whether the rest fits, and an estimate must not stop it.
    pub(super) fn without_volumes(self) -> Self {
        Self {
            room: u64::MAX,
            wal_room: None,
            ..self
        }
    }

    pub(super) fn with_memory(self, memory_bytes: u64) -> Self {
        Self { memory_bytes, ..self }
    }

    fn index_budget(&self, memory_bytes: u64) -> u64 {
        let budgets = Budgets::of(memory_bytes);
        let store_cache = self.store_cache_bytes.unwrap_or(budgets.store_cache);
        Budgets { store_cache, ..budgets }.key_indexes()
    }

    /// The least memory limit for this data, in steps of 16 MiB from 128 MiB on.
    pub(super) fn memory_for(&self, needs: &TakeoverNeeds) -> u64 {
        let fits = |bytes: &u64| self.index_budget(*bytes) > index_with_spare(needs);
        (8..).map(|steps| steps * 16 * MIB).find(fits).unwrap_or(u64::MAX)
    }

    /// Bytes of the log, and those that the data directory needs beside them.
    fn disk_for(&self, needs: &TakeoverNeeds) -> (u64, u64) {
        let store = STORE_BYTES_MIN
            + needs.row_bytes
            + needs.row_bytes / 100 * STORE_SPARE_PERCENT
            + needs.rows * STORE_ROW_BYTES;
        let kept_free = self.disk_space.kept_free();
        // The ballast and the next segment are made only if `free_again` bytes stay free.
        if self.reserve_bytes + store <= self.disk_space.free_again() && store < self.segment_bytes / 2 {
            return (self.segment_bytes, kept_free + store);
        }
        // The full ones, the present one and the next one.
        let segments = 2 + store.min(LOG_BYTES_MAX) / self.segment_bytes;
        (
            segments * self.segment_bytes,
            kept_free + self.disk_space.reserve_file().bytes() + store,
        )
    }

    /// Free bytes that the data directory's volume needs.
    pub(super) fn room_for(&self, needs: &TakeoverNeeds) -> u64 {
        let (log, rest) = self.disk_for(needs);
        rest + if self.wal_room.is_some() { 0 } else { log }
    }

    /// Names every limit that the data exceeds, each with its remedy.
    pub(super) fn check(&self, needs: &TakeoverNeeds) -> io::Result<()> {
        let mut problems = Vec::from_iter(self.check_largest_row(needs));
        if index_with_spare(needs) >= self.index_budget(self.memory_bytes) {
            let enough = self.memory_for(needs);
            problems.push(format!(
                "the index of its {} keys needs {} MiB, and a memory limit of {} MiB leaves {} MiB for it; raise the limit to {} MiB, \
                 or delete keys in etcd and compact",
                needs.keys,
                mib(index_with_spare(needs)),
                self.memory_bytes / MIB,
                self.index_budget(self.memory_bytes) / MIB,
                mib(enough),
            ));
        }
        if self.room < self.room_for(needs) {
            problems.push(format!(
                "the data directory's volume needs {} MiB free, and has {} MiB; enlarge it, or compact and defragment etcd. \
                 {} MiB of that are ALTHING_VOLUME_RESERVE_BYTES",
                mib(self.room_for(needs)),
                self.room / MIB,
                mib(self.reserve_bytes),
            ));
        }
        let (log, _) = self.disk_for(needs);
        if let Some(room) = self.wal_room.filter(|room| *room < log) {
            problems.push(format!(
                "the volume of --wal-dir needs {} MiB free, and has {} MiB; enlarge it, or lower ALTHING_WAL_SEGMENT_BYTES",
                mib(log),
                room / MIB,
            ));
        }
        if problems.is_empty() {
            Ok(())
        } else {
            refuse(problems.join(". Also, "))
        }
    }

    fn check_largest_row(&self, needs: &TakeoverNeeds) -> Option<String> {
        let limit = |segment_bytes| (largest_command(segment_bytes) as u64).saturating_sub(COMMAND_OVERHEAD_BYTES);
        let (row, bytes) = (&needs.largest_row, needs.largest_row_bytes);
        if bytes <= limit(self.segment_bytes) {
            return None;
        }
        let remedy = if bytes <= limit(u64::MAX) {
            format!("set ALTHING_WAL_SEGMENT_BYTES to {}", (mib(bytes) + 1) * 2 * MIB)
        } else {
            "split or delete it in etcd, and compact past that".to_owned()
        };
        Some(format!(
            "{row} has {bytes} bytes, and the limit is {}; {remedy}",
            limit(self.segment_bytes)
        ))
    }
}

fn index_with_spare(needs: &TakeoverNeeds) -> u64 {
    needs.index_bytes + needs.index_bytes / INDEX_SPARE_SHARE
}
