//! Whether a layout may take over a retained tenant.

use althing_plan::layout::access;

use super::{LayoutTurn, delivery};
use crate::cluster::apply::namespace_of;
use crate::error::Error;

impl LayoutTurn<'_> {
    /// Reads the Secrets of `spec.deliverTo` only if the adoption of a tenant depends on them.
    pub(super) async fn has_former_secrets(&self) -> Result<bool, Error> {
        let keyspace = self
            .keyspace()
            .filter(|one| access::needs_former_secrets(&self.raw, one));
        let Some((tenant, keyspace)) = self.observed.tenant.named.as_ref().zip(keyspace) else {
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
}
