//! Checks a history against one state machine with all the keys.
//!
//! Each revision at which the shards changed must be the effect of one request. Every other response must be what that
//! state machine says at the revision in its header.

use super::requests::Request;
use crate::world::process::Store;
use althing_raft::ids::GroupId;
use althing_store::ops::{
    Command, KeyRange, KeyValue, OpResult, Range, Revision, RevisionSource, ShardCommand, ShardRange,
};
use althing_store::{ApplyItem, ChangeQuery, MemStore, Mvcc};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const IN_MEMORY: &str = "invariant: the engine in memory does not fail";
const COMPLETE: &str = "invariant: nothing is locked or compacted";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CallOutcome {
    Done(Revision, OpResult),
    /// It certainly had no effect.
    Failed,
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct CallRecord {
    pub(super) request: Request,
    pub(super) invoked: u64,
    pub(super) returned: u64,
    pub(super) outcome: CallOutcome,
}

impl CallRecord {
    pub(super) fn result(&self) -> Option<&OpResult> {
        let CallOutcome::Done(_, result) = &self.outcome else {
            return None;
        };
        Some(result)
    }

    fn header(&self) -> Option<Revision> {
        let CallOutcome::Done(revision, _) = self.outcome else {
            return None;
        };
        Some(revision)
    }

    /// The newest revision that any client knew when the request began.
    fn floor(&self, history: &[Self]) -> Option<Revision> {
        history
            .iter()
            .filter(|other| other.returned < self.invoked)
            .filter_map(Self::header)
            .max()
    }
}

/// The single state machine at one revision.
#[derive(Default)]
struct ReferenceState {
    engine: MemStore,
    keys: Vec<KeyValue>,
}

impl ReferenceState {
    fn after(&self, request: &Request, stamp: Option<Revision>) -> (Self, Option<OpResult>) {
        let engine = self.engine.fork();
        let store = Mvcc::open(engine.clone(), GroupId::FIRST_SHARD).expect(IN_MEMORY);
        let result = match request {
            Request::Read(range) => Some(OpResult::Range(store.range(range).expect(IN_MEMORY).expect(COMPLETE).1)),
            Request::Write(command) => {
                let mut applied = store.applied();
                applied.position.index.0 += 1;
                let results = store
                    .apply(
                        &[ApplyItem::Command {
                            command: command.clone(),
                            stamp,
                        }],
                        applied,
                    )
                    .expect(IN_MEMORY);
                store.write_out().expect(IN_MEMORY);
                results
                    .into_iter()
                    .flatten()
                    .next()
                    .and_then(|answer| answer.result.ok())
            }
        };
        (
            Self {
                engine,
                keys: keys_at(&[&store], None),
            },
            result,
        )
    }
}

fn keys_at(shards: &[&Store], revision: Option<Revision>) -> Vec<KeyValue> {
    let of_shard = |store: &&Store| {
        let keys = KeyRange::Part {
            start: Bytes::new(),
            end: None,
            span: store.shard_range().span,
        };
        store
            .range(&Range {
                revision,
                ..Range::of(keys)
            })
            .expect(IN_MEMORY)
            .expect(COMPLETE)
            .1
            .kvs
    };
    let mut keys: Vec<KeyValue> = shards.iter().flat_map(of_shard).collect();
    keys.sort_by(|left, right| left.key.cmp(&right.key));
    keys
}

fn changed_revisions(shards: &[&Store]) -> BTreeSet<Revision> {
    let mut revisions = BTreeSet::new();
    for store in shards {
        let mut query = ChangeQuery {
            keys: None,
            after: Revision(1),
            resolved: Revision(0),
            prev_kv: false,
            retained: false,
            events_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        while query.after < store.current_revision() {
            let changes = store.changes(&query).expect(IN_MEMORY).expect(COMPLETE);
            revisions.extend(changes.events.iter().map(|event| event.kv.mod_revision));
            query.after = changes.upto;
        }
    }
    revisions
}

/// The revision that a write without an effect was given is not known, and shows in the headers of its operations.
fn without_headers(result: &OpResult) -> OpResult {
    let OpResult::Txn { succeeded, results } = result else {
        return result.clone();
    };
    OpResult::Txn {
        succeeded: *succeeded,
        results: results
            .iter()
            .map(|(_, result)| (Revision(0), without_headers(result)))
            .collect(),
    }
}

pub(super) fn check(history: &[CallRecord], shards: &[&Store]) -> Result<(), String> {
    let shard_range = ShardRange {
        partitioning: shards[0].shard_range().partitioning,
        epoch: 1,
        ..ShardRange::default()
    };
    let assign = Command::Shard(ShardCommand::Assign {
        shard_range,
        source: RevisionSource::Sequenced,
    });
    let (empty, _) = ReferenceState::default().after(&Request::Write(assign), None);
    let mut states = BTreeMap::from([(Revision(0), empty)]);
    let mut writers = BTreeSet::new();
    for revision in changed_revisions(shards) {
        let keys = keys_at(shards, Some(revision));
        let (_, before) = states.last_key_value().expect("invariant: there is the empty state");
        let calls = || {
            history
                .iter()
                .enumerate()
                .filter(|(number, call)| matches!(call.request, Request::Write(_)) && !writers.contains(number))
        };
        let acknowledged = calls().filter(|(_, call)| call.header() == Some(revision));
        let unknown = calls().filter(|(_, call)| call.outcome == CallOutcome::Unknown);
        let writer = acknowledged
            .chain(unknown)
            .filter(|(_, call)| call.floor(history) < Some(revision))
            .find_map(|(number, call)| {
                let (after, result) = before.after(&call.request, Some(revision));
                let explains = after.keys == keys && call.result().is_none_or(|told| Some(told) == result.as_ref());
                explains.then_some((number, after))
            });
        let Some((number, after)) = writer else {
            let claims: Vec<_> = calls().filter(|(_, call)| call.header() == Some(revision)).collect();
            return Err(format!(
                "no request explains revision {revision}, from {:?} to {keys:?}; not {claims:?}",
                before.keys
            ));
        };
        // A deletion leaves no value that would tell requests with an unknown outcome apart.
        if history[number].result().is_some() || keys.iter().any(|kv| kv.mod_revision == revision) {
            writers.insert(number);
        }
        states.insert(revision, after);
    }
    for (_, call) in history
        .iter()
        .enumerate()
        .filter(|(number, _)| !writers.contains(number))
    {
        let CallOutcome::Done(header, told) = &call.outcome else {
            continue;
        };
        if let Some(floor) = call.floor(history).filter(|floor| floor > header) {
            return Err(format!("a request began after revision {floor} was known: {call:?}"));
        }
        let (_, state) = states
            .range(..=header)
            .next_back()
            .expect("invariant: there is the empty state");
        let (after, result) = state.after(&call.request, Some(Revision(header.0 + 1)));
        if after.keys != state.keys {
            return Err(format!("an acknowledged write had no effect: {call:?}"));
        }
        if result.as_ref().map(without_headers) != Some(without_headers(told)) {
            return Err(format!("one shard would answer {result:?}: {call:?}"));
        }
    }
    Ok(())
}
