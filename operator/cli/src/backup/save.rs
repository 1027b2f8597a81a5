//! `backup` and `export`: what is written from a keyspace.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_backup::Source;
use althing_backup::catalog::{Point, Retention};
use althing_backup::format::Key;
use althing_backup::history;
use althing_backup::manifest::{Content, Manifest, Mark};
use althing_backup::owners::{self, Folder, Owner};
use althing_backup::source::Head;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::snapshot::Snapshot;
use althing_backup::storage::Storage;
use althing_backup::target::Nowhere;
use althing_backup::work::backup::{Backups, FullBackupTurns, Rhythm};
use althing_backup::work::restore::{Restore, RestoreOptions};
use althing_backup::work::{Clients, Report};
use althing_backup::writers::BackupWriter;
use indicatif::{HumanBytes, HumanCount};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::args::{Backup, Export};
use super::failure::Failure;
use super::follower_status::FollowerStatus;
use super::meter::Meter;
use super::reach::{Here, Purpose, Reach};
use super::writer::{announce, announce_regularly, checkpoint, checkpoint_regularly};
use super::{key, load_all, save_all, sum, tell};
use crate::args::Output;
use crate::error::Error;
use crate::local::files::private_file;
use crate::show::{paint, print};
use crate::ui::quoted;
use crate::view::objects::rendered;
use crate::view::paint::{Paint, Tone, cell, plain};

const DAY_SECONDS: u64 = 24 * 60 * 60;
const HOUR_SECONDS: u64 = 60 * 60;
/// Time between two looks of a follower at its key file: less than between two segments, so that few get the old key.
const KEY_POLL: Duration = Duration::from_secs(2);
/// Time between two looks of a follower at a keyspace's oldest backup, which other programs may delete.
const OLDEST_POLL: Duration = Duration::from_secs(600);
/// For how long a follower that has failed looks whether its keyspace was replaced.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(5);
/// What a person has to know of a backup that lacks the users.
const WITHOUT_USERS: &str =
    "its users are not saved: that takes a user with the role root (--user), and a cluster of Althing";

/// Seconds since 1970.
pub(super) fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs())
}

/// A time as people and programs read it.
fn time(seconds: u64) -> String {
    let time = i64::try_from(seconds)
        .ok()
        .and_then(|time| Timestamp::from_second(time).ok());
    time.map(|time| time.to_string()).unwrap_or_default()
}

pub(super) async fn backup(args: Backup, here: Here<'_>) -> Result<(), Failure> {
    let storage = Storage::connect(&args.place.url).await?;
    let named = args.place.name.clone().or_else(|| args.members.keyspace.clone());
    let name = named.unwrap_or_else(|| althing_crds::names::DEFAULT_KEYSPACE.to_owned());
    if let Some(cluster) = &args.delete_history {
        let deleted = history::delete(&storage, cluster, now()).await?;
        let sentence = format!(
            "{deleted} backups of cluster {cluster} are deleted from {}",
            args.place.url
        );
        return Ok(tell(
            args.output,
            &sentence,
            &json!({"history": cluster, "deleted": deleted}),
        )?);
    }
    if args.list {
        return Ok(list(&args, &name, &storage).await?);
    }
    let key = key(args.place.key_file.as_deref())?;
    if args.check {
        return Ok(check(&args, &name, &storage, key.as_ref()).await?);
    }
    if args.all_keyspaces && args.members.endpoint.is_empty() != args.members.admin.is_empty() {
        return Err(Failure::refusal(
            "--all-keyspaces lists them at the admin ports, and reads them at the client ports\n  name both: --admin and --endpoint",
        ));
    }
    let mut reach = Reach::of(&args.members, here, Purpose::Read).await?;
    // A tenant's port must not fill the backups of `default`.
    reach.is_named |= name == reach.keyspace;
    if !args.all_keyspaces && args.members.keyspace.is_none() {
        super::warn_of_left_out(&reach.keyspace, reach.keyspaces().await);
    }
    let run = BackupRun {
        turns: FullBackupTurns::default(),
        args: &args,
        storage: &storage,
        key: key.as_ref(),
    };
    let writer = async || {
        if args.all_keyspaces {
            return save_all::writer(&reach).await;
        }
        Ok(BackupWriter::of_keyspace(
            reach.source().await?.head().await?.cluster,
            &name,
        ))
    };
    if args.follow {
        let status = FollowerStatus::start(args.status_port, args.all_keyspaces).await?;
        let scope = (!args.all_keyspaces).then_some(name.as_str());
        loop {
            let ended = tokio::select! {
                () = reach.renewal() => {
                    eprintln!("connects again, with the renewed certificates");
                    continue;
                }
                ended = save_all::follow(&run, &reach, &status), if args.all_keyspaces => ended,
                ended = run.follow(&reach, &name, None, &status), if !args.all_keyspaces => {
                    ended?;
                    continue;
                }
                ended = announce_regularly(&storage, &status, &writer) => ended,
                ended = checkpoint_regularly(&storage, &status, scope, Duration::from_secs(args.every)) => ended,
                // What was not written yet is read again by the next run.
                changed = key_change(args.place.key_file.as_deref(), key.as_ref(), KEY_POLL) => Err(changed),
                _ = tokio::signal::ctrl_c() => Ok(()),
            };
            return Ok(ended?);
        }
    }
    if args.all_keyspaces {
        return save_all::save(&run, &reach).await;
    }
    let Saved {
        sentence,
        mut fields,
        head,
        ..
    } = run.save(reach.source().await?, &reach, &name).await?;
    let (cluster, mark) = (
        head.cluster,
        Mark {
            time: now(),
            revision: head.revision.0,
        },
    );
    if checkpoint(
        &storage,
        &cluster,
        Some(&name),
        &[(head.keyspace_id.unwrap_or_default(), mark)].into(),
    )
    .await
    {
        fields["until"] = mark.time.into();
    }
    fields["conflict"] = announce(&storage, &BackupWriter::of_keyspace(cluster, &name))
        .await
        .into();
    Ok(tell(args.output, &sentence, &fields)?)
}

/// A backup of one keyspace, with the result for a person and for a program.
pub(super) struct Saved {
    pub(super) sentence: String,
    pub(super) fields: Value,
    /// With the revision that is saved.
    pub(super) head: Head,
    pub(super) uid: Option<String>,
}

/// A keyspace to save.
struct Connected {
    source: EtcdSource,
    head: Head,
    uid: Option<String>,
    folder: String,
}

/// What the keyspaces of one command have in common.
pub(super) struct BackupRun<'a> {
    turns: FullBackupTurns,
    pub(super) args: &'a Backup,
    pub(super) storage: &'a Storage,
    key: Option<&'a Key>,
}

/// Whether the backup will lack the users, which it says.
async fn lacks_users(source: &dyn Source, meter: &Meter) -> Result<bool, Error> {
    let lacks = source.users().await?.is_none();
    if lacks {
        meter.say(WITHOUT_USERS);
    }
    Ok(lacks)
}

pub(super) fn warn_of_lost_keys(source: &dyn Source, meter: &Meter) {
    for key in source.lost_keys() {
        meter.say(&format!(
            "warning: the backup lacks key \"{}\": its value is lost",
            key.escape_ascii()
        ));
    }
}

impl BackupRun<'_> {
    fn retention(&self) -> Option<Retention> {
        self.args.keep.map(|fulls| Retention {
            fulls,
            seconds: self.args.keep_days.map(|days| days.saturating_mul(DAY_SECONDS)),
        })
    }

    fn backups<'a>(&'a self, source: &'a dyn Source, keyspace: &'a str, report: Report<'a>) -> Backups<'a> {
        Backups {
            source,
            storage: self.storage,
            keyspace,
            key: self.key,
            now: &now,
            report,
        }
    }

    async fn identify(&self, source: EtcdSource, reach: &Reach, name: &str) -> Result<Connected, Error> {
        let mut source = source.without_lost_values();
        let (head, mut uid) = source.pin_tenant().await?;
        // Their progress is recorded under this head's id.
        if self.args.follow || self.args.changes {
            source.pin_keyspace(&head);
        }
        // After a downgrade of this member, the others still know which tenant a rollback has given the keyspace.
        if !source.tells_tenant().await {
            uid = reach.target()?.members.tenant_of(&head).await.or(uid);
        }
        let folder = match &uid {
            Some(uid) => owners::claim(self.storage, name, uid, &head).await?,
            None => name.to_owned(),
        };
        if uid.is_some()
            && let Some(revision) = source.moved_in().await?
        {
            althing_backup::moves::record(self.storage, name, &folder, &head.cluster, revision).await?;
        }
        Ok(Connected {
            source,
            head,
            uid,
            folder,
        })
    }

    /// Saves the changes of one keyspace until that fails, or a rollback or the next tenant of its name replaces it.
    /// With `listed`, it saves only the keyspace of that id.
    pub(super) async fn follow(
        &self,
        reach: &Reach,
        name: &str,
        listed: Option<u32>,
        status: &FollowerStatus,
    ) -> Result<(), Error> {
        let args = self.args;
        let Connected {
            source, head, folder, ..
        } = self.identify(reach.source().await?, reach, name).await?;
        let id = head.keyspace_id.or(listed).unwrap_or_default();
        if listed.is_some_and(|listed| listed != id) {
            return Err(Error::Data(
                "a member serves another keyspace of this name than the cluster lists, as just after a restore"
                    .to_owned(),
            ));
        }
        let meter = Meter::new("backing up");
        lacks_users(&source, &meter).await?;
        meter.say(&format!(
            "writes what changes in {} to {}, until Ctrl-C",
            reach.keyspace, args.place.url
        ));
        let rhythm = Rhythm {
            segment: Duration::from_secs(args.every),
            full_seconds: args.full_every.saturating_mul(HOUR_SECONDS),
            retention: self.retention(),
        };
        status.state().cluster.clone_from(&head.cluster);
        let has_backup = tokio::sync::Notify::new();
        let report = |progress| meter.show(progress);
        let warn = |warning: &str| meter.say(&format!("warning: {warning}"));
        let saved = |mark| {
            has_backup.notify_one();
            if status.state().save(id, mark) {
                warn_of_lost_keys(&source, &meter);
            }
        };
        let watch_oldest = async {
            loop {
                has_backup.notified().await;
                if let Some(since) = Folder::read(self.storage, &folder)
                    .await
                    .ok()
                    .and_then(|folder| folder.since(&head.cluster))
                {
                    status.state().from.insert(id, since);
                    tokio::time::sleep(OLDEST_POLL).await;
                }
            }
        };
        let backups = self.backups(&source, &folder, &report);
        let ended = tokio::select! {
            ended = backups.follow(&self.turns, rhythm, &warn, &saved) => ended,
            never = watch_oldest => never,
        };
        let present = async { reach.source().await.ok()?.head().await.ok() };
        let present = tokio::time::timeout(SUCCESSOR_WAIT, present).await.ok().flatten();
        if present.is_some_and(|present| present.cluster == head.cluster && present.keyspace_id != head.keyspace_id) {
            status.state().retain(|other| other != id);
            return Ok(());
        }
        Ok(ended?)
    }

    /// Saves one keyspace once.
    pub(super) async fn save(&self, source: EtcdSource, reach: &Reach, name: &str) -> Result<Saved, Error> {
        let (args, url, retention) = (self.args, &self.args.place.url, self.retention());
        let Connected {
            source,
            mut head,
            uid,
            folder,
        } = self.identify(source, reach, name).await?;
        let meter = Meter::new("backing up");
        let lacks_users = lacks_users(&source, &meter).await?;
        let report = |progress| meter.show(progress);
        let warn = |warning: &str| meter.say(&format!("warning: {warning}"));
        let backups = self.backups(&source, &folder, &report);
        let mut stored = backups.stored().await?;
        stored.unreadable().iter().for_each(|backup| warn(&backup.to_string()));
        let mut fields = if args.changes {
            head.revision = backups.changes(&mut stored).await?;
            json!({"revision": head.revision.0})
        } else {
            let written = backups.full(&mut stored).await?;
            (head.revision, head.keyspace_id) = (written.content.through(), written.keyspace_id);
            let (changes, bytes) = size(&written);
            json!({"revision": written.content.through().0, "changes": changes, "bytes": bytes, "keyspaceIds": written.keyspace_id.as_slice()})
        };
        warn_of_lost_keys(&source, &meter);
        fields["lostKeys"] = source.lost_keys().len().into();
        if let Some([oldest, newest]) = stored.window(retention, now()) {
            fields["from"] = oldest.time.into();
            fields["until"] = newest.time.into();
        }
        let deleted = match retention {
            Some(retention) => backups.expire(stored, retention).await.unwrap_or_else(|error| {
                warn(&format!("the backup is saved, but older ones are not deleted: {error}"));
                fields["deleteFailed"] = true.into();
                Vec::new()
            }),
            None => Vec::new(),
        };
        drop(meter);
        let mut sentence = format!("{name} is backed up to {url} at revision {}", fields["revision"]);
        if !deleted.is_empty() {
            sentence += &format!("; deleted {} older backups", deleted.len());
        }
        fields["name"] = name.into();
        fields["history"] = head.cluster.clone().into();
        fields["tenant"] = uid.clone().into();
        fields["folder"] = folder.into();
        fields["place"] = url.as_str().into();
        fields["deleted"] = deleted.into();
        fields["usersMissing"] = lacks_users.into();
        Ok(Saved {
            sentence,
            fields,
            head,
            uid,
        })
    }
}

/// Ends when the file has another key than the one in use. Other programs write full backups with the new key then, and
/// a restore of those cannot read segments with the old one.
async fn key_change(file: Option<&Path>, used: Option<&Key>, poll: Duration) -> Error {
    // A pipe cannot be read twice.
    let Some((file, used)) = file.filter(|file| file.is_file()).zip(used) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(poll).await;
        // A file without a key may be half written, and no other program can use it either.
        if let Ok(Some(found)) = key(Some(file))
            && found.id != used.id
        {
            return Error::Data(format!(
                "the key in {} has changed\n  run the command again: it goes on with the new key",
                file.display()
            ));
        }
    }
}

/// Keys and changes of a backup, and its bytes.
fn size(manifest: &Manifest) -> (u64, u64) {
    let changes = manifest.objects.iter().map(|object| object.changes).sum();
    let bytes = manifest.objects.iter().map(|object| object.bytes).sum();
    (changes, bytes)
}

async fn check(args: &Backup, name: &str, storage: &Storage, key: Option<&Key>) -> Result<(), Error> {
    let named = args.history.as_deref();
    if !args.all_keyspaces {
        let folder = match &args.tenant {
            Some(uid) => Folder::of(storage, name, Owner::new(uid)).await?,
            None => Folder::only(storage, name, None).await?,
        };
        let (sentence, fields) = check_keyspace(&folder, storage, key, named).await?;
        return tell(args.output, &sentence, &fields);
    }
    let history = load_all::history(storage, &args.place.url, (named, None), None).await?;
    let (mut sentences, mut reports, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for name in history.index.keyspaces.keys() {
        let checked = async {
            check_keyspace(
                &history.folder(storage, name).await?,
                storage,
                key,
                Some(&history.cluster),
            )
            .await
        };
        match checked.await {
            Ok((sentence, fields)) => {
                sentences.push(sentence);
                reports.push(fields);
            }
            Err(error) => failures.push(format!("keyspace {name}: {error}")),
        }
    }
    if !failures.is_empty() {
        return Err(Error::Data(format!(
            "{}\n  {} other keyspaces can be restored",
            failures.join("\n"),
            reports.len()
        )));
    }
    tell(args.output, &sentences.join("\n"), &sum(reports.iter()))
}

async fn check_keyspace(
    folder: &Folder,
    storage: &Storage,
    key: Option<&Key>,
    history: Option<&str>,
) -> Result<(String, Value), Error> {
    let (name, clusters) = (folder.name(), folder.clusters());
    let meter = Meter::new("reading");
    let restore = Restore {
        storage,
        keyspace: name,
        key,
        prefix: Default::default(),
        report: &|progress| meter.show(progress),
        note: &|_| {},
    };
    let options = RestoreOptions {
        history,
        clusters: Some(&clusters),
        ..RestoreOptions::default()
    };
    let (found, history) = restore.run(Point::Latest, None, &Nowhere, options).await?;
    drop(meter);
    let (changes, bytes) = (found.progress.changes, found.progress.bytes);
    let lacks_users = found.clients == Clients::Unchecked;
    let sentence = format!(
        "{name} can be restored at revision {}: {} keys and changes, {}{}",
        found.through,
        HumanCount(changes),
        HumanBytes(bytes),
        if lacks_users { ", without its users" } else { "" }
    );
    let fields = json!({
        "name": name, "revision": found.through.0, "changes": changes, "bytes": bytes, "usersMissing": lacks_users,
        "history": history,
    });
    Ok((sentence, fields))
}

async fn list(args: &Backup, name: &str, storage: &Storage) -> Result<(), Error> {
    let (mut manifests, mut unreadable) = (Vec::new(), Vec::new());
    for folder in Folder::all(storage, name).await? {
        let (listing, skipped) = storage.list_readable(folder.name()).await?;
        manifests.extend(
            listing
                .manifests
                .into_iter()
                .map(|manifest| (folder.uid(&manifest.cluster), manifest)),
        );
        unreadable.extend(skipped);
    }
    if let Some(backup) = unreadable.first().filter(|_| manifests.is_empty()) {
        return Err(Error::Data(backup.to_string()));
    }
    unreadable.iter().for_each(|backup| eprintln!("warning: {backup}"));
    if manifests.is_empty() && matches!(args.output, Output::Table | Output::Wide) {
        eprintln!("there are no backups of {name} in {}", args.place.url);
        return Ok(());
    }
    print(&listed(paint(), args.output, &manifests)?)
}

fn listed(paint: Paint, output: Output, manifests: &[(Option<String>, Manifest)]) -> Result<String, Error> {
    let rows = manifests.iter().map(|(tenant, manifest)| {
        let (kind, after, through) = match manifest.content {
            Content::Full { revision } => ("all keys", None, revision),
            Content::Changes { after, through } if after == through => ("users", Some(after), through),
            Content::Changes { after, through } => ("changes", Some(after), through),
        };
        let made = manifest.marks.last().map_or(0, |mark| mark.time);
        let (changes, bytes) = size(manifest);
        (
            kind,
            after,
            through,
            time(made),
            changes,
            bytes,
            manifest.encryption.is_some(),
            &manifest.cluster,
            tenant.as_deref(),
        )
    });
    match output {
        Output::Table | Output::Wide => {
            let rows = rows.map(
                |(kind, after, through, made, changes, bytes, encrypted, history, tenant)| {
                    vec![
                        cell(if after.is_none() { Tone::Strong } else { Tone::Plain }, kind),
                        plain(match after {
                            Some(after) if after < through => format!("{}-{through}", after + 1),
                            Some(_) | None => through.to_string(),
                        }),
                        plain(made),
                        plain(changes),
                        plain(HumanBytes(bytes)),
                        plain(if encrypted { "yes" } else { "no" }),
                        plain(history),
                        plain(tenant.unwrap_or("-")),
                    ]
                },
            );
            let heading = [
                "CONTENT",
                "REVISION",
                "TIME",
                "KEYS",
                "SIZE",
                "ENCRYPTED",
                "HISTORY",
                "TENANT",
            ];
            Ok(paint.table(&heading, rows.collect()))
        }
        Output::Json | Output::Yaml => {
            let rows = rows.map(|(_, after, through, made, changes, bytes, encrypted, history, tenant)| {
                json!({
                    "after": after, "through": through, "time": made, "changes": changes, "bytes": bytes, "encrypted": encrypted,
                    "history": history, "tenant": tenant
                })
            });
            rendered(output, &Value::Array(rows.collect())).map_err(Error::Supervisor)
        }
    }
}

pub(super) async fn export(args: Export, here: Here<'_>) -> Result<(), Error> {
    let reach = Reach::of(&args.members, here, Purpose::Read).await?;
    let source = reach.source().await?;
    let meter = Meter::new("saving");
    // A part of a snapshot never has the name of a whole one.
    let mut part = args.file.clone().into_os_string();
    part.push(".part");
    let part = std::path::PathBuf::from(part);
    // Only its owner can read it, as with `etcdctl snapshot save`: a keyspace of Kubernetes has all Secrets.
    let mut file = private_file(&part).map_err(Error::file("write", &part))?;
    let saved = source.save(&mut file, &|progress| meter.show(progress)).await?;
    let synced = file.flush().and_then(|()| file.sync_all());
    synced.map_err(Error::file("write", &part))?;
    // It has a checksum.
    let whole = File::open(&part).map_err(Error::file("read", &part))?;
    drop(Snapshot::open(&part.display().to_string(), whole)?);
    std::fs::rename(&part, &args.file).map_err(Error::file("write", &args.file))?;
    drop(meter);
    let name = (reach.is_named || args.members.endpoint.is_empty()).then_some(reach.keyspace.as_str());
    let file = args.file.display().to_string();
    let sentence = format!(
        "{} is saved to {file} ({})\n  make an etcd from it with: etcdutl snapshot restore {} --data-dir DIR",
        name.unwrap_or("the keyspace of that endpoint"),
        HumanBytes(saved.bytes),
        quoted(&file)
    );
    let fields = json!({"keyspace": name, "file": file, "bytes": saved.bytes, "revision": saved.through.0});
    tell(args.output, &sentence, &fields)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use althing_backup::manifest::{FORMAT, ObjectRecord};
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_snapshot_is_for_its_owner_alone_also_after_an_interruption() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd.db.part");
        std::fs::write(&path, "a part").unwrap();
        let mode = private_file(&path).unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[tokio::test]
    async fn a_follower_ends_when_its_key_file_has_another_key() {
        let folder = tempfile::tempdir().unwrap();
        let (path, poll) = (folder.path().join("key"), Duration::from_millis(1));
        let (old, new) = ("11".repeat(32), "22".repeat(32));
        let used = Key::parse(&old).unwrap();
        for same in [old.as_str(), "half a key"] {
            std::fs::write(&path, same).unwrap();
            let change = key_change(Some(path.as_path()), Some(&used), poll);
            assert!(tokio::time::timeout(poll * 20, change).await.is_err(), "{same}");
        }
        std::fs::write(&path, new).unwrap();
        let said = key_change(Some(path.as_path()), Some(&used), poll).await.to_string();
        assert!(said.contains("has changed"), "{said}");
    }

    #[test]
    fn a_list_shows_what_each_backup_has() {
        let manifest = |content: Content| Manifest {
            format: FORMAT,
            keyspace: "default".to_owned(),
            cluster: "00000000000000a1".to_owned(),
            keyspace_id: None,
            content,
            marks: vec![Mark {
                time: 1_800_000_000,
                revision: content.through().0,
            }],
            encryption: None,
            objects: vec![ObjectRecord {
                name: "00000000.rows".to_owned(),
                bytes: 2048,
                sha256: String::new(),
                changes: 12,
            }],
            users: None,
        };
        let all = [
            manifest(Content::Full { revision: 13 }),
            manifest(Content::Changes { after: 13, through: 25 }),
            Manifest {
                objects: Vec::new(),
                ..manifest(Content::Changes { after: 25, through: 25 })
            },
        ];
        let all = all.map(|manifest| (Some("00000000000000a1-2".to_owned()), manifest));
        expect![[r#"
            CONTENT    REVISION   TIME                   KEYS   SIZE       ENCRYPTED   HISTORY            TENANT
            all keys   13         2027-01-15T08:00:00Z   12     2.00 KiB   no          00000000000000a1   00000000000000a1-2
            changes    14-25      2027-01-15T08:00:00Z   12     2.00 KiB   no          00000000000000a1   00000000000000a1-2
            users      25         2027-01-15T08:00:00Z   0      0 B        no          00000000000000a1   00000000000000a1-2
        "#]]
        .assert_eq(&listed(Paint::Mono, Output::Table, &all).unwrap());
        let json: Value = serde_json::from_str(&listed(Paint::Mono, Output::Json, &all).unwrap()).unwrap();
        assert_eq!((&json[0]["after"], &json[1]["after"]), (&Value::Null, &json!(13)));
    }
}
