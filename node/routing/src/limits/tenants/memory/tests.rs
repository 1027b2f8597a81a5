use super::*;
use althing_raft::ids::Now;
use futures::FutureExt;

const MIB: u64 = 1 << 20;
const ONE: MemoryAccount = MemoryAccount(KeyspaceId(1), MemoryUse::Range);
const OTHER: MemoryAccount = MemoryAccount(KeyspaceId(2), MemoryUse::Range);

/// Whether every wait ends at once, or none ever.
struct Timers(bool);

impl Env for Timers {
    fn now(&self) -> Now {
        Now(0)
    }

    async fn sleep(&self, _: Duration) {
        if !self.0 {
            std::future::pending::<()>().await;
        }
    }

    fn wall_seconds(&self) -> u64 {
        0
    }
}

fn budget() -> Arc<MemoryBudget> {
    let budget = Arc::<MemoryBudget>::default();
    budget.set_limit(100 * MIB);
    budget
}

#[test]
fn a_keyspace_leaves_half_to_the_others_and_small_reads_pass_a_full_budget() {
    let budget = budget();
    let _one = budget.try_reserve(ONE, 50 * MIB).unwrap();
    assert!(budget.try_reserve(ONE, MIB).is_none());
    let _other = budget.try_reserve(OTHER, 50 * MIB).unwrap();
    assert!(budget.try_reserve(ONE, SMALL_BYTES).is_some());
    assert!(!budget.is_overdrawn());
    let _unsent = budget.charge(ONE, 30 * MIB);
    assert!(budget.is_overdrawn() && budget.try_reserve(ONE, SMALL_BYTES).is_none());
}

#[test]
fn requests_get_memory_in_order_and_one_that_goes_away_frees_its_place() {
    let budget = budget();
    let held = budget.try_reserve(ONE, 40 * MIB).unwrap();
    let mut waiting = [90, 30, 5].map(|mib| Box::pin(budget.reserve(&Timers(false), ONE, mib * MIB)));
    assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
    let [first, second, mut third] = waiting;
    drop(first);
    assert!(budget.is_contended() && (&mut third).now_or_never().is_none());
    drop(held);
    assert_eq!(budget.usage().used, 35 * MIB);
    drop(second);
    assert!(third.now_or_never().unwrap().is_ok());
    assert_eq!((budget.usage().used, budget.is_contended()), (0, false));
}

#[test]
fn a_refusal_names_the_limit_and_says_whether_to_try_again() {
    let budget = budget();
    let _snapshot = budget.charge(MemoryAccount::BACKGROUND, 20 * MIB);
    let _held = budget.try_reserve(ONE, 80 * MIB).unwrap();
    for (timers, mib, advice) in [(Timers(false), 81, "fewer keys"), (Timers(true), 1, "try again")] {
        let refusal = budget.reserve(&timers, ONE, mib * MIB).now_or_never();
        let text = refusal.unwrap().unwrap_err().to_string();
        assert!(
            text.contains("memory limit leaves 80 MiB") && text.contains(advice),
            "{text}"
        );
    }
    assert_eq!(budget.usage().refusals, 2);
}

#[test]
fn a_reservation_ends_with_the_last_clone_of_its_keys() {
    let (budget, mut keys) = (budget(), [Bytes::from("a"), Bytes::from("b")]);
    budget.try_reserve(ONE, MIB).unwrap().attach(&mut keys);
    let kept = keys[1].clone();
    drop(keys);
    assert_eq!((budget.usage().used, &kept[..]), (MIB, &b"b"[..]));
    drop(kept);
    assert_eq!(budget.usage().used, 0);
}

#[test]
fn a_response_that_exists_passes_those_who_wait_and_leaves_room_for_other_keyspaces() {
    let budget = budget();
    let _held = budget.try_reserve(ONE, 50 * MIB).unwrap();
    let mut waiting = Box::pin(budget.reserve(&Timers(false), ONE, MIB));
    assert!((&mut waiting).now_or_never().is_none());
    let _ahead = budget.try_reserve_ahead(ONE, 12 * MIB).unwrap();
    assert!(budget.try_reserve_ahead(ONE, MIB).is_none());
    assert!(budget.try_reserve(OTHER, 38 * MIB).is_some());
}

#[test]
fn however_far_one_keyspace_overdraws_the_others_keep_the_headroom() {
    let budget = budget();
    let _unsent = budget.charge(ONE, 150 * MIB);
    let _other = budget.try_reserve(OTHER, HEADROOM_BYTES - MIB).unwrap();
    assert!(budget.try_reserve(OTHER, 2 * MIB).is_none() && budget.try_reserve(ONE, MIB).is_none());
}

#[test]
fn a_thousand_keyspaces_share_the_headroom_once_only_one_floods() {
    let budget = budget();
    let (earlier, _unsent) = (budget.charge(OTHER, 200 * MIB), budget.charge(ONE, 150 * MIB));
    let reserve = |keyspace| budget.try_reserve(MemoryAccount(KeyspaceId(keyspace), MemoryUse::Range), 8 << 10);
    assert!(reserve(3).is_none());
    drop(earlier);
    assert_eq!(Vec::from_iter((3..1_003).filter_map(reserve)).len(), 1_000);
}

#[test]
fn the_grants_of_all_keyspaces_leave_half_for_the_responses_to_other_members() {
    let budget = budget();
    let grant = |keyspace| budget.try_reserve(MemoryAccount(KeyspaceId(keyspace), MemoryUse::Grant), 10 * MIB);
    let mut granted = Vec::from_iter((1..1_000).filter_map(grant));
    assert_eq!(granted.len(), 5);
    assert!(
        budget
            .try_reserve(MemoryAccount(KeyspaceId(9), MemoryUse::Copy), 50 * MIB)
            .is_some()
    );
    let _arrived = granted.pop().unwrap().settle(9 * MIB);
    assert_eq!(budget.usage().used, 49 * MIB);
    assert!(grant(9).is_some());
}

#[test]
fn the_queues_to_a_thousand_stuck_peers_share_one_bound_and_the_first_leave_room_for_others() {
    let (budget, mut queued, mut lengths) = (budget(), Vec::new(), Vec::new());
    for _ in 0..1_000 {
        let before = queued.len();
        queued.extend((0..).map_while(|held| budget.try_enqueue(held * MIB, MIB)));
        lengths.push(queued.len() - before);
    }
    assert_eq!(lengths[..3], [32, 16, 8]);
    assert_eq!(budget.usage().background, QUEUED_BYTES_MIN);
    assert!(budget.try_enqueue(0, 0).is_some(), "votes and heartbeats pass");
    queued.clear();
    assert!(
        budget.try_enqueue(0, 2 * QUEUED_BYTES_MIN).is_some(),
        "so does a large turn that is alone"
    );
}
