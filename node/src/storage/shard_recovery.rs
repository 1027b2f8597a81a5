//! The order to become the only voter of some shards. The next start carries it out, and deletes it before anything is served.

use crate::storage::identity::Identity;
use crate::storage::recovery::{RecoveryError, read_checked, survive, write_checked};
use crate::storage::volume::Volume;
use althing_raft::ids::GroupId;
use althing_routing::revisions::revision_jump;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::Path;

const ORDER_FILE: &str = "shard-recovery.json";

/// A shard that goes on from this member's replica.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ForcedShard {
    pub(crate) group: u64,
    /// The order is void once the log ends elsewhere: it was carried out, or the shard has had a leader since.
    pub(crate) last_index: u64,
    /// Whether its revisions jump ahead.
    pub(crate) jumps: bool,
}

#[derive(Serialize, Deserialize)]
struct ShardOrder {
    shards: Vec<ForcedShard>,
}

/// Writes the order down.
pub(crate) fn order(dir: &Path, shards: Vec<ForcedShard>) -> Result<(), RecoveryError> {
    write_checked(dir.join(ORDER_FILE), &ShardOrder { shards })
}

/// Carries out the order, if there is one.
pub(super) fn carry_out(identity: &Identity, volume: &mut Volume) -> Result<(), RecoveryError> {
    let path = identity.dir().join(ORDER_FILE);
    let Some(ShardOrder { mut shards }) = read_checked(&path)? else {
        return Ok(());
    };
    shards.retain(|shard| {
        volume.groups.get(&GroupId(shard.group)).is_some_and(|found| {
            let last = found.start.entries.last();
            last.map_or(found.start.log_start.index, |entry| entry.index).0 == shard.last_index
        })
    });
    let ordered = |group: GroupId| shards.iter().find(|shard| shard.group == group.0);
    let mut jumps = revision_jump::entries_at(&volume.groups, crate::clock::wall_time()).unwrap_or_default();
    jumps.retain(|group, _| ordered(*group).is_some_and(|shard| shard.jumps));
    survive(
        volume,
        identity.member(),
        |group| ordered(group).is_some(),
        jumps,
        &path,
    )?;
    tracing::warn!(
        ?shards,
        "these shards lost their majority, and go on with what this member has"
    );
    let deleted = fs::remove_file(&path).and_then(|()| File::open(identity.dir())?.sync_all());
    deleted.map_err(|source| RecoveryError::Io {
        action: "delete",
        path,
        source,
    })
}
