//! The command line. Parsing only.

use crate::limits::Limits;
use crate::server::Port;
use crate::store::{Backups, Members};
use clap::{Parser, ValueEnum};

/// Query a cluster's keys and their history in SQL. Read-only.
///
/// Tables: keys, history, and one for each resource of Kubernetes, such as pods (SHOW TABLES lists them).
/// Of the past: keys AS OF REVISION, pods AS OF REVISION, diff(REVISION, REVISION), changes(REVISION, REVISION).
/// Times are revisions too: keys AS OF '2026-01-31T12:00:00Z', diff(now() - interval '1 hour', now()).
#[derive(Parser, Clone, Debug)]
#[command(name = "althing-sql", version, max_term_width = 110)]
pub(crate) struct Cli {
    /// The query, such as "SELECT key FROM keys LIMIT 10"
    #[arg(value_name = "SQL", required_unless_present = "listen", conflicts_with = "listen")]
    pub(crate) question: Option<String>,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Also say how many rows were read, and from which members
    #[arg(long, conflicts_with = "listen")]
    pub(crate) stats: bool,
    /// Show the values of Kubernetes' Secrets too. With --listen: let clients without a password say `SET show_secrets = on`
    #[arg(long)]
    pub(crate) show_secrets: bool,
    /// Key prefix of Kubernetes objects, as kube-apiserver's --etcd-prefix
    #[arg(long, value_name = "PREFIX", default_value = "/registry")]
    registry: String,
    #[command(flatten)]
    pub(crate) members: Members,
    #[command(flatten)]
    pub(crate) backups: Backups,
    #[command(flatten)]
    pub(crate) port: Port,
    #[command(flatten)]
    pub(crate) limits: Limits,
}

/// How to show an answer.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Output {
    /// A table
    Table,
    /// A line of JSON for each row
    Json,
    /// Comma-separated values
    Csv,
}

impl Cli {
    /// What the keys of Kubernetes' objects begin with.
    pub(crate) fn registry(&self) -> String {
        format!("{}/", self.registry.trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_line_has_a_question_or_an_address() {
        for (line, accepted) in [
            (&["SELECT 1"][..], true),
            (&["--listen", "127.0.0.1:5432"], true),
            (&[], false),
            (&["SELECT 1", "--listen", "127.0.0.1:5432"], false),
            (
                &[
                    "SELECT 1",
                    "--endpoint",
                    "https://a:2379,b:2379",
                    "--user",
                    "root:secret",
                ],
                true,
            ),
            (&["SELECT 1", "--admin", "https://a:2381,b:2381"], true),
            (&["SELECT 1", "--user", "root"], false),
            (&["SELECT 1", "--cert", "tls.crt"], false),
            (&["SELECT 1", "--time-limit", "0"], false),
        ] {
            let parsed = Cli::try_parse_from([&["althing-sql"][..], line].concat());
            assert_eq!(parsed.is_ok(), accepted, "{line:?}");
        }
    }
}
