//! The HTTP admin API: what `althing-admin` promises, served.

mod access;
mod activity;
mod audit;
mod closure;
mod conditions;
mod disruption;
mod error;
mod freeze;
mod health;
mod history;
mod host_names;
mod layout;
mod layout_view;
mod load;
mod members;
mod memory;
mod meta_recovery;
mod migration;
pub(crate) mod opening;
mod overview;
mod own_hosts;
mod page;
mod port;
mod reads;
mod recovery;
mod retention;
mod root_token;
mod scrape;
mod shard_recovery;
mod shards;
mod splits;
mod staging;
pub(crate) mod tenant_upkeep;
mod tenants;
mod trace;
mod why;
mod withdrawal;

use crate::clock::Clock;
use crate::config::tls::AdminReads;
use crate::join::Joiner;
use crate::net::accept::Acceptor;
use crate::platform::{RequestLayer, Scheduler, ShardMapCache};
use crate::service::keyspace::DefaultKeyspace;
use crate::service::keyspace_names::MetaKeyspaceNames;
use crate::service::local_member::LocalMember;
use crate::telemetry::Tracer;
use crate::transport::Transport;
use access::{AccessRules, Caller};
use althing_admin::closure::CLOSURE_PATH;
use althing_admin::load::{BODY_BYTES_MAX, BOOTSTRAP_LOADING_PATH, TOKEN_PATH, USERS_BYTES_MAX};
use althing_admin::migration::{DEPARTURE_PATH, PREPARATION_PATH, PROGRESS_PATH, STATE_PATH, SWITCH_PATH};
use althing_admin::paths;
use althing_admin::recovery::{FENCE_PATH, META_PATH, SHARDS_PATH};
use althing_admin::staging::{
    CHECKPOINT_PATH, COMPACT_PATH, END_PATH, FREEZE_PATH, LOAD_PATH, LOADS_PATH, PAGE_PATH, SWAP_PATH,
};
use althing_admin::tenants::{DELETION_PATH, LIST_PATH, ORDERS_PATH, PLATFORM_TOKEN_PATH, REVOCATION_PATH};
use althing_api::{Clients, LoginSettings};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{delete, get, post, put};
use overview::Looks;
use own_hosts::OwnHosts;
use port::Admins;
use std::sync::Arc;

/// What the handlers share.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) member: Arc<LocalMember>,
    pub(crate) clock: Clock,
    pub(crate) tracer: Tracer,
    pub(crate) joiner: Arc<Joiner>,
    /// Asks which member lives at an address.
    pub(crate) transport: Arc<Transport>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) layer: Arc<RequestLayer>,
    pub(crate) shard_maps: Arc<ShardMapCache>,
    pub(crate) renewals: Arc<tenant_upkeep::LoadRenewals>,
    /// What clients keep open.
    pub(crate) clients: Clients,
    pub(crate) keyspace_names: Arc<MetaKeyspaceNames>,
    /// Looks at all members.
    pub(crate) looks: Arc<Looks>,
    /// How tokens are made.
    pub(crate) logins: LoginSettings,
    /// Which callers may read.
    pub(crate) reads: AdminReads,
    /// The key of the peers' CA is public, so a certificate proves nothing.
    pub(crate) has_public_ca: bool,
}

/// Serves until the task is aborted: an operator watches a node go down through it. It has as many connections as `connections_max`.
pub(crate) async fn serve(acceptor: Acceptor, context: Context, connections_max: usize) {
    let admins = Admins::new(acceptor, connections_max);
    let service = router(context).into_make_service_with_connect_info::<Caller>();
    if let Err(error) = axum::serve(admins, service).await {
        tracing::error!(%error, "the admin port failed");
    }
}

/// Serves metrics and the checks of health alone, as etcd's `--listen-metrics-urls` does, until the task is aborted.
pub(crate) async fn serve_probes(acceptor: Acceptor, default: DefaultKeyspace, connections_max: usize) {
    let admins = Admins::new(acceptor, connections_max);
    let routes = althing_api::health::routes(move || Arc::clone(&default.borrow())).layer(from_fn(access::name_caller));
    let service = routes.into_make_service_with_connect_info::<Caller>();
    if let Err(error) = axum::serve(admins, service).await {
        tracing::error!(%error, "the port for metrics failed");
    }
}

fn access_rules(context: &Context) -> AccessRules {
    let node = &context.member.node;
    let advertised = [&node.admin_url, &node.advertised.peer_address].into_iter();
    let domain = althing_admin::dns::cluster_domain();
    AccessRules {
        reads: context.reads,
        hosts: OwnHosts::new(advertised.chain(&node.advertised.client_urls), domain.as_deref()),
        shard_maps: Arc::clone(&context.shard_maps),
    }
}

fn router(context: Context) -> Router {
    let access = from_fn_with_state(Arc::new(access_rules(&context)), access::check);
    let audit = from_fn_with_state(context.clone(), audit::record);
    Router::new()
        .route(paths::BOOTSTRAP, post(members::bootstrap))
        .route(paths::RECOVERY, post(recovery::recover))
        .route(BOOTSTRAP_LOADING_PATH, post(members::bootstrap_loading))
        .route(META_PATH, post(meta_recovery::recover_meta))
        .route(FENCE_PATH, post(shard_recovery::fence))
        .route(SHARDS_PATH, post(shard_recovery::recover_shards))
        .route(TOKEN_PATH, post(root_token::root_token))
        .route(paths::MEMBERS, get(members::members).post(members::add_learner))
        .route(paths::MEMBER, delete(members::remove).put(members::update_member))
        .route(paths::PROMOTE, post(members::promote))
        .route(paths::DRAIN, post(layout::drain).delete(layout::undrain))
        .route(paths::LABELS, put(layout::labels))
        .route(althing_admin::disruption::PATH, get(disruption::disruption))
        .route(paths::LAYOUT, get(layout::layout))
        .route(paths::KEYSPACES, get(layout::keyspaces))
        .route(paths::KEYSPACE, put(layout::put_keyspace).delete(layout::drop_keyspace))
        .route(
            paths::ROWS,
            post(load::rows).layer(DefaultBodyLimit::max(BODY_BYTES_MAX)),
        )
        .route(
            paths::USERS,
            post(load::users).layer(DefaultBodyLimit::max(USERS_BYTES_MAX)),
        )
        .route(paths::LOADED, post(load::loaded))
        .route(paths::FREEZE, delete(freeze::thaw))
        .route(LIST_PATH, get(tenants::tenants))
        .route(althing_admin::host_names::PATH, get(host_names::host_names))
        .route(
            DELETION_PATH,
            put(tenants::delete_tenant).delete(tenants::undelete_tenant),
        )
        .route(ORDERS_PATH, put(tenants::put_order))
        .route(REVOCATION_PATH, post(tenants::revocation))
        .route(PLATFORM_TOKEN_PATH, post(tenants::platform_token))
        .route(STATE_PATH, get(migration::migration_state))
        .route(DEPARTURE_PATH, post(migration::depart))
        .route(CLOSURE_PATH, post(closure::close_tenant))
        .route(PREPARATION_PATH, post(migration::prepare_load))
        .route(PROGRESS_PATH, put(migration::report_progress))
        .route(SWITCH_PATH, put(migration::request_switch))
        .route(LOADS_PATH, post(staging::stage_load))
        .route(LOAD_PATH, put(staging::renew_load).delete(staging::cancel_load))
        .route(COMPACT_PATH, post(staging::compact_load))
        .route(CHECKPOINT_PATH, post(staging::checkpoint_load))
        .route(END_PATH, post(staging::end_load))
        .route(
            PAGE_PATH,
            post(staging::load_page).layer(DefaultBodyLimit::max(BODY_BYTES_MAX)),
        )
        .route(FREEZE_PATH, post(staging::swap::freeze_load))
        .route(SWAP_PATH, post(staging::swap::swap_load))
        .route(paths::REVISION, get(retention::revision))
        .route(paths::OPERATION, delete(layout::cancel))
        .route(paths::SHARDS, get(shards::shards))
        .route(althing_admin::conditions::RETRY_PATH, post(conditions::retry_shard))
        .route(paths::TRANSFER_LEADER, post(shards::transfer_leader))
        .route(paths::READS, put(reads::set))
        .route_layer(from_fn_with_state(context.clone(), health::require_meta_state))
        .merge(page::routes())
        .route(paths::OPENAPI, get(page::openapi))
        .route(paths::HEALTHZ, get(health::healthz))
        .route(paths::READYZ, get(health::readyz))
        .route(paths::METRICS, get(scrape::metrics))
        .route(paths::STATUS, get(health::status))
        .route(
            althing_admin::withdrawal::PATH,
            put(withdrawal::withdraw).delete(withdrawal::end_withdrawal),
        )
        .route(althing_admin::conditions::PATH, get(conditions::conditions))
        .route(paths::HISTORY, get(history::history))
        .route(why::PATH, get(why::why))
        .route(paths::MEMORY, get(memory::memory))
        .route(paths::OVERVIEW, get(overview::overview))
        .route(paths::ACTIVITY, get(activity::activity))
        .route_layer(from_fn_with_state(context.tracer.clone(), trace::join))
        .with_state(context)
        .layer(access)
        .layer(audit)
}
