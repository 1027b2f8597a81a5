//! Changes that reach a feed without its asking: from the event loop, and from another member.

use super::*;
use std::sync::atomic::Ordering;

fn prefix(start: &'static str, end: &'static str, from: Option<i64>) -> WatchSpec {
    WatchSpec {
        keys: KeyRange::Between(start.into(), end.into()),
        ..all_keys(from)
    }
}

/// A stream at a member without replicas, which watches the keys that begin with `a`.
fn subscribed() -> (
    Cluster,
    Arc<crate::request_layer::RequestLayer<Member>>,
    WatchSession<Member>,
) {
    let mut cluster = Cluster::new();
    let layer = cluster.layer(false);
    let mut session = KeyspaceRouter::new(KeyspaceId::FIRST, &layer).watch();
    session.create(WatchId(1), prefix("a", "b", None));
    cluster.updates(&mut session, SECOND);
    (cluster, layer, session)
}

#[test]
fn the_thread_that_applies_a_write_publishes_it() {
    let mut cluster = Cluster::new();
    let layer = cluster.layer(true);
    let mut session = KeyspaceRouter::new(KeyspaceId::FIRST, &layer).watch();
    session.create(WatchId(1), all_keys(None));
    cluster.updates(&mut session, SECOND);
    let feed = layer.watches.feeds().values().next().cloned().unwrap();
    for revision in 2..5 {
        cluster.put_quickly(ONE, "a");
        assert_eq!(feed.upto(), Revision(revision));
    }
    assert_eq!(changes(&cluster.updates(&mut session, SECOND))[&1], [2, 3, 4]);
}

#[test]
fn only_changes_of_watched_keys_are_pushed_and_none_costs_a_call() {
    let (mut cluster, _layer, mut session) = subscribed();
    let (calls, mut updates) = (cluster.world.calls.load(Ordering::Relaxed), Vec::new());
    for key in ["a1", "x", "x", "a2", "x"] {
        cluster.put(ONE, key, None);
        updates.extend(cluster.updates(&mut session, SECOND / 10));
    }
    assert_eq!(changes(&updates), BTreeMap::from([(1, vec![2, 5])]));
    assert_eq!(cluster.world.pushed_events.load(Ordering::Relaxed), 2);
    assert_eq!(cluster.world.calls.load(Ordering::Relaxed), calls);
}

#[test]
fn a_later_watch_gets_the_changes_that_were_filtered_out_and_the_next_ones() {
    let (mut cluster, _layer, mut session) = subscribed();
    for key in ["x", "a", "x"] {
        cluster.put(ONE, key, None);
    }
    let mut updates = cluster.updates(&mut session, SECOND / 10);
    session.create(WatchId(2), prefix("x", "y", Some(2)));
    updates.extend(cluster.updates(&mut session, SECOND / 10));
    cluster.put(ONE, "x", None);
    updates.extend(cluster.updates(&mut session, SECOND / 10));
    assert_eq!(changes(&updates), BTreeMap::from([(1, vec![3]), (2, vec![2, 4, 5])]));
}

#[test]
fn a_progress_request_is_answered_at_once_although_only_other_keys_have_changed() {
    let (mut cluster, _layer, mut session) = subscribed();
    for revision in 2..8 {
        cluster.put(ONE, "x", None);
        session.request_progress();
        let updates = cluster.updates(&mut session, SECOND / 10);
        assert!(
            matches!(updates[..], [WatchUpdate::Progress { id: None, revision: told }] if told.0 == revision),
            "{updates:?}"
        );
    }
}

#[test]
fn no_change_is_lost_with_a_push_or_beyond_the_credit() {
    for lost in [0..0, 3..4, 3..2_000] {
        let (mut cluster, _layer, mut session) = subscribed();
        let mut updates = Vec::new();
        for number in 0..1_200 {
            cluster
                .world
                .loses_pushes
                .store(lost.contains(&number), Ordering::Relaxed);
            cluster.put(ONE, "a", None);
            updates.extend(cluster.updates(&mut session, Duration::ZERO));
        }
        updates.extend(cluster.updates(&mut session, 6 * SECOND));
        assert_eq!(changes(&updates)[&1], Vec::from_iter(2..1_202), "{lost:?}");
    }
}
