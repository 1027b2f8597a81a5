//! Backups, and orders to roll back.

use rand::RngExt;
use serde_json::{Value, json};

use super::{AT_REVISION, CANCELLED_EARLY, CANCELLED_LATE, REFUSED, ROLLED_BACK, UNDONE, follower};
use crate::bed::api::{BACKUP, LAYOUT, RESTORE, manifest, name, text};
use crate::bed::{BACKUP_CLAIM, CLUSTER_NAME};
use crate::model::Outcome;
use crate::sequence::{Sequence, summary};
use crate::step::Action;

/// So many `RaftRestore`s stay declared. Each costs time whenever objects are recreated.
const ORDERS_MAX: usize = 2;

const FOLDER: &str = "full";

#[derive(Default)]
pub(crate) struct Backups {
    /// Whether there is a backup, and no tenant was deleted or brought back since.
    pub(super) is_after_deletions: bool,
    /// The id of the cluster that was saved last.
    pub(super) history: Value,
    pub(super) orders: Vec<Order>,
}

#[derive(Clone)]
pub(super) struct Order {
    pub(super) manifest: Value,
    /// Whether a restored cluster can know that it is spent: it names its state, or a backup has its record.
    pub(super) outlives_cluster: bool,
}

pub(super) fn storage() -> Value {
    json!({"volume": {"claimName": BACKUP_CLAIM, "folder": FOLDER}})
}

fn outcome(run: &Value) -> Option<Outcome> {
    match text(&run["status"]["phase"]) {
        "Complete" => Some(Outcome::Complete),
        "Failed" => Some(Outcome::Failed),
        _ => None,
    }
}

impl Sequence<'_> {
    pub(super) fn back_up(&mut self) {
        let name = format!("backup-{}", self.number);
        self.tenants
            .values_mut()
            .filter(|one| one.is_live())
            .for_each(|one| one.model.begin_backup());
        let spec = json!({"clusterRef": {"name": CLUSTER_NAME}, "allKeyspaces": true, "storage": storage()});
        self.apply(&manifest(BACKUP, &name, spec));
        let backup = self.await_object(BACKUP, &name, "ends", |backup| outcome(backup).is_some());
        assert!(
            outcome(&backup) == Some(Outcome::Complete),
            "the backup fails: {}",
            summary(&backup)
        );
        for tenant in self.tenants.values_mut().filter(|one| one.is_live()) {
            tenant.model.end_backup();
            tenant.saved_by = backup["status"]["history"].clone();
        }
        self.backups.is_after_deletions = true;
        self.backups.history = backup["status"]["history"].clone();
        self.backups
            .orders
            .iter_mut()
            .for_each(|order| order.outlives_cluster = true);
        self.site().api.delete(&backup);
    }

    pub(super) fn roll_back(&mut self) {
        let (keyspace, order) = (self.step.name, self.order_name());
        let mut spec = json!({
            "clusterRef": {"name": CLUSTER_NAME}, "keyspace": keyspace, "storage": storage(),
            "replace": {"confirmKeyspace": keyspace, "saveAs": order},
        });
        // Manifests of the earlier release name no state.
        let names_state = self.random.random();
        if names_state {
            spec["replace"]["state"] = self.present_state();
        }
        let copy = self
            .tenant()
            .safety_copy
            .clone()
            .filter(|_| self.step.action == Action::UndoRollback);
        let (wanted, success) = match copy {
            Some((name, keys)) => {
                spec["savedKeyspace"] = name.into();
                (keys, UNDONE)
            }
            None if self.step.action == Action::RollBackToRevision => {
                let (revision, keys) = self.tenant().marked.clone().unwrap();
                (spec["storage"], spec["revision"]) = (follower::storage(), revision.into());
                ([keys].into(), AT_REVISION)
            }
            None => {
                // After several losses, the location has several histories.
                if !self.tenant().saved_by.is_null() {
                    spec["history"] = self.tenant().saved_by.clone();
                }
                (self.tenant().model.saved.clone(), ROLLED_BACK)
            }
        };
        let has_backup = !wanted.is_empty();
        self.tenant().has_ordered = true;
        self.tenant().model.order(wanted);
        let manifest = manifest(RESTORE, &order, spec);
        self.apply(&manifest);
        let (outcome, status) = self.until("the rollback ends", |this| match this.site().api.get(RESTORE, &order) {
            Some(restore) => outcome(&restore)
                .map(|outcome| (outcome, summary(&restore)))
                .ok_or_else(|| summary(&restore)),
            None => this
                .site()
                .running_job()
                .map_or(Ok((Outcome::Cancelled, String::new())), Err),
        });
        self.settle();
        let replaced = self
            .tenant()
            .model
            .end_order(outcome)
            .unwrap_or_else(|why| panic!("{why}: {status}"));
        match outcome {
            Outcome::Complete => {
                self.tenant().safety_copy = (manifest["spec"]["storage"] == storage()).then_some((order, replaced));
                self.note(success);
            }
            Outcome::Failed if !has_backup => self.note(REFUSED),
            Outcome::Failed if self.step.fault.is_some() => self.note("rollback failed under a fault"),
            Outcome::Failed => self.violate(&format!("the rollback fails without a fault: {status}")),
            Outcome::Cancelled => self.note(if replaced.is_empty() {
                CANCELLED_EARLY
            } else {
                CANCELLED_LATE
            }),
        }
        self.backups.orders.push(Order {
            manifest,
            outlives_cluster: names_state,
        });
        if self.backups.orders.len() > ORDERS_MAX {
            let oldest = self.backups.orders.remove(0);
            self.remove(RESTORE, name(&oldest.manifest));
        }
    }

    pub(super) fn keyspace_id(&mut self) -> u64 {
        self.until("a member lists the keyspace", |this| {
            this.site().keyspace_id(this.step.name).ok_or_else(String::new)
        })
    }

    /// The layout's `status.state`, once that has caught up with the last rollback.
    fn present_state(&mut self) -> Value {
        let keyspace = self.step.name;
        let id = self.keyspace_id();
        let layout = self.await_object(LAYOUT, keyspace, "shows its state", |layout| {
            layout["status"]["state"]
                .as_str()
                .is_none_or(|state| state.ends_with(&format!("-{id}")))
        });
        layout["status"]["state"].clone()
    }

    pub(super) fn repeat_orders(&mut self) {
        for Order { manifest, .. } in self.backups.orders.clone() {
            let order = name(&manifest);
            self.remove(RESTORE, order);
            let folder = text(&manifest["spec"]["storage"]["volume"]["folder"]);
            let copy = self.site().backups.join(folder).join(order);
            if copy.exists() {
                std::fs::remove_dir_all(copy).unwrap();
            }
            for tenant in self.tenants.values_mut() {
                tenant.safety_copy.take_if(|(name, _)| name == order);
            }
            self.apply(&manifest);
        }
        self.await_spent_orders();
    }

    /// The model is told of none of them, so it refuses whatever they change.
    pub(super) fn await_spent_orders(&mut self) {
        self.until("all RaftRestores end", |this| {
            let restores = this.site().api.list(RESTORE);
            let mut declared = restores
                .iter()
                .filter(|one| one["metadata"]["ownerReferences"].is_null());
            declared
                .find(|one| outcome(one).is_none())
                .map_or(Ok(()), |open| Err(summary(open)))
        });
    }
}
