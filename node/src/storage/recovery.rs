//! What this member has decided after a lost quorum: to go on alone, or to give way to another survivor.
//! `althing_admin::recovery` has the contract.
//!
//! The decision is a file, named after the cluster that it ends. It is written once and never changed, so this member cannot help two
//! survivors to go on. The next start carries it out, before anything is served: logs first, then the new cluster's id. A crash between them
//! has the start after it do the same again, which changes nothing that is done.

use crate::storage::identity::{Identity, IdentityError, decision_file};
use crate::storage::volume::Volume;
use crate::storage::{atomic_file, checked_json};
use althing_admin::recovery::{RecoveryRequest, next_cluster_id};
use althing_raft::entry::Payload;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::sole_survivor::Survival;
use althing_routing::revisions::revision_jump;
use althing_shard::map::{KeyspaceState, ShardRecord};
use althing_shard::meta::MetaState;
use althing_wal::{GroupWrite, WalError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Groups whose changes go into one batch of the log, which is built in memory. Each takes some hundred bytes.
const GROUPS_AT_ONCE: usize = 64;

/// Why a decision cannot be taken or carried out.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The operating system refused.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// What was being done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// Not ours, or damaged.
    #[error(
        "{path} does not say which member goes on after the lost quorum: {what}; put it back from a copy of the volume"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why not.
        what: String,
    },
    /// This member has agreed to something else.
    #[error(
        "this member has agreed already that member {survivor} goes on, in cluster {next:016x}; nothing was changed"
    )]
    Decided {
        /// The survivor.
        survivor: MemberId,
        /// Its new cluster.
        next: u64,
    },
    /// Another member goes on.
    #[error(
        "the cluster of this volume lost its quorum, and member {survivor} went on with what it had, as cluster {next:016x}. This volume is not \
         needed once that member serves: start the node with an empty one"
    )]
    GaveWay {
        /// The survivor.
        survivor: MemberId,
        /// Its new cluster.
        next: u64,
    },
    /// The list of members ends without this one.
    #[error(
        "this member was to go on alone, but its own log removes it from the cluster; nothing was changed. Another survivor has to go on: delete \
         {path} there, and ask again"
    )]
    NoMember {
        /// The decision.
        path: PathBuf,
    },
    /// The log does not take the change.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The new cluster cannot be stored.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Which member goes on after a lost quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Decision {
    /// The cluster that ends.
    pub(crate) cluster: u64,
    /// The one that the survivor begins.
    pub(crate) next: u64,
    /// The member that goes on.
    pub(crate) survivor: MemberId,
    /// Those that are gone for good.
    pub(crate) lost: BTreeSet<MemberId>,
}

impl Decision {
    /// Reads a request.
    ///
    /// # Errors
    /// Says which field is wrong.
    pub(crate) fn parse(request: &RecoveryRequest) -> Result<Self, String> {
        let id = |field: &str, text: &str| {
            let id = u64::from_str_radix(text, 16).ok().filter(|id| *id != 0);
            id.ok_or_else(|| format!("{field}: {text:?} is no id: up to sixteen hex digits, not all zero"))
        };
        let lost = request.lost.iter().map(|text| id("lost", text).map(MemberId));
        let decision = Self {
            cluster: id("clusterId", &request.cluster_id)?,
            next: id("nextClusterId", &request.next_cluster_id)?,
            survivor: MemberId(id("survivor", &request.survivor)?),
            lost: lost.collect::<Result<_, _>>()?,
        };
        if decision.next == decision.cluster {
            return Err("nextClusterId must be another one than clusterId: lost members could come back".to_owned());
        }
        if decision.lost.contains(&decision.survivor) {
            return Err(format!("member {} cannot go on and be lost", decision.survivor));
        }
        Ok(decision)
    }

    /// Refuses a next cluster that another survivor might begin too.
    ///
    /// # Errors
    /// Says how its id begins.
    pub(crate) fn check_next(self) -> Result<Self, String> {
        let survivor = self.survivor.to_string();
        let needed = next_cluster_id(&survivor, &format!("{:016x}", self.next));
        if u64::from_str_radix(&needed, 16) == Ok(self.next) {
            return Ok(self);
        }
        Err(format!(
            "nextClusterId must begin as the survivor's id does, such as {needed}: another survivor could begin the same cluster \
             otherwise"
        ))
    }

    fn request(&self) -> RecoveryRequest {
        RecoveryRequest {
            cluster_id: format!("{:016x}", self.cluster),
            next_cluster_id: format!("{:016x}", self.next),
            survivor: self.survivor.to_string(),
            lost: self.lost.iter().map(ToString::to_string).collect(),
        }
    }
}

/// The groups that a survivor must have. One that is still being made has nothing to lose: it may be at a lost member alone, and the
/// scheduler makes another one.
pub(crate) fn in_use(state: &MetaState) -> impl Iterator<Item = (GroupId, &ShardRecord)> {
    let groups = state.shards.iter().map(|(group, record)| (*group, record));
    groups.filter(move |(group, record)| {
        let keyspace = state.keyspaces.get(&record.keyspace);
        keyspace.is_some_and(|keyspace| {
            keyspace.state == KeyspaceState::Active && (!record.sequencer || keyspace.sequencer == Some(*group))
        })
    })
}

/// Reads a file with a checksum; `None` if there is none.
pub(super) fn read_checked<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, RecoveryError> {
    let path = path.to_owned();
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => {
            return Err(RecoveryError::Io {
                action: "read",
                path,
                source,
            });
        }
    };
    let parsed = checked_json::verify(&bytes).and_then(|_| serde_json::from_slice(&bytes));
    parsed.map(Some).map_err(|error| RecoveryError::Unreadable {
        path,
        what: error.to_string(),
    })
}

/// What was decided about a cluster; `None` if nothing was.
fn read(dir: &Path, cluster: u64) -> Result<Option<Decision>, RecoveryError> {
    let path = decision_file(dir, cluster);
    let Some(request) = read_checked(&path)? else {
        return Ok(None);
    };
    match Decision::parse(&request) {
        Ok(decision) if decision.cluster == cluster => Ok(Some(decision)),
        Ok(other) => Err(RecoveryError::Unreadable {
            path,
            what: format!("it is about cluster {:016x}", other.cluster),
        }),
        Err(what) => Err(RecoveryError::Unreadable { path, what }),
    }
}

/// Writes down a decision, durably; repeating it changes nothing. The caller keeps others from deciding meanwhile.
///
/// # Errors
/// If another one was taken, or the disk refuses.
pub(crate) fn decide(dir: &Path, decision: &Decision) -> Result<(), RecoveryError> {
    match read(dir, decision.cluster)? {
        Some(present) if present == *decision => return Ok(()),
        Some(Decision { survivor, next, .. }) => return Err(RecoveryError::Decided { survivor, next }),
        None => {}
    }
    let path = decision_file(dir, decision.cluster);
    write_checked(path, &decision.request())
}

/// Moves the volume from one cluster id to the next, with its logs unchanged. Returns whether it has that id then: it may have
/// moved to another.
///
/// # Errors
/// If it has agreed to a sole survivor, or the disk refuses.
pub(crate) fn change_cluster(identity: &mut Identity, cluster: u64, next: u64) -> Result<bool, RecoveryError> {
    if let Some(Decision { survivor, next, .. }) = read(identity.dir(), cluster)? {
        return Err(RecoveryError::Decided { survivor, next });
    }
    if identity.cluster() == Some(cluster) {
        identity.change_cluster(next)?;
    }
    Ok(identity.cluster() == Some(next))
}

/// Writes what [`read_checked`] reads.
pub(super) fn write_checked(path: PathBuf, object: &impl Serialize) -> Result<(), RecoveryError> {
    atomic_file::replace(&path, &checked_json::encode(object)).map_err(|source| RecoveryError::Io {
        action: "write",
        path,
        source,
    })
}

/// Carries out what was decided about the volume's cluster, if anything was.
///
/// # Errors
/// If another member goes on, or the disk refuses.
pub(crate) fn carry_out(identity: &mut Identity, volume: &mut Volume) -> Result<(), RecoveryError> {
    let Some(cluster) = identity.cluster() else {
        return Ok(());
    };
    let Some(decision) = read(identity.dir(), cluster)? else {
        return Ok(());
    };
    let Decision { survivor, next, .. } = decision;
    if survivor != identity.member() {
        return Err(RecoveryError::GaveWay { survivor, next });
    }
    let jumps = revision_jump::entries_at(&volume.groups, crate::clock::wall_time()).unwrap_or_else(|| {
        tracing::warn!(
            "there is no shard map to read, so revisions do not go ahead: restart clients that keep copies of what they read"
        );
        BTreeMap::new()
    });
    let shards = survive(
        volume,
        survivor,
        |_| true,
        jumps,
        &decision_file(identity.dir(), cluster),
    )?;
    identity.begin_next_cluster(next)?;
    tracing::warn!(
        before = format!("{cluster:016x}"), now = format!("{next:016x}"), shards, lost = ?decision.lost,
        "the cluster lost its quorum, and this member goes on alone with what it has, as the first one of a new cluster"
    );
    Ok(())
}

/// Makes the survivor the only member of the chosen groups, durably. Returns how many have changed. `order` is for errors.
pub(super) fn survive(
    volume: &mut Volume,
    survivor: MemberId,
    is_chosen: impl Fn(GroupId) -> bool,
    mut jumps: BTreeMap<GroupId, Payload>,
    order: &Path,
) -> Result<usize, RecoveryError> {
    let mut writes = Vec::new();
    for (group, found) in volume.groups.iter_mut().filter(|(group, _)| is_chosen(**group)) {
        let lacks_state = found.start.applied.position.index < found.start.log_start.index;
        let survival = if lacks_state {
            Survival::NoMember
        } else {
            found.start.survive(survivor)
        };
        let (reset_to, mut entries, mut is_changed) = match survival {
            Survival::Begins { reset_to, entries } => (reset_to, entries, true),
            Survival::Alone => (None, Vec::new(), false),
            Survival::NoMember if *group == GroupId::META => {
                let path = order.to_owned();
                return Err(RecoveryError::NoMember { path });
            }
            Survival::NoMember => {
                tracing::warn!(%group, "the survivor is no member of this shard, and cannot go on with it");
                continue;
            }
        };
        // Also where it was alone already: all shards of a keyspace and its sequencer go ahead together.
        if let Some(jump) = jumps.remove(group) {
            found.start.then(jump);
            entries.extend(found.start.entries.last().cloned());
            is_changed = true;
        }
        if is_changed {
            writes.push(GroupWrite {
                group: *group,
                hard_state: Some(found.start.hard_state),
                reset_to,
                entries,
            });
        }
    }
    for batch in writes.chunks(GROUPS_AT_ONCE) {
        volume.wal.append(batch)?;
    }
    volume.wal.sync()?;
    Ok(writes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decision(survivor: u64) -> Decision {
        Decision {
            cluster: 0xc1,
            next: 0xc2,
            survivor: MemberId(survivor),
            lost: BTreeSet::from([MemberId(3)]),
        }
    }

    #[test]
    fn a_member_decides_once_for_each_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let decide = |decision: &Decision| decide(dir.path(), decision);
        decide(&decision(1)).unwrap();
        decide(&decision(1)).unwrap();
        assert!(matches!(
            decide(&decision(2)),
            Err(RecoveryError::Decided {
                survivor: MemberId(1),
                next: 0xc2
            })
        ));
        assert_eq!(read(dir.path(), 0xc1).unwrap(), Some(decision(1)));
        // The next cluster may lose its quorum too.
        assert_eq!(read(dir.path(), 0xc2).unwrap(), None);
        let later = Decision {
            cluster: 0xc2,
            next: 0xc3,
            ..decision(2)
        };
        decide(&later).unwrap();
        assert_eq!(read(dir.path(), 0xc2).unwrap(), Some(later));
    }

    #[test]
    fn a_damaged_decision_is_not_taken_for_none() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(decision_file(dir.path(), 0xc1), "{").unwrap();
        assert!(matches!(read(dir.path(), 0xc1), Err(RecoveryError::Unreadable { .. })));
        assert!(decide(dir.path(), &decision(1)).is_err());
    }

    #[test]
    fn a_request_that_would_let_lost_members_back_is_refused() {
        let asked = decision(1).request();
        assert_eq!(Decision::parse(&asked), Ok(decision(1)));
        let same = RecoveryRequest {
            next_cluster_id: asked.cluster_id.clone(),
            ..asked.clone()
        };
        assert!(Decision::parse(&same).unwrap_err().starts_with("nextClusterId"));
        let lost = RecoveryRequest {
            lost: vec!["1".to_owned()],
            ..asked
        };
        assert!(Decision::parse(&lost).is_err());
    }

    #[test]
    fn two_survivors_cannot_begin_the_same_cluster() {
        let asked = |survivor: u64, next: u64| {
            let decision = Decision {
                next,
                ..decision(survivor)
            };
            decision.check_next()
        };
        let (one, other) = (0x8e9e_05c5_2164_694d, 0x91bc_3c39_8fb3_c146);
        assert!(asked(one, 0x8e9e_05c5_1be3_a467).is_ok());
        let refused = asked(other, 0x8e9e_05c5_1be3_a467).unwrap_err();
        assert!(refused.contains("91bc3c391be3a467"), "{refused}");
        assert!(asked(other, 0x91bc_3c39_1be3_a467).is_ok());
    }
}
