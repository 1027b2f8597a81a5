//! The HTTP client under `object_store`. The library's own takes no verifier of certificates, follows no redirect with a streamed
//! request, and neither bounds a listing nor repeats one that breaks off.

use super::retry::{FaultKind, RetryPolicy};
use crate::storage::READ_BYTES_MAX;
use async_trait::async_trait;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::redirect::Policy;
use reqwest::{NoProxy, Proxy};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const USER_AGENT: &str = concat!("althing/", env!("CARGO_PKG_VERSION"));

/// Makes the clients for objects and for credentials.
#[derive(Debug)]
pub(super) struct BucketConnector {
    pub(super) cas: Vec<CertificateDer<'static>>,
    pub(super) policy: RetryPolicy,
}

impl HttpConnector for BucketConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let http = self.client(options).map_err(|source| object_store::Error::Generic {
            store: "HTTP client",
            source,
        })?;
        Ok(HttpClient::new(BucketClient {
            http,
            policy: self.policy,
            first_attempt: OnceLock::new(),
            has_responded: AtomicBool::new(false),
        }))
    }
}

impl BucketConnector {
    fn client(&self, options: &ClientOptions) -> Result<reqwest::Client, BoxError> {
        let get = |key: Key| options.get_config_value(&key);
        let is_on = |key: Key| get(key).map_or(Ok(false), |value| super::variables::switch(key.as_ref(), &value));
        // After a 303 the client would send a GET, whose success is not that of a put.
        let redirects = Policy::custom(|attempt| match attempt.status() {
            StatusCode::SEE_OTHER => attempt.stop(),
            _ => Policy::default().redirect(attempt),
        });
        let mut builder = althing_admin::http::builder()
            .user_agent(get(Key::UserAgent).unwrap_or_else(|| USER_AGENT.to_owned()))
            .https_only(!is_on(Key::AllowHttp)?)
            .http1_only()
            .redirect(redirects);
        let duration = |key: Key| {
            let parsed = get(key).map(|value| humantime::parse_duration(&value)).transpose();
            parsed.map_err(|error| format!("{} must be a time such as 30s: {error}", key.as_ref()))
        };
        if let Some(time) = duration(Key::Timeout)? {
            builder = builder.timeout(time);
        }
        if let Some(time) = duration(Key::ConnectTimeout)? {
            builder = builder.connect_timeout(time);
        }
        if let Some(time) = duration(Key::ReadTimeout)? {
            builder = builder.read_timeout(time);
        }
        let mut cas = self.cas.clone();
        if let Some(url) = get(Key::ProxyUrl) {
            let excluded = get(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
            for ca in CertificateDer::pem_slice_iter(get(Key::ProxyCaCertificate).unwrap_or_default().as_bytes()) {
                cas.push(ca?);
            }
        }
        builder = if is_on(Key::AllowInvalidCertificates)? {
            builder.tls_danger_accept_invalid_certs(true)
        } else {
            builder.tls_backend_preconfigured(althing_tls::client_config(cas, None, None)?)
        };
        Ok(builder.build()?)
    }
}

#[derive(Debug)]
struct BucketClient {
    http: reqwest::Client,
    policy: RetryPolicy,
    first_attempt: OnceLock<Instant>,
    has_responded: AtomicBool,
}

impl BucketClient {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, BoxError> {
        let (head, body) = request.into_parts();
        let request = self.http.request(head.method, head.uri.to_string());
        let request = request.headers(head.headers).body(body.collect().await?.to_bytes());
        // A URL may have a token.
        let response = request.send().await.map_err(reqwest::Error::without_url)?;
        self.has_responded.store(true, Ordering::Relaxed);
        let (head, body) = http::Response::from(response).into_parts();
        let body = Limited::new(body.map_err(reqwest::Error::without_url), READ_BYTES_MAX as usize);
        Ok(HttpResponse::from_parts(head, body.collect().await?.to_bytes().into()))
    }
}

#[async_trait]
impl HttpService for BucketClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let first_attempt = *self.first_attempt.get_or_init(Instant::now);
        self.exchange(request).await.map_err(|error| {
            let may_pass = match FaultKind::of(&*error) {
                FaultKind::Lasting => false,
                FaultKind::Unreachable => {
                    self.has_responded.load(Ordering::Relaxed)
                        || first_attempt.elapsed() < self.policy.first_contact_time
                }
                // Every request of a backup may be repeated, also one that the server may have got.
                FaultKind::Interrupted => true,
            };
            // The library repeats the first kind whatever the method, and never the second.
            let kind = if may_pass {
                HttpErrorKind::Request
            } else {
                HttpErrorKind::Unknown
            };
            HttpError::new_boxed(kind, error)
        })
    }
}
