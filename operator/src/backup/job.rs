//! Builds the Job that saves or loads a keyspace: one pod that runs `althing`. Pure.
//!
//! The program is told what to do by flags, and finds secrets in files and variables. They are never in flags, which every list of
//! pods shows. What it reports goes to the pod's termination message.

use althing_crds::{
    AzureStorage, BackupRetention, BackupStorage, JobPodTemplate, RaftCluster, S3Storage, TlsMode, ValidatedCluster,
    names,
};
use althing_plan::backup::run::{Wanted, Work};
use k8s_openapi::DeepMerge;
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{
    Container, EmptyDirVolumeSource, EnvFromSource, EnvVar, EnvVarSource, KeyToPath, PersistentVolumeClaimVolumeSource,
    PodSpec, PodTemplateSpec, ResourceRequirements, SecretEnvSource, SecretKeySelector, SecretVolumeSource, Volume,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;

use crate::certificates::OPERATOR;
use crate::cluster::apply::namespace_of;
use crate::cluster::build;
use crate::settings::Settings;

/// The container's name.
pub(super) const CONTAINER: &str = JobPodTemplate::CONTAINER;
/// Where a follower serves its progress.
pub(super) const STATUS_PORT: u16 = 2382;
/// Where Kubernetes reads a container's last words. The program writes what it has done into the file that this variable names.
const REPORT: (&str, &str) = ("ALTHING_REPORT", "/dev/termination-log");
/// Where the program notes how far it is, so that it goes on there after a crash.
const STATE: (&str, &str) = ("XDG_STATE_HOME", "/state");
/// Names the writer of backups, whose retention deletes only its own.
const WRITER: &str = "ALTHING_BACKUP_WRITER";
/// Says that the operator has compared the specs of a move's clusters. An older image would exit at the flag.
const SAME_SETTINGS: &str = "ALTHING_SAME_SETTINGS";
pub(crate) const CERTIFICATES: &str = "/etc/althing-tls";
const KEY: &str = "/etc/althing-backup";
const S3_AUTHORITIES: &str = "/etc/althing-s3";
const VOLUME: &str = "/backups";
/// The entry of a Secret that encrypts backups.
const ENTRY: &str = "key";
/// Files with keys are for the process alone: for root, and for the group that its volumes belong to.
const KEY_MODE: i32 = 0o440;

/// How often a backup or restore is tried again before it has failed. Kubernetes waits between tries: a few minutes in all.
const TRIES: i32 = 4;
/// Hours after which a schedule's follower saves all keys by itself, as any other does each day: a year. Its schedule does it in time.
const FULL_HOURS: u32 = 8760;
/// Seconds after which a backup or restore has failed. It would take terabytes to need a day.
const DEADLINE: i64 = 86_400;
/// Seconds that a follower gets after SIGTERM. It ends within eight.
const LAST_SAVE_SECONDS: i64 = 10;
/// The annotation that tells the cluster autoscaler whether it may move a pod. Only a continuous backup goes on where it stopped.
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Linux allows 128 KiB for one argument, and a member's URL has up to 175 bytes.
const MEMBERS_PER_FLAG: usize = 256;
/// The label of the pods to which Azure's webhook gives a token.
const AZURE_IDENTITY: (&str, &str) = ("azure.workload.identity/use", "true");

/// What a Job does besides what the planner knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Details {
    /// Where the backups are.
    pub(crate) storage: BackupStorage,
    /// The Secret with a user of the keyspace.
    pub(crate) user_secret: Option<String>,
    /// What is kept in the storage afterwards.
    pub(crate) keep: Option<BackupRetention>,
    /// Whose backups it saves, and may delete.
    pub(crate) writer: Option<String>,
    /// Whether a schedule takes the full backups beside it.
    pub(crate) is_scheduled: bool,
    /// Flags that say what to restore.
    pub(crate) point: Vec<String>,
    /// Whether a restore saves and replaces a keyspace that serves.
    pub(crate) replaces: bool,
    pub(crate) all_keyspaces: bool,
    /// Whether a restore names no keyspace. The program then takes all that the storage has, and refuses flags that would take a part.
    pub(crate) is_unnamed: bool,
    pub(crate) pod_template: JobPodTemplate,
}

impl Details {
    /// What the template changes of the pod's spec, or why it is refused.
    pub(super) fn overlay(&self, settings: &Settings) -> Result<PodSpec, String> {
        if self.pod_template.is_privileged() && !settings.allow_pod_spec {
            return Err(
                "the operator's settings do not allow spec, env and serviceAccountName in a podTemplate; leave them \
                        out, or ask the operator's administrator for allowPodSpec"
                    .to_owned(),
            );
        }
        self.pod_template.overlay()
    }
}

/// Builds the Job, unless its pod template is refused.
pub(super) fn job(
    name: String,
    owner: OwnerReference,
    wanted: &Wanted,
    details: &Details,
    cluster: &RaftCluster,
    settings: &Settings,
) -> Result<Job, String> {
    let has_tls = cluster.spec.tls.mode != TlsMode::Disabled;
    let command = JobCommand {
        work: wanted.work,
        arguments: arguments(wanted, details, cluster),
        variables: transfer_variables(details),
        volumes: volumes(wanted, &details.storage, has_tls),
    };
    if wanted.work == Work::Follow {
        return job_of(name, owner, command, &evictable(details), cluster, settings);
    }
    job_of(name, owner, command, details, cluster, settings)
}

/// Builds the Job of a cluster's agent. `flags` say who the cluster is.
pub(super) fn agent_job(
    owner: OwnerReference,
    flags: Vec<String>,
    details: &Details,
    cluster: &RaftCluster,
    settings: &Settings,
) -> Result<Job, String> {
    let (name, has_tls) = (cluster.name_any(), cluster.spec.tls.mode != TlsMode::Disabled);
    let mut arguments = vec!["agent".to_owned(), place(&details.storage), endpoint_flag(cluster)];
    arguments.extend(admin_flags("", cluster));
    arguments.push(format!("--status-port={STATUS_PORT}"));
    arguments.extend(secret_flags(details, cluster));
    arguments.extend(flags);
    let loads = Wanted {
        work: Work::Restore,
        cluster: name.clone(),
        keyspace: names::DEFAULT_KEYSPACE.to_owned(),
        saved_keyspace: None,
    };
    let command = JobCommand {
        work: Work::Follow,
        arguments,
        variables: transfer_variables(details),
        volumes: volumes(&loads, &details.storage, has_tls),
    };
    job_of(
        names::agent_job(&name),
        owner,
        command,
        &evictable(details),
        cluster,
        settings,
    )
}

/// For a program that never ends: it would keep its node for good.
fn evictable(details: &Details) -> Details {
    let mut details = details.clone();
    let annotations = &mut details.pod_template.annotations;
    annotations
        .entry(SAFE_TO_EVICT.to_owned())
        .or_insert_with(|| "true".to_owned());
    details
}

/// The flags that name the files of the certificate, and of the key of the backups.
fn secret_flags(details: &Details, cluster: &RaftCluster) -> Vec<String> {
    let mut flags = Vec::new();
    if cluster.spec.tls.mode != TlsMode::Disabled {
        let host = names::client_host(&cluster.name_any(), &namespace_of(cluster));
        flags.extend(certificate_flags("", CERTIFICATES, &host));
    }
    if details.storage.key_secret_name.is_some() {
        flags.push(format!("--key-file={KEY}/{ENTRY}"));
    }
    flags
}

/// What a Job runs.
pub(crate) struct JobCommand {
    /// Decides how often it is tried, and for how long.
    pub(crate) work: Work,
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: Vec<EnvVar>,
    /// Each with its place in the container.
    pub(crate) volumes: Vec<(Volume, &'static str)>,
}

/// As [`job`], for any command of the CLI.
pub(crate) fn job_of(
    name: String,
    owner: OwnerReference,
    command: JobCommand,
    details: &Details,
    cluster: &RaftCluster,
    settings: &Settings,
) -> Result<Job, String> {
    let (labels, volumes) = (names::backup_labels(&cluster.name_any()), command.volumes);
    let mounts = volumes.iter().map(|(volume, path)| VolumeMount {
        name: volume.name.clone(),
        mount_path: (*path).to_owned(),
        read_only: volume.secret.is_some().then_some(true),
        ..VolumeMount::default()
    });
    let container = Container {
        name: CONTAINER.into(),
        image: Some(settings.cli_image.clone()),
        image_pull_policy: Some(build::pull_policy(settings.node_image_pull_policy).into()),
        args: Some(command.arguments),
        env: Some(command.variables),
        env_from: details.storage.azure.as_ref().and_then(azure_secret),
        security_context: Some(build::restricted()),
        termination_message_policy: Some("FallbackToLogsOnError".into()),
        volume_mounts: Some(mounts.collect()),
        ..Container::default()
    };
    let follows = match command.work {
        Work::Follow => true,
        Work::Backup | Work::Restore | Work::RestoreTest => false,
    };
    let tolerations = &cluster.spec.pod_template.tolerations;
    let own_secrets: &[String] = match &cluster.spec.image {
        Some(image) => &image.pull_secrets,
        None => &[],
    };
    let mut pod = PodSpec {
        service_account_name: Some(cluster.name_any()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        // A program that goes on where it stopped is started again in its pod, which has its notes. Pods of others stay, with
        // their last words.
        restart_policy: Some(
            match command.work {
                Work::Backup => "Never",
                Work::Follow | Work::Restore | Work::RestoreTest => "OnFailure",
            }
            .into(),
        ),
        // Only a follower has something to finish. What others have not done is done by the next one.
        termination_grace_period_seconds: Some(if follows { LAST_SAVE_SECONDS } else { 1 }),
        security_context: Some(build::security_context(settings.member_user)),
        image_pull_secrets: build::pull_secrets(own_secrets, &settings.node_image_pull_secrets),
        containers: vec![container],
        volumes: Some(volumes.into_iter().map(|(volume, _)| volume).collect()),
        tolerations: (!tolerations.is_empty()).then(|| tolerations.clone()),
        ..PodSpec::default()
    };
    let overlay = details.overlay(settings)?;
    // A merged variable could have both a value and a source.
    let is_given = |own: &EnvVar| {
        overlay.containers[0]
            .env
            .iter()
            .flatten()
            .any(|given| given.name == own.name)
    };
    pod.containers[0]
        .env
        .get_or_insert_default()
        .retain(|own| !is_given(own));
    pod.merge_from(overlay);
    pod.containers[0].resources.get_or_insert_with(resources);
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: cluster.namespace(),
        labels: Some(labels.clone()),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    };
    let template = &details.pod_template;
    let stay = [(SAFE_TO_EVICT.to_owned(), "false".to_owned())];
    let azure = details.storage.azure.iter().filter(|azure| azure.secret_name.is_none());
    let identity = azure.map(|_| (AZURE_IDENTITY.0.to_owned(), AZURE_IDENTITY.1.to_owned()));
    let mut pod_metadata = ObjectMeta {
        labels: Some(identity.chain(template.labels.clone()).chain(labels).collect()),
        annotations: Some(stay.into_iter().chain(template.annotations.clone()).collect()),
        ..ObjectMeta::default()
    };
    if let Ok(valid) = ValidatedCluster::try_from(cluster) {
        build::inherit(&valid, &mut metadata);
        build::inherit(&valid, &mut pod_metadata);
    }
    Ok(Job {
        metadata,
        spec: Some(JobSpec {
            backoff_limit: Some(match command.work {
                Work::Backup | Work::Restore | Work::RestoreTest => TRIES,
                // Its storage may be away for days.
                Work::Follow => i32::MAX,
            }),
            active_deadline_seconds: (!follows).then_some(DEADLINE),
            template: PodTemplateSpec {
                metadata: Some(pod_metadata),
                spec: Some(pod),
            },
            ..JobSpec::default()
        }),
        ..Job::default()
    })
}

fn endpoint_flag(cluster: &RaftCluster) -> String {
    let scheme = if cluster.spec.tls.mode == TlsMode::Disabled {
        "http"
    } else {
        "https"
    };
    let host = names::client_host(&cluster.name_any(), &namespace_of(cluster));
    format!("--endpoint={scheme}://{host}:{}", names::CLIENT_PORT)
}

/// What the program is told.
fn arguments(wanted: &Wanted, details: &Details, cluster: &RaftCluster) -> Vec<String> {
    let place = place(&details.storage);
    let mut arguments = vec![if wanted.work.loads() { "restore" } else { "backup" }.to_owned(), place];
    if !wanted.work.loads() || details.replaces {
        arguments.push(endpoint_flag(cluster));
    }
    arguments.extend(admin_flags("", cluster));
    match (details.is_unnamed, details.all_keyspaces) {
        (true, _) => {}
        (false, true) => arguments.push("--all-keyspaces".to_owned()),
        (false, false) => arguments.push(format!("--keyspace={}", wanted.keyspace)),
    }
    match wanted.work {
        Work::Follow => {
            arguments.push("--follow".to_owned());
            arguments.extend(details.is_scheduled.then(|| format!("--full-every={FULL_HOURS}")));
            arguments.push(format!("--status-port={STATUS_PORT}"));
        }
        Work::Backup | Work::Restore | Work::RestoreTest => {}
    }
    arguments.extend(secret_flags(details, cluster));
    if let Some(keep) = &details.keep {
        arguments.push(format!("--keep={}", keep.backups));
        arguments.extend(keep.days.map(|days| format!("--keep-days={days}")));
    }
    arguments.extend(details.point.iter().cloned());
    arguments
}

/// The flags with the admin ports of a cluster. Their names begin with `side`.
pub(crate) fn admin_flags(side: &str, cluster: &RaftCluster) -> Vec<String> {
    let (name, scheme) = (
        cluster.name_any(),
        if cluster.spec.tls.mode == TlsMode::Disabled {
            "http"
        } else {
            "https"
        },
    );
    let peers = names::client_host(&names::peer_service(&name), &namespace_of(cluster));
    let declared = 0..u32::try_from(cluster.spec.members).unwrap_or_default();
    let members = Vec::from_iter(declared.map(|ordinal| {
        format!(
            "{scheme}://{}.{peers}:{}",
            names::member(&name, ordinal),
            names::ADMIN_PORT
        )
    }));
    members
        .chunks(MEMBERS_PER_FLAG)
        .map(|some| format!("--{side}admin={}", some.join(",")))
        .collect()
}

/// The flags for an [`operator_certificate`] in a directory. `host` is the only name that the certificates of all members have,
/// whatever CA has signed them.
pub(crate) fn certificate_flags(side: &str, directory: &str, host: &str) -> [String; 4] {
    [
        format!("--{side}cacert={directory}/{}", names::ENTRY_AUTHORITIES),
        format!("--{side}cert={directory}/{}", names::ENTRY_CERTIFICATE),
        format!("--{side}key={directory}/{}", names::ENTRY_KEY),
        format!("--{side}server-name={host}"),
    ]
}

/// The storage as the program names it.
fn place(storage: &BackupStorage) -> String {
    let (root, folder) = match storage {
        BackupStorage { s3: Some(s3), .. } => (format!("s3://{}", s3.bucket), s3.folder.as_ref()),
        BackupStorage { gcs: Some(gcs), .. } => (format!("gs://{}", gcs.bucket), gcs.folder.as_ref()),
        BackupStorage { azure: Some(azure), .. } => (format!("az://{}", azure.container), azure.folder.as_ref()),
        BackupStorage { volume, .. } => (
            VOLUME.to_owned(),
            volume.as_ref().and_then(|volume| volume.folder.as_ref()),
        ),
    };
    match folder {
        Some(folder) => format!("{root}/{folder}"),
        None => root,
    }
}

/// The variables of a migration's Job.
pub(crate) fn variables(details: &Details) -> Vec<EnvVar> {
    [transfer_variables(details), vec![plain(SAME_SETTINGS, "true")]].concat()
}

fn transfer_variables(details: &Details) -> Vec<EnvVar> {
    let mut variables = vec![plain(REPORT.0, REPORT.1), plain(STATE.0, STATE.1)];
    variables.extend(details.storage.s3.iter().flat_map(of_s3));
    variables.extend(details.storage.azure.iter().flat_map(of_azure));
    if let Some(secret) = details.storage.gcs.as_ref().and_then(|gcs| gcs.secret_name.as_ref()) {
        let entry = "GOOGLE_SERVICE_ACCOUNT_KEY";
        variables.push(secret_variable(entry, secret, entry, false));
    }
    variables.extend(
        details
            .user_secret
            .iter()
            .flat_map(|secret| login_variables("ETCDCTL_USER", secret)),
    );
    variables.extend(details.writer.iter().map(|writer| plain(WRITER, writer)));
    variables
}

/// Gives a variable the `NAME:PASSWORD` of a Secret. Kubernetes inserts the two.
pub(crate) fn login_variables(name: &str, secret: &str) -> [EnvVar; 3] {
    [
        secret_variable("USERNAME", secret, "username", false),
        secret_variable("PASSWORD", secret, "password", false),
        plain(name, "$(USERNAME):$(PASSWORD)"),
    ]
}

fn plain(name: &str, value: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    }
}

/// The variables that Amazon's own tools read too.
fn of_s3(s3: &S3Storage) -> Vec<EnvVar> {
    let mut variables = Vec::new();
    variables.extend(s3.region.iter().map(|region| plain("AWS_REGION", region)));
    if let Some(endpoint) = &s3.endpoint {
        variables.push(plain("AWS_ENDPOINT_URL", endpoint));
        if endpoint.starts_with("http://") {
            variables.push(plain("AWS_ALLOW_HTTP", "true"));
        }
    }
    if s3.virtual_hosted_style == Some(true) {
        variables.push(plain("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"));
    }
    if s3.ca_secret_name.is_some() {
        let file = format!("{S3_AUTHORITIES}/{}", names::ENTRY_AUTHORITIES);
        variables.push(plain("AWS_CA_BUNDLE", &file));
    }
    if let Some(secret) = &s3.secret_name {
        let entries = [
            ("AWS_ACCESS_KEY_ID", false),
            ("AWS_SECRET_ACCESS_KEY", false),
            ("AWS_SESSION_TOKEN", true),
        ];
        variables.extend(entries.map(|(name, optional)| secret_variable(name, secret, name, optional)));
    }
    variables
}

fn of_azure(azure: &AzureStorage) -> Vec<EnvVar> {
    let mut variables = vec![plain("AZURE_STORAGE_ACCOUNT_NAME", &azure.account)];
    if let Some(endpoint) = &azure.endpoint {
        variables.push(plain("AZURE_STORAGE_ENDPOINT", endpoint));
        if endpoint.starts_with("http://") {
            variables.push(plain("AZURE_ALLOW_HTTP", "true"));
        }
    }
    variables
}

/// The whole Secret, because either of two entries will do: with optional entries, a missing Secret would go unnoticed.
fn azure_secret(azure: &AzureStorage) -> Option<Vec<EnvFromSource>> {
    let secret = SecretEnvSource {
        name: azure.secret_name.clone()?,
        optional: None,
    };
    Some(vec![EnvFromSource {
        secret_ref: Some(secret),
        ..EnvFromSource::default()
    }])
}

fn secret_variable(name: &str, secret: &str, entry: &str, optional: bool) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            secret_key_ref: Some(SecretKeySelector {
                key: entry.to_owned(),
                name: secret.to_owned(),
                optional: optional.then_some(true),
            }),
            ..EnvVarSource::default()
        }),
    }
}

/// Entries of a Secret, each with the name of its file.
pub(crate) fn secret_volume(name: &str, secret: String, items: Vec<(String, &str)>) -> Volume {
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret),
            items: Some(items.into_iter().map(item).collect()),
            default_mode: Some(KEY_MODE),
            optional: None,
        }),
        ..Volume::default()
    }
}

/// The certificate of the operator, which a cluster's members know whatever signs their own.
pub(crate) fn operator_certificate(name: &str, cluster: &str) -> Volume {
    let [certificate, key] = names::certificate_entries(OPERATOR);
    let items = vec![
        (names::ENTRY_AUTHORITIES.to_owned(), names::ENTRY_AUTHORITIES),
        (certificate, names::ENTRY_CERTIFICATE),
        (key, names::ENTRY_KEY),
    ];
    secret_volume(name, names::members_secret(cluster), items)
}

/// The volumes, each with its place in the container.
fn volumes(wanted: &Wanted, storage: &BackupStorage, has_tls: bool) -> Vec<(Volume, &'static str)> {
    let certificates = has_tls.then(|| (operator_certificate("certificates", &wanted.cluster), CERTIFICATES));
    let key = storage.key_secret_name.as_ref().map(|name| {
        let volume = secret_volume("key", name.clone(), vec![(ENTRY.to_owned(), ENTRY)]);
        (volume, KEY)
    });
    let authorities = storage.s3.as_ref().and_then(|s3| s3.ca_secret_name.as_ref());
    let authorities = authorities.map(|name| {
        let items = vec![(names::ENTRY_AUTHORITIES.to_owned(), names::ENTRY_AUTHORITIES)];
        (secret_volume("s3-authorities", name.clone(), items), S3_AUTHORITIES)
    });
    let claim = storage.volume.as_ref().map(|volume| {
        let claim = PersistentVolumeClaimVolumeSource {
            claim_name: volume.claim_name.clone(),
            ..PersistentVolumeClaimVolumeSource::default()
        };
        let volume = Volume {
            name: "backups".into(),
            persistent_volume_claim: Some(claim),
            ..Volume::default()
        };
        (volume, VOLUME)
    });
    let notes = Volume {
        name: "state".into(),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    };
    let others = certificates.into_iter().chain(key).chain(authorities).chain(claim);
    others.chain([(notes, STATE.1)]).collect()
}

fn item((key, path): (String, &str)) -> KeyToPath {
    KeyToPath {
        key,
        path: path.to_owned(),
        ..KeyToPath::default()
    }
}

/// A few objects of a backup are in memory at a time.
fn resources() -> ResourceRequirements {
    let requests = [("cpu", "100m"), ("memory", "128Mi")];
    let requests = requests.map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())));
    ResourceRequirements {
        requests: Some(requests.into()),
        ..ResourceRequirements::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::raw;
    use clap::Parser;
    use serde_json::{Value, json};

    fn built(work: Work, storage: Value, tls: &str) -> Job {
        let cluster = raw(json!({"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}, "tls": {"mode": tls}}));
        let wanted = Wanted {
            work,
            cluster: "orders".into(),
            keyspace: "default".into(),
            saved_keyspace: None,
        };
        let details = Details {
            storage: serde_json::from_value(storage).expect("a storage"),
            user_secret: Some("root-user".into()),
            keep: Some(BackupRetention::default()),
            writer: Some("schedule/shop/daily".into()),
            is_scheduled: false,
            point: vec![],
            replaces: false,
            all_keyspaces: false,
            is_unnamed: false,
            pod_template: JobPodTemplate::default(),
        };
        let owner = OwnerReference::default();
        let settings = Settings::parse_from(["althing-operator"]);
        job("daily-backup".into(), owner, &wanted, &details, &cluster, &settings).expect("a Job")
    }

    fn container(job: &Job) -> Container {
        let pod = job.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
        pod.expect("a pod").containers[0].clone()
    }

    #[test]
    fn secrets_reach_the_program_by_files_and_variables_and_never_by_flags() {
        let storage = json!({"keySecretName": "backup-key", "s3": {
            "bucket": "backups", "folder": "shop", "endpoint": "http://minio:9000", "secretName": "s3-keys"
        }});
        let job = built(Work::Backup, storage, "Auto");
        let container = container(&job);
        assert_eq!(
            container.args.expect("flags"),
            [
                "backup",
                "s3://backups/shop",
                "--endpoint=https://orders.shop.svc:2379",
                "--admin=https://orders-0.orders-peers.shop.svc:2381,https://orders-1.orders-peers.shop.svc:2381,https://orders-2.orders-peers.shop.svc:2381",
                "--keyspace=default",
                "--cacert=/etc/althing-tls/ca.crt",
                "--cert=/etc/althing-tls/tls.crt",
                "--key=/etc/althing-tls/tls.key",
                "--server-name=orders.shop.svc",
                "--key-file=/etc/althing-backup/key",
                "--keep=7",
            ]
        );
        let variables = container.env.expect("variables");
        let from_secret = |variable: &EnvVar| {
            let source = variable
                .value_from
                .as_ref()
                .and_then(|source| source.secret_key_ref.as_ref());
            let source = source.map(|source| format!("{}/{}", source.name, source.key));
            let value = variable.value.clone().or(source).unwrap_or_default();
            format!("{}={value}", variable.name)
        };
        assert_eq!(
            variables.iter().map(from_secret).collect::<Vec<_>>(),
            [
                "ALTHING_REPORT=/dev/termination-log",
                "XDG_STATE_HOME=/state",
                "AWS_ENDPOINT_URL=http://minio:9000",
                "AWS_ALLOW_HTTP=true",
                "AWS_ACCESS_KEY_ID=s3-keys/AWS_ACCESS_KEY_ID",
                "AWS_SECRET_ACCESS_KEY=s3-keys/AWS_SECRET_ACCESS_KEY",
                "AWS_SESSION_TOKEN=s3-keys/AWS_SESSION_TOKEN",
                "USERNAME=root-user/username",
                "PASSWORD=root-user/password",
                "ETCDCTL_USER=$(USERNAME):$(PASSWORD)",
                "ALTHING_BACKUP_WRITER=schedule/shop/daily",
            ]
        );
    }

    #[test]
    fn a_migration_is_told_that_the_settings_are_compared() {
        assert!(variables(&Details::default()).contains(&plain("ALTHING_SAME_SETTINGS", "true")));
    }

    #[test]
    fn the_program_finds_the_private_authority_of_an_s3_server() {
        let storage = json!({"s3": {"bucket": "backups", "caSecretName": "minio-ca"}});
        let job = built(Work::Backup, storage, "Disabled");
        let pod = json!(job)["spec"]["template"]["spec"].clone();
        let secret = &pod["volumes"][0]["secret"];
        assert_eq!(secret["secretName"], "minio-ca");
        assert_eq!(secret["items"], json!([{"key": "ca.crt", "path": "ca.crt"}]));
        assert_eq!(pod["containers"][0]["volumeMounts"][0]["mountPath"], "/etc/althing-s3");
        let variables = container(&job).env.expect("variables");
        assert!(variables.contains(&plain("AWS_CA_BUNDLE", "/etc/althing-s3/ca.crt")));
    }

    #[test]
    fn a_restore_reaches_the_admin_port_of_every_member_and_goes_on_after_a_crash() {
        let job = built(Work::Restore, json!({"volume": {"claimName": "backups"}}), "Disabled");
        let members =
            ["orders-0", "orders-1", "orders-2"].map(|name| format!("http://{name}.orders-peers.shop.svc:2381"));
        let members = format!("--admin={}", members.join(","));
        let container = container(&job);
        let flags = container.args.expect("flags");
        assert_eq!(flags[..3], ["restore", "/backups", members.as_str()]);
        let mounts = container.volume_mounts.expect("mounts");
        let paths: Vec<&str> = mounts.iter().map(|mount| mount.mount_path.as_str()).collect();
        assert_eq!(paths, ["/backups", "/state"]);
        let template = job.spec.expect("a spec").template;
        let restarts = template.spec.and_then(|pod| pod.restart_policy);
        assert_eq!(restarts.as_deref(), Some("OnFailure"));
        let labels = template.metadata.and_then(|metadata| metadata.labels);
        let component = labels.and_then(|labels| labels.get("app.kubernetes.io/component").cloned());
        assert_eq!(component.as_deref(), Some("backup"), "members do not have this label");
    }

    #[test]
    fn a_follower_without_a_schedule_takes_its_own_full_backups_and_calls_its_bucket_as_declared() {
        let storage = json!({"s3": {"bucket": "backups", "virtualHostedStyle": true}});
        let container = container(&built(Work::Follow, storage, "Auto"));
        let flags = container.args.expect("flags");
        assert!(!flags.iter().any(|flag| flag.starts_with("--full-every")), "{flags:?}");
        let style = plain("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true");
        assert!(container.env.expect("variables").contains(&style));
    }

    #[test]
    fn without_allow_pod_spec_a_template_chooses_no_identity_secret_or_container() {
        let settings = Settings::parse_from(["althing-operator", "--allow-pod-spec=false"]);
        for (template, allowed) in [
            (json!({"nodeSelector": {"pool": "jobs"}}), true),
            (json!({"serviceAccountName": "backups"}), false),
            (json!({"env": [{"name": "A", "value": "b"}]}), false),
            (json!({"spec": {}}), false),
        ] {
            let details = Details {
                pod_template: serde_json::from_value(template.clone()).expect("a template"),
                ..Details::default()
            };
            assert_eq!(details.overlay(&settings).is_ok(), allowed, "{template}");
        }
    }

    #[test]
    fn a_job_for_azure_asks_for_a_workload_identity_unless_it_has_a_secret() {
        for (secret, asks) in [(json!(null), true), (json!("azure"), false)] {
            let storage = json!({"azure": {"account": "shop", "container": "backups", "secretName": secret}});
            let pod = built(Work::Backup, storage, "Auto")
                .spec
                .and_then(|spec| spec.template.metadata);
            assert_eq!(
                pod.and_then(|pod| pod.labels)
                    .expect("labels")
                    .contains_key(AZURE_IDENTITY.0),
                asks
            );
        }
    }

    #[test]
    fn the_arguments_for_a_thousand_members_with_the_longest_names_fit_linux() {
        let mut cluster = raw(json!({"members": 1000, "version": "0.1.0", "storage": {"size": "1Gi"}}));
        cluster.metadata.namespace = Some("n".repeat(63));
        let wanted = Wanted {
            work: Work::Restore,
            cluster: "c".repeat(names::MAX_NAME_LENGTH),
            keyspace: "default".into(),
            saved_keyspace: None,
        };
        let arguments = arguments(&wanted, &Details::default(), &cluster);
        assert!(arguments.iter().all(|argument| argument.len() < 128 << 10));
        assert_eq!(arguments.concat().matches(":2381").count(), 1000);
    }

    #[test]
    fn the_autoscaler_may_evict_a_continuous_backup_but_no_other_endless_job() {
        let cluster = raw(json!({"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}}));
        let migrate = JobCommand {
            work: Work::Follow,
            arguments: vec!["migrate".to_owned()],
            variables: Vec::new(),
            volumes: Vec::new(),
        };
        let (owner, settings) = (OwnerReference::default(), Settings::parse_from(["althing-operator"]));
        let migration = job_of("blue".into(), owner, migrate, &Details::default(), &cluster, &settings);
        let follower = built(Work::Follow, json!({"s3": {"bucket": "backups"}}), "Disabled");
        for (job, is_safe) in [(migration.expect("a Job"), "false"), (follower, "true")] {
            assert_eq!(
                json!(job)["spec"]["template"]["metadata"]["annotations"][SAFE_TO_EVICT],
                is_safe
            );
        }
    }

    #[test]
    fn a_follower_goes_on_for_as_long_as_its_storage_is_away() {
        let job = built(Work::Follow, json!({"s3": {"bucket": "backups"}}), "Disabled");
        let spec = job.spec.expect("a spec");
        let pod = spec.template.spec.expect("a pod");
        assert_eq!(
            (spec.active_deadline_seconds, pod.restart_policy.as_deref()),
            (None, Some("OnFailure"))
        );
        assert_eq!(pod.termination_grace_period_seconds, Some(10), "for its last changes");
    }
}
