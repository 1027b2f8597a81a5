//! Reads a log for inspection: changes and locks nothing, and describes damage instead of failing.

use crate::error::WalError;
use crate::record::{Record, SEGMENT_HEADER_BYTES, read_record};
use crate::recover::{Recovered, Replay, Segment};
use crate::segment::{check_len, io_error, parse_segment_name, segment_name};
use crate::watermark::{WATERMARK_BYTES, WATERMARK_FILE, Watermark};
use althing_raft::ids::{GroupId, Index};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::Path;

/// The files of a log, and what a start would recover.
#[derive(Debug, Default)]
pub struct Inspection {
    /// Segments in use, oldest first.
    pub segments: Vec<SegmentFacts>,
    /// Spare and half-made segments, with their sizes. A start removes them.
    pub spares: Vec<(String, u64)>,
    /// What a start would recover. If the log is damaged: what lies before the damage.
    pub recovered: Recovered,
    /// Why a start would refuse the log; `None` if it would not.
    pub problem: Option<String>,
}

/// Facts about one segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentFacts {
    /// Its number. The checksums of its records start from it.
    pub number: u64,
    /// Name of the file.
    pub name: String,
    /// Bytes of the file.
    pub bytes: u64,
    /// Bytes up to the last record that can be read.
    pub used: u64,
    /// Sequence number of the first record, from the header.
    pub first_seq: Option<u64>,
    /// Sequence number of the last record that can be read.
    pub last_seq: Option<u64>,
    /// Indexes of the entries of each group.
    pub groups: BTreeMap<GroupId, EntryRange>,
    /// The first problem that is visible in this segment alone.
    pub problem: Option<String>,
}

/// Entries of a group in a segment, including replaced ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryRange {
    /// Number of records.
    pub records: u64,
    /// Smallest index.
    pub first: Index,
    /// Largest index.
    pub last: Index,
}

/// Reads the log in `dir` as far as possible. If the log is being written, its end may look torn.
///
/// # Errors
/// If the directory cannot be listed. A missing directory counts as an empty log.
pub fn inspect(dir: &Path) -> io::Result<Inspection> {
    let mut found = Inspection::default();
    let mut numbers = Vec::new();
    // Before the segments, which may grow meanwhile.
    let watermark = read(&dir.join(WATERMARK_FILE), WATERMARK_BYTES as u64);
    let watermark = watermark.ok().and_then(|bytes| Watermark::decode(&bytes));
    let (mut next_seq, mut end) = (1, 0);
    let listing = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        listing => listing?,
    };
    for item in listing {
        let item = item?;
        let name = item.file_name().to_string_lossy().into_owned();
        if let Some(number) = parse_segment_name(&name) {
            numbers.push(number);
        } else if name.ends_with(".spare") || name.ends_with(".new") {
            found.spares.push((name, item.metadata().map_or(0, |data| data.len())));
        }
    }
    numbers.sort_unstable();
    found.spares.sort();

    let mut replay = Some(Replay::default());
    for (at, number) in numbers.iter().copied().enumerate() {
        let path = dir.join(segment_name(number));
        let len = fs::metadata(&path).map_or(0, |data| data.len());
        let bytes = match check_len(&path, len).and_then(|()| read(&path, len)) {
            Ok(bytes) => bytes,
            Err(error) => {
                let problem = error.to_string();
                found.segments.push(SegmentFacts {
                    number,
                    name: segment_name(number),
                    bytes: len,
                    problem: Some(problem.clone()),
                    ..SegmentFacts::default()
                });
                found.problem.get_or_insert(problem);
                replay = None;
                continue;
            }
        };
        let segment = Segment {
            number,
            path: &path,
            bytes,
        };
        let next = numbers.get(at + 1).copied();
        let sealed_at = next.map(|next| first_seq_of(dir, number, next));
        found
            .segments
            .push(facts(&segment, sealed_at.as_ref().and_then(|seq| seq.as_ref().ok())));
        let Some(mut going) = replay.take() else { continue };
        let judged = match sealed_at.transpose() {
            Err(error) => Err(error),
            Ok(sealed_at) => going.segment(&segment, sealed_at).map(|tail| {
                if next.is_none() {
                    found.recovered.truncated_tail = tail.torn;
                    (next_seq, end) = (going.next_seq, tail.offset);
                }
                going
            }),
        };
        match judged {
            Err(error) => found.problem = Some(error.to_string()),
            Ok(going) if next.is_none() => match going.finish(&segment) {
                Ok(groups) => {
                    found.recovered.groups = groups.into_iter().map(|(id, (group, _))| (id, group)).collect();
                }
                Err(error) => found.problem = Some(error.to_string()),
            },
            Ok(going) => replay = Some(going),
        }
    }
    if let Some(watermark) = watermark.filter(|_| found.problem.is_none()) {
        let segments: Vec<_> = found.segments.iter().map(|facts| (facts.number, facts.bytes)).collect();
        if let Err(error) = watermark.check(dir, &segments, next_seq, end) {
            found.problem = Some(error.to_string());
            found.recovered.truncated_tail = None;
        }
    }
    Ok(found)
}

fn read(path: &Path, limit: u64) -> Result<Bytes, WalError> {
    let mut bytes = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(limit).read_to_end(&mut bytes))
        .map_err(io_error("read", path))?;
    Ok(bytes.into())
}

/// The first sequence number of the segment after `number`.
fn first_seq_of(dir: &Path, number: u64, next: u64) -> Result<u64, WalError> {
    let path = dir.join(segment_name(next));
    if next != number + 1 {
        return Err(WalError::Corrupt {
            file: dir.join(segment_name(number + 1)),
            offset: 0,
            what: "the segment is missing".to_owned(),
        });
    }
    let bytes = read(&path, SEGMENT_HEADER_BYTES as u64)?;
    let header = Segment {
        number: next,
        path: &path,
        bytes,
    }
    .header()?;
    Ok(header.first_seq)
}

/// What can be said about a segment without the others.
fn facts(segment: &Segment<'_>, next_first_seq: Option<&u64>) -> SegmentFacts {
    let mut facts = SegmentFacts {
        number: segment.number,
        name: segment_name(segment.number),
        bytes: segment.bytes.len() as u64,
        ..SegmentFacts::default()
    };
    let header = match segment.header() {
        Ok(header) => header,
        Err(error) => {
            facts.problem = Some(error.to_string());
            return facts;
        }
    };
    facts.first_seq = Some(header.first_seq);
    let mut at = SEGMENT_HEADER_BYTES;
    let mut seq = header.first_seq;
    while let Some(raw) = read_record(segment.number, &segment.bytes, at).filter(|raw| raw.seq == seq) {
        let (group, next) = (raw.group, raw.next);
        match raw.parse() {
            Ok(Record::Entry(entry) | Record::Rewrite(entry)) => {
                let range = facts.groups.entry(group).or_insert(EntryRange {
                    records: 0,
                    first: entry.index,
                    last: entry.index,
                });
                range.records += 1;
                range.first = range.first.min(entry.index);
                range.last = range.last.max(entry.index);
            }
            Ok(Record::HardState(_) | Record::Reset(_) | Record::Compact(_) | Record::BatchEnd { .. }) => {}
            Err(error) => {
                facts.problem = Some(format!("byte {at}, record {seq}: {error}"));
                break;
            }
        }
        facts.last_seq = Some(seq);
        facts.used = next as u64;
        seq += 1;
        at = next;
    }
    if let Some(next) = next_first_seq
        && seq != *next
        && facts.problem.is_none()
    {
        facts.problem = Some(format!(
            "byte {at}: record {seq} cannot be read, and the next segment begins with record {next}"
        ));
    }
    facts
}
