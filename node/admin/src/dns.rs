//! Finds Services in Kubernetes, whatever the pod's `ndots` and the cluster's domain.
//!
//! Members have names such as `orders-0.orders-peers.shop.svc`, which need the search list. musl, unlike glibc and Go, ignores that
//! list for a name with `ndots` dots or more.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// The `search` line of `resolv.conf`.
#[derive(Debug)]
struct SearchList(Vec<String>);

impl SearchList {
    fn of_system() -> Self {
        Self::parse(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let line = text.lines().rev().find_map(|line| line.strip_prefix("search"));
        let domains = line
            .unwrap_or_default()
            .split_whitespace()
            .map(|domain| domain.trim_end_matches('.'));
        Self(domains.filter(|domain| !domain.is_empty()).map(str::to_owned).collect())
    }

    fn cluster_domain(&self) -> Option<&str> {
        let mut domains = self.0.iter().filter_map(|domain| domain.strip_prefix("svc."));
        // A namespace may be called svc.
        domains.find(|domain| !domain.starts_with("svc."))
    }

    /// The names to look up, in order. A Service's full name comes first, so that it never waits for a name server outside.
    fn candidates(&self, host: &str, system_searches: bool) -> Vec<String> {
        let within = |domain: &str| format!("{host}.{domain}.");
        if let Some(domain) = self.cluster_domain().filter(|_| host.ends_with(".svc")) {
            return vec![within(domain), host.to_owned()];
        }
        let searched = self.0.iter().filter(|_| !system_searches && !host.ends_with('.'));
        [host.to_owned()]
            .into_iter()
            .chain(searched.map(|domain| within(domain)))
            .collect()
    }
}

/// The DNS domain of the Kubernetes cluster that this process runs in, such as `cluster.local`.
#[must_use]
pub fn cluster_domain() -> Option<String> {
    SearchList::of_system().cluster_domain().map(str::to_owned)
}

/// The addresses of `HOST:PORT`. Blocks.
///
/// # Errors
/// If the name has none.
pub fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let mut error = io::Error::new(io::ErrorKind::InvalidInput, "the address has no port");
    let Some((host, port)) = address.rsplit_once(':') else {
        return Err(error);
    };
    for name in SearchList::of_system().candidates(host, !cfg!(target_env = "musl")) {
        match format!("{name}:{port}").to_socket_addrs() {
            Ok(found) => return Ok(found.collect()),
            Err(failed) => error = failed,
        }
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_gets_the_clusters_domain_and_other_names_the_search_list() {
        for namespace in ["shop", "svc"] {
            let list = SearchList::parse(&format!(
                "search {namespace}.svc.corp.test svc.corp.test. corp.test\noptions ndots:2\n"
            ));
            assert_eq!(
                list.candidates("a.shop.svc", false),
                ["a.shop.svc.corp.test.", "a.shop.svc"]
            );
            assert_eq!(list.candidates("a.b.shop", false)[2], "a.b.shop.svc.corp.test.");
            assert_eq!(list.candidates("a.b.shop", true), ["a.b.shop"]);
            assert_eq!(list.candidates("a.example.", false), ["a.example."]);
        }
        assert_eq!(SearchList::parse("search .").candidates("a.svc", false), ["a.svc"]);
    }

    #[test]
    fn an_ip_address_resolves_to_itself() {
        for address in ["127.0.0.1:1", "[::1]:1"] {
            assert_eq!(resolve(address).unwrap(), [address.parse().unwrap()]);
        }
    }
}
