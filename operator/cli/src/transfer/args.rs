//! The command line of `backup`, `restore`, `import`, `migrate` and `export`. Parsing only.

use std::path::PathBuf;

use althing_admin::homes::PromotionOrder;
use clap::{Args, Subcommand, ValueEnum};

use crate::args::Output;

fn id(text: &str) -> Result<String, &'static str> {
    let parsed = althing_admin::tenants::parse_state_id(text);
    parsed
        .map(|_| text.to_owned())
        .ok_or("write it so: 6b3f0c1d9e2a4785-12")
}

/// What to do with a whole keyspace.
#[derive(Subcommand, Debug)]
pub(crate) enum Data {
    /// Back up all keyspaces, or one, to a directory or to S3: full, incremental or continuous
    Backup(Backup),
    /// Restore all keyspaces, or one, from their backups, optionally to a revision or a point in time
    Restore(Restore),
    /// Migrate a keyspace from a running etcd, or from an etcd snapshot file
    Import(Import),
    /// Move a keyspace here while it serves, from another cluster or from etcd
    Migrate(Migrate),
    /// Write a keyspace to a snapshot file for `etcdutl snapshot restore`
    Export(Export),
    /// What the operator runs for a cluster's spec.backup: record the homes of its tenants, keep its standbys loaded, and carry promotions out
    #[command(hide = true)]
    Agent(Agent),
}

/// Flags of `agent`.
#[derive(Args, Debug)]
pub(crate) struct Agent {
    #[command(flatten)]
    pub(crate) place: BackupPlace,
    #[command(flatten)]
    pub(crate) members: Members,
    /// The cluster's id
    #[arg(long, value_name = "ID")]
    pub(crate) cluster_id: String,
    /// The name of its RaftCluster
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster_name: String,
    /// The namespace of its RaftCluster
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster_namespace: String,
    /// The UID of its RaftCluster
    #[arg(long, value_name = "UID")]
    pub(crate) object: String,
    /// The UID of another RaftCluster of the namespace
    #[arg(long, value_name = "UID")]
    pub(crate) peer: Vec<String>,
    /// The cluster's spec.backup.promotion
    #[arg(long, value_name = "JSON", value_parser = |json: &str| serde_json::from_str::<PromotionOrder>(json))]
    pub(crate) promotion: Option<PromotionOrder>,
    /// The cluster has spec.restoreFrom
    #[arg(long)]
    pub(crate) restores_default: bool,
    /// Where it serves its report
    #[arg(long, value_name = "PORT")]
    pub(crate) status_port: u16,
}

/// The keyspace that is meant, and how to reach it.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Members {
    /// The cluster [default: the only one]
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// One of its keyspaces [default: all for backup and restore, else default]
    #[arg(long, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// Client endpoints of any other cluster
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with = "cluster")]
    pub(crate) endpoint: Vec<String>,
    /// Admin endpoints of that cluster, through which keys are loaded
    #[arg(long, value_name = "URL", value_delimiter = ',', conflicts_with = "cluster")]
    pub(crate) admin: Vec<String>,
    /// CA bundle that verifies the members, for addresses with https://
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate; loading keys needs a member's certificate
    #[arg(long, value_name = "FILE", env = "ETCDCTL_CERT")]
    pub(crate) cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", env = "ETCDCTL_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// The host name in their certificates, if it is not that of their addresses
    #[arg(long, value_name = "HOST")]
    pub(crate) server_name: Option<String>,
    /// A user with the role root, if the keyspace has users
    #[arg(long, value_name = "NAME:PASSWORD", env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<String>,
}

/// How a Job does it in Kubernetes, where the files and variables of this machine are not.
#[cfg(feature = "kubernetes")]
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "In Kubernetes")]
pub(crate) struct InKubernetes {
    /// The Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, for s3://
    #[arg(long, value_name = "SECRET")]
    pub(crate) s3_secret: Option<String>,
    /// The Secret whose entry `key` encrypts the backups
    #[arg(long, value_name = "SECRET")]
    pub(crate) key_secret: Option<String>,
    /// Wait for completion, and show progress
    #[arg(long)]
    pub(crate) wait: bool,
}

/// Which backups are meant.
#[derive(Args, Clone, Debug)]
pub(crate) struct BackupPlace {
    /// Backup location: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. In Kubernetes:
    /// s3://BUCKET/PREFIX, pvc/CLAIM/DIRECTORY, or raftbackupschedule/NAME for that schedule's storage
    #[arg(value_name = "LOCATION")]
    pub(crate) url: String,
    /// Name of the backups in that location [default: the keyspace's]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// File with the key that encrypts them: 32 random bytes in base64 (`openssl rand -base64 32`). Repeat it for backups with earlier keys; the first one encrypts
    #[arg(long, value_name = "FILE", env = "ALTHING_BACKUP_KEY_FILE")]
    pub(crate) key_file: Option<Vec<PathBuf>>,
}

/// Flags of `backup`.
#[derive(Args, Debug)]
pub(crate) struct Backup {
    #[command(flatten)]
    pub(crate) place: BackupPlace,
    #[command(flatten)]
    pub(crate) members: Members,
    /// All keyspaces with their layouts and users, also later ones, as without --keyspace and --name; --endpoint then needs --admin
    #[arg(long, conflicts_with_all = ["keyspace", "name", "list"])]
    pub(crate) all_keyspaces: bool,
    /// With --follow: serve the progress as JSON on this port
    #[arg(long, value_name = "PORT", requires = "follow")]
    pub(crate) status_port: Option<u16>,
    /// Save only the changes since the last backup
    #[arg(long)]
    pub(crate) changes: bool,
    /// Back up continuously, until Ctrl-C
    #[arg(long, conflicts_with = "changes")]
    pub(crate) follow: bool,
    /// With --follow: interval between incremental backups (the RPO)
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) every: u64,
    /// With --follow or --changes: interval between full backups
    #[arg(long, value_name = "HOURS", default_value_t = 24, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) full_every: u64,
    /// Whose backups these are, such as a schedule's name. No writer deletes another's [default: one for each retention]
    #[arg(long, value_name = "NAME", env = "ALTHING_BACKUP_WRITER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) writer: Option<String>,
    /// Keep this many of the writer's full backups with their increments, and delete its older ones [default: delete nothing]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep: Option<u32>,
    /// With --keep: also keep what point-in-time recovery needs for this many days
    #[arg(long, value_name = "DAYS", requires = "keep")]
    pub(crate) keep_days: Option<u64>,
    /// List the backups
    #[arg(long, conflicts_with_all = ["changes", "follow", "keep"])]
    pub(crate) list: bool,
    /// Verify the newest backup: read all of it, and load nothing
    #[arg(long, conflicts_with_all = ["changes", "follow", "keep", "list"])]
    pub(crate) check: bool,
    /// With --check: the cluster whose backups to verify, if several have written to the location
    #[arg(long, value_name = "CLUSTER_ID", requires = "check")]
    pub(crate) history: Option<String>,
    /// With --check: the tenant whose backups to verify, if several have had the name
    #[arg(long, value_name = "UID", requires = "check", conflicts_with = "all_keyspaces", value_parser = id)]
    pub(crate) tenant: Option<String>,
    #[command(flatten)]
    pub(crate) delete_history: Option<HistoryDeletion>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    // Last, because the heading holds for all flags after it.
    #[cfg(feature = "kubernetes")]
    #[command(flatten)]
    pub(crate) in_kubernetes: InKubernetes,
    /// The Secret with username and password of a user with the role root, if the keyspace has users
    #[cfg(feature = "kubernetes")]
    #[arg(long, value_name = "SECRET")]
    pub(crate) user_secret: Option<String>,
}

/// Whose backups are deleted.
#[derive(Args, Debug)]
#[group(multiple = false, conflicts_with_all = ["changes", "follow", "keep", "list", "check", "name", "keyspace"])]
pub(crate) struct HistoryDeletion {
    /// Delete all backups that this cluster has written to the location, of all keyspaces
    #[arg(long = "delete-history", value_name = "CLUSTER_ID")]
    pub(crate) of_cluster: Option<String>,
    /// Delete all backups of this departed tenant in the location, also those of its rollbacks
    #[arg(long = "delete-tenant", value_name = "UID", value_parser = id)]
    pub(crate) of_tenant: Option<String>,
}

/// Flags of `restore`.
#[derive(Args, Debug)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) place: BackupPlace,
    #[command(flatten)]
    pub(crate) members: Members,
    /// All keyspaces, as without --keyspace and --name, into a cluster without keys
    #[arg(long, conflicts_with_all = ["keyspace", "name", "revision", "prefix"])]
    pub(crate) all_keyspaces: bool,
    /// Restore to this revision [default: the newest one]
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) revision: Option<i64>,
    /// Restore to this point in time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", conflicts_with = "revision")]
    pub(crate) time: Option<String>,
    /// With --time, of all keyspaces: state that those whose backups lack it may stay closed
    #[arg(long, requires = "time", conflicts_with_all = ["keyspace", "name", "prefix", "tenant"])]
    pub(crate) skip_unsaved: bool,
    /// The cluster whose backups to take, if several have written to the location
    #[arg(long, value_name = "CLUSTER_ID")]
    pub(crate) history: Option<String>,
    /// Roll back the keyspace in place: back up its present keys under this new name in the location, then replace them. Its users stay
    #[arg(long, value_name = "SAVE_AS", requires = "keyspace", conflicts_with_all = ["all_keyspaces", "prefix"])]
    pub(crate) replace: Option<String>,
    /// With --replace: have a backup of all keyspaces delete the saved keys after so many days
    #[arg(long, value_name = "DAYS", requires = "replace", value_parser = clap::value_parser!(u16).range(1..=3650))]
    pub(crate) keep_days: Option<u16>,
    /// With --replace: who carries the order out. A repeated run of the same holder succeeds, and changes nothing
    #[arg(long, value_name = "ID", requires = "replace")]
    pub(crate) holder: Option<String>,
    /// With --replace: refuse unless the keyspace is in this state, which its layout's status shows
    #[arg(long, value_name = "STATE_ID", requires = "replace", value_parser = id)]
    pub(crate) state: Option<String>,
    /// With --replace: go on without shards that do not respond. Writes that no backup has are lost
    #[arg(long, requires = "replace")]
    pub(crate) force: bool,
    /// The tenant whose backups to take, as `backup --list` shows it
    #[arg(long, value_name = "UID", conflicts_with = "all_keyspaces", value_parser = id)]
    pub(crate) tenant: Option<String>,
    /// State that the keys need no login here, although they may have needed one and the backup lacks its users
    #[arg(long)]
    pub(crate) no_login_needed: bool,
    /// Restore only keys with this prefix
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,
    /// State that all keys with the prefix are meant, although it ends inside a name, as /shop does in /shop-config
    #[arg(long, requires = "prefix")]
    pub(crate) owns_prefix: bool,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    // Last, because the heading holds for all flags after it.
    #[cfg(feature = "kubernetes")]
    #[command(flatten)]
    pub(crate) in_kubernetes: InKubernetes,
}

/// How to get into the source.
#[derive(Args, Debug)]
pub(crate) struct SourceLogin {
    /// CA bundle that verifies the source, for an address with https://
    #[arg(long, value_name = "FILE")]
    pub(crate) from_cacert: Option<PathBuf>,
    /// Client certificate for the source
    #[arg(long, value_name = "FILE")]
    pub(crate) from_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE")]
    pub(crate) from_key: Option<PathBuf>,
    /// A user of the source who may read the keys, if it has users; of a moving tenant, one with the role root. The variable keeps the password out of the list of processes
    #[arg(
        long,
        value_name = "NAME:PASSWORD",
        env = "ALTHING_FROM_USER",
        hide_env_values = true
    )]
    pub(crate) from_user: Option<String>,
}

/// What only a person knows of an etcd.
#[derive(Args, Debug)]
pub(crate) struct EtcdFacts {
    /// State that the etcd's clients are stopped by the switch, which otherwise needs --fence
    #[arg(long)]
    pub(crate) clients_stopped: bool,
    /// State that all keys with the prefix are this tenant's, although it ends inside a name, as /shop does in /shop-config
    #[arg(long, requires = "prefix")]
    pub(crate) owns_prefix: bool,
    /// State that the keys need no login here, although they did in the etcd
    #[arg(long)]
    pub(crate) no_login_needed: bool,
}

/// Flags of `migrate`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["from", "from_cluster", "switch", "resolve"]))]
#[command(mut_group("EtcdFacts", |facts| facts.conflicts_with_all(["from_cluster", "from_admin", "switch", "resolve"])))]
pub(crate) struct Migrate {
    #[command(flatten)]
    pub(crate) members: Members,
    /// The cluster on this machine that has the keyspace now
    #[arg(long, value_name = "NAME")]
    pub(crate) from_cluster: Option<String>,
    /// Client endpoints of an etcd, or with --from-admin of any other cluster
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(crate) from: Vec<String>,
    /// Admin endpoints of that cluster
    #[arg(long, value_name = "URL", value_delimiter = ',', conflicts_with_all = ["from_cluster", "switch"])]
    pub(crate) from_admin: Vec<String>,
    #[command(flatten)]
    pub(crate) login: SourceLogin,
    /// The host name in the source's certificates, if it is not that of its addresses
    #[arg(long, value_name = "HOST")]
    pub(crate) from_server_name: Option<String>,
    /// Take only the keys with this prefix, and their leases, from an etcd that others use too
    #[arg(long, conflicts_with_all = ["from_cluster", "from_admin"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) prefix: Option<String>,
    /// Make these keys read-only in the etcd at the switch, for good. It needs the role root there
    #[arg(long, conflicts_with_all = ["from_cluster", "from_admin"])]
    pub(crate) fence: bool,
    #[command(flatten)]
    pub(crate) facts: EtcdFacts,
    /// After the switch, look for so long for writes that stay behind in the etcd
    #[arg(long, value_name = "SECONDS", default_value_t = 0, conflicts_with_all = ["from_cluster", "from_admin"])]
    pub(crate) watch_source: u64,
    /// The port of a moved keyspace [default: the one that it has]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// The name by which the source refers to the target afterwards [default: --cluster, or its id]
    #[arg(long, value_name = "NAME")]
    pub(crate) target_name: Option<String>,
    /// State that the target has the source's automatic compaction and limits for requests, which members of 0.1.1 do not tell
    #[arg(long, env = "ALTHING_SAME_SETTINGS")]
    pub(crate) same_settings: bool,
    /// Follow the source until `althing migrate --switch`
    #[arg(long)]
    pub(crate) manual: bool,
    /// Have the command that runs with --manual switch, and wait for that
    #[arg(long, conflicts_with_all = ["manual", "cancel", "prefix", "fence"])]
    pub(crate) switch: bool,
    /// End a migration, and let its source serve again. One that is past its switch is finished instead
    #[arg(long)]
    pub(crate) cancel: bool,
    /// Decide about a switch whose other end is lost, at the one cluster that this command names
    #[arg(long, value_enum, value_name = "DECISION", conflicts_with_all = ["manual", "cancel", "prefix", "fence", "from_admin", "order", "port"])]
    pub(crate) resolve: Option<Resolution>,
    /// With --resolve drop-copy or drop-source: drop the keys, although they may be the tenant's last
    #[arg(long, requires = "resolve", conflicts_with_all = ["from", "from_cluster", "switch"])]
    pub(crate) accept_loss: bool,
    /// Carry out this order once: it is spent by the switch, and by --cancel
    #[arg(long, value_name = "ID")]
    pub(crate) order: Option<String>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Values of `migrate --resolve`.
#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum Resolution {
    /// At the target: let the copy serve, if it has all writes
    ServeCopy,
    /// At the target: let the copy serve, although it may lack the last second of writes, and its leases may expire at once
    ServeUnfinishedCopy,
    /// At the target: drop the copy
    DropCopy,
    /// At the source: serve the closed tenant again
    ReopenSource,
    /// At the source: drop the closed tenant's keys
    DropSource,
}

/// Flags of `import`.
#[derive(Args, Debug)]
pub(crate) struct Import {
    /// A member of the etcd (HOST:PORT or a URL), or a snapshot file
    #[arg(value_name = "ETCD")]
    pub(crate) from: String,
    #[command(flatten)]
    pub(crate) login: SourceLogin,
    #[command(flatten)]
    pub(crate) members: Members,
    /// Follow the etcd, and switch when you press Enter to say that its clients are stopped
    #[arg(long)]
    pub(crate) follow: bool,
    /// Take only the keys with this prefix, and their leases, from an etcd that others use too
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) prefix: Option<String>,
    /// Make these keys read-only in the etcd before the switch, for good. It needs the role root there
    #[arg(long)]
    pub(crate) fence: bool,
    #[command(flatten)]
    pub(crate) facts: EtcdFacts,
    /// After the switch, wait for Enter before looking for writes that have stayed behind in the etcd
    #[arg(long)]
    pub(crate) watch_source: bool,
    /// Do not compare the keys afterwards
    #[arg(long)]
    pub(crate) no_check: bool,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Flags of `export`.
#[derive(Args, Debug)]
pub(crate) struct Export {
    /// The file to write
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) members: Members,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::args::Cli;

    #[test]
    fn a_line_says_one_thing_to_do_and_one_cluster() {
        for (line, accepted) in [
            ("backup backups", true),
            ("backup", false),
            (
                "backup s3://b/f --changes --keep 7 --keep-days 30 --cluster orders",
                true,
            ),
            ("backup backups --changes --follow", false),
            ("backup backups --keep-days 30", false),
            ("backup backups --list -o json --key-file new --key-file old", true),
            ("backup backups --delete-tenant 6b3f0c1d9e2a4785-12", true),
            (
                "backup backups --delete-tenant 6b3f0c1d9e2a4785-12 --keyspace blue",
                false,
            ),
            (
                "backup backups --delete-tenant 6b3f0c1d9e2a4785-12 --delete-history a1",
                false,
            ),
            ("restore backups --revision 12 --keyspace again", true),
            ("restore backups --revision 12 --time 2026-01-31T12:00:00Z", false),
            ("restore backups --admin http://10.0.0.1:2381 --cluster orders", false),
            ("import 10.0.0.1:2379 --follow --from-user root:secret", true),
            ("import 10.0.0.1:2379 --clients-stopped --owns-prefix", false),
            ("migrate --from 10.0.0.1:2379 --clients-stopped --no-login-needed", true),
            ("migrate --from-cluster orders --no-login-needed", false),
            ("migrate --keyspace blue --resolve drop-copy", true),
            ("migrate --from-cluster orders --resolve drop-source", false),
            ("export etcd.db --endpoint 10.0.0.1:2379,10.0.0.2:2379", true),
        ] {
            let parsed = Cli::try_parse_from(["althing"].into_iter().chain(line.split(' ')));
            assert_eq!(parsed.is_ok(), accepted, "{line}");
        }
    }
}
