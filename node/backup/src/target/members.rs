//! Calls the admin API of any member of a cluster, and goes on to another one if that does not do it.

use crate::BackupError;
use crate::tls::Tls;
use althing_admin::ProblemReason;
use althing_admin::client::{AdminConnector, AdminError};
use backon::{BackoffBuilder, ExponentialBuilder};
use bytes::Bytes;
use futures::future::{join_all, select_ok};
use http::Method;
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// For how long a call is repeated: longer than an election or a restart.
const RETRY_TIME: Duration = Duration::from_secs(60);
/// For how long members may not have heard of a keyspace yet, or not that it is being loaded.
pub(super) const STALE_TIME: Duration = Duration::from_secs(4);
/// Between two rounds through all members: short at first, because a frozen tenant may be waiting, and shorter than an election takes.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_factor(1.5)
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(Duration::from_secs(1))
    .without_max_times();
/// For how long a member that may hang is the only one asked: a small part of the time between two renewals of a load.
const HEDGE_DELAY: Duration = Duration::from_millis(200);

type Reload = Arc<dyn Fn() -> Option<Tls> + Send + Sync>;

/// For people: a member's own words need no URL.
pub(super) fn describe(error: AdminError) -> String {
    match error.reason() {
        Some(_) => error.cause(),
        None => error.to_string(),
    }
}

/// How much an error says: followers know no more than that the leader is another member, and a silent one may be down while the
/// leader has a reason.
fn weight(error: &AdminError) -> u8 {
    match error {
        AdminError::Refused { problem, .. } if problem.reason == ProblemReason::NotLeader => 0,
        AdminError::Silent { .. } => 1,
        AdminError::Status { .. } => 2,
        AdminError::Refused { .. } => 3,
    }
}

/// The members of a cluster. Clones share their connections. Without `Debug`: they are called with a private key.
#[derive(Clone)]
pub struct Members {
    connector: Arc<Mutex<AdminConnector>>,
    reload: Option<Reload>,
    urls: Arc<[String]>,
    /// The member that did the last call.
    last: Arc<AtomicUsize>,
}

impl Members {
    /// The members at these URLs, such as `http://127.0.0.1:2381`.
    ///
    /// # Errors
    /// If the certificates cannot be used.
    pub fn new(urls: Vec<String>, tls: &Tls) -> Result<Self, BackupError> {
        Ok(Self {
            connector: Arc::new(Mutex::new(tls.admin_connector(|builder| builder)?)),
            reload: None,
            urls: urls.iter().map(|url| url.trim_end_matches('/').to_owned()).collect(),
            last: Arc::default(),
        })
    }

    /// Reads the certificates again whenever no member answers.
    #[must_use]
    pub fn reloading(self, read: impl Fn() -> Option<Tls> + Send + Sync + 'static) -> Self {
        Self {
            reload: Some(Arc::new(read)),
            ..self
        }
    }

    pub(super) fn reload(&self) {
        let tls = self.reload.as_ref().and_then(|read| read());
        if let Some(connector) = tls.and_then(|tls| tls.admin_connector(|builder| builder).ok()) {
            *self.connector.lock() = connector;
        }
    }

    /// Repeats a call until a member does it or the refusal stays. `NotFound` and `Conflict` may pass within `stale`.
    pub(super) async fn call(
        &self,
        method: &Method,
        path: &str,
        body: &Bytes,
        stale: Duration,
    ) -> Result<Bytes, AdminError> {
        let (began, mut pauses) = (Instant::now(), PAUSES.build());
        loop {
            let refusal = match self.first(method, path, body).await {
                Ok(answer) => return Ok(answer),
                Err(refusal) => refusal,
            };
            let patience = match &refusal {
                AdminError::Status { status, .. } if *status == http::StatusCode::NOT_FOUND => Duration::ZERO,
                AdminError::Silent { .. } | AdminError::Status { .. } => {
                    self.reload();
                    RETRY_TIME
                }
                AdminError::Refused { problem, .. } => match problem.reason {
                    ProblemReason::NotLeader | ProblemReason::Unavailable | ProblemReason::LearnerBehind => RETRY_TIME,
                    ProblemReason::NotFound | ProblemReason::Conflict => stale,
                    ProblemReason::Invalid | ProblemReason::OtherCluster | ProblemReason::Forbidden => Duration::ZERO,
                },
            };
            if began.elapsed() >= patience {
                return Err(refusal);
            }
            tokio::time::sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    /// Asks the member that did the last call, and all others if that refuses or hesitates. Returns the first success.
    pub(super) async fn fastest(&self, method: &Method, path: &str) -> Option<Bytes> {
        let (body, last) = (&Bytes::new(), self.last.load(Ordering::Relaxed));
        let ask = |member: usize| {
            Box::pin(async move {
                let answer = self.exchange(method, &self.urls[member], path, body).await?;
                self.last.store(member, Ordering::Relaxed);
                Ok::<_, AdminError>(answer)
            })
        };
        self.urls.get(last)?;
        let mut first = ask(last);
        let mut asked = match tokio::time::timeout(HEDGE_DELAY, &mut first).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(_)) => Vec::new(),
            Err(_) => vec![first],
        };
        asked.extend((0..self.urls.len()).filter(|member| *member != last).map(ask));
        if asked.is_empty() {
            return None;
        }
        select_ok(asked).await.ok().map(|(answer, _)| answer)
    }

    /// Asks one member after another, beginning with the one that did the last call. Returns the most telling refusal.
    pub(super) async fn first(&self, method: &Method, path: &str, body: &Bytes) -> Result<Bytes, AdminError> {
        let mut refusal: Option<AdminError> = None;
        let last = self.last.load(Ordering::Relaxed);
        for turn in 0..self.urls.len() {
            let member = (last + turn) % self.urls.len();
            match self.exchange(method, &self.urls[member], path, body).await {
                Ok(answer) => {
                    self.last.store(member, Ordering::Relaxed);
                    return Ok(answer);
                }
                // Another member would forward keys to the one that has no room for them.
                Err(other) if other.reason() == Some(ProblemReason::Invalid) => return Err(other),
                Err(other) => {
                    let before = refusal.take().filter(|before| weight(before) > weight(&other));
                    refusal = Some(before.unwrap_or(other));
                }
            }
        }
        Err(refusal.unwrap_or_else(|| AdminError::Silent {
            url: "the cluster".to_owned(),
            why: "no member is known".to_owned(),
        }))
    }

    /// Reads the same from all members at once. Returns the answers of those that answer.
    pub(super) async fn all(&self, path: &str) -> Vec<Bytes> {
        let (method, body) = (Method::GET, Bytes::new());
        let urls = self.urls.iter();
        let asked: Vec<_> = urls.map(|url| self.exchange(&method, url, path, &body)).collect();
        join_all(asked).await.into_iter().filter_map(Result::ok).collect()
    }

    async fn exchange(&self, method: &Method, base: &str, path: &str, body: &Bytes) -> Result<Bytes, AdminError> {
        // A batch of keys begins with its version.
        let content = match body.first() {
            Some(b'{') => "application/json",
            Some(_) | None => "application/octet-stream",
        };
        let member = self.connector.lock().at(base);
        let response = member.exchange(method.clone(), path, |request| {
            request.header(CONTENT_TYPE, content).body(body.clone())
        });
        response.await.map(Bytes::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_member_that_hangs_is_passed_over_and_the_one_that_answers_is_asked_first_from_then_on() {
        let bind = async || tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (hung, healthy) = (bind().await, bind().await);
        let urls = [&hung, &healthy].map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        let router = axum::Router::new().fallback(async || "here");
        tokio::spawn(axum::serve(healthy, router).into_future());
        let members = Members::new(urls.to_vec(), &Tls::default()).unwrap();
        let answer = tokio::time::timeout(Duration::from_secs(5), members.clone().fastest(&Method::GET, "/")).await;
        assert_eq!(answer.unwrap().unwrap(), "here");
        assert_eq!(members.last.load(Ordering::Relaxed), 1);
    }
}
