//! The connections that the clients of a cluster's members share, and one exchange over them.

use super::{AdminClient, AdminError};
use crate::http::{describe, direct, read_body};
use reqwest::{ClientBuilder, RequestBuilder, Response};
use std::pin::Pin;
use std::time::Duration;

/// The largest response. The shard map and the metrics of a full cluster take a few megabytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Short, so that a dead member does not delay calls to the others.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a request. A program's own one may add it to a trace.
pub type RequestSender = fn(RequestBuilder) -> Pin<Box<dyn Future<Output = reqwest::Result<Response>> + Send>>;

/// How long whole calls may take.
#[derive(Clone, Copy, Debug)]
pub struct AdminTimeouts {
    /// Those that a member answers by itself.
    pub local: Duration,
    /// Lists that grow with the keyspaces.
    pub listing: Duration,
    /// Those that a quorum has to commit.
    pub change: Duration,
}

impl AdminTimeouts {
    /// The same for all calls.
    #[must_use]
    pub const fn all(limit: Duration) -> Self {
        Self {
            local: limit,
            listing: limit,
            change: limit,
        }
    }
}

/// Makes clients that share their connections and certificates. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AdminConnector {
    pub(super) http: reqwest::Client,
    /// At first, 10 s for each call. A member gives a change up after 5 s and two election timeouts, so its refusal still arrives.
    pub timeouts: AdminTimeouts,
    /// At first, it only sends.
    pub sender: RequestSender,
}

impl AdminConnector {
    /// `configure` may add TLS. Members without it can be called in any case.
    ///
    /// # Errors
    /// If the certificates cannot be used.
    pub fn new(configure: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Result<Self, String> {
        Ok(Self {
            http: configure(direct().connect_timeout(CONNECT_TIMEOUT))
                .build()
                .map_err(describe)?,
            timeouts: AdminTimeouts::all(Duration::from_secs(10)),
            sender: |request| Box::pin(request.send()),
        })
    }

    /// The client of the member at this URL, such as `http://orders-0.orders-peers:2381`.
    #[must_use]
    pub fn at(&self, url: &str) -> AdminClient {
        AdminClient {
            connector: self.clone(),
            base: url.trim_end_matches('/').to_owned(),
        }
    }

    /// Returns the body of a successful response.
    pub(super) async fn exchange(&self, url: &str, request: RequestBuilder) -> Result<Vec<u8>, AdminError> {
        let silent = |why| AdminError::Silent {
            url: url.to_owned(),
            why,
        };
        let response = (self.sender)(request).await.map_err(describe).map_err(silent)?;
        let status = response.status();
        let body = read_body(response, RESPONSE_BYTES_MAX).await.map_err(silent)?;
        if status.is_success() {
            return Ok(body);
        }
        let url = url.to_owned();
        Err(match serde_json::from_slice(&body) {
            Ok(problem) => AdminError::Refused { url, problem },
            Err(_) => AdminError::Status { url, status },
        })
    }
}
