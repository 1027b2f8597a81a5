//! Writes what was judged into the status of a resource, for every executor. Pure: the time is a parameter.

use althing_crds::{MemberStatus, RaftClusterStatus, ShardLayoutStatus, ShardState};
use bytesize::ByteSize;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::layout::{LayoutAssessment, unheard};
use crate::{Assessment, ConditionState, MemberRow, Reason, Role};

/// The longest message of a condition (metav1.Condition).
const MAX_MESSAGE: usize = 32768;

/// Converts a number; one that is too large becomes the largest.
fn clamp<T, U: TryFrom<T>>(value: T, most: U) -> U {
    U::try_from(value).unwrap_or(most)
}

/// Creates conditions. The time of the last transition changes only with the status.
#[must_use]
pub fn conditions(old: &[Condition], states: &[ConditionState], generation: Option<i64>, now: &Time) -> Vec<Condition> {
    states
        .iter()
        .map(|state| {
            let (kind, status) = (state.kind.word(), state.status.word());
            let mut same = old.iter().filter(|other| other.type_ == kind && other.status == status);
            let since = same.next().map_or(now, |before| &before.last_transition_time);
            let mut message = state.message.clone();
            message.truncate(message.floor_char_boundary(MAX_MESSAGE));
            Condition {
                type_: kind.to_owned(),
                status: status.to_owned(),
                reason: state.reason.to_string(),
                message,
                observed_generation: generation,
                last_transition_time: since.clone(),
            }
        })
        .collect()
}

/// The status of a cluster with what was seen of its members. The rest stays as it was.
#[must_use]
pub fn cluster(old: &RaftClusterStatus, seen: &Assessment) -> RaftClusterStatus {
    RaftClusterStatus {
        leader: seen.leader.clone(),
        current_members: clamp(seen.current_members, i32::MAX),
        ready_members: clamp(seen.ready_members, i32::MAX),
        members: seen.members.iter().map(|row| member(row, &old.members)).collect(),
        ..old.clone()
    }
}

/// The status of a cluster whose members could not be observed. Of each, only its identity and last version stay.
#[must_use]
pub fn unobserved(old: &RaftClusterStatus) -> RaftClusterStatus {
    let unknown = |member: &MemberStatus| MemberStatus {
        name: member.name.clone(),
        ordinal: member.ordinal,
        member_id: member.member_id.clone(),
        role: Role::None.word().to_owned(),
        reason: Reason::NotObserved.to_string(),
        version: member.version.clone(),
        ..MemberStatus::default()
    };
    RaftClusterStatus {
        leader: None,
        ready_members: 0,
        members: old.members.iter().map(unknown).collect(),
        ..old.clone()
    }
}

fn member(row: &MemberRow, old: &[MemberStatus]) -> MemberStatus {
    let before = old.iter().find(|member| member.name == row.name);
    MemberStatus {
        name: row.name.clone(),
        ordinal: clamp(row.ordinal.0, i32::MAX),
        member_id: row.member_id.as_ref().map(ToString::to_string),
        role: row.role.word().to_owned(),
        ready: row.ready,
        reason: row.reason.clone(),
        lag: row.lag.map(|lag| clamp(lag, i64::MAX)),
        replicas: row.replicas.map(|replicas| clamp(replicas, i32::MAX)),
        draining: row.draining,
        node: row.host.clone(),
        // A silent member's last version decides which releases may follow.
        version: row.version.clone().or_else(|| before?.version.clone()),
    }
}

/// Rounds a size down to three binary digits. If the status tells one already, it stays until the size is a quarter more or less: sizes
/// change with every write, and each change of a status is a write to the API server.
fn size(told: Option<i64>, bytes: i64) -> i64 {
    let is_near = |told: &i64| told.abs_diff(bytes) <= told.unsigned_abs() / 4;
    told.filter(is_near).unwrap_or_else(|| {
        let dropped = bytes.checked_ilog2().map_or(0, |digits| digits.saturating_sub(2));
        (bytes >> dropped) << dropped
    })
}

fn shard(seen: &ShardState, old: &[ShardState]) -> ShardState {
    let before = old.iter().find(|shard| shard.id == seen.id);
    let told = before.and_then(|before| before.bytes);
    ShardState {
        bytes: seen.bytes.map(|bytes| size(told, bytes)),
        ..seen.clone()
    }
}

/// The status of a layout. `endpoint` is where clients reach its keyspace, once there is one.
#[must_use]
pub fn layout(
    old: &ShardLayoutStatus,
    seen: &LayoutAssessment,
    endpoint: Option<String>,
    generation: Option<i64>,
    now: &Time,
) -> ShardLayoutStatus {
    let conditions = conditions(&old.conditions, &seen.conditions, generation, now);
    match &seen.table {
        Some(table) => ShardLayoutStatus {
            observed_generation: generation,
            conditions,
            current_shards: clamp(table.current_shards, i32::MAX),
            revisions: table.revisions.map(ToOwned::to_owned),
            endpoint: endpoint.filter(|_| table.revisions.is_some()),
            bytes: table.bytes.map(|bytes| size(old.bytes, bytes)),
            size: table.bytes.map(|bytes| {
                ByteSize(size(old.bytes, bytes).unsigned_abs())
                    .display()
                    .iec_short()
                    .to_string()
            }),
            retained_bytes: table.retained_bytes.map(|bytes| size(old.retained_bytes, bytes)),
            shards: table.shards.iter().map(|row| shard(row, &old.shards)).collect(),
            shards_not_listed: clamp(table.not_listed, i32::MAX),
            operations: table.operations.clone(),
            suggested_splits: table.suggested_splits.clone(),
            ..old.clone()
        },
        // The shard map could not be read: the last known ranges and sizes stay.
        None => ShardLayoutStatus {
            observed_generation: generation,
            conditions,
            shards: unheard(&old.shards),
            operations: Vec::new(),
            suggested_splits: Vec::new(),
            ..old.clone()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConditionKind, ConditionStatus};
    use k8s_openapi::jiff::Timestamp;

    fn state(status: ConditionStatus, message: &str) -> ConditionState {
        ConditionState {
            kind: ConditionKind::Ready,
            status,
            reason: Reason::AsDeclared,
            message: message.into(),
        }
    }

    fn at(second: i64) -> Time {
        Time(Timestamp::from_second(second).expect("a time"))
    }

    #[test]
    fn a_transition_time_moves_only_with_the_status() {
        let first = conditions(&[], &[state(ConditionStatus::False, "a")], Some(1), &at(1));
        let same = conditions(&first, &[state(ConditionStatus::False, "b")], Some(2), &at(2));
        assert_eq!(
            (&same[0].last_transition_time, same[0].observed_generation),
            (&at(1), Some(2))
        );
        let other = conditions(&same, &[state(ConditionStatus::True, "b")], Some(2), &at(3));
        assert_eq!(other[0].last_transition_time, at(3));
    }

    #[test]
    fn a_message_that_is_too_long_ends_with_a_whole_letter() {
        let long = "é".repeat(MAX_MESSAGE);
        let told = conditions(&[], &[state(ConditionStatus::False, &format!("a{long}"))], None, &at(1));
        assert_eq!(told[0].message.len(), MAX_MESSAGE - 1);
    }

    #[test]
    fn a_size_stays_until_it_is_a_quarter_more_or_less() {
        for (told, bytes, expected) in [
            (None, 0, 0),
            (None, 9, 8),
            (None, 1023, 896),
            (None, 1_000_000, 917_504),
            (Some(917_504), 1_100_000, 917_504),
            (Some(917_504), 1_200_000, 1_048_576),
            (Some(1_048_576), 1_000_000, 1_048_576),
            (Some(917_504), 600_000, 524_288),
            (Some(1), 0, 0),
            (Some(0), 1, 1),
            (None, i64::MAX, 7 << 60),
        ] {
            assert_eq!(size(told, bytes), expected, "{bytes} bytes, told {told:?}");
        }
    }
}
