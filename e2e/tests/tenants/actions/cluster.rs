//! What happens to the whole cluster.

use serde_json::{Value, json};

use super::NOT_RESTORED;
use super::backups::storage;
use crate::bed::api::{BACKUP, CLUSTER, LAYOUT, RESTORE, condition, is_ready, manifest, name, text};
use crate::bed::platform::Release;
use crate::bed::{Bed, CLUSTER_NAME, FOLLOWER, is_owned_by, member_name};
use crate::sequence::Sequence;
use crate::tenant::Life;

impl Sequence<'_> {
    fn release(&self) -> &Release {
        let platform = &self.site().platform;
        platform
            .earlier
            .as_ref()
            .filter(|_| !self.is_upgraded)
            .unwrap_or(&platform.current)
    }

    pub(crate) fn declare_cluster(&mut self, restore_from: Value) {
        let spec = json!({
            "members": self.plan.members, "version": self.release().version, "storage": {"size": "10Gi"},
            "tls": {"mode": if self.plan.has_tls { "Auto" } else { "Disabled" }}, "restoreFrom": restore_from,
        });
        self.apply(&manifest(CLUSTER, CLUSTER_NAME, spec));
        self.site().install(Some(self.release()));
    }

    pub(crate) fn await_cluster(&mut self) {
        self.await_object(CLUSTER, CLUSTER_NAME, "is ready and at rest", |cluster| {
            is_ready(cluster) && condition(cluster, "Progressing")["status"] != "True"
        });
    }

    pub(super) fn upgrade(&mut self) {
        self.is_upgraded = true;
        self.site().install(Some(self.release()));
        let (api, version) = (&self.site().api, self.release().version.clone());
        api.patch(
            &api.get(CLUSTER, CLUSTER_NAME).unwrap(),
            json!({"spec": {"version": version}}),
        );
        for member in (0..self.plan.members).rev() {
            self.await_object("Pod", &member_name(member), "is upgraded", |pod| {
                is_ready(pod) && text(&pod["spec"]["containers"][0]["image"]).ends_with(&version)
            });
        }
        self.await_cluster();
    }

    pub(super) fn recreate_objects(&mut self) {
        // It is bound to the UID of its cluster.
        self.remove(BACKUP, FOLLOWER);
        let site = self.site().clone();
        site.install(None);
        let mut declared = [CLUSTER, LAYOUT, RESTORE].map(|kind| site.api.list(kind)).concat();
        declared.retain(|object| object["metadata"]["ownerReferences"].is_null());
        for dependent in site.api.all() {
            // Velero restores objects without their owners, and no finished Job.
            if dependent["kind"] != "Job"
                && dependent["kind"] != RESTORE
                && declared.iter().any(|owner| is_owned_by(&dependent, owner))
            {
                site.api
                    .patch(&dependent, json!({"metadata": {"ownerReferences": null}}));
            }
        }
        for object in &declared {
            let kind = text(&object["kind"]);
            site.api.patch(object, json!({"metadata": {"finalizers": null}}));
            self.remove(kind, name(object));
            let mut copy = manifest(kind, name(object), object["spec"].clone());
            for field in ["labels", "annotations", "finalizers"] {
                copy["metadata"][field] = object["metadata"][field].clone();
            }
            self.apply(&copy);
        }
        site.install(Some(self.release()));
        self.await_cluster();
        self.await_spent_orders();
    }

    /// Only the backups and the manifests are left, which are applied to another namespace.
    pub(super) fn lose_cluster(&mut self) {
        // A restore rightly brings back a tenant that was deleted after the backup, which the model does not follow.
        if !self.backups.is_after_deletions {
            self.back_up();
            self.settle();
        }
        let namespace = format!("{}-{}", self.plan.name, self.number);
        self.bed = Bed::start(&self.site().platform, &self.folder, namespace, self.plan.members);
        self.predecessors.iter_mut().for_each(|tenant| tenant.access = None);
        let (mut manifests, mut unsaved) = (Vec::new(), Vec::new());
        for (keyspace, tenant) in &mut self.tenants {
            (tenant.access, tenant.marked) = (None, None);
            let is_saved = !tenant.model.saved.is_empty();
            if tenant.life == Life::Declared {
                if !is_saved {
                    unsaved.push(*keyspace);
                    // Without its UID, nothing tells it from its predecessor, whose backup may be the name's last.
                    if self.predecessors.iter().any(|other| name(&other.layout) == *keyspace) {
                        tenant.layout["spec"]["tenantUID"] = tenant.uid.clone();
                    }
                }
                manifests.push(tenant.layout.clone());
            }
            if is_saved && tenant.is_live() {
                tenant.model.lose_unsaved();
            } else {
                tenant.life = Life::Gone;
            }
        }
        self.backups.orders.retain(|order| order.outlives_cluster);
        manifests.extend(self.backups.orders.iter().map(|order| order.manifest.clone()));
        manifests.iter().for_each(|object| self.apply(object));
        self.arm_fault();
        self.declare_cluster(json!({"storage": storage(), "history": self.backups.history}));
        self.await_cluster();
        for keyspace in unsaved {
            self.until("a tenant without a backup is closed", |this| {
                this.has_reason_and_alert(keyspace)
            });
            self.note(NOT_RESTORED);
            self.delete(keyspace, None, Life::Gone);
        }
        self.await_spent_orders();
    }
}
