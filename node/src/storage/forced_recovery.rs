//! etcd's `--force-new-cluster`: the [recovery](super::recovery) of this member, without asking whether the others live.

use crate::storage::identity::{Identity, draw};
use crate::storage::recovery::{self, Decision, in_use};
use crate::storage::volume::{FoundGroup, Volume};
use althing_admin::recovery::next_cluster_id;
use althing_raft::entry::{ConfigState, Payload};
use althing_raft::ids::GroupId;
use althing_shard::meta::{MetaState, map_rows};
use althing_store::ops::Range;
use std::collections::BTreeSet;
use std::error::Error;

/// A group's members by its log, or by the committed part of it; `None` if it has lost its state.
fn config(found: &FoundGroup, committed: bool) -> Option<ConfigState> {
    let (start, applied) = (&found.start, found.start.applied.position.index);
    let mut config = start.applied.config.clone();
    for entry in start.entries.iter().filter(|entry| entry.index > applied) {
        if let Payload::Config(change) = &entry.payload
            && (!committed || entry.index <= start.hard_state.commit)
        {
            config = config.after(&change.step, entry.index);
        }
    }
    (applied >= start.log_start.index).then_some(config)
}

/// The shards in the stored shard map; `None` before the first one is stored.
fn mapped_shards(volume: &Volume) -> Option<Vec<GroupId>> {
    let (_, rows) = volume
        .groups
        .get(&GroupId::META)?
        .store
        .range(&Range::of(map_rows()))
        .ok()?
        .ok()?;
    let state = MetaState::load(rows.kvs.into_iter().map(|kv| (kv.key, kv.value))).ok()?;
    (state.version > 0).then(|| in_use(&state).map(|(group, _)| group).collect())
}

/// Makes this member the only one. Does nothing if it is, so a flag that stays in a manifest does no harm until members are added.
pub(crate) fn go_on_alone(identity: &mut Identity, volume: &mut Volume) -> Result<(), Box<dyn Error>> {
    let (survivor, Some(cluster)) = (identity.member(), identity.cluster()) else {
        return Ok(());
    };
    let configs = volume
        .groups
        .values()
        .flat_map(|found| [config(found, true), config(found, false)])
        .flatten();
    let mut lost: BTreeSet<_> = configs.flat_map(|config| config.members()).collect();
    if lost.remove(&survivor) && lost.is_empty() {
        return Ok(());
    }
    let shards = mapped_shards(volume).unwrap_or_else(|| vec![GroupId::FIRST_SHARD]);
    for group in shards.into_iter().chain([GroupId::META]) {
        let config = volume.groups.get(&group).and_then(|found| config(found, false));
        if !config.is_some_and(|config| config.contains(survivor)) {
            return Err(format!("this member has no replica of shard {group}, and nothing was changed; choose another survivor, or restore a backup").into());
        }
    }
    let next = u64::from_str_radix(
        &next_cluster_id(&survivor.to_string(), &format!("{:016x}", draw()?)),
        16,
    )?;
    recovery::decide(
        identity.dir(),
        &Decision {
            cluster,
            next,
            survivor,
            lost,
        },
    )?;
    Ok(recovery::carry_out(identity, volume)?)
}
