//! Which segments are merged into one. Pure.

use super::{History, histories, made};
use crate::OBJECT_BYTES;
use crate::manifest::{Content, Encryption, Format, Manifest, Mark, ObjectRecord};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem;

/// Only segments that are smaller are merged: to read a larger one takes longer than to find it.
const SMALL_BYTES: u64 = 1 << 20;
/// Fewer segments are not merged: a program that saves changes every few minutes would write the same ones each time.
const MERGED_MIN: usize = 8;
/// Seconds between the first and the last change of a merged segment. What is older than the retention goes with whole segments,
/// so at most a day stays too long.
const MERGED_SECONDS: u64 = 86_400;

/// Finds small segments that follow each other without a gap, to be merged into one for each list. `encryption` is that of the
/// program that merges them: it cannot read others.
pub(crate) fn mergeable<'a>(backups: &'a [Manifest], encryption: Option<&Encryption>) -> Vec<Vec<&'a Manifest>> {
    let is_large = |segment: &&Manifest| {
        let is_special = segment.users.is_some() || segment.is_late();
        bytes(segment) >= SMALL_BYTES || segment.encryption.as_ref() != encryption || is_special
    };
    let mut found = Vec::new();
    for history in histories(backups) {
        for chain in history.chains() {
            for small in chain.split(is_large) {
                let alike = small.chunk_by(|one, next| one.needs_login == next.needs_login);
                found.extend(alike.flat_map(groups));
            }
        }
    }
    found.retain(|group| group.len() >= MERGED_MIN);
    found
}

/// Divides segments so that each group fits into one object, and spans a day at most.
fn groups<'a>(segments: &[&'a Manifest]) -> Vec<Vec<&'a Manifest>> {
    let mut groups: Vec<Vec<&Manifest>> = Vec::new();
    let mut group: Vec<&Manifest> = Vec::new();
    let mut taken = 0;
    for &segment in segments {
        let first = group.first().copied().unwrap_or(segment);
        let began = first.marks.first().map_or(0, |mark| mark.time);
        if taken + bytes(segment) > OBJECT_BYTES as u64 || made(segment).abs_diff(began) > MERGED_SECONDS {
            groups.push(mem::take(&mut group));
            taken = 0;
        }
        group.push(segment);
        taken += bytes(segment);
    }
    groups.push(group);
    groups
}

fn bytes(segment: &Manifest) -> u64 {
    segment.objects.iter().map(ObjectRecord::unpacked_bytes).sum()
}

/// The manifest of the segment that has the changes of these, still without objects. It has all marks, so each time can be
/// restored as before. `None`: there is nothing to merge.
pub(crate) fn merged(segments: &[&Manifest], format: Format) -> Option<Manifest> {
    let (first, last) = (segments.first()?, segments.last()?);
    let Content::Changes { after, .. } = first.content else {
        return None;
    };
    let marks = segments.iter().flat_map(|segment| &segment.marks);
    Some(Manifest {
        format,
        keyspace: first.keyspace.clone(),
        cluster: first.cluster.clone(),
        keyspace_id: last.keyspace_id,
        content: Content::Changes {
            after,
            through: last.content.through().0,
        },
        marks: marks.copied().collect(),
        encryption: first.encryption.clone(),
        objects: Vec::new(),
        users: None,
        needs_login: last.needs_login,
    })
}

/// Merged segments, each with those that it replaces: it has all their revisions, all their marks, and their key.
pub(crate) fn replaced(backups: &[Manifest]) -> Vec<(&Manifest, Vec<&Manifest>)> {
    let mut found: Vec<(&Manifest, Vec<&Manifest>)> = Vec::new();
    for history in histories(backups) {
        let mut segments = history.segments;
        segments.retain(|segment| !segment.has_only_users());
        segments.sort_by_key(|segment| (segment.after, Reverse(segment.through)));
        // All segments before began no later, so the one that leads farthest is the only one that can have the next.
        let (mut through, mut marks) = (i64::MIN, BTreeSet::new());
        for segment in segments {
            let mut own = segment
                .manifest
                .marks
                .iter()
                .map(|Mark { time, revision }| (*time, *revision));
            if segment.through > through {
                (through, marks) = (segment.through, own.collect());
                found.push((segment.manifest, Vec::new()));
            } else if own.all(|mark| marks.contains(&mark))
                && let Some((whole, parts)) = found.last_mut()
                && whole.encryption == segment.manifest.encryption
            {
                parts.push(segment.manifest);
            }
        }
    }
    found.retain(|(_, parts)| !parts.is_empty());
    found
}

impl<'a> History<'a> {
    /// The fewest segments that have all changes, in their order; one list for each range without a gap.
    fn chains(&self) -> Vec<Vec<&'a Manifest>> {
        let mut chains = Vec::new();
        let mut reached = i64::MIN;
        let mut segments = self.segments.iter();
        while let Some(first) = segments.find(|segment| segment.after > reached && !segment.has_only_users()) {
            let (chain, end) = self.follow(first.after, i64::MAX);
            chains.push(chain);
            reached = end;
        }
        chains
    }
}
