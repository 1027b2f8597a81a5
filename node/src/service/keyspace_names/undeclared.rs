//! The undeclared host names under which a member serves the keyspace `default`.

use althing_admin::host_names::{HostUse, IN_USE_SECONDS};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Most names. A cluster has a handful, but clients may send any.
const NAMES_MAX: usize = 1_024;
/// What is kept of a name: as much as DNS allows.
const CHARS_MAX: usize = 253;

struct Entry {
    used: HostUse,
    /// When a connection has last begun or ended.
    last: Instant,
}

impl Entry {
    fn is_in_use(&self, now: Instant) -> bool {
        self.used.connections > 0 || now.duration_since(self.last).as_secs() < IN_USE_SECONDS
    }
}

/// By first label. Clones share their content.
#[derive(Clone, Default)]
pub(super) struct UndeclaredNames(Arc<Mutex<BTreeMap<String, Entry>>>);

/// Counts one connection until it is dropped.
pub(super) struct ConnectionGuard {
    names: UndeclaredNames,
    label: String,
}

impl UndeclaredNames {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock()
    }

    /// `None` if too many other names are in use.
    pub(super) fn connect(&self, label: &str, host: &str) -> Option<ConnectionGuard> {
        let [label, host]: [String; 2] = [label, host].map(|text| text.chars().take(CHARS_MAX).collect());
        let (mut entries, now) = (self.entries(), Instant::now());
        if !entries.contains_key(&label) {
            entries.retain(|_, entry| entry.is_in_use(now));
            if entries.len() >= NAMES_MAX {
                return None;
            }
        }
        let entry = entries.entry(label.clone()).or_insert(Entry {
            used: HostUse { host, connections: 0 },
            last: now,
        });
        entry.used.connections += 1;
        let names = self.clone();
        Some(ConnectionGuard { names, label })
    }

    pub(super) fn in_use(&self, now: Instant) -> BTreeMap<String, HostUse> {
        let entries = self.entries();
        let used = entries.iter().filter(|(_, entry)| entry.is_in_use(now));
        used.map(|(label, entry)| (label.clone(), entry.used.clone())).collect()
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if let Some(entry) = self.names.entries().get_mut(&self.label) {
            entry.used.connections -= 1;
            entry.last = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_name_is_in_use_while_it_has_a_connection_and_for_a_while_after_the_last() {
        let names = UndeclaredNames::default();
        let after = |seconds| names.in_use(Instant::now() + Duration::from_secs(seconds));
        let [first, second] = ["db.a", "db.b"].map(|host| names.connect("db", host));
        drop(first);
        let used = HostUse {
            host: "db.a".to_owned(),
            connections: 1,
        };
        assert_eq!(after(10 * IN_USE_SECONDS), [("db".to_owned(), used)].into());
        drop(second);
        assert_eq!(after(0)["db"].connections, 0);
        assert!(after(IN_USE_SECONDS).is_empty());
    }

    #[test]
    fn a_flood_of_names_takes_bounded_room_and_pushes_none_out() {
        let names = UndeclaredNames::default();
        drop(names.connect("db", &"x".repeat(10_000)));
        let accepted = (0..2 * NAMES_MAX).filter_map(|number| names.connect(&number.to_string(), ""));
        assert_eq!(accepted.count(), NAMES_MAX - 1);
        assert_eq!(names.in_use(Instant::now())["db"].host.len(), CHARS_MAX);
    }
}
