//! The load and the bytes of all members, as they will be when the operations under way have ended.

use crate::load::{LOAD_UNIT, LoadWindow};
use crate::map::ShardRecord;
use crate::placement::{PlacementChange, ReplicaCost, ReplicaSet, ResourceUsage};
use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::partition::Span;
use std::collections::{BTreeMap, BTreeSet};

/// Load and bytes above the mean for which nothing moves, however small the mean is.
const LOAD_SLACK: u64 = 50 * LOAD_UNIT;
const BYTES_SLACK: u64 = 64 << 20;
/// A sequencer's leader counts for one part in so many of the load that its keyspace puts on a mean member. This is an
/// estimate: concurrent requests share their calls to it.
const SEQUENCER_PARTS: u64 = 8;

/// The usage of the members that could get a replica, with the changes of the plan so far.
pub(super) struct ClusterUsage {
    pub(super) members: BTreeSet<MemberId>,
    pub(super) groups: BTreeMap<GroupId, ReplicaSet>,
    /// The load to expect.
    pub(super) load: ResourceUsage,
    /// The load in the window before the last one.
    pub(super) earlier_load: ResourceUsage,
    pub(super) bytes: ResourceUsage,
    /// Groups that this plan balances.
    pub(super) changed: BTreeSet<GroupId>,
    pub(super) transfers_left: usize,
}

impl ClusterUsage {
    /// `None` while the load is not known.
    pub(super) fn of(builder: &PlanBuilder<'_>) -> Option<Self> {
        let (shards, view) = (&builder.state.shards, &builder.view);
        let expected = view.load().expected()?;
        let sites = builder.placement.sites().iter();
        let members: BTreeSet<MemberId> = sites
            .filter(|(_, site)| site.active && site.reachable)
            .map(|(member, _)| *member)
            .collect();
        let replicas = |(group, shard): (&GroupId, &ShardRecord)| {
            let present = ReplicaSet {
                members: shard.replicas.iter().copied().collect(),
                leader: view.leader(*group).map(|leader| leader.member),
            };
            let moved = builder.targets.get(group).map(|to| present.moved_to(to.clone()));
            (*group, moved.unwrap_or(present))
        };
        let groups = shards.iter().map(replicas).collect();
        let load = |window: &LoadWindow| {
            ResourceUsage::new(&members, &groups, LOAD_SLACK, |group, replicas| {
                load_cost(
                    window,
                    &shards[&group],
                    replicas.members.len() as u64,
                    members.len() as u64,
                )
            })
        };
        let bytes = ResourceUsage::new(&members, &groups, BYTES_SLACK, |group, _| {
            let reports = shards[&group]
                .replicas
                .iter()
                .filter_map(|member| view.replica(*member, group));
            let newest = reports.max_by_key(|report| report.applied.index);
            let bytes = newest.map_or(0, |report| report.bytes + report.retained_bytes);
            ReplicaCost {
                leader: bytes,
                follower: bytes,
            }
        });
        Some(Self {
            load: load(expected),
            earlier_load: load(
                view.load()
                    .windows()
                    .map_or(&LoadWindow::default(), |[_, earlier]| earlier),
            ),
            bytes,
            members,
            groups,
            changed: BTreeSet::new(),
            transfers_left: builder.limits.transfers,
        })
    }

    pub(super) fn replica_move(&self, group: GroupId, from: MemberId, to: MemberId) -> PlacementChange {
        let before = self.groups[&group].clone();
        let after = before.replaced(from, to);
        PlacementChange {
            group,
            from,
            before,
            after,
        }
    }

    pub(super) fn transfer(&self, group: GroupId, from: MemberId, to: MemberId) -> PlacementChange {
        let before = self.groups[&group].clone();
        let after = before.led_by(to);
        PlacementChange {
            group,
            from,
            before,
            after,
        }
    }

    /// Whether a change that evens out counts keeps load and bytes in balance.
    pub(super) fn tolerates(&self, change: &PlacementChange) -> bool {
        self.load_tolerates(change) && self.bytes.tolerates(change)
    }

    pub(super) fn load_tolerates(&self, change: &PlacementChange) -> bool {
        self.load.tolerates(change) && self.earlier_load.tolerates(change)
    }

    pub(super) fn apply(&mut self, change: PlacementChange) {
        for usage in [&mut self.load, &mut self.earlier_load, &mut self.bytes] {
            usage.apply(&change);
        }
        self.changed.insert(change.group);
        self.groups.insert(change.group, change.after);
    }
}

/// Every replica applies a write, and the leader also replicates it. A follower answers the reads of its own clients,
/// and the leader the rest.
fn load_cost(window: &LoadWindow, shard: &ShardRecord, replicas: u64, members: u64) -> ReplicaCost {
    let members = members.max(replicas).max(1);
    if shard.sequencer {
        let leader = window.rate(shard.keyspace, &Span::default()).load() / members / SEQUENCER_PARTS;
        return ReplicaCost { leader, follower: 0 };
    }
    let rate = window.rate(shard.keyspace, &shard.span);
    let local_reads = rate.reads / members;
    ReplicaCost {
        leader: 2 * rate.writes + rate.reads - local_reads * replicas.saturating_sub(1),
        follower: rate.writes + local_reads,
    }
}
