//! Client of a kube-apiserver, with requests for `ConfigMap`s. It reads little of the answers: the servers need the
//! processors.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, Response};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use tokio::time::timeout;

/// What the client shows to the server. Each run has a server of its own, which only this machine reaches.
pub const TOKEN: &str = "althing-bench";
/// Time limit for an answer, and for the next event while there must be one: as long as the apiserver itself works on a
/// request.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// The type of most bodies.
const JSON: &str = "application/json";
/// The namespace of all objects.
pub const NAMESPACE: &str = "bench";
/// The path of all objects.
const OBJECTS: &str = "/api/v1/namespaces/bench/configmaps";
/// How the name of an object begins. Its number follows.
const NAME: &str = "object-";

/// An answer, or why there is none.
pub type Answer<T> = Result<T, String>;

/// A client with as many connections as it has requests under way. Its clones share them.
#[derive(Clone)]
pub struct Client {
    http: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    url: String,
}

impl Client {
    /// Makes a client of the server at this address. The certificate in the file `authority` has signed the server's.
    #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
    pub fn new(address: SocketAddr, authority: &Path) -> Answer<Self> {
        let mut roots = RootCertStore::empty();
        let authority = CertificateDer::from_pem_file(authority).map_err(with_causes)?;
        roots.add(authority).map_err(with_causes)?;
        let tls = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(with_causes)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        // The layer above it speaks HTTPS.
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_only();
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new());
        Ok(Self {
            http: builder.build(connector.enable_http1().wrap_connector(tcp)),
            url: format!("https://{address}"),
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether the server is ready.
    pub async fn ready(&self) -> Answer<()> {
        self.call(Method::GET, "/readyz", Bytes::new()).await.map(drop)
    }

    /// Creates a namespace.
    pub async fn create_namespace(&self, name: &str) -> Answer<()> {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let body = namespace.to_string().into();
        self.call(Method::POST, "/api/v1/namespaces", body).await.map(drop)
    }

    /// Creates the object with this number.
    pub async fn create(&self, number: usize, value: &str) -> Answer<()> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": format!("{NAME}{number}")},
            "data": {"value": value},
        });
        let body = object.to_string().into();
        self.call(Method::POST, OBJECTS, body).await.map(drop)
    }

    /// Deletes the object with this number.
    pub async fn delete(&self, number: usize) -> Answer<()> {
        let path = format!("{OBJECTS}/{NAME}{number}");
        self.call(Method::DELETE, &path, Bytes::new()).await.map(drop)
    }

    /// Lists at most `limit` objects, or all if that is 0; `next` is empty or from the page before. The request has no
    /// resource version, so the first page is what a quorum of the store has.
    pub async fn list(&self, limit: usize, next: &str) -> Answer<Bytes> {
        let path = format!("{OBJECTS}?limit={limit}&continue={next}");
        self.call(Method::GET, &path, Bytes::new()).await
    }

    /// Watches all objects for what changes after this resource version.
    pub async fn watch(&self, since: &str) -> Answer<Events> {
        self.events(&format!("{OBJECTS}?watch=true&resourceVersion={since}"))
            .await
    }

    /// Begins the watch with this path.
    pub async fn events(&self, path: &str) -> Answer<Events> {
        let answer = in_time(self.send(Method::GET, path, JSON, Bytes::new())).await;
        let answer = answer.map_err(|why| format!("GET {path}: {why}"))?;
        Ok(Events {
            body: answer.into_body(),
            received: BytesMut::new(),
        })
    }

    /// Sends a request with JSON, and returns the whole answer. An error has the HTTP status of a refusal, such as
    /// `410 Gone`.
    pub async fn call(&self, method: Method, path: &str, body: Bytes) -> Answer<Bytes> {
        self.call_with(method, path, JSON, body).await
    }

    /// Reads the object or the list at this path.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Answer<T> {
        let answer = self.call(Method::GET, path, Bytes::new()).await?;
        serde_json::from_slice(&answer).map_err(|error| format!("GET {path}: {error}"))
    }

    /// Sends a request with a body of this type, and returns the whole answer.
    pub async fn call_with(&self, method: Method, path: &str, content_type: &str, body: Bytes) -> Answer<Bytes> {
        let exchange = async { read(self.send(method.clone(), path, content_type, body).await?).await };
        let answer = in_time(exchange).await;
        answer.map_err(|why| format!("{method} {path}: {why}"))
    }

    /// Sends a request, and returns the beginning of a successful answer.
    async fn send(&self, method: Method, path: &str, content_type: &str, body: Bytes) -> Answer<Response<Incoming>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url))
            .header(AUTHORIZATION, format!("Bearer {TOKEN}"))
            .header(CONTENT_TYPE, content_type)
            .body(Full::new(body))
            .map_err(with_causes)?;
        let answer = self.http.request(request).await.map_err(with_causes)?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let refusal = read(answer).await?;
        Err(format!("{status} {}", String::from_utf8_lossy(&refusal)))
    }
}

async fn read(answer: Response<Incoming>) -> Answer<Bytes> {
    let body = answer.into_body().collect().await.map_err(with_causes)?;
    Ok(body.to_bytes())
}

async fn in_time<T>(exchange: impl Future<Output = Answer<T>>) -> Answer<T> {
    let late = |_| Err(format!("nothing came for {} s", ANSWER_LIMIT.as_secs()));
    timeout(ANSWER_LIMIT, exchange).await.unwrap_or_else(late)
}

/// The HTTP client's own messages say little: `client error (Connect)`.
fn with_causes(error: impl Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

/// What is read of a list.
#[derive(Deserialize)]
pub struct List {
    pub metadata: ListMetadata,
    items: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
pub struct ListMetadata {
    /// The resource version that the list shows.
    #[serde(rename = "resourceVersion")]
    pub version: String,
    /// What the request for the next page must contain; empty after the last one.
    #[serde(rename = "continue", default)]
    pub next: String,
}

impl List {
    pub fn parse(answer: &[u8]) -> Answer<Self> {
        serde_json::from_slice(answer).map_err(|error| format!("a list cannot be read: {error}"))
    }

    /// Number of objects in it.
    pub fn count(&self) -> usize {
        self.items.len()
    }
}

/// The events of a watch.
pub struct Events {
    body: Incoming,
    /// What has been received of the next events.
    received: BytesMut,
}

impl Events {
    /// Waits for the next event.
    pub async fn next(&mut self) -> Answer<Event> {
        self.next_as().await
    }

    /// Waits for the next event. The caller says what is read of it.
    pub async fn next_as<T: DeserializeOwned>(&mut self) -> Answer<T> {
        loop {
            if let Some(event) = take_event(&mut self.received)? {
                return Ok(event);
            }
            let frame = async { self.body.frame().await.transpose().map_err(with_causes) };
            let frame = in_time(frame).await?.ok_or("the server ended the watch")?;
            if let Ok(data) = frame.into_data() {
                self.received.extend_from_slice(&data);
            }
        }
    }
}

/// What is read of an event.
#[derive(Deserialize)]
pub struct Event {
    /// `ADDED`, `DELETED` or another one of Kubernetes.
    #[serde(rename = "type")]
    pub kind: String,
    object: Object,
}

#[derive(Deserialize)]
struct Object {
    metadata: ObjectMetadata,
    /// Only in events of the kind `ERROR`.
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct ObjectMetadata {
    #[serde(default)]
    name: String,
}

impl Event {
    /// The number of the object.
    pub fn number(&self) -> Option<usize> {
        self.object.metadata.name.strip_prefix(NAME)?.parse().ok()
    }

    /// The event in words.
    pub fn describe(&self) -> String {
        format!("{} {}{}", self.kind, self.object.metadata.name, self.object.message)
    }
}

/// Takes the first event from what was received; `None` if its end is missing. Each event is a line.
fn take_event<T: DeserializeOwned>(received: &mut BytesMut) -> Answer<Option<T>> {
    let Some(end) = received.iter().position(|&byte| byte == b'\n') else {
        return Ok(None);
    };
    let line = received.split_to(end + 1);
    let event = serde_json::from_slice(&line);
    event
        .map(Some)
        .map_err(|error| format!("an event cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_taken_once_their_line_is_complete() {
        let mut received = BytesMut::new();
        let added =
            r#"{"type":"ADDED","object":{"kind":"ConfigMap","metadata":{"name":"object-7"},"data":{"value":"v"}}}"#;
        received.extend_from_slice(added.as_bytes());
        assert!(take_event::<Event>(&mut received).unwrap().is_none());
        let failed = r#"{"type":"ERROR","object":{"kind":"Status","metadata":{},"message":"too old"}}"#;
        received.extend_from_slice(format!("\n{failed}\n").as_bytes());
        let first: Event = take_event(&mut received).unwrap().unwrap();
        assert_eq!((first.kind.as_str(), first.number()), ("ADDED", Some(7)));
        let second: Event = take_event(&mut received).unwrap().unwrap();
        assert_eq!((second.describe().as_str(), second.number()), ("ERROR too old", None));
        assert!(received.is_empty());
    }

    #[test]
    fn a_page_says_whether_another_one_follows() {
        let page =
            r#"{"kind":"ConfigMapList","metadata":{"resourceVersion":"9","continue":"abc"},"items":[{"a":[1]},{}]}"#;
        let page = List::parse(page.as_bytes()).unwrap();
        assert_eq!((page.count(), page.metadata.next.as_str()), (2, "abc"));
        let last = List::parse(br#"{"metadata":{"resourceVersion":"9"},"items":[]}"#).unwrap();
        assert_eq!((last.count(), last.metadata.next.as_str()), (0, ""));
        assert_eq!(last.metadata.version, "9");
        assert!(List::parse(b"{}").is_err());
    }
}
