//! Limits, shares and quotas of keyspaces at one member.

use super::*;
use althing_raft::ids::MemberId;
use althing_shard::map::MemberRecord;
use althing_shard::meta::KeyspaceSpec;

const ORDERS: KeyspaceId = KeyspaceId(2);

/// A map with the default keyspace and this one.
fn map(limits: KeyspaceLimits) -> MetaState {
    let mut map = MetaState::default();
    let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
    map.apply(&map.initial_map(&members).unwrap());
    let spec = KeyspaceSpec {
        shards: 1,
        limits,
        ..KeyspaceSpec::default()
    };
    map.apply(&map.put_keyspace("orders", &spec).unwrap());
    map
}

fn at(millis: u64) -> impl Fn() -> Now {
    move || Now(millis * 1_000_000)
}

#[test]
fn requests_beyond_the_rate_wait_for_a_moment_and_are_then_refused() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    tenants.update(&map(KeyspaceLimits {
        requests_per_second: Some(10),
        ..KeyspaceLimits::default()
    }));
    let mut waits: Vec<_> = (0..30).map(|_| tenant.admit(at(0))).collect();
    let refused = waits.split_off(21);
    let waits: Vec<u128> = waits.into_iter().map(|wait| wait.unwrap().as_millis()).collect();
    assert_eq!(waits[..11], [0; 11]);
    assert_eq!(waits[11..], [100, 200, 300, 400, 500, 600, 700, 800, 900, 1000]);
    assert_eq!(refused, vec![Err(KeyspaceError::TooManyRequests); 9]);
    // What must not be refused waits for a moment, however many there are, and costs the others no time then.
    assert!((0..1_000).all(|_| tenant.admit_vital(at(0)) == VITAL_WAIT));
    let healthy = (0..100).filter(|_| tenant.admit_health(at(0)).is_ok()).count();
    assert_eq!(healthy as u64, HEALTH_PER_SECOND + 1);
    // What was refused costs the keyspace nothing.
    assert_eq!(tenant.admit(at(1_200)), Ok(Duration::ZERO));
    assert_eq!((tenant.load().requests, tenant.load().refused), (1_031, 9));
    // The limit ends, and with it what was owed.
    tenants.update(&map(KeyspaceLimits::default()));
    assert!((0..1_000).all(|_| tenant.admit(at(1_200)) == Ok(Duration::ZERO)));
}

/// etcd's client for Go repeats a renewal after 500 ms without an answer.
#[test]
fn renewals_are_answered_before_they_are_repeated_however_many_leases_there_are() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    tenants.update(&map(KeyspaceLimits {
        requests_per_second: Some(500),
        ..KeyspaceLimits::default()
    }));
    // Three times the rate, for ten seconds, and other requests beside them.
    let (mut others, mut refused) = (0, 0);
    for millis in 0..10_000 {
        if millis % 2 == 0 {
            assert!((0..3).all(|_| tenant.admit_vital(at(millis)) < Duration::from_millis(500)));
        }
        if millis % 5 == 0 {
            others += 1;
            refused += usize::from(tenant.admit(at(millis)).is_err());
        }
    }
    assert_eq!((others, refused), (2_000, 0));
}

#[test]
fn a_debt_ends_with_the_limit_that_has_caused_it() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    let set = |bytes_per_second| {
        tenants.update(&map(KeyspaceLimits {
            bytes_per_second: Some(bytes_per_second),
            ..KeyspaceLimits::default()
        }));
    };
    set(50);
    let wait = tenant.transfer(1 << 20, true, at(0));
    assert!(wait > Duration::from_secs(5 * 3_600), "{wait:?}");
    tenant.transfer(1 << 20, false, at(0));
    assert_eq!(tenant.admit(at(0)), Err(KeyspaceError::TooManyRequests));
    set(50 << 20);
    assert_eq!(tenant.admit(at(0)), Ok(Duration::ZERO));
    assert_eq!(
        tenant.transfer(0, true, at(0)),
        Duration::ZERO,
        "and what waits goes on"
    );
    // The same map again changes nothing.
    tenant.transfer(100 << 20, true, at(0));
    set(50 << 20);
    assert_eq!(tenant.transfer(0, true, at(0)), Duration::from_secs(1));
}

#[test]
fn an_answer_that_is_larger_than_the_rate_is_sent_at_the_rate_and_requests_wait_for_it() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    tenants.update(&map(KeyspaceLimits {
        bytes_per_second: Some(1_000),
        ..KeyspaceLimits::default()
    }));
    let pauses: Vec<u128> = (0..4).map(|_| tenant.transfer(500, true, at(0)).as_millis()).collect();
    assert_eq!(pauses, [0, 0, 500, 1_000]);
    assert_eq!(tenant.admit(at(0)), Ok(PATIENCE / 2));
    assert_eq!(tenant.transfer(501, false, at(0)), Duration::ZERO, "nothing follows");
    assert_eq!(tenant.admit(at(0)), Err(KeyspaceError::TooManyRequests));
    assert_eq!(tenant.admit_vital(at(0)), Duration::ZERO, "renewals are small");
    assert_eq!(tenant.load().bytes, 2_501);
}

#[test]
fn small_requests_get_in_beside_a_hundred_large_answers_and_all_together_keep_to_the_rate() {
    const MIB: usize = 1 << 20;
    const SECONDS: usize = 600;
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    tenants.update(&map(KeyspaceLimits {
        bytes_per_second: Some(MIB as u64),
        ..KeyspaceLimits::default()
    }));
    // When each large answer sends its next piece.
    let mut due = [0; 100];
    for millis in (0..SECONDS as u64 * 1_000).step_by(100) {
        for due in due.iter_mut().filter(|due| **due <= millis) {
            let wait = tenant.transfer(MIB / 4, true, at(millis));
            *due = millis + u64::try_from(wait.as_millis()).unwrap();
        }
        assert!(tenant.admit(at(millis)).is_ok(), "after {millis} ms");
        // Half of the rate.
        tenant.transfer(MIB / 20, false, at(millis));
    }
    // Each large answer has a piece ahead, and they have half of the rate.
    let ahead = 2 * 100 / 4 + 5;
    let sent = usize::try_from(tenant.load().bytes).unwrap() / MIB;
    assert!((SECONDS..=SECONDS + ahead).contains(&sent), "{sent} MiB");
}

#[test]
fn watches_and_connections_count_while_they_are_there() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    tenants.update(&map(KeyspaceLimits {
        watches: Some(3),
        connections: Some(1),
        ..KeyspaceLimits::default()
    }));
    let (mut one, mut other) = (
        TenantWatches::new(Arc::clone(&tenant)),
        TenantWatches::new(Arc::clone(&tenant)),
    );
    one.set(2);
    // Of two that come at the same time, one has the last place.
    assert!(other.admit() && !one.admit() && !one.admit());
    other.set(1);
    drop(one);
    assert!(other.admit() && other.admit() && !other.admit());
    other.set(1);
    let connection = tenant.connect();
    assert!(connection.is_some() && tenant.connect().is_none());
    drop(connection);
    assert!(tenant.connect().is_some());
    let load = tenant.load();
    assert_eq!((load.watches, load.connections, load.refused), (1, 0, 3));
}

#[test]
fn groups_belong_to_keyspaces_once_there_are_several() {
    let tenants = Tenants::default();
    let weight = Some(7);
    let mut map = map(KeyspaceLimits {
        weight,
        ..KeyspaceLimits::default()
    });
    let first = map.shards[&GroupId::FIRST_SHARD].clone();
    let shard = althing_shard::map::ShardRecord {
        keyspace: ORDERS,
        ..first
    };
    map.shards.insert(GroupId(9), shard);
    tenants.update(&map);
    let shares = tenants.shares();
    assert!(!shares.are_one());
    let share = shares.of(GroupId(9));
    assert_eq!((share.keyspace, share.weight), (ORDERS, 7));
    assert_eq!(shares.of(GroupId::FIRST_SHARD).keyspace, KeyspaceId::FIRST);
    assert_eq!(shares.of(GroupId::META), Share::CLUSTER);
    map.keyspaces.remove(&ORDERS);
    tenants.update(&map);
    assert!(tenants.shares().are_one());
}

#[test]
fn a_keyspace_that_is_gone_is_forgotten_once_it_is_not_used() {
    let tenants = Tenants::default();
    let tenant = tenants.get(ORDERS);
    let none = MetaState::default();
    tenants.update(&none);
    assert!(Arc::ptr_eq(&tenant, &tenants.get(ORDERS)));
    drop(tenant);
    tenants.update(&none);
    assert!(tenants.all.read().is_empty());
}

#[test]
fn the_shards_of_a_keyspace_are_full_for_as_long_as_it_is() {
    let (tenants, mut map) = (Tenants::default(), map(KeyspaceLimits::default()));
    let is_full = [KeyspaceId::FIRST, ORDERS].map(|full| {
        map.keyspaces
            .iter_mut()
            .for_each(|(id, record)| record.full = *id == full);
        tenants.update(&map);
        tenants.is_full(GroupId::FIRST_SHARD)
    });
    assert_eq!(is_full, [true, false]);
}

#[test]
fn a_tenant_gets_three_quarters_of_the_watches_and_a_keyspace_that_is_alone_gets_all() {
    let tenants = Tenants::default();
    tenants.set_watches_max(1_000);
    let fill = |keyspace| {
        let mut watches = TenantWatches::new(tenants.get(keyspace));
        while watches.admit() {}
        watches
    };
    assert_eq!(fill(KeyspaceId::FIRST).count, 1_000);
    tenants.update(&map(KeyspaceLimits::default()));
    let flood = fill(ORDERS);
    assert_eq!(flood.count, 750);
    assert!(tenants.get(ORDERS).open_stream().is_none());
    let stream = tenants.get(KeyspaceId::FIRST).open_stream();
    assert!(stream.is_some() && fill(KeyspaceId::FIRST).count > 150);
    drop((flood, stream));
    assert_eq!(tenants.watches(), 0);
}

#[test]
fn only_the_tenant_with_a_large_key_index_is_beyond_its_share_until_it_has_freed_some() {
    let mut map = map(KeyspaceLimits::default());
    let (first, second) = (GroupId::FIRST_SHARD, GroupId(2));
    let tenants = Tenants::default();
    tenants.set_used(SharedSpace::Index, 1_000, 1_000, &[(first, 999)]);
    assert!(tenants.over_share(SharedSpace::Index).is_empty(), "it is alone");
    let mut shard = map.shards[&first].clone();
    shard.keyspace = ORDERS;
    map.shards.insert(second, shard);
    tenants.update(&map);
    for (bytes, is_over) in [(740, false), (745, true), (735, true), (730, false), (2_000, true)] {
        tenants.set_used(SharedSpace::Index, 1_000, 1_000, &[(first, 10), (second, bytes)]);
        assert_eq!(
            tenants.over_share(SharedSpace::Index),
            BTreeSet::from_iter(is_over.then_some(ORDERS)),
            "{bytes}"
        );
        assert_eq!(tenants.is_over_share(SharedSpace::Index, || ORDERS), is_over);
    }
    // Other files have taken all of a volume that tenants would share.
    tenants.set_used(SharedSpace::Volume, 2_010, 66_000, &[(first, 10), (second, 2_000)]);
    assert_eq!(tenants.over_share(SharedSpace::Volume), [ORDERS].into());
    tenants.set_used(SharedSpace::Volume, 20, 64_020, &[(first, 10), (second, 10)]);
    assert!(tenants.over_share(SharedSpace::Volume).is_empty());
}

#[test]
fn a_quiet_keyspace_gets_some_calls_beside_many_floods_and_the_pool_stays_bounded() {
    const CAPACITY: u64 = 32 << 20;
    const CALL_BYTES: u64 = 8 << 10;
    let tenants = Tenants::default();
    tenants.update(&map(KeyspaceLimits::default()));
    let flood = |id| {
        let tenant = tenants.get(KeyspaceId(id));
        Vec::from_iter(std::iter::from_fn(|| {
            tenant.hold(ClientPool::Calls, CAPACITY, CALL_BYTES)
        }))
    };
    let floods = Vec::from_iter((2..1_002).map(flood));
    assert_eq!(floods[100].len(), 8);
    assert!(floods.iter().map(|calls| calls.len() as u64).sum::<u64>() * CALL_BYTES <= CAPACITY / 4 * 5);
}
