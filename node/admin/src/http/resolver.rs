//! [`dns::resolve`] for reqwest and for tonic.

use crate::dns;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use reqwest::dns::{Addrs, Resolve, Resolving};
use std::task::{Context, Poll};

/// Finds hosts whatever the pod's `ndots`.
#[derive(Clone, Copy, Debug)]
pub struct HostResolver;

impl HostResolver {
    /// The addresses of a host, with port 0.
    pub fn lookup(host: &str) -> Resolving {
        let address = format!("{host}:0");
        Box::pin(async move {
            let found = tokio::task::spawn_blocking(move || dns::resolve(&address)).await??;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }

    /// For tonic's `connect_with_connector`, which adds TLS.
    #[must_use]
    pub fn connector() -> HttpConnector<Self> {
        let mut connector = HttpConnector::new_with_resolver(Self);
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector
    }
}

impl Resolve for HostResolver {
    fn resolve(&self, name: reqwest::dns::Name) -> Resolving {
        Self::lookup(name.as_str())
    }
}

impl tower::Service<Name> for HostResolver {
    type Response = Addrs;
    type Error = Box<dyn std::error::Error + Send + Sync>;
    type Future = Resolving;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Resolving {
        Self::lookup(name.as_str())
    }
}
