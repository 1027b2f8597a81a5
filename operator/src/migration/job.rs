//! Builds the Job that runs `althing migrate`. Pure.

use althing_crds::names::digest;
use althing_crds::{EtcdMigrationSource, KeyspaceMigration, RaftCluster, TlsMode, names};
use althing_plan::backup::run::Work;
use k8s_openapi::api::batch::v1::Job;
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::backup::job::{
    CERTIFICATES, Details, JobCommand, admin_flags, certificate_flags, job_of, login_variables, operator_certificate,
    secret_volume, variables,
};
use crate::cluster::apply::namespace_of;
use crate::settings::Settings;

/// The annotation with the id of its order.
pub(super) const ANNOTATION_ORDER: &str = "althing.dev/order";
/// The annotation with a digest of all that replaces the Job when it changes.
pub(super) const ANNOTATION_INPUTS: &str = "althing.dev/inputs";
const SOURCE_CERTIFICATES: &str = "/etc/althing-source";
const SOURCE_CA: &str = "/etc/althing-source-ca";
/// For how long an etcd is watched after the switch.
pub(super) const WATCH_SECONDS: i64 = 3_600;
/// For undoing a switch that has begun.
const GRACE_SECONDS: i64 = 25;

pub(super) fn name(raw: &KeyspaceMigration) -> String {
    format!("{}-migrate", raw.name_any())
}

/// What the orders of all objects of its name begin with.
pub(super) fn order_prefix(raw: &KeyspaceMigration) -> String {
    format!("migration:{}:", raw.name_any())
}

pub(super) fn order(raw: &KeyspaceMigration) -> String {
    order_prefix(raw) + &raw.uid().unwrap_or_default()
}

/// Returns the URL of its clients' port.
fn add_cluster(command: &mut JobCommand, side: &str, directory: &'static str, cluster: &RaftCluster) -> String {
    let host = names::client_host(&cluster.name_any(), &namespace_of(cluster));
    command.arguments.extend(admin_flags(side, cluster));
    if cluster.spec.tls.mode == TlsMode::Disabled {
        return format!("http://{host}:{}", names::CLIENT_PORT);
    }
    command.arguments.extend(certificate_flags(side, directory, &host));
    command.volumes.push((
        operator_certificate(&format!("{side}certificates"), &cluster.name_any()),
        directory,
    ));
    format!("https://{host}:{}", names::CLIENT_PORT)
}

fn add_etcd(command: &mut JobCommand, etcd: &EtcdMigrationSource) {
    command.arguments.extend([
        format!("--from={}", etcd.endpoints.join(",")),
        format!("--watch-source={WATCH_SECONDS}"),
    ]);
    // Kubernetes would insert variables.
    command.arguments.extend(
        etcd.prefix
            .iter()
            .map(|prefix| format!("--prefix={}", prefix.replace('$', "$$"))),
    );
    let flags = [
        (etcd.is_fenced(), "--fence"),
        (etcd.owns_prefix && etcd.prefix.is_some(), "--owns-prefix"),
        (etcd.no_login_needed, "--no-login-needed"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set);
    command.arguments.extend(flags.map(|(_, flag)| flag.to_owned()));
    command.variables.extend(
        etcd.user_secret_name
            .iter()
            .flat_map(|secret| login_variables("ALTHING_FROM_USER", secret)),
    );
    let mut mount = |volume: &str, directory: &'static str, secret: &Option<String>, files: &[(&str, &str)]| {
        let Some(secret) = secret else { return };
        let items = files.iter().map(|(_, file)| ((*file).to_owned(), *file));
        command
            .volumes
            .push((secret_volume(volume, secret.clone(), items.collect()), directory));
        command.arguments.extend(
            files
                .iter()
                .map(|(flag, file)| format!("--from-{flag}={directory}/{file}")),
        );
    };
    mount(
        "from-ca",
        SOURCE_CA,
        &etcd.ca_secret_name,
        &[("cacert", names::ENTRY_AUTHORITIES)],
    );
    mount(
        "from-certificates",
        SOURCE_CERTIFICATES,
        &etcd.certificate_secret_name,
        &[("cert", names::ENTRY_CERTIFICATE), ("key", names::ENTRY_KEY)],
    );
}

/// The Job that copies, or for a deleted migration the one that cancels. `quota` is that of the layout.
pub(super) fn build(
    raw: &KeyspaceMigration,
    keyspace: &str,
    quota: Option<&String>,
    source: Option<&RaftCluster>,
    target: &RaftCluster,
    settings: &Settings,
) -> Result<Job, String> {
    let cancels = raw.metadata.deletion_timestamp.is_some();
    let mut details = Details {
        pod_template: raw.spec.pod_template.clone().unwrap_or_default(),
        ..Details::default()
    };
    let mut command = JobCommand {
        work: Work::Follow,
        arguments: vec![
            "migrate".to_owned(),
            if cancels { "--cancel" } else { "--manual" }.to_owned(),
            format!("--keyspace={keyspace}"),
            format!("--order={}", order(raw)),
            format!("--target-name={}", target.name_any()),
        ],
        variables: variables(&details),
        volumes: Vec::new(),
    };
    add_cluster(&mut command, "", CERTIFICATES, target);
    if let Some(etcd) = &raw.spec.from_etcd {
        add_etcd(&mut command, etcd);
    } else {
        let source = source.ok_or("the source was deleted during the switch, so only a person can decide it: see docs/operate/move-tenants.md")?;
        let url = add_cluster(&mut command, "from-", SOURCE_CERTIFICATES, source);
        command.arguments.push(format!("--from={url}"));
        details
            .pod_template
            .labels
            .insert(names::LABEL_MIGRATION_FROM.to_owned(), source.name_any());
    }
    // The planner withholds the switch until the clients are stopped, so saying that does not begin the copy anew.
    let etcd = raw.spec.from_etcd.clone().map(|etcd| EtcdMigrationSource {
        clients_stopped: false,
        ..etcd
    });
    let inputs = digest(&json!([command.arguments, etcd, raw.spec.pod_template, etcd.as_ref().and(quota)]).to_string());
    if etcd.is_some_and(|etcd| !etcd.is_fenced()) {
        command.arguments.push("--clients-stopped".to_owned());
    }
    // A deletion in the foreground would take the Job away at once.
    let owner = if cancels {
        target.owner_ref(&())
    } else {
        raw.owner_ref(&())
    };
    let mut job = job_of(
        name(raw),
        owner.unwrap_or_default(),
        command,
        &details,
        target,
        settings,
    )?;
    job.annotations_mut().extend([
        (ANNOTATION_ORDER.to_owned(), order(raw)),
        (ANNOTATION_INPUTS.to_owned(), inputs),
    ]);
    if let Some(pod) = job.spec.as_mut().and_then(|spec| spec.template.spec.as_mut()) {
        pod.termination_grace_period_seconds = Some(GRACE_SECONDS);
    }
    Ok(job)
}
