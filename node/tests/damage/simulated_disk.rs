//! The state store with its value log on the simulated disk, which fails and tears writes. Long keys put the saved index there too.
//!
//! sled opens its own files, so they stay on a real disk. A crash leaves them as they are at that moment, or with all that sled has
//! queued. The first finds a page that is reused too early, the second a row that is written before its value is durable.

use crate::bad_volumes::copy_all;
use crate::support::random::Random;
use althing_raft::ids::GroupId;
use althing_store::CleaningScope;
use althing_store::ops::{Command, Delete, KeyRange, Put, Range};
use althing_store::{
    ApplyItem, INLINE_BYTES_MAX, IndexSaving, KeySpan, Locks, MemStore, Mvcc, Opened, Order, PageLimit, SledOptions,
    SledStore, StateStore, StepLength, StoreError, Sweep, ValueFile,
};
use althing_wal::sim_disk::SimDisk;
use althing_wal::{Disk, File};
use bytes::Bytes;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

const GROUP: GroupId = GroupId::FIRST_SHARD;
const KEYS: u8 = 5;
const CRASHES: u32 = 6;
const STEPS_MAX: u64 = 40;

struct SimValueFile {
    file: Mutex<Box<dyn File>>,
    skips_syncs: bool,
}

impl ValueFile for SimValueFile {
    fn size(&self) -> io::Result<u64> {
        self.file.lock().len()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.lock().read_exact_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.lock().write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.skips_syncs {
            Ok(())
        } else {
            self.file.lock().sync_data()
        }
    }

    fn punch_hole(&self, bytes: &std::ops::Range<u64>) -> io::Result<()> {
        let length = bytes.end.min(self.size()?).saturating_sub(bytes.start);
        self.write_all_at(&vec![0; length as usize], bytes.start)
    }
}

fn key(number: u8) -> Bytes {
    vec![number + 1; if number == 0 { INLINE_BYTES_MAX + 1 } else { 8 }].into()
}

fn apply<S: StateStore>(mvcc: &Mvcc<S>, command: &Command) -> Result<(), StoreError> {
    let mut meta = mvcc.applied();
    meta.position.index = meta.position.index.next();
    mvcc.apply(&[ApplyItem::unstamped(command.clone())], meta).map(drop)
}

/// The commands so far, of which a checkpoint has covered the first `durable`.
#[derive(Default)]
struct CommandLog {
    commands: Vec<Command>,
    durable: usize,
}

impl CommandLog {
    fn step(&mut self, mvcc: &Mvcc<SledStore>, random: &mut Random) -> Result<(), StoreError> {
        let key = key(random.below(KEYS.into()) as u8);
        let command = match random.below(14) {
            0 => return mvcc.checkpoint().map(|_| self.durable = self.commands.len()),
            1 => {
                mvcc.engine().clean_values(CleaningScope::Everything, || true)?;
                return mvcc.engine().release_free_pages(|| true);
            }
            2 | 3 => {
                while mvcc.compact_step_with(IndexSaving::Often, StepLength::Short)? == Sweep::More
                    && random.below(16) > 0
                {}
                return Ok(());
            }
            12 => return mvcc.engine().erase_removed_values(|| true).map(drop),
            // Most runs have rows of the format before by then.
            13 if random.below(4) == 0 => return mvcc.engine().raise_format(),
            13 => return mvcc.engine().clean_values(CleaningScope::Order, || true).map(drop),
            4 | 5 => Command::Compact(mvcc.current_revision()),
            6 => Command::Delete(Delete {
                keys: KeyRange::Single(key),
                prev_kv: false,
            }),
            _ => {
                let value = random.next().to_le_bytes().repeat(random.index(3_000));
                Command::Put(Put {
                    key,
                    value: Some(value.into()),
                    lease: Some(0),
                    prev_kv: false,
                })
            }
        };
        self.commands.push(command.clone());
        apply(mvcc, &command)
    }

    /// Goes on from a recovered state, which must be that of a prefix of the commands.
    fn resume(&mut self, mvcc: &Mvcc<SledStore>) {
        let applied = mvcc.applied().position.index.0 as usize;
        assert!((self.durable..=self.commands.len()).contains(&applied));
        self.commands.truncate(applied);
        let model = Mvcc::open(MemStore::default(), GROUP).unwrap();
        self.commands.iter().for_each(|command| apply(&model, command).unwrap());
        for number in 0..KEYS {
            let range = Range::of(KeyRange::Single(key(number)));
            assert!(
                mvcc.range_with(&range, Locks::Ignore).unwrap() == model.range_with(&range, Locks::Ignore).unwrap(),
                "key {number}"
            );
        }
    }
}

/// sled's threads may be writing, so its file is read until it is the same twice.
fn copy_at_one_moment(from: &Path, to: &Path) {
    let read = |dir: &Path| fs::read(dir.join("sled/db")).ok();
    while read(from) != read(to) {
        copy_all(from, to);
    }
}

/// Returns how many starts found a part of a saved index in the value log, or else the damage.
fn run(seed: u64, skips_syncs: bool) -> Result<u32, String> {
    let (disk, path, root) = (SimDisk::new(seed), Path::new("/values"), tempfile::tempdir().unwrap());
    disk.open(path, true)
        .and_then(|_| disk.sync_dir(Path::new("/")))
        .unwrap();
    let dir = |boot: u32| root.path().join(boot.to_string());
    let (mut random, mut log, mut saved_indexes) = (Random(seed), CommandLog::default(), 0);
    for boot in 0..=CRASHES {
        let file = Mutex::new(disk.open(path, false).unwrap());
        let values: Arc<dyn ValueFile> = Arc::new(SimValueFile { file, skips_syncs });
        let options = SledOptions { cache_bytes: 32 << 20 };
        let (store, opened) = SledStore::open_with_values(&dir(boot), options, Some(&values)).unwrap();
        if let Opened::Quarantined { reason, .. } = opened {
            return Err(reason);
        }
        let all = PageLimit {
            rows: usize::MAX,
            bytes: usize::MAX,
        };
        let rows = store
            .scan(&KeySpan::prefix(&[]), Order::Forward, all)
            .map_err(|error| error.to_string())?;
        let is_logged_chunk = |(key, row): &(Bytes, Bytes)| key.get(13) == Some(&b'I') && row.len() > INLINE_BYTES_MAX;
        saved_indexes += u32::from(rows.iter().any(is_logged_chunk));
        let mvcc = Mvcc::open(store.clone(), GROUP).unwrap();
        log.resume(&mvcc);

        (0..random.below(STEPS_MAX)).for_each(|_| log.step(&mvcc, &mut random).unwrap());
        match random.below(4) {
            0 => disk.fail_syncs(true),
            1 => disk.fill(true),
            _ => disk.fail_after(random.below(6)),
        }
        if let Err(error) = (0..STEPS_MAX).try_for_each(|_| log.step(&mvcc, &mut random)) {
            assert!(!error.is_damage(), "{error}");
        }
        disk.crash();
        disk.fill(false);
        if random.below(2) == 0 {
            store.checkpoint().unwrap();
        }
        copy_at_one_moment(&dir(boot), &dir(boot + 1));
    }
    Ok(saved_indexes)
}

#[test]
fn after_crashes_and_failed_writes_the_state_is_a_prefix_with_all_checkpoints() {
    let first: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let seeds = (0..24)
        .map(|number| first.wrapping_add(number))
        .inspect(|seed| println!("seed {seed}"));
    let saved_indexes: u32 = seeds.map(|seed| run(seed, false).unwrap()).sum();
    assert!(saved_indexes > 24, "{saved_indexes}");
}

#[test]
fn a_value_log_that_is_not_synced_is_noticed() {
    assert!((0..8).any(|seed| run(seed, true).is_err()));
}
