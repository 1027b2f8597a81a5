//! The audit log of the admin port: a line for each request that is more than reading, and for each purge.

use super::Context;
use super::access::Caller;
use althing_admin::load::{BOOTSTRAP_LOADING_PATH, TOKEN_PATH};
use althing_admin::migration::{DEPARTURE_PATH, PROGRESS_PATH};
use althing_admin::paths;
use althing_admin::staging::{CHECKPOINT_PATH, COMPACT_PATH, LOAD_PATH, LOADS_PATH, PAGE_PATH, SWAP_PATH};
use althing_admin::tenants::{DELETION_PATH, ORDERS_PATH, PLATFORM_TOKEN_PATH, REVOCATION_PATH};
use althing_api::ClientCertificate;
use althing_api::auth::audit::{AuditCaller, AuditOutcome, AuditRecord};
use althing_shard::map::{KeyspaceId, KeyspaceState};
use althing_shard::meta::tenants::{LoadRecord, TenantMap};
use axum::RequestExt;
use axum::body::Body;
use axum::extract::{ConnectInfo, MatchedPath, RawPathParams, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use futures::TryStreamExt;
use parking_lot::Mutex;
use serde::Deserialize;
use std::sync::Arc;

tokio::task_local! {
    /// Of the request that this task serves.
    static CALLER: AuditCaller;
}

/// `None` for reads, and for the steps that a load repeats between its beginning and its end. A route that is not named here has a line.
fn action(method: &Method, route: &str) -> Option<&'static str> {
    Some(match (method.as_str(), route) {
        ("GET" | "HEAD", _)
        | ("PUT", LOAD_PATH)
        | (_, paths::ROWS | PAGE_PATH | COMPACT_PATH | CHECKPOINT_PATH | PROGRESS_PATH) => {
            return None;
        }
        ("PUT", DELETION_PATH) | ("DELETE", paths::KEYSPACE) => "tenant.delete",
        ("DELETE", DELETION_PATH) => "tenant.undelete",
        (_, paths::KEYSPACE) => "tenant.put",
        (_, DEPARTURE_PATH | althing_admin::closure::CLOSURE_PATH) => "tenant.depart",
        (_, REVOCATION_PATH) => "tenant.revoke",
        (_, LOADS_PATH | BOOTSTRAP_LOADING_PATH) => "load.begin",
        (_, paths::USERS) => "load.users",
        (_, SWAP_PATH | paths::LOADED) => "load.finish",
        (_, LOAD_PATH) => "load.cancel",
        (_, TOKEN_PATH | PLATFORM_TOKEN_PATH) => "token.issue",
        _ => "admin",
    })
}

/// The keyspace that a parameter of a route means. A load stands for the keyspace that it is to become.
fn keyspace_of(map: TenantMap<'_>, route: &str, parameter: &str, value: &str) -> Option<String> {
    let name_of = |id: KeyspaceId| {
        let own = map.state().keyspaces.get(&id).map(|record| record.name.as_str());
        map.load(id).map(LoadRecord::keyspace).ok().or(own).map(str::to_owned)
    };
    match parameter {
        "name" => match map.state().keyspace(value) {
            Some((id, _)) => name_of(id),
            None => Some(value.to_owned()),
        },
        "uid" => name_of(map.find(value).ok()?),
        "id" if route.starts_with(LOAD_PATH) => name_of(KeyspaceId(value.parse().ok()?)),
        _ => None,
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AuditedFields {
    keyspace: Option<String>,
    grace_seconds: Option<u64>,
}

/// Keeps a copy of what the handler reads of a body. So the handler's limit bounds it, and nothing is read for a caller who is refused.
fn copying(request: Request, copy: &Arc<Mutex<Vec<u8>>>) -> Request {
    let copy = Arc::clone(copy);
    let keep = move |piece: &bytes::Bytes| copy.lock().extend(piece);
    request.map(|body| Body::from_stream(body.into_data_stream().inspect_ok(keep)))
}

/// Lies around the check of access, so that it sees its refusals.
pub(super) async fn record(
    State(context): State<Context>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let route = request.extensions().get::<MatchedPath>().cloned();
    let Some((action, route)) = route.and_then(|route| Some((action(request.method(), route.as_str())?, route))) else {
        return next.run(request).await;
    };
    let common_name = caller.certificate.as_ref().and_then(ClientCertificate::common_name);
    let caller = AuditCaller {
        user: None,
        certificate: common_name.map(|name| name.as_str().to_owned()),
        address: Some(caller.address),
    };
    let line = format!("{} {}", request.method(), request.uri().path());
    let mut record = AuditRecord::of_cluster(action, caller.clone()).about(&line);
    // Before the request, which may take the name away.
    if let Ok(parameters) = request.extract_parts::<RawPathParams>().await
        && let Some((name, value)) = parameters.iter().next()
        && let map = context.shard_maps.current()
        && let Some(keyspace) = keyspace_of(context.tenants(&map), route.as_str(), name, value)
    {
        record.set_keyspace(&keyspace);
    }
    let body = Arc::default();
    if [LOADS_PATH, ORDERS_PATH, DELETION_PATH].contains(&route.as_str()) {
        request = copying(request, &body);
    }
    let response = CALLER.scope(caller, next.run(request)).await;
    let fields: AuditedFields = serde_json::from_slice(&body.lock()).unwrap_or_default();
    if let Some(keyspace) = fields.keyspace.filter(|_| route.as_str() != DELETION_PATH) {
        record.set_keyspace(&keyspace);
    }
    if let Some(seconds) = fields.grace_seconds {
        record = record.about(format_args!("{line} graceSeconds={seconds}"));
    }
    let status = response.status();
    match status {
        // The caller goes on to the leader.
        StatusCode::MISDIRECTED_REQUEST => record.discard(),
        StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED => record.end(AuditOutcome::Denied, status.canonical_reason()),
        _ if status.is_success() => record.end(AuditOutcome::Ok, None),
        _ if status.is_server_error() => record.end(AuditOutcome::Unknown, status.canonical_reason()),
        _ => record.end(AuditOutcome::Failed, status.canonical_reason()),
    }
    response
}

fn is_dropping(map: TenantMap<'_>, id: KeyspaceId) -> bool {
    let record = map.state().keyspaces.get(&id);
    record.is_none_or(|record| record.state == KeyspaceState::Dropping)
}

/// Finds the purges among the changes of the map, whether a request or the end of a grace period causes them.
#[derive(Default)]
pub(super) struct PurgeAudit {
    restorable: Mutex<Vec<KeyspaceId>>,
}

impl PurgeAudit {
    /// Looks at the map from which a change is computed.
    pub(super) fn before(&self, map: TenantMap<'_>) {
        let restorable = map.deleted().filter(|id| !is_dropping(map, *id)).collect();
        *self.restorable.lock() = restorable;
    }

    /// Looks at the map that the change has left.
    pub(super) fn after(self, map: TenantMap<'_>) {
        let restorable = self.restorable.into_inner();
        for id in restorable.into_iter().filter(|id| is_dropping(map, *id)) {
            let caller = CALLER.try_with(AuditCaller::clone).unwrap_or_default();
            let mut record = AuditRecord::of_cluster("tenant.purge", caller).about(map.tenant(id).uid);
            if let Some(keyspace) = map.state().keyspaces.get(&id) {
                record.set_keyspace(&keyspace.name);
            }
            record.end(AuditOutcome::Ok, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_route_that_changes_something_has_a_line_and_a_renewal_has_none() {
        assert_eq!(action(&Method::POST, "/v1/new"), Some("admin"));
        assert_eq!(action(&Method::GET, "/v1/new"), None);
        assert_eq!(action(&Method::PUT, LOAD_PATH), None);
        assert_eq!(action(&Method::DELETE, LOAD_PATH), Some("load.cancel"));
    }
}
