//! The first log of a new cluster, which all its founders begin with.

use althing_raft::entry::{ConfigChange, ConfigStep, Payload};
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::lifecycle::command_entry;
use althing_routing::replicas::recover::birth_write;
use althing_shard::map::MemberRecord;
use althing_shard::meta::MetaState;
use althing_shard::meta::tenants::TenantChange;
use althing_store::load::LoadBatch;
use althing_store::ops::{Command, ShardCommand};
use althing_wal::GroupWrite;
use bytes::Bytes;

/// Writes the first log of a group. It `replaces` one that nothing came of: its entries count as committed, and a log takes others in their
/// place only if it begins anew.
pub(super) fn write(group: GroupId, start: &Start, replaces: bool) -> GroupWrite {
    GroupWrite {
        reset_to: replaces.then(LogPosition::default),
        ..birth_write(group, start)
    }
}

/// The first logs of the meta group and the first shard, for a cluster that refuses clients until it is restored.
pub(super) fn loading(birth: Start, founder: MemberId, name: &str) -> [Start; 2] {
    let record = MemberRecord {
        name: name.to_owned(),
        ..MemberRecord::default()
    };
    let map = MetaState::default().initial_map(&[(founder, record)].into());
    let mut map = map.expect("invariant: an empty state takes a first map with a member");
    for keyspace in map.keyspaces.values_mut().flatten() {
        keyspace.loading = true;
    }
    let (mut meta, mut shard) = (birth.clone(), birth);
    meta.then(command_entry(&Command::Txn(TenantChange::founding(map).into_txn(0))));
    let batch = LoadBatch::default();
    shard.then(command_entry(&Command::Shard(ShardCommand::Load { batch })));
    [meta, shard]
}

/// The first logs of the meta group and the first shard. The former ends with the invitations of `absent` members.
pub(crate) fn founded(founders: Vec<(MemberId, Bytes)>, absent: Vec<(MemberId, Bytes)>) -> [Start; 2] {
    let shard = Start::founded(founders);
    let mut meta = shard.clone();
    for (invitation, context) in absent {
        meta.then(Payload::Config(ConfigChange {
            request: 0,
            step: ConfigStep::AddLearner(invitation),
            context,
        }));
    }
    [meta, shard]
}

/// Whether [`founded`] has made this log of the meta group with absent members.
pub(super) fn invites(meta: &Start) -> bool {
    let last = meta.entries.last().map(|entry| &entry.payload);
    matches!(last, Some(Payload::Config(change)) if matches!(change.step, ConfigStep::AddLearner(_)))
}

/// The id of the cluster that these members found, each with what all members store about it. It follows from nothing else: so all founders
/// find the same one, and a volume that holds the first log knows it whatever its node is told.
pub(crate) fn cluster_of(founders: &[(MemberId, Bytes)]) -> u64 {
    let mut hash = Fnv::default();
    for (member, context) in founders {
        hash.mix(&member.0.to_le_bytes());
        hash.mix(context);
    }
    // 0 means "no cluster".
    hash.0.max(1)
}

/// The id of the cluster that begins with this log; `None` if the log adds no founder.
pub(super) fn cluster_in(start: &Start) -> Option<u64> {
    let founders = start.entries.iter().filter_map(|entry| match &entry.payload {
        Payload::Config(change) => match change.step {
            ConfigStep::Promote(member) => Some((member, change.context.clone())),
            ConfigStep::AddLearner(_) | ConfigStep::Remove(_) | ConfigStep::EnterJoint(_) | ConfigStep::LeaveJoint => {
                None
            }
        },
        Payload::Noop | Payload::Command(_) | Payload::Reads(_) => None,
    });
    let founders: Vec<_> = founders.collect();
    (!founders.is_empty()).then(|| cluster_of(&founders))
}

/// FNV-1a with 64 bits: the same in every build, and good enough where members' ids are random.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    /// Takes in a part with its length, so that no two lists of parts are alike.
    fn mix(&mut self, part: &[u8]) {
        for byte in (part.len() as u64).to_le_bytes().iter().chain(part) {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_wal::{Options, StdDisk, Wal};
    use std::sync::Arc;

    fn founders(count: u64) -> Vec<(MemberId, Bytes)> {
        let founders = (1..=count).map(|member| (MemberId(member), Bytes::from(format!("{member}:2380"))));
        founders.collect()
    }

    #[test]
    fn a_first_log_takes_the_place_of_one_that_nothing_came_of() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Wal::open(Arc::new(StdDisk), dir.path(), Options { segment_bytes: 1 << 16 }).unwrap();
        for count in [3, 1, 2] {
            let (mut wal, recovered) = open();
            let replaces = recovered.groups.contains_key(&GroupId::META);
            let start = Start::founded(founders(count));
            wal.append(&[write(GroupId::META, &start, replaces)]).unwrap();
            wal.sync().unwrap();
        }
        let (_wal, recovered) = open();
        let (found, expected) = (&recovered.groups[&GroupId::META], Start::founded(founders(2)));
        assert_eq!(found.entries, expected.entries);
        assert_eq!(found.hard_state, expected.hard_state);
    }

    #[test]
    fn a_first_log_says_which_cluster_begins_with_it() {
        let three = founders(3);
        let cluster = cluster_of(&three);
        assert_eq!(cluster_in(&Start::founded(three.clone())), Some(cluster));
        assert_ne!(
            cluster_of(&three[..2]),
            cluster,
            "a part of the log is another cluster's"
        );
        assert_eq!(cluster_in(&Start::default()), None);
        let [meta, shard] = founded(three[..2].to_vec(), three[2..].to_vec());
        assert_eq!(cluster_in(&meta), cluster_in(&shard));
        assert!(invites(&meta) && !invites(&Start::founded(three)));
    }
}
