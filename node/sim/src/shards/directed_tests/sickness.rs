//! A sick member is no worse than a dead one: each seed draws its sickness and its role.

use super::{MEMBERS, SECOND, ScriptedCluster, TaskResult};
use crate::rng::Rng;
use crate::shards::World;
use crate::shards::tenant_client::{at_scheduler, create};
use crate::testbed::Fault;
use crate::testbed::conditions::MS;
use crate::world::scenario::Scenario;
use crate::{Profile, Run};
use althing_raft::ids::GroupId;
use althing_routing::health::Sickness;
use althing_routing::platform::Replicas as _;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::KeyspaceSpec;
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::ops::{Command, KeyRange, Put, Range, Revision};
use althing_store::watch::{WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use std::cell::Cell;
use std::rc::Rc;

const TENANTS: usize = 8;
const SHARDED_TENANTS: usize = 2;
const FOR_EVER: u64 = 3_600 * SECOND;
/// A request that touched the slow disk would take longer.
const SERVED_WITHIN: u64 = 250 * MS;

struct TenantWatch {
    machine: usize,
    tenant: KeyspaceId,
    seen: Rc<Cell<Revision>>,
}

impl ScriptedCluster {
    fn add_tenant(&self, number: usize) -> TaskResult<Option<KeyspaceId>> {
        let (simulation, spec) = (
            Rc::clone(&self.simulation),
            KeyspaceSpec {
                shards: if number < SHARDED_TENANTS { 3 } else { 1 },
                split_keys: vec!["s".into(), "u".into()],
                replicas: Some(3),
                ..KeyspaceSpec::default()
            },
        );
        self.spawn(
            async move { at_scheduler(&simulation, |shell| create(shell, format!("t{number}"), spec.clone())).await },
        )
    }

    fn watch_tenant(&self, machine: usize, tenant: KeyspaceId) -> TenantWatch {
        let (mut session, seen) = (
            self.shell(machine).router(tenant).watch(),
            Rc::new(Cell::new(Revision(1))),
        );
        let spec = WatchSpec {
            keys: KeyRange::From(Bytes::new()),
            start: Some(Revision(2)),
            prev_kv: false,
            puts: true,
            deletes: true,
            progress_notify: false,
        };
        session.create(WatchId(1), spec);
        let (last, mut version) = (Rc::clone(&seen), 0);
        self.simulation.tasks.spawn(Some(machine), async move {
            loop {
                if let WatchUpdate::Events { events, .. } = session.next().await {
                    for kv in events.iter().map(|shared| &shared.event.kv) {
                        version += 1;
                        assert_eq!(kv.version, version, "each event comes once, in order");
                        last.set(kv.mod_revision);
                    }
                }
            }
        });
        TenantWatch { machine, tenant, seen }
    }

    fn use_tenant(&self, watch: &TenantWatch) -> TaskResult<Result<Revision, KeyspaceError>> {
        let router = self.shell(watch.machine).router(watch.tenant);
        self.spawn(async move {
            let put = Put {
                key: "t".into(),
                value: Some(vec![0; 3_000].into()),
                lease: Some(0),
                prev_kv: false,
            };
            let (written, _) = router.execute(Command::Put(put)).await?;
            let (_, found) = router
                .range(Range::of(KeyRange::Single("t".into())), ReadConsistency::Linearizable)
                .await?;
            assert!(found.kvs[0].mod_revision >= written);
            router.grant(None, 3_600).await?;
            Ok(written)
        })
    }

    /// Ten election timeouts of requests that may fail, and then one at each member for each tenant that must not.
    fn serves_soon(&self, watches: &[TenantWatch], what: &str) {
        for watch in watches.iter().cycle().take(100) {
            drop(self.use_tenant(watch));
            self.pass(SECOND / 10);
        }
        let requests = Vec::from_iter(watches.iter().map(|watch| self.use_tenant(watch)));
        self.pass(SERVED_WITHIN);
        for (watch, request) in watches.iter().zip(requests) {
            let (written, seen) = (request.take(), watch.seen.get());
            let is_served = matches!(written, Some(Ok(revision)) if seen >= revision);
            assert!(
                is_served,
                "{what}: keyspace {} at {}: {written:?}, events up to {seen}",
                watch.tenant, watch.machine
            );
        }
    }

    fn sicken(&self, machine: usize, kind: u64, rng: &mut Rng) {
        let (mut world, for_ns) = (self.world(), FOR_EVER);
        match kind {
            0 => world.strike(Fault::SlowSync {
                machine,
                sync_ns: rng.between(300, 1_500) * MS,
                for_ns,
            }),
            1 => world.strike(Fault::FreezeDisk {
                machine,
                for_ns,
                restarts: false,
            }),
            2 => world.strike(Fault::StallStore { machine, for_ns }),
            3 => world.machines[machine].shortage = Some(Sickness::VolumeFull),
            4 => world.machines[machine].shortage = Some(Sickness::MemoryFull),
            _ => {
                let (first, count) = (rng.below(4) as usize, rng.between(1, 3) as usize);
                for peer in (first..first + count).map(|step| (machine + 1 + step % 4) % MEMBERS) {
                    world.net.cut(machine, peer);
                    world.net.cut(peer, machine);
                }
            }
        }
    }
}

fn run(seed: u64) {
    let mut world = World::under(Scenario::scripted(seed, MEMBERS), Run::of(Profile::Shards, seed));
    world.initial_map();
    let (cluster, mut rng) = (ScriptedCluster::of(world), Rng::split(seed, "sickness", 0));
    let tenants = Vec::from_iter((0..TENANTS).map(|number| cluster.add_tenant(number)));
    let tenants = Vec::from_iter(tenants.iter().map(|tenant| cluster.join(tenant).unwrap()));
    cluster.pass(rng.between(15, 25) * SECOND);
    let pairs = (0..MEMBERS * TENANTS).map(|number| (number % MEMBERS, tenants[number % TENANTS]));
    let watches = Vec::from_iter(pairs.map(|(machine, tenant)| cluster.watch_tenant(machine, tenant)));
    cluster.pass(rng.between(SECOND, 6 * SECOND));
    let sick = if rng.chance(400) {
        cluster.leader(GroupId::META)
    } else {
        rng.below(MEMBERS as u64) as usize
    };
    let (kind, what) = (seed % 7, format!("seed {seed}, sickness {} at {sick}", seed % 7));
    cluster.sicken(sick, kind, &mut rng);
    cluster.serves_soon(&watches, &what);
    let node = cluster.shell(sick).node.clone();
    assert!(
        kind >= 5 || node.led_groups().is_empty(),
        "{what}: it leads {:?}",
        node.led_groups()
    );
    let bytes = || {
        node.softs()
            .into_keys()
            .map(|group| node.store(group).unwrap().rows_size().in_use)
            .sum::<u64>()
    };
    if cluster.world().machines[sick].shortage.is_some() {
        let before = bytes();
        cluster.serves_soon(&watches, &what);
        assert!(bytes() < before + (32 << 10), "{what}: its replicas grow");
    }
    {
        let world = &mut *cluster.world();
        world.machines[sick].repair(world.now, &mut world.queue);
        world.net.heal();
    }
    cluster.serves_soon(&watches, &format!("{what}, cured"));
    assert!(
        node.softs().keys().all(|group| !node.health.is_withdrawn(*group)),
        "{what}: it stays withdrawn"
    );
    cluster.check();
}

#[test]
fn within_ten_election_timeouts_every_tenant_is_served_at_every_member() {
    let first = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse().unwrap());
    (first..first + althing_search::amount(14, 300)).for_each(run);
}

#[test]
fn a_watch_goes_on_when_its_member_begins_to_serve_one_of_its_shards() {
    run(8_120_357);
}

#[test]
fn a_watch_behind_a_cut_link_waits_for_no_pushes() {
    run(270_199);
}

#[test]
fn a_replica_returns_although_reads_take_longer_than_an_election_timeout() {
    let report = crate::run(Run::of(Profile::Shards, 0x651c_b663_becc_1665));
    assert!(report.violations.is_empty(), "{report}");
}
