//! `import`: loads a keyspace that never had a key from a running etcd, or from a snapshot file.

pub(super) mod cutover;
pub(super) mod examination;
pub(super) mod source_identity;

use std::fs::{File, Metadata};
use std::path::Path;

use althing_admin::tenants::TenantList;
use althing_backup::source::fence::EtcdFence;
use althing_backup::source::snapshot::Snapshot;
use althing_backup::work::Clients;
use althing_backup::work::compare::{Compared, compare, compare_stage};
use althing_backup::work::import::{self as work, Import as Work};
use althing_backup::{BackupError, LoginNeed, Revision, Source};
use indicatif::HumanCount;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::args::Import;
use super::destination::{self, Destination, Origin};
use super::failure::Failure;
use super::load::about;
use super::meter::{Meter, SILENT_ETCD, say_if_slow};
use super::reach::{Here, Purpose, Reach};
use super::stages::Stages;
use super::tell;
use crate::error::Error;
use cutover::{FOREIGN_FENCE, FenceGuard, LaterWrites, UNSTOPPED};
use examination::Examination;
use source_identity::SourceIdentity;

/// Ends when a person presses Enter, and never if standard input is closed.
async fn enter() {
    let (pressed, wait) = tokio::sync::oneshot::channel();
    // Not a task of the runtime, which would wait for the person before the program ends.
    std::thread::spawn(move || {
        let read = std::io::stdin().read_line(&mut String::new());
        if read.is_ok_and(|bytes| bytes > 0) {
            let _ = pressed.send(());
        }
    });
    if wait.await.is_err() {
        std::future::pending::<()>().await;
    }
}

pub(super) async fn run(args: Import, here: Here<'_>, stages: &Stages) -> Result<(), Failure> {
    let fence = FenceGuard::default();
    let mut outcome = stages.guard(Box::pin(import(args, here, stages, &fence))).await;
    if let Err(failure) = &mut outcome
        && !matches!(*failure.error, Error::Print(_))
        && let Some(line) = fence.end().await
    {
        failure.add_line(&line);
    }
    outcome
}

/// Follows the etcd until the switch, and loads its last changes.
async fn catch_up(
    args: &Import,
    work: &mut Work<'_>,
    (identity, examination): (&SourceIdentity<'_>, &Examination<'_>),
    fence: &FenceGuard,
    reach: &Reach,
    meter: &Meter,
) -> Result<(), Failure> {
    let failed = |error| begin_again(error, identity.advice);
    loop {
        if args.follow {
            meter.say("all keys are here, and changes follow\n  stop the clients of the etcd, then press Enter");
            tokio::select! {
                followed = work.follow(enter()) => followed.map_err(failed)?,
                failure = identity.until_lost() => return Err(failure),
            }
        }
        identity.check().await?;
        examination.repeat(work).await?;
        if args.fence {
            fence.raise(identity.source, work, reach.target()?, meter).await?;
        }
        // Behind the fence of a prefix, root can still write.
        if work.catch_up().await.map_err(failed)? || args.fence || !args.follow {
            return Ok(());
        }
        meter.say("the etcd is still written to, so nothing was switched");
    }
}

async fn import(args: Import, here: Here<'_>, stages: &Stages, fence: &FenceGuard) -> Result<(), Failure> {
    let mut reach = Reach::of(&args.members, here, Purpose::Load).await?;
    let list = destination::tenants_for_one(&reach).await?;
    if Path::new(&args.from).is_file() {
        return import_file(&args, &reach, &list, stages).await;
    }
    if !(args.fence || args.follow || args.facts.clients_stopped) {
        return Err(Failure::refusal(format!(
            "{} is no file, so it counts as a running etcd, and {UNSTOPPED}. With --follow, you stop them after the copy",
            args.from
        )));
    }
    let addresses = Vec::from_iter(args.from.split(',').map(str::to_owned));
    let source = Reach::etcd(addresses.clone(), &args.login, None)?
        .source()
        .await?
        .with_prefix(args.prefix.clone().unwrap_or_default().into(), args.facts.owns_prefix);
    let first = say_if_slow(source.preflight(), SILENT_ETCD).await?;
    let (cluster, target) = (first.cluster, reach.target()?);
    let examination = Examination {
        source: &source,
        addresses: &addresses,
        login: &args.login,
        server_name: None,
        facts: &args.facts,
        target: &target,
    };
    let needs_login = examination.run().await?;
    if args.fence && EtcdFence::plan(&source).await?.is_redundant() {
        eprintln!("warning: {FOREIGN_FENCE}");
    }
    let under = args
        .prefix
        .as_ref()
        .map_or_else(String::new, |prefix| format!(" under {prefix:?}"));
    let origin = Origin {
        description: format!("the etcd cluster {cluster}{under}"),
        uid: None,
        is_resumable: true,
        needs_login,
    };
    let (destination, notes, place) = Destination::open::<work::Place>(&reach, &list, stages, origin).await?;
    let advice = match destination {
        Destination::Staged(_) => "run the command again: it begins anew".to_owned(),
        Destination::InPlace(_) => format!(
            "begin again with another keyspace than {} (--keyspace NAME)",
            reach.keyspace
        ),
    };
    let meter = Meter::new("loading");
    let identity = |through| SourceIdentity {
        source: &source,
        cluster: cluster.clone(),
        witness: notes.witness(),
        through,
        advice: &advice,
    };
    if let Some(place) = &place {
        identity(place.through).check().await?;
        meter.say("goes on with the interrupted import");
    }
    if !source.is_shared() && source.users().await?.is_none() {
        meter.say("the users of the etcd do not come along: only a snapshot file has their passwords");
    }
    let report = |progress| meter.show(progress);
    let note = |place: &work::Place| notes.write(place);
    let failed = |error| begin_again(error, &advice);
    let work = Work::begin(&source, destination.target(), place, &report, &note).await;
    let mut work = work.map_err(failed)?;
    work.keep_witness(&notes.witness);
    work.keys().await.map_err(failed)?;
    let identity = identity(work.through().0);
    catch_up(&args, &mut work, (&identity, &examination), fence, &reach, &meter).await?;
    if !args.fence && !args.follow {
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
    if clients == Clients::Users && reach.user.is_none() {
        // The user of the etcd is a user of the loaded keyspace now.
        reach.user.clone_from(&args.login.from_user);
    }
    let is_stranger = clients == Clients::Users && reach.user.is_none();
    let is_readable = matches!(destination, Destination::Staged(_)) || (reach.has_clients() && !is_stranger);
    let compared = if args.no_check || !is_readable {
        None
    } else {
        Some(check(&source, &reach, &destination, revision).await?)
    };
    let imported = revision;
    let (revision, clients) = destination.serve(&reach.keyspace, revision, clients).await?;
    if args.fence {
        // An earlier import may have lifted it when it failed.
        let fence = EtcdFence::plan(&source).await?;
        if !fence.is_redundant() {
            fence.raise().await?;
        }
    }
    let clients_started = async {
        if args.watch_source {
            eprintln!("{} serves\n  start its clients, then press Enter", reach.keyspace);
            enter().await;
        }
    };
    let later_writes = LaterWrites::find(&source, imported, clients_started, false).await;
    let checked = match compared {
        Some(Some(same)) => format!("; {} keys are the same in both", HumanCount(same)),
        Some(None) => "; the etcd has compacted this revision, so the keys were not compared".to_owned(),
        None if is_stranger && !args.no_check => {
            "; the keys were not compared, because that needs a user (--user)".to_owned()
        }
        None => String::new(),
    };
    let sentence = format!(
        "{} has all keys of the etcd{under}, and goes on from its revision {revision}{checked}{}",
        reach.keyspace,
        about(clients)
    );
    let fields = json!({
        "keyspace": reach.keyspace, "revision": revision.0, "changes": progress.changes, "bytes": progress.bytes,
        "compared": compared.flatten(), "usersMissing": clients == Clients::Unchecked,
        "fenced": args.fence, "laterWrites": later_writes.count(),
    });
    later_writes.conclude(args.output, &sentence, &fields)
}

/// Adds what to do if the etcd has compacted changes before they were read, such as those after an interruption.
fn begin_again(error: BackupError, advice: &str) -> Error {
    if let BackupError::Compacted { after } = error {
        Error::Data(format!(
            "the etcd has compacted the changes after revision {after}, which are not here yet\n  {advice}"
        ))
    } else {
        error.into()
    }
}

/// Compares both keyspaces. Returns the number of keys; `None` if they cannot be compared any more.
async fn check(
    source: &dyn Source,
    reach: &Reach,
    destination: &Destination,
    revision: Revision,
) -> Result<Option<u64>, Error> {
    let meter = Meter::new("comparing");
    let report = |progress| meter.show(progress);
    let compared = match destination {
        Destination::Staged(stage) => compare_stage(source, stage, revision, &report).await,
        Destination::InPlace(_) => compare(source, &reach.source().await?, revision, &report).await,
    };
    let compared = match compared {
        Err(BackupError::Compacted { .. }) => return Ok(None),
        compared => compared?,
    };
    same_keys(&compared, &reach.keyspace).map(Some)
}

/// Fails if any differ.
pub(super) fn same_keys(compared: &Compared, keyspace: &str) -> Result<u64, Error> {
    if compared.different == 0 {
        return Ok(compared.same);
    }
    let examples = compared.examples.iter().map(|key| key.escape_ascii().to_string());
    Err(Error::Data(format!(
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

async fn import_file(args: &Import, reach: &Reach, list: &TenantList, stages: &Stages) -> Result<(), Failure> {
    if args.follow {
        return Err(Failure::refusal(format!(
            "{} is a file, and has no changes to follow\n  leave out --follow, or name a member of the etcd",
            args.from
        )));
    }
    if args.prefix.is_some() || args.fence || args.watch_source {
        return Err(Failure::refusal(format!(
            "{} is a file, and --prefix, --fence and --watch-source are for a running etcd\n  name one of its members",
            args.from
        )));
    }
    let file = File::open(&args.from).map_err(Error::file("read", &args.from))?;
    let metadata = file.metadata().map_err(Error::file("read", &args.from))?;
    let meter = Meter::new("loading");
    let mut snapshot = Snapshot::open(&args.from, file)?;
    snapshot.examine()?;
    if !snapshot.has_checksum() {
        meter.say(
            "the file has no checksum, so damage may go unnoticed\n  \
             a member's database lacks the newest writes, unless the member was up to date and stopped cleanly",
        );
    }
    let origin = Origin {
        description: identity(&args.from, &metadata),
        uid: None,
        is_resumable: false,
        needs_login: LoginNeed::of(Some(snapshot.users())) != LoginNeed::Open,
    };
    let (destination, notes, _) = Destination::open::<()>(reach, list, stages, origin).await?;
    notes.write(&());
    let work::Imported {
        revision,
        progress,
        clients,
    } = work::snapshot(snapshot, destination.target(), &|progress| meter.show(progress)).await?;
    notes.end()?;
    drop(meter);
    let (revision, clients) = destination.serve(&reach.keyspace, revision, clients).await?;
    let sentence = format!(
        "{} has all keys of {}, and goes on from its revision {revision}{}",
        reach.keyspace,
        args.from,
        about(clients)
    );
    let fields = json!({
        "keyspace": reach.keyspace, "revision": revision.0, "changes": progress.changes, "bytes": progress.bytes,
    });
    Ok(tell(args.output, &sentence, &fields)?)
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
