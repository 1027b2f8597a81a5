//! The continuous backup. It has a folder of its own, so that the newest state in the other one is known.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

use crate::bed::api::{BACKUP, manifest};
use crate::bed::{BACKUP_CLAIM, CLUSTER_NAME, FOLLOWER};
use crate::sequence::Sequence;

pub(super) fn storage() -> Value {
    json!({"volume": {"claimName": BACKUP_CLAIM, "folder": "continuous"}})
}

impl Sequence<'_> {
    pub(super) fn mark_revision(&mut self) {
        if self.site().api.get(BACKUP, FOLLOWER).is_none() {
            let spec = json!({"clusterRef": {"name": CLUSTER_NAME}, "allKeyspaces": true, "continuous": true, "storage": storage()});
            self.apply(&manifest(BACKUP, FOLLOWER, spec));
        }
        self.await_restorable(0);
        self.until("the tenant serves", |this| this.serves(this.step.name));
        self.tenant().marked = self.tenant().last_read.clone();
        self.await_restorable(UNIX_EPOCH.elapsed().unwrap().as_secs() + 1);
    }

    fn await_restorable(&mut self, beyond: u64) {
        let id = self.keyspace_id().to_string();
        self.until("the continuous backup has the tenant's changes", |this| {
            let status = this.site().follower_status()?;
            (status["keyspaces"][&id]["until"].as_u64() > Some(beyond))
                .then_some(())
                .ok_or_else(|| status.to_string())
        });
    }
}
