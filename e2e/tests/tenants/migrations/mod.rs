//! A tenant moves between two clusters, with a fault at a drawn step of each move. Its client writes and reads at the members of
//! both all the time, so a cluster that serves too early or too long contradicts the model.

mod faults;
mod from_etcd;
mod lost_source;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use self::faults::{FAULTS, MoveFault, STEPS, ask};
use crate::bed::api::{CLUSTER, LAYOUT, MIGRATION, Object, condition, is_ready, manifest};
use crate::bed::platform::Platform;
use crate::bed::{Bed, PAIR, PAIR_HOSTS, Site, is_owned_by};
use crate::sequence::summary;
use crate::tenant::{Access, SPLIT_KEY, Tenant, service_of};
use crate::{Counts, FULL_SEQUENCES, Plan, eventually, run_with, seeds, setting};

const NAME: &str = "blue";
/// Declared, so that the client knows it in both clusters.
const PORT: u16 = 2479;
const CLIENT_PAUSE: Duration = Duration::from_millis(25);
const FULL_MOVES: usize = 3;

fn plan(seed: u64, length: usize) -> Plan {
    Plan {
        name: format!("move-{seed}"),
        members: PAIR_HOSTS / 2,
        first_steps: Vec::new(),
        ..Plan::drawn(seed, length)
    }
}

pub(crate) fn await_object(site: &Site, kind: &str, name: &str, holds: impl Fn(&Value) -> bool) -> Object {
    eventually(&format!("{kind} {name} is as expected"), || {
        let object = site.api.get(kind, name).ok_or("it is absent")?;
        if holds(&object) {
            Ok(object)
        } else {
            Err(summary(&object))
        }
    })
}

fn await_reason(site: &Site, kind: &str, name: &str, reason: &str) -> Object {
    await_object(site, kind, name, |object| {
        condition(object, "Ready")["reason"] == reason
    })
}

pub(crate) fn remove(site: &Site, kind: &str, name: &str) {
    eventually(&format!("{kind} {name} is gone"), || {
        site.api
            .get(kind, name)
            .inspect(|object| site.api.delete(object))
            .map_or(Ok(()), |object| Err(summary(&object)))
    });
}

pub(crate) fn cluster(site: &Site, plan: &Plan, name: &str) -> Value {
    let spec = json!({
        "members": plan.members, "version": site.platform.current.version,
        "storage": {"size": "1Gi"}, "tls": {"mode": if plan.has_tls { "Auto" } else { "Disabled" }},
    });
    manifest(CLUSTER, name, spec)
}

/// Runs a story in a site whose first cluster is declared.
pub(crate) fn in_site(platform: &Arc<Platform>, plan: &Plan, story: impl FnOnce(&Site)) -> Result<(), String> {
    in_empty_site(platform, plan, |site| {
        site.install(Some(&platform.current));
        site.api.create(&cluster(site, plan, PAIR[0]));
        story(site);
    })
}

pub(crate) fn in_empty_site(platform: &Arc<Platform>, plan: &Plan, story: impl FnOnce(&Site)) -> Result<(), String> {
    let folder = platform.folder.join(&plan.name);
    let mut bed = Bed::start(platform, &folder, plan.name.clone(), PAIR_HOSTS);
    let told = catch_unwind(AssertUnwindSafe(|| {
        story(&bed.site);
        bed.check();
    }));
    if told.is_err() {
        bed.site.dump();
        return Err(format!(
            "{} has failed; its logs are in {}",
            plan.name,
            folder.display()
        ));
    }
    drop(bed);
    std::fs::remove_dir_all(folder).map_err(|error| error.to_string())
}

struct MovingTenant<'a> {
    site: &'a Site,
    plan: &'a Plan,
    tenant: Tenant,
    /// Of [`PAIR`].
    side: usize,
}

impl<'a> MovingTenant<'a> {
    fn create(site: &'a Site, plan: &'a Plan) -> Self {
        let mut spec = json!({"clusterRef": {"name": PAIR[0]}, "keyspace": NAME, "service": {}, "port": PORT});
        if plan.seed % 3 == 2 {
            (spec["shards"], spec["partitioning"]) = (json!(2), json!({"range": {"splitKeys": [SPLIT_KEY]}}));
        }
        let mut tenant = Tenant::new(plan.name.clone(), manifest(LAYOUT, NAME, spec));
        site.api.create(&cluster(site, plan, PAIR[1]));
        site.api.create(&tenant.layout);
        tenant.uid = await_object(site, LAYOUT, NAME, is_ready)["status"]["tenantUID"].clone();
        tenant.access = Some(eventually("the tenant is published", || Access::published(site, NAME)));
        PAIR.iter()
            .for_each(|name| drop(await_object(site, CLUSTER, name, is_ready)));
        Self {
            site,
            plan,
            tenant,
            side: 0,
        }
    }

    /// The client goes from member to member meanwhile.
    fn with_client(&mut self, act: impl FnOnce()) {
        let (tenant, (acting, ended)) = (&mut self.tenant, mpsc::channel::<()>());
        thread::scope(|scope| {
            scope.spawn(move || {
                for round in (0..).take_while(|_| ended.recv_timeout(CLIENT_PAUSE) == Err(RecvTimeoutError::Timeout)) {
                    let [one, other] = [round, round + PAIR_HOSTS / 2].map(|host| host % PAIR_HOSTS);
                    drop((tenant.put(one), tenant.read(other), tenant.put(other), tenant.read(one)));
                    if round % 4 != 0 {
                        drop((tenant.delete_oldest(one), tenant.delete_oldest(other)));
                    }
                }
            });
            act();
            drop(acting);
        });
    }

    fn order(&self, name: &str, switch: &str) -> Object {
        self.site.api.create(&manifest(
            MIGRATION,
            name,
            json!({"layout": NAME, "toCluster": PAIR[1 - self.side], "switch": switch}),
        ));
        await_object(self.site, MIGRATION, name, |_| true)
    }

    /// Stops the operator once it has permitted a switch. The Service then leads to the cluster that serves, without an operator.
    fn stop_operator_in_switch(&mut self) {
        let (site, mut hosts) = (self.site, self.site.hosts_of(1 - self.side));
        let mut await_target = |what: &str, holds: fn(&Value) -> bool| {
            eventually(what, || {
                let state = ask(site, &mut hosts);
                holds(&state).then_some(()).ok_or_else(|| state.to_string())
            });
        };
        await_target("the switch is permitted", |state| {
            state["load"]["switch"].is_object() || state["tenant"]["phase"] == "Live"
        });
        site.stop_operator();
        await_target("no switch is permitted or under way", |state| {
            let load = &state["load"];
            state.is_object() && load["switch"].is_null() && load["progress"]["phase"] != "Switching"
        });
        eventually("the Service leads to the tenant", || {
            self.tenant.put(site.endpoints(&service_of(NAME))[0])
        });
        site.install(Some(&site.platform.current));
    }

    /// All members of its cluster serve it, through the same Service and certificate, and no others.
    fn check(&mut self) {
        let site = self.site;
        let layout = await_object(site, LAYOUT, NAME, |layout| {
            is_ready(layout) && layout["status"]["movedTo"].as_str().unwrap_or(PAIR[0]) == PAIR[self.side]
        });
        assert_eq!(layout["status"]["tenantUID"], self.tenant.uid);
        let (own, cluster) = (
            &site.hosts_of(self.side)[..self.plan.members],
            await_object(site, CLUSTER, PAIR[self.side], is_ready),
        );
        await_object(site, "Service", &service_of(NAME), |service| {
            is_owned_by(service, &cluster) && site.endpoints(&service_of(NAME)) == own
        });
        await_object(site, "Secret", &service_of(NAME), |secret| {
            is_owned_by(secret, &cluster)
        });
        let (now, first) = (
            Access::published(site, NAME).unwrap(),
            self.tenant.access.as_ref().unwrap(),
        );
        assert!((&now.address, &now.certificate) == (&first.address, &first.certificate));
        for host in own {
            eventually("the tenant serves", || {
                self.tenant.put(*host).and_then(|()| self.tenant.read(*host))
            });
        }
        assert!(
            site.hosts_of(1 - self.side)
                .into_iter()
                .all(|host| self.tenant.read(host).is_err())
        );
        assert_eq!(self.tenant.violations, [""; 0]);
    }
}

fn drawn_moves(platform: &Arc<Platform>, plan: &Plan, counts: &Counts) -> Result<(), String> {
    in_site(platform, plan, |site| {
        let (mut moving, mut random) = (MovingTenant::create(site, plan), StdRng::seed_from_u64(plan.seed));
        for number in 0..plan.length {
            let (name, side, fault) = (format!("move-{number}"), moving.side, MoveFault::draw(&mut random));
            let migration = moving.order(&name, "Automatic");
            moving.with_client(|| {
                let step = fault.cause(site, side, &migration);
                println!("{}, {name}: {fault:?}, at {step:?}", plan.name);
                for what in [format!("{step:?}"), format!("{:?}", fault.kind)] {
                    *counts.lock().entry(what).or_default() += 1;
                }
                eventually("the migration ends", || {
                    let open = site
                        .api
                        .get(MIGRATION, &name)
                        .filter(|migration| fault.cancels() || !is_ready(migration));
                    open.map_or(Ok(()), |migration| Err(summary(&migration)))
                });
            });
            if !fault.cancels() || site.api.get_uncached(LAYOUT, NAME).unwrap()["status"]["movedTo"] == PAIR[1 - side] {
                moving.side = 1 - side;
            }
            moving.check();
        }
    })
}

fn git_is_applied_again(site: &Site, plan: &Plan) {
    let mut moving = MovingTenant::create(site, plan);
    moving.order("same-name", "Manual");
    await_reason(site, MIGRATION, "same-name", "AwaitingSwitch");
    remove(site, MIGRATION, "same-name");
    moving.check();

    let migration = moving.order("same-name", "Manual");
    let following = await_reason(site, MIGRATION, "same-name", "AwaitingSwitch");
    assert_eq!(
        (
            &following["status"]["comparedKeys"],
            &following["status"]["lagRevisions"]
        ),
        (&json!(1), &json!(0))
    );
    moving.order("rival", "Automatic");
    await_reason(site, MIGRATION, "rival", "AnotherMigration");
    site.api.patch(&migration, json!({"spec": {"switch": "Automatic"}}));
    moving.with_client(|| drop(await_object(site, MIGRATION, "same-name", is_ready)));
    remove(site, MIGRATION, "same-name");
    remove(site, LAYOUT, NAME);
    moving.order("same-name", "Automatic");
    site.api.create(&moving.tenant.layout);
    await_object(site, MIGRATION, "same-name", is_ready);
    moving.side = 1;
    moving.check();

    let rival = await_object(site, MIGRATION, "rival", is_ready);
    assert!(summary(&rival).contains("has moved nothing"), "{}", summary(&rival));

    for name in ["back", "again"] {
        moving.order(name, "Automatic");
        if name == "back" {
            moving.stop_operator_in_switch();
        }
        await_object(site, MIGRATION, name, is_ready);
        moving.side = 1 - moving.side;
    }
    remove(site, MIGRATION, "back");
    moving.order("back", "Automatic");
    await_reason(site, MIGRATION, "back", "Failed");

    remove(site, CLUSTER, PAIR[0]);
    site.api.patch(
        &site.api.get(LAYOUT, NAME).unwrap(),
        json!({"spec": {"clusterRef": {"name": PAIR[1]}}}),
    );
    await_object(site, LAYOUT, NAME, |layout| layout["status"]["observedGeneration"] == 2);
    moving.check();

    remove(site, LAYOUT, NAME);
    site.api.create(&moving.tenant.layout);
    let stale = await_reason(site, LAYOUT, NAME, "NameTaken");
    assert!(summary(&stale).contains("spec.clusterRef.name: next"));
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver: cargo xtask setup"]
fn a_move_outlasts_its_objects_and_its_source_and_a_tenant_comes_in_from_etcd() {
    let plans = [1, 3].map(|seed| Plan {
        members: 1,
        ..plan(seed, 0)
    });
    run_with(&plans, plans.len(), |platform, plan, _| {
        in_site(platform, plan, |site| {
            if plan.seed == 1 {
                git_is_applied_again(site, plan)
            } else {
                from_etcd::story(site, plan)
            }
        })
    });
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver: cargo xtask long migrations"]
fn long_a_tenant_stays_linearizable_across_both_clusters_in_drawn_sequences() {
    let moves = setting("ALTHING_MODEL_STEPS").unwrap_or(FULL_MOVES);
    let plans = Vec::from_iter(seeds().into_iter().map(|seed| plan(seed, moves)));
    let side_by_side =
        setting("ALTHING_MODEL_PARALLEL").unwrap_or(3 * thread::available_parallelism().unwrap().get() / 2);
    let counts = run_with(&plans, side_by_side, drawn_moves);
    if plans.len() as u64 >= FULL_SEQUENCES && moves >= FULL_MOVES {
        let mut kinds = [
            &FAULTS.map(|kind| format!("{kind:?}"))[..],
            &STEPS.map(|step| format!("{step:?}")),
        ]
        .concat();
        kinds.retain(|kind| !counts.contains_key(kind));
        assert!(kinds.is_empty(), "these have never happened: {kinds:?}");
    }
}
