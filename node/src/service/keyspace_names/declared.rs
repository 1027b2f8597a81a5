//! The host names that a member's settings give to the keyspace `default`. Pure.

use crate::config::listen_address::ListenAddress;
use althing_routing::replicas::member_info::MemberInfo;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// First labels, in lower case.
pub(super) struct DeclaredNames {
    pub(super) labels: BTreeSet<String>,
    /// `orders` for a member at `orders-0.example.com`. A list of endpoints names its first host to all, also while that member is replaced.
    series: BTreeSet<String>,
}

/// Of a URL, or of a host with or without a port; `None` for an IP address.
fn first_label(address: &str) -> Option<String> {
    let host = address.split_once("://").map_or(address, |(_, host)| host);
    let host = host.split([':', '/']).next()?;
    let label = host.split('.').next()?;
    let is_name = !label.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err();
    is_name.then(|| label.to_ascii_lowercase())
}

/// The label without its ordinal, if it has one.
fn series_of(label: &str) -> Option<&str> {
    let (series, ordinal) = label.rsplit_once('-')?;
    ordinal.parse::<u16>().is_ok().then_some(series)
}

/// The names that a member advertises.
pub(super) fn labels_of(member: &MemberInfo) -> impl Iterator<Item = String> {
    let addresses = member.client_urls.iter().chain([&member.peer_address]);
    addresses.filter_map(|address| first_label(address))
}

impl DeclaredNames {
    pub(super) fn new(host_names: &[String], own: &MemberInfo, ports: &[ListenAddress]) -> Self {
        // etcd's client for Go sends the name of a socket's file as the host.
        let sockets = ports.iter().filter_map(|port| match port {
            ListenAddress::Unix(file) => file.file_name()?.to_str(),
            ListenAddress::Network(_) => None,
        });
        let hosts = host_names
            .iter()
            .map(String::as_str)
            .chain(sockets)
            .chain(["localhost"]);
        Self {
            labels: hosts.filter_map(first_label).chain(labels_of(own)).collect(),
            series: labels_of(own)
                .filter_map(|label| series_of(&label).map(str::to_owned))
                .collect(),
        }
    }

    pub(super) fn contains(&self, label: &str) -> bool {
        self.labels.contains(label) || series_of(label).is_some_and(|series| self.series.contains(series))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_has_the_declared_names_and_those_of_its_members_and_sockets() {
        let own = MemberInfo {
            name: "m-0".to_owned(),
            peer_address: "10.0.0.1:2380".to_owned(),
            client_urls: ["https://Orders-0.orders-peers.shop.svc:2379", "http://[::1]:2379"]
                .map(str::to_owned)
                .into(),
            ..MemberInfo::default()
        };
        let socket = ListenAddress::Unix("/run/etcd.sock".into());
        let names = DeclaredNames::new(&["DB-1.example.com".to_owned()], &own, &[socket]);
        assert_eq!(Vec::from_iter(&names.labels), ["db-1", "etcd", "localhost", "orders-0"]);
        assert!(names.contains("db-1") && names.contains("orders-17"));
        for other in ["orders", "orders-eu", "db-2", "m-0", "10"] {
            assert!(!names.contains(other), "{other}");
        }
    }
}
