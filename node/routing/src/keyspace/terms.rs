//! The Raft term in a keyspace's headers: that of its first shard, which stays the first through all splits and merges. It counts
//! from its tenant's floor, so that it lies above the terms of keyspaces that had the same address.
//!
//! Clients take a member for stale if it shows a lower term than they have seen. So if some members have no replica of that
//! shard, all members show the term that the meta group's leader has published, a second or two after an election.

use super::KeyspaceRouter;
use crate::platform::Platform;
use crate::replicas::encoding::encoded;
use crate::request_layer::RequestLayer;
use crate::revisions::revision_jump::command_in;
use crate::scheduler::Scheduler;
use crate::shard_map::ShardMap;
use althing_raft::entry::{Entry, Payload};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_shard::meta::{term_key, term_rows};
use althing_shard::scheduler::Observed;
use althing_store::ops::{Command, Compare, CompareOp, CompareTarget, Delete, KeyRange, KeyValue, Op, Put, Range, Txn};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// Most rows that one entry of the meta group's log changes.
const ROWS_MAX: usize = 512;

#[derive(Debug, Default)]
pub(super) struct TermCache {
    /// The revision of the meta group at which `published` was read.
    revision: AtomicI64,
    /// 0 without a row.
    published: AtomicU64,
    floor: AtomicU64,
    /// The highest term that a client of this process has seen.
    shown: AtomicU64,
}

/// The terms that a member may have shown before its start. It applies their entries again only once it hears that they are
/// committed, and its shards may serve before that.
#[derive(Debug, Default)]
pub struct LoggedTerms(BTreeMap<Bytes, u64>);

impl LoggedTerms {
    /// From the entries of the meta group's log. A term whose entry is never committed was real all the same.
    pub fn of<'a>(unapplied: impl IntoIterator<Item = &'a Entry>) -> Self {
        let commands = unapplied.into_iter().filter_map(|entry| match &entry.payload {
            Payload::Command(bytes) => command_in(bytes),
            Payload::Noop | Payload::Config(_) | Payload::Reads(_) => None,
        });
        let (mut terms, rows) = (BTreeMap::<Bytes, u64>::new(), term_rows());
        for command in commands {
            let Command::Txn(txn) = command else { continue };
            for op in txn.success {
                if let Op::Put(Put { key, value, .. }) = op
                    && rows.contains(&key)
                {
                    let highest = terms.entry(key).or_default();
                    *highest = parse_term(&value.unwrap_or_default()).max(*highest);
                }
            }
        }
        Self(terms)
    }

    /// The lowest term for the headers of a keyspace.
    #[must_use]
    pub fn get(&self, id: KeyspaceId) -> u64 {
        self.0.get(&term_key(id)).copied().unwrap_or_default()
    }
}

fn is_everywhere(map: &ShardMap, table: &RouteTable) -> bool {
    table.shards()[0].replicas.len() >= map.state.members.len()
}

fn floor(map: &ShardMap, id: KeyspaceId) -> u64 {
    map.tenants.get(id).map_or(0, |tenant| tenant.term_floor)
}

/// A member of 0.1.0 knows no floor, and shows the published term after a downgrade.
fn needs_row(map: &ShardMap, table: &RouteTable) -> bool {
    !is_everywhere(map, table) || floor(map, table.keyspace) > 0
}

fn parse_term(value: &[u8]) -> u64 {
    let text = std::str::from_utf8(value).unwrap_or_default();
    text.parse().unwrap_or_default()
}

fn term_of(row: &KeyValue) -> u64 {
    parse_term(&row.value)
}

fn rows(platform: &impl Platform, keys: KeyRange) -> Option<Vec<KeyValue>> {
    let (_, found) = platform.store(GroupId::META)?.range(&Range::of(keys)).ok()?.ok()?;
    Some(found.kvs)
}

impl<P: Platform> KeyspaceRouter<P> {
    /// Shows no lower term than this member may have shown before its start.
    #[must_use]
    pub fn with_logged_terms(self, logged: &LoggedTerms) -> Self {
        self.term.shown.fetch_max(logged.get(self.id), Ordering::Relaxed);
        self
    }

    /// The term for a header; 0 if it is not known yet. `local` gives the term of a replica here, and 0 without one.
    pub fn term(&self, local: impl Fn(GroupId) -> u64) -> u64 {
        let (map, cache) = (self.shard_maps.last_found(), &self.term);
        if cache.revision.load(Ordering::Acquire) != map.revision()
            && let Some(rows) = rows(&self.platform, KeyRange::Single(term_key(self.id)))
        {
            let published = rows.first().map_or(0, term_of);
            cache.published.fetch_max(published, Ordering::Relaxed);
            cache.floor.fetch_max(floor(&map, self.id), Ordering::Relaxed);
            cache.revision.store(map.revision(), Ordering::Release);
        }
        let published = cache.published.load(Ordering::Relaxed);
        let own = match map.table(self.id) {
            Some(table) if Mutant::TermOfAnyGroup.active() => match local(table.shards()[0].group) {
                0 => return local(GroupId::META),
                term => term,
            },
            Some(table) if published == 0 || is_everywhere(&map, table) => local(table.shards()[0].group),
            // A member serves it before it has the first shard map.
            None if self.id == KeyspaceId::FIRST => local(GroupId::FIRST_SHARD),
            Some(_) | None => 0,
        };
        let own = own + cache.floor.load(Ordering::Relaxed);
        let (term, shown) = (published.max(own), cache.shown.load(Ordering::Relaxed));
        if term > shown {
            cache.shown.fetch_max(term, Ordering::Relaxed);
        }
        term.max(shown)
    }
}

/// Raises the rows that are behind, and deletes those of dropped keyspaces. It has no effect if another leader has changed one.
fn update(map: &ShardMap, seen: &Observed, rows: Vec<KeyValue>) -> Txn {
    if rows.is_empty() && map.tables().all(|(_, table)| !needs_row(map, table)) {
        return Txn::default();
    }
    let mut rows: BTreeMap<Bytes, KeyValue> = rows.into_iter().map(|row| (row.key.clone(), row)).collect();
    let (leaders, mut txn) = (seen.leaders(|_| true), Txn::default());
    for id in map.state.keyspaces.keys() {
        let (key, row) = (term_key(*id), rows.remove(&term_key(*id)));
        let Some(table) = map.table(*id).filter(|table| row.is_some() || needs_row(map, table)) else {
            continue;
        };
        let term = leaders
            .get(&table.shards()[0].group)
            .map_or(0, |(_, seen)| floor(map, *id) + seen.term.0);
        if term > row.as_ref().map_or(0, term_of) && txn.success.len() < ROWS_MAX {
            txn.compares.push(Compare {
                keys: KeyRange::Single(key.clone()),
                op: CompareOp::Equal,
                target: CompareTarget::Mod(row.map_or(0, |row| row.mod_revision.0)),
            });
            txn.success.push(Op::Put(Put {
                key,
                value: Some(term.to_string().into()),
                lease: Some(0),
                prev_kv: false,
            }));
        }
    }
    let dropped = rows.into_keys().take(ROWS_MAX - txn.success.len());
    txn.success.extend(dropped.map(|key| {
        Op::Delete(Delete {
            keys: KeyRange::Single(key),
            prev_kv: false,
        })
    }));
    txn
}

/// Publishes the terms while this member runs the scheduler, until the task is aborted.
pub async fn publish_terms<P: Platform>(layer: Arc<RequestLayer<P>>, scheduler: Arc<Scheduler<P>>) {
    loop {
        layer.platform.sleep(PUBLISH_INTERVAL).await;
        let seen = scheduler.seen();
        if seen.members.is_empty() {
            continue;
        }
        // The rows first, so that the map has the keyspace of each, unless that was dropped.
        let txn = match (rows(&layer.platform, term_rows()), layer.shard_maps.latest()) {
            (Some(rows), Ok(map)) => update(&map, &seen, rows),
            (None, _) | (_, Err(_)) => continue,
        };
        drop(seen);
        if !txn.success.is_empty()
            && let Err(error) = layer.local.execute(GroupId::META, encoded(&Command::Txn(txn))).await
        {
            tracing::debug!(%error, "the terms of keyspaces are not published yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::lifecycle::command_entry;
    use althing_raft::ids::{Index, Term};

    #[test]
    fn a_restarted_member_finds_the_highest_term_of_each_keyspace_in_its_log() {
        let entry = |key: Bytes, term: &'static str| {
            let mut txn = Txn::default();
            txn.success.push(Op::Put(Put {
                key,
                value: Some(term.into()),
                lease: Some(0),
                prev_kv: false,
            }));
            Entry {
                term: Term(1),
                index: Index(1),
                payload: command_entry(&Command::Txn(txn)),
            }
        };
        let [blue, red, green] = [2, 3, 4].map(KeyspaceId);
        let terms = LoggedTerms::of(&[
            entry(term_key(blue), "6000003"),
            entry(term_key(blue), "6000002"),
            entry(term_key(red), "2"),
            entry("counters".into(), "9"),
        ]);
        assert_eq!([blue, red, green].map(|id| terms.get(id)), [6_000_003, 2, 0]);
        assert_eq!(terms.0.len(), 2);
    }
}
