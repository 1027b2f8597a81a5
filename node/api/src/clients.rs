//! The watches and leases that each client has at this member. They help to find a client that has too many.

use crate::auth::client_certificate::CommonName;
use crate::connection::virtual_hosts::ClientAddress;
use http::Extensions;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Most clients that are listed. For another one, those are forgotten that have no stream open; if all have, the other one is
/// not listed.
const CLIENTS_MAX: usize = 1024;

/// A client, as far as a member can tell it from others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClientId {
    /// Name of the keyspace that it uses.
    pub keyspace: String,
    /// Where it connects from, if that is known.
    pub address: Option<IpAddr>,
    /// The common name of its certificate, if it has one.
    pub common_name: Option<String>,
}

/// What a client has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientUse {
    /// The client.
    pub client: ClientId,
    /// Watches that are open.
    pub watches: u64,
    /// Leases that it was granted.
    pub leases_granted: u64,
    /// Renewals of leases.
    pub renewals: u64,
}

/// The clients of a member with watches or leases, over all keyspaces. Clones share their content.
#[derive(Clone, Default)]
pub struct Clients(Arc<Mutex<BTreeMap<ClientId, Arc<Counts>>>>);

/// What is counted of one client.
#[derive(Default)]
pub(crate) struct Counts {
    watches: AtomicUsize,
    leases_granted: AtomicU64,
    renewals: AtomicU64,
}

impl Counts {
    /// It was granted a lease.
    pub(crate) fn granted(&self) {
        self.leases_granted.fetch_add(1, Ordering::Relaxed);
    }

    /// It has renewed a lease.
    pub(crate) fn renewed(&self) {
        self.renewals.fetch_add(1, Ordering::Relaxed);
    }
}

/// The watches of one stream, among those of its client. They count until this is dropped.
pub(crate) struct StreamWatches {
    counts: Arc<Counts>,
    count: usize,
}

impl StreamWatches {
    /// None yet.
    pub(crate) fn new(counts: Arc<Counts>) -> Self {
        Self { counts, count: 0 }
    }

    /// The stream has so many now.
    pub(crate) fn set(&mut self, count: usize) {
        if count != self.count {
            self.counts.watches.fetch_add(count, Ordering::Relaxed);
            self.counts.watches.fetch_sub(self.count, Ordering::Relaxed);
            self.count = count;
        }
    }
}

impl Drop for StreamWatches {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClientId, Arc<Counts>>> {
        self.0.lock()
    }

    /// Where to count what the sender of a request has; `extensions` are those of the request.
    pub(crate) fn counts(&self, keyspace: &str, extensions: &Extensions) -> Arc<Counts> {
        let common_name = extensions.get::<CommonName>();
        self.counts_of(ClientId {
            keyspace: keyspace.to_owned(),
            address: extensions.get::<ClientAddress>().map(|address| address.0),
            common_name: common_name.and_then(CommonName::non_empty).map(str::to_owned),
        })
    }

    fn counts_of(&self, client: ClientId) -> Arc<Counts> {
        let mut clients = self.lock();
        if let Some(counts) = clients.get(&client) {
            return Arc::clone(counts);
        }
        if clients.len() >= CLIENTS_MAX {
            clients.retain(|_, counts| Arc::strong_count(counts) > 1);
        }
        let counts = Arc::<Counts>::default();
        if clients.len() < CLIENTS_MAX {
            clients.insert(client, Arc::clone(&counts));
        }
        counts
    }

    /// The clients that have anything.
    #[must_use]
    pub fn list(&self) -> Vec<ClientUse> {
        let clients = self.lock();
        let shown = |(client, counts): (&ClientId, &Arc<Counts>)| ClientUse {
            client: client.clone(),
            watches: counts.watches.load(Ordering::Relaxed) as u64,
            leases_granted: counts.leases_granted.load(Ordering::Relaxed),
            renewals: counts.renewals.load(Ordering::Relaxed),
        };
        let has_any = |found: &ClientUse| found.watches + found.leases_granted + found.renewals > 0;
        clients.iter().map(shown).filter(has_any).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(number: u32) -> ClientId {
        ClientId {
            keyspace: "default".to_owned(),
            address: Some(IpAddr::from(number.to_be_bytes())),
            common_name: None,
        }
    }

    #[test]
    fn the_streams_of_a_client_count_together_and_until_they_end() {
        let clients = Clients::default();
        let watches = || clients.list()[0].watches;
        let mut one = StreamWatches::new(clients.counts_of(client(1)));
        let mut other = StreamWatches::new(clients.counts_of(client(1)));
        one.set(5);
        other.set(2);
        one.set(3);
        assert_eq!((clients.list().len(), watches()), (1, 5));
        drop(one);
        assert_eq!(watches(), 2);
        clients.counts_of(client(1)).granted();
        clients.counts_of(client(1)).renewed();
        let listed = &clients.list()[0];
        assert_eq!((listed.leases_granted, listed.renewals), (1, 1));
    }

    #[test]
    fn a_bounded_number_of_clients_is_listed_and_those_with_open_streams_stay() {
        let clients = Clients::default();
        let open: Vec<_> = (0..10).map(|number| clients.counts_of(client(number))).collect();
        open.iter().for_each(|counts| counts.granted());
        for number in 10..10_000 {
            clients.counts_of(client(number)).granted();
        }
        let listed = clients.list();
        assert!(listed.len() <= CLIENTS_MAX);
        assert!((0..10).all(|number| listed.iter().any(|listed| listed.client == client(number))));
        drop(open);
    }
}
