//! Finds out that the declared image cannot read the members' volumes, where version numbers do not tell. Pure.
//!
//! Either the canary exits with the code for another release's volume, which it leaves untouched; or, during an upgrade, a member
//! with that image reports an older format than another member has written.

use althing_crds::{RaftClusterStatus, RejectedImage};
use althing_plan::Reason;
use althing_plan::model::{Held, Ordinal};
use kube::ResourceExt;

use crate::cluster::observe::{ObservedCluster, refuses_format};

/// `workload_hash` is that of pods with the `declared` image.
pub(crate) fn find(
    cluster: &str,
    status: &RaftClusterStatus,
    declared: &str,
    workload_hash: &str,
    world: &ObservedCluster,
) -> Option<RejectedImage> {
    if status.image.as_deref()? == declared {
        return None;
    }
    let is_declared = |ordinal: &Ordinal| {
        let slot = world.observed.slots.get(ordinal);
        slot.is_some_and(|slot| slot.workload_hash.as_deref() == Some(workload_hash))
    };
    let readable = world.volume_formats.iter().find(|(ordinal, _)| is_declared(ordinal));
    world.claims.iter().find_map(|(ordinal, claim)| {
        let rejected = RejectedImage {
            image: declared.to_owned(),
            member: ordinal.member(cluster),
            claim_uid: claim.uid()?,
        };
        let has_exited = is_declared(ordinal) && world.pods.get(ordinal).is_some_and(refuses_format);
        let is_newer = readable.is_some_and(|(_, readable)| world.volume_formats.get(ordinal) > Some(readable));
        (has_exited || is_newer || status.rejected_image.as_ref() == Some(&rejected)).then_some(rejected)
    })
}

/// `served` is the image that members start with instead.
pub(crate) fn held(RejectedImage { image, member, .. }: &RejectedImage, served: &str) -> Held {
    Held {
        reason: Reason::VersionRefused,
        message: format!(
            "image {image} cannot read the storage format of {member}. No data was changed, and members start with {served}; \
             declare that image again, or restore a backup into a new cluster"
        ),
        passes: false,
    }
}
