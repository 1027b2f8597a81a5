//! Merges small segments. A month of segments that are written every ten seconds has a quarter of a million, and a restore reads
//! the manifest of each before it begins.
//!
//! A merged segment is written as any other, with its manifest last. Those that it replaces stay until it is half a day old. So a
//! crash at any point loses nothing, and a restore that has begun finds the segments that it has chosen.

use super::Backups;
use crate::catalog::{mergeable, merged, replaced};
use crate::format::decode_object;
use crate::manifest::{Manifest, ObjectRecord};
use crate::source::ENDED_TTL;
use crate::{BackupError, LeaseId, LeaseRow, LoadBatch, OBJECT_BYTES, Revision};
use futures::future::try_join_all;
use std::collections::BTreeMap;

/// Seconds that segments stay after they were merged. Less than a day, so that the next run of a daily schedule deletes them.
const REPLACED_SECONDS: u64 = 43_200;
/// Segments that are read or deleted at a time: each costs a few round trips, and has less than a megabyte.
const AT_ONCE: usize = 16;

impl Backups<'_> {
    /// Deletes segments that were merged before, and merges others. All are the writer's own.
    pub(super) async fn merge(&self, manifests: &[Manifest]) -> Result<(), BackupError> {
        for (merged, parts) in replaced(manifests) {
            let newest = self.storage.newest(&merged.folder()).await?;
            if newest.is_none_or(|newest| newest + REPLACED_SECONDS > (self.now)()) {
                continue;
            }
            let folders: Vec<String> = parts.into_iter().map(Manifest::folder).collect();
            for some in folders.chunks(AT_ONCE) {
                let deleted: Vec<_> = some.iter().map(|folder| self.storage.delete(folder)).collect();
                try_join_all(deleted).await?;
            }
        }
        for segments in mergeable(manifests, self.encryption().as_ref()) {
            match self.write_merged(&segments).await {
                // Only a restore needs to say so, and others can be merged.
                Err(BackupError::Damaged { .. }) => {}
                written => written?,
            }
        }
        Ok(())
    }

    async fn write_merged(&self, segments: &[&Manifest]) -> Result<(), BackupError> {
        let tenant = segments.last().and_then(|last| last.tenant()).cloned();
        let Some(mut manifest) = merged(segments, self.format(tenant, false)?) else {
            return Ok(());
        };
        let mut objects = Vec::new();
        // Segments may overlap, and then the changes of the earlier one count.
        let mut reached = Revision(0);
        for segment in segments {
            objects.extend(segment.objects.iter().map(|object| (*segment, object, reached)));
            reached = segment.content.through();
        }
        let (mut leases, mut changes) = (BTreeMap::new(), Vec::new());
        for some in objects.chunks(AT_ONCE) {
            let read: Vec<_> = some
                .iter()
                .map(|(segment, object, _)| self.read(segment, object))
                .collect();
            for (batch, (_, _, reached)) in try_join_all(read).await?.into_iter().zip(some) {
                add_leases(&mut leases, batch.leases);
                let new = batch.changes.into_iter().filter(|change| change.revision() > *reached);
                changes.extend(new);
            }
        }
        let leases = leases.into_iter().map(|(lease, ttl)| LeaseRow { lease, ttl });
        let batch = LoadBatch {
            leases: leases.collect(),
            changes,
        };
        for piece in batch.split(OBJECT_BYTES) {
            self.write_object(&mut manifest, piece).await?;
        }
        self.write_manifest(&manifest).await
    }

    pub(super) async fn read(&self, segment: &Manifest, object: &ObjectRecord) -> Result<LoadBatch, BackupError> {
        let folder = segment.folder();
        let bytes = self.storage.read(&format!("{folder}/{}", object.name)).await?;
        decode_object(&folder, object, bytes, self.keys())
    }
}

/// Adds the leases of a later segment, as a restore of all segments would load them. One that had ended meanwhile keeps its time:
/// a restore of an earlier revision needs it.
fn add_leases(leases: &mut BTreeMap<LeaseId, i64>, later: Vec<LeaseRow>) {
    for LeaseRow { lease, ttl } in later {
        let known = leases.entry(lease).or_insert(ttl);
        if ttl > ENDED_TTL {
            *known = ttl;
        }
    }
}
