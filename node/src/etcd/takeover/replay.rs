//! Finds the changes that etcd would make of the entries that only its WAL has. Pure.
//!
//! It covers keys, leases and compactions. An entry whose effect depends on anything else is refused.

use super::membership::V2Publication;
use super::wal::EtcdEntry;
use althing_api::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use althing_api::pb::etcdserverpb::request_op::Request as Op;
use althing_api::pb::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use althing_store::load::Change;
use althing_store::ops::{KeyValue, Revision};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use prost::{Message, Oneof};
use std::collections::{BTreeMap, BTreeSet};

/// etcd refuses a longer lease.
const LEASE_SECONDS_MAX: i64 = 9_000_000_000;

/// `InternalRaftRequest`.
#[derive(Clone, PartialEq, Message)]
struct Logged {
    #[prost(message, optional, tag = "100")]
    sender: Option<Sender>,
    #[prost(
        oneof = "Request",
        tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301"
    )]
    request: Option<Request>,
}

#[derive(Clone, PartialEq, Message)]
struct Sender {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

#[derive(Clone, PartialEq, Oneof)]
enum Request {
    #[prost(message, tag = "3")]
    Range(()),
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    Delete(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    Grant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    Revoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "11")]
    LeaseCheckpoint(()),
    #[prost(message, tag = "1012")]
    Login(()),
    #[prost(message, tag = "1013")]
    AuthStatus(()),
    #[prost(message, tag = "1102")]
    UserGet(()),
    #[prost(message, tag = "1106")]
    UserList(()),
    #[prost(message, tag = "1107")]
    RoleList(()),
    #[prost(message, tag = "1202")]
    RoleGet(()),
    #[prost(message, tag = "1300")]
    ClusterVersion(()),
    #[prost(message, tag = "1301")]
    MemberAttributes(()),
}

/// An entry that may change keys or leases.
pub(super) enum LoggedWrite {
    Keys(Op),
    Compact(i64),
    Grant(i64, i64),
    Revoke(i64),
}

impl LoggedWrite {
    /// `None` for an entry without effect. The error says what the entry is instead.
    pub(super) fn of(entry: &EtcdEntry, auth_revision: Option<u64>) -> Result<Option<Self>, &'static str> {
        if entry.kind != 0 {
            return Err("a change of the members");
        }
        if entry.data.is_empty() || V2Publication::of(entry).is_some() {
            return Ok(None);
        }
        let logged = Logged::decode(&entry.data[..]).map_err(|_| "an unknown request")?;
        let write = match logged.request.ok_or("a request about users, or an unknown one")? {
            Request::Put(put) => Self::Keys(Op::RequestPut(put)),
            Request::Delete(delete) => Self::Keys(Op::RequestDeleteRange(delete)),
            Request::Txn(txn) => Self::Keys(Op::RequestTxn(txn)),
            Request::Compact(compact) => Self::Compact(compact.revision),
            Request::Grant(grant) => Self::Grant(grant.id, grant.ttl),
            Request::Revoke(revoke) => Self::Revoke(revoke.id),
            Request::Alarm(alarm) if alarm.action() != AlarmAction::Get => return Err("a change of an alarm"),
            Request::Alarm(_)
            | Request::Range(())
            | Request::LeaseCheckpoint(())
            | Request::Login(())
            | Request::AuthStatus(())
            | Request::UserGet(())
            | Request::UserList(())
            | Request::RoleList(())
            | Request::RoleGet(())
            | Request::ClusterVersion(())
            | Request::MemberAttributes(()) => return Ok(None),
        };
        // etcd checks permissions when it applies an entry.
        let sender = logged.sender.unwrap_or_default();
        if auth_revision.is_some_and(|revision| sender.user != "root" || sender.auth_revision < revision) {
            return Err("a write that etcd may have denied");
        }
        Ok(Some(write))
    }
}

fn covers(from: &Bytes, end: &Bytes, key: &Bytes) -> bool {
    match &end[..] {
        [] => key == from,
        [0] => key >= from,
        _ => from <= key && key < end,
    }
}

fn ops(branch: &[pb::RequestOp]) -> impl Iterator<Item = &Op> {
    branch.iter().filter_map(|op| op.request.as_ref())
}

/// etcd's present keys and leases.
#[derive(Default)]
pub(super) struct EtcdState {
    pub(super) revision: i64,
    pub(super) compacted: i64,
    pub(super) leases: BTreeMap<i64, i64>,
    /// What the writes have changed.
    pub(super) changes: Vec<Change>,
    /// With the checksum of each value. The value itself is kept only in `read_ranges`.
    keys: BTreeMap<Bytes, (KeyValue, u32)>,
    leased: BTreeSet<(i64, Bytes)>,
    read_ranges: BTreeSet<(Bytes, Bytes)>,
}

impl EtcdState {
    /// An empty one that will keep the values which these writes read.
    pub(super) fn before(writes: &[LoggedWrite]) -> Self {
        let mut state = Self::default();
        for write in writes {
            if let LoggedWrite::Keys(op) = write {
                state.note_reads(op);
            }
        }
        state
    }

    fn note_reads(&mut self, op: &Op) {
        match op {
            Op::RequestPut(put) if put.ignore_value => self.read_ranges.extend([(put.key.clone(), Bytes::new())]),
            Op::RequestTxn(txn) => {
                let of_values = txn
                    .compare
                    .iter()
                    .filter(|compare| compare.target() == CompareTarget::Value);
                self.read_ranges
                    .extend(of_values.map(|compare| (compare.key.clone(), compare.range_end.clone())));
                ops(&txn.success)
                    .chain(ops(&txn.failure))
                    .for_each(|op| self.note_reads(op));
            }
            Op::RequestPut(_) | Op::RequestRange(_) | Op::RequestDeleteRange(_) => {}
        }
    }

    pub(super) fn record(&mut self, change: Change) {
        if let Some((old, _)) = self.keys.remove(change.key()) {
            self.leased.remove(&(old.lease, old.key));
        }
        let Change::Put(mut kv) = change else { return };
        let checksum = crc32c(&kv.value);
        if !self.read_ranges.iter().any(|(from, end)| covers(from, end, &kv.key)) {
            kv.value = Bytes::new();
        }
        if kv.lease != 0 {
            self.leased.insert((kv.lease, kv.key.clone()));
        }
        self.keys.insert(kv.key.clone(), (kv, checksum));
    }

    pub(super) fn checksum(&self) -> u32 {
        self.keys.values().fold(0, |sum, (kv, value)| {
            [&kv.key[..], &kv.mod_revision.0.to_le_bytes(), &value.to_le_bytes()]
                .into_iter()
                .fold(sum, crc32c_append)
        })
    }

    /// A write that etcd refuses changes nothing.
    pub(super) fn apply(&mut self, write: &LoggedWrite) {
        let before = self.changes.len();
        match *write {
            LoggedWrite::Keys(ref op) => {
                // All compares and checks see the keys as they were before the transaction.
                let chosen = self.choose(op);
                if chosen.iter().all(|op| self.allows(op)) {
                    chosen.into_iter().for_each(|op| self.execute(op));
                }
            }
            LoggedWrite::Compact(revision) if revision <= self.revision => {
                self.compacted = self.compacted.max(revision)
            }
            LoggedWrite::Grant(lease, ttl) if lease != 0 && ttl <= LEASE_SECONDS_MAX => {
                self.leases.entry(lease).or_insert(ttl);
            }
            LoggedWrite::Revoke(lease) if self.leases.contains_key(&lease) => {
                self.leases.remove(&lease);
                let keys = self
                    .leased
                    .range((lease, Bytes::new())..)
                    .take_while(|(other, _)| *other == lease);
                self.delete(keys.map(|(_, key)| key.clone()).collect());
            }
            LoggedWrite::Compact(_) | LoggedWrite::Grant(..) | LoggedWrite::Revoke(_) => {}
        }
        self.revision += i64::from(self.changes.len() > before);
    }

    fn range(&self, from: &Bytes, end: &Bytes) -> Vec<&KeyValue> {
        let rest = self.keys.range(from.clone()..).map(|(_, (kv, _))| kv);
        rest.take_while(|kv| covers(from, end, &kv.key)).collect()
    }

    /// The operations of the branches that are taken.
    fn choose<'a>(&self, op: &'a Op) -> Vec<&'a Op> {
        let Op::RequestTxn(txn) = op else { return vec![op] };
        let succeeds = txn
            .compare
            .iter()
            .all(|compare| match &self.range(&compare.key, &compare.range_end)[..] {
                [] => compare.target() != CompareTarget::Value && holds(compare, None),
                found => found.iter().all(|kv| holds(compare, Some(kv))),
            });
        ops(if succeeds { &txn.success } else { &txn.failure })
            .flat_map(|op| self.choose(op))
            .collect()
    }

    fn allows(&self, op: &Op) -> bool {
        match op {
            Op::RequestRange(range) => {
                range.revision == 0 || (self.compacted..=self.revision).contains(&range.revision)
            }
            Op::RequestPut(put) => {
                let needs_key = put.ignore_value || put.ignore_lease;
                (put.lease == 0 || self.leases.contains_key(&put.lease))
                    && (!needs_key || self.keys.contains_key(&put.key))
            }
            Op::RequestDeleteRange(_) | Op::RequestTxn(_) => true,
        }
    }

    fn execute(&mut self, op: &Op) {
        match op {
            Op::RequestPut(put) => {
                let (old, revision) = (self.keys.get(&put.key).map(|(kv, _)| kv), Revision(self.revision + 1));
                self.change(Change::Put(KeyValue {
                    key: put.key.clone(),
                    create_revision: old.map_or(revision, |old| old.create_revision),
                    mod_revision: revision,
                    version: old.map_or(0, |old| old.version) + 1,
                    value: old
                        .filter(|_| put.ignore_value)
                        .map_or(&put.value, |old| &old.value)
                        .clone(),
                    lease: old.filter(|_| put.ignore_lease).map_or(put.lease, |old| old.lease),
                }));
            }
            Op::RequestDeleteRange(delete) => self.delete(
                self.range(&delete.key, &delete.range_end)
                    .iter()
                    .map(|kv| kv.key.clone())
                    .collect(),
            ),
            Op::RequestRange(_) | Op::RequestTxn(_) => {}
        }
    }

    fn delete(&mut self, keys: Vec<Bytes>) {
        let revision = Revision(self.revision + 1);
        keys.into_iter()
            .for_each(|key| self.change(Change::Delete { key, revision }));
    }

    fn change(&mut self, change: Change) {
        self.changes.push(change.clone());
        self.record(change);
    }
}

/// As in etcd, an operand of another kind than the target counts as zero.
fn holds(compare: &pb::Compare, kv: Option<&KeyValue>) -> bool {
    use CompareTarget::{Create, Lease, Mod, Value, Version};
    let target = CompareTarget::try_from(compare.target).ok();
    let (number, value): (i64, &[u8]) = match (target, &compare.target_union) {
        (Some(Version), Some(TargetUnion::Version(number)))
        | (Some(Create), Some(TargetUnion::CreateRevision(number)))
        | (Some(Mod), Some(TargetUnion::ModRevision(number)))
        | (Some(Lease), Some(TargetUnion::Lease(number))) => (*number, &[]),
        (Some(Value), Some(TargetUnion::Value(value))) => (0, value),
        _ => (0, &[]),
    };
    let order = match target.zip(kv) {
        Some((Version, kv)) => kv.version.cmp(&number),
        Some((Create, kv)) => kv.create_revision.0.cmp(&number),
        Some((Mod, kv)) => kv.mod_revision.0.cmp(&number),
        Some((Lease, kv)) => kv.lease.cmp(&number),
        Some((Value, kv)) => kv.value[..].cmp(value),
        None => 0.cmp(&number),
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_v2_requests_only_etcds_own_are_skipped() {
        for (path, is_skipped) in [
            ("/0/members/a/attributes", true),
            ("/0/version", true),
            ("/1/key", false),
        ] {
            let request = V2Publication {
                method: "PUT".to_owned(),
                path: path.to_owned(),
                value: String::new(),
            };
            let entry = EtcdEntry {
                data: request.encode_to_vec(),
                ..EtcdEntry::default()
            };
            assert_eq!(matches!(LoggedWrite::of(&entry, None), Ok(None)), is_skipped, "{path}");
        }
    }
}
