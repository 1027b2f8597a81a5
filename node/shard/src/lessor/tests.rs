//! Leases that are granted, renewed, revoked and taken over at given times, in milliseconds.

use super::revocations::{ACROSS_SHARDS_MAX, PREPARED_HERE_MAX, REVOCATIONS_MAX};
use super::*;
use althing_store::ops::Span;
use bytes::Bytes;
use proptest::prelude::*;
use std::cell::Cell;

/// The leases of a state machine.
#[derive(Default)]
struct Model {
    ttls: BTreeMap<LeaseId, i64>,
    /// Of leases that have keys.
    extents: BTreeMap<LeaseId, Extent>,
    /// Leases that were read in their order.
    read: Cell<usize>,
}

impl Leases for Model {
    fn ttl(&self, lease: LeaseId) -> Option<i64> {
        self.ttls.get(&lease).copied()
    }

    fn extent(&self, lease: LeaseId) -> Option<Extent> {
        self.ttl(lease)?;
        Some(self.extents.get(&lease).cloned().unwrap_or_default())
    }

    fn by_ttl(&self, after: Option<(i64, LeaseId)>, max: usize) -> Vec<(i64, LeaseId)> {
        let mut all: Vec<_> = self.ttls.iter().map(|(lease, ttl)| (*ttl, *lease)).collect();
        all.sort_unstable();
        all.retain(|found| after.is_none_or(|after| *found > after));
        all.truncate(max);
        self.read.set(self.read.get() + all.len());
        all
    }
}

fn at(millis: u64) -> Now {
    Now(millis * 1_000_000)
}

#[test]
fn all_leases_have_their_whole_time_again_after_their_keyspace_was_closed() {
    let (model, mut lessor) = (leases(2, 12), Lessor::new(at(0)));
    let renewed = *model.ttls.keys().next().unwrap();
    lessor.renew(at(1_000), renewed, 12);
    assert_eq!(lessor.due(at(2_000), &model), []);
    lessor.renew_all(at(30_000));
    assert_eq!(lessor.due(at(42_000), &model), []);
    assert_eq!(lessor.due(at(43_000), &model).len(), 2);
}

/// So many leases, all with the same time to live.
fn leases(count: i64, ttl: i64) -> Model {
    Model {
        ttls: (1..=count).map(|lease| (LeaseId(lease), ttl)).collect(),
        ..Model::default()
    }
}

/// The extent of a lease with so many keys at the home, and some at another shard if this is not 0.
fn extent(keys: usize, shard: u8) -> Extent {
    let start = Bytes::copy_from_slice(&[shard]);
    let elsewhere = Span { start, end: None };
    Extent {
        keys,
        elsewhere: (shard > 0).then_some(elsewhere).into_iter().collect(),
    }
}

/// Whether nothing expires right before this time, and the lease does then.
fn expires_at(lessor: &mut Lessor, leases: &Model, lease: i64, millis: u64) {
    assert_eq!(lessor.due(at(millis - 1), leases), [], "{millis}");
    assert_eq!(lessor.next_due(at(millis - 1)), at(millis));
    assert_eq!(lessor.due(at(millis), leases), [LeaseId(lease)], "{millis}");
}

#[test]
fn a_paused_process_loses_at_most_one_step() {
    let mut clock = LeaseClock::default();
    let table = [
        (100, 100),
        (300, 300),
        (90_000, 550),
        (90_100, 650),
        (90_050, 650),
        (90_200, 750),
    ];
    for (now, time) in table {
        assert_eq!(clock.read(at(now)), at(time), "at {now}");
    }
}

#[test]
fn the_shortest_time_to_live_outlasts_an_election() {
    for (timeout, ttl) in [(100, 2), (1_000, 2), (1_400, 3), (5_000, 8)] {
        assert_eq!(shortest_ttl(Duration::from_millis(timeout)), ttl, "{timeout}");
    }
}

#[test]
fn a_new_lessor_gives_each_lease_its_whole_time_again() {
    let mut model = Model::default();
    model
        .ttls
        .extend([(LeaseId(1), 20), (LeaseId(2), 10), (LeaseId(3), 10)]);
    let mut lessor = Lessor::new(at(5_000));
    // 250 ms for a jump of the clock, and one percent for its rate.
    lessor.renew(at(6_000), LeaseId(3), 10);
    expires_at(&mut lessor, &model, 2, 5_000 + 10_000 + 250 + 100);
    expires_at(&mut lessor, &model, 3, 6_000 + 10_000 + 250 + 100);
    assert_eq!(lessor.left(at(16_100), LeaseId(1), 20), 8);
    expires_at(&mut lessor, &model, 1, 5_000 + 20_000 + 250 + 200);
}

#[test]
fn a_lessor_that_takes_over_looks_at_few_leases() {
    let model = leases(20_000, 60);
    let mut lessor = Lessor::new(at(0));
    for second in 0..30 {
        assert_eq!(lessor.due(at(second * 1_000), &model), []);
    }
    assert!(model.read.get() <= PAGE, "{}", model.read.get());
}

#[test]
fn leases_that_expire_together_are_revoked_as_fast_as_revocations_end() {
    let mut model = leases(3_000, 10);
    let mut lessor = Lessor::new(at(0));
    let time = at(20_000);
    let mut rounds = 0;
    while !model.ttls.is_empty() {
        rounds += 1;
        let due = lessor.due(time, &model);
        assert!(due.len() <= REVOCATIONS_MAX);
        assert_eq!(lessor.due(time, &model), [], "no room");
        for lease in due {
            model.ttls.remove(&lease);
            lessor.end_revocation(time, lease, true);
        }
    }
    assert_eq!(rounds, 3_000_usize.div_ceil(REVOCATIONS_MAX));
}

#[test]
fn a_shard_that_does_not_answer_holds_up_only_leases_with_keys_there() {
    const AWAY: u8 = 1;
    let mut model = leases(900, 10);
    let shard = |lease: LeaseId| u8::try_from(lease.0 % 3).unwrap();
    model.extents = model
        .ttls
        .keys()
        .map(|lease| (*lease, extent(1, shard(*lease))))
        .collect();
    let (time, mut hang) = (at(20_000), 0);
    let mut lessor = Lessor::new(at(0));
    for _ in 0..20 {
        for lease in lessor.due(time, &model) {
            if shard(lease) == AWAY {
                hang += 1;
            } else {
                model.ttls.remove(&lease);
                lessor.end_revocation(time, lease, true);
            }
        }
    }
    assert_eq!(hang, ACROSS_SHARDS_MAX);
    assert!(
        model.ttls.keys().all(|lease| shard(*lease) == AWAY),
        "{}",
        model.ttls.len()
    );
}

/// Each of them has locked keys at the home.
#[test]
fn leases_over_several_shards_leave_places_to_the_transactions_of_clients() {
    const SHARDS: i64 = 100;
    let mut model = leases(100 * SHARDS, 10);
    let shard = |lease: LeaseId| u8::try_from(lease.0 % SHARDS + 1).unwrap();
    model.extents = model
        .ttls
        .keys()
        .map(|lease| (*lease, extent(0, shard(*lease))))
        .collect();
    let mut lessor = Lessor::new(at(0));
    let (mut time, mut served) = (20_000, BTreeSet::new());
    for _ in 0..20 {
        let due = lessor.due(at(time), &model);
        assert!(due.len() <= PREPARED_HERE_MAX, "{}", due.len());
        assert_eq!(lessor.due(at(time), &model), [], "no room");
        served.extend(due.iter().map(|lease| shard(*lease)));
        time += 2_000;
        for lease in due {
            lessor.end_revocation(at(time), lease, false);
        }
    }
    assert_eq!(served.len(), 100, "no shard waits for ever");
}

#[test]
fn leases_with_many_keys_are_revoked_few_at_a_time() {
    let mut model = leases(20, 10);
    model.extents = model.ttls.keys().map(|lease| (*lease, extent(1_000, 0))).collect();
    let mut lessor = Lessor::new(at(0));
    let time = at(20_000);
    let first = lessor.due(time, &model);
    assert_eq!(first.len(), KEYS_MAX.div_ceil(1_000));
    model.extents.insert(LeaseId(20), extent(KEYS_MAX, 0));
    let mut revoked = 0;
    let mut due = first;
    while !due.is_empty() {
        revoked += due.len();
        for lease in due {
            model.ttls.remove(&lease);
            lessor.end_revocation(time, lease, true);
        }
        due = lessor.due(time, &model);
    }
    assert_eq!(revoked, 20, "also the largest one");
}

#[test]
fn a_lease_whose_revocation_failed_is_not_renewed_but_revoked_again() {
    let model = leases(1, 10);
    let mut lessor = Lessor::new(at(0));
    assert_eq!(lessor.due(at(11_000), &model), [LeaseId(1)]);
    lessor.renew(at(11_000), LeaseId(1), 10);
    assert!(!lessor.begin_grant(at(11_000), LeaseId(1)), "the id is not free yet");
    lessor.end_revocation(at(11_500), LeaseId(1), false);
    assert!(lessor.is_expired(LeaseId(1)));
    expires_at(&mut lessor, &model, 1, 12_500);
    lessor.end_revocation(at(12_600), LeaseId(1), true);
    assert!(lessor.begin_grant(at(12_600), LeaseId(1)));
}

#[test]
fn slow_shards_get_more_time_after_each_revocation_that_failed() {
    let model = leases(1, 10);
    let mut lessor = Lessor::new(at(0));
    let mut time = 11_000;
    assert_eq!(lessor.due(at(time), &model), [LeaseId(1)]);
    for pause in [1_000, 2_000, 4_000, 8_000, 8_000] {
        lessor.end_revocation(at(time), LeaseId(1), false);
        time += pause;
        expires_at(&mut lessor, &model, 1, time);
    }
}

#[test]
fn clients_that_want_the_id_of_an_expired_lease_do_not_keep_it_alive() {
    let model = leases(1, 10);
    let mut lessor = Lessor::new(at(0));
    let mut time = 0;
    // One grant follows the other, and all find that the lease exists.
    while lessor.due(at(time), &model).is_empty() {
        assert!(time <= 12_000, "it should have expired after 10 s");
        lessor.end_grant(at(time), LeaseId(1), None);
        let _ = lessor.begin_grant(at(time), LeaseId(1));
        time += 100;
    }
}

#[test]
fn a_lease_that_a_client_has_revoked_leaves_nothing() {
    let mut lessor = Lessor::new(at(0));
    for lease in (1..=1_000).map(LeaseId) {
        assert!(lessor.begin_grant(at(0), lease));
        lessor.end_grant(at(0), lease, Some(TTL_MAX));
        lessor.renew(at(1), lease, TTL_MAX);
        lessor.revoked_by_client(lease);
    }
    assert_eq!((lessor.known.len(), lessor.turns.len()), (0, 0));
}

#[test]
fn a_lease_that_is_being_granted_does_not_expire_by_the_time_of_an_earlier_one() {
    let mut model = leases(1, 10);
    let mut lessor = Lessor::new(at(0));
    // The state machine has the lease before the lessor hears of it.
    let mut begin = |time| lessor.begin_grant(at(time), LeaseId(1));
    assert!(begin(0) && !begin(0));
    assert_eq!(lessor.due(at(20_000), &model), []);
    lessor.end_grant(at(20_500), LeaseId(1), Some(10));
    assert_eq!(lessor.due(at(21_000), &model), []);
    // A client revokes it, and another one grants a shorter one with the same id.
    model.ttls.insert(LeaseId(1), 2);
    assert!(lessor.begin_grant(at(21_000), LeaseId(1)));
    lessor.end_grant(at(22_000), LeaseId(1), Some(2));
    expires_at(&mut lessor, &model, 1, 22_000 + 2_000 + 250 + 20);
}

#[test]
fn a_lease_that_the_lessor_never_heard_of_expires_too() {
    let model = leases(1, 10);
    let mut lessor = Lessor::new(at(0));
    assert_eq!(lessor.due(at(11_000), &model), [LeaseId(1)]);
    // It is revoked, and then granted by a member that does not lead any more.
    lessor.end_revocation(at(11_000), LeaseId(1), true);
    let recounted = 60_000;
    assert_eq!(lessor.due(at(recounted), &model), []);
    expires_at(&mut lessor, &model, 1, recounted + 10_000 + 250 + 100);
}

/// No other lease was there when the lessor looked, or only one that has much more time.
#[test]
fn a_lease_that_comes_from_an_earlier_leader_expires_too() {
    for others in [0, 1] {
        let mut model = leases(others, 100_000);
        let mut lessor = Lessor::new(at(0));
        assert_eq!(lessor.due(at(1_000), &model), []);
        model.ttls.insert(LeaseId(7), 10);
        let recounted = 60_000;
        assert_eq!(lessor.due(at(recounted), &model), []);
        expires_at(&mut lessor, &model, 7, recounted + 10_000 + 250 + 100);
    }
}

#[test]
fn leases_are_listed_in_the_order_in_which_they_expire() {
    let mut lessor = Lessor::new(at(0));
    lessor.renew(at(5_000), LeaseId(2), 10);
    lessor.renew(at(5_000), LeaseId(4), 30);
    let leases = [(1, 20), (2, 10), (3, 10), (4, 30), (5, 10)];
    let leases = leases.map(|(lease, ttl)| (LeaseId(lease), ttl));
    assert_eq!(lessor.by_end(leases.to_vec()), [3, 5, 2, 1, 4].map(LeaseId));
}

#[derive(Clone, Debug)]
enum Step {
    Grant(i64, i64),
    Renew(i64),
    /// By a client.
    Revoke(i64),
    Pass(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let lease = || 1..12_i64;
    prop_oneof![
        3 => (lease(), 2..15_i64).prop_map(|(lease, ttl)| Step::Grant(lease, ttl)),
        6 => lease().prop_map(Step::Renew),
        1 => lease().prop_map(Step::Revoke),
        6 => (1..4_000_u64).prop_map(Step::Pass),
    ]
}

/// A lessor beside the last time at which each lease was granted or renewed.
struct Keyspace {
    time: u64,
    model: Model,
    lessor: Lessor,
    renewed: BTreeMap<LeaseId, u64>,
    /// Leases whose revocation has failed once.
    failed: BTreeSet<LeaseId>,
}

impl Keyspace {
    fn run(&mut self, step: &Step) {
        let now = at(self.time);
        match *step {
            Step::Grant(lease, ttl) => {
                let lease = LeaseId(lease);
                if !self.lessor.begin_grant(now, lease) {
                    return;
                }
                let new = !self.model.ttls.contains_key(&lease);
                if new {
                    self.model.ttls.insert(lease, ttl);
                    self.renewed.insert(lease, self.time);
                }
                self.lessor.end_grant(now, lease, new.then_some(ttl));
            }
            Step::Renew(lease) => {
                let lease = LeaseId(lease);
                if let Some(ttl) = self.model.ttl(lease).filter(|_| !self.lessor.is_expired(lease)) {
                    self.lessor.renew(now, lease, ttl);
                    self.renewed.insert(lease, self.time);
                }
            }
            Step::Revoke(lease) => {
                self.model.ttls.remove(&LeaseId(lease));
                // The lessor does not hear of all of them.
                if lease % 2 == 0 {
                    self.lessor.revoked_by_client(LeaseId(lease));
                }
            }
            Step::Pass(millis) => self.pass(self.time + millis),
        }
    }

    /// Calls the lessor whenever it wants to be called.
    fn pass(&mut self, end: u64) {
        loop {
            // In whole milliseconds, and never before the time that it has named.
            let next = self.lessor.next_due(at(self.time)).0.div_ceil(1_000_000);
            if next > end {
                self.time = end;
                return;
            }
            self.time = next.max(self.time);
            for lease in self.lessor.due(at(self.time), &self.model) {
                self.expire(lease);
            }
        }
    }

    fn expire(&mut self, lease: LeaseId) {
        let (ttl, renewed) = (self.model.ttls[&lease], self.renewed[&lease]);
        let lived = Duration::from_millis(self.time - renewed);
        assert!(lived >= seconds(ttl), "{lease} expired after {lived:?} of {ttl} s");
        // Every third lease is revoked at the second attempt.
        let revoked = lease.0 % 3 != 0 || !self.failed.insert(lease);
        if revoked {
            self.failed.remove(&lease);
            self.model.ttls.remove(&lease);
        }
        self.lessor.end_revocation(at(self.time), lease, revoked);
    }

    fn check(&self) {
        for (lease, ttl) in &self.model.ttls {
            let lived = Duration::from_millis(self.time - self.renewed[lease]);
            let most = life(*ttl) + RETRY + Duration::from_millis(1);
            assert!(lived <= most, "{lease} lives for {lived:?} of {ttl} s");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(500)))]

    #[test]
    fn no_lease_expires_early_or_stays(inherited in proptest::collection::btree_map(1..12_i64, 2..15_i64, 0..8), steps in proptest::collection::vec(step(), 1..60)) {
        let ttls: BTreeMap<_, _> = inherited.into_iter().map(|(lease, ttl)| (LeaseId(lease), ttl)).collect();
        let mut keyspace = Keyspace {
            time: 1_000,
            renewed: ttls.keys().map(|lease| (*lease, 1_000)).collect(),
            model: Model {
                ttls,
                extents: (1..12_u8).map(|lease| (LeaseId(lease.into()), extent(1_500, lease % 3))).collect(),
                ..Model::default()
            },
            lessor: Lessor::new(at(1_000)),
            failed: BTreeSet::new(),
        };
        for step in &steps {
            keyspace.run(step);
            keyspace.check();
        }
        keyspace.run(&Step::Pass(20_000));
        prop_assert!(keyspace.model.ttls.is_empty(), "{:?}", keyspace.model.ttls);
    }
}
