//! Chooses one of several client endpoints. A connection alone says little: the kernel accepts those of a frozen process.

use std::time::Duration;

use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::error::Error;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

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
pub(crate) async fn healthiest<'a, F: Future<Output = Result<Channel, String>>>(
    addresses: &'a [String],
    connect: impl Fn(&'a str) -> F,
) -> Result<(&'a str, Channel), Error> {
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
    best.map(|(_, found)| found).ok_or(Error::Unreachable { causes })
}

#[cfg(test)]
mod tests {
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;
    use tonic_health::ServingStatus::{self, NotServing, Serving};

    use super::healthiest;
    use crate::kv::{cause, endpoint};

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
