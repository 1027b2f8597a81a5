//! How the operator calls members: its certificate, its timeouts, and its login as a keyspace's root.

use std::sync::Arc;
use std::time::Duration;

use althing_admin::ProblemReason;
use althing_admin::client::{AdminConnector, AdminError, AdminTimeouts};
use althing_admin::load::{RootToken, TOKEN_PATH};
use reqwest::{Method, RequestBuilder};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A slower member counts as silent for this reconciliation, so that an unreachable one does not delay the others.
const TIMEOUTS: AdminTimeouts = AdminTimeouts {
    local: Duration::from_millis(1500),
    listing: Duration::from_secs(5),
    change: Duration::from_secs(8),
};

/// The header by which a member refuses a request that has reached another keyspace than it means.
const MEANT_KEYSPACE: &str = "althing-keyspace";

/// What the operator shows to the members of a cluster, and asks of them. Without `Debug`: it has a private key.
#[derive(Clone)]
pub(crate) struct Identity {
    /// The authorities of members.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// The operator's certificate, followed by intermediate ones.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: Arc<PrivateKeyDer<'static>>,
    /// A host name that every member's certificate has. Members are called by the addresses of their pods, which no
    /// certificate has.
    pub(crate) host: String,
}

/// Without an identity, it calls only members without TLS.
pub(crate) fn connector(identity: Option<&Identity>) -> Result<AdminConnector, String> {
    let tls = identity.map(|identity| {
        let own = (identity.chain.clone(), identity.key.clone_key());
        althing_tls::client_config(identity.authorities.clone(), Some(&identity.host), Some(own))
    });
    let tls = tls.transpose()?;
    let mut connector = AdminConnector::new(|builder| match tls {
        Some(tls) => builder.tls_backend_preconfigured(tls),
        None => builder,
    })?;
    connector.timeouts = TIMEOUTS;
    connector.sender = |request| Box::pin(crate::runtime::telemetry::send(request));
    Ok(connector)
}

/// Whether the next reconciliation resolves the error: the configuration has changed since, or the leader has.
pub(crate) fn passes(error: &AdminError) -> bool {
    match error {
        AdminError::Silent { .. } => true,
        AdminError::Status { .. } => false,
        AdminError::Refused { problem, .. } => match problem.reason {
            ProblemReason::NotLeader
            | ProblemReason::Conflict
            | ProblemReason::LearnerBehind
            | ProblemReason::Unavailable
            | ProblemReason::NotFound => true,
            ProblemReason::Invalid | ProblemReason::OtherCluster | ProblemReason::Forbidden => false,
        },
    }
}

/// Calls etcd's JSON API of a keyspace as its user root, at the member with this admin URL.
pub(crate) async fn as_root<T: DeserializeOwned>(
    admin: &AdminConnector,
    url: &str,
    keyspace: &str,
    path: &str,
    body: &impl Serialize,
) -> Result<T, AdminError> {
    // Each change of the users may end a login.
    let token = TOKEN_PATH.replace("{name}", keyspace);
    let login: RootToken = admin.at(url).call(Method::POST, &token, |request| request).await?;
    let complete = |request: RequestBuilder| {
        // HTTP/2 would name the member's address, which means the default keyspace.
        let request = request.version(reqwest::Version::HTTP_11).json(body);
        let request = request.header("host", keyspace).header(MEANT_KEYSPACE, keyspace);
        match login.token {
            Some(token) => request.header("authorization", token),
            None => request,
        }
    };
    let (host, _) = url.rsplit_once(':').unwrap_or_default();
    let clients = admin.at(&format!("{host}:{}", althing_crds::names::CLIENT_PORT));
    clients.call(Method::POST, path, complete).await
}
