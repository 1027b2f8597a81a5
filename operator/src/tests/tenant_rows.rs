//! The members' tenants, orders and revocations in memory.

use std::collections::BTreeMap;

use althing_admin::conditions::{self, Conditions, KeyspaceCondition};
use althing_admin::tenants::{
    self, DeletionRequest, Order, OrderState, RevocationRequest, TenantInfo, TenantList, TenantPhase,
};
use althing_admin::{KeyspaceState, ProblemReason};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{get, post, put};
use axum::{Json, Router};

use super::members::{Answer, Group, Here, done, refuse};
use super::shards::Keyspace;

#[derive(Debug, Default)]
pub(super) struct TenantRows {
    pub(super) takes_no_revocation: bool,
    /// The members are of 0.1.1, which keeps no access of keyspaces.
    pub(super) are_open: bool,
    pub(super) deleted: BTreeMap<String, Keyspace>,
    /// The grace periods that deletions have asked for.
    pub(super) graces: Vec<u64>,
    pub(super) orders: Vec<Order>,
    /// A member that applies nothing of the meta group.
    pub(super) cut_off: Option<u32>,
    /// Tenants' shards commit no revocation.
    pub(super) cannot_commit: bool,
    pub(super) committed_revocations: usize,
    /// Who was told of which keyspace's revocation.
    pub(super) revocations: Vec<(u32, String)>,
}

impl Group {
    fn tenants(&self) -> TenantList {
        let cluster = self.leader.as_ref().and_then(|leader| self.clusters.get(leader));
        let cluster = cluster.cloned().unwrap_or_default();
        let tenant = |(name, keyspace): (&String, &Keyspace)| {
            let (status, is_deleted) = (self.keyspace(name, keyspace), self.rows.deleted.contains_key(name));
            TenantInfo {
                closure: None,
                awaits_home: false,
                name: name.clone(),
                uid: keyspace.uid.clone().unwrap_or(tenants::state_id(&cluster, status.id)),
                keyspace_id: status.id,
                phase: match status.state {
                    _ if is_deleted => TenantPhase::Deleted,
                    KeyspaceState::Dropping => TenantPhase::Dropping,
                    KeyspaceState::Creating | KeyspaceState::Active if status.loading => TenantPhase::Loading,
                    KeyspaceState::Creating if status.shards.is_empty() => TenantPhase::Creating,
                    KeyspaceState::Creating | KeyspaceState::Active => TenantPhase::Live,
                },
                port: status.port,
                purge_at: is_deleted.then_some(u32::MAX.into()),
                temporary: keyspace.temporary,
                closing: false,
            }
        };
        TenantList {
            tenants: self
                .layout
                .keyspaces
                .iter()
                .chain(&self.rows.deleted)
                .map(tenant)
                .collect(),
            cluster,
            version: self.layout.version,
            level: if self.rows.are_open { 0 } else { tenants::CLOSED_LEVEL },
            orders: self.rows.orders.clone(),
            ..TenantList::default()
        }
    }

    fn name_of(&self, uid: &str) -> String {
        self.tenants()
            .tenants
            .into_iter()
            .find(|tenant| tenant.uid == uid)
            .expect("a known tenant")
            .name
    }
}

pub(super) fn routes() -> Router<Here> {
    Router::new()
        .route(conditions::PATH, get(list_conditions))
        .route(tenants::LIST_PATH, get(list))
        .route(tenants::DELETION_PATH, put(delete).delete(undelete))
        .route(tenants::ORDERS_PATH, put(record))
        .route(tenants::REVOCATION_PATH, post(revoke))
}

fn serve(here: &Here, respond: impl FnOnce(&mut Group) -> Answer) -> Answer {
    respond(&mut here.members.0.lock())
}

async fn list_conditions(State(here): State<Here>) -> Answer {
    serve(&here, |group| {
        let loading = group
            .layout
            .keyspaces
            .iter()
            .filter(|(_, keyspace)| keyspace.request.loading);
        let conditions = Conditions {
            member: Vec::new(),
            keyspaces: loading
                .map(|(name, _)| (name.clone(), vec![KeyspaceCondition::Loading]))
                .collect(),
        };
        Ok(Json(conditions).into_response())
    })
}

async fn list(State(here): State<Here>, Query(query): Query<BTreeMap<String, String>>) -> Answer {
    serve(&here, |group| {
        let mut list = group.tenants();
        list.orders.retain(|order| order.keyspace == query["ordersOf"]);
        Ok(Json(list).into_response())
    })
}

async fn delete(State(here): State<Here>, Path(uid): Path<String>, Json(request): Json<DeletionRequest>) -> Answer {
    serve(&here, |group| {
        let name = group.name_of(&uid);
        group.rows.graces.push(request.grace_seconds);
        let found = group
            .layout
            .keyspaces
            .remove_entry(&name)
            .or_else(|| group.rows.deleted.remove_entry(&name));
        group.rows.deleted.extend(found.filter(|_| request.grace_seconds > 0));
        if group.rows.cut_off.is_some() {
            return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, ProblemReason::Unavailable));
        }
        done()
    })
}

async fn undelete(State(here): State<Here>, Path(uid): Path<String>) -> Answer {
    serve(&here, |group| {
        let name = group.name_of(&uid);
        group.layout.keyspaces.extend(group.rows.deleted.remove_entry(&name));
        done()
    })
}

async fn record(State(here): State<Here>, Json(order): Json<Order>) -> Answer {
    serve(&here, |group| {
        let orders = &mut group.rows.orders;
        let Some(stands) = orders
            .iter_mut()
            .find(|one| (&one.keyspace, &one.id) == (&order.keyspace, &order.id))
        else {
            orders.push(order.clone());
            return Ok(Json(order).into_response());
        };
        if stands.holder == order.holder && stands.state == OrderState::Open {
            stands.state = order.state;
        }
        Ok(Json(stands).into_response())
    })
}

async fn revoke(State(here): State<Here>, Path(name): Path<String>, Json(request): Json<RevocationRequest>) -> Answer {
    serve(&here, |group| {
        if group.rows.takes_no_revocation {
            return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, ProblemReason::Unavailable));
        }
        assert!(
            request.version <= group.layout.version,
            "the member would never trust the keyspace again"
        );
        if group.rows.cut_off == Some(here.ordinal) {
            group.rows.revocations.push((here.ordinal, name));
        } else if group.rows.cannot_commit {
            return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, ProblemReason::Unavailable));
        } else {
            group.rows.committed_revocations += 1;
        }
        done()
    })
}
