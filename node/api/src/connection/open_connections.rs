//! The open connections of a member's clients, so that it can ask some of them to leave.

use crate::connection::scheduling::ConnectionKeyspace;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// What a connection shares with its streams and with [`OpenConnections`].
#[derive(Default)]
pub(crate) struct ConnectionControl {
    pub(crate) keyspace: ConnectionKeyspace,
    /// Has it finish its requests and close.
    pub(crate) dismissed: Notify,
    has_resumable_stream: AtomicBool,
    has_other_stream: AtomicBool,
}

impl ConnectionControl {
    /// Notes a watch or a long call, and whether its client resumes it elsewhere without a loss.
    pub(crate) fn note_stream(&self, is_resumable: bool) {
        let flag = if is_resumable {
            &self.has_resumable_stream
        } else {
            &self.has_other_stream
        };
        flag.store(true, Ordering::Relaxed);
    }

    fn is_movable(&self) -> bool {
        self.has_resumable_stream.load(Ordering::Relaxed) && !self.has_other_stream.load(Ordering::Relaxed)
    }
}

/// Connections that have not begun to close. The server's owner bounds their number.
///
/// One is *movable* if it has had watches by gRPC, all of which require a leader and want progress notifications, and no other stream or lock.
/// Those of kube-apiserver's watch caches are: they resume after their last notification.
#[derive(Default)]
pub struct OpenConnections(Mutex<ConnectionTable>);

#[derive(Default)]
struct ConnectionTable {
    /// The oldest first.
    open: BTreeMap<u64, Arc<ConnectionControl>>,
    last: u64,
}

/// A connection is open until this is dropped.
pub(crate) struct ConnectionEntry(Arc<OpenConnections>, u64);

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        self.0.table().open.remove(&self.1);
    }
}

impl OpenConnections {
    fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        self.0.lock()
    }

    pub(crate) fn add(self: &Arc<Self>, connection: Arc<ConnectionControl>) -> ConnectionEntry {
        let table = &mut *self.table();
        table.last += 1;
        table.open.insert(table.last, connection);
        ConnectionEntry(Arc::clone(self), table.last)
    }

    /// How many there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.table().open.len()
    }

    /// The number of movable ones of each keyspace that has any connection, by [`crate::keyspace::Keyspace::id`].
    #[must_use]
    pub fn movable(&self) -> BTreeMap<u32, usize> {
        self.by_keyspace(ConnectionControl::is_movable)
    }

    /// How many the keyspace with most has.
    #[must_use]
    pub fn most_of_one_keyspace(&self) -> usize {
        self.by_keyspace(|_| true).into_values().max().unwrap_or_default()
    }

    fn by_keyspace(&self, is_counted: fn(&ConnectionControl) -> bool) -> BTreeMap<u32, usize> {
        let mut counts = BTreeMap::new();
        for connection in self.table().open.values() {
            if let Some(keyspace) = connection.keyspace.id() {
                *counts.entry(keyspace).or_default() += usize::from(is_counted(connection));
            }
        }
        counts
    }

    /// Has the oldest ones finish their requests and close.
    pub fn dismiss(&self, count: usize) {
        let mut table = self.table();
        for (_, connection) in std::iter::from_fn(|| table.open.pop_first()).take(count) {
            connection.dismissed.notify_one();
        }
    }

    /// The same for a keyspace's oldest movable one, if it has any.
    pub fn dismiss_movable(&self, keyspace: u32) {
        let open = &mut self.table().open;
        let found = open
            .iter()
            .find(|(_, one)| one.keyspace.id() == Some(keyspace) && one.is_movable());
        if let Some(connection) = found.map(|(number, _)| *number).and_then(|number| open.remove(&number)) {
            connection.dismissed.notify_one();
        }
    }
}
