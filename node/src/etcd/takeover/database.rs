//! Reads the buckets of a member's `snap/db`.

use super::membership::EtcdMember;
use super::refuse;
use althing_api::pb::etcdserverpb::{AlarmMember, AlarmType};
use althing_api::pb::mvccpb;
use althing_bolt::database::{Database, Rows};
use althing_store::load::Change;
use althing_store::ops::{KeyValue, Revision};
use prost::Message;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;

type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, PartialEq, Message)]
struct EtcdLease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

fn number(bucket: &Bucket, key: &str) -> Option<u64> {
    Some(u64::from_be_bytes(*bucket.get(key.as_bytes())?.first_chunk()?))
}

pub(super) struct EtcdDatabase {
    database: Database<File>,
    history: Rows,
    /// That of the last row read.
    pub(super) revision: i64,
}

impl EtcdDatabase {
    pub(super) fn open(file: &File) -> io::Result<Self> {
        let mut database = Database::open(file.try_clone()?)?;
        let Some(history) = database.bucket("key")? else {
            return refuse("its database has no keys of etcd 3");
        };
        Ok(Self {
            database,
            history,
            revision: 1,
        })
    }

    fn bucket(&mut self, name: &str) -> io::Result<Bucket> {
        let Some(mut rows) = self.database.bucket(name)? else {
            return Ok(Bucket::new());
        };
        std::iter::from_fn(|| self.database.next_row(&mut rows).transpose()).collect()
    }

    /// Whether etcd 3.6 or 3.7 has converted it. Refuses later versions.
    pub(super) fn has_storage_version(&mut self) -> io::Result<bool> {
        match self.bucket("meta")?.get(&b"storageVersion"[..]) {
            Some(version) if !version.starts_with(b"3.6.") && !version.starts_with(b"3.7.") => refuse(format!(
                "it has the storage version {}, and 3.7 is the newest known one",
                version.escape_ascii()
            )),
            version => Ok(version.is_some()),
        }
    }

    /// Term and index of the last entry that it has.
    pub(super) fn applied(&mut self) -> io::Result<(u64, u64)> {
        let meta = self.bucket("meta")?;
        let applied = number(&meta, "term").zip(number(&meta, "consistent_index"));
        applied.map_or_else(
            || refuse("its database names no Raft term; run etcd 3.5 or newer on it first"),
            Ok,
        )
    }

    /// -1 before the first compaction.
    pub(super) fn compacted(&mut self) -> io::Result<i64> {
        let meta = self.bucket("meta")?;
        Ok(number(&meta, "finishedCompactRev")
            .max(number(&meta, "scheduledCompactRev"))
            .map_or(-1, u64::cast_signed))
    }

    pub(super) fn member_rows(&mut self) -> io::Result<Vec<EtcdMember>> {
        let rows = self.bucket("members")?.into_values();
        rows.map(|json| Ok(serde_json::from_slice(&json)?)).collect()
    }

    pub(super) fn alarms(&mut self) -> io::Result<Vec<AlarmType>> {
        self.bucket("alarm")?
            .keys()
            .map(|alarm| Ok(AlarmMember::decode(&alarm[..])?.alarm()))
            .collect()
    }

    /// Granted seconds by id.
    pub(super) fn leases(&mut self) -> io::Result<BTreeMap<i64, i64>> {
        let rows = self.bucket("lease")?.into_values();
        rows.map(|row| Ok(EtcdLease::decode(&row[..]).map(|lease| (lease.id, lease.ttl))?))
            .collect()
    }

    /// `None` while authentication is off.
    pub(super) fn auth_revision(&mut self) -> io::Result<Option<u64>> {
        let auth = self.bucket("auth")?;
        let is_on = auth.get(&b"authEnabled"[..]).is_some_and(|on| on == &[1]);
        Ok(is_on.then(|| number(&auth, "authRevision").unwrap_or_default()))
    }

    /// The command that restores its users and roles.
    pub(super) fn users(&mut self) -> io::Result<althing_api::keyspace::AuthCommand> {
        let buckets = ["auth", "authUsers", "authRoles"]
            .into_iter()
            .map(|name| Ok((name, self.bucket(name)?)));
        let file = althing_bolt::file(buckets.collect::<io::Result<Vec<_>>>()?);
        althing_api::restored_users(&file).or_else(|status| refuse(status.message()))
    }

    /// The history, in the order of revisions.
    pub(super) fn next_change(&mut self) -> io::Result<Option<Change>> {
        while let Some((place, row)) = self.database.next_row(&mut self.history)? {
            let Some(revision) = place.first_chunk().map(|main| Revision(i64::from_be_bytes(*main))) else {
                return refuse("a row of its database has no revision");
            };
            self.revision = self.revision.max(revision.0);
            let kv = mvccpb::KeyValue::decode(&row[..])?;
            if kv.key.is_empty() {
                // It only holds the revision, as after `--bump-revision`.
                continue;
            }
            return Ok(Some(if place.get(17) == Some(&b't') {
                Change::Delete { key: kv.key, revision }
            } else {
                Change::Put(KeyValue {
                    key: kv.key,
                    create_revision: Revision(kv.create_revision),
                    mod_revision: revision,
                    version: kv.version,
                    value: kv.value,
                    lease: kv.lease,
                })
            }));
        }
        Ok(None)
    }
}
