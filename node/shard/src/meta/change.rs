//! Changes of the meta group's rows.

use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState, MemberRecord, Operation, OperationId, ShardRecord};
use crate::meta::intent::check_name;
use crate::meta::rows;
use crate::meta::state::{
    COUNTERS_KEY, VERSION_KEY, auth_rows, dropped_name_key, keyspace_key, member_key, operation_key, shard_key,
    version_value,
};
use althing_raft::ids::{GroupId, MemberId};
use althing_store::ops::{Compare, CompareOp, CompareTarget, Delete, KeyRange, Op, Put, Txn};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The next free ids. They only rise, so an old id never means something new.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counters {
    /// Next id of a group.
    pub next_group: u64,
    /// Next id of a keyspace.
    pub next_keyspace: u32,
    /// Next id of an operation.
    pub next_operation: u64,
    /// How many ids of keyspaces have gone to loads of `default`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub default_loads: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// Rows to write (`Some`) and to remove (`None`), all in one transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MetaChange {
    /// Members.
    pub members: BTreeMap<MemberId, Option<MemberRecord>>,
    /// Keyspaces.
    pub keyspaces: BTreeMap<KeyspaceId, Option<KeyspaceRecord>>,
    /// Shards and sequencers.
    pub shards: BTreeMap<GroupId, Option<ShardRecord>>,
    /// Operations.
    pub operations: BTreeMap<OperationId, Option<Operation>>,
    /// The next free ids, if this change takes any.
    pub counters: Option<Counters>,
}

impl MetaChange {
    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Number of rows that it writes or removes.
    #[must_use]
    pub fn rows(&self) -> usize {
        let counters = usize::from(self.counters.is_some());
        self.members.len() + self.keyspaces.len() + self.shards.len() + self.operations.len() + counters
    }

    /// A transaction on the meta group's keyspace that makes this change if the map still has `expected_version`.
    /// Otherwise it changes nothing and answers `succeeded: false`: load the map and plan again. Version 0: there is no
    /// map yet.
    #[must_use]
    pub fn into_txn(self, expected_version: u64) -> Txn {
        let target = match expected_version {
            0 => CompareTarget::Version(0),
            version => CompareTarget::Value(version_value(version)),
        };
        let compare = Compare {
            keys: KeyRange::Single(Bytes::from_static(VERSION_KEY)),
            op: CompareOp::Equal,
            target,
        };
        let mut success = vec![put(
            Bytes::from_static(VERSION_KEY),
            version_value(expected_version + 1),
        )];
        success.extend(self.members.iter().map(|(id, row)| write(member_key(*id), row)));
        success.extend(self.keyspaces.iter().map(|(id, row)| write(keyspace_key(*id), row)));
        let records = self.keyspaces.values().flatten();
        // No client has known the name of a hidden keyspace.
        let dropping =
            records.filter(|record| record.state == KeyspaceState::Dropping && check_name(&record.name).is_ok());
        success.extend(dropping.map(|record| put(dropped_name_key(&record.name), Bytes::new())));
        let dropped = self.keyspaces.iter().filter(|(_, row)| row.is_none());
        success.extend(dropped.map(|(id, _)| {
            Op::Delete(Delete {
                keys: auth_rows(*id),
                prev_kv: false,
            })
        }));
        success.extend(self.shards.iter().map(|(id, row)| write(shard_key(*id), row)));
        success.extend(self.operations.iter().map(|(id, row)| write(operation_key(*id), row)));
        success.extend(
            self.counters
                .iter()
                .map(|counters| put(Bytes::from_static(COUNTERS_KEY), rows::encode(counters))),
        );
        Txn {
            compares: vec![compare],
            success,
            failure: Vec::new(),
        }
    }
}

fn write<T: Serialize>(key: Bytes, row: &Option<T>) -> Op {
    put_or_delete(key, row.as_ref().map(rows::encode))
}

pub(super) fn put_or_delete(key: Bytes, value: Option<Bytes>) -> Op {
    match value {
        Some(value) => put(key, value),
        None => Op::Delete(Delete {
            keys: KeyRange::Single(key),
            prev_kv: false,
        }),
    }
}

fn put(key: Bytes, value: Bytes) -> Op {
    Op::Put(Put {
        key,
        value: Some(value),
        lease: Some(0),
        prev_kv: false,
    })
}
