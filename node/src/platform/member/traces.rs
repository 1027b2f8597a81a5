//! Follows a traced request through other members. Calls carry its context. Entries do not: the proposer tells the shard's voters
//! which command is traced, and each adds what it did with that entry.

use super::Member;
use crate::platform::trace_header::{TracedCall, context_of};
use crate::telemetry::ActiveTracer;
use crate::telemetry::timeline::Timeline;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::{RequestId, Role};
use althing_routing::platform::Platform;
use althing_routing::rpc::message::ShardRequest;
use althing_routing::shard_map::ShardMap;
use althing_shard::envelope::CommandId;
use althing_store::ops::Revision;
use bytes::Bytes;
use opentelemetry::trace::{SpanBuilder, SpanKind, Status, TraceContextExt};
use opentelemetry::{Context, KeyValue};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For how long an entry, and then its sync, are awaited: longer than clients wait.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(15);
/// Between two looks for the sync. Its times are remembered for much longer.
const SYNC_POLL: Duration = Duration::from_millis(50);

/// The name of a request's spans, and its group.
fn describe(request: &ShardRequest) -> (&'static str, Option<GroupId>) {
    match request {
        ShardRequest::Execute { group, .. } => ("peer write", Some(*group)),
        ShardRequest::Read { group, .. } | ShardRequest::Hash { group, .. } => ("peer read", Some(*group)),
        ShardRequest::Stamp { group, .. } | ShardRequest::Newest { group, .. } => ("sequencer", Some(*group)),
        ShardRequest::Lease { group, .. } => ("peer lease", Some(*group)),
        ShardRequest::Batch { .. } | ShardRequest::Control(_) | ShardRequest::Watch(_) => ("peer call", None),
    }
}

pub(super) fn mark_failed(span: Option<&Context>, error: &impl ToString) {
    if let Some(context) = span {
        context.span().set_status(Status::error(error.to_string()));
    }
}

impl Member {
    fn shard_map(&self) -> Option<Arc<ShardMap>> {
        Some(self.0.here.get()?.upgrade()?.shard_map())
    }

    fn attributes(&self, group: GroupId) -> Vec<KeyValue> {
        let keyspace = self.shard_map().and_then(|map| {
            let id = map.state.shards.get(&group)?.keyspace;
            Some(KeyValue::new(
                "althing.keyspace",
                map.state.keyspaces.get(&id)?.name.clone(),
            ))
        });
        keyspace
            .into_iter()
            .chain([KeyValue::new("althing.shard", group.0.cast_signed())])
            .collect()
    }

    /// A span of the current request, if that is traced. It ends when it is dropped.
    pub(super) fn stage_span(&self, name: &'static str, group: GroupId) -> Option<Context> {
        let tracer = self.0.tracer.of_request()?;
        Some(tracer.open(
            &Context::current(),
            SpanBuilder::from_name(name).with_attributes(self.attributes(group)),
        ))
    }

    /// The same for one end of a call, whose other end is `peer`.
    pub(crate) fn call_span(&self, request: &ShardRequest, kind: SpanKind, peer: MemberId) -> Option<Context> {
        let tracer = self.0.tracer.of_request()?;
        let (name, group) = describe(request);
        let mut attributes = group.map(|group| self.attributes(group)).unwrap_or_default();
        attributes.push(KeyValue::new("althing.peer", peer.to_string()));
        Some(tracer.open(
            &Context::current(),
            SpanBuilder::from_name(name).with_kind(kind).with_attributes(attributes),
        ))
    }

    pub(super) fn encode_call(request: Bytes, span: Option<&Context>) -> Bytes {
        match span {
            Some(span) => TracedCall::Request(request).encode(span),
            None => request,
        }
    }

    /// Has all voters follow a command of the current request, if that is traced.
    pub(super) fn announce_command(&self, group: GroupId, request: RequestId) {
        let Some(parent) = self.trace_parent() else { return };
        let Some(soft) = self.0.status.soft(group) else { return };
        let (parent, command) = (context_of(parent), (self.0.boot, request.0));
        let notice = TracedCall::Entry(group, command).encode(&parent);
        let voters = soft.config.voters.union(&soft.config.outgoing);
        for voter in voters.filter(|voter| **voter != self.0.node.me) {
            self.0.rpc.notify(*voter, notice.clone());
        }
        let forwarded = (soft.role != Role::Leader).then(|| self.0.clock.instant());
        self.follow_entry(parent, group, command, forwarded);
    }

    /// Adds the spans of a command's entry in this member's log. `forwarded`: when this member sent the command to its leader.
    pub(crate) fn follow_entry(&self, parent: Context, group: GroupId, command: CommandId, forwarded: Option<Instant>) {
        let Some(tracer) = self.0.tracer.active().cloned() else {
            return;
        };
        let member = self.clone();
        tokio::spawn(async move {
            member
                .add_entry_spans(&tracer, &parent, group, command, forwarded)
                .await;
        });
    }

    async fn add_entry_spans(
        &self,
        tracer: &ActiveTracer,
        parent: &Context,
        group: GroupId,
        command: CommandId,
        forwarded: Option<Instant>,
    ) {
        let began = self.0.clock.instant();
        let give_up = |name| {
            tracer.add_stages(
                parent,
                &self.attributes(group),
                &[(name, Some((began, self.0.clock.instant())))],
            )
        };
        let keyspace = self
            .shard_map()
            .and_then(|map| Some(map.state.shards.get(&group)?.keyspace));
        let Some(_permit) = tracer.followed.admit(keyspace) else {
            return give_up("entry not followed");
        };
        let Ok(Some(entry)) = tokio::time::timeout(FOLLOW_TIMEOUT, tracer.entries.find(command)).await else {
            return give_up("entry not seen");
        };
        let leads = self.0.status.soft(group).is_some_and(|soft| soft.role == Role::Leader);
        let mut attributes = self.attributes(group);
        attributes.push(KeyValue::new(
            "althing.raft.role",
            if leads { "leader" } else { "follower" },
        ));
        let allocation = entry.stamp.and_then(|stamp| tracer.entries.allocation_of(group, stamp));
        let synced = async {
            loop {
                match self.0.replicas.sync_of(entry.write) {
                    Some(times) => return times,
                    None => tokio::time::sleep(SYNC_POLL).await,
                }
            }
        };
        let sync = tokio::time::timeout(FOLLOW_TIMEOUT, synced).await.ok();
        let unfinished = sync.is_none().then(|| (entry.queued, self.0.clock.instant()));
        let stages = [
            ("forward", forwarded.zip(Some(entry.queued))),
            ("sequencer", allocation),
            ("append", sync.map(|(began, _)| (entry.queued, began))),
            ("fsync", sync),
            ("fsync unfinished", unfinished),
        ];
        tracer.add_stages(parent, &attributes, &stages);
    }

    /// Adds the stages that a command of the current request has passed at its proposer.
    pub(super) fn add_command_spans(&self, group: GroupId, timeline: &Timeline) {
        let Some(tracer) = self.0.tracer.of_request() else {
            return;
        };
        let stages = [
            ("propose", Some(timeline.submitted).zip(timeline.proposed)),
            ("commit", timeline.proposed.zip(timeline.committed)),
            ("apply", timeline.committed.zip(timeline.applied)),
        ];
        tracer.add_stages(&Context::current(), &self.attributes(group), &stages);
    }

    /// The time, if this member has a collector.
    pub(crate) fn tracing_instant(&self) -> Option<Instant> {
        self.0.tracer.active().map(|_| self.0.clock.instant())
    }

    /// The sequencer has given revisions to a group that this member leads.
    pub(crate) fn note_allocation(&self, group: GroupId, first: Revision, count: u32, asked: Instant) {
        if let Some(tracer) = self.0.tracer.active() {
            tracer
                .entries
                .note_allocation(group, first, count, (asked, self.0.clock.instant()));
        }
    }
}
