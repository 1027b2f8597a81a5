use super::*;
use althing_raft::ids::{LogPosition, Now};
use althing_raft::roster::{ReadMode, ReadSpec};
use althing_shard::meta::KeyspaceSpec;
use althing_shard::scheduler::{MemberView, PeerReport};
use althing_store::ops::Revision;
use althing_store::partition::ShardRange;

const A: MemberId = MemberId(0xa);
const B: MemberId = MemberId(0xb);

/// A cluster of two members with the default keyspace, and `orders` by hash.
fn map() -> MetaState {
    let mut state = MetaState::default();
    let record = |name: &str| MemberRecord {
        name: name.to_owned(),
        ..MemberRecord::default()
    };
    let members = BTreeMap::from([(A, record("c-0")), (B, record("c-1"))]);
    let change = state.initial_map(&members).unwrap();
    state.apply(&change);
    let spec = KeyspaceSpec {
        shards: 4,
        replicas: Some(2),
        partitioning: Some(partition::Partitioning::Hash {
            slots: 1024,
            prefix_segments: Some(2),
        }),
        port: Some(2479),
        reads: Some(ReadSpec {
            mode: ReadMode::RosterLease,
            ..ReadSpec::default()
        }),
        ..KeyspaceSpec::default()
    };
    let change = state.put_keyspace("orders", &spec).unwrap();
    state.apply(&change);
    let change = state.set_member_state(B, map::MemberState::Draining).unwrap();
    state.apply(&change);
    state
}

fn seen(role: Role, term: u64, revision: i64) -> GroupReport {
    let position = LogPosition {
        term: Term(term),
        index: Index(20),
    };
    GroupReport {
        incarnation: 1,
        role,
        leader: Some(A),
        term: Term(term),
        config: ConfigState {
            voters: BTreeSet::from([A, B]),
            ..ConfigState::default()
        },
        applied: position,
        last: position,
        durable: position,
        peers: BTreeMap::new(),
        hibernating: false,
        reads: ReadSpec::default(),
        shard_range: ShardRange::default(),
        source: partition::RevisionSource::Dense,
        revision: Revision(revision),
        sealed: None,
        transactions: 0,
        drained: None,
        prepared_for: None,
        decided_for: None,
        ceiling: None,
        bytes: 100,
        retained_bytes: 0,
        retained: None,
        keys: 7,
        writes_per_second: 0,
        middle: None,
    }
}

fn observed(members: impl IntoIterator<Item = (MemberId, BTreeMap<GroupId, GroupReport>)>) -> Observed {
    let view = |groups| MemberView {
        heard: Some(Now(1)),
        groups,
        ..MemberView::default()
    };
    Observed {
        members: members
            .into_iter()
            .map(|(member, groups)| (member, view(groups)))
            .collect(),
        ..Observed::default()
    }
}

#[test]
fn a_shard_is_as_its_leader_sees_it_and_members_hold_what_they_have_and_what_the_map_gives_them() {
    let state = map();
    let lagging = PeerReport {
        matched: Index(15),
        active: true,
        ..PeerReport::default()
    };
    let leader = GroupReport {
        peers: BTreeMap::from([(B, lagging)]),
        ..seen(Role::Leader, 3, 9)
    };
    // The follower is behind; a group that the map does not know any more is still there.
    let follower = seen(Role::Follower, 3, 5);
    let meta = || (GroupId::META, seen(Role::Follower, 1, 1));
    let at_a = BTreeMap::from([meta(), (GroupId::FIRST_SHARD, leader)]);
    let at_b = BTreeMap::from([
        meta(),
        (GroupId::FIRST_SHARD, follower),
        (GroupId(77), seen(Role::Learner, 1, 1)),
    ]);
    let observed = observed([(A, at_a), (B, at_b)]);
    let view = View {
        hidden: BTreeSet::new(),
        state: &state,
        observed: ObservedGroups::of_scheduler(&observed, &|_| true),
        pending: vec![],
        wall_seconds: 0,
        names: state.keyspaces.values().map(|record| record.name.clone()).collect(),
        forecasts: vec![],
    };
    let layout = view.layout();
    assert_eq!(layout.version, 3);
    let [a, b] = layout.members.as_slice() else {
        panic!("{:?}", layout.members)
    };
    assert_eq!(
        (a.name.as_str(), a.state, a.replicas, a.leaders, a.bytes),
        ("c-0", MemberState::Active, 1, 1, 100)
    );
    assert_eq!(
        (b.name.as_str(), b.state, b.replicas, b.leaders, b.bytes),
        ("c-1", MemberState::Draining, 1, 0, 200),
        "what only the member itself still counts does not keep it"
    );
    let [default, orders] = layout.keyspaces.as_slice() else {
        panic!("{:?}", layout.keyspaces)
    };
    assert_eq!(
        (default.name.as_str(), default.state, default.current_shards),
        ("default", KeyspaceState::Active, 1)
    );
    let shard = &default.shards[0];
    assert_eq!((shard.start.as_str(), shard.end.as_str(), shard.epoch), ("", "", 0));
    assert_eq!(shard.leader.as_deref(), Some("000000000000000a"));
    assert_eq!(
        (shard.keys, shard.bytes, shard.revision, shard.lag),
        (7, 100, 9, Some(5))
    );
    assert_eq!(shard.voters, ["000000000000000a", "000000000000000b"]);

    assert_eq!(
        (orders.state, orders.desired_shards, orders.current_shards),
        (KeyspaceState::Creating, 4, 0)
    );
    assert_eq!((orders.port, orders.replicas), (Some(2479), Some(2)));
    assert_eq!(
        orders.partitioning,
        Partitioning::Hash {
            slots: 1024,
            prefix_segments: Some(2)
        }
    );
    assert_eq!(
        orders.reads.as_ref().map(|reads| reads.mode),
        Some(althing_admin::ReadMode::RosterLease)
    );
}

#[test]
fn what_waits_is_told_of_its_own_keyspace_and_not_without_end() {
    let state = map();
    let (orders, _) = state.keyspace("orders").unwrap();
    let pending = |subject, reason: &str| Pending {
        subject,
        reason: reason.to_owned(),
    };
    let mut all = vec![
        pending(Subject::Shard(GroupId::FIRST_SHARD), "waits for its leader"),
        pending(Subject::Member(A), "is silent"),
    ];
    all.extend((0..7).map(|number| pending(Subject::Keyspace(orders), &format!("reason {number}"))));
    let view = View {
        hidden: BTreeSet::new(),
        state: &state,
        observed: ObservedGroups::default(),
        pending: all,
        wall_seconds: 0,
        names: state.keyspaces.values().map(|record| record.name.clone()).collect(),
        forecasts: vec![],
    };
    let messages: Vec<_> = view.keyspaces().into_iter().map(|keyspace| keyspace.message).collect();
    assert_eq!(
        messages,
        [
            "waits for its leader",
            "reason 0; reason 1; reason 2; reason 3; reason 4; and 2 more"
        ]
    );
}

#[test]
fn a_group_is_for_what_the_map_says() {
    let state = map();
    assert_eq!(kind(&state, GroupId::META), (Some(ShardKind::Meta), None));
    let first = (Some(ShardKind::Data), Some("default".to_owned()));
    assert_eq!(kind(&state, GroupId::FIRST_SHARD), first);
    assert_eq!(kind(&state, GroupId(77)), (None, None));
}

#[test]
fn a_member_that_cannot_leave_yet_says_what_it_waits_for_and_how_to_keep_it() {
    let state = map();
    let pending = [
        (Subject::Member(B), "is silent"),
        (Subject::Shard(GroupId(77)), "is elsewhere"),
        (Subject::Shard(GroupId::FIRST_SHARD), "there is no better place"),
    ]
    .map(|(subject, reason)| Pending {
        subject,
        reason: reason.to_owned(),
    });
    assert_eq!(
        still_holds(&state, &pending, B),
        "the member holds replicas of 1 shards; they are being moved elsewhere, ask again. Shard 1 waits: there is no \
         better place. To keep the member instead, DELETE /v1/members/000000000000000b/drain"
    );
    assert!(!still_holds(&state, &[], B).contains("waits"));
}

#[test]
fn writes_and_lags_are_those_that_the_present_leaders_see() {
    let report = |role, term, writes_per_second, matched| GroupReport {
        writes_per_second,
        peers: BTreeMap::from([(
            B,
            PeerReport {
                matched: Index(matched),
                ..PeerReport::default()
            },
        )]),
        ..seen(role, term, 1)
    };
    let (first, second, third) = (GroupId::FIRST_SHARD, GroupId(2), GroupId(3));
    let asleep = GroupReport {
        hibernating: true,
        ..report(Role::Leader, 1, 0, 1)
    };
    let at_a = BTreeMap::from([
        (GroupId::META, report(Role::Leader, 1, 3, 20)),
        (first, report(Role::Leader, 5, 40, 18)),
        (second, report(Role::Leader, 5, 7, 13)),
        (third, asleep),
    ]);
    // It has not heard yet that it leads no more.
    let at_b = BTreeMap::from([(first, report(Role::Leader, 4, 90, 2))]);
    let observed = observed([(A, at_a), (B, at_b)]);
    let loads: Vec<_> = loads(&observed)
        .into_iter()
        .map(|load| (load.shard, load.writes_per_second))
        .collect();
    assert_eq!(loads, [(1, 40), (2, 7), (3, 0)]);
    let expected = [(A, 0), (B, 7)].map(|(member, lag)| (member.to_string(), lag));
    assert_eq!(lags(&observed), BTreeMap::from(expected));
}

#[test]
fn a_member_that_has_long_been_silent_leads_nothing() {
    let only = |report| BTreeMap::from([(GroupId::FIRST_SHARD, report)]);
    let survivor = GroupReport {
        leader: None,
        ..seen(Role::Follower, 3, 5)
    };
    let mut observed = observed([(A, only(seen(Role::Leader, 3, 9))), (B, only(survivor))]);
    for (silence, leader) in [(LEADER_REPORT_AGE_MAX, Some(A)), (2 * LEADER_REPORT_AGE_MAX, None)] {
        observed.members.get_mut(&B).unwrap().heard = Some(Now(1).after(silence));
        assert_eq!(
            ObservedGroups::of_scheduler(&observed, &|_| true)
                .group(GroupId::FIRST_SHARD)
                .leader,
            leader
        );
    }
}
