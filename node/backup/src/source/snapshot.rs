//! Reads a snapshot file of etcd, or the database of a member that is stopped (`member/snap/db`).
//!
//! Its rows are in the order of revisions, with the history since the last compaction. So they are loaded as changes, and no
//! key has to be looked for.

use super::ENDED_TTL;
use super::etcd::row;
use super::examination::corrupt_member;
use crate::{BATCH_BYTES, BackupError, Change, LeaseId, LeaseRow, LoadBatch, Revision, Users};
use althing_bolt::database::{Database, Rows};
use althing_proto::etcdserverpb::AlarmMember;
use althing_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek, SeekFrom};
use std::mem;

/// `etcdctl snapshot save` puts a checksum behind the pages, whose sizes are multiples of this.
const PAGES_BYTES: u64 = 512;
/// The rows of the bucket `meta` that say up to which revision history is compacted. If the last changes were deletions, a
/// compaction has removed them, and only these rows know the revision.
const COMPACTED: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];
/// The buckets with users, roles, and whether clients have to log in.
const USERS: [&str; 3] = ["auth", "authUsers", "authRoles"];
/// What the stub begins with that a member of Althing keeps at `member/snap/db`.
const STUB: &[u8] = b"This is no database, and a copy of it is no backup";
/// Bytes that are read at once for the checksum.
const READ_BYTES: usize = 1 << 20;
/// How the archives begin that k3s, Gardener and scripts make of snapshots, and what unpacks each.
const ARCHIVES: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "gunzip"),
    (b"PK\x03\x04", "unzip"),
    (b"\x28\xb5\x2f\xfd", "unzstd"),
    (b"\xfd7zXZ", "unxz"),
];

/// `leasepb.Lease`.
#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

/// A snapshot file.
pub struct Snapshot<F> {
    name: String,
    database: Database<F>,
    rows: Rows,
    /// Leases that are not in a batch yet.
    leases: Vec<LeaseRow>,
    known: BTreeSet<LeaseId>,
    revision: Revision,
    users: Users,
    has_checksum: bool,
}

fn damaged(name: &str, why: impl ToString) -> BackupError {
    BackupError::Read {
        from: name.to_owned(),
        why: format!("{}; save another snapshot", why.to_string()),
    }
}

/// The revision that a place begins with.
fn revision_of(name: &str, place: &[u8]) -> Result<Revision, BackupError> {
    let revision = place
        .first_chunk()
        .map(|revision| Revision(i64::from_be_bytes(*revision)));
    revision.ok_or_else(|| damaged(name, "a row has no revision"))
}

/// Reads the users in a file, apart from its keys. A file without their buckets has no users.
fn users(database: &mut Database<impl Read + Seek>) -> io::Result<Users> {
    let mut buckets = Vec::new();
    for name in USERS {
        let mut found = BTreeMap::new();
        if let Some(mut rows) = database.bucket(name)? {
            while let Some((key, value)) = database.next_row(&mut rows)? {
                found.insert(key, value);
            }
        }
        buckets.push((name, found));
    }
    Ok(Users(althing_bolt::file(buckets).into()))
}

/// Why a file that begins so is no snapshot, with the way on.
fn other_kind(file: &mut impl Read) -> io::Result<Option<String>> {
    let mut start = Vec::new();
    file.take(STUB.len() as u64).read_to_end(&mut start)?;
    if start == STUB {
        return Ok(Some(
            "it is no backup, but a copy of the stub that Althing keeps at member/snap/db, and has no keys\n  \
             have the script that copies this file run `etcdctl snapshot save` or `althing backup` instead"
                .to_owned(),
        ));
    }
    let archive = ARCHIVES.iter().find(|(magic, _)| start.starts_with(magic));
    Ok(archive
        .map(|(_, tool)| format!("it is compressed\n  unpack it with `{tool}`, and name the file that comes out")))
}

/// Checks the checksum behind the pages, and returns whether there is one.
fn check(file: &mut (impl Read + Seek)) -> io::Result<bool> {
    let bytes = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(0))?;
    let behind = bytes % PAGES_BYTES;
    if behind == 0 {
        return Ok(false);
    }
    if behind != SHA256_OUTPUT_LEN as u64 {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it ends with neither a whole page nor a whole checksum, so it is cut off or no database of etcd",
        ));
    }
    let mut pages = file.by_ref().take(bytes - SHA256_OUTPUT_LEN as u64);
    let (mut sum, mut buffer) = (Context::new(&SHA256), vec![0; READ_BYTES]);
    loop {
        match pages.read(&mut buffer)? {
            0 => break,
            read => sum.update(&buffer[..read]),
        }
    }
    let mut expected = [0; SHA256_OUTPUT_LEN];
    file.read_exact(&mut expected)?;
    if sum.finish().as_ref() == expected {
        Ok(true)
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "its checksum does not match its content",
        ))
    }
}

impl<F: Read + Seek> Snapshot<F> {
    /// Opens a file, whose name is for errors.
    ///
    /// # Errors
    /// If it is damaged, or no database of etcd.
    pub fn open(name: &str, mut file: F) -> Result<Self, BackupError> {
        let failed = |error: io::Error| damaged(name, error);
        if let Some(why) = other_kind(&mut file).map_err(failed)? {
            let from = name.to_owned();
            return Err(BackupError::Unfit { from, why });
        }
        let has_checksum = check(&mut file).map_err(failed)?;
        let mut database = Database::open(file).map_err(failed)?;
        let mut leases = Vec::new();
        if let Some(mut rows) = database.bucket("lease").map_err(failed)? {
            while let Some((_, value)) = database.next_row(&mut rows).map_err(failed)? {
                let lease = Lease::decode(&value[..]).map_err(|error| damaged(name, error))?;
                leases.push(LeaseRow {
                    lease: LeaseId(lease.id),
                    ttl: lease.ttl.max(ENDED_TTL),
                });
            }
        }
        // That of an etcd without keys.
        let mut revision = Revision(1);
        if let Some(mut rows) = database.bucket("meta").map_err(failed)? {
            while let Some((row, place)) = database.next_row(&mut rows).map_err(failed)? {
                if COMPACTED.contains(&&row[..]) {
                    revision = revision.max(revision_of(name, &place)?);
                }
            }
        }
        let users = users(&mut database).map_err(failed)?;
        let rows = database.bucket("key").map_err(failed)?;
        let rows = rows.ok_or_else(|| damaged(name, "it has no keys of etcd 3"))?;
        Ok(Self {
            name: name.to_owned(),
            database,
            rows,
            known: leases.iter().map(|row| row.lease).collect(),
            leases,
            revision,
            users,
            has_checksum,
        })
    }

    /// Checks the alarms that its etcd had.
    ///
    /// # Errors
    /// `Unfit` if a member was corrupt: the file does not say which one it is from.
    pub fn examine(&mut self) -> Result<(), BackupError> {
        let failed = |error: io::Error| damaged(&self.name, error);
        let Some(mut rows) = self.database.bucket("alarm").map_err(failed)? else {
            return Ok(());
        };
        while let Some((alarm, _)) = self.database.next_row(&mut rows).map_err(failed)? {
            let alarm = AlarmMember::decode(&alarm[..]).map_err(|error| damaged(&self.name, error))?;
            if let Some(member) = corrupt_member(&alarm) {
                return Err(BackupError::Unfit {
                    from: self.name.clone(),
                    why: format!(
                        "its etcd had the alarm CORRUPT for member {member:x}, so keys may be wrong\n  \
                         remove that member, run `etcdctl alarm disarm`, and save another snapshot. If only this file is left, \
                         restore it into an etcd, check its keys, and do so there"
                    ),
                });
            }
        }
        Ok(())
    }

    /// Whether it has a checksum, as a saved snapshot has. The database of a member has none.
    #[must_use]
    pub fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// Its users and roles.
    #[must_use]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// The newest revision so far; after the last batch, that of the file.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Begins again with the first change. Leases do not come again.
    pub(crate) fn rewind(&mut self) -> Result<(), BackupError> {
        let rows = self
            .database
            .bucket("key")
            .map_err(|error| damaged(&self.name, error))?;
        self.rows = rows.ok_or_else(|| damaged(&self.name, "it has changed while it was read"))?;
        Ok(())
    }

    /// The next changes; `None` at the end.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn next_batch(&mut self) -> Result<Option<LoadBatch>, BackupError> {
        let mut batch = LoadBatch {
            leases: mem::take(&mut self.leases),
            changes: Vec::new(),
        };
        let mut bytes = 0;
        while bytes < BATCH_BYTES {
            let row = self.database.next_row(&mut self.rows);
            let Some((place, value)) = row.map_err(|error| damaged(&self.name, error))? else {
                break;
            };
            let change = self.change(&place, value.into(), &mut batch.leases)?;
            bytes += change.as_ref().map_or(0, Change::bytes);
            batch.changes.extend(change);
        }
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }

    /// A row of the file: `place` is its revision, a number within that, and a `t` if the key was deleted.
    fn change(
        &mut self,
        place: &[u8],
        value: Bytes,
        leases: &mut Vec<LeaseRow>,
    ) -> Result<Option<Change>, BackupError> {
        let revision = revision_of(&self.name, place)?;
        let kv = KeyValue::decode(value).map_err(|error| damaged(&self.name, error))?;
        self.revision = self.revision.max(revision);
        if kv.key.is_empty() {
            // Althing's snapshots end with such a row if the last revision has no key.
            return Ok(None);
        }
        if place.len() == 18 && place.last() == Some(&b't') {
            return Ok(Some(Change::Delete { key: kv.key, revision }));
        }
        let lease = LeaseId(kv.lease);
        if kv.lease != 0 && self.known.insert(lease) {
            leases.push(LeaseRow { lease, ttl: ENDED_TTL });
        }
        Ok(Some(Change::Put(row(kv))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_stub_is_named_as_no_backup() {
        let stub = "This is no database, and a copy of it is no backup: use `etcdctl snapshot save`.\n";
        let refused = Snapshot::open("db", io::Cursor::new(stub)).err().unwrap().to_string();
        assert!(refused.contains("no backup, but a copy of the stub"), "{refused}");
    }

    #[test]
    fn a_file_is_refused_for_a_corrupt_member_but_not_for_a_fence_or_a_full_disk() {
        use althing_proto::etcdserverpb::AlarmType::{Corrupt, Nospace};
        let fence = u64::from_be_bytes(*b"\0alth123");
        for (member_id, alarm, is_refused) in [(7, Corrupt, true), (fence, Corrupt, false), (7, Nospace, false)] {
            let row = AlarmMember {
                member_id,
                alarm: alarm.into(),
            };
            let alarms = BTreeMap::from([(row.encode_to_vec(), Vec::new())]);
            let file = althing_bolt::file([("alarm", alarms), ("key", BTreeMap::new())]);
            let examined = Snapshot::open("db", io::Cursor::new(file)).unwrap().examine();
            assert_eq!(examined.is_err(), is_refused, "{row:?}");
        }
    }

    #[test]
    fn an_archive_is_refused_with_the_command_that_unpacks_it() {
        for (start, tool) in [(&b"\x1f\x8b\x08\0"[..], "`gunzip`"), (b"PK\x03\x04\x14\0", "`unzip`")] {
            let refusal = Snapshot::open("db", io::Cursor::new(start)).err().unwrap().to_string();
            assert!(refusal.contains(tool), "{refusal}");
        }
    }

    #[test]
    fn a_file_whose_checksum_is_cut_off_is_refused() {
        let mut file = vec![7_u8; 4096];
        let sum = ring::digest::digest(&SHA256, &file);
        file.extend_from_slice(sum.as_ref());
        let without = |cut: usize| check(&mut io::Cursor::new(&file[..file.len() - cut]));
        assert!(without(0).unwrap());
        assert!(!without(SHA256_OUTPUT_LEN).unwrap(), "as the database of a member");
        for cut in [1, 7, 31, 33] {
            let refused = without(cut).unwrap_err().to_string();
            assert!(refused.contains("cut off"), "{cut}: {refused}");
        }
    }
}
