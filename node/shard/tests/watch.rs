//! Watches over shards that are split and merged, with readers that fall behind.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

use althing_shard::watch::{Batch, Hub, Merge, Most, News, Place};
use althing_store::ops::{KeyRange, KeyValue, Revision};
use althing_store::watch::{Event, SharedEvent};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Keys are single bytes below this.
const KEYS: u8 = 12;
/// Few, so that every reader takes several batches.
const MOST: Most = Most {
    events: 2,
    bytes: 1 << 20,
};
/// Bytes of recent changes that a hub keeps: about four.
const KEEP: usize = 2_200;

fn key(number: u8) -> Bytes {
    Bytes::copy_from_slice(&[number])
}

fn change(number: u8, revision: i64) -> Event {
    let kv = |revision| KeyValue {
        key: key(number),
        mod_revision: Revision(revision),
        ..KeyValue::default()
    };
    Event {
        kv: kv(revision),
        deleted: false,
        prev_kv: Some(kv(revision - 1)),
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.mod_revision.0
}

/// A shard with the keys from the first one up to the second one, which is the next shard's.
struct Shard {
    keys: (u8, u8),
    hub: Hub<usize>,
}

struct Client {
    keys: (u8, u8),
    after: i64,
    prev_kv: bool,
    merge: Merge,
    /// Its shards, and its places there; none if it must look for them.
    places: Vec<(u32, Place)>,
    /// The keys of the shards that it had before, and how far it was there.
    left: Vec<((u8, u8), Revision)>,
    /// It had everything that its shards had, at some time since it found them.
    caught_up: bool,
    got: Vec<Vec<Arc<SharedEvent>>>,
}

#[derive(Default)]
struct World {
    history: Vec<Event>,
    now: i64,
    shards: BTreeMap<u32, Shard>,
    last: u32,
    clients: Vec<Client>,
    rung: BTreeSet<usize>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            now: 1,
            ..Self::default()
        };
        world.open((0, KEYS), 1);
        world
    }

    /// What some keys have after a revision, up to another one.
    fn changes(&self, keys: (u8, u8), after: i64, upto: i64) -> Vec<Event> {
        let inside = |event: &&Event| {
            let (key, revision) = (event.kv.key[0], revision(event));
            keys.0 <= key && key < keys.1 && after < revision && revision <= upto
        };
        self.history.iter().filter(inside).cloned().collect()
    }

    fn open(&mut self, keys: (u8, u8), after: i64) {
        let mut hub = Hub::<usize>::default();
        hub.begin(Revision(after));
        self.last += 1;
        self.shards.insert(self.last, Shard { keys, hub });
    }

    /// Replaces shards. Their watches have to look for the new ones.
    fn replace(&mut self, old: &[u32], new: &[(u8, u8)], behind: i64) {
        for (number, client) in self.clients.iter_mut().enumerate() {
            if client.places.iter().any(|(shard, _)| old.contains(shard)) {
                for (part, (shard, place)) in client.places.drain(..).enumerate() {
                    let shard = self.shards.get_mut(&shard).expect("old shards are still there");
                    shard.hub.leave(place);
                    client.left.push((shard.keys, client.merge.taken(part)));
                }
                self.rung.insert(number);
            }
        }
        for shard in old {
            self.shards.remove(shard);
        }
        new.iter().for_each(|keys| self.open(*keys, (self.now - behind).max(0)));
    }

    fn shard_of(&self, key: u8) -> u32 {
        let found = self
            .shards
            .iter()
            .find(|(_, shard)| shard.keys.0 <= key && key < shard.keys.1);
        *found.expect("every key has a shard").0
    }

    fn write(&mut self, keys: BTreeSet<u8>) {
        self.now += 1;
        self.history.extend(keys.into_iter().map(|key| change(key, self.now)));
    }

    /// A shard publishes what it has up to a revision. `bare`: it began to read before a watch wanted previous keys.
    fn publish(&mut self, shard: u32, upto: i64, bare: bool) {
        let (keys, after) = (self.shards[&shard].keys, self.shards[&shard].hub.upto());
        let mut events = self.changes(keys, after.0, upto);
        let hub = &mut self.shards.get_mut(&shard).expect("it was there").hub;
        let prev_kv = hub.wants_prev() && !bare;
        if !prev_kv {
            events.iter_mut().for_each(|event| event.prev_kv = None);
        }
        let news = News {
            after,
            events,
            upto: Revision(upto),
            prev_kv,
        };
        let concerned = hub.publish(news, KEEP).expect("no changes are left out");
        if upto % 5 == 0 {
            hub.limit_recent(0);
            self.clients.iter_mut().for_each(|client| client.caught_up = false);
        }
        hub.ring(&concerned, &mut |client| {
            self.rung.insert(*client);
        });
    }

    fn watch(&mut self, keys: (u8, u8), after: i64, prev_kv: bool) {
        self.rung.insert(self.clients.len());
        self.clients.push(Client {
            keys,
            after,
            prev_kv,
            merge: Merge::new(Revision(after)),
            places: Vec::new(),
            left: Vec::new(),
            caught_up: false,
            got: Vec::new(),
        });
    }

    fn find_shards(&mut self, number: usize) {
        let client = &mut self.clients[number];
        let keys = if client.keys.1 == client.keys.0 + 1 {
            KeyRange::Single(key(client.keys.0))
        } else {
            KeyRange::Between(key(client.keys.0), key(client.keys.1))
        };
        let theirs = |shard: &&mut Shard| shard.keys.0 < client.keys.1 && client.keys.0 < shard.keys.1;
        let mut shards: Vec<_> = self.shards.iter_mut().map(|(id, shard)| (*id, shard)).collect();
        shards.sort_by_key(|(_, shard)| shard.keys);
        let (mut places, mut taken) = (Vec::new(), Vec::new());
        for (id, shard) in shards {
            if theirs(&shard) {
                places.push((id, shard.hub.join(&keys, client.prev_kv, number)));
                let (from, to) = shard.keys;
                let before = client
                    .left
                    .iter()
                    .filter(|((start, end), _)| from < *end && *start < to);
                taken.push(before.map(|(_, taken)| *taken).min().unwrap_or_default());
            }
        }
        client.merge.replace(taken);
        (client.places, client.caught_up) = (places, false);
        client.left.clear();
    }

    /// Takes everything that a client can have now.
    fn read(&mut self, number: usize) {
        self.rung.remove(&number);
        if self.clients[number].places.is_empty() {
            self.find_shards(number);
        }
        loop {
            let places = self.clients[number].places.clone();
            for (part, (shard, place)) in places.iter().enumerate() {
                let Some(after) = self.clients[number].merge.reads_after(part) else {
                    continue;
                };
                let Shard { keys, hub } = &self.shards[shard];
                let batch = hub.read(*place, after, MOST).unwrap_or_else(|| {
                    let client = &self.clients[number];
                    let both = (keys.0.max(client.keys.0), keys.1.min(client.keys.1));
                    let events = self.changes(both, after.0, hub.upto().0);
                    // The newest revision of a shard stays among its recent changes.
                    let newest = self.changes(*keys, 0, hub.upto().0).last().map(revision);
                    let is_behind = events.first().is_some_and(|first| Some(revision(first)) < newest);
                    assert!(
                        is_behind || !client.caught_up || client.prev_kv,
                        "a watch that has missed nothing is sent to the history"
                    );
                    let events = events.into_iter();
                    Batch {
                        events: events.map(|event| Arc::new(SharedEvent::new(event))).collect(),
                        upto: hub.upto(),
                    }
                });
                self.clients[number].merge.add(part, &batch);
            }
            let client = &mut self.clients[number];
            let taken = client.merge.take(MOST);
            if client.prev_kv {
                // There is no room for what waits for other shards.
                client.merge.shrink(0);
            }
            if !taken.is_empty() {
                client.got.push(taken);
                continue;
            }
            let Some(pending) = client.merge.pending() else {
                client.caught_up = true;
                return;
            };
            let behind = places
                .iter()
                .enumerate()
                .filter(|(part, _)| client.merge.upto(*part) < pending);
            let mut reached = false;
            for (_, (shard, place)) in behind {
                let shard = self
                    .shards
                    .get_mut(shard)
                    .expect("its places are in shards that are there");
                reached |= shard.hub.expect(*place, pending);
            }
            if !reached {
                return;
            }
        }
    }

    fn step(&mut self, (kind, one, two, flag): (u8, u8, u8, bool)) {
        let shard = self.shard_of(one);
        let (from, to) = self.shards[&shard].keys;
        let upto = self.shards[&shard].hub.upto().0;
        match kind {
            0..=3 => self.write([one, two].into()),
            4..=6 => self.publish(shard, (upto + i64::from(two)).min(self.now).max(upto), flag),
            7 => self.publish(shard, self.now.max(upto), flag),
            8 if !self.clients.is_empty() => self.read(usize::from(one) % self.clients.len()),
            9 => self.watch((one.min(two), one.max(two) + 1), self.now - i64::from(two), flag),
            10 if from < one => self.replace(&[shard], &[(from, one), (one, to)], i64::from(two)),
            11 if to < KEYS => {
                let next = self.shard_of(to);
                let end = self.shards[&next].keys.1;
                self.replace(&[shard, next], &[(from, end)], i64::from(two));
            }
            _ => {}
        }
    }

    /// Publishes everything, and reads only what is rung.
    fn settle(&mut self) {
        let shards: Vec<u32> = self.shards.keys().copied().collect();
        for shard in shards {
            self.publish(shard, self.now, false);
        }
        while let Some(number) = self.rung.first().copied() {
            self.read(number);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(512)))]

    #[test]
    fn every_watch_gets_the_history_of_its_keys_once_and_in_order(
        steps in proptest::collection::vec((0..12_u8, 0..KEYS, 0..KEYS, any::<bool>()), 0..120),
    ) {
        let mut world = World::new();
        world.watch((0, KEYS), 0, true);
        steps.into_iter().for_each(|step| world.step(step));
        world.settle();
        for client in &world.clients {
            let expected = world.changes(client.keys, client.after, world.now);
            let got: Vec<&Event> = client.got.iter().flatten().map(|event| &event.event).collect();
            let of = |event: &Event| (revision(event), event.kv.key.clone());
            prop_assert_eq!(
                got.iter().map(|event| of(event)).collect::<Vec<_>>(),
                expected.iter().map(of).collect::<Vec<_>>()
            );
            prop_assert!(!client.prev_kv || got.iter().all(|event| event.prev_kv.is_some()));
            for two in client.got.windows(2) {
                let (last, next) = (two[0].last().unwrap(), &two[1][0]);
                prop_assert!(revision(&last.event) < revision(&next.event), "a revision is in two batches");
            }
        }
    }
}

#[test]
fn a_watch_that_is_not_read_costs_no_events_and_is_sent_to_the_history() {
    let mut hub = Hub::<()>::default();
    hub.begin(Revision(1));
    let place = hub.join(&KeyRange::Single(key(1)), false, ());
    let mut rung = 0;
    for now in 2..1_000 {
        let news = News {
            after: Revision(now - 1),
            events: vec![change(1, now)],
            upto: Revision(now),
            prev_kv: true,
        };
        let concerned = hub.publish(news, KEEP).unwrap();
        hub.ring(&concerned, &mut |()| rung += 1);
    }
    assert_eq!(rung, 998);
    assert!(
        hub.read(place, Revision(1), MOST).is_none(),
        "the first changes are gone"
    );
    let last = hub.read(place, Revision(998), MOST).unwrap();
    assert_eq!((last.events.len(), last.upto), (1, Revision(999)));
    hub.leave(place);
    assert!(hub.is_empty());
}

#[test]
fn a_watch_whose_keys_rest_needs_no_history_however_much_else_changes() {
    let mut hub = Hub::<()>::default();
    hub.begin(Revision(1));
    let place = hub.join(&KeyRange::Between(key(1), key(3)), false, ());
    for now in 2..1_000 {
        let news = News {
            after: Revision(now - 1),
            events: vec![change(7, now)],
            upto: Revision(now),
            prev_kv: false,
        };
        let concerned = hub.publish(news, KEEP).unwrap();
        hub.ring(&concerned, &mut |()| panic!("no watch has this key"));
    }
    let nothing = hub.read(place, Revision(1), MOST).unwrap();
    assert_eq!((nothing.events.len(), nothing.upto), (0, Revision(999)));
}

#[test]
fn the_newest_revision_of_a_quiet_shard_expires_too_and_only_its_watches_are_behind() {
    let mut hub = Hub::<()>::default();
    hub.begin(Revision(1));
    let [own, other] = [1, 2].map(|number| hub.join(&KeyRange::Single(key(number)), true, ()));
    assert!(hub.publish(news(1, 1, 2, true), 0).is_some());
    hub.expire_recent(0);
    assert_eq!(hub.read(own, Revision(1), MOST).unwrap().events.len(), 1);
    hub.expire_recent(0);
    assert_eq!(hub.recent_bytes(), 0);
    assert!(hub.read(own, Revision(1), MOST).is_none());
    assert_eq!(hub.read(other, Revision(1), MOST).unwrap().upto, Revision(2));
}

/// One change in each revision after the first one, up to and including another.
fn news(key: u8, after: i64, upto: i64, prev_kv: bool) -> News {
    News {
        after: Revision(after),
        events: (after + 1..=upto).map(|now| change(key, now)).collect(),
        upto: Revision(upto),
        prev_kv,
    }
}

#[test]
fn a_watch_has_missed_nothing_when_its_last_change_and_many_of_other_keys_are_gone() {
    for prev_kv in [false, true] {
        let mut hub = Hub::<()>::default();
        hub.begin(Revision(1));
        let place = hub.join(&KeyRange::Single(key(1)), prev_kv, ());
        let mut publish = |news| assert!(hub.publish(news, KEEP).is_some());
        publish(news(1, 1, 2, true));
        // These were read before the watch wanted previous keys.
        publish(news(7, 2, 500, false));
        publish(news(7, 500, 1_000, true));
        publish(news(1, 1_000, 1_001, true));
        let next = hub
            .read(place, Revision(2), MOST)
            .expect("it is among the recent changes");
        assert_eq!((next.events.len(), next.upto), (1, Revision(1_001)));
        assert!(hub.read(place, Revision(1), MOST).is_none(), "one change is gone");
    }
}

#[test]
fn a_watch_finds_all_recent_changes_of_its_keys_also_if_they_are_many() {
    const LAST: i64 = 1_000;
    let mut hub = Hub::<()>::default();
    hub.begin(Revision(1));
    let place = hub.join(&KeyRange::Single(key(1)), false, ());
    assert!(hub.publish(news(1, 1, LAST, true), 1 << 20).is_some());
    for after in 1..LAST {
        let next = hub.read(place, Revision(after), MOST).expect("nothing is gone");
        assert_eq!(revision(&next.events[0].event), after + 1);
    }
}

#[test]
fn a_watch_whose_shards_are_read_in_turn_goes_on_however_little_may_wait() {
    const LAST: i64 = 40;
    let mut merge = Merge::new(Revision(0));
    merge.replace([Revision(0); 2]);
    let (mut got, mut reads) = (Vec::new(), 0);
    while merge.after() < Revision(LAST) {
        // Every second change is in the other shard.
        for part in 0..2 {
            let Some(after) = merge.reads_after(part) else { continue };
            reads += 1;
            let theirs = (after.0 + 1..=LAST).filter(|now| usize::try_from(*now).unwrap() % 2 == part);
            let events = theirs.map(|now| Arc::new(SharedEvent::new(change(1, now))));
            let upto = Revision(LAST);
            merge.add(
                part,
                &Batch {
                    events: events.collect(),
                    upto,
                },
            );
            merge.shrink(0);
        }
        got.extend(merge.take(MOST).iter().map(|event| revision(&event.event)));
        assert!(reads <= LAST, "the same changes are read again and again");
    }
    assert_eq!(got, Vec::from_iter(1..=LAST));
}

#[test]
fn changes_are_published_once_and_never_with_a_gap() {
    let mut hub = Hub::<()>::default();
    hub.begin(Revision(1));
    let place = hub.join(&KeyRange::From(Bytes::new()), false, ());
    let news = |after, upto| news(1, after, upto, true);
    let mut publish = |news| hub.publish(news, 1 << 20).is_some();
    assert!(publish(news(1, 3)) && publish(news(1, 4)) && !publish(news(5, 6)) && publish(news(2, 3)));
    let all = Most { events: 9, ..MOST };
    let got = hub.read(place, Revision(1), all).unwrap();
    let revisions: Vec<i64> = got.events.iter().map(|event| revision(&event.event)).collect();
    assert_eq!((revisions, got.upto), (vec![2, 3, 4], Revision(4)));
}
