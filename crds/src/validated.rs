//! Specs that have passed all rules. The operator and the command line use no others.

use std::fmt;
use std::time::Duration;

use althing_admin::address::check_collector;
use althing_admin::text::read_key;
use althing_admin::{Compaction, HistoryPolicy};
use k8s_openapi::api::core::v1::PodSpec;
use kube::{Resource, ResourceExt};

use crate::auto_compaction::AutoCompaction;
use crate::names;
use crate::object_templates::{CertificateTemplate, ExtraMetadata, ServiceTemplate};
use crate::pod_overlay;
use crate::pod_template::PodTemplate;
use crate::quantity::{Bytes, check_resources};
use crate::raft_cluster::{ImageOverride, IssuerRef, Limits, RaftCluster, Retention, Telemetry, Tls, TlsMode};
use crate::rules;
use crate::shard_layout::{DeletionPolicy, KeyspaceLimits, Partitioning, Reads, ShardLayout, ShardLayoutSpec};
use crate::status::ServedMembers;

/// The number of members: odd up to 9, any from 11 on, or 0 while the cluster is stopped.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MemberCount(u32);

impl MemberCount {
    /// The smallest cluster in which only some members vote. Ten members are nine and a stand-in.
    pub const LARGE_MIN: u32 = 11;
    /// The largest cluster.
    pub const MAX: u32 = 1_000;

    /// The number.
    #[must_use]
    pub fn get(self) -> u32 {
        self.0
    }
}

/// A broken rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The JSON path of the field.
    pub path: String,
    /// What is wrong and what to write instead.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Most messages name their field already.
        if self.path.is_empty() || self.message.starts_with("spec.") || self.message.starts_with("metadata.") {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.path, self.message)
        }
    }
}

/// A resource with all rules that it breaks.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{kind} {name} is invalid: {}", problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
pub struct InvalidResource {
    /// The kind.
    pub kind: &'static str,
    /// The name.
    pub name: String,
    /// The broken rules; never empty.
    pub problems: Vec<Problem>,
}

/// The members' volumes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumePolicy {
    /// The size, as written.
    pub size: String,
    /// The size in bytes.
    pub bytes: Bytes,
    /// The storage class; `None` for the default one.
    pub storage_class_name: Option<String>,
    /// What happens to a volume after scaling down.
    pub when_scaled: Retention,
    /// What happens to the volumes after the cluster's deletion.
    pub when_deleted: Retention,
}

/// Where the members' certificates come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateSource {
    /// The operator signs them.
    Operator,
    /// cert-manager signs them with this issuer.
    CertManager(IssuerRef),
    /// A person provides them in the Secret of this name.
    Secret(String),
}

/// How members encrypt what they send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsPolicy {
    /// Where certificates come from.
    pub source: CertificateSource,
    /// More names and addresses for certificates.
    pub hosts: Vec<String>,
    /// Replaces the cluster's own authority when it changes.
    pub authority_renewed_at: Option<String>,
    /// How long clients may take to use new files.
    pub clients_follow: Duration,
}

/// How long clients may take if nothing else is declared: many read their authorities only when they start, and most
/// programs are started anew within a week.
const CLIENTS_FOLLOW: Duration = Duration::from_secs(7 * 86400);

impl TlsPolicy {
    /// `None` for plain text.
    fn new(declared: &Tls) -> Option<Self> {
        // The rules make sure that an issuer or a Secret is named where it is needed.
        let source = match declared.mode {
            TlsMode::Auto => Some(CertificateSource::Operator),
            TlsMode::CertManager => declared.issuer_ref.clone().map(CertificateSource::CertManager),
            TlsMode::Provided => declared.secret_name.clone().map(CertificateSource::Secret),
            TlsMode::Disabled => None,
        };
        let seconds = declared.clients_follow_seconds;
        let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
        source.map(|source| Self {
            source,
            hosts: declared.hosts.clone(),
            authority_renewed_at: declared.authority_renewed_at.clone(),
            clients_follow: seconds.map_or(CLIENTS_FOLLOW, Duration::from_secs),
        })
    }
}

/// A `RaftCluster` that has passed every rule.
#[derive(Clone, PartialEq, Debug)]
pub struct ValidatedCluster {
    /// A DNS label of at most 40 characters.
    pub name: String,
    /// `None` if a file names no namespace.
    pub namespace: Option<String>,
    /// `None` outside Kubernetes.
    pub uid: Option<String>,
    /// `None` outside Kubernetes.
    pub generation: Option<i64>,
    /// Whether the cluster is being deleted.
    pub deleting: bool,
    /// The declared number of members.
    pub members: MemberCount,
    /// The version of the members' program.
    pub version: String,
    /// The settings that differ from the operator's default image.
    pub image: ImageOverride,
    /// The members' volumes.
    pub volumes: VolumePolicy,
    /// How members encrypt what they send; `None` for plain text.
    pub tls: Option<TlsPolicy>,
    /// Further host names of the keyspace `default`.
    pub host_names: Vec<String>,
    /// Whether clients may not use `default`, because a pool has created the cluster, and deletes it when its tenants have left.
    pub closes_default: bool,
    /// Traces.
    pub telemetry: Telemetry,
    /// The largest requests of clients.
    pub limits: Limits,
    /// `None` if clients compact.
    pub auto_compaction: Option<AutoCompaction>,
    /// For all objects of the cluster.
    pub inherited_metadata: ExtraMetadata,
    /// The clients' Service.
    pub service: ServiceTemplate,
    /// For the members' ServiceAccount.
    pub service_account: ExtraMetadata,
    /// For the Certificates of cert-manager.
    pub certificate: CertificateTemplate,
    /// Placement and size of the pods.
    pub pod_template: PodTemplate,
    /// The part of a pod's spec that is merged into the pod after `pod_template`.
    pub pod_overlay: PodSpec,
    /// Restarts the members when it changes.
    pub restarted_at: Option<String>,
    /// Whether the operator changes nothing.
    pub paused: bool,
    /// How long a member's node may be away before the member is replaced; `None` for any time.
    pub replace_lost_after: Option<Duration>,
}

impl ValidatedCluster {
    /// The same cluster with the pods of an earlier declaration; `None` if that breaks a rule of this release.
    #[must_use]
    pub fn with_pods_of(&self, served: &ServedMembers) -> Option<Self> {
        let overlay = served.pod_template.spec.as_ref().map(pod_overlay::read).transpose();
        let mut cluster = self.clone();
        cluster.pod_overlay = overlay.ok()?.unwrap_or_default();
        cluster.pod_template = served.pod_template.clone();
        // The present secrets too: those from before may be gone, and a wrong one does no harm.
        let secrets = std::mem::take(&mut cluster.image.pull_secrets);
        cluster.image.pull_secrets = served.pull_secrets.iter().cloned().chain(secrets).collect();
        Some(cluster)
    }
}

impl TryFrom<&RaftCluster> for ValidatedCluster {
    type Error = InvalidResource;

    fn try_from(raw: &RaftCluster) -> Result<Self, Self::Error> {
        let name = raw.name_any();
        let mut problems = rules::broken(&rules::CLUSTER, raw);
        let spec = &raw.spec;
        let members = u32::try_from(spec.members).ok().filter(|count| {
            *count <= MemberCount::MAX && (*count == 0 || count % 2 == 1 || *count >= MemberCount::LARGE_MIN)
        });
        if members.is_none() {
            note(
                &mut problems,
                "spec.members",
                "spec.members must be 1, 3, 5, 7 or 9, from 11 to 1000, or 0 to stop all members",
            );
        }
        for (path, metadata) in [
            ("spec.inheritedMetadata", spec.inherited_metadata.as_ref()),
            ("spec.service", spec.service.as_ref().map(|service| &service.metadata)),
            ("spec.serviceAccount", spec.service_account.as_ref()),
        ] {
            if let Some(message) = metadata.and_then(ExtraMetadata::problem) {
                note(&mut problems, path, &message);
            }
        }
        let bytes = spec.storage.size.parse::<Bytes>();
        if let Err(error) = &bytes {
            note(&mut problems, "spec.storage.size", &error.to_string());
        }
        if let Some(otlp) = &spec.telemetry.otlp
            && let Err(error) = check_collector(&otlp.endpoint)
        {
            let message =
                format!("spec.telemetry.otlp.endpoint must be a URL such as http://otel-collector:4317: {error}");
            note(&mut problems, "spec.telemetry.otlp.endpoint", &message);
        }
        let resources = "spec.podTemplate.resources";
        if let Err(message) = check_resources(resources, spec.pod_template.resources.as_ref()) {
            note(&mut problems, resources, &message);
        }
        let overlay = spec.pod_template.spec.as_ref().map(pod_overlay::read).transpose();
        if let Err(message) = &overlay {
            note(&mut problems, "spec.podTemplate.spec", message);
        }
        match (members, bytes, overlay) {
            (Some(members), Ok(bytes), Ok(overlay)) if problems.is_empty() => Ok(Self {
                namespace: raw.namespace(),
                uid: raw.uid(),
                generation: raw.meta().generation,
                deleting: raw.meta().deletion_timestamp.is_some(),
                members: MemberCount(members),
                version: spec.version.clone(),
                image: spec.image.clone().unwrap_or_default(),
                volumes: VolumePolicy {
                    size: spec.storage.size.clone(),
                    bytes,
                    storage_class_name: spec.storage.storage_class_name.clone(),
                    when_scaled: spec.volume_retention.when_scaled,
                    when_deleted: spec.volume_retention.when_deleted,
                },
                tls: TlsPolicy::new(&spec.tls),
                host_names: spec.host_names.clone(),
                closes_default: raw.annotations().contains_key(names::ANNOTATION_CREATED_BY_POOL),
                telemetry: spec.telemetry.clone(),
                limits: spec.limits.clone(),
                auto_compaction: spec.auto_compaction.clone(),
                inherited_metadata: spec.inherited_metadata.clone().unwrap_or_default(),
                service: spec.service.clone().unwrap_or_default(),
                service_account: spec.service_account.clone().unwrap_or_default(),
                certificate: spec.tls.certificate.clone().unwrap_or_default(),
                pod_template: spec.pod_template.clone(),
                pod_overlay: overlay.unwrap_or_default(),
                restarted_at: spec.restarted_at.clone(),
                paused: spec.paused,
                replace_lost_after: u64::try_from(spec.replace_lost_members_after_seconds)
                    .ok()
                    .filter(|seconds| *seconds > 0)
                    .map(Duration::from_secs),
                name,
            }),
            (Some(_) | None, Ok(_) | Err(_), Ok(_) | Err(_)) => Err(InvalidResource {
                kind: "RaftCluster",
                name,
                problems,
            }),
        }
    }
}

/// How keys are assigned to shards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Partitioned {
    /// By ranges of the key.
    Range {
        /// The first keys of the ranges, as written.
        split_keys: Vec<String>,
    },
    /// By a hash of the key's prefix.
    Hash {
        /// The number of hash slots.
        slots: u32,
        /// The number of hashed segments; `None` for the whole key.
        prefix_segments: Option<u8>,
    },
}

/// What the clients of a keyspace may take; `None`: no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ValidatedLimits {
    /// Requests in a second.
    pub requests_per_second: Option<u32>,
    /// Bytes of requests and answers in a second.
    pub bytes_per_second: Option<Bytes>,
    /// Watches at a time.
    pub watches: Option<u32>,
    /// Leases at a time.
    pub leases: Option<u32>,
    /// Connections to the keyspace's own port at a time.
    pub connections: Option<u32>,
    /// The keyspace's weight where keyspaces take turns.
    pub weight: Option<u32>,
}

/// A `ShardLayout` that has passed every rule.
#[derive(Clone, PartialEq, Debug)]
pub struct ValidatedLayout {
    /// The layout's name.
    pub name: String,
    /// `None` if a file names no namespace.
    pub namespace: Option<String>,
    /// `None` outside Kubernetes.
    pub generation: Option<i64>,
    /// Whether the layout is being deleted.
    pub deleting: bool,
    /// The cluster's name, in the same namespace.
    pub cluster: String,
    /// The keyspace's name.
    pub keyspace: String,
    /// The declared number of shards; with `max_shards`, the least.
    pub shards: u32,
    /// The most shards, which is more than `shards`; `None` if their number is fixed.
    pub max_shards: Option<u32>,
    /// Replicas of each shard; `None` if every member has one.
    pub replicas: Option<u32>,
    /// How keys are assigned.
    pub partitioning: Partitioned,
    /// The keyspace's own port.
    pub port: Option<u16>,
    /// The most bytes of all shards together; `None` for no limit.
    pub quota: Option<Bytes>,
    /// The history that is kept after clients have compacted it; `None` for none.
    pub retention: Option<Duration>,
    /// Its own compaction and progress notifications.
    pub history: HistoryPolicy,
    /// How to answer linearizable reads; `None` to keep the present way.
    pub reads: Option<Reads>,
    /// What its clients may take.
    pub limits: ValidatedLimits,
    /// What happens to the keyspace after the layout's deletion.
    pub deletion_policy: DeletionPolicy,
}

impl TryFrom<&ShardLayout> for ValidatedLayout {
    type Error = InvalidResource;

    fn try_from(raw: &ShardLayout) -> Result<Self, Self::Error> {
        let mut problems = rules::broken(&rules::LAYOUT, raw);
        let name = raw.name_any();
        let spec = &raw.spec;
        let (min_shards, max_shards) = spec.shard_bounds();
        let shards = u32::try_from(min_shards).ok();
        let replicas = spec.replicas.map(u32::try_from).transpose().ok();
        let port = spec.port.map(u16::try_from).transpose().ok();
        let quota = spec.quota.as_deref().map(str::parse::<Bytes>).transpose();
        if let Err(error) = &quota {
            note(&mut problems, "spec.quota", &error.to_string());
        }
        let retention = spec.retention.as_deref().map(time);
        let partitioning = partitioned(spec.partitioning.as_ref(), &mut problems);
        let limits = limited(spec.limits.as_ref(), &mut problems);
        if let Some(problem) = spec.service.as_ref().and_then(|service| service.metadata.problem()) {
            note(&mut problems, "spec.service", &problem);
        }
        match (shards, replicas, port, quota, partitioning, limits) {
            (Some(shards), Some(replicas), Some(port), Ok(quota), Some(partitioning), Some(limits))
                if problems.is_empty() =>
            {
                Ok(Self {
                    namespace: raw.namespace(),
                    generation: raw.meta().generation,
                    deleting: raw.meta().deletion_timestamp.is_some(),
                    cluster: spec.cluster_ref.name.clone(),
                    keyspace: spec.keyspace.clone(),
                    shards,
                    max_shards: u32::try_from(max_shards).ok().filter(|max| *max > shards),
                    replicas,
                    partitioning,
                    port,
                    quota,
                    // The rule of the field lets nothing else pass.
                    retention: retention.flatten(),
                    history: history_policy(spec),
                    reads: spec.reads.clone(),
                    limits,
                    deletion_policy: spec.deletion_policy,
                    name,
                })
            }
            // A value that cannot be converted breaks a rule, so there is a problem to report.
            (_, _, _, Ok(_) | Err(_), _, _) => Err(InvalidResource {
                kind: "ShardLayout",
                name,
                problems,
            }),
        }
    }
}

/// A time such as `5s`, `30m` or `2h`.
fn time(text: &str) -> Option<Duration> {
    let mut units = [('s', 1), ('m', 60), ('h', 3600)].into_iter();
    let (number, seconds) = units.find_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds)))?;
    Some(Duration::from_secs(number.parse::<u64>().ok()?.checked_mul(seconds)?))
}

fn history_policy(spec: &ShardLayoutSpec) -> HistoryPolicy {
    let millis = |text: &str| u64::try_from(time(text)?.as_millis()).ok();
    let declared = spec.auto_compaction.as_ref().and_then(|own| match &own.retention {
        Some(kept) => millis(kept).map(Compaction::Millis),
        None => own.revisions.map(Compaction::Revisions),
    });
    // Kamaji turns kube-apiserver's compaction off.
    let is_for_kamaji = spec
        .deliver_to
        .iter()
        .any(|to| to.platform == Some(crate::HostingPlatform::Kamaji));
    HistoryPolicy {
        compaction: declared.or(is_for_kamaji.then_some(Compaction::Required)),
        progress_interval_millis: spec.watch_progress_notify_interval.as_deref().and_then(millis),
    }
}

fn limited(raw: Option<&KeyspaceLimits>, problems: &mut Vec<Problem>) -> Option<ValidatedLimits> {
    let Some(raw) = raw else {
        return Some(ValidatedLimits::default());
    };
    let bytes_per_second = raw.bytes_per_second.as_deref().map(str::parse::<Bytes>).transpose();
    if let Err(error) = &bytes_per_second {
        note(problems, "spec.limits.bytesPerSecond", &error.to_string());
    }
    let count = |count: Option<i32>| count.map(u32::try_from).transpose().ok();
    Some(ValidatedLimits {
        requests_per_second: count(raw.requests_per_second)?,
        bytes_per_second: bytes_per_second.ok()?,
        watches: count(raw.watches)?,
        leases: count(raw.leases)?,
        connections: count(raw.connections)?,
        weight: count(raw.weight)?,
    })
}

fn partitioned(raw: Option<&Partitioning>, problems: &mut Vec<Problem>) -> Option<Partitioned> {
    const SPLIT_KEYS: &str = "spec.partitioning.range.splitKeys";
    let range = |split_keys: Vec<String>| Some(Partitioned::Range { split_keys });
    let Some(raw) = raw else {
        return range(Vec::new());
    };
    match (&raw.range, &raw.hash) {
        (_, Some(hash)) => Some(Partitioned::Hash {
            slots: u32::try_from(hash.slots).ok()?,
            prefix_segments: hash.prefix_segments.map(u8::try_from).transpose().ok()?,
        }),
        (Some(split), None) => {
            let keys: Result<Vec<Vec<u8>>, _> = split.split_keys.iter().map(|key| read_key(key)).collect();
            match keys {
                Ok(keys) if keys.is_sorted_by(|a, b| a < b) => {}
                Ok(_) => note(problems, SPLIT_KEYS, "splitKeys must be in ascending order, each once"),
                Err(error) => note(problems, SPLIT_KEYS, &error.to_string()),
            }
            range(split.split_keys.clone())
        }
        (None, None) => range(Vec::new()),
    }
}

/// Adds a problem, unless the CEL rules have reported one for this field.
fn note(problems: &mut Vec<Problem>, path: &str, message: &str) {
    if !problems.iter().any(|known| known.path.trim_start_matches('.') == path) {
        problems.push(Problem {
            path: path.to_owned(),
            message: message.to_owned(),
        });
    }
}
