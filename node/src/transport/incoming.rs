//! The connections of peers that are served: few for each peer, so that connections of a lost machine, or ones that were opened in one
//! member's name, take no slot of another member.

use althing_raft::ids::MemberId;
use althing_shard::frame::Purpose;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Snapshots of one peer at a time: as many as it sends, and as many again whose connections broke without a word.
const SNAPSHOTS_MAX: usize = 4;
/// Connections of members that are in no configuration that is known here. A member without a log knows none at all, so it is called by
/// strangers only: two connections each of a cluster of 128.
const STRANGERS_MAX: usize = 256;

/// Whose connection it is, and what it is for.
type Key = (MemberId, u8);

fn key(peer: MemberId, purpose: Purpose) -> (Key, usize) {
    let (kind, most) = match purpose {
        Purpose::Messages => (0, 1),
        Purpose::Calls => (1, 1),
        Purpose::Snapshot => (2, SNAPSHOTS_MAX),
    };
    ((peer, kind), most)
}

#[derive(Debug, Default)]
struct Table {
    number: u64,
    /// The oldest first.
    taken: BTreeMap<Key, Vec<Taken>>,
    strangers: usize,
}

#[derive(Debug)]
struct Taken {
    number: u64,
    stranger: bool,
    from: SocketAddr,
    /// Dropped to end the connection.
    _keep: oneshot::Sender<()>,
}

/// All of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct IncomingConnections(Arc<Mutex<Table>>);

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub(crate) struct IncomingConnection {
    seats: IncomingConnections,
    key: Key,
    number: u64,
    kept: oneshot::Receiver<()>,
}

impl IncomingConnections {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    /// A place for a new connection. It takes that of the peer's oldest one if the peer has as many as it may have. `None` if the peer is
    /// a stranger, and strangers have all the places that they may have.
    pub(crate) fn take(
        &self,
        peer: MemberId,
        from: SocketAddr,
        purpose: Purpose,
        stranger: bool,
    ) -> Option<IncomingConnection> {
        let (key, most) = key(peer, purpose);
        let mut table = self.table();
        let present = table.taken.get(&key).map_or(0, Vec::len);
        if present >= most {
            table.free(key, None);
        } else if stranger && table.strangers >= STRANGERS_MAX {
            return None;
        }
        let (keep, kept) = oneshot::channel();
        table.number += 1;
        let number = table.number;
        table.strangers += usize::from(stranger);
        table.taken.entry(key).or_default().push(Taken {
            number,
            stranger,
            from,
            _keep: keep,
        });
        Some(IncomingConnection {
            seats: self.clone(),
            key,
            number,
            kept,
        })
    }

    /// Ends all connections of a peer; says from where they came.
    pub(crate) fn dismiss(&self, peer: MemberId) -> Vec<SocketAddr> {
        let mut table = self.table();
        let mut from = Vec::new();
        for purpose in [Purpose::Messages, Purpose::Calls, Purpose::Snapshot] {
            let (key, _) = key(peer, purpose);
            while let Some(freed) = table.free(key, None) {
                from.push(freed.from);
            }
        }
        from
    }
}

impl Table {
    /// Frees the place with that number, or the oldest one, if there is one.
    fn free(&mut self, key: Key, number: Option<u64>) -> Option<Taken> {
        let taken = self.taken.get_mut(&key)?;
        let place = match number {
            None => 0,
            Some(number) => taken.iter().position(|taken| taken.number == number)?,
        };
        let freed = taken.remove(place);
        if taken.is_empty() {
            self.taken.remove(&key);
        }
        self.strangers -= usize::from(freed.stranger);
        Some(freed)
    }
}

impl IncomingConnection {
    /// Waits until the place is wanted for another connection.
    pub(crate) async fn lost(&mut self) {
        // The other end is dropped, never used.
        let _ = (&mut self.kept).await;
    }
}

impl Drop for IncomingConnection {
    fn drop(&mut self) {
        self.seats.table().free(self.key, Some(self.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::net::{IpAddr, Ipv4Addr};
    use std::pin::pin;
    use std::task::{Context, Waker};

    const PEER: MemberId = MemberId(7);
    const FROM: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7);

    fn is_lost(seat: &mut IncomingConnection) -> bool {
        pin!(seat.lost())
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready()
    }

    #[test]
    fn a_new_connection_takes_the_place_of_the_peers_old_one_and_of_no_other() {
        let seats = IncomingConnections::default();
        let take = |peer, purpose| seats.take(peer, FROM, purpose, false).unwrap();
        let mut old = take(PEER, Purpose::Messages);
        let mut calls = take(PEER, Purpose::Calls);
        let mut other = take(MemberId(8), Purpose::Messages);
        let mut new = take(PEER, Purpose::Messages);
        assert!(is_lost(&mut old));
        // Its end frees nothing that is not its own.
        drop(old);
        assert!(
            [&mut new, &mut calls, &mut other]
                .into_iter()
                .all(|seat| !is_lost(seat))
        );
        let mut snapshots: Vec<_> = (0..=SNAPSHOTS_MAX).map(|_| take(PEER, Purpose::Snapshot)).collect();
        let lost: Vec<_> = snapshots.iter_mut().map(is_lost).collect();
        assert_eq!(lost, [true, false, false, false, false]);
        assert_eq!(seats.dismiss(PEER).len(), 2 + SNAPSHOTS_MAX);
        assert!(is_lost(&mut new) && is_lost(&mut calls) && !is_lost(&mut other));
        drop((snapshots, new, calls, other));
        assert!(seats.table().taken.is_empty());
    }

    #[test]
    fn strangers_leave_room_for_members() {
        let seats = IncomingConnections::default();
        let take = |id, stranger| seats.take(MemberId(id), FROM, Purpose::Messages, stranger);
        let strangers: Vec<_> = (0..STRANGERS_MAX as u64).map(|id| take(id, true).unwrap()).collect();
        assert!(take(1_000, true).is_none());
        assert!(take(1_000, false).is_some());
        assert!(take(3, true).is_some(), "it replaces its own");
        drop(strangers);
        assert_eq!(seats.table().strangers, 0);
        assert!(take(1_000, true).is_some());
    }
}
