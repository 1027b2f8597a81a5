//! Judges whether one Kubernetes node has so many voters that its loss would end the quorum.

use std::collections::BTreeMap;

use crate::Reason;
use crate::cluster::advice::Advice;
use crate::cluster::assess::{ConditionKind, ConditionState, ConditionStatus, MemberRow, Role, state};
use crate::cluster::guard::quorum;

/// Judges the nodes of the voters in the member table. `to_move` advises how to move one.
pub(crate) fn spread(members: &[MemberRow], to_move: impl FnOnce(&MemberRow) -> Option<Advice>) -> ConditionState {
    use ConditionStatus::{False, True, Unknown};
    let kind = ConditionKind::Spread;
    let voters: Vec<&MemberRow> = members
        .iter()
        .filter(|row| matches!(row.role, Role::Leader | Role::Voter))
        .collect();
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (row, host) in voters.iter().filter_map(|row| Some((row, row.host.as_deref()?))) {
        nodes.entry(host).or_default().push(row.name.as_str());
    }
    let fullest = nodes.iter().max_by_key(|(_, names)| names.len());
    let Some((node, names)) = fullest else {
        if members.iter().any(|row| row.host.is_some()) {
            let message = "no leader says which of the running members vote".to_owned();
            return state(kind, Unknown, Reason::VotersUnknown, message);
        }
        return state(
            kind,
            Unknown,
            Reason::NoVoterSeen,
            "no voter is known to run anywhere".to_owned(),
        );
    };
    let together = names.join(" and ");
    match names.len() {
        _ if voters.len() < 2 => state(
            kind,
            True,
            Reason::OneVoter,
            "there is one voter, and nothing to spread".to_owned(),
        ),
        1 => state(
            kind,
            True,
            Reason::NodeEach,
            "every voter has a node of its own".to_owned(),
        ),
        shared if voters.len() - shared >= quorum(voters.len()) => {
            let message = format!("{together} share node {node}, and the others have a quorum without it");
            state(kind, True, Reason::NodeShared, message)
        }
        _ => {
            let last = voters.iter().rfind(|row| row.host.as_deref() == Some(node));
            let finding = format!("{together} share node {node}: its loss ends the quorum");
            let message = match last.and_then(|last| to_move(last)) {
                Some(advice) => format!("{finding}. Add a node, unless one is free; then, {advice}"),
                None => finding,
            };
            state(kind, False, Reason::OneNodeHoldsQuorum, message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Ordinal;

    fn judged(role: Role, hosts: &[Option<&str>]) -> (ConditionStatus, String) {
        let row = |(ordinal, host): (u32, &Option<&str>)| MemberRow {
            ordinal: Ordinal(ordinal),
            name: format!("x-{ordinal}"),
            member_id: None,
            role,
            ready: true,
            reason: String::new(),
            lag: None,
            replicas: None,
            draining: false,
            host: host.map(str::to_owned),
            version: None,
        };
        let rows: Vec<MemberRow> = (0..).zip(hosts).map(row).collect();
        let judged = spread(&rows, |_| None);
        (judged.status, judged.reason.to_string())
    }

    #[test]
    fn one_node_may_not_hold_so_many_voters_that_the_rest_has_no_quorum() {
        use ConditionStatus::{False, True, Unknown};
        let (a, b, c, d) = (Some("a"), Some("b"), Some("c"), Some("d"));
        for (hosts, status, reason) in [
            (&[a, b, c][..], True, "NodeEach"),
            (&[a, a, b][..], False, "OneNodeHoldsQuorum"),
            (&[a, a, b, c, d][..], True, "NodeShared"),
            (&[a, a, b, a, d][..], False, "OneNodeHoldsQuorum"),
            (&[a][..], True, "OneVoter"),
            (&[a, None, b][..], True, "NodeEach"),
            (&[None, None, None][..], Unknown, "NoVoterSeen"),
            (&[][..], Unknown, "NoVoterSeen"),
        ] {
            assert_eq!(judged(Role::Voter, hosts), (status, reason.to_owned()), "{hosts:?}");
        }
        let leaderless = judged(Role::None, &[a, b, c]);
        assert_eq!(leaderless, (Unknown, "VotersUnknown".to_owned()));
    }
}
