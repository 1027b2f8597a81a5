//! A sequence's proxy before the S3 server. It causes the outages, dates objects by the sequence's clock, and expires them by that.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_backup::catalog::date;
use althing_backup::storage::Storage;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, HOST, IF_NONE_MATCH, TRANSFER_ENCODING};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::Notify;

use crate::clock;
use crate::server::BUCKET;
use crate::step::{Outage, OutageKind};

/// So that an outage of reads comes as late in a run as one of writes.
const READS_PER_WRITE: u32 = 6;

/// Writes that can come again.
const REPEATED_MAX: usize = 40;

/// What one site meets, which has a name of its own for the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SiteFault {
    CutOff,
    /// To its next conditional write.
    LostAnswer,
}

#[derive(Default)]
struct Traffic {
    /// By the names of the bucket.
    site_faults: BTreeMap<String, SiteFault>,
    /// The last ones of the table of homes.
    conditional_writes: Vec<(Parts, String, Bytes)>,
    /// When each object was written, by its key.
    objects: BTreeMap<String, u64>,
    /// Its `after` counts down.
    outage: Option<Outage>,
    has_struck: bool,
    reads: u32,
    has_deleted: bool,
    last_request: Option<Instant>,
}

/// What becomes of a request.
enum Fate {
    Passes,
    Refused(StatusCode),
    AnswerLost,
}

impl Traffic {
    fn fate(&mut self, is_write: bool, key: &str) -> Fate {
        let Some(Outage { kind, after }) = &mut self.outage else {
            return Fate::Passes;
        };
        let is_hit = match kind {
            OutageKind::DeniedRead => !is_write,
            OutageKind::DeniedTenant => is_write && key.contains("/blue"),
            OutageKind::Blip | OutageKind::LostAnswer => is_write,
            OutageKind::Down | OutageKind::Denied | OutageKind::LostAnswerThenDenied => is_write || self.has_struck,
        };
        if !is_hit || self.has_struck && !kind.lasts() {
            return Fate::Passes;
        }
        if *after > 0 && *kind != OutageKind::DeniedTenant {
            self.reads += u32::from(!is_write);
            *after -= u32::from(is_write || self.reads.is_multiple_of(READS_PER_WRITE));
            return Fate::Passes;
        }
        let is_first = !std::mem::replace(&mut self.has_struck, true);
        match kind {
            OutageKind::LostAnswer | OutageKind::LostAnswerThenDenied if is_first => Fate::AnswerLost,
            OutageKind::Blip | OutageKind::Down | OutageKind::LostAnswer => {
                Fate::Refused(StatusCode::SERVICE_UNAVAILABLE)
            }
            OutageKind::Denied
            | OutageKind::LostAnswerThenDenied
            | OutageKind::DeniedTenant
            | OutageKind::DeniedRead => Fate::Refused(StatusCode::FORBIDDEN),
        }
    }
}

pub(crate) struct Gateway {
    server: SocketAddr,
    http: reqwest::Client,
    traffic: Mutex<Traffic>,
    went_down: Notify,
    /// Has the same objects as the server, and is a hundred times cheaper to read.
    mirror: Arc<InMemory>,
}

impl Gateway {
    pub(crate) async fn start(address: SocketAddr, server: SocketAddr) -> Arc<Self> {
        let gateway = Arc::new(Self {
            server,
            http: althing_admin::http::direct().build().unwrap(),
            traffic: Mutex::default(),
            went_down: Notify::new(),
            mirror: Arc::default(),
        });
        let listener = TcpListener::bind(address).await.unwrap();
        let listener = axum::serve::ListenerExt::tap_io(listener, |socket| drop(socket.set_nodelay(true)));
        let routes = Router::new().fallback(answer).with_state(gateway.clone());
        tokio::spawn(axum::serve(listener, routes).into_future());
        gateway
    }

    /// A folder of the bucket, read from memory.
    pub(crate) fn mirror(&self, folder: &str) -> Storage {
        Storage {
            store: self.mirror.clone(),
            root: Path::from(folder),
            local: None,
        }
    }

    /// Ends the last outage, and forgets what has happened.
    pub(crate) fn prepare(&self, outage: Option<Outage>) {
        let mut traffic = self.traffic.lock();
        (traffic.outage, traffic.has_struck, traffic.has_deleted) = (outage, false, false);
    }

    pub(crate) fn disturb(&self, bucket: &str, fault: Option<SiteFault>) {
        let faults = &mut self.traffic.lock().site_faults;
        faults.remove(bucket);
        faults.extend(fault.map(|fault| (bucket.to_owned(), fault)));
    }

    /// As if each had been under way until now. Some have been deleted since.
    pub(crate) async fn repeat_writes(&self) {
        let writes = self.traffic.lock().conditional_writes.clone();
        for (request, key, body) in writes {
            self.forward(request, &key, body).await;
        }
    }

    /// The outage that has begun.
    pub(crate) fn struck(&self) -> Option<OutageKind> {
        let traffic = self.traffic.lock();
        traffic.outage.filter(|_| traffic.has_struck).map(|outage| outage.kind)
    }

    pub(crate) fn has_deleted(&self) -> bool {
        self.traffic.lock().has_deleted
    }

    /// Ends at the next request that meets [`OutageKind::Down`].
    pub(crate) async fn down(&self) {
        self.went_down.notified().await;
    }

    /// For how long there has been no request and no answer.
    pub(crate) fn silence(&self) -> Duration {
        let last = self.traffic.lock().last_request;
        last.map_or(Duration::MAX, |last| last.elapsed())
    }

    /// Deletes the objects of this age, as a lifecycle rule does. Returns whether there were any.
    pub(crate) async fn expire(&self, age: u64) -> bool {
        let is_old = |_: &String, written: &mut u64| *written + age <= clock::now();
        let expired = Vec::from_iter(self.traffic.lock().objects.extract_if(.., is_old));
        for (key, _) in &expired {
            let deletion = self.http.delete(format!("http://{}/{BUCKET}/{key}", self.server));
            deletion.send().await.unwrap().error_for_status().unwrap();
            self.mirror.delete(&Path::from(key.as_str())).await.unwrap();
        }
        !expired.is_empty()
    }

    async fn forward(&self, mut request: Parts, key: &str, body: Bytes) -> Response {
        if request.method == Method::PUT {
            self.traffic.lock().objects.insert(key.to_owned(), clock::now());
            self.mirror.put(&Path::from(key), body.clone().into()).await.unwrap();
        } else if request.method == Method::DELETE {
            self.traffic.lock().has_deleted |= key.ends_with("manifest.json");
            self.mirror.delete(&Path::from(key)).await.unwrap();
        }
        request.headers.remove(HOST);
        let url = format!("http://{}{}", self.server, request.uri);
        let forwarded = self.http.request(request.method, url).headers(request.headers);
        // The server closes a connection after it has refused a conditional write.
        let Ok(response) = forwarded.body(body).send().await else {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        };
        let (status, mut headers) = (response.status(), response.headers().clone());
        let mut body = response.bytes().await.unwrap();
        if request.uri.query().is_some_and(|query| query.contains("list-type")) {
            body = self.dated(str::from_utf8(&body).unwrap()).into();
            headers.remove(CONTENT_LENGTH);
        }
        headers.remove(TRANSFER_ENCODING);
        self.traffic.lock().last_request = Some(Instant::now());
        (status, headers, body).into_response()
    }

    /// A listing, with the times of the sequence's clock.
    fn dated(&self, listing: &str) -> String {
        let (traffic, mut entries) = (self.traffic.lock(), listing.split("<Key>"));
        let mut dated = entries.next().unwrap().to_owned();
        for entry in entries {
            let (key, rest) = entry.split_once("</Key><LastModified>").unwrap();
            let (_, rest) = rest.split_once('<').unwrap();
            // One that is unknown is being expired.
            let written = date(traffic.objects.get(key).copied().unwrap_or(clock::START));
            dated += &format!("<Key>{key}</Key><LastModified>{written}<{rest}");
        }
        dated
    }
}

async fn answer(State(gateway): State<Arc<Gateway>>, mut request: Parts, body: Bytes) -> Response {
    let bucket = request.uri.path().split('/').nth(1).unwrap().to_owned();
    request.uri = request.uri.to_string().replacen(&bucket, BUCKET, 1).parse().unwrap();
    let key = request.uri.path().strip_prefix(&format!("/{BUCKET}/"));
    let key = key.unwrap_or_default().replace("%40", "@");
    let fate = {
        let mut traffic = gateway.traffic.lock();
        traffic.last_request = Some(Instant::now());
        let is_conditional = request.method == Method::PUT && request.headers.contains_key(IF_NONE_MATCH);
        match traffic.site_faults.get(&bucket) {
            Some(SiteFault::CutOff) => Fate::Refused(StatusCode::FORBIDDEN),
            Some(SiteFault::LostAnswer) if is_conditional => {
                traffic.site_faults.remove(&bucket);
                Fate::AnswerLost
            }
            Some(SiteFault::LostAnswer) | None => {
                if is_conditional {
                    let writes = &mut traffic.conditional_writes;
                    writes.push((request.clone(), key.clone(), body.clone()));
                    writes.drain(..writes.len().saturating_sub(REPEATED_MAX));
                }
                traffic.fate(!request.method.is_safe(), &key)
            }
        }
    };
    if !request.method.is_safe() || !matches!(fate, Fate::Passes) {
        let outcome = match fate {
            Fate::Passes => "",
            Fate::Refused(_) => " is refused",
            Fate::AnswerLost => " loses its answer",
        };
        println!("    {} {}{outcome}", request.method, request.uri);
    }
    match fate {
        Fate::Passes => gateway.forward(request, &key, body).await,
        Fate::AnswerLost => {
            gateway.forward(request, &key, body).await;
            // An error in the body resets the connection.
            let reset = Err::<Bytes, _>(io::Error::from(io::ErrorKind::ConnectionReset));
            Body::from_stream(futures::stream::iter([reset])).into_response()
        }
        Fate::Refused(status) => {
            if gateway.struck() == Some(OutageKind::Down) {
                gateway.went_down.notify_waiters();
            }
            status.into_response()
        }
    }
}
