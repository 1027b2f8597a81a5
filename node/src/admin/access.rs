//! Which callers of the admin API may do what.
//!
//! | caller | may |
//! |---|---|
//! | with a member's or the operator's certificate | do everything |
//! | with a reader's certificate | read, but not which keys are used, and by which clients |
//! | without a certificate | check the health, as Kubernetes does |
//! | of a port without TLS | do everything, if it names this member as the host |
//!
//! Web pages change nothing. Until a cluster of release 0.1 is upgraded, all callers may read, by any host name.

use super::error::refuse;
use super::own_hosts::OwnHosts;
use super::port::Admins;
use crate::config::tls::AdminReads;
use crate::net::tls::AdminCaller;
use crate::platform::ShardMapCache;
use crate::service::upgrade::awaits_upgrade;
use althing_admin::{ProblemReason, paths};
use althing_api::ClientCertificate;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::serve::IncomingStream;
use std::net::IpAddr;
use std::sync::Arc;

/// What the caller at the other end of a connection shows.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// `None`: the port has no TLS.
    pub(super) certificate: Option<ClientCertificate>,
    /// Only at the admin port.
    pub(super) admin: Option<AdminCaller>,
    pub(super) address: IpAddr,
}

/// Who calls the admin port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Credential {
    /// The port has no TLS.
    Plain,
    Anonymous,
    Reader,
    Member,
}

impl Caller {
    /// Whether it has shown a member's certificate.
    pub(super) fn is_member(&self) -> bool {
        self.credential() == Credential::Member
    }

    fn credential(&self) -> Credential {
        match &self.certificate {
            None => Credential::Plain,
            Some(certificate) if !certificate.is_verified() => Credential::Anonymous,
            Some(_) if self.admin.as_ref().is_some_and(AdminCaller::is_member) => Credential::Member,
            Some(_) => Credential::Reader,
        }
    }
}

impl Connected<IncomingStream<'_, Admins>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Admins>) -> Self {
        stream.io().caller()
    }
}

/// What a caller may see, as an extension of its requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Viewer {
    /// Whether it may see keys, and the names and addresses of clients.
    pub(super) sees_keys: bool,
}

/// What decides, besides the caller.
pub(super) struct AccessRules {
    pub(super) reads: AdminReads,
    pub(super) hosts: OwnHosts,
    pub(super) shard_maps: Arc<ShardMapCache>,
}

/// Lets a request pass if its caller may make it.
pub(super) async fn check(
    State(rules): State<Arc<AccessRules>>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let credential = caller.credential();
    let is_open = rules.reads == AdminReads::OpenUntilUpgraded && awaits_upgrade(&rules.shard_maps.current());
    if let Some(reason) = refusal(credential, &request, &rules.hosts, is_open) {
        return refuse(ProblemReason::Forbidden, reason).into_response();
    }
    let sees_keys = matches!(credential, Credential::Plain | Credential::Member);
    request.extensions_mut().insert(Viewer { sees_keys });
    next.run(request).await
}

/// Tells the routes of the client ports, which are served on ports of their own too, what they know there: whose certificate a caller shows.
pub(super) async fn name_caller(
    ConnectInfo(caller): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(name) = caller.certificate.as_ref().and_then(ClientCertificate::common_name) {
        request.extensions_mut().insert(name.clone());
    }
    next.run(request).await
}

/// Why a request may not pass. `is_open`: the rules of release 0.1 still hold.
fn refusal(credential: Credential, request: &Request, hosts: &OwnHosts, is_open: bool) -> Option<&'static str> {
    let is_reading = [Method::GET, Method::HEAD].contains(request.method());
    if is_reading && [paths::HEALTHZ, paths::READYZ].contains(&request.uri().path()) {
        return None;
    }
    // Only browsers name an origin, with each request that is more than reading. The page of this port reads. Any other may send what needs
    // no question before it, with the certificate of the person in front of the browser.
    if !is_reading && request.headers().contains_key(header::ORIGIN) {
        return Some("web pages may not change anything");
    }
    match credential {
        Credential::Plain if !is_open && !hosts.are_meant(request.headers()) => Some(
            "an admin port without TLS does not answer to this host name: call it by an IP address, or by the host of its --advertise-admin",
        ),
        Credential::Anonymous | Credential::Reader if !is_reading => Some(
            "this needs a certificate of the cluster: signed by an authority of peer_ca_file, for clients and servers",
        ),
        Credential::Anonymous if !is_open => Some(
            "this needs a reader's certificate, signed by an authority of reader_ca_file, or a member's; in Kubernetes, the Secret \
             RELEASE-operator-reader in the operator's namespace has one (docs/operate/tls.md)",
        ),
        Credential::Plain | Credential::Anonymous | Credential::Reader | Credential::Member => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    /// Who may make a request, by the first letters of the credentials.
    fn admitted(line: &str, headers: &[(&str, &str)], is_open: bool) -> String {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value));
        let request = request.body(Body::empty()).unwrap();
        let all = [
            (Credential::Plain, 'P'),
            (Credential::Anonymous, 'A'),
            (Credential::Reader, 'R'),
            (Credential::Member, 'M'),
        ];
        let hosts = OwnHosts::new([], None);
        let passes = |(credential, _): &(Credential, char)| refusal(*credential, &request, &hosts, is_open).is_none();
        all.into_iter().filter(passes).map(|(_, letter)| letter).collect()
    }

    #[test]
    fn without_a_certificate_only_probes_are_answered_and_a_reader_changes_nothing() {
        for (line, closed, open) in [
            ("GET /healthz", "PARM", "PARM"),
            ("HEAD /readyz", "PARM", "PARM"),
            ("GET /v1/status", "PRM", "PARM"),
            ("GET /metrics", "PRM", "PARM"),
            ("GET /", "PRM", "PARM"),
            ("GET /healthz/../v1/layout", "PRM", "PARM"),
            ("POST /v1/bootstrap", "PM", "PM"),
            ("PUT /healthz", "PM", "PM"),
            ("DELETE /v1/members/1", "PM", "PM"),
            ("OPTIONS /v1/members", "PM", "PM"),
        ] {
            let found = [false, true].map(|is_open| admitted(line, &[], is_open));
            assert_eq!(found, [closed, open], "{line}");
        }
    }

    #[test]
    fn a_web_page_changes_nothing_whatever_its_browser_shows() {
        for origin in ["https://example.com", "null"] {
            assert_eq!(admitted("POST /v1/bootstrap", &[("origin", origin)], true), "");
            assert_eq!(admitted("GET /v1/status", &[("origin", origin)], false), "PRM");
        }
    }

    #[test]
    fn a_port_without_tls_answers_only_probes_to_a_foreign_host_name() {
        let foreign = [("host", "example.com:2381")];
        assert_eq!(admitted("GET /v1/activity", &foreign, false), "RM");
        assert_eq!(admitted("DELETE /v1/members/1", &foreign, false), "M");
        assert_eq!(admitted("GET /readyz", &foreign, false), "PARM");
        assert_eq!(admitted("GET /v1/activity", &foreign, true), "PARM");
    }
}
