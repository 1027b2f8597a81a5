//! Loads a keyspace that never had a key from a running etcd, or from a snapshot file.

pub(crate) mod cutover;
pub(crate) mod examination;
pub(crate) mod source_identity;

use std::fs::{File, Metadata};

use althing_admin::transfer::TransferReport;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::fence::EtcdFence;
use althing_backup::source::snapshot::Snapshot;
use althing_backup::work::Clients;
use althing_backup::work::compare::{Compared, compare, compare_stage};
use althing_backup::work::import::{self as work, Import as Work};
use althing_backup::{BackupError, LoginNeed, Revision, Source};
use indicatif::HumanCount;
use jiff::Timestamp;
use tracing::{info, warn};

use self::cutover::{FOREIGN_FENCE, FenceGuard, LaterWrites, UNSTOPPED};
use self::examination::Examination;
use self::source_identity::SourceIdentity;
use crate::destination::{self, Destination, Origin};
use crate::endpoints::{Credentials, Endpoints};
use crate::error::TransferError;
use crate::frontend::{Frontend, SILENT_ETCD, say_if_slow};
use crate::restore::about;
use crate::stages::StageGuard;

/// A running etcd, and what only a person knows of it.
pub struct EtcdOptions {
    /// Client endpoints of its members.
    pub addresses: Vec<String>,
    /// Of a user who may read the keys.
    pub credentials: Credentials,
    /// Takes only the keys with it, and their leases.
    pub prefix: Option<String>,
    /// All those keys are this tenant's, although it ends inside a name.
    pub owns_prefix: bool,
    /// Makes the keys read-only there at the switch, for good.
    pub fence: bool,
    /// Its clients are stopped by the switch.
    pub clients_stopped: bool,
    /// The keys need no login here, although they did there.
    pub no_login_needed: bool,
}

impl EtcdOptions {
    /// Connects to one of these members.
    pub(crate) async fn connect(&self, addresses: Vec<String>) -> Result<EtcdSource, TransferError> {
        let source = Endpoints::new(addresses, Vec::new(), None, &self.credentials)?
            .source()
            .await?;
        Ok(source.with_prefix(self.prefix.clone().unwrap_or_default().into(), self.owns_prefix))
    }
}

/// What to import from a running etcd.
pub struct ImportRequest {
    /// The source.
    pub etcd: EtcdOptions,
    /// Follows it, and switches when a person confirms that its clients are stopped.
    pub follow: bool,
    /// After the switch, waits for a person before it looks for writes that have stayed behind.
    pub watch_source: bool,
    /// Whether the keys are compared afterwards.
    pub compare: bool,
}

/// Imports a running etcd. It fails too if writes have stayed behind there.
pub async fn run(
    request: &ImportRequest,
    endpoints: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    endpoints.check_loadable()?;
    let (stages, fence) = (StageGuard::new(frontend), FenceGuard::default());
    let mut outcome = stages
        .guard(Box::pin(import(request, endpoints, &stages, &fence)))
        .await;
    if let Err(failure) = &mut outcome
        && let Some(line) = fence.end().await
    {
        failure.add_line(&line);
    }
    outcome
}

/// Imports a snapshot file of an etcd.
pub async fn run_snapshot(
    file: &str,
    endpoints: &Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    endpoints.check_loadable()?;
    let stages = StageGuard::new(frontend);
    stages.guard(Box::pin(import_file(file, endpoints, &stages))).await
}

/// Follows the etcd until the switch, and loads its last changes.
async fn catch_up(
    request: &ImportRequest,
    work: &mut Work<'_>,
    (identity, examination): (&SourceIdentity<'_>, &Examination<'_>),
    fence: &FenceGuard,
    endpoints: &Endpoints,
    frontend: &dyn Frontend,
) -> Result<(), TransferError> {
    let failed = |error| begin_again(error, identity.advice);
    loop {
        if request.follow {
            info!("all keys are here, and changes follow\n  stop the clients of the etcd, then press Enter");
            tokio::select! {
                followed = work.follow(frontend.confirmation()) => followed.map_err(failed)?,
                failure = identity.until_lost() => return Err(failure),
            }
        }
        identity.check().await?;
        examination.repeat(work).await?;
        if request.etcd.fence {
            fence.raise(identity.source, work, endpoints.target()?).await?;
        }
        // Behind the fence of a prefix, root can still write.
        if work.catch_up().await.map_err(failed)? || request.etcd.fence || !request.follow {
            return Ok(());
        }
        info!("the etcd is still written to, so nothing was switched");
    }
}

async fn import(
    request: &ImportRequest,
    mut endpoints: Endpoints,
    stages: &StageGuard<'_>,
    fence: &FenceGuard,
) -> Result<TransferReport, TransferError> {
    let (etcd, frontend) = (&request.etcd, stages.frontend);
    let list = destination::tenants_for_one(&endpoints).await?;
    if !(etcd.fence || request.follow || etcd.clients_stopped) {
        return Err(TransferError::refusal(format!(
            "{} is no file, so it counts as a running etcd, and {UNSTOPPED}. With --follow, you stop them after the copy",
            etcd.addresses.join(",")
        )));
    }
    let source = etcd.connect(etcd.addresses.clone()).await?;
    let first = say_if_slow(source.preflight(), SILENT_ETCD).await?;
    let (cluster, target) = (first.cluster, endpoints.target()?);
    let examination = Examination {
        source: &source,
        etcd,
        target: &target,
    };
    let needs_login = examination.run().await?;
    if etcd.fence && EtcdFence::plan(&source).await?.is_redundant() {
        warn!("{FOREIGN_FENCE}");
    }
    let under = etcd
        .prefix
        .as_ref()
        .map_or_else(String::new, |prefix| format!(" under {prefix:?}"));
    let origin = Origin {
        description: format!("the etcd cluster {cluster}{under}"),
        uid: None,
        is_resumable: true,
        needs_login,
    };
    let (destination, notes, place) = Destination::open::<work::Place>(&endpoints, &list, stages, origin).await?;
    let advice = match destination {
        Destination::Staged(_) => "run the command again: it begins anew".to_owned(),
        Destination::InPlace(_) => format!(
            "begin again with another keyspace than {} (--keyspace NAME)",
            endpoints.keyspace
        ),
    };
    let meter = frontend.meter("loading");
    let identity = |through| SourceIdentity {
        source: &source,
        cluster: cluster.clone(),
        witness: notes.witness(),
        through,
        advice: &advice,
    };
    if let Some(place) = &place {
        identity(place.through).check().await?;
        info!("goes on with the interrupted import");
    }
    if !source.is_shared() && source.users().await?.is_none() {
        info!("the users of the etcd do not come along: only a snapshot file has their passwords");
    }
    let note = |place: &work::Place| notes.write(place);
    let failed = |error| begin_again(error, &advice);
    let work = Work::begin(&source, destination.target(), place, &*meter, &note).await;
    let mut work = work.map_err(failed)?;
    work.keep_witness(&notes.witness);
    work.keys().await.map_err(failed)?;
    let identity = identity(work.through().0);
    catch_up(
        request,
        &mut work,
        (&identity, &examination),
        fence,
        &endpoints,
        frontend,
    )
    .await?;
    if !etcd.fence && !request.follow {
        let written = LaterWrites::find(&source, first.revision, async {}, true).await;
        written.refute_stop()?;
    }
    fence.begin_switch(&destination);
    let work::Imported {
        revision,
        progress,
        clients,
    } = work.finish().await?;
    notes.end()?;
    drop(meter);
    if clients == Clients::Users && endpoints.user.is_none() {
        // The user of the etcd is a user of the loaded keyspace now.
        endpoints.user.clone_from(&etcd.credentials.user);
    }
    let is_stranger = clients == Clients::Users && endpoints.user.is_none();
    let is_readable = matches!(destination, Destination::Staged(_)) || (endpoints.has_clients() && !is_stranger);
    let compared = if !request.compare || !is_readable {
        None
    } else {
        Some(check(&source, &endpoints, &destination, revision, frontend).await?)
    };
    let imported = revision;
    let (revision, clients) = destination.serve(&endpoints.keyspace, revision, clients).await?;
    if etcd.fence {
        // An earlier import may have lifted it when it failed.
        let fence = EtcdFence::plan(&source).await?;
        if !fence.is_redundant() {
            fence.raise().await?;
        }
    }
    let clients_started = async {
        if request.watch_source {
            info!("{} serves\n  start its clients, then press Enter", endpoints.keyspace);
            frontend.confirmation().await;
        }
    };
    let later_writes = LaterWrites::find(&source, imported, clients_started, false).await;
    let checked = match compared {
        Some(Some(same)) => format!("; {} keys are the same in both", HumanCount(same)),
        Some(None) => "; the etcd has compacted this revision, so the keys were not compared".to_owned(),
        None if is_stranger && request.compare => {
            "; the keys were not compared, because that needs a user (--user)".to_owned()
        }
        None => String::new(),
    };
    let report = TransferReport {
        summary: format!(
            "{} has all keys of the etcd{under}, and goes on from its revision {revision}{checked}{}",
            endpoints.keyspace,
            about(clients)
        ),
        keyspace: Some(endpoints.keyspace.clone()),
        revision: Some(revision.0),
        changes: Some(progress.changes),
        bytes: Some(progress.bytes),
        compared: compared.flatten(),
        users_missing: clients == Clients::Unchecked,
        fenced: Some(etcd.fence),
        later_writes: later_writes.count(),
        ..TransferReport::default()
    };
    later_writes.conclude(report)
}

/// Adds what to do if the etcd has compacted changes before they were read, such as those after an interruption.
fn begin_again(error: BackupError, advice: &str) -> TransferError {
    if let BackupError::Compacted { after } = error {
        TransferError::new(format!(
            "the etcd has compacted the changes after revision {after}, which are not here yet\n  {advice}"
        ))
    } else {
        error.into()
    }
}

/// Compares both keyspaces. Returns the number of keys; `None` if they cannot be compared any more.
async fn check(
    source: &dyn Source,
    endpoints: &Endpoints,
    destination: &Destination,
    revision: Revision,
    frontend: &dyn Frontend,
) -> Result<Option<u64>, TransferError> {
    let meter = frontend.meter("comparing");
    let compared = match destination {
        Destination::Staged(stage) => compare_stage(source, stage, revision, &*meter).await,
        Destination::InPlace(_) => compare(source, &endpoints.source().await?, revision, &*meter).await,
    };
    let compared = match compared {
        Err(BackupError::Compacted { .. }) => return Ok(None),
        compared => compared?,
    };
    same_keys(&compared, &endpoints.keyspace).map(Some)
}

/// Fails if any differ.
pub(crate) fn same_keys(compared: &Compared, keyspace: &str) -> Result<u64, TransferError> {
    if compared.different == 0 {
        return Ok(compared.same);
    }
    let examples = compared.examples.iter().map(|key| key.escape_ascii().to_string());
    Err(TransferError::new(format!(
        "{} keys of {} are not as in the source, such as {}\n  do not use it; unless another etcd has taken the address meanwhile, report this",
        compared.different,
        keyspace,
        examples.collect::<Vec<_>>().join(", ")
    )))
}

/// Tells a snapshot file from a later one of the same name: those often have the same size, because an etcd enlarges its
/// database in large steps.
fn identity(name: &str, file: &Metadata) -> String {
    let saved = file.modified().ok().and_then(|time| Timestamp::try_from(time).ok());
    let saved = saved.map_or_else(String::new, |time| format!(" of {time}"));
    format!("{name} with {} bytes{saved}", file.len())
}

async fn import_file(
    path: &str,
    endpoints: &Endpoints,
    stages: &StageGuard<'_>,
) -> Result<TransferReport, TransferError> {
    let list = &destination::tenants_for_one(endpoints).await?;
    let file = File::open(path).map_err(TransferError::file("read", path))?;
    let metadata = file.metadata().map_err(TransferError::file("read", path))?;
    let meter = stages.frontend.meter("loading");
    let mut snapshot = Snapshot::open(path, file)?;
    snapshot.examine()?;
    if !snapshot.has_checksum() {
        info!(
            "the file has no checksum, so damage may go unnoticed\n  \
             a member's database lacks the newest writes, unless the member was up to date and stopped cleanly",
        );
    }
    let origin = Origin {
        description: identity(path, &metadata),
        uid: None,
        is_resumable: false,
        needs_login: LoginNeed::of(Some(snapshot.users())) != LoginNeed::Open,
    };
    let (destination, notes, _) = Destination::open::<()>(endpoints, list, stages, origin).await?;
    notes.write(&());
    let work::Imported {
        revision,
        progress,
        clients,
    } = work::snapshot(snapshot, destination.target(), &*meter).await?;
    notes.end()?;
    drop(meter);
    let (revision, clients) = destination.serve(&endpoints.keyspace, revision, clients).await?;
    Ok(TransferReport {
        summary: format!(
            "{} has all keys of {}, and goes on from its revision {revision}{}",
            endpoints.keyspace,
            path,
            about(clients)
        ),
        keyspace: Some(endpoints.keyspace.clone()),
        revision: Some(revision.0),
        changes: Some(progress.changes),
        bytes: Some(progress.bytes),
        ..TransferReport::default()
    })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_snapshot_that_was_saved_again_is_another_one_although_name_and_size_are_the_same() {
        let file = tempfile::tempfile().unwrap();
        let saved_at = |seconds: u64| {
            file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
            identity("etcd.db", &file.metadata().unwrap())
        };
        assert_eq!(saved_at(86_400), "etcd.db with 0 bytes of 1970-01-02T00:00:00Z");
        assert_ne!(saved_at(86_400), saved_at(86_401));
    }
}
