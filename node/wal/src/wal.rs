//! Writing of batches and segments.

mod bounds;
mod erasure;
mod groups;
mod kept;
mod laggards;
mod space;
mod watermark;

use bounds::Bounds;
pub use kept::{KEPT_BYTES_MAX, KEPT_SEGMENTS_MAX, Stored};
pub use laggards::LAGGARD_SEGMENTS;

use crate::disk::{Disk, File};
use crate::error::WalError;
use crate::record::{BATCH_END_BYTES, Record, SEGMENT_HEADER_BYTES, SegmentHeader, encode_record, entry_record_len};
use crate::recover::{RecordLocation, Recovered, Replay, Run, Segment, Tail, compact_runs, extend_runs, truncate_runs};
use crate::segment::{
    Filling, create_segment, io_error, padded_end, parse_segment_name, read_header, read_segment, segment_name,
    settle_tail,
};
use crate::watermark::{Watermark, WatermarkFile};
use althing_raft::entry::{Entry, HardState};
use althing_raft::ids::{GroupId, Index, LogPosition};
use althing_raft::mark::Mark;
use althing_raft::mutant::Mutant;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Smallest segment: room for a header and a batch of a few records.
pub const SEGMENT_BYTES_MIN: u64 = 4 << 10;
/// Largest segment: recovery reads whole segments into memory.
pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Freed segments that are kept for reuse. One is enough for a steady log; two absorb a compaction that frees several.
pub const SPARES_MAX: usize = 2;

/// Settings of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Size of a new segment in bytes, preallocated. A change applies to new segments only.
    pub segment_bytes: u64,
}

impl Default for Options {
    /// 64 MiB: long enough that rolling over is rare, short enough that a dead segment frees space soon.
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
        }
    }
}

/// What one group adds to the log. The fields are applied in their order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupWrite {
    /// The group.
    pub group: GroupId,
    /// Its new hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// Discards the group's whole log, which restarts after this position: a snapshot was installed.
    pub reset_to: Option<LogPosition>,
    /// Contiguous entries. If the first one lies inside the log, they replace its tail.
    pub entries: Vec<Entry>,
}

/// Numbers for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WalStats {
    /// Bytes on disk, including segments kept for reuse.
    pub bytes: u64,
    /// Segments in use.
    pub segments: u64,
    /// Segments kept for reuse.
    pub spares: u64,
    /// Records written since the log was created.
    pub records: u64,
    /// The group whose live entries keep the oldest segment, unless that is the active one. It is the first to compact
    /// when the log grows.
    pub oldest_group: Option<GroupId>,
    /// Bytes of records that are live.
    pub live_bytes: u64,
    /// How often this process has deleted entries that it kept for other members, to free space.
    pub let_go: u64,
}

/// What is known about a group's log without reading it.
#[derive(Default)]
struct GroupLog {
    hard_state: HardState,
    start: LogPosition,
    last: Index,
    runs: VecDeque<Run>,
    /// Entries that were compacted and can still be read while there is space.
    kept: VecDeque<Run>,
}

/// The log of a node. It is not thread-safe and has no thread of its own: the node's writer thread calls `append` for
/// all waiting writes, `sync` once, and then answers them.
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    active: Box<dyn File>,
    /// Number and size of the segments in use, oldest first. The last one is the active one.
    segments: VecDeque<(u64, u64)>,
    offset: u64,
    next_seq: u64,
    durable_seq: u64,
    spares: Vec<PathBuf>,
    next_spare: u64,
    /// The next spare segment, partly filled with zeros.
    filling: Option<Filling>,
    /// The volume had no space for a segment at the last attempt.
    out_of_space: bool,
    /// See [`Wal::ask_for_room`].
    may_grow: Box<dyn Fn(u64) -> bool + Send>,
    groups: BTreeMap<GroupId, GroupLog>,
    /// Whether segments may have become free since garbage was last collected.
    garbage: bool,
    /// Whether copying entries may have become worthwhile since that was last decided.
    may_rewrite: bool,
    /// See [`Wal::set_cramped`].
    is_cramped: bool,
    /// See [`Wal::begin_erasure`]: no segment up to this number stays or is used again.
    erased_through: u64,
    /// The groups with kept entries.
    keeping: BTreeSet<GroupId>,
    /// See [`WalStats::let_go`].
    let_go: u64,
    failed: Option<String>,
    /// Encoded records of the batch that is being built.
    batch: Vec<u8>,
    watermark: Option<WatermarkFile>,
    _lock: Box<dyn Send>,
}

impl Wal {
    /// Opens or creates the log in `dir` and reads everything durable in it. A torn tail is dropped.
    ///
    /// # Errors
    /// If another process has opened it, the disk fails, or durable bytes are damaged.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: Options) -> Result<(Self, Recovered), WalError> {
        let (min, max) = (SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
        if !(min..=max).contains(&options.segment_bytes) || !options.segment_bytes.is_multiple_of(8) {
            return Err(WalError::SegmentSize {
                bytes: options.segment_bytes,
                min,
                max,
            });
        }
        disk.create_dir(dir).map_err(io_error("create", dir))?;
        let lock_path = dir.join("LOCK");
        let lock = disk.lock(&lock_path).map_err(|source| {
            if source.kind() == io::ErrorKind::WouldBlock {
                WalError::Locked { dir: dir.to_owned() }
            } else {
                WalError::Io {
                    action: "lock",
                    path: lock_path,
                    source,
                }
            }
        })?;

        let mut numbers = Vec::new();
        for name in disk.list(dir).map_err(io_error("list", dir))? {
            if let Some(number) = parse_segment_name(&name) {
                numbers.push(number);
            } else if name.ends_with(".spare") || name.ends_with(".new") {
                // The content of spares is garbage, and a half-made one is useless, so a restart removes them.
                let path = dir.join(&name);
                disk.remove(&path).map_err(io_error("remove", &path))?;
            }
        }
        disk.sync_dir(dir).map_err(io_error("sync", dir))?;
        numbers.sort_unstable();

        let mut replay = Replay::default();
        let mut segments = VecDeque::new();
        let mut last = None;
        let mut iter = numbers.iter().copied().peekable();
        while let Some(number) = iter.next() {
            let (path, file, bytes) = read_segment(&*disk, dir, number)?;
            segments.push_back((number, bytes.len() as u64));
            let segment = Segment {
                number,
                path: &path,
                bytes,
            };
            let sealed_at = match iter.peek() {
                None => None,
                Some(next) if *next != number + 1 => {
                    let file = dir.join(segment_name(number + 1));
                    return Err(WalError::Corrupt {
                        file,
                        offset: 0,
                        what: "the segment is missing".to_owned(),
                    });
                }
                Some(next) => {
                    let path = dir.join(segment_name(*next));
                    let bytes = read_header(&*disk, &path)?;
                    Some(
                        Segment {
                            number: *next,
                            path: &path,
                            bytes,
                        }
                        .header()?
                        .first_seq,
                    )
                }
            };
            let tail = replay.segment(&segment, sealed_at)?;
            if sealed_at.is_none() {
                last = Some((path.clone(), file, tail, segment.bytes));
            }
        }

        let next_seq = replay.next_seq.max(1);
        let watermark = Watermark::read(&*disk, dir)?;
        if let Some(watermark) = watermark {
            let end = last.as_ref().map_or(0, |(_, _, tail, _)| tail.offset);
            watermark.check(dir, segments.make_contiguous(), next_seq, end)?;
        }
        let mut recovered = Recovered::default();
        let mut groups = BTreeMap::new();
        let found = match &last {
            Some((path, _, _, bytes)) => {
                let number = segments.back().map_or(0, |(number, _)| *number);
                replay.finish(&Segment {
                    number,
                    path,
                    bytes: bytes.clone(),
                })?
            }
            None => BTreeMap::new(),
        };
        for (group, (found, runs)) in found {
            groups.insert(
                group,
                GroupLog {
                    hard_state: found.hard_state,
                    start: found.log_start,
                    last: found.last().index,
                    runs,
                    kept: VecDeque::new(),
                },
            );
            recovered.groups.insert(group, found);
        }
        let (active, offset) = match last {
            Some((path, mut file, Tail { synced, offset, torn }, bytes)) => {
                recovered.truncated_tail = torn;
                settle_tail(&mut *file, &bytes, synced..offset).map_err(io_error("clean the tail of", &path))?;
                (file, offset as u64)
            }
            None => {
                let header = SegmentHeader {
                    number: 1,
                    first_seq: next_seq,
                };
                segments.push_back((1, options.segment_bytes));
                (
                    create_segment(&*disk, dir, header, options.segment_bytes, None)?,
                    SEGMENT_HEADER_BYTES as u64,
                )
            }
        };
        let mut wal = Self {
            disk,
            dir: dir.to_owned(),
            options,
            active,
            segments,
            offset,
            next_seq,
            durable_seq: next_seq - 1,
            spares: Vec::new(),
            is_cramped: false,
            erased_through: 0,
            next_spare: 0,
            filling: None,
            out_of_space: false,
            may_grow: Box::new(|_| true),
            groups,
            garbage: true,
            may_rewrite: true,
            keeping: BTreeSet::new(),
            let_go: 0,
            failed: None,
            batch: Vec::new(),
            watermark: None,
            _lock: lock,
        };
        wal.check_groups(wal.groups.len())?;
        if watermark.is_some() {
            wal.keep_watermark()?;
        }
        Ok((wal, recovered))
    }

    /// Writes a batch. It is durable after the next `sync`. After a crash before that, any prefix of what was appended
    /// since the last `sync` may be left.
    ///
    /// # Errors
    /// `Misuse`, `TooLarge` and `NoSpace` before anything is written; after `NoSpace` the same call may be tried again.
    /// Any other failure is final: see [`WalError::Failed`].
    pub fn append(&mut self, writes: &[GroupWrite]) -> Result<(), WalError> {
        self.check_usable()?;
        let mut named = BTreeMap::new();
        for write in writes {
            // A group may appear twice in a batch: its second write follows the first one.
            let log = named
                .entry(write.group)
                .or_insert_with(|| Bounds::of(self.groups.get(&write.group)));
            log.take(write)?;
        }
        // If the batch opens a new segment, that must also have space for the states of the batch's new groups.
        let groups = self.groups.len() + named.keys().filter(|group| !self.groups.contains_key(group)).count();
        self.check_groups(groups)?;
        writes.iter().try_for_each(|write| self.check_shape(write, groups))?;
        // Before the first byte: a batch that ran out of segments halfway could be neither finished nor undone.
        self.reserve(groups, writes.iter().flat_map(record_sizes))?;
        let result = self.append_checked(writes);
        self.latch(result)
    }

    fn append_checked(&mut self, writes: &[GroupWrite]) -> Result<(), WalError> {
        for write in writes {
            let group = write.group;
            if let Some(state) = write.hard_state {
                self.push(group, Record::HardState(state))?;
                self.groups.entry(group).or_default().hard_state = state;
            }
            if let Some(position) = write.reset_to {
                self.push(group, Record::Reset(position))?;
                let log = self.groups.entry(group).or_default();
                log.start = position;
                log.last = position.index;
                log.runs.clear();
                log.kept.clear();
                self.keeping.remove(&group);
                self.garbage = true;
            }
            if let Some(first) = write.entries.first() {
                let log = self.groups.entry(group).or_default();
                assert!(
                    first.index > log.start.index && first.index <= log.last.next(),
                    "invariant: entries follow the log of group {group}"
                );
                if first.index <= log.last {
                    truncate_runs(&mut log.runs, first.index);
                    log.last = first.index.prev();
                    self.garbage = true;
                }
            }
            for entry in &write.entries {
                let place = self.push(group, Record::Entry(entry.clone()))?;
                let log = self.groups.entry(group).or_default();
                extend_runs(&mut log.runs, place, entry.index);
                log.last = entry.index;
            }
        }
        self.write_batch()
    }

    /// Makes everything appended durable (one fdatasync). Then frees segments without live entries, and copies some of
    /// the entries that keep the oldest segment.
    ///
    /// # Errors
    /// Any failure is final: see [`WalError::Failed`].
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        let result = self
            .sync_active()
            .and_then(|()| self.collect_garbage())
            .and_then(|()| self.rewrite_laggards());
        self.latch(result)
    }

    /// Drops a group's entries up to this position: they are applied, and the state machine has them durably. The next
    /// `sync` makes this durable and frees the space.
    ///
    /// # Errors
    /// `Misuse` if the log ends before `up_to`, `NoSpace` as in [`Wal::append`]; any other failure is final.
    pub fn compact(&mut self, group: GroupId, up_to: LogPosition) -> Result<(), WalError> {
        self.compact_keeping(group, up_to, up_to.index)
    }

    /// Like [`Wal::compact`], but [`Wal::stored`] can still read the entries after `keep_after`, as long as there is
    /// space for them and this process runs.
    ///
    /// # Errors
    /// As for [`Wal::compact`].
    pub fn compact_keeping(&mut self, group: GroupId, up_to: LogPosition, keep_after: Index) -> Result<(), WalError> {
        self.check_usable()?;
        let (start, last) = self
            .groups
            .get(&group)
            .map_or_else(Default::default, |log| (log.start.index, log.last));
        if up_to.index > last {
            let what = format!("cannot compact up to {}: the log ends at {last}", up_to.index);
            return Err(WalError::Misuse { group, what });
        }
        if up_to.index <= start {
            self.keep_only(group, keep_after);
            return Ok(());
        }
        self.reserve_cut()?;
        let result = self
            .push(group, Record::Compact(up_to))
            .and_then(|_| self.write_batch());
        if let Some(log) = self.groups.get_mut(&group) {
            log.start = up_to;
            let gone = compact_runs(&mut log.runs, up_to.index);
            log.kept.extend(gone);
        }
        self.keep_only(group, keep_after);
        self.garbage = true;
        self.latch(result)
    }

    /// [`WalStats::bytes`], without a look at the groups.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        let in_use: u64 = self.segments.iter().map(|(_, bytes)| bytes).sum();
        in_use + self.spares.len() as u64 * self.options.segment_bytes
    }

    /// Numbers for metrics. It looks at all groups.
    #[must_use]
    pub fn stats(&self) -> WalStats {
        let oldest = self
            .oldest_live()
            .filter(|(segment, _)| *segment != self.active_segment());
        WalStats {
            bytes: self.disk_bytes(),
            segments: self.segments.len() as u64,
            spares: self.spares.len() as u64,
            records: self.next_seq - 1,
            oldest_group: oldest.map(|(_, group)| group),
            live_bytes: self.live_bytes(),
            let_go: self.let_go,
        }
    }

    fn segment_bytes(&self) -> usize {
        usize::try_from(self.options.segment_bytes).expect("invariant: at most SEGMENT_BYTES_MAX")
    }

    /// The largest record that fits into a segment besides the header, the states of this many groups, with which each
    /// segment begins, and the end of the batch.
    fn record_bytes_max(&self, groups: usize) -> usize {
        let around = SEGMENT_HEADER_BYTES + 2 * BATCH_END_BYTES + groups * STATE_BYTES_MAX;
        let all = space::without_cuts(self.options.segment_bytes);
        usize::try_from(all)
            .expect("invariant: at most SEGMENT_BYTES_MAX")
            .saturating_sub(around)
    }

    fn check_usable(&self) -> Result<(), WalError> {
        match &self.failed {
            Some(first) => Err(WalError::Failed { first: first.clone() }),
            None => Ok(()),
        }
    }

    /// Remembers the first failure; after it, every call fails (pitfall P19).
    fn latch<T>(&mut self, result: Result<T, WalError>) -> Result<T, WalError> {
        match &result {
            // A full volume refused a batch before anything was written, so the log is intact.
            Ok(_) | Err(WalError::NoSpace { .. }) => {}
            Err(error) => {
                self.failed.get_or_insert_with(|| error.to_string());
            }
        }
        result
    }

    fn check_shape(&self, write: &GroupWrite, groups: usize) -> Result<(), WalError> {
        let group = write.group;
        if let Some(pair) = write
            .entries
            .windows(2)
            .find(|pair| pair[1].index != pair[0].index.next())
        {
            let what = format!("entry {} follows entry {}", pair[1].index, pair[0].index);
            return Err(WalError::Misuse { group, what });
        }
        let limit = self.record_bytes_max(groups);
        match write.entries.iter().map(entry_record_len).find(|bytes| *bytes > limit) {
            Some(bytes) => Err(WalError::TooLarge { group, bytes, limit }),
            None => Ok(()),
        }
    }

    fn active_segment(&self) -> u64 {
        self.segments
            .back()
            .expect("invariant: there is always an active segment")
            .0
    }

    fn active_bytes(&self) -> u64 {
        self.segments
            .back()
            .expect("invariant: there is always an active segment")
            .1
    }

    /// Adds a record to the batch, in a new segment if it does not fit. A batch that crosses segments becomes two. That
    /// is allowed, because recovery promises prefixes only.
    fn push(&mut self, group: GroupId, record: Record) -> Result<RecordLocation, WalError> {
        let bytes = match &record {
            Record::Entry(entry) | Record::Rewrite(entry) => entry_record_len(entry),
            Record::HardState(_) | Record::Reset(_) | Record::Compact(_) | Record::BatchEnd { .. } => {
                STATE_RECORD_BYTES
            }
        };
        if self.offset + (self.batch.len() + bytes + BATCH_END_BYTES) as u64 > self.limit(&record) {
            self.write_batch()?;
            self.roll()?;
        }
        let opens = self.offset == SEGMENT_HEADER_BYTES as u64 && self.batch.is_empty();
        if opens && !Mutant::SegmentWithoutStates.active() {
            self.push_states();
        }
        let from = self.offset + self.batch.len() as u64;
        self.encode(group, &record);
        Ok(RecordLocation {
            segment: self.active_segment(),
            from,
            to: self.offset + self.batch.len() as u64,
        })
    }

    /// Begins a segment with the states of all groups, so that an idle group's state never keeps an old segment.
    fn push_states(&mut self) {
        let states: Vec<_> = self
            .groups
            .iter()
            .map(|(group, log)| (*group, log.hard_state, log.start))
            .collect();
        for (group, hard_state, start) in states {
            self.encode(group, &Record::HardState(hard_state));
            self.encode(group, &Record::Compact(start));
        }
    }

    fn encode(&mut self, group: GroupId, record: &Record) {
        let segment = self.active_segment();
        encode_record(segment, self.next_seq, group, record, &mut self.batch);
        self.next_seq += 1;
    }

    fn write_batch(&mut self) -> Result<(), WalError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.encode(
            GroupId::META,
            &Record::BatchEnd {
                durable: self.durable_seq,
            },
        );
        let end = self.offset + self.batch.len() as u64;
        assert!(end <= self.active_bytes(), "invariant: a batch ends inside its segment");
        let padded = padded_end(self.offset..end, self.active_bytes()) - self.offset;
        self.batch
            .resize(usize::try_from(padded).expect("invariant: at most a segment"), 0);
        self.active
            .write_all_at(&self.batch, self.offset)
            .map_err(|error| self.active_error("write", error))?;
        self.offset = end;
        self.batch.clear();
        Ok(())
    }

    fn active_error(&self, action: &'static str, error: io::Error) -> WalError {
        io_error(action, &self.dir.join(segment_name(self.active_segment())))(error)
    }

    fn sync_active(&mut self) -> Result<(), WalError> {
        if self.durable_seq + 1 == self.next_seq {
            return Ok(());
        }
        if !Mutant::SkipSync.active() {
            self.active
                .sync_data()
                .map_err(|error| self.active_error("sync", error))?;
        }
        self.durable_seq = self.next_seq - 1;
        self.write_watermark(self.oldest_segment())
    }

    /// Seals the active segment and starts the next one.
    fn roll(&mut self) -> Result<(), WalError> {
        if !Mutant::SealWithoutSync.active() {
            self.sync_active()?;
        }
        Mark::SegmentSealed.hit();
        let header = SegmentHeader {
            number: self.active_segment() + 1,
            first_seq: self.next_seq,
        };
        let bytes = self.options.segment_bytes;
        let spare = self.spares.pop();
        assert!(
            spare.is_some(),
            "invariant: a spare was reserved for every segment that a batch opens"
        );
        self.active = create_segment(&*self.disk, &self.dir, header, bytes, spare)?;
        self.segments.push_back((header.number, bytes));
        self.offset = SEGMENT_HEADER_BYTES as u64;
        self.garbage = true;
        self.sync_watermark(self.oldest_segment())
    }
}

/// Upper bounds of the record sizes, in the order in which `append` writes the records.
fn record_sizes(write: &GroupWrite) -> impl Iterator<Item = usize> + '_ {
    let states = usize::from(write.hard_state.is_some()) + usize::from(write.reset_to.is_some());
    std::iter::repeat_n(STATE_RECORD_BYTES, states).chain(write.entries.iter().map(entry_record_len))
}

/// Upper bound for records that are not entries. The largest is a hard state with a vote and leases: 65 bytes.
const STATE_RECORD_BYTES: usize = crate::record::RECORD_HEADER_BYTES + 72;
/// Upper bound for one group's hard state and log start.
const STATE_BYTES_MAX: usize = 2 * STATE_RECORD_BYTES;
const _: () = assert!(STATE_RECORD_BYTES >= crate::record::RECORD_HEADER_BYTES + 65);
