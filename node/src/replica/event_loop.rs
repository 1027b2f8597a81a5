//! An event loop around `althing_shard::MultiRaft`, a task on a worker thread: each turn takes in all events
//! that have gathered, and executes the effects.

use crate::mailbox::Alarm;
use crate::replica::apply::Applier;
use crate::replica::event_loops::log_token;
use crate::replica::intake::Intake;
use crate::replica::lost_entries;
use crate::replica::message::{ApplyJob, Job, SnapshotJob, WalJob};
use crate::replica::outbound::Outbound;
use crate::replica::shared::Shared;
use crate::replica::steps::ReplicaSteps;
use crate::runtime::{AbortOnPanic, die};
use crate::telemetry::metrics::Shard;
use crate::telemetry::recent::Led;
use althing_admin::history::{EventKind, HistoryEvent};
use althing_raft::entry::{ConfigState, HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::{LostEntries, SoftState, StoredAppend};
use althing_raft::message::Message;
use althing_routing::replicas::effects::{HostAnswer, IoLayer, carry_out};
use althing_routing::replicas::lifecycle::ReplicaRegister;
use althing_shard::multi_raft::InvalidMessage;
use althing_shard::peer_addresses::Address;
use althing_shard::{AllocationId, Effect, Event, Item, MultiRaft, WriteToken};
use althing_wal::GroupWrite;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Runs until the mailbox is closed and empty.
pub(crate) async fn run(
    number: usize,
    mut multi_raft: MultiRaft,
    shared: Arc<Shared>,
    outbound: Arc<impl Outbound>,
    applier: Arc<Applier>,
    steps: Arc<ReplicaSteps>,
) {
    let _guard = AbortOnPanic;
    let mailbox = &shared.event_loops.all()[number];
    let mut alarm = Alarm::default();
    let mut intake = Intake::default();
    loop {
        // The event loop shares its thread with the requests that feed it. More work at once means load: then all other ready tasks run
        // first, and the event loop's next one takes in what they bring.
        if !(mailbox.is_empty() && intake.is_empty()) {
            tokio::task::yield_now().await;
        }
        let jobs = if intake.is_empty() {
            let until = multi_raft.next_deadline().map(|due| shared.clock.instant_of(due));
            mailbox.next_until(until, &mut alarm).await
        } else {
            mailbox.take_now()
        };
        let jobs = match jobs {
            Some(jobs) => jobs,
            None if intake.is_empty() => return,
            None => Vec::new(),
        };
        let shares = shared.tenants.shares();
        let mut events = Vec::with_capacity(jobs.len());
        let mut views = Vec::new();
        // Reads that joined up to here are covered by the read index that is asked for below.
        if jobs.iter().any(|job| matches!(job, Job::Reads)) {
            events.extend(shared.handle.take_reads(number));
        }
        // After the reads were taken: the Raft core relies on a time that is later than the arrival of each read
        // (`althing_raft::read_gate`).
        let now = shared.clock.now();
        let started = shared.clock.instant();
        for job in jobs {
            match job {
                Job::Event(event) => events.extend(intake.pass(event, &shares)),
                Job::Reads => {}
                Job::LostEntries => multi_raft.volume_lost_entries(now),
                Job::CampaignAmong(group, survivors) => multi_raft.campaign_among(now, group, survivors),
                Job::Participation(group, participation) => multi_raft.set_participation(now, group, participation),
                Job::Leave => multi_raft.leave(now),
                Job::Start(start) => multi_raft.add_group(now, *start),
                Job::Views(reply) => views.push(reply),
            }
        }
        events.extend(intake.turn());
        let refusals = intake.refusals();
        if !refusals.is_empty() {
            shared.pending_requests.complete(refusals);
        }
        let mut proposals = Vec::new();
        for event in &events {
            if let Event::Propose { request, .. } = event {
                proposals.push(*request);
            }
        }
        multi_raft.set_busy(shared.load.is_busy());
        let effects = match multi_raft.poll(now, events) {
            Ok(effects) => effects,
            Err(error) => die("multi-Raft cannot go on", &error),
        };
        if !proposals.is_empty() {
            let write = effects.iter().find_map(|effect| match effect {
                Effect::Write { token, .. } => Some(log_token(number, *token)),
                Effect::Compact { .. }
                | Effect::SendStored(_)
                | Effect::Send { .. }
                | Effect::Apply { .. }
                | Effect::Complete { .. }
                | Effect::SendSnapshot { .. }
                | Effect::Install { .. }
                | Effect::Discard { .. }
                | Effect::Stamp { .. }
                | Effect::Retired { .. }
                | Effect::Kept { .. }
                | Effect::LostEntries { .. }
                | Effect::Distrust { .. }
                | Effect::Peers(_)
                | Effect::Changed { .. } => None,
            });
            shared.pending_requests.proposed(&proposals, started, write);
        }
        let mut io = Io {
            number,
            shared: &shared,
            outbound: &*outbound,
            applier: &applier,
            register: &steps.register,
        };
        let late = carry_out(effects, &mut io);
        if !late.is_empty() {
            // Answered clients go first, down to the socket.
            tokio::task::yield_now().await;
            late.into_iter().for_each(|(to, messages)| outbound.send(to, messages));
        }
        for reply in views {
            // The caller may have given up.
            let _ = reply.send(multi_raft.views(shared.clock.now()));
        }
    }
}

/// Hands effects to the threads and the connections that carry them out. Nothing here waits.
struct Io<'a, O> {
    number: usize,
    shared: &'a Shared,
    outbound: &'a O,
    applier: &'a Applier,
    register: &'a ReplicaRegister,
}

impl<O: Outbound> IoLayer for Io<'_, O> {
    fn send(&mut self, to: MemberId, messages: Vec<Message>) {
        self.outbound.send(to, messages);
    }

    fn write(&mut self, token: WriteToken, writes: Vec<GroupWrite>) {
        let token = log_token(self.number, token);
        if let Some(tracer) = self.shared.tracer.active() {
            tracer.entries.note_write(token, &writes, self.shared.clock.instant());
        }
        self.shared.wal.push(WalJob::Write { token, writes });
    }

    fn truncate_log(&mut self, group: GroupId, up_to: LogPosition, keep_after: Index) {
        self.shared.wal.push(WalJob::Compact {
            group,
            up_to,
            keep_after,
        });
    }

    fn send_stored(&mut self, append: StoredAppend) {
        self.shared.wal.push(WalJob::Send(append));
    }

    fn apply(&mut self, group: GroupId, items: Vec<Item>) -> bool {
        self.applier.take(group, items)
    }

    fn applied(&mut self, groups: Vec<GroupId>) {
        // Under load the task of a feed takes the changes of many turns at once.
        let (feeds, is_busy) = (&self.shared.feeds, self.shared.load.is_busy());
        for group in groups {
            match self.shared.groups.get(group).filter(|_| !is_busy) {
                Some(store) => feeds.publish_applied(group, &store),
                None => feeds.applied(group),
            }
        }
    }

    fn answer(&mut self, answers: Vec<HostAnswer>) {
        self.shared.pending_requests.complete(answers);
    }

    fn send_snapshot(&mut self, group: GroupId, to: MemberId, term: Term) {
        self.outbound.send_snapshot(group, to, term);
    }

    fn install_snapshot(&mut self, group: GroupId, meta: SnapshotMeta) {
        let job = SnapshotJob::Install { group, meta };
        self.shared.apply.push(ApplyJob::Snapshot(job));
    }

    fn discard_snapshot(&mut self, group: GroupId, meta: SnapshotMeta) {
        let job = SnapshotJob::Discard { group, meta };
        self.shared.apply.push(ApplyJob::Snapshot(job));
    }

    fn allocate_revisions(&mut self, group: GroupId, allocation: AllocationId, count: u32) {
        self.outbound.allocate_revisions(group, allocation, count);
    }

    fn retired(&mut self, group: GroupId, hard_state: Option<HardState>) {
        if hard_state.is_some() {
            self.shared.status.forget_soft(group);
            self.shared.event_loops.tell(Event::Members {
                group,
                table: BTreeMap::new(),
            });
        }
        self.register.left(group, hard_state);
    }

    fn lost_entries(&mut self, group: GroupId, lost: LostEntries) {
        if lost.member == self.shared.me {
            for mailbox in self.shared.event_loops.all() {
                mailbox.push(Job::LostEntries);
            }
        }
        lost_entries::report(self.shared, group, lost);
    }

    fn distrust(&mut self, peer: MemberId, group: GroupId, fault: InvalidMessage) {
        let from = self.outbound.close_incoming(peer);
        self.shared.metrics.peer_distrusted.inc();
        tracing::error!(%peer, ?from, %group, %fault, "a peer sent what no member sends; its connections are closed");
    }

    fn connect_to(&mut self, peers: BTreeMap<MemberId, Address>) {
        if self.number == 0 {
            self.outbound.connect_to(peers);
        }
    }

    fn changed(&mut self, group: GroupId, soft: SoftState) {
        changed(group, soft, self.shared);
    }
}

fn changed(group: GroupId, soft: SoftState, shared: &Shared) {
    let labels = Shard { shard: group.0 };
    let before = shared.status.set_soft(group, soft.clone());
    let metrics = &shared.metrics;
    metrics.name_shard(group.0);
    let leader_before = before.as_ref().and_then(|before| before.leader);
    if let Some(leader) = soft.leader.filter(|_| soft.leader != leader_before) {
        metrics.raft_leader_changes.get_or_create(&labels).inc();
        let term = soft.term;
        metrics.recent.note_leader(Led { group, leader, term });
    }
    if let Some(before) = before.filter(|before| group == GroupId::META && before.config.index != soft.config.index) {
        let of =
            |config: &ConfigState| format!("{} with a vote, {} without", config.voters.len(), config.learners.len());
        let text = format!("members: {}; before: {}", of(&soft.config), of(&before.config));
        metrics
            .recent
            .note(HistoryEvent::new(EventKind::MembersChanged, "", text));
    }
    let leader = soft.leader.map(|leader| leader.to_string()).unwrap_or_default();
    tracing::info!(%group, role = ?soft.role, term = %soft.term, leader, voters = soft.config.voters.len(), learners = soft.config.learners.len(), "the group's Raft state changed");
}
