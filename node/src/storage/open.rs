//! Opens the volume for a start: which member it belongs to, what it holds, and whether the member may start from it.

use crate::config::Config;
use crate::permissions;
use crate::storage::error::VolumeError;
use crate::storage::identity::{self, Claim, Identity};
use crate::storage::lost_entries;
use crate::storage::meta_migration;
use crate::storage::recovery;
use crate::storage::shard_recovery;
use crate::storage::volume::Volume;
use althing_admin::volume::IDENTITY_FILE;

/// Locks the volume and opens it. Blocks while a full volume has no room for a start.
///
/// # Errors
/// If log, state or identity cannot be used, or if a start from them could break the member's promises.
pub(crate) fn open(config: &Config) -> Result<(Identity, Volume), VolumeError> {
    // The lock first: another process may be writing.
    let claim = Claim::take(&config.data_dir, &config.name)?;
    permissions::close_existing(&config.data_dir);
    let mut volume = Volume::open_with_room(config)?;
    // An id is drawn for an empty volume only: a log belongs to the member that made promises by it.
    if !claim.is_known() && volume.holds_data() || !claim.has_cluster() && volume.outlived_birth() {
        return Err(identity_lost(config, &volume));
    }
    if lost_entries::remembered(&config.data_dir).map_err(VolumeError::Marker)? {
        return Err(VolumeError::LostEntries);
    }
    let mut identity = claim.identity()?;
    if identity.cluster().is_some() && volume.lacks_map() {
        meta_migration::migrate(&mut volume)?;
    }
    recovery::carry_out(&mut identity, &mut volume)?;
    shard_recovery::carry_out(&identity, &mut volume)?;
    Ok((identity, volume))
}

fn identity_lost(config: &Config, volume: &Volume) -> VolumeError {
    let members = identity::by_copy(&config.data_dir).map_or_else(|| volume.members(), |owner| vec![owner]);
    let whose = match members.as_slice() {
        [] => "a member".to_owned(),
        [only] => format!("member {only}"),
        several => format!("one of the members {}", several.join(", ")),
    };
    VolumeError::IdentityLost {
        dir: config.data_dir.display().to_string(),
        file: IDENTITY_FILE,
        whose,
    }
}
