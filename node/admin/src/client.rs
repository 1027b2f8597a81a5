//! The client of the admin API, for all programs: a method for each path, typed errors, and a timeout on every call.
//!
//! "The leader" is that of the meta group. Every call fails with an [`AdminError`].

mod connector;
mod error;
mod members;
mod tenants;

pub use connector::{AdminConnector, AdminTimeouts, RequestSender};
pub use error::AdminError;

use reqwest::{Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The body of a request that has none.
const NOTHING: Option<&()> = None;

/// A client of one member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AdminClient {
    connector: AdminConnector,
    base: String,
}

impl AdminClient {
    /// A client without TLS, with connections of its own.
    pub fn new(url: &str) -> Result<Self, AdminError> {
        let connector = AdminConnector::new(|builder| builder).map_err(|why| AdminError::Silent {
            url: url.to_owned(),
            why,
        });
        Ok(connector?.at(url))
    }

    /// Sends the request that `complete` makes. Returns the body of a successful response.
    pub async fn exchange(
        &self,
        method: Method,
        path: &str,
        complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> Result<Vec<u8>, AdminError> {
        let url = format!("{}{path}", self.base);
        let request = self.connector.http.request(method, &url);
        let request = complete(request.timeout(self.connector.timeouts.change));
        self.connector.exchange(&url, request).await
    }

    /// As [`Self::exchange`], for a response in JSON.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        complete: impl FnOnce(RequestBuilder) -> RequestBuilder,
    ) -> Result<T, AdminError> {
        let body = self.exchange(method, path, complete).await?;
        serde_json::from_slice(&body).map_err(|error| AdminError::Silent {
            url: format!("{}{path}", self.base),
            why: format!("its response cannot be read: {error}"),
        })
    }

    /// Reads a path in any format, such as the metrics.
    pub async fn read(&self, path: &str) -> Result<Vec<u8>, AdminError> {
        self.exchange(Method::GET, path, |request| request).await
    }

    /// Reads what the member knows by itself.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, AdminError> {
        self.call(Method::GET, path, with(NOTHING, self.connector.timeouts.local))
            .await
    }

    /// Requests a change whose response the caller does not need.
    pub async fn post(&self, path: &str, body: &impl Serialize) -> Result<(), AdminError> {
        self.exchange(Method::POST, path, |request| request.json(body))
            .await
            .map(drop)
    }

    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<T, AdminError> {
        self.call(Method::GET, path, with(NOTHING, self.connector.timeouts.listing))
            .await
    }

    async fn change<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, AdminError> {
        self.call(method, path, with(body, self.connector.timeouts.change))
            .await
    }

    /// Requests what needs no quorum.
    async fn tell(&self, method: Method, path: &str, body: Option<&impl Serialize>) -> Result<(), AdminError> {
        self.exchange(method, path, with(body, self.connector.timeouts.local))
            .await
            .map(drop)
    }
}

fn with(body: Option<&impl Serialize>, limit: Duration) -> impl FnOnce(RequestBuilder) -> RequestBuilder {
    move |request| match body {
        Some(body) => request.json(body).timeout(limit),
        None => request.timeout(limit),
    }
}
