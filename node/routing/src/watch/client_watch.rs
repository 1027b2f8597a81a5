//! One watch of a client, over the shards that have its keys.

use crate::platform::Platform;
use crate::watch::Watches;
use crate::watch::bell::Bell;
use crate::watch::feed::{Found, Seat};
use crate::watch::history::Past;
use crate::watch::memory::never_fits;
use crate::watch::turns::Slots;
use althing_raft::ids::{GroupId, Now};
use althing_raft::mutant::Mutant;
use althing_shard::map::KeyspaceId;
use althing_shard::route::owners;
use althing_shard::watch::Merge;
use althing_store::ops::{KeyRange, Revision, RevisionSource, Span};
use althing_store::watch::{SharedEvent, WatchEnd, WatchSpec};
use futures::channel::oneshot;
use std::sync::Arc;

/// How often a watch looks at its shards in one turn.
const LOOKS_MAX: usize = 8;

/// One watch.
pub(super) struct ClientWatch {
    /// Tells it from earlier watches with the same id.
    pub(super) number: u64,
    pub(super) spec: WatchSpec,
    /// Whether it may begin in history that clients have compacted and its shards retain.
    retained: bool,
    /// Whether its start revision was the compacted one when it began.
    starts_at_compaction: bool,
    /// The first revision of shards without a replica here, when it was created.
    pub(super) remote_first: Option<Revision>,
    bell: Arc<Bell>,
    merge: Merge,
    /// In the order of the merge. Empty: it has to look for its shards.
    parts: Vec<Part>,
    /// The shards that it had before, and up to where it has their changes.
    left: Vec<(Span, Revision)>,
    /// Whether its client knows that it exists.
    pub(super) runs: bool,
    /// Whether it waits for its turn.
    pub(super) in_line: bool,
    /// When its client last heard of it.
    pub(super) heard: Now,
    /// When to look whether it is idle.
    pub(super) due: Option<Now>,
    /// Its client is to hear that everything up to this revision was sent.
    pub(super) owes: Option<Revision>,
}

/// One shard of a watch.
struct Part {
    keys: KeyRange,
    seat: Seat,
    reading: Option<Reading>,
}

/// A read from the shard's history.
struct Reading {
    past: oneshot::Receiver<Past>,
    /// Counts it among the reads of its stream.
    _slot: Arc<()>,
}

/// What came of a watch's turn.
pub(super) enum Pulled {
    /// Changes for the client; there may be more.
    Events(Vec<Arc<SharedEvent>>),
    /// Nothing now. Its bell rings when there is.
    Nothing,
    /// It goes on in its next turn.
    More,
    /// It goes on when a read of the same stream has ended.
    NoSlot,
    /// It has ended.
    Ended(WatchEnd),
}

impl ClientWatch {
    pub(super) fn new(number: u64, spec: WatchSpec, retained: bool, bell: Arc<Bell>) -> Self {
        Self {
            number,
            spec,
            retained,
            starts_at_compaction: false,
            remote_first: None,
            bell,
            merge: Merge::default(),
            parts: Vec::new(),
            left: Vec::new(),
            runs: false,
            in_line: false,
            heard: Now(0),
            due: None,
            owes: None,
        }
    }

    /// The client knows of it: from now on it gets what it asked for, without a start revision the changes after the
    /// present one.
    pub(super) fn begin(&mut self, present: Revision, now: Now) {
        let before = i64::from(!Mutant::WatchBehindStart.active());
        let start = self.spec.start.map(|Revision(start)| Revision((start - before).max(0)));
        self.merge = Merge::new(start.unwrap_or(present));
        (self.runs, self.heard) = (true, now);
    }

    /// Everything up to here was sent.
    pub(super) fn after(&self) -> Revision {
        self.merge.after()
    }

    /// Whether its first revision has come, or is the next one. Before, the client must not hear how far it is: it would
    /// go on from there after a lost connection, and get changes that it did not ask for.
    pub(super) fn has_started(&self, upto: Revision) -> bool {
        self.spec.start.is_none_or(|start| start.0 <= upto.0.saturating_add(1))
    }

    /// The shards that it reads now; none while it looks for them.
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.parts.iter().map(|part| part.seat.feed.group)
    }

    pub(super) fn misses_remote_leader(&self) -> bool {
        self.parts.iter().any(|part| part.seat.feed.is_leaderless())
    }

    /// Bytes of changes that wait here for other shards.
    pub(super) fn bytes(&self) -> usize {
        self.merge.bytes()
    }

    /// Forgets most of them, until about so many are left. They are read again.
    pub(super) fn shrink(&mut self, bytes: usize) {
        self.merge.shrink(bytes);
    }

    /// Its turn. `target`: a revision that it is to come to, if its shards can. `slots` counts the reads of its stream.
    pub(super) fn pull<P: Platform>(
        &mut self,
        watches: &Arc<Watches<P>>,
        keyspace: KeyspaceId,
        target: Option<Revision>,
        slots: &Slots,
    ) -> Pulled {
        self.bell.quiet();
        let turn = watches.turn();
        for _ in 0..LOOKS_MAX {
            if self.parts.is_empty()
                && let Err(end) = self.find_shards(watches, keyspace)
            {
                return Pulled::Ended(end);
            }
            let (mut moved, mut no_slot, mut goes_on) = (false, false, false);
            for number in 0..self.parts.len() {
                let Some(after) = self.merge.reads_after(number) else {
                    continue;
                };
                let part = &mut self.parts[number];
                match part.answer() {
                    None => {}
                    Some(Past::Changes(batch)) => {
                        // There may be more, in history or in the feed.
                        goes_on = true;
                        self.merge.add(number, &batch);
                        continue;
                    }
                    Some(Past::Compacted(revision)) => return Pulled::Ended(WatchEnd::Compacted(revision)),
                    Some(Past::TooLarge(revision)) => return Pulled::Ended(WatchEnd::TooLarge(revision)),
                    Some(Past::NoMemory(refusal)) => {
                        if let Some(revision) = self.merge.pending() {
                            if never_fits(&refusal, self.merge.bytes()) {
                                return Pulled::Ended(WatchEnd::TooLarge(revision));
                            }
                            // Watches that keep the events of some shards would wait for each other.
                            self.leave_shards();
                            return Pulled::More;
                        }
                    }
                    Some(Past::Failed) => {}
                }
                if part.reading.is_some() {
                    continue;
                }
                match part.seat.read(after, turn) {
                    Found::Batch(batch) => self.merge.add(number, &batch),
                    Found::Last(batch) => {
                        self.merge.add(number, &batch);
                        goes_on = true;
                    }
                    Found::Behind if !slots.is_free() => no_slot = true,
                    Found::Behind => {
                        let (feed, prev_kv, retained) = (&part.seat.feed, self.spec.prev_kv, self.retained);
                        part.reading = Some(Reading {
                            past: watches.read_history(feed, &part.keys, after, prev_kv, retained, &self.bell),
                            _slot: slots.take(),
                        });
                    }
                    Found::Ended => moved = true,
                }
            }
            let taken = self.merge.take(turn);
            goes_on |= !taken.is_empty();
            let events = self.wanted(taken);
            if !events.is_empty() {
                return Pulled::Events(events);
            }
            if goes_on {
                continue;
            }
            if moved {
                self.leave_shards();
                continue;
            }
            if no_slot {
                // Its own reads ring when they end, and it needs its turn to free their slots.
                let reads = self.parts.iter().any(|part| part.reading.is_some());
                return if reads { Pulled::Nothing } else { Pulled::NoSlot };
            }
            if !self.wait_for_shards(watches, keyspace, target) {
                return Pulled::Nothing;
            }
        }
        Pulled::More
    }

    /// Looks for the shards that have its keys.
    ///
    /// # Errors
    /// If the keyspace is gone or being loaded, or the client asked for changes that are compacted.
    fn find_shards<P: Platform>(&mut self, watches: &Arc<Watches<P>>, keyspace: KeyspaceId) -> Result<(), WatchEnd> {
        let shard_map = watches.shard_maps.current();
        let table = shard_map.table(keyspace).ok_or(WatchEnd::Stopped)?;
        if table.loading {
            return Err(WatchEnd::Loading);
        }
        let left = std::mem::take(&mut self.left);
        let mut taken = Vec::new();
        for (group, keys) in owners(table, &self.spec.keys) {
            if left.is_empty() {
                self.check_start(watches, group)?;
            }
            let route = table.shards().iter().find(|route| route.group == group);
            let span = &route.expect("invariant: owners are the table's shards").span;
            // A shard without changes for this watch may be far behind the others, and must not take them back.
            let before = left.iter().filter(|(before, _)| before.and(span).is_some());
            taken.push(before.map(|(_, taken)| *taken).min().unwrap_or_default());
            let seat = watches.join(group, span, &keys, self.spec.prev_kv, &self.bell);
            self.parts.push(Part {
                keys,
                seat,
                reading: None,
            });
        }
        // Nearly all watches have one shard, and a vector begins with room for four.
        self.parts.shrink_to_fit();
        self.merge.replace(taken);
        Ok(())
    }

    /// A new watch ends if its first revision is compacted, as in etcd, also if the feed still has it for others.
    fn check_start<P: Platform>(&mut self, watches: &Watches<P>, group: GroupId) -> Result<(), WatchEnd> {
        let first = watches
            .replica(group)
            .map_or(self.remote_first, |store| store.first_revision(self.retained));
        self.starts_at_compaction |= first.is_some() && first == self.spec.start;
        match first {
            Some(first) if self.spec.start.is_some_and(|start| start < first) => Err(WatchEnd::Compacted(first)),
            Some(_) | None => Ok(()),
        }
    }

    /// Lets go of its shards, and keeps in mind how far it is in each.
    fn leave_shards(&mut self) {
        let parts = self.parts.drain(..).enumerate();
        let left = parts.map(|(number, part)| (part.seat.feed.span.clone(), self.merge.taken(number)));
        self.left = left.collect();
    }

    fn wanted(&self, mut events: Vec<Arc<SharedEvent>>) -> Vec<Arc<SharedEvent>> {
        if !(self.spec.puts && self.spec.deletes) {
            let wanted = |deleted| if deleted { self.spec.deletes } else { self.spec.puts };
            events.retain(|event| wanted(event.event.deleted));
        }
        // The keys before these changes are compacted. As in etcd, the client does not get them, also if the sweep has not
        // deleted them yet, or the feed has them for others.
        if self.starts_at_compaction {
            let is_first = |event: &&mut Arc<SharedEvent>| Some(event.event.kv.mod_revision) == self.spec.start;
            for event in events.iter_mut().take_while(is_first) {
                let mut alone = event.event.clone();
                alone.prev_kv = None;
                *event = Arc::new(SharedEvent::new(alone));
            }
        }
        events
    }

    /// Has the bell rung when the shards have come to where the next change, or the target, needs them. `true` if one
    /// of them has come there meanwhile.
    fn wait_for_shards<P: Platform>(
        &self,
        watches: &Arc<Watches<P>>,
        keyspace: KeyspaceId,
        target: Option<Revision>,
    ) -> bool {
        let Some(revision) = self.merge.pending().or(target) else {
            return false;
        };
        // Shards that get their revisions from a sequencer have to be asked how far they are. Looked up each time: a
        // shard gets a sequencer before the map says so, and keeps its keys.
        let shard_map = watches.shard_maps.current();
        let table = shard_map.table(keyspace);
        let sequenced = table.is_some_and(|table| table.source == RevisionSource::Sequenced);
        let mut reached = false;
        for (number, part) in self.parts.iter().enumerate() {
            if self.merge.upto(number) >= revision || part.reading.is_some() {
                continue;
            }
            if part.seat.expect(revision) {
                reached = true;
            } else if sequenced {
                watches.begin_resolving(&part.seat.feed);
            }
        }
        reached
    }
}

impl Part {
    /// What a read from history has brought, if it has ended.
    fn answer(&mut self) -> Option<Past> {
        let answer = match self.reading.as_mut()?.past.try_recv() {
            Ok(None) => return None,
            Ok(Some(past)) => past,
            // The task that reads has ended early.
            Err(oneshot::Canceled) => Past::Failed,
        };
        self.reading = None;
        Some(answer)
    }
}
