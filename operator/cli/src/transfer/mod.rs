//! `althing backup`, `restore`, `import`, `migrate` and `export`: their flags become requests to `althing-transfer`, and its reports output.

pub(crate) mod args;
mod connected;
mod export;
#[cfg(feature = "kubernetes")]
mod in_kubernetes;
mod list;
mod meter;
mod requests;
mod terminal;

use althing_admin::transfer::TransferReport;
use althing_transfer::backup::{self, CheckScope};
use althing_transfer::{TransferError, agent, import, migration, restore};
use serde_json::Value;

use self::args::{Backup, Data, Import, Migrate};
use self::requests::ClusterFinder;
use self::terminal::Terminal;
use crate::args::{Output, Place};
use crate::error::Error;
use crate::show::print;
use crate::view::objects::rendered;

/// Names a file that gets the report. The operator reads it there: a pod's last words.
const REPORT: &str = "ALTHING_REPORT";

/// Runs a command. `plugin`: as `kubectl althing`, which means the clusters of Kubernetes.
pub(crate) async fn run(mut data: Data, place: &Place, plugin: bool) -> Result<(), Error> {
    let (terminal, finder) = (Terminal::install(), ClusterFinder { place, plugin });
    #[cfg(feature = "kubernetes")]
    if in_kubernetes::may_concern(&data)
        && let Some(kubernetes) = crate::run::kubernetes_if_meant(place, plugin).await?
    {
        return in_kubernetes::run(data, &kubernetes).await;
    }
    #[cfg(feature = "kubernetes")]
    in_kubernetes::check_place(&data)?;
    connected::follow(&mut data, finder).await?;
    match &data {
        Data::Backup(args) if args.list => list::run(args).await,
        Data::Backup(args) => conclude(args.output, Box::pin(back_up(args, finder, &terminal)).await),
        Data::Restore(args) => {
            let restored = async {
                let (request, endpoints) = (args.request()?, finder.endpoints(&args.members).await?);
                Ok(restore::run(&request, &endpoints, &terminal).await?)
            };
            conclude(args.output, restored.await)
        }
        Data::Import(args) => conclude(args.output, import(args, finder, &terminal).await),
        Data::Migrate(args) => conclude(args.output, Box::pin(migrate(args, finder, &terminal)).await),
        Data::Export(args) => export::run(args, finder, &terminal).await,
        Data::Agent(args) => {
            let endpoints = finder.endpoints(&args.members).await?;
            Err(agent::run(&args.request(), &endpoints, &terminal).await.into())
        }
    }
}

async fn back_up(args: &Backup, finder: ClusterFinder<'_>, terminal: &Terminal) -> Result<TransferReport, Error> {
    let request = args.request();
    let deletion = args.delete_history.as_ref();
    Ok(
        if let Some(cluster) = deletion.and_then(|deletion| deletion.of_cluster.as_ref()) {
            backup::delete_history(&args.place.url, cluster).await?
        } else if let Some(uid) = deletion.and_then(|deletion| deletion.of_tenant.as_ref()) {
            backup::delete_tenant(&args.place.url, uid).await?
        } else if args.check {
            let (name, tenant) = (args.place.named(&args.members), args.tenant.as_deref());
            let scope = if args.all_keyspaces {
                CheckScope::Cluster
            } else {
                CheckScope::Keyspace { name, tenant }
            };
            backup::check(&request.location, scope, args.history.as_deref(), terminal).await?
        } else {
            backup::run(&request, finder.endpoints(&args.members).await?, terminal).await?
        },
    )
}

async fn import(args: &Import, finder: ClusterFinder<'_>, terminal: &Terminal) -> Result<TransferReport, Error> {
    let (endpoints, from) = (finder.endpoints(&args.members).await?, &args.from);
    if !std::path::Path::new(from).is_file() {
        return Ok(migration::import(&args.request(), endpoints, terminal).await?);
    }
    let why = if args.follow {
        "has no changes to follow\n  leave out --follow, or name a member of the etcd"
    } else if args.prefix.is_some() || args.fence || args.watch_source {
        "--prefix, --fence and --watch-source are for a running etcd\n  name one of its members"
    } else {
        return Ok(import::run_snapshot(from, &endpoints, terminal).await?);
    };
    Err(TransferError::refusal(format!("{from} is a file, and {why}")).into())
}

async fn migrate(args: &Migrate, finder: ClusterFinder<'_>, terminal: &Terminal) -> Result<TransferReport, Error> {
    let (request, target) = (args.request(), finder.endpoints(&args.members).await?);
    if let Some(resolution) = args.resolve {
        return Ok(migration::resolve(&target, resolution.into(), args.accept_loss).await?);
    }
    finder.check_port(args).await?;
    Ok(if args.switch {
        migration::switch(&target, args.port).await?
    } else if args.cancel {
        migration::cancel(&request, finder.source(args).await?, target, terminal).await?
    } else {
        migration::run(&request, finder.source(args).await?, target, terminal).await?
    })
}

fn write_report(report: &TransferReport) -> Result<(), Error> {
    let Some(path) = std::env::var_os(REPORT) else {
        return Ok(());
    };
    std::fs::write(&path, report.to_message()).map_err(Error::file("write", path))
}

/// Reports and prints how a transfer has ended.
fn conclude(output: Output, ended: Result<TransferReport, Error>) -> Result<(), Error> {
    if let Err(Error::Transfer(failure)) = &ended {
        if let Err(error) = write_report(&failure.report()) {
            eprintln!("warning: {error}");
        }
        // The target serves, so a program gets its fields.
        if failure.done().later_writes.is_some() && matches!(output, Output::Json | Output::Yaml) {
            tell(output, "", &failure.done().to_json())?;
        }
    }
    let report = ended?;
    write_report(&report)?;
    tell(output, &report.summary, &report.to_json())
}

/// Prints a result: a sentence for a person, or fields for a program.
fn tell(output: Output, sentence: &str, fields: &Value) -> Result<(), Error> {
    match output {
        Output::Table | Output::Wide => print(&format!("{sentence}\n")),
        Output::Json | Output::Yaml => print(&rendered(output, fields).map_err(Error::Supervisor)?),
    }
}
