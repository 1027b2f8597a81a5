//! The command line of what people do with a running cluster. Parsing only.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::args::Output;

/// What to do with a running cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum Maintenance {
    /// Transfer leadership to another member, such as before maintenance
    TransferLeader(TransferLeader),
    /// Check whether `kubectl drain` would succeed now, and what blocks it
    DrainCheck(DrainCheck),
    /// Show each member's CPU, memory, disk, shards and requests
    Top(Top),
    /// List a cluster's tenants with their UIDs, also deleted ones that can be brought back
    Tenants(Tenants),
    /// List the host names of the keyspace default, and the undeclared ones that its clients use
    HostNames(Tenants),
    /// Destroy a deleted tenant's keys before its grace period ends; cannot be undone
    Purge(Purge),
    /// Have the holders of a suspended shard try its entry again
    RetryShard(RetryShard),
    /// Split busy shards at the keys that the status of their ShardLayout suggests
    Split(Split),
    /// Collect objects, events, logs and metrics in one archive, without Secrets
    SupportBundle(SupportBundle),
    /// Disaster recovery: rebuild a cluster from its survivors after permanent quorum loss; can lose acknowledged writes
    Recover(Recover),
    /// Make this namespace the home of tenants that it follows: as a planned move, or by force after a loss
    Promote(Promote),
}

impl Maintenance {
    /// The cluster, if the command concerns its members only: then they may run on this machine too.
    pub(crate) fn of_members(&self) -> Option<&str> {
        match self {
            Maintenance::TransferLeader(args) => Some(&args.cluster),
            Maintenance::RetryShard(args) => Some(&args.cluster),
            Maintenance::Top(args) => Some(&args.cluster),
            Maintenance::Tenants(args) | Maintenance::HostNames(args) => Some(&args.cluster),
            Maintenance::Purge(args) => Some(&args.cluster),
            Maintenance::DrainCheck(_)
            | Maintenance::Split(_)
            | Maintenance::SupportBundle(_)
            | Maintenance::Promote(_)
            | Maintenance::Recover(_) => None,
        }
    }
}

/// Flags of `why` by which members say what is unusual.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Unusual {
    /// Rank what has changed at the members in the last 15m, 2h or the like, compared with the time before
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) since: Option<Duration>,
    /// End the compared time this long ago, such as 5m, instead of now
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, requires = "since")]
    pub(crate) until: Option<Duration>,
    /// Compare with the same window this much earlier, such as 24h, instead of the time right before it
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, requires = "since")]
    pub(crate) before: Option<Duration>,
    /// Format of the findings [default: table]
    #[arg(long, short, value_enum, requires = "since")]
    pub(crate) output: Option<Output>,
}

/// Flags of `transfer-leader`.
#[derive(Args, Debug)]
pub(crate) struct TransferLeader {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// The member that gives up what it leads, such as orders-0 [default: the cluster's leader]
    #[arg(long, value_name = "MEMBER")]
    pub(crate) from: Option<String>,
    /// The member that takes over [default: for each shard, the most up-to-date one]
    #[arg(long, value_name = "MEMBER")]
    pub(crate) to: Option<String>,
}

/// Flags of `retry-shard`.
#[derive(Args, Debug)]
pub(crate) struct RetryShard {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// The id of the shard
    pub(crate) shard: u64,
    /// Ask only this member, such as orders-0 [default: one holder after another, until one fails]
    #[arg(long, value_name = "MEMBER")]
    pub(crate) member: Option<String>,
}

/// Flags of `drain-check`.
#[derive(Args, Debug)]
pub(crate) struct DrainCheck {
    /// The name of the Kubernetes node
    pub(crate) node: String,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Flags of `top`.
#[derive(Args, Debug)]
pub(crate) struct Top {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Refresh until Ctrl-C
    #[arg(long, short)]
    pub(crate) watch: bool,
}

/// Flags of `tenants` and `host-names`.
#[derive(Args, Debug)]
pub(crate) struct Tenants {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Flags of `purge`.
#[derive(Args, Debug)]
pub(crate) struct Purge {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// The UID of the deleted tenant, as `tenants` lists it
    pub(crate) uid: String,
    /// Free the name of a moved tenant although a layout still declares it here, which then gets a new, empty tenant
    #[arg(long)]
    pub(crate) force: bool,
}

/// Flags of `promote`.
#[derive(Args, Debug)]
pub(crate) struct Promote {
    /// The name of a pool, or of a cluster with spec.backup. The order counts for all clusters of its namespace
    pub(crate) cluster: String,
    /// The id of a cluster whose tenants to take; repeat it for several [default: all outside of this namespace]
    #[arg(long, value_name = "ID")]
    pub(crate) from: Vec<String>,
    /// Take only this tenant; repeat it for several [default: all, and the right to create tenants]
    #[arg(long, value_name = "NAME")]
    pub(crate) keyspace: Vec<String>,
    /// Lose no write: each tenant switches once its home has consented, and has saved its last change
    #[arg(long, group = "action")]
    pub(crate) planned: bool,
    /// Give up the writes that their homes have not saved
    #[arg(long, group = "action")]
    pub(crate) force: bool,
    /// At the home: agree to the planned promotion that another site has ordered
    #[arg(long, group = "action", conflicts_with_all = ["from", "keyspace"])]
    pub(crate) consent: bool,
    /// At either site: remove the order, so that tenants which have not switched stay where they are
    #[arg(long, group = "action", conflicts_with_all = ["from", "keyspace"])]
    pub(crate) cancel: bool,
}

/// Flags of `split`.
#[derive(Args, Debug)]
pub(crate) struct Split {
    /// The name of the ShardLayout
    pub(crate) layout: String,
}

/// Flags of `support-bundle`.
#[derive(Args, Debug)]
pub(crate) struct SupportBundle {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// Where to write it [default: CLUSTER-support-TIME.tar.gz here]
    #[arg(long, short, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

/// Flags of `recover`.
#[derive(Args, Debug)]
pub(crate) struct Recover {
    /// The name of the cluster
    pub(crate) cluster: String,
    /// The members that are permanently lost, with their volumes, such as orders-1,orders-2
    #[arg(long, value_name = "MEMBER", value_delimiter = ',')]
    pub(crate) lost: Vec<String>,
    /// Accept the possible data loss without a prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Wait until the survivors serve, and show progress
    #[arg(long)]
    pub(crate) wait: bool,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::args::Cli;

    #[test]
    fn each_command_takes_its_cluster_or_node_first() {
        for (line, accepted) in [
            ("transfer-leader orders", true),
            ("transfer-leader orders --from orders-0 --to orders-1", true),
            ("transfer-leader", false),
            ("drain-check node-1 -o json", true),
            ("drain-check", false),
            ("top orders --watch", true),
            ("split orders", true),
            ("split", false),
            ("why", true),
            ("why orders", true),
            ("why orders --since 15m --until 5m -o json", true),
            ("why --since 1h30m --before 24h", true),
            ("why orders --since soon", false),
            ("why orders --before 24h", false),
            ("support-bundle orders --file /tmp/orders.tar.gz", true),
            ("recover orders --lost orders-1,orders-2 --yes --wait", true),
            ("recover --lost orders-1", false),
        ] {
            let parsed = Cli::try_parse_from(["althing"].into_iter().chain(line.split(' ')));
            assert_eq!(parsed.is_ok(), accepted, "{line}");
        }
    }
}
