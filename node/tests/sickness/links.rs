//! Links between members that a test can cut: each member is reached through a proxy.

use crate::support::{Node, proxy};
use std::collections::BTreeSet;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub(super) struct PeerLinks(watch::Sender<BTreeSet<(usize, usize)>>);

impl PeerLinks {
    /// To be called before the members run.
    pub(super) async fn between(nodes: &mut [Node]) -> Self {
        let cut = watch::Sender::new(BTreeSet::new());
        let addresses = Vec::from_iter(nodes.iter().map(|node| node.peer_addr().replace(":2380", ":3380")));
        for (callee, node) in nodes.iter_mut().enumerate() {
            node.require(&["--advertise-peer", &addresses[callee]]);
            let listener = TcpListener::bind(&addresses[callee]).await.unwrap();
            let (cut, addresses) = (cut.subscribe(), addresses.clone());
            tokio::spawn(proxy::run(listener, node.peer_addr(), move || {
                let (cut, addresses, mut caller) = (cut.clone(), addresses.clone(), None);
                move |bytes: &[u8]| {
                    // A hello has the caller's address.
                    let is_named = |address: &String| String::from_utf8_lossy(bytes).contains(address);
                    caller = caller.or_else(|| addresses.iter().position(is_named));
                    let (mut cut, link) = (cut.clone(), (caller.unwrap_or(callee), callee));
                    async move { cut.wait_for(|cut| !cut.contains(&link)).await.is_ok() }
                }
            }));
        }
        Self(cut)
    }

    /// From now on nothing passes between the two sets, and all other links work.
    pub(super) fn cut(&self, some: &[usize], others: &[usize]) {
        let links = some
            .iter()
            .flat_map(|one| others.iter().flat_map(|other| [(*one, *other), (*other, *one)]));
        self.0.send_replace(links.collect());
    }
}
