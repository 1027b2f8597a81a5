//! `restore` and `import`: what is loaded into a keyspace.

use std::fs::{File, Metadata};
use std::path::Path;

use althing_backup::catalog::Point;
use althing_backup::format::Key;
use althing_backup::source::snapshot::Snapshot;
use althing_backup::storage::Storage;
use althing_backup::work::Clients;
use althing_backup::work::compare::compare;
use althing_backup::work::import::{self as work, Import as Work};
use althing_backup::work::restore::{self, Restore as Restoration, RestoreOptions};
use althing_backup::{BackupError, Revision, Source};
use indicatif::HumanCount;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::args::{Import, Restore};
use super::meter::Meter;
use super::notes::Notes;
use super::reach::{Here, Purpose, Reach};
use super::{key, replace, tell};
use crate::error::Error;

fn point(args: &Restore) -> Result<Point, Error> {
    match (args.revision, &args.time) {
        (Some(revision), _) => Ok(Point::Revision(Revision(revision))),
        (None, None) => Ok(Point::Latest),
        (None, Some(time)) => {
            let parsed = time.parse::<Timestamp>().ok();
            let seconds = parsed.and_then(|time| u64::try_from(time.as_second()).ok());
            let refused = || Error::Data(format!("{time:?} is no time\n  write it so: 2026-01-31T12:00:00Z"));
            seconds.map(Point::Time).ok_or_else(refused)
        }
    }
}

/// Says what a person has to know of the clients that a loaded keyspace serves.
fn about(clients: Clients) -> &'static str {
    match clients {
        Clients::Users => "\n  its clients have to log in",
        Clients::All => "",
        Clients::Unchecked => {
            "\n  its users did not come along: add them and enable authentication, or every client may change all keys"
        }
    }
}

pub(super) async fn restore(args: Restore, here: Here<'_>) -> Result<(), Error> {
    let point = point(&args)?;
    let storage = Storage::connect(&args.place.url).await?;
    let key = key(args.place.key_file.as_deref())?;
    let reach = Reach::of(&args.members, here, Purpose::Load).await?;
    if args.all_keyspaces {
        return super::load_all::restore(&args, &storage, key.as_ref(), &reach, point).await;
    }
    let (mut history, mut options) = (args.history.clone(), RestoreOptions::default());
    if let Some(save_as) = &args.replace {
        let (verified, replaced) = replace::make_room(&args, (&storage, key.as_ref()), &reach, point, save_as).await?;
        (history, options.replaced) = (Some(verified), replaced);
    }
    options.history = history.as_deref();
    let (sentence, fields) = restore_keyspace(&args, &storage, key.as_ref(), &reach, (point, options)).await?;
    tell(args.output, &sentence, &fields)
}

/// Returns the result for a person and for a program.
pub(super) async fn restore_keyspace(
    args: &Restore,
    storage: &Storage,
    key: Option<&Key>,
    reach: &Reach,
    (point, options): (Point, RestoreOptions<'_>),
) -> Result<(String, Value), Error> {
    let name = args.place.name.as_ref().unwrap_or(&reach.keyspace);
    let mut target = reach.target()?;
    let from = format!("the backups {name:?} in {}, keys {:?}", args.place.url, args.prefix);
    let (notes, place) = Notes::find::<restore::Place>(&mut target, from).await?;
    let meter = Meter::new("loading");
    if let Some(place) = &place {
        meter.say(&format!(
            "goes on with the interrupted restore of revision {}",
            place.through
        ));
    }
    let restoration = Restoration {
        storage,
        keyspace: name,
        key,
        prefix: args.prefix.clone().into(),
        report: &|progress| meter.show(progress),
        note: &|place| notes.write(place),
    };
    let (own, mut options) = (target.cluster().await?, options);
    options.own_cluster = Some(&own);
    let (restored, history) = restoration.run_with(point, place, &target, options).await?;
    notes.end()?;
    drop(meter);
    let sentence = format!(
        "{} has the keys of {name} at revision {} of cluster {history}, and goes on from revision {}{}",
        reach.keyspace,
        restored.through,
        restored.revision,
        about(restored.clients)
    );
    let fields = json!({
        "keyspace": reach.keyspace, "name": name, "restored": restored.through.0, "revision": restored.revision.0,
        "changes": restored.progress.changes, "bytes": restored.progress.bytes,
        "usersMissing": restored.clients == Clients::Unchecked, "history": history,
    });
    Ok((sentence, fields))
}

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

pub(super) async fn import(args: Import, here: Here<'_>) -> Result<(), Error> {
    let mut reach = Reach::of(&args.members, here, Purpose::Load).await?;
    if Path::new(&args.from).is_file() {
        return import_file(&args, &reach).await;
    }
    let source = Reach::etcd(&args)?.source().await?;
    let mut target = reach.target()?;
    let from = format!("the etcd cluster {}", source.head().await?.cluster);
    let (notes, place) = Notes::find::<work::Place>(&mut target, from).await?;
    let meter = Meter::new("loading");
    if place.is_some() {
        meter.say("goes on with the interrupted import");
    }
    if source.users().await?.is_none() {
        meter.say(
            "the users of the etcd do not come along: while it runs, it does not give their passwords\n  \
             import a snapshot file instead, which has them, or add them again before clients use the keyspace",
        );
    }
    let report = |progress| meter.show(progress);
    let note = |place: &work::Place| notes.write(place);
    let failed = |error| begin_again(error, &reach.keyspace);
    let work = Work::begin(&source, &target, place, &report, &note).await;
    let mut work = work.map_err(failed)?;
    work.keys().await.map_err(failed)?;
    loop {
        if args.follow {
            meter.say("all keys are here, and changes follow\n  stop the clients of the etcd, then press Enter");
            work.follow(enter()).await.map_err(failed)?;
        }
        if work.catch_up().await.map_err(failed)? || !args.follow {
            break;
        }
        meter.say("the etcd is still written to, so nothing was switched");
    }
    let work::Imported {
        revision,
        progress,
        clients,
    } = work.finish().await?;
    notes.end()?;
    drop(meter);
    if clients == Clients::Users && reach.user.is_none() {
        // The user of the etcd is a user of the loaded keyspace now.
        reach.user.clone_from(&args.from_user);
    }
    let is_stranger = clients == Clients::Users && reach.user.is_none();
    let compared = if args.no_check || !reach.has_clients() || is_stranger {
        None
    } else {
        Some(check(&source, &reach, revision).await?)
    };
    let checked = match compared {
        Some(Some(same)) => format!("; {} keys are the same in both", HumanCount(same)),
        Some(None) => "; the etcd has compacted this revision, so the keys were not compared".to_owned(),
        None if is_stranger && !args.no_check => {
            "; the keys were not compared, because that needs a user (--user)".to_owned()
        }
        None => String::new(),
    };
    let sentence = format!(
        "{} has all keys of the etcd, and goes on from its revision {revision}{checked}{}",
        reach.keyspace,
        about(clients)
    );
    let fields = json!({
        "keyspace": reach.keyspace, "revision": revision.0, "changes": progress.changes, "bytes": progress.bytes,
        "compared": compared.flatten(), "usersMissing": clients == Clients::Unchecked,
    });
    tell(args.output, &sentence, &fields)
}

/// Adds what to do if the etcd has compacted changes before they were read, such as those after an interruption.
fn begin_again(error: BackupError, keyspace: &str) -> Error {
    if let BackupError::Compacted { after } = error {
        Error::Data(format!(
            "the etcd has compacted the changes after revision {after}, which are not here yet\n  \
             begin again with another keyspace than {keyspace} (--keyspace NAME)"
        ))
    } else {
        error.into()
    }
}

/// Compares both keyspaces. Returns the number of keys; `None` if they cannot be compared any more.
async fn check(source: &dyn Source, reach: &Reach, revision: Revision) -> Result<Option<u64>, Error> {
    let loaded = reach.source().await?;
    let meter = Meter::new("comparing");
    let compared = match compare(source, &loaded, revision, &|progress| meter.show(progress)).await {
        Err(BackupError::Compacted { .. }) => return Ok(None),
        compared => compared?,
    };
    if compared.different == 0 {
        return Ok(Some(compared.same));
    }
    let examples = compared.examples.iter().map(|key| key.escape_ascii().to_string());
    Err(Error::Data(format!(
        "{} keys of {} are not as in the etcd, such as {}\n  do not use it, and report this",
        compared.different,
        reach.keyspace,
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

async fn import_file(args: &Import, reach: &Reach) -> Result<(), Error> {
    if args.follow {
        return Err(Error::Data(format!(
            "{} is a file, and has no changes to follow\n  leave out --follow, or name a member of the etcd",
            args.from
        )));
    }
    let file = File::open(&args.from).map_err(Error::file("read", &args.from))?;
    let metadata = file.metadata().map_err(Error::file("read", &args.from))?;
    let mut target = reach.target()?;
    let (notes, _) = Notes::find::<()>(&mut target, identity(&args.from, &metadata)).await?;
    let meter = Meter::new("loading");
    let snapshot = Snapshot::open(&args.from, file)?;
    if !snapshot.has_checksum() {
        meter.say(
            "the file has no checksum, so damage may go unnoticed\n  \
             a member's database lacks the newest writes, unless the member was up to date and stopped cleanly",
        );
    }
    notes.write(&());
    let work::Imported {
        revision,
        progress,
        clients,
    } = work::snapshot(snapshot, &target, &|progress| meter.show(progress)).await?;
    notes.end()?;
    drop(meter);
    let sentence = format!(
        "{} has all keys of {}, and goes on from its revision {revision}{}",
        reach.keyspace,
        args.from,
        about(clients)
    );
    let fields = json!({
        "keyspace": reach.keyspace, "revision": revision.0, "changes": progress.changes, "bytes": progress.bytes,
    });
    tell(args.output, &sentence, &fields)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use clap::Parser;

    use super::super::args::Data;
    use super::*;
    use crate::args::{Cli, Command};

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

    #[test]
    fn a_restore_names_a_revision_or_a_time_as_people_write_it() {
        for (flags, expected) in [
            ("", Some(Point::Latest)),
            (" --revision 12", Some(Point::Revision(Revision(12)))),
            (" --time 1970-01-02T00:00:00Z", Some(Point::Time(86_400))),
            (" --time yesterday", None),
        ] {
            let line = format!("althing restore backups{flags}");
            let Command::Data(data) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
                panic!("{line}")
            };
            let Data::Restore(args) = *data else { panic!("{line}") };
            assert_eq!(point(&args).ok(), expected, "{line}");
        }
    }
}
