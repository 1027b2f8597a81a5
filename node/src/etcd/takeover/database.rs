//! Reads the buckets of a member's `snap/db`.

use super::refuse;
use althing_api::pb::etcdserverpb::{AlarmMember, AlarmType};
use althing_api::pb::mvccpb;
use althing_bolt::database::{Database, Rows};
use althing_store::load::Change;
use althing_store::ops::{KeyValue, Revision};
use prost::Message;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;

type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug, Deserialize)]
pub(super) struct EtcdMember {
    pub(super) id: u64,
    #[serde(default)]
    pub(super) name: String,
    #[serde(rename = "peerURLs")]
    pub(super) peer_urls: Vec<String>,
    #[serde(default, rename = "isLearner")]
    pub(super) is_learner: bool,
}

#[derive(Deserialize)]
struct ConfState {
    #[serde(default)]
    voters: Vec<u64>,
}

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

    /// Term and index of the last entry that it has.
    pub(super) fn applied(&mut self) -> io::Result<(u64, u64)> {
        let meta = self.bucket("meta")?;
        if let Some(version) = meta
            .get(&b"storageVersion"[..])
            .filter(|version| !version.starts_with(b"3.6.") && !version.starts_with(b"3.7."))
        {
            return refuse(format!(
                "it has the storage version {}, and 3.7 is the newest known one",
                version.escape_ascii()
            ));
        }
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

    pub(super) fn members(&mut self) -> io::Result<Vec<EtcdMember>> {
        let rows = self.bucket("members")?.into_values();
        let mut members = rows
            .map(|json| serde_json::from_slice(&json))
            .collect::<Result<Vec<EtcdMember>, _>>()?;
        let meta = self.bucket("meta")?;
        // Early releases of 3.5 never update the row of an added member: it lacks the name and the promotion.
        if !meta.contains_key(&b"storageVersion"[..])
            && let Some(json) = meta.get(&b"confState"[..])
        {
            let ConfState { voters } = serde_json::from_slice(json)?;
            for member in members.iter_mut().filter(|member| voters.contains(&member.id)) {
                member.is_learner = false;
                if member.name.is_empty() {
                    member.name = format!("{:x}", member.id);
                }
            }
        }
        Ok(members)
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_promotion_counts_that_etcd_3_5_has_not_written_to_the_members_row() {
        let row = |key: &str, json: &str| (key.as_bytes().to_vec(), json.as_bytes().to_vec());
        let learner = |id| {
            row(
                id,
                &format!(r#"{{"id":{id},"peerURLs":["http://m{id}:2380"],"isLearner":true}}"#),
            )
        };
        let meta = [row(
            "confState",
            r#"{"voters":[10],"learners":[11],"auto_leave":false}"#,
        )];
        let buckets = vec![
            ("key", Bucket::new()),
            ("members", ["10", "11"].map(learner).into()),
            ("meta", meta.into()),
        ];
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&althing_bolt::file(buckets)).unwrap();
        let members = EtcdDatabase::open(&file).unwrap().members().unwrap();
        let found: Vec<_> = members
            .iter()
            .map(|member| (member.name.as_str(), member.is_learner))
            .collect();
        assert_eq!(found, [("a", false), ("", true)]);
    }
}
