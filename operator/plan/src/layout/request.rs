//! Builds a layout's request to the meta group, and compares it with the present keyspace.

use althing_admin::{KeyspaceLimits, KeyspaceRequest, KeyspaceStatus, Partitioning, ReadMode, ReadsRequest, Revisions};
use althing_crds::{Partitioned, ReadResponders, ReadRevisions, Reads, ValidatedLayout, ValidatedLimits};

/// The default length of a lease, as in `ReadsRequest`.
const LEASE_MILLIS: u64 = 1000;

/// The request for the declared keyspace, but for the authorities and the access of its clients, which depend on Secrets.
#[must_use]
pub fn request(desired: &ValidatedLayout) -> KeyspaceRequest {
    KeyspaceRequest {
        shards: desired.shards,
        max_shards: desired.max_shards,
        replicas: desired.replicas,
        partitioning: Some(match &desired.partitioning {
            Partitioned::Range { split_keys } => Partitioning::Range {
                split_keys: split_keys.clone(),
            },
            Partitioned::Hash { slots, prefix_segments } => Partitioning::Hash {
                slots: *slots,
                prefix_segments: *prefix_segments,
            },
        }),
        port: desired.port,
        quota_bytes: desired.quota.map(|quota| quota.0),
        reads: desired.reads.as_ref().map(reads),
        limits: limits(desired.limits),
        loading: false,
        awaits_home: false,
        client_authorities: None,
        access: None,
        retention_seconds: desired.retention.map(|retention| retention.as_secs()),
        history: desired.history,
        inherited_history: None,
    }
}

fn limits(declared: ValidatedLimits) -> KeyspaceLimits {
    KeyspaceLimits {
        requests_per_second: declared.requests_per_second,
        bytes_per_second: declared.bytes_per_second.map(|bytes| bytes.0),
        watches: declared.watches,
        leases: declared.leases,
        connections: declared.connections,
        weight: declared.weight,
    }
}

fn reads(reads: &Reads) -> ReadsRequest {
    ReadsRequest {
        mode: match reads.mode {
            althing_crds::ReadMode::ReadIndex => ReadMode::ReadIndex,
            althing_crds::ReadMode::LeaderLease => ReadMode::LeaderLease,
            althing_crds::ReadMode::RosterLease => ReadMode::RosterLease,
        },
        // No ranges mean that all voters respond.
        ranges: match reads.responders {
            Some(ReadResponders::All) | None => None,
        },
        revisions: reads.revisions.map(|revisions| match revisions {
            ReadRevisions::Current => Revisions::Current,
            ReadRevisions::OfKeys => Revisions::OfKeys,
        }),
        lease_millis: reads.lease_millis.and_then(|millis| u64::try_from(millis).ok()),
    }
}

/// Why the present keyspace can never become the declared one; `None` if it can.
pub(super) fn unchangeable(request: &KeyspaceRequest, present: &KeyspaceStatus) -> Option<String> {
    let describe = |partitioning: &Partitioning| match partitioning {
        Partitioning::Range { .. } => "by range".to_owned(),
        Partitioning::Hash {
            slots,
            prefix_segments: None,
        } => format!("by a hash of whole keys into {slots} slots"),
        Partitioning::Hash {
            slots,
            prefix_segments: Some(segments),
        } => format!("by a hash of {segments} segments into {slots} slots"),
    };
    let asked = request.partitioning.as_ref()?;
    let same = match (asked, &present.partitioning) {
        (Partitioning::Range { .. }, Partitioning::Range { .. }) => true,
        (Partitioning::Hash { .. }, Partitioning::Hash { .. }) => *asked == present.partitioning,
        (Partitioning::Range { .. }, Partitioning::Hash { .. })
        | (Partitioning::Hash { .. }, Partitioning::Range { .. }) => false,
    };
    (!same).then(|| {
        format!(
            "keyspace {} is partitioned {}, and spec.partitioning asks for one {}; this cannot change: write what it is, or make a ShardLayout with another keyspace",
            present.name,
            describe(&present.partitioning),
            describe(asked)
        )
    })
}

/// Whether two settings mean the same. A member may answer with defaults filled in.
fn same_reads(asked: &ReadsRequest, present: Option<&ReadsRequest>) -> bool {
    let meant = |reads: &ReadsRequest| {
        (
            reads.mode,
            reads.ranges.clone(),
            reads.revisions.unwrap_or_default(),
            reads.lease_millis.unwrap_or(LEASE_MILLIS),
        )
    };
    present.is_some_and(|present| meant(asked) == meant(present))
}

/// The differences between the present keyspace and the request, as a reason.
pub(super) fn difference(request: &KeyspaceRequest, present: &KeyspaceStatus) -> Option<String> {
    let mut found = Vec::new();
    if let Some(max) = request.max_shards {
        if (request.shards, Some(max)) != (present.desired_shards, present.max_shards) {
            found.push(format!("the spec asks for {} to {max} shards", request.shards));
        }
    } else if present.autoscales_to().is_some() {
        found.push(format!("the spec fixes the number of shards at {}", request.shards));
    } else if request.shards != present.desired_shards {
        found.push(format!(
            "spec.shards is {}, not {}",
            request.shards, present.desired_shards
        ));
    }
    if request.replicas != present.replicas {
        let word =
            |replicas: Option<u32>| replicas.map_or_else(|| "every member".to_owned(), |number| number.to_string());
        found.push(format!(
            "spec.replicas is {}, not {}",
            word(request.replicas),
            word(present.replicas)
        ));
    }
    if request.port != present.port {
        found.push("spec.port has changed".to_owned());
    }
    if request.quota_bytes != present.quota_bytes {
        found.push("spec.quota has changed".to_owned());
    }
    if request.retention_seconds != present.retention.map(|retention| retention.seconds) {
        found.push("spec.retention has changed".to_owned());
    }
    // Members that know no policy of a keyspace get it once they are upgraded.
    if present.history.is_some_and(|history| history != request.history) {
        found.push("its compaction or its progress notifications have changed".to_owned());
    }
    if request.limits != present.limits {
        found.push("spec.limits has changed".to_owned());
    }
    if request.client_authorities != present.client_authorities {
        found.push("the CAs of its clients have changed".to_owned());
    }
    if request.access.is_some() && request.access != present.access {
        found.push("who may use it has changed".to_owned());
    }
    if request
        .reads
        .as_ref()
        .is_some_and(|asked| !same_reads(asked, present.reads.as_ref()))
    {
        found.push("spec.reads has changed".to_owned());
    }
    if request
        .partitioning
        .as_ref()
        .is_some_and(|asked| *asked != present.partitioning)
    {
        found.push("spec.partitioning.range.splitKeys has changed".to_owned());
    }
    (!found.is_empty()).then(|| found.join(", "))
}
