//! The members' tenants, orders and revocations in memory.

use std::collections::BTreeMap;

use althing_admin::ProblemReason;
use althing_admin::tenants::{self, DeletionRequest, Order, OrderState, RevocationRequest, TenantList, TenantPhase};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{get, post, put};
use axum::{Json, Router};

use super::members::{Answer, Group, Here, done, refuse};
use super::shards::Keyspace;

#[derive(Debug, Default)]
pub(super) struct TenantRows {
    /// The members have none of these routes.
    pub(super) are_old: bool,
    /// The members are of 0.1.1, which keeps no access of keyspaces.
    pub(super) are_open: bool,
    /// What they say of every keyspace.
    pub(super) message: String,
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
        let all = || self.layout.keyspaces.iter().chain(&self.rows.deleted);
        let statuses = Vec::from_iter(all().map(|(name, keyspace)| self.keyspace(name, keyspace)));
        let cluster = self.leader.as_ref().and_then(|leader| self.clusters.get(leader));
        let mut list = tenants::legacy::of_keyspaces(cluster.map_or("", String::as_str), &statuses);
        for (tenant, (name, keyspace)) in list.tenants.iter_mut().zip(all()) {
            tenant.temporary = keyspace.temporary;
            tenant.uid = keyspace.uid.clone().unwrap_or(tenant.uid.clone());
            if self.rows.deleted.contains_key(name) {
                (tenant.phase, tenant.purge_at) = (TenantPhase::Deleted, Some(u32::MAX.into()));
            }
        }
        (list.is_upgraded, list.version, list.orders) = (true, self.layout.version, self.rows.orders.clone());
        list.level = if self.rows.are_open { 0 } else { tenants::CLOSED_LEVEL };
        list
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
        .route(tenants::LIST_PATH, get(list))
        .route(tenants::DELETION_PATH, put(delete).delete(undelete))
        .route(tenants::ORDERS_PATH, put(record))
        .route(tenants::REVOCATION_PATH, post(revoke))
}

fn serve(here: &Here, respond: impl FnOnce(&mut Group) -> Answer) -> Answer {
    let mut group = here.members.0.lock().expect("no panic while it is held");
    if group.rows.are_old {
        Err(StatusCode::NOT_FOUND.into_response())
    } else {
        respond(&mut group)
    }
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
