//! `restore`: loads a keyspace that never had a key from backups.

use althing_admin::tenants::{TenantList, TenantPhase};
use althing_backup::catalog::Point;
use althing_backup::format::Key;
use althing_backup::owners::Folder;
use althing_backup::storage::Storage;
use althing_backup::work::restore::{Place, Restore as Restoration, RestoreOptions, Restored};
use althing_backup::work::{Clients, Report};
use althing_backup::{LoginNeed, Revision};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::args::Restore;
use super::destination::{self, Destination, Origin};
use super::failure::Failure;
use super::meter::Meter;
use super::notes::Notes;
use super::reach::{Here, Purpose, Reach};
use super::stages::Stages;
use super::{folders, key, load_all, replace, tell};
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
pub(super) fn about(clients: Clients) -> &'static str {
    match clients {
        Clients::Users => "\n  its clients have to log in",
        Clients::All => "",
        Clients::Unchecked => "\n  no users came along, so its clients do not log in",
    }
}

pub(super) async fn restore(args: Restore, here: Here<'_>, stages: &Stages) -> Result<(), Failure> {
    let point = point(&args)?;
    let storage = Storage::connect(&args.place.url).await?;
    let key = key(args.place.key_file.as_deref())?;
    let reach = Reach::of(&args.members, here, Purpose::Load).await?;
    let run = RestoreRun {
        args: &args,
        storage: &storage,
        key: key.as_ref(),
        stages,
    };
    let (sentence, fields) = if args.all_keyspaces {
        load_all::restore(&run, &reach, point).await?
    } else if let Some(save_as) = &args.replace {
        replace::roll_back(&run, &reach, point, save_as).await?
    } else {
        let list = destination::tenants_for_one(&reach).await?;
        let folder = folders::named(&args, &storage, &list, &reach.keyspace).await?;
        run.restore(&reach, &list, &folder, point, args.history.as_deref())
            .await?
    };
    Ok(tell(args.output, &sentence, &fields)?)
}

/// What the keyspaces of one command have in common.
pub(super) struct RestoreRun<'a> {
    pub(super) args: &'a Restore,
    pub(super) storage: &'a Storage,
    pub(super) key: Option<&'a Key>,
    pub(super) stages: &'a Stages,
}

impl RestoreRun<'_> {
    pub(super) fn reader<'a>(&'a self, folder: &'a Folder, report: Report<'a>) -> Restoration<'a> {
        Restoration {
            storage: self.storage,
            keyspace: folder.name(),
            key: self.key,
            prefix: self.args.prefix.clone().into(),
            report,
            note: &|_| {},
        }
    }

    pub(super) async fn restore(
        &self,
        reach: &Reach,
        list: &TenantList,
        folder: &Folder,
        point: Point,
        history: Option<&str>,
    ) -> Result<(String, Value), Failure> {
        let (args, keyspace, meter) = (self.args, &reach.keyspace, Meter::new("loading"));
        let report = |progress| meter.show(progress);
        let (reader, clusters) = (self.reader(folder, &report), folder.clusters());
        let mut options = RestoreOptions {
            history,
            own_cluster: Some(list.cluster.as_str()),
            clusters: Some(&clusters),
            owns_prefix: args.owns_prefix,
            ..RestoreOptions::default()
        };
        let is_staged = destination::is_staged(list, keyspace);
        let (found, need) = match reader.find(point, options).await {
            // Its first run was checked, and its note chooses the backups.
            Err(_) if !is_staged && Notes::exist(&list.cluster, keyspace) => (String::new(), LoginNeed::Open),
            found => found?,
        };
        let mut origin = Origin {
            description: format!(
                "the backups {:?} in {}, keys {:?}",
                folder.name(),
                args.place.url,
                args.prefix
            ),
            uid: None,
            is_resumable: true,
            needs_login: destination::check_login(&reach.target()?, need, args.no_login_needed).await?,
        };
        if is_staged {
            options.history = Some(&found);
            origin.description += &format!(", {point:?} of {found}");
            origin.uid = folders::restored_uid(folder, &found, list, keyspace).filter(|_| args.prefix.is_empty());
            // With its UID, the credentials of a tenant that this cluster has purged would open the name's next one.
            let successor = list
                .named(keyspace)
                .filter(|tenant| tenant.phase != TenantPhase::Loading);
            if let Some(successor) = successor.filter(|_| args.tenant.is_none() && found == list.cluster)
                && let Some(purged) = origin.uid.take()
            {
                meter.say(&format!(
                    "warning: copies the keys of the purged tenant {purged} into tenant {}",
                    successor.uid
                ));
            }
        }
        let (destination, notes, mut place) = Destination::open::<Place>(reach, list, self.stages, origin).await?;
        if let Some(place) = &mut place {
            meter.say(&format!(
                "goes on with the interrupted restore of revision {} into {keyspace}",
                place.through
            ));
            // A stage needs them again after the freeze.
            place.users &= matches!(destination, Destination::InPlace(_));
        }
        options.skips_history = notes.skips_history;
        let reader = Restoration {
            note: &|place| notes.write(place),
            ..reader
        };
        let (mut restored, history) = reader.run(point, place, destination.target(), options).await?;
        notes.end()?;
        (restored.revision, restored.clients) =
            destination.serve(keyspace, restored.revision, restored.clients).await?;
        Ok(result(reach, folder.name(), &restored, &history))
    }
}

/// The result for a person and for a program.
pub(super) fn result(reach: &Reach, name: &str, restored: &Restored, history: &str) -> (String, Value) {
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
    (sentence, fields)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::args::Data;
    use super::*;
    use crate::args::{Cli, Command};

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
