//! The OpenAPI document, and the pages for people. They are files of this program, and need nothing from elsewhere.

use super::{
    activity, health, history, layout, load, members, memory, meta_recovery, overview, reads, recovery, retention,
    root_token, scrape, shard_recovery, shards, why,
};
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use utoipa::OpenApi;

/// What browsers may load and run on the pages: the files below, and answers of this member. `keys.js` also asks a client port, on
/// the browser's own machine only: there a member of `althing up` listens, or a port-forward.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; \
                              connect-src 'self' http://127.0.0.1:* https://127.0.0.1:* http://localhost:* https://localhost:*; \
                              base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The files of the pages: path, type, content.
const FILES: [(&str, &str, &str); 13] = [
    ("/", HTML, include_str!("page/index.html")),
    ("/docs", HTML, include_str!("page/docs.html")),
    ("/page.css", CSS, include_str!("page/page.css")),
    ("/page.js", SCRIPT, include_str!("page/page.js")),
    ("/follow.js", SCRIPT, include_str!("page/follow.js")),
    ("/heat.js", SCRIPT, include_str!("page/heat.js")),
    ("/text.js", SCRIPT, include_str!("page/text.js")),
    ("/docs.js", SCRIPT, include_str!("page/docs.js")),
    ("/keys.js", SCRIPT, include_str!("page/keys.js")),
    ("/cache.js", SCRIPT, include_str!("../../../playground/edge/cache.js")),
    ("/state.js", SCRIPT, include_str!("../../../playground/edge/state.js")),
    ("/why", HTML, include_str!("page/why.html")),
    ("/why.js", SCRIPT, include_str!("page/why.js")),
];

/// Serves the files of the pages.
pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.into_iter().fold(Router::new(), |routes, (path, kind, content)| {
        routes.route(path, get(move || async move { file(kind, content) }))
    })
}

fn file(kind: &'static str, content: &'static str) -> impl IntoResponse {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade, the files must fit each other and the API.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, content)
}

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Althing node",
        description = "Status, membership and leadership of one member, and the cluster's keyspaces and shards. Changes go to the leader of the shard; others answer 421 with its id. \
                       Ids are sixteen hex digits, as etcd prints them."
    ),
    paths(
        health::healthz,
        health::readyz,
        scrape::metrics,
        health::status,
        super::withdrawal::withdraw,
        super::withdrawal::end_withdrawal,
        super::conditions::conditions,
        history::history,
        why::why,
        memory::memory,
        overview::overview,
        activity::activity,
        super::host_names::host_names,
        members::bootstrap,
        members::bootstrap_loading,
        recovery::recover,
        meta_recovery::recover_meta,
        shard_recovery::fence,
        shard_recovery::recover_shards,
        root_token::root_token,
        members::members,
        members::add_learner,
        members::remove,
        members::update_member,
        members::promote,
        layout::drain,
        layout::undrain,
        layout::labels,
        super::disruption::disruption,
        layout::layout,
        layout::keyspaces,
        layout::put_keyspace,
        layout::drop_keyspace,
        layout::cancel,
        load::rows,
        load::users,
        load::loaded,
        super::freeze::thaw,
        super::tenants::tenants,
        super::tenants::delete_tenant,
        super::tenants::undelete_tenant,
        super::tenants::put_order,
        super::tenants::revocation,
        super::tenants::platform_token,
        super::staging::stage_load,
        super::staging::renew_load,
        super::staging::cancel_load,
        super::staging::compact_load,
        super::staging::checkpoint_load,
        super::closure::close_tenant,
        super::staging::end_load,
        super::staging::load_page,
        super::staging::swap::freeze_load,
        super::staging::swap::swap_load,
        super::migration::migration_state,
        super::migration::depart,
        super::migration::prepare_load,
        super::migration::report_progress,
        super::migration::request_switch,
        retention::revision,
        shards::shards,
        shards::transfer_leader,
        super::conditions::retry_shard,
        reads::set,
    )
)]
struct Document;

/// The document.
pub(super) async fn openapi() -> impl IntoResponse {
    Json(Document::openapi())
}

#[cfg(test)]
mod tests;
