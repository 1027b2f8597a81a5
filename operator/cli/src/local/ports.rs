//! Chooses the ports of local members. Pure: the caller checks whether a port is free.
//!
//! A member keeps its ports, because clients and the other members remember them. So each ordinal gets its ports once,
//! and a file keeps them with the first port of the search. Another first port moves all members of the folder.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::layout::MemberKey;

/// etcd's client port, so that etcd clients find the first member by default.
pub(crate) const FIRST_PORT: u16 = 2379;
/// The distance between two members' client ports: enough for three ports, and easy to read (2379, 2389, 2399).
const STRIDE: u16 = 10;
/// The most blocks that a search checks: enough for the largest cluster, beside ports that are in use.
const MAX_BLOCKS: u16 = 1_200;

/// A member's ports on the loopback address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ports {
    /// gRPC for clients.
    pub(crate) client: u16,
    /// For the other members.
    pub(crate) peer: u16,
    /// HTTP admin API and metrics.
    pub(crate) admin: u16,
}

impl Ports {
    fn block(first: u16) -> Option<Ports> {
        Some(Ports {
            client: first,
            peer: first.checked_add(1)?,
            admin: first.checked_add(2)?,
        })
    }

    /// Those of the member with this client address.
    pub(crate) fn of_client(address: &str) -> Option<Ports> {
        let (_, port) = address.rsplit_once(':')?;
        Ports::block(port.parse().ok()?)
    }

    /// All three ports.
    pub(crate) fn all(self) -> [u16; 3] {
        [self.client, self.peer, self.admin]
    }

    /// `http://127.0.0.1:<client>`.
    pub(crate) fn client_url(self) -> String {
        format!("http://127.0.0.1:{}", self.client)
    }

    /// `127.0.0.1:<peer>`.
    pub(crate) fn peer_address(self) -> String {
        format!("127.0.0.1:{}", self.peer)
    }

    /// `http://127.0.0.1:<admin>`.
    pub(crate) fn admin_url(self) -> String {
        format!("http://127.0.0.1:{}", self.admin)
    }
}

/// The admin URL of the member with this client address.
pub(crate) fn admin_beside(client: &str) -> Option<String> {
    Ports::of_client(client).map(Ports::admin_url)
}

/// The ports of each member, as in the folder's `ports.json`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PortBook {
    /// The first port of the search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_port: Option<u16>,
    #[serde(flatten)]
    members: BTreeMap<String, Ports>,
}

impl PortBook {
    /// The first port of the search.
    pub(crate) fn first(&self) -> u16 {
        self.first_port.unwrap_or(FIRST_PORT)
    }

    /// Whether a search from `first` would move the members.
    pub(crate) fn moves_to(&self, first: u16) -> bool {
        // Older files do not have the first port of the search.
        let began = self
            .first_port
            .or_else(|| self.members.values().map(|ports| ports.client).min());
        !self.members.is_empty() && began.is_some_and(|began| began != first)
    }

    /// Starts the search at `first` from now on. Members whose ports come from another search get new ones, in their
    /// order. Returns false, and changes nothing, if there are not enough free ports.
    pub(crate) fn begin_at(&mut self, first: u16, is_free: impl Fn(u16) -> bool) -> bool {
        let mut book = PortBook {
            first_port: Some(first),
            members: BTreeMap::new(),
        };
        if self.moves_to(first) {
            for member in self.members.keys() {
                if book.search(member, &is_free).is_none() {
                    return false;
                }
            }
        } else {
            book.members.clone_from(&self.members);
        }
        *self = book;
        true
    }

    /// A member's ports, if it has any.
    pub(crate) fn get(&self, member: &MemberKey) -> Option<Ports> {
        self.members.get(&member.to_string()).copied()
    }

    /// The peer addresses of the other members of its cluster.
    pub(crate) fn peers_of(&self, member: &MemberKey) -> Vec<String> {
        let (own, cluster) = (member.to_string(), format!("{}/", member.cluster));
        let others = self
            .members
            .iter()
            .filter(|(name, _)| name.starts_with(&cluster) && **name != own);
        others.map(|(_, ports)| ports.peer_address()).collect()
    }

    /// Whether a member has this port.
    pub(crate) fn has(&self, port: u16) -> bool {
        self.members.values().any(|ports| ports.all().contains(&port))
    }

    /// Whether no member has ports yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// A port in use that keeps the folder's first member from the first ports of the search, where a person looks for
    /// it. `None` if there is none, or other members have ports already.
    pub(crate) fn in_the_way(&self, is_free: impl Fn(u16) -> bool) -> Option<u16> {
        let first = Ports::block(self.first()).filter(|_| self.members.is_empty())?;
        first.all().into_iter().find(|port| !is_free(*port))
    }

    /// Returns a member's ports. Without any, it gets free ones that no other member of this folder has. `None` if the
    /// search finds no three free ports in a row.
    pub(crate) fn allot(&mut self, member: &MemberKey, is_free: impl Fn(u16) -> bool) -> Option<Ports> {
        self.get(member).or_else(|| self.search(&member.to_string(), &is_free))
    }

    fn search(&mut self, member: &str, is_free: &impl Fn(u16) -> bool) -> Option<Ports> {
        let first = self.first();
        let ports = (0..MAX_BLOCKS)
            .filter_map(|n| {
                n.checked_mul(STRIDE)
                    .and_then(|offset| first.checked_add(offset))
                    .and_then(Ports::block)
            })
            .find(|ports| ports.all().into_iter().all(|port| !self.has(port) && is_free(port)))?;
        self.members.insert(member.to_owned(), ports);
        Some(ports)
    }

    /// Releases the ports of a member that will not come back.
    pub(crate) fn release(&mut self, member: &MemberKey) {
        self.members.remove(&member.to_string());
    }
}

#[cfg(test)]
mod tests {
    use althing_plan::model::Ordinal;

    use super::super::layout::ClusterKey;
    use super::*;

    fn member(cluster: &str, ordinal: u32) -> MemberKey {
        MemberKey {
            cluster: ClusterKey::new("default", cluster),
            ordinal: Ordinal(ordinal),
        }
    }

    #[test]
    fn the_first_member_is_where_etcd_clients_look() {
        let mut book = PortBook::default();
        let clients: Vec<u16> = (0..3)
            .map(|n| book.allot(&member("orders", n), |_| true).unwrap().client)
            .collect();
        assert_eq!(clients, [2379, 2389, 2399]);
    }

    #[test]
    fn a_block_with_one_busy_port_is_passed_over() {
        let mut book = PortBook::default();
        let ports = book.allot(&member("orders", 0), |port| port != 2381).unwrap();
        assert_eq!(
            ports,
            Ports {
                client: 2389,
                peer: 2390,
                admin: 2391
            }
        );
    }

    #[test]
    fn a_busy_port_is_named_once_when_it_moves_the_first_member() {
        let mut book = PortBook::default();
        assert_eq!(book.in_the_way(|_| true), None);
        assert_eq!(book.in_the_way(|port| port != 2380), Some(2380));
        book.allot(&member("orders", 0), |port| port != 2380).unwrap();
        assert_eq!(book.in_the_way(|port| port != 2380), None);
    }

    #[test]
    fn a_member_keeps_its_ports_even_while_they_are_busy() {
        let mut book = PortBook::default();
        let first = book.allot(&member("orders", 0), |_| true).unwrap();
        assert_eq!(book.allot(&member("orders", 0), |_| false), Some(first));
    }

    #[test]
    fn two_clusters_never_share_a_port_and_released_ones_are_given_again() {
        let mut book = PortBook::default();
        let a = book.allot(&member("a", 0), |_| true).unwrap();
        let b = book.allot(&member("b", 0), |_| true).unwrap();
        assert!(a.all().iter().all(|port| !b.all().contains(port)));
        book.release(&member("a", 0));
        assert_eq!(book.allot(&member("c", 0), |_| true), Some(a));
    }

    #[test]
    fn the_search_ends_when_nothing_is_free_and_at_the_highest_port() {
        let mut book = PortBook::default();
        assert_eq!(book.allot(&member("a", 0), |_| false), None);
        assert!(book.begin_at(u16::MAX, |_| true), "no member has ports yet");
        assert_eq!(book.allot(&member("a", 0), |_| true), None);
    }

    #[test]
    fn another_first_port_is_kept_and_moves_every_member_there() {
        let mut book = PortBook::default();
        for ordinal in 0..2 {
            book.allot(&member("a", ordinal), |_| true).unwrap();
        }
        let clients = |book: &PortBook| book.members.values().map(|ports| ports.client).collect::<Vec<_>>();
        assert!(!book.moves_to(FIRST_PORT) && book.moves_to(5000));
        assert!(
            !book.begin_at(5000, |port| port != 5010 && port < 5020),
            "there is room for one only"
        );
        assert_eq!(clients(&book), [2379, 2389]);
        assert!(book.begin_at(5000, |_| true));
        assert_eq!(clients(&book), [5000, 5010]);
        assert_eq!(book.peers_of(&member("a", 0)), ["127.0.0.1:5011"]);
        assert_eq!(
            book.peers_of(&member("b", 0)).len(),
            0,
            "another cluster's members are no peers"
        );

        let json = serde_json::to_string(&book).unwrap();
        let mut read: PortBook = serde_json::from_str(&json).unwrap();
        assert_eq!(read, book);
        assert_eq!(read.allot(&member("a", 2), |_| true).unwrap().client, 5020);
        let older: PortBook =
            serde_json::from_str(r#"{"default/a/0":{"client":7000,"peer":7001,"admin":7002}}"#).unwrap();
        assert!(!older.moves_to(7000) && older.moves_to(2379));
    }
}
