//! Reads of one shard among several, from the member's own replica (`crate::revisions::settled_reads`).

use super::member::{Cluster, Member};
use super::{ONE, SECOND, sequence, settle};
use crate::keyspace::KeyspaceRouter;
use crate::request_layer::RequestLayer;
use althing_raft::ids::{Index, Term};
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_store::ops::Revision;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// A keyspace with a sequencer, whose newest revision is 50.
fn sequenced() -> (Cluster, Arc<RequestLayer<Member>>, Arc<RouteTable>) {
    let mut cluster = Cluster::new();
    settle(&cluster);
    sequence(&mut cluster);
    cluster.give_out(50);
    let layer = cluster.layer(true);
    let table = KeyspaceRouter::new(KeyspaceId::FIRST, &layer).table().unwrap();
    (cluster, layer, table)
}

#[test]
fn reads_that_wait_for_a_shard_share_a_question_to_its_leader_that_is_made_after_the_sequencer_has_answered() {
    let (mut cluster, layer, table) = sequenced();
    let mut context = Context::from_waker(Waker::noop());
    let mut reads = Vec::new();
    for _ in 0..100 {
        let mut read = Box::pin(
            layer
                .settled_reads
                .upto(table.shards()[0].group, &table.shards()[0].replicas),
        );
        assert!(read.as_mut().poll(&mut context).is_pending());
        reads.push(read);
    }
    cluster.rest(SECOND);
    for read in &mut reads {
        let answer = read.as_mut().poll(&mut context);
        assert_eq!(answer, Poll::Ready(Ok(Some(Revision(50)))));
    }
    // The first term would prove that the leader led before the revision was known, which is too early.
    assert_eq!(cluster.resolves(), [Term(2)]);
}

#[test]
fn a_member_that_knows_no_leader_proves_nothing_to_one() {
    let (mut cluster, layer, table) = sequenced();
    cluster.lose_leader();
    let mut read = pin!(
        layer
            .settled_reads
            .upto(table.shards()[0].group, &table.shards()[0].replicas)
    );
    assert!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    cluster.rest(SECOND);
    assert_eq!(cluster.resolves(), [Term::ZERO]);
}

#[test]
fn a_replica_that_left_while_a_read_waited_does_not_answer_it() {
    let (mut cluster, layer, table) = sequenced();
    let mut context = Context::from_waker(Waker::noop());
    let mut read = pin!(
        layer
            .settled_reads
            .upto(table.shards()[0].group, &table.shards()[0].replicas)
    );
    assert!(read.as_mut().poll(&mut context).is_pending());
    cluster.rest(SECOND);
    cluster.close(ONE);
    assert_eq!(read.as_mut().poll(&mut context), Poll::Ready(Ok(None)));
}

#[test]
fn a_read_waits_for_a_replica_that_is_a_little_behind_and_not_for_others() {
    let (cluster, layer, _) = sequenced();
    let applied = cluster.store(ONE).applied().position.index;
    let waits = |lacks: u64| {
        let index = Index(applied.0 + lacks);
        let mut context = Context::from_waker(Waker::noop());
        pin!(layer.watches.has_applied(ONE, index, SECOND)).poll(&mut context)
    };
    assert_eq!(waits(0), Poll::Ready(true));
    assert_eq!(waits(1), Poll::Pending);
    assert_eq!(waits(1_000_000), Poll::Ready(false));
}
