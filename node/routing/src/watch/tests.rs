//! Streams of watches on state machines in memory.

mod member;
mod pushes;
mod settled_reads;

use crate::keyspace::KeyspaceRouter;
use crate::rpc::message::ShardResponse;
use crate::watch::{ChangesRequest, Resolved, WatchRequest, WatchResponse, WatchSession};
use althing_raft::ids::GroupId;
use althing_shard::map::{KeyspaceId, ShardRecord};
use althing_shard::meta::{Counters, MetaChange};
use althing_store::KeyspaceError;
use althing_store::ops::{Command, KeyRange, Revision, RevisionSource, ShardCommand, ShardRange, Span};
use althing_store::watch::{WatchEnd, WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use futures::executor::block_on;
use member::{Cluster, Member};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const ONE: GroupId = GroupId::FIRST_SHARD;
const TWO: GroupId = GroupId(2);
const SEQUENCER: GroupId = GroupId(9);
const SECOND: Duration = Duration::from_secs(1);

fn all_keys(start: Option<i64>) -> WatchSpec {
    WatchSpec {
        keys: KeyRange::From(Bytes::new()),
        start: start.map(Revision),
        prev_kv: false,
        puts: true,
        deletes: true,
        progress_notify: false,
    }
}

fn stream(cluster: &Cluster, votes: bool) -> WatchSession<Member> {
    KeyspaceRouter::new(KeyspaceId::FIRST, &cluster.layer(votes)).watch()
}

/// The revisions of all changes of each watch, in the order in which they came.
fn changes(updates: &[WatchUpdate]) -> BTreeMap<i64, Vec<i64>> {
    let mut changes: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    for update in updates {
        if let WatchUpdate::Events { id, events, revision } = update {
            let revisions = events.iter().map(|event| event.event.kv.mod_revision.0);
            let of_watch = changes.entry(id.0).or_default();
            of_watch.extend(revisions);
            assert!(
                of_watch.last() <= Some(&revision.0),
                "more was sent than the message says"
            );
        }
    }
    changes
}

#[test]
fn a_watch_gets_the_changes_after_its_creation_or_since_its_start_revision() {
    for votes in [true, false] {
        let mut cluster = Cluster::new();
        cluster.put(ONE, "a", None);
        let mut session = stream(&cluster, votes);
        session.create(WatchId(1), all_keys(None));
        session.create(WatchId(2), all_keys(Some(2)));
        let updates = cluster.updates(&mut session, SECOND);
        let created = |update: &WatchUpdate| match update {
            WatchUpdate::Created { id, revision } => Some((id.0, revision.0)),
            WatchUpdate::Events { .. } | WatchUpdate::Progress { .. } | WatchUpdate::Ended { .. } => None,
        };
        let first: Vec<_> = updates.iter().take(2).map(created).collect();
        assert_eq!(first, [Some((1, 2)), Some((2, 2))]);
        assert_eq!(changes(&updates), BTreeMap::from([(2, vec![2])]));

        cluster.put(ONE, "b", None);
        let updates = cluster.updates(&mut session, SECOND);
        assert_eq!(changes(&updates), BTreeMap::from([(1, vec![3]), (2, vec![3])]));
        assert!(session.cancel(WatchId(1)) && !session.cancel(WatchId(1)));
        cluster.put(ONE, "c", None);
        let updates = cluster.updates(&mut session, SECOND);
        assert_eq!(changes(&updates), BTreeMap::from([(2, vec![4])]));
    }
}

#[test]
fn a_change_of_users_does_not_make_members_read_the_shard_map_again() {
    let mut cluster = Cluster::new();
    let layer = cluster.layer(true);
    let map = || layer.shard_maps.current();
    let before = map();
    cluster.put(GroupId::META, "auth/1/users/app", None);
    assert!(Arc::ptr_eq(&before, &map()));
    cluster.change_map(MetaChange {
        counters: Some(cluster.map.counters),
        ..MetaChange::default()
    });
    let after = map();
    assert_eq!(after.state.version, before.state.version + 1);
    assert!(Arc::ptr_eq(&after, &map()));
}

#[test]
fn a_watch_that_begins_before_the_compacted_revision_ends_and_one_that_begins_there_does_not() {
    let mut cluster = Cluster::new();
    for _ in 0..5 {
        cluster.put(ONE, "a", None);
    }
    cluster.apply(ONE, Command::Compact(Revision(5)), None);
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(Some(2)));
    session.create(WatchId(2), all_keys(Some(5)));
    let updates = cluster.updates(&mut session, SECOND);
    let ended = |update: &&WatchUpdate| {
        let compacted = WatchEnd::Compacted(Revision(5));
        matches!(update, WatchUpdate::Ended { id: WatchId(1), end, .. } if *end == compacted)
    };
    assert_eq!(updates.iter().filter(ended).count(), 1, "{updates:?}");
    assert_eq!(changes(&updates), BTreeMap::from([(2, vec![5, 6])]));
}

/// kube-apiserver's `TestWatch/WatchFromZero` expects this.
#[test]
fn a_watch_that_begins_at_the_compacted_revision_gets_no_keys_from_before_it() {
    let mut cluster = Cluster::new();
    for _ in 0..5 {
        cluster.put(ONE, "a", None);
    }
    cluster.apply(ONE, Command::Compact(Revision(5)), None);
    let mut session = stream(&cluster, true);
    let mut spec = all_keys(Some(5));
    spec.prev_kv = true;
    session.create(WatchId(1), spec);
    let mut told = Vec::new();
    for update in cluster.updates(&mut session, SECOND) {
        if let WatchUpdate::Events { events, .. } = update {
            told.extend(events.iter().map(|event| event.event.prev_kv.is_some()));
        }
    }
    assert_eq!(told, [false, true]);
}

#[test]
fn a_watch_of_retained_history_begins_before_the_compacted_revision() {
    for votes in [true, false] {
        let mut cluster = Cluster::new();
        for _ in 0..5 {
            cluster.put(ONE, "a", None);
        }
        let from = Some(Revision(3));
        cluster.apply(ONE, Command::Shard(ShardCommand::Retain { from }), None);
        cluster.apply(ONE, Command::Compact(Revision(5)), None);
        let mut session = stream(&cluster, votes);
        session.read_retained();
        session.create(WatchId(1), all_keys(Some(2)));
        session.create(WatchId(2), all_keys(Some(3)));
        let updates = cluster.updates(&mut session, SECOND);
        let ended = |update: &WatchUpdate| {
            let compacted = WatchEnd::Compacted(Revision(3));
            matches!(update, WatchUpdate::Ended { id: WatchId(1), end, .. } if *end == compacted)
        };
        assert!(updates.iter().any(ended), "votes: {votes}, {updates:?}");
        assert_eq!(changes(&updates), BTreeMap::from([(2, vec![3, 4, 5, 6])]));
    }
}

#[test]
fn a_client_that_did_not_read_for_long_gets_everything_once_and_in_order() {
    const WRITES: i64 = 3_000;
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    for write in 0..WRITES {
        cluster.put(ONE, "a", None);
        if write % 100 == 0 {
            cluster.rest(Duration::from_millis(1));
        }
    }
    // This one begins so early that the feed does not have its changes.
    let mut late = stream(&cluster, true);
    late.create(WatchId(1), all_keys(Some(2)));
    for session in [&mut session, &mut late] {
        let updates = cluster.updates(session, 10 * SECOND);
        let expected = BTreeMap::from([(1, Vec::from_iter(2..=WRITES + 1))]);
        assert_eq!(changes(&updates), expected);
    }
}

#[test]
fn a_client_hears_how_far_its_watches_are_when_it_asks_and_when_they_are_idle() {
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true).with_progress_interval(2 * SECOND);
    let notified = WatchSpec {
        progress_notify: true,
        ..all_keys(None)
    };
    session.create(WatchId(1), notified);
    session.create(WatchId(2), all_keys(None));
    cluster.updates(&mut session, SECOND);
    cluster.put(ONE, "a", None);
    session.request_progress();
    let updates = cluster.updates(&mut session, SECOND);
    assert_eq!(changes(&updates).len(), 2);
    let asked = |update: &WatchUpdate| {
        matches!(
            update,
            WatchUpdate::Progress {
                id: None,
                revision: Revision(2)
            }
        )
    };
    assert!(updates.len() == 3 && asked(&updates[2]), "{updates:?}");

    let updates = cluster.updates(&mut session, 5 * SECOND);
    let idle = |update: &WatchUpdate| {
        let one = Some(WatchId(1));
        matches!(update, WatchUpdate::Progress { id, revision: Revision(2) } if *id == one)
    };
    assert!(!updates.is_empty() && updates.iter().all(idle), "{updates:?}");

    // The next revision, with which clients often begin.
    session.create(WatchId(4), all_keys(Some(3)));
    session.request_progress();
    let updates = cluster.updates(&mut session, SECOND);
    assert!(updates.iter().any(asked), "{updates:?}");

    session.create(WatchId(3), all_keys(Some(9)));
    session.request_progress();
    let updates = cluster.updates(&mut session, SECOND);
    assert!(
        !updates
            .iter()
            .any(|update| matches!(update, WatchUpdate::Progress { id: None, .. })),
        "{updates:?}"
    );
}

#[test]
fn an_idle_watch_hears_how_far_it_is_only_when_its_start_revision_is_the_next_one() {
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true).with_progress_interval(2 * SECOND);
    let notified = WatchSpec {
        progress_notify: true,
        ..all_keys(Some(4))
    };
    session.create(WatchId(1), notified);
    let updates = cluster.updates(&mut session, 5 * SECOND);
    assert!(matches!(updates[..], [WatchUpdate::Created { .. }]), "{updates:?}");

    cluster.put(ONE, "a", None);
    cluster.put(ONE, "a", None);
    let updates = cluster.updates(&mut session, 5 * SECOND);
    let idle = |update: &WatchUpdate| matches!(update, WatchUpdate::Progress { revision, .. } if revision.0 == 3);
    assert!(!updates.is_empty() && updates.iter().all(idle), "{updates:?}");
}

#[test]
fn a_client_that_asks_how_far_its_watches_are_is_not_led_back_behind_a_change() {
    let mut cluster = Cluster::new();
    for _ in 0..2_000 {
        cluster.put(ONE, "a", None);
    }
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    session.create(WatchId(2), all_keys(Some(2)));
    session.request_progress();
    let mut updates = cluster.updates(&mut session, Duration::ZERO);
    // The second watch reads history now, and the first one gets a change that came after the question.
    cluster.put(ONE, "a", None);
    updates.extend(cluster.updates(&mut session, SECOND));
    // The last revision that each watch has heard of.
    let mut told = BTreeMap::new();
    let mut answers = 0;
    for update in updates {
        let (watches, revision, says_how_far) = match update {
            WatchUpdate::Events { id, revision, .. } => (id.0..=id.0, revision, false),
            WatchUpdate::Progress { id: Some(id), revision } => (id.0..=id.0, revision, true),
            WatchUpdate::Progress { id: None, revision } => (1..=2, revision, true),
            WatchUpdate::Created { .. } | WatchUpdate::Ended { .. } => continue,
        };
        // One answer for both watches, or one for each unless a change says as much.
        answers += usize::from(says_how_far && watches.contains(&1));
        for id in watches {
            let before = told.insert(id, revision);
            assert!(
                before <= Some(revision),
                "watch {id} hears of {revision} after {before:?}"
            );
        }
    }
    let newest = Revision(2_002);
    assert_eq!((told, answers), (BTreeMap::from([(1, newest), (2, newest)]), 1));
}

#[test]
fn a_busy_stream_answers_progress_requests_and_never_takes_a_watch_back() {
    const WRITES: i64 = 1_000;
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    for (id, key) in [(1, "a"), (2, "b"), (3, "quiet")] {
        let keys = KeyRange::Single(Bytes::from_static(key.as_bytes()));
        session.create(WatchId(id), WatchSpec { keys, ..all_keys(None) });
    }
    cluster.updates(&mut session, SECOND);
    // The last revision that each watch has heard of.
    let mut told = [0; 4];
    let mut of_quiet = 0;
    for write in 0..WRITES {
        // Between any two messages there is a write, so that some watch always has something to say.
        cluster.put(ONE, if write % 2 == 0 { "a" } else { "b" }, None);
        if write % 10 == 0 {
            session.request_progress();
        }
        let (ids, revision) = match cluster.next(&mut session) {
            Some(WatchUpdate::Events { id, revision, .. }) => (id.0..id.0 + 1, revision.0),
            Some(WatchUpdate::Progress { id: Some(id), revision }) => (id.0..id.0 + 1, revision.0),
            Some(WatchUpdate::Progress { id: None, revision }) => (1..4, revision.0),
            other => panic!("{other:?}"),
        };
        of_quiet += usize::from(ids.contains(&3));
        for id in ids {
            let before = std::mem::replace(&mut told[usize::try_from(id).unwrap()], revision);
            assert!(before <= revision, "watch {id} hears of {revision} after {before}");
        }
    }
    assert!(of_quiet >= 50, "{of_quiet} answers to 100 questions");
    assert!(told[3] > WRITES - 100, "{told:?}");
}

/// The first shard gets its revisions from the sequencer from now on.
fn settle(cluster: &Cluster) {
    let assign = ShardCommand::Assign {
        shard_range: ShardRange {
            epoch: 1,
            ..ShardRange::default()
        },
        source: RevisionSource::Sequenced,
    };
    cluster.apply(ONE, Command::Shard(assign), None);
}

/// Starts the sequencer of the default keyspace, and writes it into the shard map.
fn sequence(cluster: &mut Cluster) {
    // Everything that the shard has numbered itself counts as given out. So the newest revision is never 0, with which a
    // new watch ends because its member does not know the keyspace.
    cluster.give_out(cluster.store(ONE).current_revision().0);
    let mut keyspace = cluster.map.keyspaces[&KeyspaceId::FIRST].clone();
    (keyspace.source, keyspace.sequencer) = (RevisionSource::Sequenced, Some(SEQUENCER));
    let sequencer = ShardRecord {
        sequencer: true,
        ..cluster.map.shards[&ONE].clone()
    };
    let counters = Counters {
        next_group: SEQUENCER.0 + 1,
        ..cluster.map.counters
    };
    cluster.change_map(MetaChange {
        keyspaces: [(KeyspaceId::FIRST, Some(keyspace))].into(),
        shards: [(SEQUENCER, Some(sequencer))].into(),
        counters: Some(counters),
        ..MetaChange::default()
    });
}

#[test]
fn a_client_hears_how_far_its_watches_are_after_the_keyspace_got_a_sequencer() {
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    // In this order, as the scheduler does it.
    settle(&cluster);
    cluster.updates(&mut session, SECOND);
    sequence(&mut cluster);
    cluster.give_out(50);
    session.request_progress();
    let updates = cluster.updates(&mut session, SECOND);
    let answered = matches!(
        updates[..],
        [WatchUpdate::Progress {
            id: None,
            revision: Revision(50)
        }]
    );
    assert!(answered, "{updates:?}");
}

/// Splits the first shard. The shard map does not know it yet.
fn split(cluster: &Cluster) {
    let split = ShardCommand::Split {
        epoch: 1,
        at: Bytes::from_static(b"m"),
        child: TWO,
    };
    cluster.apply(ONE, Command::Shard(split), None);
    let born = cluster.store(ONE).take_born().unwrap();
    cluster.add_store(TWO, born);
}

/// Writes the split into the shard map.
fn route_split(cluster: &mut Cluster) {
    let at = Bytes::from_static(b"m");
    let shard = |start: &Bytes, end: Option<&Bytes>| ShardRecord {
        span: Span {
            start: start.clone(),
            end: end.cloned(),
        },
        epoch: 2,
        ..cluster.map.shards[&ONE].clone()
    };
    let shards = vec![(ONE, shard(&Bytes::new(), Some(&at))), (TWO, shard(&at, None))];
    cluster.set_shards(shards);
}

#[test]
fn a_split_is_invisible_and_changes_of_both_shards_come_in_order() {
    for votes in [true, false] {
        let mut cluster = Cluster::new();
        sequence(&mut cluster);
        settle(&cluster);
        let mut session = stream(&cluster, votes);
        session.create(WatchId(1), all_keys(None));
        session.create(WatchId(2), all_keys(Some(1)));
        let mut updates = cluster.updates(&mut session, SECOND);
        cluster.put(ONE, "a", Some(10));
        updates.extend(cluster.updates(&mut session, SECOND));
        cluster.put(ONE, "x", Some(11));
        split(&cluster);
        cluster.put(TWO, "x", Some(12));
        updates.extend(cluster.updates(&mut session, SECOND));
        route_split(&mut cluster);
        updates.extend(cluster.updates(&mut session, SECOND));

        cluster.put(TWO, "y", Some(20));
        cluster.put(ONE, "b", Some(21));
        updates.extend(cluster.updates(&mut session, SECOND));
        // The first shard gets no more writes, and does not hold up the other one.
        cluster.put(TWO, "y", Some(22));
        updates.extend(cluster.updates(&mut session, SECOND));
        let all = vec![10, 11, 12, 20, 21, 22];
        let expected = BTreeMap::from([(1, all.clone()), (2, all)]);
        assert_eq!(changes(&updates), expected, "votes: {votes}");
    }
}

#[test]
fn a_busy_member_gets_every_change_without_asking_shards_that_have_writes() {
    let resolves = |is_busy| {
        let mut cluster = Cluster::new();
        sequence(&mut cluster);
        settle(&cluster);
        split(&cluster);
        route_split(&mut cluster);
        cluster.set_busy(is_busy);
        let mut session = stream(&cluster, false);
        session.create(WatchId(1), all_keys(None));
        let mut updates = cluster.updates(&mut session, SECOND);
        for (revision, (group, key)) in (10..210).zip([(ONE, "a"), (TWO, "x")].into_iter().cycle()) {
            cluster.put(group, key, Some(revision));
            updates.extend(cluster.updates(&mut session, Duration::from_millis(1)));
        }
        updates.extend(cluster.updates(&mut session, SECOND));
        assert_eq!(changes(&updates)[&1], (10..210).collect::<Vec<_>>());
        cluster.resolves().len()
    };
    let (busy, idle) = (resolves(true), resolves(false));
    assert!(busy <= 2 && idle >= 50, "{busy} and {idle}");
}

#[test]
fn a_stream_depends_only_on_the_shards_that_its_watches_read() {
    let mut cluster = Cluster::new();
    sequence(&mut cluster);
    settle(&cluster);
    split(&cluster);
    route_split(&mut cluster);
    let mut session = stream(&cluster, true);
    assert_eq!(session.groups().count(), 0);
    let keys = KeyRange::Single(Bytes::from_static(b"x"));
    session.create(WatchId(1), WatchSpec { keys, ..all_keys(None) });
    cluster.updates(&mut session, SECOND);
    assert_eq!(session.groups().collect::<Vec<_>>(), [TWO]);
    session.create(WatchId(2), all_keys(None));
    cluster.updates(&mut session, SECOND);
    assert_eq!(session.groups().collect::<Vec<_>>(), [TWO, ONE, TWO]);
}

#[test]
fn a_watch_over_two_shards_that_is_far_behind_catches_up_in_few_reads() {
    const WRITES: i64 = 10_000;
    let mut cluster = Cluster::new();
    sequence(&mut cluster);
    settle(&cluster);
    split(&cluster);
    route_split(&mut cluster);
    for revision in 10..10 + WRITES {
        let (shard, key) = if revision % 2 == 0 { (ONE, "a") } else { (TWO, "x") };
        cluster.put(shard, key, Some(revision));
    }
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(Some(10)));
    let updates = cluster.updates(&mut session, 10 * SECOND);
    let expected = BTreeMap::from([(1, Vec::from_iter(10..10 + WRITES))]);
    assert_eq!(changes(&updates), expected);
    // A thousand changes each, and some to spare.
    assert!(cluster.reads() <= 40, "{} reads", cluster.reads());
}

#[test]
fn a_compaction_right_after_a_write_costs_no_watch_any_change() {
    for votes in [true, false] {
        let mut cluster = Cluster::new();
        let mut session = stream(&cluster, votes);
        session.create(WatchId(1), all_keys(None));
        let mut updates = cluster.updates(&mut session, SECOND);
        for _ in 0..3 {
            for _ in 0..3 {
                cluster.put(ONE, "a", None);
            }
            cluster.compact(ONE);
            updates.extend(cluster.updates(&mut session, SECOND));
        }
        let expected = BTreeMap::from([(1, Vec::from_iter(2..11))]);
        assert_eq!(changes(&updates), expected, "votes: {votes}");
        // The feed has gone on, so nothing is kept for it any more.
        cluster.rest(30 * SECOND);
        cluster.put(ONE, "a", None);
        cluster.compact(ONE);
        let mut late = stream(&cluster, votes);
        late.create(WatchId(1), all_keys(Some(8)));
        let updates = cluster.updates(&mut late, SECOND);
        let ended = |update: &WatchUpdate| matches!(update, WatchUpdate::Ended { .. });
        assert!(updates.iter().any(ended), "votes: {votes}, {updates:?}");
    }
}

#[test]
fn a_replica_without_a_leader_has_history_and_no_news() {
    let cluster = Cluster::new();
    cluster.put(ONE, "a", None);
    cluster.lose_leader();
    let layer = cluster.layer(true);
    let ask = |after| {
        let request = ChangesRequest {
            group: ONE,
            keys: None,
            after: Some(Revision(after)),
            prev_kv: false,
            retained: false,
            resolved: Resolved::default(),
            wait: Duration::ZERO,
        };
        block_on(layer.watches.answer(WatchRequest::Changes(request)))
    };
    assert!(matches!(ask(1), ShardResponse::Watch(WatchResponse::Changes(Ok(_)))));
    assert_eq!(ask(2), ShardResponse::Failure(KeyspaceError::NoLeader));
}

#[test]
fn a_watch_without_a_start_begins_once_its_member_knows_the_present_revision() {
    let mut cluster = Cluster::new();
    cluster.put(ONE, "a", None);
    let mut session = stream(&cluster, false);
    cluster.set_silent(true);
    session.create(WatchId(1), all_keys(None));
    let updates = cluster.updates(&mut session, 10 * SECOND);
    assert!(updates.is_empty(), "{updates:?}");
    cluster.set_silent(false);
    let mut updates = cluster.updates(&mut session, 10 * SECOND);
    cluster.put(ONE, "a", None);
    updates.extend(cluster.updates(&mut session, SECOND));
    assert_eq!(changes(&updates), BTreeMap::from([(1, vec![3])]));
}

#[test]
fn a_quiet_watch_outlives_a_compaction_that_comes_after_its_last_change() {
    // MiB, more than a feed keeps.
    const WRITES: i64 = 40;
    let large = Bytes::from(vec![0; 1 << 20]);
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    let quiet = WatchSpec {
        keys: KeyRange::Between(Bytes::from_static(b"quiet"), Bytes::from_static(b"quiet0")),
        ..all_keys(None)
    };
    session.create(WatchId(1), quiet);
    cluster.updates(&mut session, SECOND);
    cluster.put(ONE, "quiet", None);
    let mut updates = cluster.updates(&mut session, SECOND);
    for _ in 0..WRITES {
        cluster.put_value(ONE, "a", large.clone(), None);
        cluster.rest(Duration::from_millis(10));
    }
    cluster.apply(ONE, Command::Compact(Revision(2 + WRITES)), None);
    cluster.put(ONE, "quiet", None);
    updates.extend(cluster.updates(&mut session, SECOND));
    assert_eq!(changes(&updates), BTreeMap::from([(1, vec![2, 3 + WRITES])]));
}

#[test]
fn a_new_watch_does_not_get_compacted_changes_that_another_one_still_has() {
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    for _ in 0..5 {
        cluster.put(ONE, "a", None);
    }
    cluster.updates(&mut session, SECOND);
    cluster.apply(ONE, Command::Compact(Revision(5)), None);
    session.create(WatchId(2), all_keys(Some(4)));
    session.create(WatchId(3), all_keys(Some(5)));
    let updates = cluster.updates(&mut session, SECOND);
    assert_eq!(changes(&updates), BTreeMap::from([(3, vec![5, 6])]));
    let ended = |update: &WatchUpdate| matches!(update, WatchUpdate::Ended { id: WatchId(2), .. });
    assert!(updates.iter().any(ended), "{updates:?}");
}

#[test]
fn changes_are_read_where_no_socket_waits_for_it() {
    let mut cluster = Cluster::new();
    let mut session = stream(&cluster, true);
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    assert_eq!(cluster.long_tasks(), 1, "the feed");
    let mut late = stream(&cluster, true);
    for _ in 0..1_500 {
        cluster.put(ONE, "a", None);
    }
    late.create(WatchId(1), all_keys(Some(2)));
    cluster.updates(&mut late, SECOND);
    assert_eq!(cluster.long_tasks(), 3, "another feed, and a read from history");
}

#[test]
fn a_feed_ends_some_time_after_its_last_watch() {
    let mut cluster = Cluster::new();
    let layer = cluster.layer(true);
    let mut session = KeyspaceRouter::new(KeyspaceId::FIRST, &layer).watch();
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, 60 * SECOND);
    assert_eq!(layer.watches.feeds().len(), 1);
    drop(session);
    cluster.rest(SECOND);
    assert_eq!(layer.watches.feeds().len(), 1, "the client may come back");
    cluster.rest(60 * SECOND);
    assert!(layer.watches.feeds().is_empty());
}
