//! Names and labels of a cluster's objects, in one place for the operator, the command line, the chart and the tests.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

/// The API group of both kinds.
pub const GROUP: &str = "althing.dev";
/// The API version of both kinds.
pub const VERSION: &str = "v1alpha1";
/// The port for clients.
pub const CLIENT_PORT: u16 = 2379;
/// The port for other members.
pub const PEER_PORT: u16 = 2380;
/// The port of the HTTP admin API, probes and metrics.
pub const ADMIN_PORT: u16 = 2381;
/// The ports from which the operator assigns one to a keyspace with a Service. They are below those of outgoing connections.
pub const ASSIGNED_PORTS: std::ops::RangeInclusive<u16> = 12000..=13999;
/// The longest name of a cluster or layout. It leaves room for `data-`, `-<ordinal>` and a controller's suffixes in the
/// 63 characters of a DNS label.
pub const MAX_NAME_LENGTH: usize = 40;
/// The longest name of a schedule, after which its backups and their Jobs are named.
const MAX_SCHEDULE_LENGTH: usize = 36;
pub use althing_admin::DEFAULT_KEYSPACE;
/// The label that separates a cluster's services.
pub const LABEL_SERVICE: &str = "althing.dev/service";
/// The value of [`LABEL_SERVICE`] on the headless service of a cluster's members, which ServiceMonitors select.
pub const SERVICE_PEERS: &str = "peers";
/// The label of the same service that says how Prometheus asks members: `https`, or none for `http`.
pub const LABEL_SCHEME: &str = "althing.dev/scheme";
/// The label of a member's pod that takes readers' certificates, with the value `true`. Members of release 0.1 refuse them.
pub const LABEL_READER_CA: &str = "althing.dev/reader-ca";
/// The label of a keyspace's Service and Secret, with the name of its cluster.
pub const LABEL_KEYSPACE_OF: &str = "althing.dev/keyspace-of";
/// The annotation of these two with the name of their keyspace.
pub const ANNOTATION_KEYSPACE: &str = "althing.dev/keyspace";
/// The annotation of these two, and of a layout's `RaftRestore`, with the UID of their tenant.
pub const ANNOTATION_TENANT: &str = "althing.dev/tenant-uid";
/// On whatever orders a restore, with a cluster's id: it may fill a keyspace that this cluster has not got from its backup location.
pub const ANNOTATION_RESTORE_INTO: &str = "althing.dev/restore-into";
/// The annotation by which a Secret accepts the credentials of a layout: `namespace/name`.
pub const ANNOTATION_ACCEPT_FROM: &str = "althing.dev/accept-from";
/// The label with a member's ordinal.
pub const LABEL_ORDINAL: &str = "althing.dev/ordinal";
/// Kubernetes' label of nodes with their zone.
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// A member's label in the shard map: the node on which it runs.
pub const PLACE_NODE: &str = "node";
/// A member's label in the shard map: the zone in which it runs.
pub const PLACE_ZONE: &str = "zone";
/// A member's label in the shard map, with the value `true`: every shard is to have a replica on another member.
pub const PLACE_EVACUATE: &str = "evacuate";
/// The finalizer of a `ShardLayout`, or of the `RaftRestore` of a test, whose keyspace is deleted with it; and of a rollback,
/// which its deletion cancels.
pub const FINALIZER_KEYSPACE: &str = "althing.dev/keyspace";
/// Keeps a layout whose tenant stays until the members have the access that it declared last.
pub const FINALIZER_ACCESS: &str = "althing.dev/access";
/// The annotation with the hash of everything that only a restart can change.
pub const ANNOTATION_WORKLOAD_HASH: &str = "althing.dev/workload-hash";
/// The annotation on a member's pod with a digest of each declared field that it started with. A restart names those that
/// have changed.
pub const ANNOTATION_WORKLOAD_FIELDS: &str = "althing.dev/workload-fields";
/// The annotation on a volume claim with the uid of the `RaftCluster` that created it. Another uid means that the
/// volume is older than the declaration, and may hold a cluster's data.
pub const ANNOTATION_CLUSTER_UID: &str = "althing.dev/cluster-uid";
/// The annotation on the volume claim of a member beyond the declared number, which takes part only until another member
/// has been replaced. The claim is deleted then, also if scaling down retains volumes.
pub const ANNOTATION_STAND_IN: &str = "althing.dev/stand-in";
/// The annotation on a volume claim, with the value `true`, by which a person has all last copies moved off its member.
pub const ANNOTATION_EVACUATE: &str = "althing.dev/evacuate";
/// The annotation on a volume claim with the `spec.storage` that it was made for.
pub const ANNOTATION_DECLARED_STORAGE: &str = "althing.dev/declared-storage";
/// The annotation on a `RaftCluster` with the sizes of volumes that are larger than declared.
pub const ANNOTATION_ENLARGED_VOLUMES: &str = "althing.dev/enlarged-volumes";
/// The annotation on a `RaftCluster` with the operator's installation that owns it: `namespace/name` of its Lease.
pub const ANNOTATION_OPERATOR: &str = "althing.dev/operator";

/// The annotation on a Secret with the time (in seconds since 1970) since which clients have to follow a change of
/// authorities.
pub const ANNOTATION_AUTHORITIES_SINCE: &str = "althing.dev/authorities-since";
/// The annotation on the Secret of a cluster's authority with the `spec.tls.authorityRenewedAt` that it was made for.
pub const ANNOTATION_AUTHORITY_RENEWED_AT: &str = "althing.dev/authority-renewed-at";
/// The annotation on the members' Secret with the `spec.tls.hosts` that its certificates have.
pub const ANNOTATION_HOSTS: &str = "althing.dev/hosts";
/// The annotation on a member's pod with the version of its certificates. Its change makes the kubelet write them to the
/// pod at once, and not within minutes.
pub const ANNOTATION_CERTIFICATES: &str = "althing.dev/certificates";

/// The name of the members' container.
pub const CONTAINER: &str = "member";
/// The entry of Secrets with the authorities to trust, as Kubernetes and cert-manager name it.
pub const ENTRY_AUTHORITIES: &str = "ca.crt";
/// The entry with a certificate.
pub const ENTRY_CERTIFICATE: &str = "tls.crt";
/// The entry with its private key.
pub const ENTRY_KEY: &str = "tls.key";
/// The entry of the members' Secret with the CAs of readers.
pub const ENTRY_READER_CA: &str = "reader-ca.crt";
/// The entry of a keyspace's Secret with the URL that clients use.
pub const ENTRY_ENDPOINT: &str = "endpoint";
/// The volume of members' pods with their certificates.
pub const VOLUME_CERTIFICATES: &str = "certificates";
/// The volumes of members' pods: data, settings file and certificates.
pub const POD_VOLUMES: [&str; 3] = ["data", "settings", VOLUME_CERTIFICATES];

/// `app.kubernetes.io/name` of members.
pub const APP: &str = "althing";
/// `app.kubernetes.io/managed-by` of all objects that the operator creates.
pub const MANAGED_BY: &str = "althing-operator";
/// `app.kubernetes.io/component` of members.
pub const COMPONENT: &str = "member";

/// `app.kubernetes.io/component` of the Jobs that save and restore keyspaces. Their pods reach the members' admin port.
pub const COMPONENT_BACKUP: &str = "backup";
/// The label of a `RaftBackup` or `RaftRestore` with the schedule that made it.
pub const LABEL_SCHEDULE: &str = "althing.dev/schedule";
/// The annotation on such an object with the generation of the schedule that made it.
pub const ANNOTATION_GENERATION: &str = "althing.dev/schedule-generation";
/// The annotation by which several `RaftBackup`s count as one writer, whose `spec.keep` applies to them all. It stands for their name.
pub const ANNOTATION_BACKUP_SERIES: &str = "althing.dev/backup-series";
/// The annotation on a `ShardLayout`, with the value `true`, that states that its tenant needs no backup.
pub const ANNOTATION_NO_BACKUP_NEEDED: &str = "althing.dev/no-backup-needed";
/// How the names of keyspaces begin that only show that a backup can be restored. They are deleted afterwards.
pub const TEST_KEYSPACE: &str = "restore-test-";

/// The days that a cluster's backups can restore by default. Extra full backups, as after an edit or a failure, do not shorten them.
pub const DAYS_KEPT: i32 = 7;
/// The label of a pool's clusters, and of the layouts and migrations that it creates, with its name.
pub const LABEL_POOL: &str = "althing.dev/pool";
/// The annotation on a pool's cluster with the hash of the template that it has.
pub const ANNOTATION_POOL_TEMPLATE: &str = "althing.dev/pool-template";
/// The annotation on a cluster that its pool has created, and so may delete. It closes the keyspace `default`.
pub const ANNOTATION_CREATED_BY_POOL: &str = "althing.dev/created-by-pool";
/// The annotation on a pool's cluster with the layout for which it was created.
pub const ANNOTATION_DEDICATED_TO: &str = "althing.dev/dedicated-to";

/// A short name for a text, the same in every release.
#[must_use]
pub fn digest(text: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(text)[..8])
}

/// The layout and the keyspace of a claim. No UID is part of it, so it is the same at each site.
#[must_use]
pub fn claim_layout(pool: &str, namespace: &str, claim: &str) -> String {
    let digest = digest(&format!("{pool}/{namespace}/{claim}"));
    let mut readable = format!("c-{namespace}-{claim}");
    readable.truncate(readable.floor_char_boundary(MAX_NAME_LENGTH - digest.len() - 1));
    format!("{readable}-{digest}")
}

/// The `RaftRestore` that rolls back the tenant of a claim's layout.
#[must_use]
pub fn claim_rollback(layout: &str) -> String {
    format!("{layout}-rollback")
}

/// The keyspace in which a schedule tests its backups: always the same, so that a test that was cut short leaves nothing
/// behind when the next one has ended.
#[must_use]
pub fn test_keyspace(schedule: &str) -> String {
    shortened(format!("{TEST_KEYSPACE}{schedule}"), schedule, MAX_NAME_LENGTH)
}

/// The `RaftBackupSchedule` that carries out a cluster's `spec.backup`.
#[must_use]
pub fn cluster_schedule(cluster: &str) -> String {
    shortened(format!("{cluster}-cluster"), cluster, MAX_SCHEDULE_LENGTH)
}

/// The Job of a cluster's agent at its backup location.
#[must_use]
pub fn agent_job(cluster: &str) -> String {
    shortened(format!("{cluster}-agent"), cluster, MAX_NAME_LENGTH)
}

/// Names may differ at their ends only, so one that is cut ends with a digest of its `own` part. This is FNV-1a, 32 bits.
fn shortened(mut name: String, own: &str, max: usize) -> String {
    if name.len() <= max {
        return name;
    }
    let digest = own.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    let end = format!("-{digest:08x}");
    name.truncate(max - end.len());
    name + &end
}

/// The labels of a Job for a cluster, and of its pods. Without that of the operator: its watches are about members.
#[must_use]
pub fn backup_labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert("app.kubernetes.io/component".to_owned(), COMPONENT_BACKUP.to_owned());
    labels
}

/// On the pod of a migration: the cluster that it reads. For its target it has the [`backup_labels`].
pub const LABEL_MIGRATION_FROM: &str = "althing.dev/migration-from";
/// The annotation on a `ShardLayout` that states that its clients have restarted since its Secret has the trust root. Its value is
/// a digest of that root, so it does not count for the next one.
pub const ANNOTATION_CLIENTS_RESTARTED: &str = "althing.dev/clients-restarted";
/// The Secret with the CA that the tenants of a namespace trust, and the `ConfigMap` with its certificate. No cluster's object has this
/// name: a cluster's name has no dot.
pub const TRUST_ROOT: &str = "trust-root.althing.dev";

/// The name of a member and its pod.
#[must_use]
pub fn member(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}")
}

/// The ordinal in a member's name; `None` if it is no member of this cluster.
#[must_use]
pub fn ordinal_of(cluster: &str, member: &str) -> Option<u32> {
    let digits = member.strip_prefix(cluster)?.strip_prefix('-')?;
    let canonical = digits.len() == 1 || !digits.starts_with('0');
    if canonical && digits.bytes().all(|b| b.is_ascii_digit()) {
        digits.parse().ok()
    } else {
        None
    }
}

/// The name of a member's volume claim.
#[must_use]
pub fn volume(cluster: &str, ordinal: u32) -> String {
    volume_of(&member(cluster, ordinal))
}

/// The same for a member's name.
#[must_use]
pub fn volume_of(member: &str) -> String {
    format!("data-{member}")
}

/// The name of a keyspace's port on the client service. The prefix separates it from the service's own ports.
#[must_use]
pub fn keyspace_port(keyspace: &str) -> String {
    format!("keyspace-{keyspace}")
}

/// The headless service that gives members their DNS names.
#[must_use]
pub fn peer_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// The host name by which pods reach a cluster's members, for any domain of the Kubernetes cluster.
#[must_use]
pub fn client_host(cluster: &str, namespace: &str) -> String {
    format!("{cluster}.{namespace}.svc")
}

/// The Secret with the keys of a cluster's own authority. Only the operator reads it.
#[must_use]
pub fn authority_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// The Secret with the certificates that members and the operator show each other.
#[must_use]
pub fn members_secret(cluster: &str) -> String {
    format!("{cluster}-members")
}

/// The entries of that Secret with the certificate and the key of a member, or of the operator.
#[must_use]
pub fn certificate_entries(holder: &str) -> [String; 2] {
    [format!("{holder}.crt"), format!("{holder}.key")]
}

/// The Secret with the readers' certificate, beside the Lease of an installation of the operator.
#[must_use]
pub fn reader_secret(lease: &str) -> String {
    format!("{lease}-reader")
}

/// The Secret with a certificate for clients.
#[must_use]
pub fn client_secret(cluster: &str) -> String {
    format!("{cluster}-client")
}

/// The Secret with the endpoint of a layout's keyspace, and a certificate for its clients.
#[must_use]
pub fn keyspace_secret(layout: &str) -> String {
    format!("{layout}-keyspace")
}

/// The Service of a layout's keyspace.
#[must_use]
pub fn keyspace_service(layout: &str) -> String {
    format!("{layout}-keyspace")
}

/// The Secret with the members' certificate as cert-manager has signed it.
#[must_use]
pub fn issued_secret(cluster: &str) -> String {
    format!("{cluster}-issued")
}

/// The Secret with a certificate for clients as cert-manager has signed it. It has a name of its own, because clients
/// move to it in their own time when a cluster's certificates come from cert-manager from now on.
#[must_use]
pub fn issued_client_secret(cluster: &str) -> String {
    format!("{cluster}-issued-client")
}

/// The labels that select the members of a cluster.
#[must_use]
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    BTreeMap::from([
        ("app.kubernetes.io/name".to_owned(), APP.to_owned()),
        ("app.kubernetes.io/instance".to_owned(), cluster.to_owned()),
        ("app.kubernetes.io/component".to_owned(), COMPONENT.to_owned()),
    ])
}

/// The labels of all objects of a cluster.
#[must_use]
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert("app.kubernetes.io/managed-by".to_owned(), MANAGED_BY.to_owned());
    labels
}

/// The labels of a member's pod and volume claim.
#[must_use]
pub fn member_labels(cluster: &str, ordinal: u32) -> BTreeMap<String, String> {
    let mut labels = labels(cluster);
    labels.insert(LABEL_ORDINAL.to_owned(), ordinal.to_string());
    labels
}

/// The selector as a string, for the status and for list requests.
#[must_use]
pub fn selector_string(cluster: &str) -> String {
    selector(cluster)
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ordinal_is_read_back_from_a_member_name_only() {
        assert_eq!(ordinal_of("orders", "orders-0"), Some(0));
        assert_eq!(ordinal_of("orders", &member("orders", 12)), Some(12));
        for other in [
            "orders",
            "orders-",
            "orders-x",
            "orders-01",
            "orders-1-1",
            "order-1",
            "orders--1",
            "orders-+1",
        ] {
            assert_eq!(ordinal_of("orders", other), None, "{other}");
        }
    }

    #[test]
    fn the_keyspace_of_a_test_has_a_name_that_a_keyspace_can_have() {
        assert_eq!(test_keyspace("orders-daily"), "restore-test-orders-daily");
        let [west, north] = ["west", "north"].map(|end| test_keyspace(&format!("orders-production-backups-{end}")));
        assert_ne!(west, north, "one test would delete the other's keyspace");
        for cut in [west, north] {
            assert!(
                cut.starts_with("restore-test-orders-") && cut.len() <= MAX_NAME_LENGTH,
                "{cut}"
            );
        }
    }

    #[test]
    fn the_longest_name_still_fits_a_dns_label() {
        let longest = "a".repeat(MAX_NAME_LENGTH);
        for name in [
            member(&longest, 8),
            volume(&longest, 8),
            peer_service(&longest),
            keyspace_port(&longest),
            members_secret(&longest),
        ] {
            assert!(name.len() <= 63, "{name}");
        }
    }
}
