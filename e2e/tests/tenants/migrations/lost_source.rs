//! The source of a move is lost in the switch, and returns.

use std::thread::sleep;
use std::time::Duration;

use althing_harness::forced_swap::{end_request, freeze_request};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::faults::ask;
use super::{MovingTenant, NAME, PORT, await_object, await_reason, cluster, in_site, plan, remove};
use crate::bed::api::{CLUSTER, LAYOUT, MIGRATION, RESTORE, is_ready, manifest};
use crate::bed::{BACKUP_CLAIM, PAIR, Site, THIRD, THIRD_HOST};
use crate::sequence::summary;
use crate::{Plan, eventually, run_with};

/// Beyond that, a source does not thaw by itself.
const LOSS: Duration = Duration::from_secs(31);
/// Longer than any freeze that expires.
const FREEZE: Duration = Duration::from_secs(13);

/// A move that follows its source, and whose switch the test makes.
struct ManualSwitch<'a> {
    moving: MovingTenant<'a>,
    source: usize,
    target: usize,
    load: Value,
}

impl<'a> ManualSwitch<'a> {
    fn begin(site: &'a Site, plan: &'a Plan) -> Self {
        let mut moving = MovingTenant::create(site, plan);
        moving.check();
        moving.order("move", "Manual");
        await_reason(site, MIGRATION, "move", "AwaitingSwitch");
        let [source, target] = [0, 1].map(|side| site.hosts_of(side)[0]);
        let load = ask(site, &mut [target])["load"]["id"].take();
        Self {
            moving,
            source,
            target,
            load,
        }
    }

    /// Returns its operation.
    fn freeze(&self) -> Value {
        let site = self.moving.site;
        let [source, target] = [self.source, self.target].map(|host| ask(site, &mut [host]));
        let freeze = freeze_request(&source, &target, PAIR[1]);
        site.post(self.source, &format!("/v1/keyspaces/{NAME}/departure"), &freeze)["departure"]["operation"].take()
    }

    fn prepare(&self, operation: &Value) {
        let site = self.moving.site;
        let note = json!({"cluster": {"id": ask(site, &mut [self.source])["cluster"], "operation": operation}});
        let layout = json!({"shards": 1, "replicas": 1, "port": PORT});
        let prepare = json!({"prepare": {"id": self.load, "note": note.to_string(), "layout": layout}});
        site.post(self.target, &format!("/v1/keyspaces/{NAME}/preparation"), &prepare);
    }

    fn signal_source(&self, signal: Signal) {
        let site = self.moving.site;
        site.signal(&site.member(self.source).1, signal);
    }

    /// As the manual says.
    fn force_swap(&mut self) {
        let site = self.moving.site;
        for (step, body) in [("end", end_request()), ("swap", json!({}))] {
            site.post(self.target, &format!("/v1/loads/{}/{step}", self.load), &body);
        }
        await_reason(site, MIGRATION, "move", "SourceUnreachable");
        await_object(site, LAYOUT, NAME, |layout| layout["status"]["movedTo"] == PAIR[1]);
        self.moving.side = 1;
        eventually("the target serves", || self.moving.tenant.put(self.target));
    }

    /// Lets the source return while neither the operator nor a Job can tell it anything.
    fn return_alone(&mut self) {
        let site = self.moving.site;
        site.stop_operator();
        let (network, tenant) = (&site.network, &mut self.moving.tenant);
        network.refuse(&[self.source], network.address(network.jobs()), "2379:2381");
        sleep(LOSS);
        site.signal(&site.member(self.source).1, Signal::CONT);
        sleep(FREEZE);
        assert_eq!(ask(site, &mut [self.source])["departure"]["phase"], "Frozen");
        assert!(tenant.put(self.source).is_err() && tenant.read(self.source).is_err());
        site.install(Some(&site.platform.current));
    }
}

fn await_message(site: &Site, kind: &str, name: &str, text: &str) {
    await_object(site, kind, name, |object| summary(object).contains(text));
}

fn a_frozen_source_stays_closed_and_hands_over(mut switch: ManualSwitch<'_>) {
    switch.prepare(&switch.freeze());
    switch.signal_source(Signal::STOP);
    switch.force_swap();
    switch.return_alone();
    let site = switch.moving.site;
    await_reason(site, MIGRATION, "move", "Complete");
    assert_eq!(ask(site, &mut [switch.source])["departure"]["phase"], "Moved");
    site.network.heal(&[switch.source]);
    switch.moving.check();
    switch.moving.order("back", "Automatic");
    await_object(site, MIGRATION, "back", is_ready);
    switch.moving.side = 0;
    switch.moving.check();
}

fn a_source_that_had_thawed_deletes_its_twin(mut switch: ManualSwitch<'_>) {
    switch.prepare(&json!(1));
    switch.signal_source(Signal::STOP);
    switch.force_swap();
    switch.signal_source(Signal::CONT);
    let site = switch.moving.site;
    await_reason(site, MIGRATION, "move", "LaterWrites");
    switch.moving.check();

    remove(site, LAYOUT, NAME);
    let tenant = &mut switch.moving.tenant;
    tenant.layout["spec"]["tenantUID"] = tenant.uid.clone();
    site.api.create(&tenant.layout);
    await_reason(site, LAYOUT, NAME, "NameTaken");
    assert_eq!(ask(site, &mut [switch.source])["tenant"]["phase"], "Deleted");
    await_reason(site, MIGRATION, "move", "LaterWrites");
}

fn a_frozen_source_whose_move_is_deleted_serves_again(mut switch: ManualSwitch<'_>) {
    let site = switch.moving.site;
    switch.freeze();
    switch.signal_source(Signal::STOP);
    remove(site, MIGRATION, "move");
    switch.return_alone();
    switch.moving.check();
}

/// The Job is still there, and the load prepared.
fn a_frozen_source_stays_closed_while_a_third_cluster_may_serve(mut switch: ManualSwitch<'_>) {
    let site = switch.moving.site;
    site.api.create(&cluster(site, switch.moving.plan, THIRD));
    await_object(site, CLUSTER, THIRD, is_ready);
    switch.prepare(&switch.freeze());
    switch.signal_source(Signal::STOP);
    let uid = switch.moving.tenant.uid.as_str().unwrap().to_owned();
    let awaits_restore = json!({"shards": 1, "replicas": 1, "loading": true});
    site.call(
        "PUT",
        THIRD_HOST,
        &format!("/v1/keyspaces/{NAME}?uid={uid}"),
        &awaits_restore,
    );
    switch.return_alone();
    await_message(site, LAYOUT, NAME, "RaftCluster third has it too");
    site.network.heal(&[switch.source]);
    await_message(site, MIGRATION, "move", "the operator opens it");

    let third = format!("{THIRD}-0");
    site.signal(&third, Signal::STOP);
    await_message(site, LAYOUT, NAME, "RaftCluster third does not answer");
    assert_eq!(ask(site, &mut [switch.source])["departure"]["phase"], "Frozen");
    site.signal(&third, Signal::CONT);

    let storage = json!({"volume": {"claimName": BACKUP_CLAIM}});
    let awaits_cluster = json!({"clusterRef": {"name": "fourth"}, "keyspace": NAME, "storage": storage});
    site.api.create(&manifest(RESTORE, "late", awaits_cluster));
    let deletion = format!("/v1/tenants/{uid}/deletion");
    site.call("PUT", THIRD_HOST, &deletion, &json!({"graceSeconds": 600}));
    await_message(site, LAYOUT, NAME, "RaftRestore late has not ended");
    assert_eq!(ask(site, &mut [switch.source])["departure"]["phase"], "Frozen");
    remove(site, RESTORE, "late");
    switch.moving.check();
    await_reason(site, MIGRATION, "move", "AwaitingSwitch");
}

fn a_new_layout_does_not_get_a_tenant_that_was_purged_at_the_target(mut switch: ManualSwitch<'_>) {
    let site = switch.moving.site;
    switch.prepare(&switch.freeze());
    switch.signal_source(Signal::STOP);
    switch.force_swap();
    let layout = site.api.get(LAYOUT, NAME).unwrap();
    site.api.patch(
        &layout,
        json!({"spec": {"deletionPolicy": "Delete", "deletionGraceSeconds": 0}}),
    );
    await_object(site, LAYOUT, NAME, |layout| {
        layout["metadata"]["finalizers"]
            .to_string()
            .contains("althing.dev/keyspace")
    });
    remove(site, LAYOUT, NAME);
    switch.return_alone();
    await_reason(site, MIGRATION, "move", "Moved");

    site.api.create(&switch.moving.tenant.layout);
    await_message(site, LAYOUT, NAME, "does not name it in spec.tenantUID");
    assert_eq!(ask(site, &mut [switch.source])["departure"]["phase"], "Frozen");
    let (layout, uid) = (site.api.get(LAYOUT, NAME).unwrap(), &switch.moving.tenant.uid);
    site.api.patch(&layout, json!({"spec": {"tenantUID": uid}}));
    assert_eq!(await_object(site, LAYOUT, NAME, is_ready)["status"]["tenantUID"], *uid);
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver: cargo xtask long migrations"]
fn long_only_one_cluster_serves_after_the_return_of_a_source_that_was_lost_in_the_switch() {
    // These seeds have one shard, and no TLS.
    let plans = [0, 4, 6, 10, 12].map(|seed| Plan {
        members: 1,
        ..plan(seed, 0)
    });
    run_with(&plans, plans.len(), |platform, plan, _| {
        let story = match plan.seed {
            0 => a_frozen_source_stays_closed_and_hands_over,
            4 => a_source_that_had_thawed_deletes_its_twin,
            6 => a_frozen_source_whose_move_is_deleted_serves_again,
            10 => a_frozen_source_stays_closed_while_a_third_cluster_may_serve,
            _ => a_new_layout_does_not_get_a_tenant_that_was_purged_at_the_target,
        };
        in_site(platform, plan, |site| story(ManualSwitch::begin(site, plan)))
    });
}
