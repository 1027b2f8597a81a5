//! The addresses of the members.
//!
//! They come from two sources: the member tables that groups have applied, and the address that each member sends when
//! it connects. The second is newer, because a pod may return under another name, and a new learner has nothing else.
//! Among the tables, group 0's wins: when a member moves, only that table is updated.

use althing_raft::ids::{GroupId, MemberId};
use std::collections::BTreeMap;

/// Bound on addresses of members that no table names. A learner needs one, its leader's. Others come from members that
/// a table will name soon, or from strangers, which must not fill the memory.
pub const STRANGERS_MAX: usize = 64;

/// A host name or address with a port, resolved at each connect.
pub type Address = String;

/// The address book of one node.
#[derive(Clone, Debug, Default)]
pub struct PeerAddresses {
    me: MemberId,
    tables: BTreeMap<GroupId, BTreeMap<MemberId, Address>>,
    seen: BTreeMap<MemberId, Address>,
}

impl PeerAddresses {
    /// An address book without addresses.
    #[must_use]
    pub fn new(me: MemberId) -> Self {
        Self {
            me,
            tables: BTreeMap::new(),
            seen: BTreeMap::new(),
        }
    }

    /// Records the address that a connecting member gave. Returns `false` if nothing changed.
    pub fn seen(&mut self, member: MemberId, address: Address) -> bool {
        if member == self.me || self.seen.get(&member) == Some(&address) {
            return false;
        }
        let known = self.tables.values().any(|table| table.contains_key(&member));
        if !known && !self.seen.contains_key(&member) && self.strangers() >= STRANGERS_MAX {
            return false;
        }
        self.seen.insert(member, address);
        true
    }

    /// Replaces a group's table after it applied a configuration. Forgets members that no table names any more.
    pub fn applied(&mut self, group: GroupId, table: BTreeMap<MemberId, Address>) {
        let before = self.tables.insert(group, table.clone()).unwrap_or_default();
        if group == GroupId::META {
            // The cluster's table has a new address for this member. It is newer than what the member said earlier.
            self.seen.retain(|member, _| {
                let known = before.get(member);
                known.is_none() || known == table.get(member)
            });
        }
        if table.is_empty() {
            self.tables.remove(&group);
        }
        self.forget_strangers(&before);
    }

    /// Removes the table of a group that has left this node.
    pub fn retired(&mut self, group: GroupId) {
        let before = self.tables.remove(&group).unwrap_or_default();
        self.forget_strangers(&before);
    }

    fn forget_strangers(&mut self, before: &BTreeMap<MemberId, Address>) {
        for member in before.keys() {
            if !self.tables.values().any(|table| table.contains_key(member)) {
                self.seen.remove(member);
            }
        }
    }

    /// The best known address of every other member.
    #[must_use]
    pub fn peers(&self) -> BTreeMap<MemberId, Address> {
        // Group 0 last: it overrides the others.
        let mut peers: BTreeMap<_, _> = self
            .tables
            .values()
            .rev()
            .flatten()
            .map(|(member, address)| (*member, address.clone()))
            .collect();
        peers.extend(self.seen.iter().map(|(member, address)| (*member, address.clone())));
        peers.remove(&self.me);
        peers.retain(|_, address| !address.is_empty());
        peers
    }

    fn strangers(&self) -> usize {
        self.seen
            .keys()
            .filter(|member| !self.tables.values().any(|table| table.contains_key(member)))
            .count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId::FIRST_SHARD;

    fn table(members: &[(u64, &str)]) -> BTreeMap<MemberId, Address> {
        members
            .iter()
            .map(|(id, address)| (MemberId(*id), (*address).to_owned()))
            .collect()
    }

    #[test]
    fn what_a_member_says_of_itself_beats_the_table() {
        let mut addresses = PeerAddresses::new(MemberId(1));
        addresses.applied(GROUP, table(&[(1, "a:1"), (2, "b:1")]));
        assert_eq!(addresses.peers(), table(&[(2, "b:1")]));
        assert!(addresses.seen(MemberId(2), "b:2".to_owned()));
        assert!(!addresses.seen(MemberId(2), "b:2".to_owned()));
        assert_eq!(addresses.peers(), table(&[(2, "b:2")]));
    }

    #[test]
    fn the_cluster_knows_better_than_a_shard_or_an_old_call_where_a_member_is() {
        let mut addresses = PeerAddresses::new(MemberId(1));
        addresses.applied(GroupId::META, table(&[(1, "a:1"), (2, "b:1")]));
        addresses.applied(GROUP, table(&[(1, "a:1"), (2, "b:1")]));
        addresses.seen(MemberId(2), "b:2".to_owned());
        addresses.applied(GROUP, table(&[(1, "a:1"), (2, "b:0")]));
        assert_eq!(addresses.peers(), table(&[(2, "b:2")]));
        addresses.applied(GroupId::META, table(&[(1, "a:1"), (2, "b:3")]));
        assert_eq!(addresses.peers(), table(&[(2, "b:3")]));
    }

    #[test]
    fn a_learner_without_a_table_knows_the_leader_that_called_it() {
        let mut addresses = PeerAddresses::new(MemberId(9));
        assert!(addresses.seen(MemberId(1), "a:1".to_owned()));
        assert_eq!(addresses.peers(), table(&[(1, "a:1")]));
    }

    #[test]
    fn a_removed_member_is_forgotten_even_if_it_connected() {
        let mut addresses = PeerAddresses::new(MemberId(1));
        addresses.applied(GROUP, table(&[(1, "a:1"), (2, "b:1")]));
        addresses.seen(MemberId(2), "b:1".to_owned());
        addresses.applied(GROUP, table(&[(1, "a:1")]));
        assert_eq!(addresses.peers(), table(&[]));
    }

    #[test]
    fn strangers_do_not_fill_memory() {
        let mut addresses = PeerAddresses::new(MemberId(1));
        for id in 0..1000 {
            addresses.seen(MemberId(100 + id), "x:1".to_owned());
        }
        assert_eq!(addresses.peers().len(), STRANGERS_MAX);
        addresses.applied(GROUP, table(&[(5, "e:1")]));
        assert!(
            addresses.seen(MemberId(5), "e:2".to_owned()),
            "a member of a table is always welcome"
        );
    }
}
