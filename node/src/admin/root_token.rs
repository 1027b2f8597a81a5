//! Logs a backup in as `root` of any keyspace, so that it needs no tenant's password.
//!
//! This gives the caller nothing new: its certificate also opens the peer port, which replicates all data. Without TLS, or with
//! `--peer-auto-tls`, the caller has shown nothing, and gets no token.

use super::Context;
use super::access::Caller;
use super::error::{ApiError, refuse};
use althing_admin::load::{RootToken, TOKEN_PATH};
use althing_admin::{Problem, ProblemReason};
use althing_api::LoginSettings;
use althing_api::keyspace::ROOT;
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::KeyspaceId;
use axum::Json;
use axum::extract::{ConnectInfo, Path, State};

/// Issues a token of the user root, for a backup
#[utoipa::path(post, path = TOKEN_PATH, params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "the token, if authentication is on", body = RootToken),
    (status = 403, description = "the caller has no member's certificate, or this member only verifies tokens", body = Problem),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn root_token(
    State(context): State<Context>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    Path(name): Path<String>,
) -> Result<Json<RootToken>, ApiError> {
    let shard_map = context.shard_maps.fresh().await;
    let found = shard_map.state.keyspace(&name);
    let (id, _) = found.ok_or_else(|| refuse(ProblemReason::NotFound, format!("there is no keyspace {name:?}")))?;
    let auth = KeyspaceRouter::new(id, &context.layer).users().await;
    let auth = auth.map_err(|error| refuse(ProblemReason::Unavailable, error.to_string()))?;
    let Some(root) = auth.users().get(ROOT).filter(|_| auth.enabled()) else {
        return Ok(Json(RootToken { token: None }));
    };
    if !caller.is_member() || context.has_public_ca {
        return Err(refuse(
            ProblemReason::Forbidden,
            "the keyspace has users, and an admin port without TLS logs nobody in; nor does one with --peer-auto-tls",
        ));
    }
    tracing::info!(keyspace = name, "a caller of the admin API logs in as root");
    let logins = LoginSettings {
        keyspace: (name != KeyspaceId::DEFAULT_NAME).then_some(name),
        ..context.logins
    };
    let token = logins.token(ROOT.to_owned(), root.since, &auth);
    let token = token.map_err(|status| refuse(ProblemReason::Forbidden, status.message()))?;
    Ok(Json(RootToken { token: Some(token) }))
}
