//! The host names by which an admin port without TLS may be called.
//!
//! A website can point its own name at this port (DNS rebinding), and then read the answers. The browser sends that name as `Host`.

use crate::config::ports::host_of;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use std::net::IpAddr;

/// `localhost`, and the names that the member advertises.
#[derive(Debug)]
pub(super) struct OwnHosts(Vec<String>);

impl OwnHosts {
    /// `advertised` are URLs or `HOST:PORT`. In Kubernetes, a Service's name also counts with the cluster's `domain`.
    pub(super) fn new<'a>(advertised: impl IntoIterator<Item = &'a String>, domain: Option<&str>) -> Self {
        let mut names = vec!["localhost".to_owned()];
        for host in advertised
            .into_iter()
            .map(|address| host_of(address).trim_end_matches('.'))
        {
            let domain = domain.filter(|_| host.ends_with(".svc"));
            names.extend(domain.map(|domain| format!("{host}.{domain}")));
            names.push(host.to_owned());
        }
        Self(names)
    }

    /// Whether a request names this member, an IP address, or nothing: browsers always name a host.
    pub(super) fn are_meant(&self, headers: &HeaderMap) -> bool {
        headers.get_all(header::HOST).iter().all(|value| {
            Authority::try_from(value.as_bytes()).is_ok_and(|authority| {
                let host = authority.host().trim_end_matches('.');
                let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
                is_address || self.0.iter().any(|name| name.eq_ignore_ascii_case(host))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_advertised_names_are_the_members_own_and_no_name_that_resembles_them() {
        let advertised = ["http://orders-0.orders-peers.shop.svc:2381", "db.example:2380"].map(str::to_owned);
        let hosts = OwnHosts::new(&advertised, Some("cluster.local"));
        for (host, expected) in [
            ("10.0.0.1:2381", true),
            ("[::1]:2381", true),
            ("localhost", true),
            ("DB.example.:23810", true),
            ("orders-0.orders-peers.shop.svc:2381", true),
            ("orders-0.orders-peers.shop.svc.cluster.local:2381", true),
            ("orders-0.orders-peers.shop:2381", false),
            ("orders-0.orders-peers.shop.svc.example.com", false),
            ("127.0.0.1.example.com:2381", false),
            ("localhost.example.com", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            assert_eq!(hosts.are_meant(&headers), expected, "{host}");
        }
        assert!(hosts.are_meant(&HeaderMap::new()));
    }
}
