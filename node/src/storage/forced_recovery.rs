//! etcd's `--force-new-cluster`: the [recovery](super::recovery) of this member, without asking whether the others live.
//!
//! The flag counts once. If it stayed in a manifest and counted at each start, the member would leave the peers that were added since,
//! and both sides would take writes. Silent peers do not prove another disaster: they may only start later.

use crate::storage::atomic_file;
use crate::storage::identity::{Identity, draw};
use crate::storage::recovery::{self, Decision, in_use};
use crate::storage::volume::{FoundGroup, Volume};
use althing_admin::recovery::next_cluster_id;
use althing_raft::entry::{ConfigState, Payload};
use althing_raft::ids::GroupId;
use althing_routing::revisions::revision_jump::final_map;
use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Exists if the last start had the flag.
const USED_MARKER: &str = "force-new-cluster.used";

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

/// The shards in the shard map; `None` before there is one.
fn mapped_shards(volume: &Volume) -> Option<Vec<GroupId>> {
    let state = final_map(volume.groups.get(&GroupId::META)?)?;
    Some(in_use(&state).map(|(group, _)| group).collect())
}

/// For a start with the flag.
pub(crate) fn force_once(identity: &mut Identity, volume: &mut Volume) -> Result<(), Box<dyn Error>> {
    let marker = identity.dir().join(USED_MARKER);
    if marker.try_exists()? {
        tracing::warn!(
            "--force-new-cluster is ignored, because the last start had it too; remove the flag. If the quorum is lost again, start once \
             without it, or delete {}",
            marker.display()
        );
        return Ok(());
    }
    go_on_alone(identity, volume)?;
    // After a crash before this, the member is still alone.
    Ok(mark_used(identity.dir())?)
}

/// The file that has a start ignore the flag, if it is there.
pub(crate) fn used_marker(dir: &Path) -> Option<PathBuf> {
    Some(dir.join(USED_MARKER)).filter(|marker| marker.exists())
}

pub(crate) fn mark_used(dir: &Path) -> io::Result<()> {
    atomic_file::replace(&dir.join(USED_MARKER), &[])
}

/// For a start without the flag: the next start with it counts.
pub(crate) fn rearm(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(USED_MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Makes this member the only one. Does nothing if it is.
fn go_on_alone(identity: &mut Identity, volume: &mut Volume) -> Result<(), Box<dyn Error>> {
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
