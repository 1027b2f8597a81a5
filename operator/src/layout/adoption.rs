//! Whether a layout may take over a retained tenant, and what it still does for its own while an edit is refused.

use std::time::Instant;

use althing_admin::tenants::TenantPhase;
use althing_plan::Reason;
use althing_plan::layout::ownership::taken;
use althing_plan::layout::{Obstacle, access};

use super::{LayoutRecord, LayoutTurn, act, delivery};
use crate::apply::namespace_of;
use crate::error::Error;

impl LayoutTurn<'_> {
    /// Reads the Secrets of `spec.deliverTo` only if the adoption of a tenant depends on them.
    pub(super) async fn has_former_secrets(&self) -> Result<bool, Error> {
        let keyspace = self
            .keyspace()
            .filter(|one| access::needs_former_secrets(&self.raw, one));
        let Some((tenant, keyspace)) = self.snapshot.tenants.named(&self.layout.keyspace).zip(keyspace) else {
            return Ok(false);
        };
        let from = format!("{}/{}", namespace_of(&self.raw), self.layout.name);
        for to in &self.raw.spec.deliver_to {
            if !delivery::has_received(self.context, &from, (&tenant.uid, keyspace), to).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the tenant that serves under the keyspace's name is the one that this layout has had.
    pub(super) fn is_established(&self) -> bool {
        let (tenants, name) = (&self.snapshot.tenants, &self.layout.keyspace);
        let serving = tenants.named(name).filter(|tenant| tenant.phase == TenantPhase::Live);
        tenants.departure(name).is_none()
            && serving.is_some_and(|tenant| self.status.tenant_uid.as_ref() == Some(&tenant.uid))
    }

    /// Keeps the layout in charge of its tenant if it asks for an older layout's port. Returns that refusal.
    pub(super) fn disregard_taken_port(&mut self) -> Option<Obstacle> {
        let refusal = taken(&self.layout.name, &self.observed.claims)?;
        if refusal.reason != Reason::PortTaken.word() || self.layout.deleting || !self.is_established() {
            return None;
        }
        self.observed
            .claims
            .retain(|claim| claim.keyspace == self.layout.keyspace);
        Some(refusal)
    }

    /// Carries out [`access::plan_alone`]. Returns whether that has changed the keyspace.
    pub(super) async fn put_access_alone(&self, record: &mut LayoutRecord) -> Result<bool, Error> {
        let Some(keyspace) = self.own_keyspace().filter(|_| self.is_established()) else {
            return Ok(false);
        };
        let plan = access::plan_alone(&self.observed, keyspace);
        if plan.steps.is_empty() {
            return Ok(false);
        }
        record.stepped_at = Some(Instant::now());
        let refused = act::run(self.context, &self.raw, &self.layout, &self.snapshot, &plan, None).await?;
        Ok(refused.is_none())
    }
}
