//! The custom resources of Althing: `RaftCluster` (the members of a cluster), `ShardLayout` (one keyspace and its
//! shards), `RaftBackup`, `RaftBackupSchedule`, `RaftRestore`, `RaftRecovery`, `KeyspaceMigration`, `RaftClusterPool` and `KeyspaceClaim`,
//! group `althing.dev/v1alpha1`.
//!
//! Contract: the API server checks every value with the CEL rules of this crate. [`ValidatedCluster`] and
//! [`ValidatedLayout`] run the same rules, so that a laptop without an API server refuses the same YAML with the same
//! messages. Code that gets a `Validated*` type never reads a raw spec. `crdgen` writes the YAML of the chart.
//!
//! Not here: decisions about a resource (`althing-plan`), requests to Kubernetes (`althing-operator`).

mod auto_compaction;
mod backup_storage;
mod cluster_backup;
mod cron_schedule;
pub mod generate;
mod job_pod_template;
mod keyspace_access;
mod keyspace_claim;
mod keyspace_migration;
mod last_valid;
pub mod names;
mod object_templates;
mod otlp;
mod pod_overlay;
mod pod_template;
mod quantity;
mod raft_backup;
mod raft_backup_schedule;
mod raft_cluster;
mod raft_cluster_pool;
mod raft_recovery;
mod raft_restore;
mod restore_source;
mod rules;
mod shard_layout;
mod status;
mod validated;

pub use auto_compaction::AutoCompaction;
pub use backup_storage::{
    AzureStorage, BackupCluster, BackupRetention, BackupRunStatus, BackupStorage, GcsStorage, RestorableWindow,
    S3Storage, VolumeStorage,
};
pub use cluster_backup::{ClusterBackup, LocationStatus, OtherHomeStatus, Promotion};
pub use cron_schedule::CronSchedule;
pub use job_pod_template::JobPodTemplate;
pub use keyspace_access::{
    HostingPlatform, KeyAccess, KeyspaceAuth, KeyspaceRole, KeyspaceUser, PrefixPermission, SecretDelivery,
};
pub use keyspace_claim::{
    ClaimRef, ClaimRollbackStatus, KeyspaceClaim, KeyspaceClaimSpec, KeyspaceClaimStatus, PoolRef, RollbackPhase,
    RollbackRecord,
};
pub use keyspace_migration::{
    EtcdMigrationSource, KeyspaceMigration, KeyspaceMigrationSpec, KeyspaceMigrationStatus, MigrationPhase,
    MigrationSwitch,
};
pub use object_templates::{
    CertificateSubject, CertificateTemplate, ExtraMetadata, IpFamilyPolicy, KeyType, ServiceTemplate, ServiceType,
};
pub use otlp::{Otlp, OtlpProtocol};
pub use pod_template::PodTemplate;
pub use quantity::{Bytes, QuantityError};
pub use raft_backup::{RaftBackup, RaftBackupSpec};
pub use raft_backup_schedule::{RaftBackupSchedule, RaftBackupScheduleSpec, RaftBackupScheduleStatus, RestoreTest};
pub use raft_cluster::{
    ImageOverride, IssuerRef, Limits, PullPolicy, RaftCluster, RaftClusterSpec, Retention, Storage, Telemetry, Tls,
    TlsMode, VolumeRetention,
};
pub use raft_cluster_pool::{
    AllowedNamespaces, ClaimPin, PoolClusterStatus, PoolMoveStatus, PoolTenants, RaftClusterPool, RaftClusterPoolSpec,
    RaftClusterPoolStatus,
};
pub use raft_recovery::{
    RaftRecovery, RaftRecoverySpec, RaftRecoveryStatus, RecoveryDecision, RecoveryPhase, ShardRecoveryDecision,
};
pub use raft_restore::{KeyspaceReplacement, RaftRestore, RaftRestoreSpec};
pub use restore_source::RestoreSource;
pub use shard_layout::{
    ClientCa, ClusterRef, DeletionPolicy, HashPartitioning, KeyspaceLimits, KeyspaceTls, PORT_NEEDS_KEYSPACE,
    Partitioning, RangePartitioning, ReadMode, ReadResponders, ReadRevisions, Reads, ShardLayout, ShardLayoutSpec,
};
pub use status::{
    KeyspaceSummary, LayoutOperation, MemberStatus, RaftClusterStatus, RejectedImage, Revocation, ServedMembers,
    ShardLayoutStatus, ShardState, SuggestedSplit, TenantBackup, Trial,
};
pub use validated::{
    CertificateSource, InvalidResource, MemberCount, Partitioned, Problem, TlsPolicy, ValidatedCluster,
    ValidatedLayout, ValidatedLimits, VolumePolicy,
};
