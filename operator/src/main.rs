//! `althing-operator`: keeps Althing clusters in Kubernetes as declared.
//!
//! Contract: a reconciliation is one pass of read, validate, plan, execute, update the status. It never waits, and
//! never changes a Raft configuration itself, but asks the leader. It may crash between any two steps. `althing-plan`
//! decides what to do, pure functions (`build`) create the objects, and this crate does the IO.
//!
//! Not here: rules of the resources (`althing-crds`), decisions (`althing-plan`), anything inside a member
//! (`althing-node`).

#![allow(
    clippy::disallowed_methods,
    reason = "a shell: it reads the clock and draws cluster ids for the pure crates"
)]

mod admin;
mod apply_status;
mod assigned_ports;
mod backup;
mod certificates;
mod cluster;
mod context;
mod error;
mod events;
mod finalizer;
mod layout;
mod metrics;
mod migration;
mod ownership;
mod pool;
mod recovery;
mod runtime;
mod secret_watch;
mod settings;
mod tenant_mark;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing_subscriber::EnvFilter;

use crate::settings::{LogFormat, Settings};

/// What is logged if `RUST_LOG` is not set. The client of the API server would log an answer that it cannot read, and that
/// could be a Secret.
const LOG_FILTER: &str = "info,kube_client::client=error";

/// Raises the soft limit of file descriptors to the hard one, because connections to the members of all clusters may
/// exceed the usual 1,024. If the system refuses, the old limit stays.
fn raise_descriptor_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    let _ = setrlimit(Resource::Nofile, raised);
}

#[tokio::main]
async fn main() -> ExitCode {
    raise_descriptor_limit();
    let settings = Settings::parse();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(LOG_FILTER));
    match settings.log_format {
        LogFormat::Text => tracing_subscriber::fmt().with_env_filter(filter).init(),
        LogFormat::Json => tracing_subscriber::fmt().json().with_env_filter(filter).init(),
    }
    let _scenario = fail::has_failpoints().then(|| {
        // A failpoint must end the whole process, and not only one task.
        std::panic::set_hook(Box::new(|panic| {
            eprintln!("crash point: {panic}");
            std::process::abort();
        }));
        fail::FailScenario::setup()
    });
    let outcome = runtime::run::run(settings).await;
    runtime::telemetry::stop();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "the operator ends with an error");
            ExitCode::FAILURE
        }
    }
}
