//! Work that goes on beside the requests that began it, also if their clients go away.
//!
//! It is an enum instead of futures that are handed over, because a future of generic code cannot say that it is `Send`
//! (see [`crate::platform`]).

use crate::health::probe;
use crate::keyspace::contention::ContendedKeys;
use crate::keyspace::cross_shard::{CrossShard, LimitRefusal, WriteAnswer};
use crate::leases::LeaseWork;
use crate::platform::Platform;
use crate::queue::Queue;
use crate::replicas::lifecycle::campaign;
use crate::revisions::newest_revision::{NewestRevisions, Question};
use crate::revisions::sequencers::{SequencerRequest, Sequencers};
use crate::revisions::settled_reads::SettledReads;
use crate::revisions::shared_allocations::SharedAllocations;
use crate::revisions::shared_resolves::SharedResolves;
use crate::rpc::forwarding::{PendingCall, RequestForwarder};
use crate::scheduler::running_tasks::ResultSender;
use crate::scheduler::{Looked, Told, look_at, take_step};
use crate::watch::Job;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::map::RouteTable;
use althing_shard::route::Parts;
use althing_shard::scheduler::Action;
use althing_shard::txn::{Input, Order, Propose, ReadInput};
use althing_store::ops::{Range, TxnId};
use bytes::Bytes;
use futures::channel::oneshot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// One piece of work, for [`Platform::spawn`].
pub struct Task<P: Platform>(pub(crate) Work<P>);

#[allow(clippy::large_enum_variant, reason = "each is moved once, into its task")]
pub(crate) enum Work<P: Platform> {
    /// Runs a cross-shard transaction to its end.
    Transaction {
        cross_shard: Arc<CrossShard<P>>,
        table: Arc<RouteTable>,
        parts: Parts,
        order: Order,
        end: Now,
        answer: oneshot::Sender<WriteAnswer>,
    },
    /// Commits the transactions that wait for a contended key.
    Contended { keys: Arc<ContendedKeys<P>>, key: Bytes },
    /// Proposes a command of a transaction to a shard.
    Propose {
        cross_shard: Arc<CrossShard<P>>,
        table: Arc<RouteTable>,
        propose: Propose,
        refusal: LimitRefusal,
        end: Now,
        inputs: Arc<Queue<Input>>,
    },
    /// Asks the sequencer for a transaction's revision.
    Stamp {
        count: u32,
        cross_shard: Arc<CrossShard<P>>,
        table: Arc<RouteTable>,
        inputs: Arc<Queue<Input>>,
    },
    /// Asks the sequencer for the revision of a read.
    Newest {
        cross_shard: Arc<CrossShard<P>>,
        table: Arc<RouteTable>,
        inputs: Arc<Queue<ReadInput>>,
    },
    /// Reads on one shard of several.
    Part {
        cross_shard: Arc<CrossShard<P>>,
        table: Arc<RouteTable>,
        group: GroupId,
        attempt: u32,
        ranges: Vec<Range>,
        timeout: Duration,
        refusal: LimitRefusal,
        inputs: Arc<Queue<ReadInput>>,
    },
    /// Releases the locks of a transaction that may have lost its coordinator.
    Recover {
        cross_shard: Arc<CrossShard<P>>,
        txn: TxnId,
        coordinator: GroupId,
        met_at: GroupId,
    },
    /// Asks a sequencer for its newest revision, for all reads that wait for it.
    Question {
        newest: Arc<NewestRevisions<P>>,
        question: Question,
    },
    /// Finds out what this member's replica of a shard must have applied, for all reads that wait for it.
    Settle {
        reads: Arc<SettledReads<P>>,
        group: GroupId,
    },
    /// The same at the shard's leader, for reads that know their revision already.
    Resolve {
        resolves: SharedResolves,
        platform: P,
        group: GroupId,
    },
    /// Asks a member for its report, for the scheduler.
    Look {
        platform: P,
        member: MemberId,
        known: BTreeMap<u64, u64>,
        result: ResultSender<Looked>,
    },
    /// Has a member carry out a step of the scheduler.
    Step {
        platform: P,
        action: Action,
        reason: String,
        result: ResultSender<Told>,
    },
    /// Serves the requests to a sequencer that this member leads.
    Sequencer {
        sequencers: Arc<Sequencers<P>>,
        group: GroupId,
        asks: Arc<Queue<SequencerRequest>>,
    },
    /// Asks a sequencer for the revisions of several shards.
    Allocate {
        allocations: Arc<SharedAllocations<P>>,
        sequencer: GroupId,
    },
    /// Begins rounds of forwarded requests to a peer.
    ForwardRounds {
        forwarder: Arc<RequestForwarder<P>>,
        peer: MemberId,
    },
    /// Makes one call of such a round.
    ForwardCall {
        forwarder: Arc<RequestForwarder<P>>,
        call: PendingCall,
    },
    /// Exchanges vitals with a peer.
    HealthProbe {
        platform: P,
        peer: MemberId,
        relays: Vec<MemberId>,
        timeout: Duration,
    },
    /// Work on leases.
    Lease(LeaseWork<P>),
    /// Campaigns for a shard that was split off one which this member leads.
    Campaign {
        platform: P,
        parent: GroupId,
        child: GroupId,
    },
    /// Work for watches.
    Watch(Job<P>),
}

impl<P: Platform> Task<P> {
    /// Whether it reads much, or goes on for long with much to do at a time. No socket must be served by the same thread,
    /// and least of all the heartbeats of Raft.
    #[must_use]
    pub fn is_long(&self) -> bool {
        matches!(
            self.0,
            Work::Watch(Job::Feed { .. } | Job::History { .. } | Job::Resolve { .. })
                | Work::Lease(LeaseWork::Lessor { .. } | LeaseWork::Expire { .. })
        )
    }

    /// Whether it works only for the request that began it, and so belongs to its trace.
    #[must_use]
    pub fn serves_one_request(&self) -> bool {
        matches!(
            self.0,
            Work::Transaction { .. } | Work::Propose { .. } | Work::Stamp { .. } | Work::Part { .. }
        )
    }

    /// Does the work. Rare kinds are boxed, so that the frequent ones have small futures.
    pub async fn run(self) {
        match self.0 {
            Work::Transaction {
                cross_shard,
                table,
                parts,
                order,
                end,
                answer,
            } => cross_shard.drive(table, parts, order, end, answer).await,
            Work::Contended { keys, key } => Box::pin(keys.serve(key)).await,
            Work::Propose {
                cross_shard,
                table,
                propose,
                end,
                inputs,
                refusal,
            } => {
                let (group, asked) = (propose.group, propose.asked);
                let answer = cross_shard.propose(&table, propose, end, &refusal).await;
                inputs.push(Input::Answered { group, asked, answer });
            }
            Work::Stamp {
                count,
                cross_shard,
                table,
                inputs,
            } => inputs.push(Input::Stamped(cross_shard.stamp(&table, count).await.ok())),
            Work::Newest {
                cross_shard,
                table,
                inputs,
            } => {
                let newest = cross_shard
                    .newest
                    .confirmed(cross_shard.sequencer(&table).as_ref())
                    .await;
                inputs.push(ReadInput::Newest(newest.ok()));
            }
            Work::Part {
                cross_shard,
                table,
                group,
                attempt,
                ranges,
                timeout,
                inputs,
                refusal,
            } => {
                let answer = cross_shard.part(&table, group, ranges, timeout, &refusal).await;
                inputs.push(ReadInput::Answered { group, attempt, answer });
            }
            Work::Recover {
                cross_shard,
                txn,
                coordinator,
                met_at,
            } => Box::pin(cross_shard.recover(txn, coordinator, met_at)).await,
            Work::Question { newest, question } => newest.ask_until_answered(question).await,
            Work::Settle { reads, group } => reads.settle_until_answered(group).await,
            Work::Resolve {
                resolves,
                platform,
                group,
            } => resolves.run(&platform, group).await,
            Work::Look {
                platform,
                member,
                known,
                result,
            } => Box::pin(result.run(look_at(&platform, member, known))).await,
            Work::Step {
                platform,
                action,
                reason,
                result,
            } => Box::pin(result.run(take_step(&platform, action, reason))).await,
            Work::Sequencer {
                sequencers,
                group,
                asks,
            } => Box::pin(sequencers.serve(group, &asks)).await,
            Work::Allocate { allocations, sequencer } => allocations.run(sequencer).await,
            Work::ForwardRounds { forwarder, peer } => forwarder.run_rounds(peer).await,
            Work::ForwardCall { forwarder, call } => forwarder.call(call).await,
            Work::HealthProbe {
                platform,
                peer,
                relays,
                timeout,
            } => Box::pin(probe(&platform, peer, relays, timeout)).await,
            Work::Lease(work) => Box::pin(work.run()).await,
            Work::Campaign {
                platform,
                parent,
                child,
            } => campaign(&platform, parent, child).await,
            Work::Watch(job) => Box::pin(job.run()).await,
        }
    }
}
