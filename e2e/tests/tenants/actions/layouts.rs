//! Tenants come and go.

use rand::RngExt;
use serde_json::json;

use crate::bed::CLUSTER_NAME;
use crate::bed::api::{LAYOUT, condition, is_ready, manifest};
use crate::sequence::Sequence;
use crate::step::NAMES;
use crate::tenant::{Life, SPLIT_KEY, Tenant};

/// Of the first name. The operator assigns the others.
const DECLARED_PORT: u16 = 2479;

impl Sequence<'_> {
    pub(super) fn create(&mut self) {
        let name = self.step.name;
        // Among three members, only a single replica keeps its quorum without the meta group.
        let is_single = self.random.random() && self.plan.members == 3 && self.is_upgraded;
        let replicas = if is_single { 1 } else { self.plan.members.min(3) };
        let mut spec =
            json!({"clusterRef": {"name": CLUSTER_NAME}, "keyspace": name, "replicas": replicas, "service": {}});
        if name == NAMES[0] {
            spec["port"] = DECLARED_PORT.into();
        }
        if self.random.random_ratio(1, 5) {
            spec["shards"] = 2.into();
            spec["partitioning"] = json!({"range": {"splitKeys": [SPLIT_KEY]}});
        }
        let mut tenant = Tenant::new(format!("{name} of step {}", self.number), manifest(LAYOUT, name, spec));
        if let Some(predecessor) = self.tenants.remove(name) {
            tenant.terms = predecessor.terms.clone();
            self.predecessors.push(predecessor);
        }
        self.tenants.insert(name, tenant);
        self.declare();
    }

    pub(super) fn declare(&mut self) {
        self.tenant().life = Life::Declared;
        let layout = self.tenant().layout.clone();
        self.apply(&layout);
        self.await_object(LAYOUT, self.step.name, "is ready", is_ready);
    }

    pub(super) fn retain(&mut self) {
        self.remove(LAYOUT, self.step.name);
        self.tenant().life = Life::Retained;
    }

    pub(super) fn delete(&mut self, name: &str, grace_seconds: Option<u64>, life: Life) {
        let layout = self.site().api.get(LAYOUT, name).unwrap();
        let policy = json!({"spec": {"deletionPolicy": "Delete", "deletionGraceSeconds": grace_seconds.unwrap_or(0)}});
        self.site().api.patch(&layout, policy);
        self.await_object(LAYOUT, name, "has its policy", |layout| {
            layout["spec"]["deletionPolicy"] == "Delete"
                && layout["status"]["observedGeneration"] == layout["metadata"]["generation"]
        });
        self.remove(LAYOUT, name);
        self.named(name).life = life;
        self.backups.is_after_deletions = false;
        for member in 0..self.plan.members {
            drop(self.named(name).read(member));
        }
    }

    pub(super) fn undelete(&mut self) {
        let tenant = self.tenant();
        tenant.layout["spec"]["tenantUID"] = tenant.uid.clone();
        self.declare();
        self.backups.is_after_deletions = false;
        // Its Service may be a new one of the same name. The port and the certificate stay.
        let address = self.published(self.step.name).address;
        self.tenant().access.as_mut().unwrap().address = address;
    }

    pub(super) fn claim_reserved_name(&mut self) {
        let (name, mut layout) = (self.step.name, self.tenant().layout.clone());
        layout["spec"]["tenantUID"].take();
        self.apply(&layout);
        let uid = self.tenant().uid.as_str().unwrap_or("its UID").to_owned();
        self.await_object(LAYOUT, name, "says how to bring the tenant back", |layout| {
            assert!(!is_ready(layout), "{name} is given out during its grace period");
            condition(layout, "Ready")["message"]
                .as_str()
                .is_some_and(|message| message.contains(&uid))
        });
        self.remove(LAYOUT, name);
    }
}
