//! Health checks and metrics on the client port: the gRPC health service, and over plain HTTP `/health`, `/livez`,
//! `/readyz`, `/version` and `/metrics`, with the answers of etcd 3.7. None of them needs a login, so requests that come
//! together share one look. Only `/metrics` is refused to clients whose certificate is for a single keyspace.

use crate::auth::client_certificate::{CommonName, user_and_keyspace};
use crate::errors::{access_refused, status_of};
use crate::keyspace::{Alarm, Consistency, Keyspace, KeyspaceError};
use crate::limits::probe_sharing::OneLook;
use crate::render::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};
use althing_exposition::MetricsFormat;
use althing_kv::AccessError;
use althing_kv::ops::{KeyRange, OpError, Range};
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::handler::Handler;
use axum::http::{Extensions, HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use bytes::Bytes;
use std::sync::Arc;
use tonic::Status;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

/// Services that the gRPC health service reports on; the empty name means the whole server.
const SERVICES: [&str; 6] = [
    "",
    "etcdserverpb.KV",
    "etcdserverpb.Watch",
    "etcdserverpb.Lease",
    "etcdserverpb.Cluster",
    "etcdserverpb.Maintenance",
];

/// Sets the state that the gRPC health service reports.
#[derive(Clone)]
pub struct HealthSwitch {
    reporter: HealthReporter,
}

impl HealthSwitch {
    /// One that reports `NotServing`.
    pub async fn new() -> Self {
        let switch = Self {
            reporter: HealthReporter::new(),
        };
        switch.shut_down().await;
        switch
    }

    pub(crate) fn service(&self) -> HealthServer<HealthService> {
        HealthServer::new(HealthService::from_health_reporter(self.reporter.clone()))
    }

    /// Reports that this member does not serve, at the beginning of a graceful shutdown.
    pub async fn shut_down(&self) {
        self.set(false).await;
    }

    /// Reports whether the keyspace serves.
    pub async fn set(&self, serving: bool) {
        let status = if serving {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        for service in SERVICES {
            self.reporter.set_service_status(service, status).await;
        }
    }
}

/// What the plain HTTP routes look at.
struct Probes {
    keyspace: Box<dyn Fn() -> Arc<dyn Keyspace> + Send + Sync>,
    linearizable: OneLook<Result<(), KeyspaceError>>,
    serializable: OneLook<Result<(), KeyspaceError>>,
    /// The page, with its content type.
    metrics: OneLook<Option<(&'static str, Bytes)>>,
}

impl Probes {
    /// Reads a key that clients do not use.
    async fn read(&self, consistency: Consistency) -> Result<(), KeyspaceError> {
        let keyspace = (self.keyspace)();
        if keyspace.withholds_data() {
            // It is alive: a restart would only make it begin again.
            return match consistency {
                Consistency::Linearizable => Err(KeyspaceError::Op(OpError::Loading)),
                Consistency::Serializable => Ok(()),
            };
        }
        let reads = match consistency {
            Consistency::Linearizable => &self.linearizable,
            Consistency::Serializable => &self.serializable,
        };
        if consistency == Consistency::Linearizable {
            // A member that cannot tell which users there are serves no client.
            keyspace.guard()?;
        }
        let read = || async move {
            let range = Range {
                count_only: true,
                ..Range::of(KeyRange::Single(Bytes::from_static(b"\0")))
            };
            match keyspace.range(range, consistency).await {
                // The member is well. A restart would only hold the load up.
                Ok(_) | Err(KeyspaceError::Op(OpError::Loading)) => Ok(()),
                Err(failure) => Err(failure),
            }
        };
        reads.share(read).await
    }
}

/// One check of `/livez` or `/readyz`. Each has its own path, such as `/readyz/non_learner`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Check {
    /// The member has no `CORRUPT` alarm.
    DataCorruption,
    /// The member can read its own state.
    SerializableRead,
    /// The member can answer a linearizable read.
    LinearizableRead,
    /// The member is not a learner.
    NonLearner,
}

/// Checks of liveness. A member without a quorum passes them, because a restart would not help it.
const LIVEZ: &[Check] = &[Check::SerializableRead];
/// Checks of readiness: the member serves all requests.
const READYZ: &[Check] = &[
    Check::DataCorruption,
    Check::SerializableRead,
    Check::LinearizableRead,
    Check::NonLearner,
];

impl Check {
    /// The check's name in etcd.
    fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }

    async fn run(self, probes: &Probes) -> Result<(), String> {
        let keyspace = (probes.keyspace)();
        let read = |consistency| async move {
            let read = probes.read(consistency).await;
            read.map_err(|error| status_of(&error).message().to_owned())
        };
        match self {
            Self::DataCorruption if keyspace.health_alarms().contains(&Alarm::Corrupt) => {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Self::NonLearner if keyspace.is_learner() => Err("not supported for learner".to_owned()),
            Self::DataCorruption | Self::NonLearner => Ok(()),
            Self::SerializableRead => read(Consistency::Serializable).await,
            Self::LinearizableRead => read(Consistency::Linearizable).await,
        }
    }
}

/// The plain HTTP routes: the checks of health, `/version` and `/metrics`, of the keyspace that `keyspace` gives then.
pub fn routes(keyspace: impl Fn() -> Arc<dyn Keyspace> + Send + Sync + 'static) -> Router {
    let mut router = Router::new()
        .route("/health", probe(health))
        .route("/version", probe(version))
        .route("/metrics", get(metrics));
    for (path, checks) in [("/livez", LIVEZ), ("/readyz", READYZ)] {
        router = router.route(path, checked(checks));
        for (at, check) in checks.iter().enumerate() {
            router = router.route(&format!("{path}/{}", check.name()), checked(&checks[at..=at]));
        }
    }
    router.with_state(Arc::new(Probes {
        keyspace: Box::new(keyspace),
        linearizable: OneLook::default(),
        serializable: OneLook::default(),
        metrics: OneLook::default(),
    }))
}

/// HAProxy checks with `OPTIONS`, unless it is told otherwise.
fn probe<T: 'static>(handler: impl Handler<T, Arc<Probes>>) -> MethodRouter<Arc<Probes>> {
    get(handler.clone()).options(handler)
}

/// Runs the checks, except those that `?exclude=NAME` names. Lists their results if one failed or if `?verbose` is
/// given.
fn checked(checks: &'static [Check]) -> MethodRouter<Arc<Probes>> {
    probe(
        move |State(probes): State<Arc<Probes>>, RawQuery(query): RawQuery| async move {
            let query = query.unwrap_or_default();
            let excluded = |check: &Check| {
                query
                    .split('&')
                    .any(|given| given.strip_prefix("exclude=") == Some(check.name()))
            };
            let mut text = String::new();
            let mut code = StatusCode::OK;
            for check in checks.iter().filter(|check| !excluded(check)) {
                let name = check.name();
                match check.run(&probes).await {
                    Ok(()) => text.push_str(&format!("[+]{name} ok\n")),
                    Err(reason) => {
                        code = StatusCode::SERVICE_UNAVAILABLE;
                        text.push_str(&format!("[-]{name} failed: {reason}\n"));
                    }
                }
            }
            let verbose = query.split('&').any(|given| given.split('=').next() == Some("verbose"));
            if code == StatusCode::OK {
                if !verbose {
                    text.clear();
                }
                text.push_str("ok\n");
            }
            (code, text)
        },
    )
}

/// Refuses a client that may not have what it asks for.
pub(crate) fn refuse(status: &Status) -> Response {
    let code = if status.code() == tonic::Code::Unavailable {
        StatusCode::SERVICE_UNAVAILABLE
    } else {
        StatusCode::FORBIDDEN
    };
    (code, format!("{}\n", status.message())).into_response()
}

/// The member's metrics, for scrapers of etcd's client port; the admin port serves the same text. They tell about all
/// keyspaces, so clients whose certificate is for one of them do not get them.
async fn metrics(State(probes): State<Arc<Probes>>, extensions: Extensions, headers: HeaderMap) -> Response {
    let (keyspace, common_name) = ((probes.keyspace)(), extensions.get::<CommonName>());
    let names_keyspace = |name| user_and_keyspace(name).is_some() && keyspace.user_of(name) != Some(name);
    if common_name.map(CommonName::as_str).is_some_and(names_keyspace) {
        return refuse(&access_refused(AccessError::Denied));
    }
    let look = || async move {
        let page = keyspace.metrics().await?;
        Some((page.content_type, Bytes::from(page.text)))
    };
    match probes.metrics.share(look).await {
        Some((content_type, page)) => MetricsFormat::accepted(&headers)
            .unwrap_or(MetricsFormat::Text)
            .respond(content_type, page),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

/// etcd's `/health`: checks the alarms, then the leader, then a read. With `?serializable=true` it checks this member
/// alone.
async fn health(State(probes): State<Arc<Probes>>, RawQuery(query): RawQuery) -> Response {
    let keyspace = (probes.keyspace)();
    let query = query.unwrap_or_default();
    let has = |parameter: &str| query.split('&').any(|given| given == parameter);
    let consistency = if has("serializable=true") {
        Consistency::Serializable
    } else {
        Consistency::Linearizable
    };
    let alarm = keyspace
        .health_alarms()
        .into_iter()
        .map(alarm_name)
        .find(|name| !has(&format!("exclude={name}")));
    let problem = match alarm {
        Some(name) => Some(format!("ALARM {name}")),
        None if consistency == Consistency::Linearizable && !keyspace.has_leader() => Some("RAFT NO LEADER".to_owned()),
        None => probes
            .read(consistency)
            .await
            .err()
            .map(|error| format!("RANGE ERROR:{}", status_of(&error).message())),
    };
    let (code, body) = match problem {
        None => (StatusCode::OK, r#"{"health":"true","reason":""}"#.to_owned()),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!(r#"{{"health":"false","reason":"{reason}"}}"#),
        ),
    };
    (code, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// The versions of the etcd API and storage, as `Maintenance.Status` says them.
async fn version() -> Response {
    let body = format!(
        r#"{{"etcdserver":"{ETCD_API_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}"}}"#
    );
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

fn alarm_name(alarm: Alarm) -> &'static str {
    match alarm {
        Alarm::NoSpace => "NOSPACE",
        Alarm::Corrupt => "CORRUPT",
    }
}
