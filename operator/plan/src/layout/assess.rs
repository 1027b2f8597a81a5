//! Computes a layout's conditions and shard table from the shard map that the meta group's leader reports.

use std::collections::{BTreeMap, BTreeSet};

use crate::Reason;
use althing_admin::conditions::{Conditions, KeyspaceCondition};
use althing_admin::{
    KeyspaceState, KeyspaceStatus, LayoutStatus, MemberState, OperationKind, OperationStatus, RevisionSource, ShardInfo,
};
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{KeyspaceSummary, LayoutOperation, ShardLayoutStatus, ShardState, SuggestedSplit, ValidatedLayout};

use super::ownership::LayoutClaim;
use super::{LayoutObserved, LayoutPlan, ObservedMap, Obstacle, keyspace};
use crate::cluster::space::{forecast, within_hours};
use crate::cluster::view::{CAUGHT_UP_LAG, coarse_lag};
use crate::{ConditionKind, ConditionState, ConditionStatus};

/// The state of a layout.
#[derive(Clone, PartialEq, Debug)]
pub struct LayoutAssessment {
    /// Ready, Progressing, Degraded.
    pub conditions: Vec<ConditionState>,
    /// The keyspace; `None` if the leader did not answer: the status then keeps the last values, with [`unheard`]
    /// shards.
    pub table: Option<Table>,
}

impl LayoutAssessment {
    /// Whether the condition `Ready` holds.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.any(|one| (one.kind, one.status) == (ConditionKind::Ready, ConditionStatus::True))
    }
}

/// The state of a keyspace.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Table {
    /// The number of shards.
    pub current_shards: u32,
    /// Where revisions come from; `None` if there is no keyspace.
    pub revisions: Option<&'static str>,
    /// Bytes of all shards. Sizes are exact here, and the status rounds them.
    pub bytes: Option<i64>,
    /// Bytes of the history that it retains; `None` if it retains none.
    pub retained_bytes: Option<i64>,
    /// Shards in the order of their ranges, at most [`ShardLayoutStatus::MAX_SHARDS`].
    pub shards: Vec<ShardState>,
    /// The number of shards that the list leaves out.
    pub not_listed: u32,
    /// Operations, at most [`ShardLayoutStatus::MAX_OPERATIONS`].
    pub operations: Vec<LayoutOperation>,
    /// Where busy shards could be split, at most [`ShardLayoutStatus::MAX_SUGGESTED`].
    pub suggested_splits: Vec<SuggestedSplit>,
}

/// Judges the observed state. `refused` is a member's refusal of a step of the plan.
#[must_use]
pub fn assess(
    desired: &ValidatedLayout,
    observed: &LayoutObserved,
    plan: &LayoutPlan,
    refused: Option<&Obstacle>,
) -> LayoutAssessment {
    let layout = match &observed.layout {
        ObservedMap::Layout(layout) => Some(layout),
        ObservedMap::NoLeader => None,
    };
    let present = layout.and_then(|layout| keyspace(desired, layout));
    // A paused layout's keyspace goes on, so it is judged by its state.
    let obstacle = plan.obstacle.as_ref().or(refused);
    let mut conditions = match obstacle {
        Some(obstacle) if obstacle.reason == Reason::Hibernating => hibernating(&obstacle.message),
        Some(obstacle) if obstacle.reason == Reason::HomeElsewhere && !obstacle.stuck => standby(&obstacle.message),
        Some(obstacle) if obstacle.reason != Reason::Paused => hindered(obstacle),
        Some(_) | None => match (layout, present) {
            (Some(layout), Some(present)) => {
                let held = &observed.tenant.conditions;
                judged(desired, layout, present, held, observed.told_hours)
            }
            (Some(_), None) => waiting(Reason::Creating, format!("keyspace {} is asked for", desired.keyspace)),
            (None, _) => waiting(Reason::NoLeader, "the meta group's leader does not answer".to_owned()),
        },
    };
    if let Some(pause) = obstacle.filter(|obstacle| obstacle.reason == Reason::Paused) {
        // The scheduler's operations go on.
        let is_idle = |state: &&mut ConditionState| {
            (state.kind, state.status) == (ConditionKind::Progressing, ConditionStatus::False)
        };
        if let Some(progressing) = conditions.iter_mut().find(is_idle) {
            progressing.reason = Reason::Paused;
            progressing.message.clone_from(&pause.message);
        }
    }
    // The shards belong to the other layout.
    let foreign = obstacle.is_some_and(|obstacle| {
        [Reason::KeyspaceTaken, Reason::ClusterNotFound, Reason::TenantDiffers].contains(&obstacle.reason)
    });
    LayoutAssessment {
        conditions,
        table: if foreign {
            Some(Table::default())
        } else {
            layout.map(|layout| present.map_or_else(Table::default, |present| table(layout, present)))
        },
    }
}

fn conditions(states: [(ConditionKind, ConditionStatus, Reason, String); 3]) -> Vec<ConditionState> {
    states
        .into_iter()
        .map(|(kind, status, reason, message)| ConditionState {
            kind,
            status,
            reason,
            message,
        })
        .collect()
}

fn hindered(obstacle: &Obstacle) -> Vec<ConditionState> {
    let (progressing, degraded) = if obstacle.stuck {
        (ConditionStatus::False, ConditionStatus::True)
    } else {
        (ConditionStatus::True, ConditionStatus::False)
    };
    let (reason, message) = (obstacle.reason, &obstacle.message);
    conditions([
        (ConditionKind::Ready, ConditionStatus::False, reason, message.clone()),
        (ConditionKind::Progressing, progressing, reason, message.clone()),
        (ConditionKind::Degraded, degraded, reason, message.clone()),
    ])
}

/// The same as for the cluster itself: nothing runs, as declared.
fn hibernating(message: &str) -> Vec<ConditionState> {
    let state = |kind, status| (kind, status, Reason::Hibernating, message.to_owned());
    conditions([
        state(ConditionKind::Ready, ConditionStatus::True),
        state(ConditionKind::Progressing, ConditionStatus::False),
        state(ConditionKind::Degraded, ConditionStatus::False),
    ])
}

/// It serves nobody, and nothing is wrong or under way.
fn standby(message: &str) -> Vec<ConditionState> {
    let kinds = [
        ConditionKind::Ready,
        ConditionKind::Progressing,
        ConditionKind::Degraded,
    ];
    conditions(kinds.map(|kind| (kind, ConditionStatus::False, Reason::HomeElsewhere, message.to_owned())))
}

fn waiting(reason: Reason, message: String) -> Vec<ConditionState> {
    hindered(&Obstacle {
        reason,
        message,
        stuck: false,
    })
}

fn judged(
    desired: &ValidatedLayout,
    layout: &LayoutStatus,
    present: &KeyspaceStatus,
    held: &[KeyspaceCondition],
    told_hours: Option<u64>,
) -> Vec<ConditionState> {
    use ConditionStatus::{False, True};
    let operations: Vec<&OperationStatus> = of(layout, present).collect();
    let under_way = progress(present, &operations);
    let mut groups = present.shards.iter().chain(&present.sequencer);
    let leaderless = groups.find(|shard| leaderless(shard) || moves_without_leader(shard, &operations));
    let shards = |number: u32| format!("{number} shard{}", if number == 1 { "" } else { "s" });
    let full_in = present.full_in_seconds;
    let full_in = full_in.and_then(|seconds| within_hours(seconds, told_hours));
    let full_in = full_in.map(|hours| format!("; its quota is used up {}", forecast(hours)));
    let serves = format!(
        "keyspace {} serves from {}{}",
        present.name,
        shards(present.current_shards),
        full_in.unwrap_or_default()
    );
    let wanted = present
        .current_shards
        .min(desired.max_shards.unwrap_or(desired.shards))
        .max(desired.shards);
    // Between its bounds, a keyspace is as declared while the scheduler splits and merges.
    let autoscales = desired.max_shards.is_some() && present.current_shards == wanted;
    let reshaping = operations
        .iter()
        .find(|operation| reshapes(operation.kind) && !autoscales);
    let too_few_members = too_few_members(desired, layout);
    let ready = match (present.state, leaderless, reshaping) {
        (KeyspaceState::Dropping, _, _) => (
            False,
            Reason::Dropping,
            format!("keyspace {} is being dropped", present.name),
        ),
        (KeyspaceState::Creating, _, _) => (
            False,
            Reason::Creating,
            format!("the first shard of keyspace {} is being made", present.name),
        ),
        (KeyspaceState::Active, _, _) if held.contains(&KeyspaceCondition::Suspended) => (
            False,
            Reason::Suspended,
            format!(
                "keyspace {} cannot apply an entry, and refuses its clients; follow the runbook AlthingShardSuspended",
                present.name
            ),
        ),
        (KeyspaceState::Active, _, _) if present.loading => (
            False,
            Reason::Loading,
            format!(
                "keyspace {} is being restored or imported, and refuses its clients until that has ended",
                present.name
            ),
        ),
        (KeyspaceState::Active, Some(shard), _) => (
            False,
            Reason::NoLeader,
            if present.sequencer.as_ref() == Some(shard) {
                format!("the sequencer (shard {}) has no leader", shard.id)
            } else {
                format!("shard {} {} has no leader", shard.id, range(shard))
            },
        ),
        (KeyspaceState::Active, None, _) if held.contains(&KeyspaceCondition::Frozen) => (
            False,
            Reason::Frozen,
            format!(
                "keyspace {0} is frozen for a rollback or a move, and refuses writes; if neither runs, send DELETE /v1/keyspaces/{0}/freeze to the admin port of the meta group's leader, which other members name",
                present.name
            ),
        ),
        (KeyspaceState::Active, None, _) if present.full => (False, Reason::QuotaExceeded, refusal(present, held)),
        (KeyspaceState::Active, None, Some(operation)) => (
            False,
            doing(operation.kind),
            format!("{} of {}; {under_way}", present.current_shards, shards(wanted)),
        ),
        (KeyspaceState::Active, None, None) if present.current_shards != wanted => (
            False,
            Reason::Resharding,
            if present.message.is_empty() {
                format!("{} of {}", present.current_shards, shards(wanted))
            } else {
                format!("{} of {}: {}", present.current_shards, shards(wanted), present.message)
            },
        ),
        (KeyspaceState::Active, None, None) => match too_few_members {
            Some(message) => (False, Reason::TooFewMembers, message),
            // A shard serves while its replicas move. `Progressing` says what they wait for.
            None if !present.message.is_empty() && operations.is_empty() => {
                (False, Reason::NotAsDeclared, present.message.clone())
            }
            None => (True, Reason::AsDeclared, serves.clone()),
        },
    };
    let is_moving = reshaping.is_none() && !present.full;
    let progressing = match operations.first() {
        Some(operation) if is_moving && !present.message.is_empty() => {
            (True, doing(operation.kind), format!("{under_way}; {}", present.message))
        }
        Some(operation) => (True, doing(operation.kind), under_way),
        None if ready.1 == Reason::Suspended => ready.clone(),
        None if ready.0 == False => (if present.full { False } else { True }, ready.1, ready.2.clone()),
        None => (False, Reason::AsDeclared, "nothing is left to do".to_owned()),
    };
    // A new shard may not have reported its voters yet. If no member can report them, the cluster's own conditions say
    // so.
    let headless = leaderless.filter(|shard| !shard.voters.is_empty());
    let degraded = match headless {
        Some(_) if present.state == KeyspaceState::Active => (True, ready.1, ready.2.clone()),
        None if ready.1 == Reason::Suspended => (True, ready.1, ready.2.clone()),
        None if present.full => (True, Reason::QuotaExceeded, refusal(present, held)),
        Some(_) | None => (
            False,
            Reason::NoDamage,
            "every shard that was heard of has a leader".to_owned(),
        ),
    };
    conditions([
        (ConditionKind::Ready, ready.0, ready.1, ready.2),
        (ConditionKind::Progressing, progressing.0, progressing.1, progressing.2),
        (ConditionKind::Degraded, degraded.0, degraded.1, degraded.2),
    ])
}

/// Why no shard can have the declared number of replicas, with the next step. A member holds at most one of each shard.
fn too_few_members(desired: &ValidatedLayout, layout: &LayoutStatus) -> Option<String> {
    let wanted = desired.replicas?;
    let stays = |state: MemberState| match state {
        MemberState::Active => true,
        MemberState::Draining => false,
    };
    let members = layout.members.iter().filter(|member| stays(member.state)).count();
    let members = u32::try_from(members).unwrap_or(u32::MAX);
    (members < wanted).then(|| {
        format!(
            "spec.replicas is {wanted}, and RaftCluster {} has {members} member{}; raise its spec.members, or lower spec.replicas",
            desired.cluster,
            if members == 1 { "" } else { "s" }
        )
    })
}

/// Why a full keyspace refuses puts, with the next step. It does not name the bytes that the keyspace holds: they change all the
/// time, and each change of a status is a write to the API server.
fn refusal(present: &KeyspaceStatus, held: &[KeyspaceCondition]) -> String {
    if held.contains(&KeyspaceCondition::OverShare) {
        return format!("keyspace {} refuses puts: {}", present.name, present.message);
    }
    format!(
        "keyspace {} refuses puts: its quota of {} MiB is used up; delete keys and compact, or raise spec.quota",
        present.name,
        present.quota_bytes.unwrap_or_default().div_ceil(1 << 20)
    )
}

/// Operations of this keyspace, oldest first.
fn of<'a>(layout: &'a LayoutStatus, present: &KeyspaceStatus) -> impl Iterator<Item = &'a OperationStatus> {
    let name = present.name.clone();
    layout
        .operations
        .iter()
        .filter(move |operation| operation.keyspace == name)
}

/// Whether the operation changes the number of shards. A move does not, and the shard serves meanwhile.
fn reshapes(kind: OperationKind) -> bool {
    match kind {
        OperationKind::Split
        | OperationKind::Merge
        | OperationKind::Create
        | OperationKind::Sequence
        | OperationKind::Drop => true,
        OperationKind::Move => false,
    }
}

fn doing(kind: OperationKind) -> Reason {
    match kind {
        OperationKind::Split => Reason::Splitting,
        OperationKind::Merge => Reason::Merging,
        OperationKind::Move => Reason::Moving,
        OperationKind::Create => Reason::Creating,
        OperationKind::Sequence => Reason::Sequencing,
        OperationKind::Drop => Reason::Dropping,
    }
}

/// "Split of shard 1 (Cut): the desired number of shards is 8; and 2 more".
fn progress(present: &KeyspaceStatus, operations: &[&OperationStatus]) -> String {
    let Some((first, rest)) = operations.split_first() else {
        return String::new();
    };
    let about = match first.shards.as_slice() {
        [] => format!("keyspace {}", present.name),
        [shard, ..] => format!("shard {shard}"),
    };
    let more = match rest.len() {
        0 => String::new(),
        more => format!("; and {more} more"),
    };
    format!(
        "{} of {about} ({}): {}{more}",
        first.kind.word(),
        first.phase,
        first.reason
    )
}

/// A shard without a leader. A shard that is being created has none yet, and a hibernating one may have forgotten it.
fn leaderless(shard: &ShardInfo) -> bool {
    shard.leader.is_none() && !shard.hibernating && shard.operation.is_none()
}

/// The repair of a shard that has lost its quorum is a move that cannot end.
fn moves_without_leader(shard: &ShardInfo, operations: &[&OperationStatus]) -> bool {
    /// A younger move may just be transferring the leadership.
    const GRACE_SECONDS: u64 = 10;
    let is_old_move = |operation: &&OperationStatus| {
        Some(operation.id) == shard.operation
            && operation.kind == OperationKind::Move
            && operation.since_seconds >= GRACE_SECONDS
    };
    shard.leader.is_none() && !shard.hibernating && operations.iter().any(is_old_move)
}

fn table(layout: &LayoutStatus, present: &KeyspaceStatus) -> Table {
    let names: BTreeMap<&str, &str> = layout
        .members
        .iter()
        .map(|member| (member.id.as_str(), member.name.as_str()))
        .collect();
    let kinds: BTreeMap<u64, OperationKind> = layout
        .operations
        .iter()
        .map(|operation| (operation.id, operation.kind))
        .collect();
    let mut rows: Vec<(usize, ShardState)> = present
        .shards
        .iter()
        .map(|shard| row(shard, &names, &kinds))
        .enumerate()
        .collect();
    let all = rows.len();
    rows.sort_by_key(|(order, row)| (row.state == SERVING, *order));
    rows.truncate(ShardLayoutStatus::MAX_SHARDS);
    rows.sort_by_key(|(order, _)| *order);
    let bytes: u64 = present.shards.iter().map(|shard| shard.bytes).sum();
    Table {
        current_shards: present.current_shards,
        revisions: Some(match present.source {
            RevisionSource::Dense => "Dense",
            RevisionSource::Sequenced => "Sequenced",
        }),
        bytes: Some(number(bytes)),
        retained_bytes: present.retention.map(|retention| number(retention.bytes)),
        not_listed: u32::try_from(all - rows.len()).unwrap_or(u32::MAX),
        shards: rows.into_iter().map(|(_, row)| row).collect(),
        operations: of(layout, present)
            .take(ShardLayoutStatus::MAX_OPERATIONS)
            .map(|operation| LayoutOperation {
                id: number(operation.id),
                kind: operation.kind.word().to_owned(),
                shards: operation.shards.iter().copied().map(number).collect(),
                phase: operation.phase.clone(),
                reason: operation.reason.clone(),
            })
            .collect(),
        suggested_splits: layout
            .suggested_splits
            .iter()
            .filter(|split| split.keyspace == present.name)
            .take(ShardLayoutStatus::MAX_SUGGESTED)
            .map(|split| SuggestedSplit {
                key: split.key.clone(),
                reason: split.reason.clone(),
            })
            .collect(),
    }
}

/// Every keyspace of the shard map, without the figures that change with each write.
#[must_use]
pub fn keyspaces(layout: &LayoutStatus) -> Vec<KeyspaceSummary> {
    let steady = |shard| ShardState {
        bytes: None,
        lag: None,
        hibernating: false,
        ..shard
    };
    let summary = |present: &KeyspaceStatus| KeyspaceSummary {
        name: present.name.clone(),
        current_shards: i32::try_from(present.current_shards).unwrap_or(i32::MAX),
        shards: table(layout, present).shards.into_iter().map(steady).collect(),
    };
    layout.keyspaces.iter().map(summary).collect()
}

/// The keyspaces that no layout claims, with at most [`ShardLayoutStatus::MAX_SHARDS`] shards listed in all. The default
/// keyspace with one shard needs no layout.
#[must_use]
pub fn undeclared(keyspaces: &[KeyspaceSummary], claims: &[LayoutClaim]) -> Vec<KeyspaceSummary> {
    let claimed: BTreeSet<&String> = claims.iter().map(|claim| &claim.keyspace).collect();
    let mut found: Vec<KeyspaceSummary> = keyspaces
        .iter()
        .filter(|keyspace| keyspace.name != DEFAULT_KEYSPACE || keyspace.current_shards > 1)
        .filter(|keyspace| !claimed.contains(&keyspace.name))
        .cloned()
        .collect();
    let mut room = ShardLayoutStatus::MAX_SHARDS;
    for keyspace in &mut found {
        keyspace.shards.truncate(room);
        room -= keyspace.shards.len();
    }
    found
}

/// Whether each keyspace serves: it is neither frozen nor suspended, and all its groups have a leader, and a majority of members that are up, by their
/// ids. Keyspaces that are being created, loaded or dropped are left out.
#[must_use]
pub fn availability(
    layout: &LayoutStatus,
    listed: &Conditions,
    is_up: impl Fn(&str) -> bool,
) -> BTreeMap<String, bool> {
    let operations: Vec<&OperationStatus> = layout.operations.iter().collect();
    let serves = |shard: &ShardInfo| {
        let members = if shard.voters.is_empty() {
            &shard.replicas
        } else {
            &shard.voters
        };
        let up = members.iter().filter(|id| is_up(id)).count();
        up > members.len() / 2 && !leaderless(shard) && !moves_without_leader(shard, &operations)
    };
    let open = layout
        .keyspaces
        .iter()
        .filter(|one| one.state == KeyspaceState::Active && !one.loading);
    let is_available = |one: &KeyspaceStatus| {
        let held = listed.of_keyspace(&one.name);
        !held.contains(&KeyspaceCondition::Frozen)
            && !held.contains(&KeyspaceCondition::Suspended)
            && one.shards.iter().chain(&one.sequencer).all(serves)
    };
    open.map(|one| (one.name.clone(), is_available(one))).collect()
}

const SERVING: &str = "Serving";

/// The shards of a status whose leader does not answer any more. Ranges, voters and sizes are the last known ones; nothing
/// is known of their leaders.
#[must_use]
pub fn unheard(shards: &[ShardState]) -> Vec<ShardState> {
    let unknown = |shard: &ShardState| ShardState {
        state: "Unknown".to_owned(),
        leader: None,
        lag: None,
        hibernating: false,
        ..shard.clone()
    };
    shards.iter().map(unknown).collect()
}

fn row(shard: &ShardInfo, names: &BTreeMap<&str, &str>, kinds: &BTreeMap<u64, OperationKind>) -> ShardState {
    let name = |id: &String| {
        names
            .get(id.as_str())
            .map_or_else(|| id.clone(), |name| (*name).to_owned())
    };
    let operation = shard.operation.and_then(|operation| kinds.get(&operation));
    let mut voters: Vec<String> = shard.voters.iter().map(name).collect();
    voters.sort_unstable();
    ShardState {
        id: number(shard.id),
        range: range(shard),
        state: match operation {
            Some(kind) => doing(*kind).word(),
            None if leaderless(shard) && shard.voters.is_empty() => "Starting",
            None if leaderless(shard) => Reason::NoLeader.word(),
            None if shard.lag.is_some_and(|lag| lag > CAUGHT_UP_LAG) => "Behind",
            None => SERVING,
        }
        .to_owned(),
        leader: shard.leader.as_ref().map(name),
        voters,
        bytes: Some(number(shard.bytes)),
        lag: shard.lag.map(coarse_lag).map(number),
        hibernating: shard.hibernating,
    }
}

/// The range as `[/a, /m)`, with two dots for the beginning and the end of all keys.
fn range(shard: &ShardInfo) -> String {
    let bound = |text: &str| {
        if text.is_empty() {
            "..".to_owned()
        } else {
            text.to_owned()
        }
    };
    format!("[{}, {})", bound(&shard.start), bound(&shard.end))
}

fn number(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
