//! The command line. Parsing only; `run` decides where a command goes.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use crate::error::Error;

/// Manage Althing clusters: on this machine with `up`, or in Kubernetes, from the same YAML.
#[derive(Parser, Debug)]
#[command(version, about, propagate_version = true, max_term_width = 110)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) place: Place,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Which clusters are meant: those of a directory on this machine, or those of a Kubernetes.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Place {
    /// Use local clusters, even if there is a kubeconfig
    #[arg(long, global = true, conflicts_with_all = ["kube", "context"])]
    pub(crate) local: bool,
    /// Use Kubernetes, even if there are local clusters; the default of `kubectl althing`
    #[arg(long, alias = "kubernetes", global = true, conflicts_with = "dir")]
    pub(crate) kube: bool,
    /// The kubeconfig's context to use; implies --kube
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "dir")]
    pub(crate) context: Option<String>,
    /// State directory of local clusters; implies --local [default: $ALTHING_DIR, else ./.althing if it exists, else
    /// $XDG_STATE_HOME/althing]
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The namespace [default: "default", or the context's]
    #[arg(long, short, global = true, value_name = "NAME")]
    pub(crate) namespace: Option<String>,
}

/// What to do.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run all local clusters in the foreground; Ctrl-C stops them and keeps their data
    Up(Up),
    /// Create or change clusters and shard layouts from YAML
    Apply {
        /// Files of YAML documents; `-` reads standard input
        #[arg(value_name = "FILE", required_unless_present = "filename")]
        files: Vec<PathBuf>,
        /// A YAML file, as for `kubectl apply -f`
        #[arg(long, short = 'f', value_name = "FILE")]
        filename: Vec<PathBuf>,
    },
    /// List clusters and shard layouts, or keyspaces, shards and operations
    Get {
        /// What to list
        #[arg(value_enum, default_value_t = Kind::All)]
        kind: Kind,
        /// Only the object of this name; of keyspaces, shards and operations: those of this layout, cluster or keyspace
        name: Option<String>,
        /// Output format
        #[arg(long, short, value_enum, default_value_t = Output::Table)]
        output: Output,
        /// In all namespaces
        #[arg(long, short = 'A')]
        all_namespaces: bool,
    },
    /// Show one cluster: its members, their roles and lag, its conditions, its keyspaces and shards
    Status {
        /// The name of the cluster, or of one of its layouts
        name: String,
        /// Output format
        #[arg(long, short, value_enum, default_value_t = Output::Table)]
        output: Output,
        /// Show it again after each change, until Ctrl-C
        #[arg(long, short)]
        watch: bool,
    },
    /// Change how many members a cluster has, or how many shards a layout has
    Scale {
        /// The name of the RaftCluster, or with --shards of the ShardLayout; or both as `kubectl scale` has them: shardlayout/NAME
        name: String,
        #[command(flatten)]
        to: ScaleTo,
    },
    /// Explain what a cluster is doing or waiting for; with --since, also what has changed at its members
    Why {
        /// The name of the cluster, of one of its layouts, of a claim or of a pool [default: the only cluster]
        name: Option<String>,
        #[cfg(feature = "kubernetes")]
        #[command(flatten)]
        unusual: crate::maintenance::args::Unusual,
    },
    /// Print environment variables for etcdctl: eval "$(althing connect NAME)"
    Connect {
        /// The name of the cluster, or of the ShardLayout of a keyspace
        name: String,
        /// One of its keyspaces, with the certificate of its clients [default: default]
        #[arg(long, value_name = "NAME")]
        keyspace: Option<String>,
        /// Where to write its certificate, if it has TLS [default: a directory below $XDG_STATE_HOME/althing-certificates]
        #[arg(long, value_name = "DIR")]
        files: Option<PathBuf>,
    },
    /// Delete clusters or layouts
    Delete {
        /// `raftcluster` or `shardlayout`; or with the name as `kubectl delete` has it: raftcluster/NAME
        kind: String,
        /// The name
        name: Option<String>,
    },
    // What is done with a running cluster.
    #[cfg(feature = "kubernetes")]
    #[command(flatten)]
    Maintenance(Box<crate::maintenance::args::Maintenance>),
    /// Write, read and watch keys
    Kv(Kv),
    /// Query keys and their history in SQL
    Sql(Sql),
    // What is done with a whole keyspace.
    #[cfg(feature = "backup")]
    #[command(flatten)]
    Data(Box<crate::transfer::args::Data>),
    /// Stop the supervisor of this machine's clusters; their data stays
    Down,
    /// Print a completion script for a shell
    Completion {
        /// Which shell
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Print the version
    Version,
}

/// Flags of `up`.
#[derive(Args, Debug)]
pub(crate) struct Up {
    /// Files of YAML documents to apply first (`-` reads standard input). Other clusters that the directory holds start too
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// The node binary [default: `althing-node` beside this binary, else built by cargo in a checkout, else in PATH]
    #[arg(long, value_name = "PATH", env = "ALTHING_NODE_BINARY")]
    pub(crate) node_binary: Option<PathBuf>,
    /// First port to try; a member takes three in a row (client, peer, admin). The state directory records it, and
    /// another value moves the members [default: as recorded, else 2379]
    #[arg(long, value_name = "PORT")]
    pub(crate) first_port: Option<u16>,
}

/// What `althing-sql` is started with.
#[derive(Args, Debug)]
pub(crate) struct Sql {
    /// The cluster on this machine [default: the only one]
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// The query, and flags of `althing-sql`: `althing-sql --help` lists them
    #[arg(
        value_name = "SQL",
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    pub(crate) arguments: Vec<OsString>,
}

/// Which keys are meant, and what to do with them.
#[derive(Args, Debug)]
pub(crate) struct Kv {
    /// The cluster on this machine [default: the only one]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// One of its keyspaces [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// Client endpoints of any other cluster, or of an etcd: the first healthy one is used
    #[arg(long, global = true, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with_all = ["cluster", "keyspace"])]
    pub(crate) endpoint: Vec<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    /// Output format
    #[arg(long, short, global = true, value_enum, default_value_t = KeyOutput::Text)]
    pub(crate) output: KeyOutput,
    #[command(subcommand)]
    pub(crate) action: KeyAction,
}

/// What a client shows to members, and what it asks of them. The variables are those of etcdctl.
#[derive(Args, Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Credentials {
    /// CA bundle that verifies the members, for addresses with https://
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CACERT")]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate
    #[arg(long, global = true, value_name = "FILE", env = "ETCDCTL_CERT")]
    pub(crate) cert: Option<PathBuf>,
    /// Private key of that certificate
    // Not `key`, which is an argument of the subcommands.
    #[arg(long = "key", global = true, value_name = "FILE", env = "ETCDCTL_KEY")]
    pub(crate) private_key: Option<PathBuf>,
    /// A user, if the keyspace has users
    #[arg(
        long,
        global = true,
        value_name = "NAME:PASSWORD",
        env = "ETCDCTL_USER",
        hide_env_values = true
    )]
    pub(crate) user: Option<String>,
}

/// What to do with keys.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyAction {
    /// Write a key
    Put {
        /// The key
        key: String,
        /// Its value; `-` reads standard input
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Print the value of a key, or a table of all keys with a prefix
    Get {
        #[command(flatten)]
        keys: Keys,
        /// Read at this revision
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        rev: Option<i64>,
    },
    /// Delete a key
    #[command(alias = "delete")]
    Del {
        #[command(flatten)]
        keys: Keys,
    },
    /// Print changes of a key as they happen, until Ctrl-C
    Watch {
        #[command(flatten)]
        keys: Keys,
        /// From this revision on [default: only new changes]
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        rev: Option<i64>,
    },
    /// Write the keys that `etcdctl get --write-out=json` has saved into an empty keyspace, with their leases
    Load {
        /// The saved output
        file: PathBuf,
        /// The TTL of each lease. The file has only its id, which stays, so that its owner can renew it
        #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(i64).range(1..=9_000_000_000))]
        lease_ttl: i64,
    },
}

/// One key, or several.
#[derive(Args, Debug)]
pub(crate) struct Keys {
    /// The key
    pub(crate) key: String,
    /// Treat the key as a prefix; '' means every key
    #[arg(long)]
    pub(crate) prefix: bool,
}

/// How to show keys.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyOutput {
    /// Human-readable; a single value is printed as it is
    Text,
    /// JSON; of a watch, one line for each change
    Json,
    /// YAML; of a watch, one document for each change
    Yaml,
}

/// Exactly one of the sizes.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct ScaleTo {
    /// Number of members
    #[arg(long, value_name = "N")]
    pub(crate) members: Option<i32>,
    /// Number of shards
    #[arg(long, value_name = "N")]
    pub(crate) shards: Option<i32>,
    /// As for `kubectl scale`: members of a raftcluster/NAME, or shards of a shardlayout/NAME
    #[arg(long, value_name = "N")]
    pub(crate) replicas: Option<i32>,
}

/// What to scale, and to which size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scale<'a> {
    /// A cluster's members.
    Members(&'a str, i32),
    /// A layout's shards.
    Shards(&'a str, i32),
}

impl ScaleTo {
    /// Combines the name and the size.
    pub(crate) fn of<'a>(&self, name: &'a str) -> Result<Scale<'a>, Error> {
        let (kind, name) = match name.split_once('/') {
            Some((kind, name)) => match DeleteKind::from_str(kind, true) {
                Ok(kind) => (Some(kind), name),
                Err(_) => return Err(Error::ScaleKind(format!("there is no kind {kind:?} to scale"))),
            },
            None => (None, name),
        };
        match (kind, self.members, self.shards, self.replicas) {
            (None | Some(DeleteKind::Cluster), Some(size), None, None)
            | (Some(DeleteKind::Cluster), None, None, Some(size)) => Ok(Scale::Members(name, size)),
            (None | Some(DeleteKind::Layout), None, Some(size), None)
            | (Some(DeleteKind::Layout), None, None, Some(size)) => Ok(Scale::Shards(name, size)),
            (Some(DeleteKind::Cluster), ..) => {
                Err(Error::ScaleKind(format!("a RaftCluster such as {name} has no shards")))
            }
            (Some(DeleteKind::Layout), ..) => {
                Err(Error::ScaleKind(format!("a ShardLayout such as {name} has no members")))
            }
            (None, ..) => Err(Error::ScaleKind(format!(
                "--replicas does not say of what kind {name} is"
            ))),
        }
    }
}

/// What `delete` deletes, from `KIND NAME` or `KIND/NAME`.
pub(crate) fn deleted<'a>(kind: &'a str, name: Option<&'a str>) -> Result<(DeleteKind, &'a str), Error> {
    let (kind, name) = match (kind.split_once('/'), name) {
        (Some(both), None) => both,
        (None, Some(name)) => (kind, name),
        (None, None) => return Err(Error::DeleteKind(format!("{kind:?} does not say both kind and name"))),
        (Some(_), Some(name)) => return Err(Error::DeleteKind(format!("{kind:?} and {name:?} are two names"))),
    };
    match DeleteKind::from_str(kind, true) {
        Ok(kind) => Ok((kind, name)),
        Err(_) => Err(Error::DeleteKind(format!("there is no kind {kind:?} to delete"))),
    }
}

/// What `get` lists. The aliases are the custom resources' own plural and short names.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Both kinds
    All,
    /// RaftClusters
    #[value(name = "raftclusters", aliases = ["raftcluster", "clusters", "cluster"])]
    Clusters,
    /// ShardLayouts
    #[value(name = "shardlayouts", aliases = ["shardlayout", "layouts", "layout"])]
    Layouts,
    /// Keyspaces, each with its shards counted and where it is reached
    #[value(name = "keyspaces", aliases = ["keyspace"])]
    Keyspaces,
    /// Shards, with range, leader, voters, size and lag
    #[value(name = "shards", aliases = ["shard"])]
    Shards,
    /// Splits, merges and moves in progress
    #[value(name = "operations", aliases = ["operation", "ops"])]
    Operations,
}

/// What `delete` deletes.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DeleteKind {
    /// A RaftCluster
    #[value(name = "raftcluster", aliases = ["raftclusters", "cluster"])]
    Cluster,
    /// A ShardLayout
    #[value(name = "shardlayout", aliases = ["shardlayouts", "layout"])]
    Layout,
}

/// How to show things.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Output {
    /// A table
    Table,
    /// More columns
    Wide,
    /// The objects as JSON
    Json,
    /// The objects as YAML
    Yaml,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn scale_wants_members_or_shards_and_not_both() {
        for (line, accepted) in [
            ("althing scale orders --members 5", true),
            ("althing scale orders --shards 4", true),
            ("althing scale orders", false),
            ("althing scale orders --members 5 --shards 4", false),
        ] {
            assert_eq!(Cli::try_parse_from(line.split(' ')).is_ok(), accepted, "{line}");
        }
    }

    #[test]
    fn kv_takes_its_flags_anywhere_and_either_a_cluster_or_an_address() {
        for (line, accepted) in [
            ("kv put a 1", true),
            ("kv put a -1", true),
            ("kv put a", false),
            ("kv get a --rev 5 -o json --keyspace events", true),
            ("kv get a --rev 0", false),
            ("kv --cluster orders del --prefix a/", true),
            ("kv watch a --endpoint 127.0.0.1:2379,127.0.0.1:2389", true),
            ("kv watch a --endpoint 127.0.0.1:2379 --cluster orders", false),
            ("kv get a --endpoint https://h:2379 --cacert ca --cert c --key k", true),
            ("kv --user root:secret put a 1", true),
        ] {
            let parsed = Cli::try_parse_from(["althing"].into_iter().chain(line.split(' ')));
            assert_eq!(parsed.is_ok(), accepted, "{line}");
        }
    }

    #[test]
    fn sql_hands_on_what_it_does_not_know() {
        for (line, cluster, handed_on) in [
            ("? -o json", None, &["?", "-o", "json"][..]),
            ("--cluster orders ?", Some("orders"), &["?"]),
            ("--listen 127.0.0.1:5432", None, &["--listen", "127.0.0.1:5432"]),
        ] {
            let cli = Cli::try_parse_from(["althing", "sql"].into_iter().chain(line.split(' '))).unwrap();
            let Command::Sql(sql) = cli.command else { panic!("sql") };
            assert_eq!(sql.cluster.as_deref(), cluster, "{line}");
            assert_eq!(sql.arguments, handed_on, "{line}");
        }
    }

    #[test]
    fn scale_takes_a_kind_with_the_name_as_kubectl_does() {
        for (line, expected) in [
            ("orders --members 5", Some(Scale::Members("orders", 5))),
            ("shardlayout/orders --shards 4", Some(Scale::Shards("orders", 4))),
            ("shardlayouts/orders --replicas 4", Some(Scale::Shards("orders", 4))),
            ("raftcluster/orders --replicas 5", Some(Scale::Members("orders", 5))),
            ("shardlayout/orders --members 5", None),
            ("pod/orders --replicas 5", None),
            ("orders --replicas 5", None),
        ] {
            let cli = Cli::try_parse_from(["althing", "scale"].into_iter().chain(line.split(' '))).unwrap();
            let Command::Scale { name, to } = cli.command else {
                panic!("scale")
            };
            assert_eq!(to.of(&name).ok(), expected, "{line}");
        }
    }

    #[test]
    fn delete_takes_kind_and_name_apart_or_together() {
        for (line, expected) in [
            ("raftcluster orders", Some((DeleteKind::Cluster, "orders"))),
            ("layout orders", Some((DeleteKind::Layout, "orders"))),
            ("raftcluster/orders", Some((DeleteKind::Cluster, "orders"))),
            ("shardlayout/orders", Some((DeleteKind::Layout, "orders"))),
            ("orders", None),
            ("pod/orders", None),
            ("raftcluster/orders orders", None),
        ] {
            let (kind, name) = line
                .split_once(' ')
                .map_or((line, None), |(kind, name)| (kind, Some(name)));
            assert_eq!(deleted(kind, name).ok(), expected, "{line}");
        }
    }

    #[test]
    fn apply_takes_files_with_and_without_the_flag() {
        for (line, accepted) in [
            ("althing apply a.yaml", true),
            ("althing apply -f a.yaml", true),
            ("althing apply -f a.yaml -f b.yaml", true),
            ("althing apply", false),
        ] {
            assert_eq!(Cli::try_parse_from(line.split(' ')).is_ok(), accepted, "{line}");
        }
    }
}
