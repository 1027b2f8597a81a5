//! Up to 1,000 members with 10,000 shards: how long a plan takes, how many replicas move, and that balancing ends.

use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Now, Term};
use althing_raft::io::Role;
use althing_raft::roster::ReadSpec;
use althing_search::amount;
use althing_shard::load::LoadSample;
use althing_shard::map::{KeyspaceId, KeyspaceRecord, MemberRecord, MemberState, ShardRecord};
use althing_shard::meta::MetaState;
use althing_shard::placement::{Placement, Site};
use althing_shard::scheduler::{Action, GroupReport, Limits, MemberView, Observed, PeerReport, Plan, schedule};
use althing_store::ops::Revision;
use althing_store::partition::{RevisionSource, ShardRange, Span};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const REPLICAS: u64 = 3;
const ZONES: u64 = 10;
/// Wide limits: what converges with them also converges with narrow ones, later.
const LIMITS: Limits = Limits {
    operations: 1_000,
    transfers: 1_000,
    closes: 10_000,
    ..Limits::PRODUCTION
};

fn member_count() -> u64 {
    amount(200, 1_000)
}

fn shard_count() -> u64 {
    10 * member_count()
}

/// A cluster whose members perform every action at once.
struct Cluster {
    state: MetaState,
    seen: Observed,
    now: Now,
    plans: Vec<Duration>,
    actions: usize,
    /// Number of replicas opened on members.
    copies: usize,
}

/// Measures time for the output; no assertion depends on it.
#[allow(clippy::disallowed_methods, reason = "the test measures, it does not decide")]
fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let start = std::time::Instant::now();
    let result = work();
    (result, start.elapsed())
}

fn record(id: u64) -> MemberRecord {
    MemberRecord {
        features: Default::default(),
        name: format!("m-{id}"),
        labels: BTreeMap::from([("zone".to_owned(), format!("z{}", id % ZONES))]),
        state: MemberState::Active,
    }
}

fn boundary(number: u64) -> Bytes {
    Bytes::from(format!("{number:05}"))
}

impl Cluster {
    /// Places every shard by rendezvous hashing with zones, one after another.
    fn new() -> (Self, Duration) {
        let mut state = MetaState::default();
        let members: BTreeMap<MemberId, MemberRecord> =
            (1..=member_count()).map(|id| (MemberId(id), record(id))).collect();
        let change = state.initial_map(&members).unwrap();
        state.apply(&change);
        let keyspace: &mut KeyspaceRecord = state.keyspaces.get_mut(&KeyspaceId::FIRST).unwrap();
        keyspace.shards = u32::try_from(shard_count()).unwrap();
        keyspace.replicas = Some(u32::try_from(REPLICAS).unwrap());
        keyspace.source = RevisionSource::Sequenced;
        state.shards.clear();
        let sites = members.iter().map(|(id, record)| (*id, Site::of(record))).collect();
        let mut placement = Placement::new(sites);
        let nowhere = BTreeSet::new();
        let (placed, time) = timed(|| {
            let place = |id| {
                let placed = placement.desired(GroupId(id), &nowhere, Some(3));
                placement.shift(&nowhere, &placed);
                (GroupId(id), placed)
            };
            (1..=shard_count()).map(place).collect::<BTreeMap<_, _>>()
        });
        for (group, replicas) in &placed {
            let shard = ShardRecord {
                keyspace: KeyspaceId::FIRST,
                span: Span {
                    start: if group.0 == 1 { Bytes::new() } else { boundary(group.0) },
                    end: (group.0 < shard_count()).then(|| boundary(group.0 + 1)),
                },
                epoch: 1,
                replicas: replicas.iter().copied().collect(),
                sequencer: false,
                parent: None,
            };
            state.shards.insert(*group, shard);
        }
        state.counters.next_group = shard_count() + 1;
        let mut cluster = Self {
            state,
            seen: Observed::default(),
            now: Now(1_000_000_000_000),
            plans: Vec::new(),
            actions: 0,
            copies: 0,
        };
        cluster.seen.since = cluster.now;
        for id in 1..=member_count() {
            cluster.join(id);
        }
        for (group, shard) in cluster.state.shards.clone() {
            let config = ConfigState {
                voters: shard.replicas.iter().copied().collect(),
                ..ConfigState::default()
            };
            let leader = shard.replicas[usize::try_from(group.0 % REPLICAS).unwrap()];
            for member in &shard.replicas {
                cluster.put(*member, group, &config, Some(leader), 1);
            }
        }
        (cluster, time)
    }

    fn join(&mut self, id: u64) {
        let record = record(id);
        let view = MemberView {
            name: record.name,
            labels: record.labels,
            heard: Some(self.now),
            ..MemberView::default()
        };
        self.seen.members.insert(MemberId(id), view);
    }

    fn groups(&mut self, member: MemberId) -> &mut BTreeMap<GroupId, GroupReport> {
        &mut self.seen.members.get_mut(&member).unwrap().groups
    }

    /// A replica with everything up to `index`.
    fn put(&mut self, member: MemberId, group: GroupId, config: &ConfigState, leader: Option<MemberId>, index: u64) {
        let position = LogPosition {
            term: Term(1),
            index: Index(index),
        };
        let peer = PeerReport {
            matched: Index(index),
            active: true,
            ..PeerReport::default()
        };
        let leads = leader == Some(member);
        let peers = config.members().into_iter().filter(|peer| *peer != member && leads);
        let shard = &self.state.shards[&group];
        let seen = GroupReport {
            incarnation: 1,
            role: if leads { Role::Leader } else { Role::Follower },
            leader,
            term: Term(1),
            config: config.clone(),
            applied: position,
            last: position,
            durable: position,
            peers: peers.map(|member| (member, peer)).collect(),
            hibernating: true,
            reads: ReadSpec::default(),
            shard_range: ShardRange {
                span: shard.span.clone(),
                epoch: shard.epoch,
                ..ShardRange::default()
            },
            source: RevisionSource::Sequenced,
            revision: Revision(1),
            sealed: None,
            transactions: 0,
            drained: None,
            prepared_for: None,
            decided_for: None,
            ceiling: None,
            bytes: 1_000,
            retained_bytes: 0,
            retained: None,
            keys: 10,
            writes_per_second: 0,
            middle: None,
        };
        self.groups(member).insert(group, seen);
    }

    fn reconfigure(&mut self, group: GroupId, leader: MemberId, config: &ConfigState) {
        let before = self.groups(leader)[&group].config.members();
        for member in before.union(&config.members()) {
            self.put(*member, group, config, Some(leader), config.index.0.max(1));
        }
    }

    fn plan(&mut self) -> Plan {
        let (plan, time) = timed(|| schedule(&self.state, &self.seen, self.now, &LIMITS));
        self.plans.push(time);
        plan
    }

    /// Plans and acts until nothing is left to do.
    fn settle(&mut self) -> usize {
        for round in 0..10_000 {
            let plan = self.plan();
            if plan.steps.is_empty() {
                return round;
            }
            self.actions += plan.steps.len();
            for step in plan.steps {
                self.execute(step.action);
            }
        }
        panic!("no rest");
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Change(change) => self.state.apply(&change),
            Action::Open { member, group } => {
                self.copies += 1;
                self.put(member, group, &ConfigState::default(), None, 0);
            }
            Action::Close { member, group, .. } => {
                self.groups(member).remove(&group);
            }
            Action::Configure {
                leader,
                group,
                step,
                expected,
                ..
            } => {
                let present = self.groups(leader)[&group].config.clone();
                assert_eq!(present.index, expected);
                let mut next = present.after(&step, Index(present.index.0 + 1));
                next.outgoing.clear();
                self.reconfigure(group, leader, &next);
            }
            Action::Transfer { leader, group, to } => {
                let config = self.groups(leader)[&group].config.clone();
                self.reconfigure(group, to, &config);
            }
            Action::Create { .. }
            | Action::Command { .. }
            | Action::Reads { .. }
            | Action::ConfirmSealed { .. }
            | Action::StartSequencer { .. } => panic!("nothing but replicas should change: {action:?}"),
        }
    }

    fn loads(&self) -> (usize, usize) {
        let mut loads: BTreeMap<MemberId, usize> = self
            .state
            .members
            .iter()
            .filter(|(_, record)| record.state == MemberState::Active)
            .map(|(id, _)| (*id, 0))
            .collect();
        for shard in self.state.shards.values() {
            for member in &shard.replicas {
                *loads.get_mut(member).unwrap() += 1;
            }
        }
        (*loads.values().min().unwrap(), *loads.values().max().unwrap())
    }

    fn tell(&mut self, what: &str, rounds: usize, least: usize) {
        let total: Duration = self.plans.iter().sum();
        let longest = self.plans.iter().max().unwrap();
        println!(
            "{what}: {rounds} rounds, {} actions, {} replicas moved (at least {least} have to); {} plans, {:?} each, {longest:?} at most; loads {:?}",
            self.actions,
            self.copies,
            self.plans.len(),
            total / u32::try_from(self.plans.len()).unwrap(),
            self.loads(),
        );
        (self.actions, self.copies) = (0, 0);
        self.plans.clear();
    }

    fn check(&self) {
        assert!(self.state.operations.is_empty());
        let sites = self
            .state
            .members
            .iter()
            .map(|(id, record)| (*id, Site::of(record)))
            .collect();
        let placement = Placement::new(sites);
        for (group, shard) in &self.state.shards {
            assert_eq!(shard.replicas.len() as u64, REPLICAS);
            let zones: BTreeSet<&Option<String>> = shard
                .replicas
                .iter()
                .map(|member| &placement.sites()[member].zone)
                .collect();
            assert_eq!(
                zones.len() as u64,
                REPLICAS,
                "shard {group} has two replicas in one zone"
            );
        }
    }
}

#[test]
fn many_members_with_thousands_of_shards_converge_and_move_the_least() {
    converges(false);
}

#[test]
fn many_members_that_report_their_load_move_no_more() {
    converges(true);
}

fn converges(reports_load: bool) {
    let (mut cluster, time) = Cluster::new();
    if reports_load {
        let idle = LoadSample {
            millis: 1_000,
            ..LoadSample::default()
        };
        for member in cluster.state.members.keys() {
            cluster.seen.load.record(*member, Some(idle.clone()), Now(0));
        }
        cluster.seen.load.advance(&cluster.state, cluster.now);
    }
    let (fewest, most) = cluster.loads();
    println!(
        "placing {} shards of {REPLICAS} replicas on {} members from scratch: {time:?}, loads {fewest} to {most}",
        shard_count(),
        member_count()
    );
    assert!(most - fewest <= 2, "{fewest} to {most}");
    let rounds = cluster.settle();
    cluster.tell("at rest", rounds, 0);
    cluster.check();

    // A new member gets its share from the others, and nothing else moves.
    cluster.join(member_count() + 1);
    let rounds = cluster.settle();
    let share = usize::try_from(shard_count() * REPLICAS / (member_count() + 1)).unwrap();
    let moved = cluster.copies;
    cluster.tell("one member more", rounds, share);
    cluster.check();
    assert!(
        (share - 1..=share + 1).contains(&moved),
        "{moved} replicas moved, its share is {share}"
    );

    // A member leaves: its replicas go elsewhere, and nothing else moves.
    let leaver = MemberId(7);
    let held = cluster.state.placed_on(leaver).len();
    let change = cluster.state.set_member_state(leaver, MemberState::Draining).unwrap();
    cluster.state.apply(&change);
    let rounds = cluster.settle();
    let moved = cluster.copies;
    cluster.tell("one member drained", rounds, held);
    assert!(cluster.state.placed_on(leaver).is_empty());
    cluster.state.members.remove(&leaver);
    cluster.seen.members.remove(&leaver);
    cluster.check();
    assert!(
        (held..=held + held / 10).contains(&moved),
        "{moved} replicas moved, the leaver held {held}"
    );

    // A member dies: the same, after a while.
    let victim = MemberId(member_count() / 2);
    let held = cluster.state.placed_on(victim).len();
    cluster.now = cluster.now.after(LIMITS.replace_after * 2);
    for (id, view) in &mut cluster.seen.members {
        if *id != victim {
            view.heard = Some(cluster.now);
        }
    }
    for group in cluster.state.placed_on(victim) {
        let replicas = cluster.state.shards[&group].replicas.clone();
        let heir = replicas.iter().copied().find(|member| *member != victim).unwrap();
        let config = cluster.groups(heir)[&group].config.clone();
        if cluster.groups(victim)[&group].role == Role::Leader {
            cluster.reconfigure(group, heir, &config);
        }
    }
    let rounds = cluster.settle();
    let moved = cluster.copies;
    cluster.tell("one member dead", rounds, held);
    assert!(cluster.state.placed_on(victim).is_empty());
    assert!(
        (held..=held + held / 10).contains(&moved),
        "{moved} replicas moved, the victim held {held}"
    );
}
