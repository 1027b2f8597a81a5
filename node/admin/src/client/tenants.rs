//! Calls about keyspaces and their tenants.

use super::{AdminClient, AdminError, NOTHING};
use crate::closure::{CLOSURE_PATH, ClosureRequest, ClosureStep};
use crate::host_names::{self, HostNames};
use crate::migration::{self, DepartureAction, MigrationState, SwitchRequest};
use crate::retention::{RevisionAnswer, RevisionQuery};
use crate::tenants::{self, DeletionRequest, Order, RevocationRequest, TenantList};
use crate::{KeyspaceList, KeyspaceRequest, KeyspaceStatus, LayoutStatus, OperationStatus, paths};
use reqwest::Method;
use serde::de::IgnoredAny;

impl AdminClient {
    /// The whole layout, as the member has applied it.
    pub async fn layout(&self) -> Result<LayoutStatus, AdminError> {
        self.list(paths::LAYOUT).await
    }

    /// The keyspaces and their shards.
    pub async fn keyspaces(&self) -> Result<KeyspaceList, AdminError> {
        self.list(paths::KEYSPACES).await
    }

    /// The tenants, and the orders to roll them back.
    pub async fn tenants(&self) -> Result<TenantList, AdminError> {
        self.list(tenants::LIST_PATH).await
    }

    /// The tenants, with the orders of one keyspace at most.
    pub async fn tenants_with_orders_of(&self, name: Option<&str>) -> Result<TenantList, AdminError> {
        self.list(&format!("{}?ordersOf={}", tenants::LIST_PATH, name.unwrap_or_default()))
            .await
    }

    /// The host names of the keyspace `default`, at all members.
    pub async fn host_names(&self) -> Result<HostNames, AdminError> {
        self.list(host_names::PATH).await
    }

    /// The revision that a keyspace had at a time, or at all times, and how far back its retained history goes.
    pub async fn revision(&self, name: &str, query: &RevisionQuery) -> Result<RevisionAnswer, AdminError> {
        self.get(&query.path(name)).await
    }

    /// At the leader: creates or changes a keyspace.
    pub async fn put_keyspace(&self, name: &str, request: &KeyspaceRequest) -> Result<KeyspaceStatus, AdminError> {
        self.change(Method::PUT, &paths::KEYSPACE.replace("{name}", name), Some(request))
            .await
    }

    /// At the leader: drops a keyspace with its data.
    pub async fn drop_keyspace(&self, name: &str) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(Method::DELETE, &paths::KEYSPACE.replace("{name}", name), NOTHING)
            .await
            .map(drop)
    }

    /// At the leader: takes [`ClosureStep::Open`].
    pub async fn open_keyspace(&self, name: &str, keyspace_id: u32) -> Result<(), AdminError> {
        let request = ClosureRequest {
            keyspace_id,
            generation: 0,
            step: ClosureStep::Open,
        };
        self.change::<IgnoredAny>(Method::POST, &CLOSURE_PATH.replace("{name}", name), Some(&request))
            .await
            .map(drop)
    }

    /// At the leader: deletes a tenant.
    pub async fn delete_tenant(&self, uid: &str, grace_seconds: u64) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(
            Method::PUT,
            &tenants::DELETION_PATH.replace("{uid}", uid),
            Some(&DeletionRequest { grace_seconds }),
        )
        .await
        .map(drop)
    }

    /// At the leader: brings a deleted tenant back.
    pub async fn undelete_tenant(&self, uid: &str) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(Method::DELETE, &tenants::DELETION_PATH.replace("{uid}", uid), NOTHING)
            .await
            .map(drop)
    }

    /// Has the member distrust a keyspace's own CAs until its shard map has this version.
    pub async fn revoke(&self, name: &str, version: u64) -> Result<(), AdminError> {
        self.tell(
            Method::POST,
            &tenants::REVOCATION_PATH.replace("{name}", name),
            Some(&RevocationRequest { version }),
        )
        .await
    }

    /// At the leader: records an order. Returns the one that stands.
    pub async fn record_order(&self, order: &Order) -> Result<Order, AdminError> {
        self.change(Method::PUT, tenants::ORDERS_PATH, Some(order)).await
    }

    /// At the leader: cancels an operation, while that can still be undone.
    pub async fn cancel_operation(&self, id: u64) -> Result<OperationStatus, AdminError> {
        self.change(
            Method::DELETE,
            &paths::OPERATION.replace("{id}", &id.to_string()),
            NOTHING,
        )
        .await
    }

    /// At the leader: what the cluster knows of a keyspace's migrations.
    pub async fn migration(&self, name: &str) -> Result<MigrationState, AdminError> {
        self.get(&migration::STATE_PATH.replace("{name}", name)).await
    }

    /// At the leader of a migration's source: takes a step.
    pub async fn depart(&self, name: &str, action: &DepartureAction) -> Result<MigrationState, AdminError> {
        self.change(
            Method::POST,
            &migration::DEPARTURE_PATH.replace("{name}", name),
            Some(action),
        )
        .await
    }

    /// At the leader of a migration's target: tells its mover to switch.
    pub async fn request_switch(&self, name: &str, port: Option<u16>) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(
            Method::PUT,
            &migration::SWITCH_PATH.replace("{name}", name),
            Some(&SwitchRequest { port }),
        )
        .await
        .map(drop)
    }
}
