//! `althing why` for one tenant: its access, space, backups, restores and migration. What fails comes last.

use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{KeyspaceMigration, RaftBackupSchedule, RaftCluster, RaftRestore, ShardLayout, ShardLayoutStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::objects::outdated;
use super::shards::{size, suggested_splits};

/// How long a due backup is taken to be on its way: the status lags, and a full backup takes its time.
const OVERDUE_SECONDS: i64 = 1_800;

/// The other objects of a namespace that concern tenants. Local clusters have none.
#[derive(Default)]
pub(crate) struct TenantOrders {
    pub(crate) schedules: Vec<RaftBackupSchedule>,
    pub(crate) restores: Vec<RaftRestore>,
    pub(crate) migrations: Vec<KeyspaceMigration>,
}

/// A sentence about one of these objects.
struct OrderLine {
    text: String,
    fails: bool,
}

fn find<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

fn degraded(conditions: &[Condition]) -> Option<&Condition> {
    find(conditions, "Degraded").filter(|condition| condition.status == "True")
}

fn order_line(kind: &str, name: &str, conditions: Option<&Vec<Condition>>) -> OrderLine {
    let conditions = conditions.map(Vec::as_slice).unwrap_or_default();
    let trouble = degraded(conditions);
    let text = match (trouble, find(conditions, "Ready")) {
        (Some(trouble), _) => format!("{kind} {name} is degraded ({}): {}.", trouble.reason, trouble.message),
        (None, Some(ready)) => format!("{kind} {name} ({}): {}.", ready.reason, ready.message),
        (None, None) => format!("{kind} {name} has no status yet."),
    };
    OrderLine {
        text,
        fails: trouble.is_some(),
    }
}

fn schedule_line(schedule: &RaftBackupSchedule) -> OrderLine {
    let conditions = schedule.status.as_ref().map(|status| &status.conditions);
    order_line("RaftBackupSchedule", &schedule.name_any(), conditions)
}

impl TenantOrders {
    fn schedules_of<'a>(&'a self, cluster: &'a str) -> impl Iterator<Item = &'a RaftBackupSchedule> {
        self.schedules
            .iter()
            .filter(move |one| one.spec.cluster_ref.name == cluster)
    }

    /// Of the tenant's newest restore, and of its migrations.
    fn transfers(&self, layout: &ShardLayout) -> Vec<OrderLine> {
        let loads = |restore: &&RaftRestore| {
            let spec = &restore.spec;
            spec.cluster_ref.name == layout.cluster_name() && spec.target() == layout.spec.keyspace
        };
        let newest = self
            .restores
            .iter()
            .filter(loads)
            .max_by_key(|restore| restore.creation_timestamp());
        let restore = newest.map(|restore| {
            let conditions = restore.status.as_ref().map(|status| &status.conditions);
            order_line("RaftRestore", &restore.name_any(), conditions)
        });
        let own = self
            .migrations
            .iter()
            .filter(|one| one.spec.layout == layout.name_any());
        let migrations = own.map(|migration| {
            let conditions = migration.status.as_ref().map(|status| &status.conditions);
            order_line("KeyspaceMigration", &migration.name_any(), conditions)
        });
        restore.into_iter().chain(migrations).collect()
    }

    /// What fails of a cluster's schedules, and of its tenants' backups, restores and migrations.
    #[cfg(feature = "kubernetes")]
    pub(crate) fn troubles(&self, cluster: &str, layouts: &[ShardLayout], now: Timestamp) -> Vec<String> {
        let transfers = layouts.iter().flat_map(|layout| self.transfers(layout));
        let orders = self.schedules_of(cluster).map(schedule_line).chain(transfers);
        let mut lines = Vec::from_iter(orders.filter(|line| line.fails).map(|line| line.text));
        let mut unsaved = layouts.iter().filter(|layout| unsaved(layout, now).is_some());
        if let Some(first) = unsaved.next() {
            let (name, count) = (first.name_any(), 1 + unsaved.count());
            lines.push(format!(
                "{count} of its tenants are not being saved; `althing why shardlayout/{name}` explains the first."
            ));
        }
        lines
    }
}

/// Why the tenant is not being saved.
fn unsaved(layout: &ShardLayout, now: Timestamp) -> Option<String> {
    let backup = layout.status.as_ref()?.backup.as_ref()?;
    let overdue = backup
        .due_at
        .as_ref()
        .filter(|due| now.as_second() - due.0.as_second() > OVERDUE_SECONDS);
    let overdue = overdue.map(|due| format!("a backup has been due since {}", due.0));
    backup.failure.clone().or(overdue)
}

fn access(layout: &ShardLayout, status: &ShardLayoutStatus) -> String {
    let place = match &status.endpoint {
        Some(endpoint) => format!("at {endpoint}"),
        None => format!("by host names that begin with {}", layout.spec.keyspace),
    };
    let mut parts = vec![place];
    if !status.client_cas.is_empty() {
        parts.push("with certificates of its own".to_owned());
    }
    match status.admits_cluster_clients {
        Some(true) => parts.push("open to the cluster's clients".to_owned()),
        Some(false) => parts.push("closed to the cluster's clients".to_owned()),
        None if layout.spec.keyspace == DEFAULT_KEYSPACE => parts.push("for the cluster's clients".to_owned()),
        None => {}
    }
    if !status.users.is_empty() {
        parts.push(format!("users: {}", status.users.join(", ")));
    }
    let recipients = layout.spec.deliver_to.iter();
    parts.extend(recipients.map(|to| format!("for Secret {}/{}", to.namespace, to.secret_name)));
    format!("Access: {}.", parts.join("; "))
}

fn space(layout: &ShardLayout, status: &ShardLayoutStatus) -> String {
    let used = status.bytes.map_or_else(
        || "an unknown size".to_owned(),
        |bytes| format!("about {}", size(bytes)),
    );
    match &layout.spec.quota {
        Some(quota) => format!("Space: {used}, of a quota of {quota}."),
        None => format!("Space: {used}, without a quota."),
    }
}

fn backups(status: &ShardLayoutStatus) -> String {
    if status.standby_lag_seconds.is_some() {
        return "Backups: its home makes them.".to_owned();
    }
    let Some(backup) = &status.backup else {
        return "Backups: it has none.".to_owned();
    };
    let Some(window) = &backup.restorable else {
        return "Backups: no schedule has saved it.".to_owned();
    };
    let from = window.from.as_ref().map(|from| format!(" from {}", from.0));
    let saver = backup
        .cluster
        .as_ref()
        .map(|cluster| format!(", saved by RaftCluster {cluster}"));
    format!(
        "Backups: restorable{} until {}{}.",
        from.unwrap_or_default(),
        window.until.0,
        saver.unwrap_or_default()
    )
}

/// What clients must know of a cluster's certificates, such as a time by which to restart.
pub(crate) fn certificate_notice(cluster: &RaftCluster) -> Option<String> {
    let condition = find(&cluster.status.as_ref()?.conditions, "CertificatesValid")?;
    let Condition { reason, message, .. } = condition;
    (*reason != althing_plan::Reason::Valid).then(|| format!("Certificates ({reason}): {message}."))
}

/// The facts, then the condition `Ready`, then all that fails.
pub(crate) fn why(cluster: &RaftCluster, layout: &ShardLayout, orders: &TenantOrders, now: Timestamp) -> Vec<String> {
    let (name, keyspace, home) = (layout.name_any(), &layout.spec.keyspace, cluster.name_any());
    let Some(status) = &layout.status else {
        return vec![format!(
            "ShardLayout {name} has no status yet; `althing why {home}` explains its cluster."
        )];
    };
    let uid = status.tenant_uid.as_ref().map(|uid| format!(", tenant {uid}"));
    let mut lines = vec![
        format!(
            "{name} is keyspace {keyspace} of RaftCluster {home}{}.",
            uid.unwrap_or_default()
        ),
        access(layout, status),
        space(layout, status),
        backups(status),
    ];
    let saves = |one: &&RaftBackupSchedule| one.spec.only_keyspace().is_none_or(|only| only == keyspace);
    let schedules = orders.schedules_of(&home).filter(saves).map(schedule_line);
    let (failing, others): (Vec<_>, Vec<_>) = schedules.chain(orders.transfers(layout)).partition(|line| line.fails);
    lines.extend(others.into_iter().map(|line| line.text));
    lines.extend(suggested_splits(layout));
    lines.extend(certificate_notice(cluster));
    if outdated(&layout.metadata, status.observed_generation) {
        lines.push("The newest spec is not seen yet; this is about an older one.".to_owned());
    }
    let ready = find(&status.conditions, "Ready");
    lines.extend(ready.map(|ready| format!("Ready is {} ({}): {}.", ready.status, ready.reason, ready.message)));

    let own = degraded(&status.conditions).filter(|own| ready.is_none_or(|ready| ready.message != own.message));
    lines.extend(own.map(|own| format!("It is degraded ({}): {}.", own.reason, own.message)));
    let of_cluster = cluster.status.as_ref().and_then(|status| degraded(&status.conditions));
    lines.extend(of_cluster.map(|trouble| {
        format!(
            "Its cluster is degraded ({}): see `althing why {home}`.",
            trouble.reason
        )
    }));
    lines.extend(
        status
            .full_within_hours
            .map(|hours| format!("Its quota will be used up within {hours} hours.")),
    );
    lines.extend(unsaved(layout, now).map(|why| format!("It is not being saved: {why}.")));
    lines.extend(failing.into_iter().map(|line| line.text));
    lines
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn object<K: DeserializeOwned>(
        name: &str,
        mut spec: Value,
        mut status: Value,
        (kind, reason, message): (&str, &str, &str),
    ) -> K {
        spec["clusterRef"] = json!({"name": "orders"});
        status["conditions"] = json!([
            {"type": kind, "status": "True", "reason": reason, "message": message, "lastTransitionTime": "1970-01-01T00:00:00Z"}
        ]);
        from_value(json!({"metadata": {"name": name}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn what_fails_of_a_ready_tenant_comes_last_and_its_neighbours_are_left_out() {
        let (none, ready) = (json!({}), ("Ready", "AsDeclared", "it serves"));
        let cluster = object(
            "orders",
            json!({"version": "0.2.0", "storage": {"size": "1Gi"}}),
            none.clone(),
            ("CertificatesValid", "AuthorityChanges", "clients must restart"),
        );
        let status = json!({
            "endpoint": "blue-keyspace.shop.svc:2379", "clientCAs": ["a"], "admitsClusterClients": false, "bytes": 1024,
            "backup": {"restorable": {"until": "1970-01-01T00:10:00Z"}, "cluster": "orders", "dueAt": "1970-01-01T00:10:00Z"}
        });
        let layout = object("blue", json!({"keyspace": "blue", "quota": "1Gi"}), status, ready);
        let told =
            |orders: &TenantOrders, second| why(&cluster, &layout, orders, Timestamp::from_second(second).unwrap());
        assert_eq!(
            told(&TenantOrders::default(), 700).last().unwrap(),
            "Ready is True (AsDeclared): it serves."
        );

        let mut orders = TenantOrders::default();
        for name in ["blue", "green"] {
            let spec = json!({"keyspace": name, "layout": name, "storage": {}});
            let fails = |reason| ("Degraded", reason, "no such bucket");
            orders
                .schedules
                .push(object(name, spec.clone(), none.clone(), fails("FollowFailed")));
            orders.restores.push(object(
                name,
                spec.clone(),
                none.clone(),
                ("Ready", "Complete", "it is done"),
            ));
            orders
                .migrations
                .push(object(name, spec, none.clone(), fails("JobFailing")));
        }
        expect![[r#"
            blue is keyspace blue of RaftCluster orders.
            Access: at blue-keyspace.shop.svc:2379; with certificates of its own; closed to the cluster's clients.
            Space: about 1.0 KiB, of a quota of 1Gi.
            Backups: restorable until 1970-01-01T00:10:00Z, saved by RaftCluster orders.
            RaftRestore blue (Complete): it is done.
            Certificates (AuthorityChanges): clients must restart.
            Ready is True (AsDeclared): it serves.
            It is not being saved: a backup has been due since 1970-01-01T00:10:00Z.
            RaftBackupSchedule blue is degraded (FollowFailed): no such bucket.
            KeyspaceMigration blue is degraded (JobFailing): no such bucket."#]]
        .assert_eq(&told(&orders, 3_600).join("\n"));
    }
}
