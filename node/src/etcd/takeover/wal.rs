//! Reads etcd's write-ahead log: frames of protobuf records, with one CRC-32C that runs through all segments.

use super::membership::V2Publication;
use super::{SETTLE, refuse};
use prost::Message;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CRC: i64 = 4;
const SNAPSHOT: i64 = 5;
const SECTOR_BYTES: usize = 512;

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub(super) member: u64,
    #[prost(uint64, tag = "2")]
    pub(super) cluster: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct EtcdEntry {
    /// 0 unless it changes the membership.
    #[prost(int32, tag = "1")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
}

/// What the log has beyond the database, and what it has about members.
#[derive(Debug, Default)]
pub(super) struct WalTail {
    pub(super) metadata: Metadata,
    pub(super) entries: Vec<EtcdEntry>,
    /// All entries that change members, applied or not.
    pub(super) member_entries: Vec<EtcdEntry>,
    /// Oldest first. A new log begins with one of index 0.
    pub(super) snapshots: Vec<SnapshotMark>,
    /// Term and index of the log's last entry.
    last: (u64, u64),
    /// Term and index of the last entry that the database has.
    applied: (u64, u64),
    /// The log has another entry there: the database came from a leader, and the rest of the log is void.
    is_superseded: bool,
    commit: u64,
    crc: Option<u32>,
}

/// etcd's segments in a directory, in their order.
pub(super) fn segments(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    let mut paths = fs::read_dir(dir)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    // `SEQUENCE-INDEX.wal`
    paths.retain(|path| {
        path.file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.contains('-') && name.ends_with(".wal"))
    });
    paths.sort();
    Ok(paths)
}

/// Whether a sector of a frame was never written. Segments are preallocated with zeros.
fn is_torn(frame: &[u8], offset: usize) -> bool {
    let (first, rest) = frame.split_at(frame.len().min(SECTOR_BYTES - offset % SECTOR_BYTES));
    rest.chunks(SECTOR_BYTES)
        .chain([first])
        .any(|sector| sector.iter().all(|byte| *byte == 0))
}

impl WalTail {
    pub(super) fn read(segments: &[PathBuf], applied: (u64, u64)) -> io::Result<Self> {
        let mut tail = Self {
            applied,
            ..Self::default()
        };
        for path in segments {
            let read = fs::read(path).and_then(|bytes| tail.segment(&bytes, Some(path) == segments.last()));
            read.or_else(|error| refuse(format!("{}: {error}", path.display())))?;
        }
        tail.checked()
    }

    /// Term and index of the last entry.
    pub(super) fn position(&self) -> (u64, u64) {
        self.entries
            .last()
            .map_or(self.applied, |entry| (entry.term, entry.index))
    }

    /// Whether the log is as a restore writes it: a snapshot of its first entries, and none of an elected leader. Such a member has
    /// acknowledged no write.
    pub(super) fn is_restored(&self) -> bool {
        let is_last = |snapshot: &SnapshotMark| (snapshot.term, snapshot.index) == self.last;
        self.last.0 == 1 && self.entries.is_empty() && self.snapshots.last().is_some_and(is_last)
    }

    fn checked(self) -> io::Result<Self> {
        let mut numbered = self.entries.iter().zip(self.applied.1.saturating_add(1)..);
        let follows = numbered.all(|(entry, index)| entry.index == index && entry.term >= self.applied.0);
        let lacks_snapshot = self
            .snapshots
            .iter()
            .any(|snapshot| self.applied.1 < snapshot.index && snapshot.index <= self.commit);
        if !follows
            || lacks_snapshot
            || self.commit > self.position().1
            || self.is_superseded && !self.entries.is_empty()
        {
            return refuse(format!("its WAL does not continue its database; {SETTLE}"));
        }
        Ok(self)
    }

    fn segment(&mut self, bytes: &[u8], is_last: bool) -> io::Result<()> {
        let mut offset = 0;
        while let Some(head) = bytes[offset..]
            .first_chunk()
            .map(|head| u64::from_le_bytes(*head))
            .filter(|head| *head != 0)
        {
            offset += 8;
            let length = usize::try_from(head & (u64::MAX >> 8)).map_err(io::Error::other)?;
            let Some(frame) = bytes[offset..].get(..length.next_multiple_of(8)) else {
                return refuse(format!("it ends within the record at byte {offset}; {SETTLE}"));
            };
            let record = Record::decode(&frame[..length]).ok().filter(|record| match self.crc {
                Some(crc) => record.kind != 0 && crc32c::crc32c_append(crc, &record.data) == record.crc,
                None => record.kind == CRC,
            });
            match record {
                Some(record) => self.record(&record)?,
                None if is_last && is_torn(frame, offset) => break,
                None => {
                    return refuse(format!(
                        "the record at byte {offset} is damaged; replace this member in etcd first"
                    ));
                }
            }
            offset += frame.len();
        }
        Ok(())
    }

    fn record(&mut self, record: &Record) -> io::Result<()> {
        let (data, (term, applied)) = (&record.data[..], self.applied);
        self.crc = Some(record.crc);
        match record.kind {
            METADATA => self.metadata = Metadata::decode(data)?,
            ENTRY => {
                let entry = EtcdEntry::decode(data)?;
                // A new leader's entry replaces the one at its index, and all after it.
                for entries in [&mut self.entries, &mut self.member_entries] {
                    entries.truncate(entries.partition_point(|kept| kept.index < entry.index));
                }
                if entry.kind != 0 || V2Publication::of(&entry).is_some() {
                    self.member_entries.push(entry.clone());
                }
                self.last = (entry.term, entry.index);
                if entry.index > applied {
                    self.entries.push(entry);
                } else {
                    self.is_superseded = entry.index == applied && entry.term != term;
                }
            }
            HARD_STATE => self.commit = HardState::decode(data)?.commit,
            SNAPSHOT => self.snapshots.push(SnapshotMark::decode(data)?),
            CRC => {}
            other => return refuse(format!("a record has the unknown type {other}")),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(entries: &[(u64, u64)]) -> Vec<u8> {
        let entries = entries.iter().map(|&(term, index)| {
            (
                ENTRY,
                EtcdEntry {
                    kind: 0,
                    term,
                    index,
                    data: vec![7; 2_000],
                }
                .encode_to_vec(),
            )
        });
        let (mut bytes, mut crc) = (Vec::new(), 0);
        for (kind, data) in [(CRC, Vec::new())].into_iter().chain(entries) {
            crc = crc32c::crc32c_append(crc, &data);
            let record = Record { kind, crc, data }.encode_to_vec();
            bytes.extend((record.len() as u64).to_le_bytes());
            bytes.extend(record);
            bytes.resize(bytes.len().next_multiple_of(8), 0);
        }
        bytes
    }

    fn position(bytes: &[u8], is_last: bool) -> Option<(u64, u64)> {
        let mut tail = WalTail {
            applied: (2, 5),
            ..WalTail::default()
        };
        tail.segment(bytes, is_last).ok()?;
        Some(tail.checked().ok()?.position())
    }

    #[test]
    fn the_tail_is_what_continues_the_database() {
        for (entries, expected) in [
            (&[(2, 4)][..], Some((2, 5))),
            (&[(2, 5), (2, 6), (2, 7), (3, 6)], Some((3, 6))),
            (&[(1, 5), (1, 6), (2, 5)], Some((2, 5))),
            (&[(2, 7)], None),
            (&[(3, 5), (3, 6)], None),
        ] {
            assert_eq!(position(&segment(entries), true), expected, "{entries:?}");
        }
    }

    #[test]
    fn a_torn_end_is_dropped_and_damage_is_refused() {
        let mut bytes = segment(&[(2, 6), (2, 7)]);
        bytes[3_072] ^= 1;
        assert_eq!(position(&bytes, true), None);
        bytes[3_072..].fill(0);
        assert_eq!(position(&bytes, true), Some((2, 6)));
        assert_eq!(position(&bytes, false), None);
        assert_eq!(position(&bytes[..3_000], true), None);
    }
}
