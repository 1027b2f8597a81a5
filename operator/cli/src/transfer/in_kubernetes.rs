//! `backup` and `restore` for clusters in Kubernetes: they make a `RaftBackup` or `RaftRestore`. The operator has a Job run
//! the same commands beside the members.

use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use althing_crds::names::{ANNOTATION_BACKUP_SERIES, ANNOTATION_TENANT};
use althing_crds::{
    BackupCluster, BackupRetention, BackupRunStatus, BackupStorage, RaftBackup, RaftBackupSchedule, RaftBackupSpec,
    RaftRestore, RaftRestoreSpec, S3Storage, VolumeStorage,
};
use althing_plan::backup::run::{COMPLETE, FAILED};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::args::{Backup, Data, InKubernetes, Members, Restore};
use super::tell;
use crate::args::Output;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::maintenance::object_name;
use crate::maintenance::wait::{Progress, until};
use crate::show::only_cluster;

/// How long `--wait` waits. A Job has a day, and may have to wait for a node before.
const LONGEST: Duration = Duration::from_secs(26 * 60 * 60);

/// Whether a command may mean a cluster in Kubernetes: it asks a cluster, and names no address of its members.
pub(super) fn may_concern(data: &Data) -> bool {
    let has_address = |members: &Members| !members.endpoint.is_empty() || !members.admin.is_empty();
    match data {
        Data::Backup(args) => !args.list && !args.check && args.delete_history.is_none() && !has_address(&args.members),
        Data::Restore(args) => !has_address(&args.members),
        Data::Import(_) | Data::Migrate(_) | Data::Export(_) | Data::Agent(_) => false,
    }
}

/// Refuses to list or check backups at a place that only pods reach. This machine would look for a folder of that name, and
/// say that there are no backups.
pub(super) fn check_place(data: &Data) -> Result<(), Error> {
    let Data::Backup(args) = data else { return Ok(()) };
    let url = args.place.url.as_str();
    let is_elsewhere = !url.starts_with("s3://")
        && !Path::new(url).exists()
        && place(url, &InKubernetes::default(), Server::default()).is_ok();
    if is_elsewhere && (args.list || args.check || args.delete_history.is_some()) {
        return Err(Error::Data(format!(
            "--list, --check and --delete-history read the backups from this machine, and only pods reach {url}\n  \
             for backups in S3 write s3://BUCKET/FOLDER; `kubectl get raftbackups` lists what was saved"
        )));
    }
    Ok(())
}

/// Runs a command that `may_concern` Kubernetes.
pub(super) async fn run(data: Data, kubernetes: &Kubernetes) -> Result<(), Error> {
    match data {
        Data::Backup(args) => {
            super::connected::require_keyspace(&args.members, args.all_keyspaces)?;
            backup(&args, kubernetes).await
        }
        Data::Restore(args) => {
            super::connected::require_keyspace(&args.members, args.all_keyspaces)?;
            restore(&args, kubernetes).await
        }
        Data::Import(_) | Data::Migrate(_) | Data::Export(_) | Data::Agent(_) => Err(Error::DataInKubernetes),
    }
}

/// Where backups are.
#[derive(PartialEq, Debug)]
enum Place {
    /// There.
    Storage(Box<BackupStorage>),
    /// Where the schedule of this name has them.
    Schedule(String),
}

/// What the variables of `aws` say about a server that speaks the protocol of S3.
#[derive(Default)]
struct Server {
    region: Option<String>,
    endpoint: Option<String>,
    virtual_hosted_style: Option<bool>,
}

impl Server {
    fn of_environment() -> Result<Server, Error> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        Ok(Server {
            region: variable("AWS_REGION"),
            endpoint: variable("AWS_ENDPOINT_URL"),
            virtual_hosted_style: althing_backup::storage::virtual_hosted_style().map_err(Error::Data)?,
        })
    }
}

/// Reads a place as people write it. Pure.
fn place(url: &str, secrets: &InKubernetes, server: Server) -> Result<Place, Error> {
    let split = |text: &str| {
        let (first, folder) = text.split_once('/').unwrap_or((text, ""));
        let folder = folder.trim_matches('/');
        (first.to_owned(), (!folder.is_empty()).then(|| folder.to_owned()))
    };
    let key_secret_name = secrets.key_secret.clone();
    if let Some(rest) = url.strip_prefix("s3://") {
        let (bucket, folder) = split(rest);
        let s3 = S3Storage {
            bucket,
            folder,
            region: server.region,
            endpoint: server.endpoint,
            virtual_hosted_style: server.virtual_hosted_style,
            secret_name: secrets.s3_secret.clone(),
            ca_secret_name: None,
        };
        return Ok(Place::Storage(Box::new(BackupStorage {
            s3: Some(s3),
            key_secret_name,
            ..BackupStorage::default()
        })));
    }
    match url.split_once('/') {
        Some(("raftbackupschedule" | "raftbackupschedules" | "rbs", name)) => Ok(Place::Schedule(name.to_owned())),
        Some(("pvc" | "persistentvolumeclaim" | "persistentvolumeclaims", rest)) => {
            let (claim_name, folder) = split(rest);
            Ok(Place::Storage(Box::new(BackupStorage {
                volume: Some(VolumeStorage { claim_name, folder }),
                key_secret_name,
                ..BackupStorage::default()
            })))
        }
        Some(_) | None => Err(Error::Data(format!(
            "{url:?} is no place that pods reach\n  \
             write s3://BUCKET/FOLDER, pvc/CLAIM/FOLDER, or raftbackupschedule/NAME for where that schedule has its backups\n  \
             or are clusters on this machine meant? Then add --local"
        ))),
    }
}

/// Complains about flags that have no meaning for a Job.
fn check(key_file: bool, changes: bool, endless: bool) -> Result<(), Error> {
    let complaint = if key_file {
        "--key-file is a file of this machine, which a Job does not have\n  name the Secret with the key: --key-secret NAME"
    } else if changes {
        "a Job saves changes as they happen, and not once\n  write --follow, or leave out --changes"
    } else if endless {
        "--follow goes on until its RaftBackup is deleted\n  leave out --wait"
    } else {
        return Ok(());
    };
    Err(Error::Data(complaint.to_owned()))
}

/// The storage, and the schedule that it is from.
async fn storage(
    url: &str,
    secrets: &InKubernetes,
    kubernetes: &Kubernetes,
) -> Result<(BackupStorage, Option<RaftBackupSchedule>), Error> {
    match place(url, secrets, Server::of_environment()?)? {
        Place::Storage(storage) => Ok((*storage, None)),
        Place::Schedule(name) => {
            let schedules: Api<RaftBackupSchedule> = kubernetes.api();
            let found = schedules.get(&name).await;
            let found =
                found.map_err(|error| kubernetes.failed(&format!("cannot read raftbackupschedule/{name}"), error))?;
            Ok((found.spec.storage.clone(), Some(found)))
        }
    }
}

/// The cluster that is named, or the only one. It must exist if the command is to `wait`: a typo would take a day.
async fn cluster(named: Option<&str>, wait: bool, kubernetes: &Kubernetes) -> Result<String, Error> {
    if let Some(named) = named {
        if wait {
            kubernetes.cluster(named).await?;
        }
        return Ok(named.to_owned());
    }
    let (clusters, _) = kubernetes.objects(false).await?;
    only_cluster(&clusters, kubernetes.namespace(), kubernetes.place()).map(ResourceExt::name_any)
}

async fn backup(args: &Backup, kubernetes: &Kubernetes) -> Result<(), Error> {
    let wait = args.in_kubernetes.wait;
    check(args.place.key_file.is_some(), args.changes, args.follow && wait)?;
    let (storage, schedule) = storage(&args.place.url, &args.in_kubernetes, kubernetes).await?;
    let scheduled = schedule.map(|schedule| schedule.spec);
    let of_schedule = scheduled.as_ref().map(|spec| spec.cluster_ref.name.as_str());
    let cluster = cluster(args.members.cluster.as_deref().or(of_schedule), wait, kubernetes).await?;
    let of_schedule = scheduled.as_ref().and_then(|spec| spec.only_keyspace());
    let keyspace = args.members.keyspace.as_deref().or(of_schedule);
    let keyspace = keyspace.filter(|_| !args.all_keyspaces).map(str::to_owned);
    let user = args.user_secret.clone();
    let spec = RaftBackupSpec {
        all_keyspaces: keyspace.is_none(),
        pod_template: scheduled.as_ref().and_then(|spec| spec.pod_template.clone()),
        cluster_ref: BackupCluster { name: cluster.clone() },
        keyspace,
        user_secret_name: user.or_else(|| scheduled.and_then(|spec| spec.user_secret_name)),
        storage,
        continuous: args.follow,
        keep: args.keep.map(|backups| BackupRetention {
            backups: i32::try_from(backups).unwrap_or(i32::MAX),
            days: args.keep_days.map(|days| i32::try_from(days).unwrap_or(i32::MAX)),
        }),
    };
    let name = object_name(&cluster);
    let mut backup = RaftBackup::new(&name, spec);
    if args.keep.is_some() {
        // Each command makes an object of another name.
        let series = format!("{cluster}-command");
        backup
            .annotations_mut()
            .insert(ANNOTATION_BACKUP_SERIES.to_owned(), series);
    }
    kubernetes.create("raftbackup", &backup).await?;
    let status = |backup: &RaftBackup| backup.status.clone();
    finish(kubernetes, ("raftbackup", &name), args.output, wait, status).await
}

async fn restore(args: &Restore, kubernetes: &Kubernetes) -> Result<(), Error> {
    check(args.place.key_file.is_some(), false, false)?;
    if args.holder.is_some() {
        return Err(Error::Data(
            "the RaftRestore is the holder of its order\n  leave out --holder".to_owned(),
        ));
    }
    let (storage, schedule) = storage(&args.place.url, &args.in_kubernetes, kubernetes).await?;
    let keyspace = args.members.keyspace.clone();
    let scheduled = schedule.map(|schedule| schedule.spec);
    let found = cluster(args.members.cluster.as_deref(), args.in_kubernetes.wait, kubernetes).await;
    let cluster = match (found, &scheduled) {
        // A whole cluster is restored into another one.
        (Err(Error::WhichCluster { .. }), Some(spec)) if keyspace.is_some() => {
            cluster(Some(&spec.cluster_ref.name), args.in_kubernetes.wait, kubernetes).await?
        }
        (found, Some(_) | None) => found?,
    };
    let of_one = scheduled
        .as_ref()
        .and_then(|spec| spec.only_keyspace())
        .filter(|_| !args.all_keyspaces);
    let saved = args.place.name.as_deref().or(of_one).map(str::to_owned);
    let names_part = keyspace.is_some() || saved.is_some() || args.revision.is_some() || !args.prefix.is_empty();
    let spec = RaftRestoreSpec {
        all_keyspaces: args.all_keyspaces || (!names_part && args.tenant.is_none()),
        pod_template: scheduled.and_then(|spec| spec.pod_template),
        cluster_ref: BackupCluster { name: cluster.clone() },
        replace: keyspace.clone().zip(args.replace.clone()).map(|(keyspace, save_as)| {
            let mut replace = althing_crds::KeyspaceReplacement::new(keyspace, save_as);
            (replace.state, replace.force, replace.saved_tenant) =
                (args.state.clone(), args.force, args.tenant.clone());
            replace.keep_days = args.keep_days.map(i32::from);
            replace
        }),
        keyspace,
        storage,
        saved_keyspace: saved,
        revision: args.revision,
        time: args.time.clone(),
        skip_unsaved: args.skip_unsaved,
        history: args.history.clone(),
        prefix: Some(args.prefix.clone()).filter(|prefix| !prefix.is_empty()),
        owns_prefix: args.owns_prefix,
        test: false,
        no_login_needed: args.no_login_needed,
    };
    let name = object_name(&cluster);
    let mut restore = RaftRestore::new(&name, spec);
    if let Some(uid) = args.tenant.clone().filter(|_| args.replace.is_none()) {
        restore.annotations_mut().insert(ANNOTATION_TENANT.to_owned(), uid);
    }
    kubernetes.create("raftrestore", &restore).await?;
    let status = |restore: &RaftRestore| restore.status.clone();
    finish(
        kubernetes,
        ("raftrestore", &name),
        args.output,
        args.in_kubernetes.wait,
        status,
    )
    .await
}

/// How it stands: what the operator says, and whether it has succeeded, if it has ended. Pure.
fn standing(status: &BackupRunStatus) -> (String, Option<bool>) {
    let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready");
    let message = ready.map(|ready| ready.message.clone()).unwrap_or_default();
    let succeeded = match status.phase.as_deref() {
        Some(COMPLETE) => Some(true),
        Some(FAILED) => Some(false),
        Some(_) | None => None,
    };
    (message, succeeded)
}

/// Prints the name of a new object, or with `wait` its result.
async fn finish<K>(
    kubernetes: &Kubernetes,
    (kind, name): (&str, &str),
    output: Output,
    wait: bool,
    status: impl Fn(&K) -> Option<BackupRunStatus>,
) -> Result<(), Error>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let place = kubernetes.place();
    if !wait {
        let sentence = format!("{place}: {kind}/{name} is made; `kubectl get {kind}s -w` shows how far it is");
        return tell(output, &sentence, &json!({"kind": kind, "name": name}));
    }
    let mut progress = Progress::default();
    let ended = until(kubernetes, name, LONGEST, |object: &K| {
        let status = status(object)?;
        let (message, succeeded) = standing(&status);
        if succeeded.is_none() {
            progress.tell(&message);
        }
        succeeded.map(|succeeded| (succeeded, message, status))
    });
    match ended.await? {
        Some((true, message, status)) => {
            let fields = json!({
                "kind": kind, "name": name, "revision": status.revision, "changes": status.changes, "bytes": status.bytes
            });
            tell(
                output,
                &format!("{place}: {kind}/{name} is complete: {message}"),
                &fields,
            )
        }
        Some((false, message, _)) => Err(Error::Data(format!("{place}: {kind}/{name} has failed: {message}"))),
        None => Err(Error::Data(format!(
            "{place}: {kind}/{name} has not ended within a day\n  `kubectl describe {kind} {name}` says why"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Cli, Command};

    fn data(line: &str) -> Data {
        let line = format!("althing {line}");
        let Command::Data(data) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
            panic!("{line}")
        };
        *data
    }

    #[test]
    fn commands_that_name_members_or_only_read_the_storage_need_no_job() {
        for (line, concerns) in [
            ("backup s3://b/f --cluster orders --wait", true),
            ("backup backups --list", false),
            ("backup backups --check", false),
            ("backup backups --endpoint 127.0.0.1:2379", false),
            ("restore s3://b --keyspace again", true),
            ("restore backups --admin http://127.0.0.1:2381", false),
            ("export etcd.db", false),
        ] {
            assert_eq!(may_concern(&data(line)), concerns, "{line}");
        }
    }

    #[test]
    fn backups_that_only_pods_reach_are_not_listed_from_this_machine() {
        for (line, accepted) in [
            ("backup raftbackupschedule/orders-daily --list", false),
            ("backup pvc/backups --check", false),
            ("backup backups --list", true),
            ("backup s3://backups/production --list", true),
            ("export etcd.db", true),
        ] {
            assert_eq!(check_place(&data(line)).is_ok(), accepted, "{line}");
        }
    }

    #[test]
    fn a_place_is_a_bucket_a_volume_or_that_of_a_schedule() {
        let secrets = InKubernetes {
            s3_secret: Some("s3-keys".to_owned()),
            key_secret: Some("backup-key".to_owned()),
            wait: false,
        };
        let read = |url| place(url, &secrets, Server::default()).unwrap();
        let storage = |url| match read(url) {
            Place::Storage(storage) => json!(storage),
            Place::Schedule(name) => panic!("{name}"),
        };
        assert_eq!(
            storage("s3://backups/production/orders/"),
            json!({
                "s3": {"bucket": "backups", "folder": "production/orders", "secretName": "s3-keys"}, "keySecretName": "backup-key"
            })
        );
        assert_eq!(
            storage("pvc/backups"),
            json!({"volume": {"claimName": "backups"}, "keySecretName": "backup-key"})
        );
        assert_eq!(read("raftbackupschedule/daily"), Place::Schedule("daily".to_owned()));
        let refused = place("backups", &secrets, Server::default()).unwrap_err().to_string();
        assert!(
            refused.contains("s3://BUCKET/FOLDER") && refused.contains("--local"),
            "{refused}"
        );
    }

    #[test]
    fn flags_without_a_meaning_for_a_job_are_refused_with_another_one() {
        for (flags, expected) in [
            ((true, false, false), Some("--key-secret")),
            ((false, true, false), Some("--follow")),
            ((false, false, true), Some("leave out --wait")),
            ((false, false, false), None),
        ] {
            let refused = check(flags.0, flags.1, flags.2).err().map(|error| error.to_string());
            assert_eq!(refused.is_some(), expected.is_some());
            assert!(refused.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }

    #[test]
    fn only_the_last_two_phases_are_an_end() {
        let status = |phase: &str| BackupRunStatus {
            phase: Some(phase.to_owned()),
            ..BackupRunStatus::default()
        };
        for (phase, ended) in [
            ("Waiting", None),
            ("Running", None),
            (COMPLETE, Some(true)),
            (FAILED, Some(false)),
        ] {
            assert_eq!(standing(&status(phase)).1, ended, "{phase}");
        }
    }
}
