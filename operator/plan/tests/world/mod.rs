//! A model cluster that carries out steps as an executor, Kubernetes and Raft would, and asserts what must never happen.

mod claims;
mod declarations;
mod evictions;
mod pods;
mod shards;
mod trouble;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use althing_plan::model::{
    Consensus, Desired, Group, MemberId, Observed, Ordinal, Plan, Slot, Step, Trial, UnreachableCause,
};
use althing_plan::{ConditionState, EnlargedVolumes, explain, plan};
use expect_test::Expect;

pub(crate) use claims::{Claim, DECLARED_SIZE, MISSING_CLASS};
pub(crate) use declarations::{MISSING_IMAGE, NO_NODE, WITH_LIMITS, is_mistake};
pub(crate) use pods::Pod;
pub(crate) use shards::Shards;
use shards::group;
pub(crate) use trouble::Refusal;
use trouble::{OBSERVED_EVERY, Trouble, subject};

/// Compares what the planner says in so many turns.
pub(crate) fn told(world: &mut World, turns: usize, expected: Expect) {
    expected.assert_eq(&world.story(turns));
}

/// A line for each condition.
pub(crate) fn lines(conditions: &[ConditionState]) -> String {
    let line = |one: &ConditionState| {
        let (kind, status) = (one.kind.word(), one.status.word());
        format!("{kind} {status} {}: {}\n", one.reason, one.message)
    };
    conditions.iter().map(line).collect()
}

/// How long a node may be away before its member is replaced.
const PATIENCE: Duration = Duration::from_secs(900);

/// The content of a volume.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) member: MemberId,
    pub(crate) cluster: Option<String>,
    pub(crate) terminating: bool,
    pub(crate) lost: bool,
    /// With `lost`: the volume exists, but no member can start from it.
    pub(crate) unusable: bool,
    /// The volume is full, so its member refuses writes.
    pub(crate) full: bool,
    /// The volume will be full within so many hours.
    pub(crate) full_within_hours: Option<u64>,
    /// How long the volume's node has not answered; `None` if it answers.
    pub(crate) away: Option<Duration>,
    /// It was created for a member beyond the declared number.
    pub(crate) stand_in: bool,
    pub(crate) claim: Claim,
}

/// The configuration of the members' Raft group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Config {
    pub(crate) index: u64,
    /// All that were promoted.
    pub(crate) voters: BTreeSet<MemberId>,
    /// Those of them whose vote the scheduler has taken back.
    pub(crate) non_voters: BTreeSet<MemberId>,
    pub(crate) learners: BTreeSet<MemberId>,
    pub(crate) names: BTreeMap<MemberId, String>,
    pub(crate) leader: Option<MemberId>,
}

#[derive(Clone, Debug)]
pub(crate) struct World {
    pub(crate) desired: Desired,
    pub(crate) disks: BTreeMap<Ordinal, Disk>,
    pub(crate) pods: BTreeMap<Ordinal, Pod>,
    pub(crate) config: Option<Config>,
    /// How long ago the last observation was: so much longer are nodes away at the next one.
    pub(crate) since_observed: Duration,
    pub(crate) status_cluster: Option<String>,
    pub(crate) status_bootstrapped: bool,
    pub(crate) retained: BTreeSet<Ordinal>,
    /// Members that lag, and for how many more observations.
    pub(crate) behind: BTreeMap<MemberId, u32>,
    /// How many observations a new learner lags.
    pub(crate) lag_rounds: u32,
    /// The replicas of each member; `None` if the members have only one group.
    pub(crate) shards: Option<Shards>,
    pub(crate) bootstraps: u32,
    pub(crate) trouble: Trouble,
    /// The declaration that a member has served with last.
    served: Option<String>,
    /// The member that tries a new one.
    trial: Option<Trial>,
    /// The hours within which a volume is full, as the status tells them.
    pub(crate) told_hours: Option<u64>,
    /// `spec.storage.storageClassName`.
    pub(crate) class: &'static str,
    /// What the operator remembers of the volumes' sizes, and what it has seen.
    enlarged: EnlargedVolumes,
    seen_sizes: BTreeMap<Ordinal, u64>,
    ids: u32,
}

impl World {
    pub(crate) fn new(members: u32) -> Self {
        Self {
            desired: Desired {
                standby: None,
                name: "x".into(),
                members,
                paused: false,
                deleting: false,
                workload_hash: "h1".into(),
                served_hash: None,
                version: "0.1.0".into(),
                keep_volumes: false,
                replace_lost_after: Some(PATIENCE),
                held: Vec::new(),
            },
            disks: BTreeMap::new(),
            pods: BTreeMap::new(),
            config: None,
            since_observed: OBSERVED_EVERY,
            status_cluster: None,
            status_bootstrapped: false,
            retained: BTreeSet::new(),
            behind: BTreeMap::new(),
            lag_rounds: 0,
            shards: None,
            bootstraps: 0,
            trouble: Trouble::default(),
            served: None,
            trial: None,
            told_hours: None,
            class: "standard",
            enlarged: EnlargedVolumes::default(),
            seen_sizes: BTreeMap::new(),
            ids: 0,
        }
    }

    /// Creates a settled cluster with this many shards and replicas.
    pub(crate) fn sharded(members: u32, shards: usize, replicas: usize) -> Self {
        let mut world = Self::new(members);
        world.shards = Some(Shards::new(shards, replicas));
        world.settle();
        world.conducted();
        world
    }

    /// Places the replicas of a shard on these members.
    pub(crate) fn hold(&mut self, shard: u64, ordinals: &[u32]) {
        let voters = ordinals.iter().map(|ordinal| self.member(*ordinal)).collect();
        let shards = self.shards.as_mut().expect("a world of shards");
        shards.voters.insert(shard, voters);
    }

    /// Lets time pass until the scheduler has placed every replica.
    pub(crate) fn conducted(&mut self) {
        for _ in 0..600 {
            let before = self.shards.as_ref().map(|shards| shards.voters.clone());
            self.observe();
            if before == self.shards.as_ref().map(|shards| shards.voters.clone()) {
                return;
            }
        }
        panic!("the replicas do not settle: {:?}", self.shards);
    }

    /// Creates a settled cluster with this many members.
    pub(crate) fn settled(members: u32) -> Self {
        let mut world = Self::new(members);
        world.settle();
        world
    }

    pub(crate) fn runs(&self, ordinal: Ordinal) -> bool {
        self.pods.get(&ordinal).is_some_and(Pod::started)
            && self
                .disks
                .get(&ordinal)
                .is_some_and(|disk| !disk.lost && disk.away.is_none() && disk.claim.is_bound())
    }

    /// Members that answer.
    pub(crate) fn alive(&self) -> BTreeSet<MemberId> {
        self.disks
            .iter()
            .filter(|(ordinal, _)| self.runs(**ordinal))
            .map(|(_, disk)| disk.member.clone())
            .collect()
    }

    fn active_voters(&self, config: &Config) -> usize {
        let alive = self.alive();
        config.voters.iter().filter(|voter| alive.contains(*voter)).count()
    }

    fn has_quorum(&self, config: &Config) -> bool {
        let voting = config.voting();
        voting.intersection(&self.alive()).count() > voting.len() / 2
    }

    /// Elects a leader, lets learners catch up, tells members their cluster id, and finishes deletions.
    fn pass_time(&mut self) {
        self.nodes_stay_away();
        self.remember_sizes();
        // The operator takes the mark off volumes that are declared now.
        for (ordinal, disk) in &mut self.disks {
            disk.stand_in &= ordinal.0 >= self.desired.members;
        }
        let gone: Vec<Ordinal> = self
            .disks
            .iter()
            .filter(|(o, disk)| disk.terminating && !self.pods.contains_key(o))
            .map(|(o, _)| *o)
            .collect();
        for ordinal in gone {
            self.disks.remove(&ordinal);
        }
        let alive = self.alive();
        let Some(mut config) = self.config.take() else {
            return;
        };
        if self.has_quorum(&config) {
            if config
                .leader
                .as_ref()
                .is_none_or(|leader| !alive.contains(leader) || !config.voters.contains(leader))
            {
                let mut heirs: Vec<&MemberId> = config.voters.intersection(&alive).collect();
                heirs.retain(|heir| !config.non_voters.contains(*heir));
                heirs.sort_by_key(|heir| self.behind.contains_key(*heir));
                config.leader = heirs.first().map(|heir| (*heir).clone());
            }
            if let Some(leader) = &config.leader {
                // Whatever it lacks is not committed.
                self.behind.remove(leader);
            }
            for (ordinal, disk) in &mut self.disks {
                let runs = self.pods.get(ordinal).is_some_and(Pod::started) && disk.away.is_none();
                if runs && (config.voters.contains(&disk.member) || config.learners.contains(&disk.member)) {
                    disk.cluster.clone_from(&self.status_cluster);
                }
            }
            self.behind.retain(|member, rounds| {
                if alive.contains(member) {
                    *rounds = rounds.saturating_sub(1);
                }
                *rounds > 0
            });
            self.move_votes(&mut config, &alive);
            if let Some(shards) = &mut self.shards {
                shards.conduct(&config.voters, &alive);
            }
        } else {
            config.leader = None;
        }
        self.config = Some(config);
    }

    pub(crate) fn observe(&mut self) -> Observed {
        self.pass_time();
        let alive = self.alive();
        let consensus = self.config.as_ref().and_then(|config| {
            let leader = config.leader.clone()?;
            let all: BTreeSet<MemberId> = config.voters.union(&config.learners).cloned().collect();
            Some(Consensus {
                group: 0,
                leader,
                config_index: config.index,
                voters: config.voting(),
                learners: config.learners.clone(),
                names: config.names.clone(),
                active: all.intersection(&alive).cloned().collect(),
                caught_up: all
                    .intersection(&alive)
                    .filter(|id| !self.behind.contains_key(*id))
                    .cloned()
                    .collect(),
                lag: all
                    .iter()
                    .map(|id| (id.clone(), u64::from(*self.behind.get(id).unwrap_or(&0))))
                    .collect(),
            })
        });
        let ordinals: BTreeSet<Ordinal> = self.disks.keys().chain(self.pods.keys()).copied().collect();
        let slots: BTreeMap<Ordinal, Slot> = ordinals
            .into_iter()
            .map(|ordinal| (ordinal, self.slot(ordinal, consensus.as_ref())))
            .collect();
        self.tell_served(&slots);
        Observed {
            cluster_id: self.status_cluster.clone(),
            bootstrapped: self.status_bootstrapped,
            trial: self.trial.clone(),
            slots,
            retained: self.retained.clone(),
            writes_refused: None,
            told_hours: self.told_hours,
            consensus,
            groups: self.groups(&alive),
            places: match (&self.shards, &self.config) {
                (Some(shards), Some(config)) if config.leader.is_some() => Some(shards.places(config.names.keys())),
                (Some(_) | None, Some(_) | None) => None,
            },
            ..Observed::default()
        }
    }

    /// Observes as the operator does: only the shard map tells of silent groups, and pods are tried in a dry run.
    pub(crate) fn state(&mut self) -> Observed {
        let mut state = self.observe();
        state.namespace = Some("n".to_owned());
        let (reported, silent) = std::mem::take(&mut state.groups)
            .into_iter()
            .partition(|(id, group)| *id == 0 || !group.active.is_empty());
        state.groups = reported;
        if state.consensus.is_some() {
            state.silent_groups = silent;
        }
        for ordinal in self.pods.keys().copied().filter(|ordinal| self.is_cut_off(*ordinal)) {
            let (name, reason) = ("exporter".to_owned(), "ErrImagePull".to_owned());
            state
                .unreachable
                .insert(ordinal, UnreachableCause::Container { name, reason });
        }
        self.observe_claims(&mut state);
        self.dry_run(&mut state);
        state
    }

    /// The Raft groups, as far as a member that answers has a replica.
    fn groups(&self, alive: &BTreeSet<MemberId>) -> BTreeMap<u64, Group> {
        let shards = self.shards.as_ref();
        let mut groups = shards.map(|shards| shards.groups(alive)).unwrap_or_default();
        if let Some(config) = &self.config
            && config
                .voters
                .union(&config.learners)
                .any(|member| alive.contains(member))
        {
            groups.insert(0, group("the meta group".into(), &config.voting(), alive));
        }
        for group in groups.values_mut() {
            group.caught_up.retain(|member| !self.behind.contains_key(member));
        }
        groups
    }

    /// Executes one step. Returns whether the next one may follow.
    pub(crate) fn apply(&mut self, step: &Step) -> bool {
        match step {
            Step::RecordClusterId => {
                assert!(self.status_cluster.is_none(), "a cluster id is recorded once");
                self.status_cluster = Some("c1".into());
            }
            Step::AdoptCluster { cluster_id } => {
                assert!(self.status_cluster.is_none(), "only a cluster without id adopts one");
                self.status_cluster = Some(cluster_id.clone());
                self.status_bootstrapped = true;
            }
            Step::RecordBootstrapped => {
                assert!(self.config.is_some(), "what is recorded is true");
                self.status_bootstrapped = true;
            }
            Step::CreateVolume(ordinal) => {
                if !self.disks.contains_key(ordinal) {
                    self.ids += 1;
                    let member = MemberId(format!("m{}-{}", self.ids, ordinal));
                    let claim = self.new_claim(*ordinal);
                    self.disks.insert(
                        *ordinal,
                        Disk {
                            member,
                            cluster: None,
                            terminating: false,
                            lost: false,
                            unusable: false,
                            full: false,
                            full_within_hours: None,
                            away: None,
                            stand_in: ordinal.0 >= self.desired.members,
                            claim,
                        },
                    );
                    self.retained.remove(ordinal);
                }
            }
            Step::RecordTrial(ordinal) => self.record_trial(*ordinal),
            Step::StartMember(ordinal) => self.start_as_declared(*ordinal),
            Step::RestoreMember(ordinal) => self.restore(*ordinal),
            Step::StopMember(ordinal) => self.stop(*ordinal),
            Step::AbandonMember(ordinal) => self.abandon(*ordinal),
            Step::DeleteVolume(ordinal) => self.delete_volume(*ordinal),
            Step::Bootstrap { ordinal, cluster_id } => return self.bootstrap(*ordinal, cluster_id),
            Step::AddLearner {
                ordinal,
                member,
                expected_config_index,
            } => {
                let Some(config) = self.change(*expected_config_index) else {
                    return false;
                };
                config.names.insert(member.clone(), format!("x-{ordinal}"));
                config.learners.insert(member.clone());
                self.behind.insert(member.clone(), self.lag_rounds);
            }
            Step::Promote {
                member,
                expected_config_index,
            } => {
                assert!(
                    !self.behind.contains_key(member),
                    "a learner that is behind is never promoted"
                );
                let Some(config) = self.change(*expected_config_index) else {
                    return false;
                };
                assert!(
                    config.learners.remove(member) || config.non_voters.remove(member),
                    "no voter is promoted"
                );
                config.voters.insert(member.clone());
                self.assert_quorum(step);
            }
            Step::RemoveMember {
                member,
                expected_config_index,
            } => {
                if self.shards.as_ref().is_some_and(|shards| shards.replicas(member) > 0) {
                    // As the members do: removal would lose replicas.
                    return false;
                }
                assert!(self.may_go(member), "{member} is well and is thrown out");
                let (copy, further) = (self.is_declared_copy(member), self.is_further_copy(member));
                let Some(config) = self.change(*expected_config_index) else {
                    return false;
                };
                assert_ne!(
                    config.leader.as_ref(),
                    Some(member),
                    "leadership is handed over before the leader is removed"
                );
                config.voters.remove(member);
                config.learners.remove(member);
                config.non_voters.remove(member);
                config.names.remove(member);
                assert!(!config.voters.is_empty(), "the last voter is never removed");
                self.behind.remove(member);
                if let Some(shards) = &mut self.shards {
                    shards.draining.remove(member);
                }
                self.assert_quorum(step);
                if copy {
                    self.assert_spared(member);
                }
                if further {
                    self.assert_copies(member);
                }
            }
            Step::Drain { member } => {
                let copy = self.is_declared_copy(member);
                let shards = self.shards.as_mut().expect("only what holds replicas is emptied");
                shards.draining.insert(member.clone());
                if copy {
                    self.assert_places(member);
                }
            }
            Step::Undrain { member } => {
                let shards = self.shards.as_mut().expect("only what holds replicas is emptied");
                shards.draining.remove(member);
            }
            Step::TransferLeader { from, to } => {
                let alive = self.alive();
                let config = self.config.as_mut().expect("a transfer needs a cluster");
                assert!(config.voting().contains(to), "only voters lead");
                if config.leader.as_ref() == Some(from) && alive.contains(to) {
                    config.leader = Some(to.clone());
                }
            }
        }
        true
    }

    fn bootstrap(&mut self, ordinal: Ordinal, cluster_id: &str) -> bool {
        assert!(
            !self.status_bootstrapped,
            "a cluster that is recorded as existing is never bootstrapped"
        );
        assert_eq!(
            self.status_cluster.as_deref(),
            Some(cluster_id),
            "the recorded id is the one that is used"
        );
        if !self.runs(ordinal) {
            return false;
        }
        if self.config.is_none() {
            let disk = self.disks.get_mut(&ordinal).expect("it runs on a volume");
            disk.cluster = Some(cluster_id.to_owned());
            self.config = Some(Config {
                index: 1,
                voters: BTreeSet::from([disk.member.clone()]),
                non_voters: BTreeSet::new(),
                learners: BTreeSet::new(),
                names: BTreeMap::from([(disk.member.clone(), format!("x-{ordinal}"))]),
                leader: Some(disk.member.clone()),
            });
            self.bootstraps += 1;
        }
        assert_eq!(self.bootstraps, 1, "a cluster is bootstrapped once");
        true
    }

    /// A configuration change succeeds if the request names the present configuration, and there is a quorum.
    fn change(&mut self, expected: u64) -> Option<&mut Config> {
        let possible = self
            .config
            .as_ref()
            .is_some_and(|config| config.leader.is_some() && self.has_quorum(config));
        let config = self
            .config
            .as_mut()
            .filter(|config| possible && config.index == expected)?;
        config.index += 1;
        Some(config)
    }

    fn assert_quorum(&self, step: &Step) {
        let config = self.config.as_ref().expect("it was changed");
        assert!(
            self.has_quorum(config),
            "{step:?} leaves {} of {} voters",
            self.active_voters(config),
            config.voters.len()
        );
    }

    /// Plans, and executes at most `limit` steps before a crash.
    pub(crate) fn turn(&mut self, limit: usize) -> Plan {
        let state = self.state();
        let plan = plan(&self.desired, &state);
        if let Some(shards) = self
            .shards
            .as_mut()
            .filter(|_| state.consensus.is_some() && !self.desired.paused)
        {
            shards.evacuating.clone_from(&plan.evacuate);
        }
        let changes = plan
            .steps
            .iter()
            .filter(|planned| {
                matches!(
                    planned.step,
                    Step::AddLearner { .. } | Step::Promote { .. } | Step::RemoveMember { .. }
                )
            })
            .count();
        assert!(changes <= 1, "two changes in one plan: {plan:?}");
        let mut refused = BTreeSet::new();
        for planned in plan.steps.iter().take(limit) {
            assert!(!planned.reason.is_empty(), "every step has a reason");
            let of = subject(&planned.step);
            if let Some(ordinal) = of
                && (refused.contains(&ordinal) || self.refusal(&planned.step).is_some())
            {
                // A refused step skips only the later steps of its member.
                refused.insert(ordinal);
                continue;
            }
            self.apply(&planned.step);
        }
        plan
    }

    /// Plans and executes until nothing is left to do. Returns the explanations of all plans.
    pub(crate) fn settle(&mut self) -> Vec<String> {
        let mut story = Vec::new();
        for _ in 0..600.max(4 * self.disks.len().max(self.desired.members as usize)) {
            let state = self.state();
            let told = explain(&self.desired, &state, &plan(&self.desired, &state));
            let plan = self.turn(usize::MAX);
            story.extend(told);
            if plan.done {
                return story;
            }
        }
        panic!(
            "the cluster does not settle: {:?}; the last turns: {:#?}",
            self.shards,
            &story[story.len().saturating_sub(12)..]
        );
    }

    /// The explanations of `turns` plans.
    pub(crate) fn story(&mut self, turns: usize) -> String {
        let mut text = String::new();
        for turn in 1..=turns {
            let state = self.state();
            let told = explain(&self.desired, &state, &plan(&self.desired, &state));
            self.turn(usize::MAX);
            text.push_str(&format!("turn {turn}\n"));
            for line in told {
                text.push_str(&format!("  {line}\n"));
            }
        }
        text
    }

    pub(crate) fn member(&self, ordinal: u32) -> MemberId {
        self.disks[&Ordinal(ordinal)].member.clone()
    }

    pub(crate) fn voters(&self) -> Vec<String> {
        let config = self.config.as_ref().expect("a cluster");
        let mut names: Vec<String> = config.voters.iter().map(|id| config.names[id].clone()).collect();
        names.sort_by_key(|name| (name.len(), name.clone()));
        names
    }
}
