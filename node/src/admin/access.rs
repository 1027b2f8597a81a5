//! Which callers of the admin API may do what.
//!
//! With TLS, a change needs a certificate of the cluster, which members and the operator have. Reading is open unless the settings close it,
//! but only callers with such a certificate see which keys are used, and by which clients. Checks of health are always open, because
//! Kubernetes makes them without a certificate. Without TLS every caller may do everything, but for the pages of other sites in a browser on
//! a machine that reaches the port.

use super::error::refuse;
use super::port::Admins;
use crate::config::tls::AdminReads;
use althing_admin::{ProblemReason, paths};
use althing_api::ClientCertificate;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::serve::IncomingStream;

/// What the caller at the other end of a connection shows; `None`: the port has no TLS.
#[derive(Clone, Debug)]
pub(super) struct Caller(Option<ClientCertificate>);

impl Caller {
    /// Whether it has shown a member's certificate.
    pub(super) fn is_verified(&self) -> bool {
        self.0.as_ref().is_some_and(ClientCertificate::is_verified)
    }
}

impl Connected<IncomingStream<'_, Admins>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Admins>) -> Self {
        Self(stream.io().certificate())
    }
}

/// What a caller may see, as an extension of its requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Viewer {
    /// Whether it may see keys, and the names and addresses of clients.
    pub(super) sees_keys: bool,
}

/// Lets a request pass if its caller may make it.
pub(super) async fn check(
    State(reads): State<AdminReads>,
    ConnectInfo(Caller(certificate)): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    if is_change_by_page(request.method(), request.headers()) {
        return refuse(ProblemReason::Forbidden, "web pages may not change anything").into_response();
    }
    let is_member = certificate.is_none_or(|certificate| certificate.is_verified());
    request.extensions_mut().insert(Viewer { sees_keys: is_member });
    if is_member || is_open(request.method(), request.uri().path(), reads) {
        return next.run(request).await;
    }
    let reason =
        "this needs a certificate of the cluster: signed by an authority of peer_ca_file, for clients and servers";
    refuse(ProblemReason::Forbidden, reason).into_response()
}

/// Tells the routes of the client ports, which are served on ports of their own too, what they know there: whose certificate a caller shows.
pub(super) async fn name_caller(
    ConnectInfo(Caller(certificate)): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(name) = certificate.as_ref().and_then(ClientCertificate::common_name) {
        request.extensions_mut().insert(name.clone());
    }
    next.run(request).await
}

fn is_reading(method: &Method) -> bool {
    [Method::GET, Method::HEAD].contains(method)
}

/// Whether a web page asks for a change: only browsers name an origin, with each request that is more than reading. The page of this port reads. Any
/// other may have taken this port's address for its own host name, or send what needs no question before it, with the certificate of the
/// person in front of the browser.
fn is_change_by_page(method: &Method, headers: &HeaderMap) -> bool {
    !is_reading(method) && headers.contains_key(header::ORIGIN)
}

/// Whether callers without a certificate may do it.
fn is_open(method: &Method, path: &str, reads: AdminReads) -> bool {
    is_reading(method)
        && match reads {
            AdminReads::Open => true,
            AdminReads::Closed => [paths::HEALTHZ, paths::READYZ].contains(&path),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::body::Body;
    use axum::http::StatusCode;
    use axum::middleware::from_fn_with_state;
    use axum::routing::get;
    use tower::ServiceExt;

    #[tokio::test]
    async fn a_web_page_changes_nothing_whatever_its_browser_shows() {
        let certificate = ClientCertificate::default();
        certificate.verified(Some("operator"));
        for caller in [None, Some(certificate)] {
            for (method, origin, expected) in [
                (Method::POST, None, StatusCode::OK),
                (Method::POST, Some("https://example.com"), StatusCode::FORBIDDEN),
                (Method::POST, Some("null"), StatusCode::FORBIDDEN),
                (Method::GET, Some("https://example.com"), StatusCode::OK),
            ] {
                let routes = Router::new().route("/", get(|| async {}).post(|| async {}));
                let port = routes.layer(from_fn_with_state(AdminReads::Open, check));
                let mut request = Request::new(Body::empty());
                *request.method_mut() = method.clone();
                request.extensions_mut().insert(ConnectInfo(Caller(caller.clone())));
                if let Some(origin) = origin {
                    request.headers_mut().insert(header::ORIGIN, origin.parse().unwrap());
                }
                let answer = port.oneshot(request).await.unwrap();
                assert_eq!(answer.status(), expected, "{method} {origin:?}");
            }
        }
    }

    #[test]
    fn without_a_certificate_nothing_changes_and_reading_is_a_setting() {
        let (open, closed) = (AdminReads::Open, AdminReads::Closed);
        for (method, path, expected) in [
            (Method::GET, paths::HEALTHZ, [true, true]),
            (Method::HEAD, paths::READYZ, [true, true]),
            (Method::GET, paths::STATUS, [true, false]),
            (Method::GET, paths::METRICS, [true, false]),
            (Method::GET, "/healthz/../v1/layout", [true, false]),
            (Method::POST, paths::BOOTSTRAP, [false, false]),
            (Method::PUT, paths::HEALTHZ, [false, false]),
            (Method::DELETE, "/v1/members/1", [false, false]),
            (Method::OPTIONS, "/v1/members", [false, false]),
        ] {
            let found = [open, closed].map(|reads| is_open(&method, path, reads));
            assert_eq!(found, expected, "{method} {path}");
        }
    }
}
