//! Connects to one of several client endpoints. A connection alone says little: the kernel accepts those of a frozen process.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint, Uri};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for connecting: short, because there are other members to ask.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A server that is gone without closing its connection is noticed after these two. An etcd ends connections that ask more
/// often than every 5 s.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// No address accepts a connection.
#[derive(Debug, thiserror::Error)]
#[error("no connection\n  {}", causes.join("\n  "))]
pub struct Unreachable {
    /// The error of each address.
    pub causes: Vec<String>,
}

/// The innermost cause: the outer ones only say that there is one.
pub fn cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

/// The endpoint of an address, `HOST:PORT` or a URL.
pub fn endpoint(address: &str) -> Result<Endpoint, String> {
    let url = if address.contains("://") {
        address.to_owned()
    } else {
        format!("http://{address}")
    };
    Endpoint::from_shared(url).map_err(|error| cause(&error))
}

/// Limits the waits for `server`. `host` is the host name in requests, which chooses the keyspace.
pub fn configure(endpoint: Endpoint, server: &Uri, host: Option<&str>) -> Endpoint {
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let scheme = server.scheme_str().unwrap_or("http");
    match host.and_then(|host| format!("{scheme}://{host}").parse::<Uri>().ok()) {
        Some(origin) => endpoint.origin(origin),
        None => endpoint,
    }
}

/// The best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EndpointHealth {
    Serving,
    /// A member without a quorum still gives a snapshot.
    NotServing,
    /// A proxy may lack the health service.
    Unknown,
    Silent,
}

async fn health(channel: Channel) -> EndpointHealth {
    let mut client = HealthClient::new(channel);
    match tokio::time::timeout(HEALTH_TIMEOUT, client.check(HealthCheckRequest::default())).await {
        Ok(Ok(response)) if response.get_ref().status() == ServingStatus::Serving => EndpointHealth::Serving,
        Ok(Ok(_)) => EndpointHealth::NotServing,
        Ok(Err(_)) => EndpointHealth::Unknown,
        Err(_) => EndpointHealth::Silent,
    }
}

/// Connects to the first of the healthiest addresses.
pub async fn healthiest<'a, F: Future<Output = Result<Channel, String>>>(
    addresses: &'a [String],
    connect: impl Fn(&'a str) -> F,
) -> Result<(&'a str, Channel), Unreachable> {
    let (mut best, mut causes) = (None, Vec::new());
    for address in addresses {
        match connect(address).await {
            Ok(channel) if addresses.len() == 1 => return Ok((address, channel)),
            Ok(channel) => {
                let health = health(channel.clone()).await;
                if health == EndpointHealth::Serving {
                    return Ok((address, channel));
                }
                if best.as_ref().is_none_or(|(best, _)| health < *best) {
                    best = Some((health, (address.as_str(), channel)));
                }
            }
            Err(cause) => causes.push(format!("{address}: {cause}")),
        }
    }
    best.map(|(_, found)| found).ok_or(Unreachable { causes })
}

#[cfg(test)]
mod tests {
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;
    use tonic_health::ServingStatus::{self, NotServing, Serving};

    use super::{cause, endpoint, healthiest};

    async fn server(status: ServingStatus) -> String {
        let (reporter, service) = tonic_health::server::health_reporter();
        reporter.set_service_status("", status).await;
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        address
    }

    #[tokio::test]
    async fn a_ready_member_is_preferred_to_an_unready_one_and_that_to_a_frozen_one() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let frozen = listener.local_addr().unwrap().to_string();
        let all = [
            "no address".to_owned(),
            frozen,
            server(NotServing).await,
            server(Serving).await,
        ];
        let connect = |address| async move { endpoint(address)?.connect().await.map_err(|error| cause(&error)) };
        let error = healthiest(&all[..1], connect).await.unwrap_err();
        assert!(error.to_string().contains("no address: "), "{error}");
        for last in 1..all.len() {
            assert_eq!(healthiest(&all[..=last], connect).await.unwrap().0, all[last]);
        }
    }
}
