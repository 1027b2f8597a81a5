//! The operator's own metrics.

mod backups_due;
mod keyspaces;
mod migrations;
mod pools;
mod standbys;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_crds::RaftClusterSpec;
use althing_plan::backup::run::Work;
use althing_plan::{ConditionKind, ConditionState, ConditionStatus};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use backups_due::BackupDueMetrics;
pub(crate) use keyspaces::KeyspaceAvailability;
use keyspaces::KeyspaceMetrics;
use migrations::MigrationMetrics;
use pools::PoolMetrics;
use standbys::StandbyMetrics;

/// Upper bounds in seconds: from a reconciliation without steps to one that waits for a commit.
const BUCKETS: [f64; 8] = [0.005, 0.02, 0.05, 0.1, 0.5, 1.0, 2.5, 10.0];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabels {
    kind: String,
    outcome: String,
}

/// A cluster: `namespace` and `name` of its RaftCluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClusterLabels {
    namespace: String,
    name: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConditionLabels {
    namespace: String,
    name: String,
    r#type: String,
    status: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StepLabels {
    namespace: String,
    name: String,
    step: String,
}

/// A condition of a `ShardLayout` of the cluster `name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LayoutLabels {
    namespace: String,
    name: String,
    layout: String,
    r#type: &'static str,
    status: &'static str,
}

/// A keyspace of the cluster `name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KeyspaceLabels {
    namespace: String,
    name: String,
    keyspace: String,
}

/// What a `RaftBackupSchedule` does for a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BackupLabels {
    namespace: String,
    name: String,
    schedule: String,
    work: String,
}

/// Steps whose counters start at zero, so that the first refusal is an increase. Quotas, admission plugins and storage
/// classes refuse these.
const OFTEN_REFUSED: [&str; 3] = ["CreateVolume", "GrowVolume", "StartMember"];

/// Steps whose counters start at zero, so that the first one is an increase. Dashboards mark them: rollouts, repairs and
/// changes of size consist of these.
const MARKED: [&str; 4] = ["StartMember", "StopMember", "AddLearner", "RemoveMember"];

/// Work of a schedule that ends with something to restore, or with the proof that it can be restored.
const SAVES: [Work; 2] = [Work::Backup, Work::RestoreTest];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct MigrationLabels {
    namespace: String,
    /// The target cluster.
    name: String,
    migration: String,
    phase: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PoolLabels {
    namespace: String,
    pool: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClaimLabels {
    namespace: String,
    claim: String,
}

/// Cheap to clone; all clones share their counters.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    reconciles: Family<OutcomeLabels, Counter>,
    durations: Family<KindLabel, Histogram, fn() -> Histogram>,
    leader: Gauge,
    pub(crate) keyspaces: KeyspaceMetrics,
    pub(crate) backups_due: BackupDueMetrics,
    pub(crate) migrations: MigrationMetrics,
    pub(crate) standbys: StandbyMetrics,
    pub(crate) pools: PoolMetrics,
    conditions: Family<ConditionLabels, Gauge>,
    layout_conditions: Family<LayoutLabels, Gauge>,
    /// The series of each layout, by `namespace/layout`.
    layouts: Arc<Mutex<BTreeMap<String, Vec<LayoutLabels>>>>,
    spare: Family<ClusterLabels, Gauge>,
    declared: Family<ClusterLabels, Gauge>,
    paused: Family<ClusterLabels, Gauge>,
    taken: Family<StepLabels, Counter>,
    refused: Family<StepLabels, Counter>,
    backups: Family<BackupLabels, Gauge>,
    newest: Family<BackupLabels, Gauge>,
    /// The cluster of each schedule, by `namespace/schedule`.
    schedules: Arc<Mutex<BTreeMap<String, String>>>,
    /// Steps that were counted for any cluster.
    steps: Arc<Mutex<BTreeSet<String>>>,
}

/// A standby is not ready for clients, which is as declared. Its lag has an alert of its own.
fn exported(condition: &ConditionState, all: &[ConditionState]) -> ConditionStatus {
    let is_degraded = all
        .iter()
        .any(|one| (one.kind, one.status) == (ConditionKind::Degraded, ConditionStatus::True));
    let is_standby = (condition.kind, condition.reason) == (ConditionKind::Ready, althing_plan::Reason::HomeElsewhere);
    if is_standby && !is_degraded {
        ConditionStatus::True
    } else {
        condition.status
    }
}

impl Metrics {
    /// Registers the metrics.
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let keyspace_available = Family::<KeyspaceLabels, Gauge>::default();
        let keyspace_backed_up = Family::<KeyspaceLabels, Gauge>::default();
        let migration_bytes = Family::<MigrationLabels, Gauge>::default();
        let migration_lag = Family::<MigrationLabels, Gauge>::default();
        let due_times = Family::<KeyspaceLabels, Gauge>::default();
        let standby_times = Family::<KeyspaceLabels, Gauge>::default();
        let pool_tenants = Family::<PoolLabels, Gauge>::default();
        let pool_vacancies = Family::<PoolLabels, Gauge>::default();
        let pool_moves = Family::<PoolLabels, Gauge>::default();
        let blocked_moves = Family::<PoolLabels, Gauge>::default();
        let unbound_claims = Family::<ClaimLabels, Gauge>::default();
        let metrics = Self {
            pools: PoolMetrics {
                tenants: pool_tenants.clone(),
                vacancies: pool_vacancies.clone(),
                to_move: pool_moves.clone(),
                blocked: blocked_moves.clone(),
                unbound: unbound_claims.clone(),
            },
            standbys: StandbyMetrics::new(standby_times.clone()),
            migrations: MigrationMetrics::new(migration_bytes.clone(), migration_lag.clone()),
            backups_due: BackupDueMetrics::new(due_times.clone()),
            reconciles: Family::default(),
            durations: Family::new_with_constructor(|| Histogram::new(BUCKETS)),
            leader: Gauge::default(),
            keyspaces: KeyspaceMetrics::new(keyspace_available.clone(), keyspace_backed_up.clone()),
            conditions: Family::default(),
            layout_conditions: Family::default(),
            layouts: Arc::default(),
            spare: Family::default(),
            declared: Family::default(),
            paused: Family::default(),
            taken: Family::default(),
            refused: Family::default(),
            backups: Family::default(),
            newest: Family::default(),
            schedules: Arc::default(),
            steps: Arc::default(),
        };
        registry.register(
            "althing_operator_reconcile",
            "Reconciliations by outcome",
            metrics.reconciles.clone(),
        );
        registry.register(
            "althing_operator_reconcile_duration_seconds",
            "How long a reconciliation took",
            metrics.durations.clone(),
        );
        registry.register(
            "althing_operator_leader",
            "1 if this replica acts",
            metrics.leader.clone(),
        );
        registry.register(
            "althing_cluster_condition",
            "1 for the status that the cluster's condition has, 0 for the others; a sound standby counts as Ready",
            metrics.conditions.clone(),
        );
        registry.register(
            "althing_layout_condition",
            "1 for the status that the ShardLayout's condition has, 0 for the others; a sound standby counts as Ready",
            metrics.layout_conditions.clone(),
        );
        registry.register(
            "althing_migration_copied_bytes",
            "Bytes that a KeyspaceMigration has copied",
            migration_bytes,
        );
        registry.register(
            "althing_migration_lag_revisions",
            "Revisions of its source that a KeyspaceMigration has not copied yet",
            migration_lag,
        );
        registry.register(
            "althing_keyspace_available",
            "Whether a keyspace serves its clients; 0 if its layout has no cluster; absent if unknown, for a standby, and while it is being created, migrated from etcd, or loaded without a layout",
            keyspace_available,
        );
        registry.register(
            "althing_keyspace_backup_timestamp_seconds",
            "The newest time to which a schedule's backups can restore a keyspace; 0 if there is none",
            keyspace_backed_up,
        );
        registry.register(
            "althing_keyspace_backup_due_timestamp_seconds",
            "The time of a declared tenant's last saved state, plus the interval of its schedule; absent if it is to have no backups",
            due_times,
        );
        registry.register(
            "althing_keyspace_standby_timestamp_seconds",
            "The time up to which a standby has its tenant's writes; 0 until it is loaded",
            standby_times,
        );
        registry.register(
            "althing_pool_tenants",
            "Layouts in the clusters of a RaftClusterPool",
            pool_tenants,
        );
        registry.register(
            "althing_pool_vacancies",
            "Further tenants of the default quota that fit a pool, with the clusters that it may add",
            pool_vacancies,
        );
        registry.register(
            "althing_pool_tenants_to_move",
            "Tenants that a pool's drains and pins have yet to move",
            pool_moves,
        );
        registry.register(
            "althing_pool_moves_blocked",
            "Tenants that a pool cannot move without a person, up to 64",
            blocked_moves,
        );
        registry.register(
            "althing_claim_unbound",
            "1 while a KeyspaceClaim has no layout; absent otherwise",
            unbound_claims,
        );
        registry.register(
            "althing_cluster_members_spare",
            "Members that may fail before the weakest shard loses its quorum; absent if unknown",
            metrics.spare.clone(),
        );
        registry.register(
            "althing_cluster_members_declared",
            "Members that the cluster shall have",
            metrics.declared.clone(),
        );
        registry.register(
            "althing_cluster_paused",
            "1 if the cluster is declared to be left as it is",
            metrics.paused.clone(),
        );
        registry.register(
            "althing_operator_steps",
            "Steps that the operator took",
            metrics.taken.clone(),
        );
        registry.register(
            "althing_operator_steps_refused",
            "Steps that the API server or a member refused",
            metrics.refused.clone(),
        );
        registry.register(
            "althing_backup_failing",
            "1 while this work of a schedule of backups fails",
            metrics.backups.clone(),
        );
        registry.register(
            "althing_backup_newest_timestamp_seconds",
            "When the newest successful backup or restore test began; 0 if there is none",
            metrics.newest.clone(),
        );
        metrics
    }

    /// Counts a reconciliation.
    pub(crate) fn reconciled(&self, kind: &str, outcome: &str, took: Duration) {
        let labels = OutcomeLabels {
            kind: kind.to_owned(),
            outcome: outcome.to_owned(),
        };
        self.reconciles.get_or_create(&labels).inc();
        self.durations
            .get_or_create(&KindLabel { kind: kind.to_owned() })
            .observe(took.as_secs_f64());
    }

    /// Exports a cluster's conditions and spare members. An unknown number has no series.
    pub(crate) fn health(&self, namespace: &str, name: &str, conditions: &[ConditionState], spare: Option<i64>) {
        let labels = cluster_labels(namespace, name);
        if let Some(spare) = spare {
            self.spare.get_or_create(&labels).set(spare);
        } else {
            self.spare.remove(&labels);
        }
        for kind in ConditionKind::ALL {
            let condition = conditions.iter().find(|condition| condition.kind == kind);
            for status in ConditionStatus::ALL {
                let labels = condition_labels(namespace, name, kind, status);
                if let Some(condition) = condition {
                    let holds = i64::from(exported(condition, conditions) == status);
                    self.conditions.get_or_create(&labels).set(holds);
                } else {
                    // The members have gone over to plain text, so no certificate of theirs can end.
                    self.conditions.remove(&labels);
                }
            }
        }
    }

    /// Exports a layout's conditions in place of its last ones; none if it is gone.
    pub(crate) fn layout(&self, namespace: &str, cluster: &str, layout: &str, conditions: &[ConditionState]) {
        let mut series = Vec::new();
        for condition in conditions {
            for status in ConditionStatus::ALL {
                let labels = LayoutLabels {
                    namespace: namespace.to_owned(),
                    name: cluster.to_owned(),
                    layout: layout.to_owned(),
                    r#type: condition.kind.word(),
                    status: status.word(),
                };
                self.layout_conditions
                    .get_or_create(&labels)
                    .set(i64::from(exported(condition, conditions) == status));
                series.push(labels);
            }
        }
        let key = format!("{namespace}/{layout}");
        let mut layouts = self.layouts.lock();
        for old in layouts
            .remove(&key)
            .iter()
            .flatten()
            .filter(|old| !series.contains(old))
        {
            self.layout_conditions.remove(old);
        }
        if !series.is_empty() {
            layouts.insert(key, series);
        }
    }

    /// Removes the metrics of a layout that is gone or belongs to another installation.
    pub(crate) fn forget_layout(&self, namespace: &str, layout: &str) {
        self.layout(namespace, "", layout, &[]);
        self.backups_due.set(namespace, layout, None);
    }

    /// Exports the parts of a cluster's spec that alerts compare with its state.
    pub(crate) fn cluster(&self, namespace: &str, name: &str, spec: &RaftClusterSpec) {
        for (steps, words) in [(&self.refused, &OFTEN_REFUSED[..]), (&self.taken, &MARKED[..])] {
            for step in words {
                let _ = self.count(steps, namespace, name, step);
            }
        }
        // So that the series of the alerts and dashboards exist before there is a schedule.
        for work in Work::ALL {
            self.backups
                .get_or_create(&backup_labels(namespace, name, "", work))
                .set(0);
        }
        for work in SAVES {
            self.newest
                .get_or_create(&backup_labels(namespace, name, "", work))
                .set(0);
        }
        let labels = cluster_labels(namespace, name);
        self.declared.get_or_create(&labels).set(i64::from(spec.members));
        self.paused.get_or_create(&labels).set(i64::from(spec.paused));
    }

    /// Exports which work of a schedule fails, and when the newest backup and the newest test began that succeeded.
    pub(crate) fn schedule(
        &self,
        namespace: &str,
        cluster: &str,
        schedule: &str,
        failing: [(Work, bool); 4],
        newest: [Option<Duration>; SAVES.len()],
    ) {
        let key = format!("{namespace}/{schedule}");
        let before = self.schedules().insert(key, cluster.to_owned());
        if let Some(before) = before.filter(|before| before != cluster) {
            self.remove_schedule(namespace, &before, schedule);
        }
        for (work, is_failing) in failing {
            let labels = backup_labels(namespace, cluster, schedule, work);
            self.backups.get_or_create(&labels).set(i64::from(is_failing));
        }
        for (work, began) in SAVES.into_iter().zip(newest) {
            let labels = backup_labels(namespace, cluster, schedule, work);
            let began = began.unwrap_or_default().as_secs();
            let began = i64::try_from(began).unwrap_or(i64::MAX);
            self.newest.get_or_create(&labels).set(began);
        }
    }

    /// Removes the metrics of a schedule that is gone.
    pub(crate) fn forget_schedule(&self, namespace: &str, schedule: &str) {
        let cluster = self.schedules().remove(&format!("{namespace}/{schedule}"));
        if let Some(cluster) = cluster {
            self.remove_schedule(namespace, &cluster, schedule);
        }
    }

    fn remove_schedule(&self, namespace: &str, cluster: &str, schedule: &str) {
        for work in Work::ALL {
            let labels = backup_labels(namespace, cluster, schedule, work);
            self.backups.remove(&labels);
            self.newest.remove(&labels);
        }
    }

    fn schedules(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.schedules.lock()
    }

    /// Counts a step that was taken.
    pub(crate) fn took(&self, namespace: &str, name: &str, step: &str) {
        self.count(&self.taken, namespace, name, step).inc();
    }

    /// Counts a refused step.
    pub(crate) fn refused(&self, namespace: &str, name: &str, step: &str) {
        self.count(&self.refused, namespace, name, step).inc();
    }

    fn count(&self, steps: &Family<StepLabels, Counter>, namespace: &str, name: &str, step: &str) -> Counter {
        self.steps().insert(step.to_owned());
        steps.get_or_create_owned(&step_labels(namespace, name, step))
    }

    /// Removes the metrics of a cluster that is gone or belongs to another installation. They would keep their last
    /// values.
    pub(crate) fn forget(&self, namespace: &str, name: &str) {
        for kind in ConditionKind::ALL {
            for status in ConditionStatus::ALL {
                self.conditions.remove(&condition_labels(namespace, name, kind, status));
            }
        }
        self.remove_schedule(namespace, name, "");
        self.standbys.set(namespace, name, None);
        self.keyspaces
            .set_available(namespace, name, &KeyspaceAvailability::Each(BTreeMap::new()));
        let labels = cluster_labels(namespace, name);
        self.spare.remove(&labels);
        self.declared.remove(&labels);
        self.paused.remove(&labels);
        for step in self.steps().iter() {
            let labels = step_labels(namespace, name, step);
            self.taken.remove(&labels);
            self.refused.remove(&labels);
        }
    }

    fn steps(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.steps.lock()
    }

    /// Sets whether this replica acts.
    pub(crate) fn leads(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }
}

fn cluster_labels(namespace: &str, name: &str) -> ClusterLabels {
    ClusterLabels {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

fn condition_labels(namespace: &str, name: &str, kind: ConditionKind, status: ConditionStatus) -> ConditionLabels {
    ConditionLabels {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        r#type: kind.word().to_owned(),
        status: status.word().to_owned(),
    }
}

fn backup_labels(namespace: &str, name: &str, schedule: &str, work: Work) -> BackupLabels {
    BackupLabels {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        schedule: schedule.to_owned(),
        work: work.word().to_owned(),
    }
}

fn step_labels(namespace: &str, name: &str, step: &str) -> StepLabels {
    StepLabels {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        step: step.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::raw;
    use serde_json::json;

    /// `e2e/compat` compares the types and labels in this file with those of releases.
    #[test]
    fn the_sample_scrape_has_a_series_of_every_metric() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        let ready = [ConditionState {
            kind: ConditionKind::Ready,
            status: ConditionStatus::True,
            reason: althing_plan::Reason::AsDeclared,
            message: String::new(),
        }];
        let spec = raw(json!({"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}})).spec;
        metrics.reconciled("RaftCluster", "ok", Duration::ZERO);
        metrics.cluster("shop", "orders", &spec);
        metrics.health("shop", "orders", &ready, Some(1));
        metrics.layout("shop", "orders", "blue", &ready);
        let keyspaces = KeyspaceAvailability::Each([("blue".to_owned(), true)].into());
        metrics.keyspaces.set_available("shop", "orders", &keyspaces);
        metrics.backups_due.set("shop", "blue", Some(("orders", "blue", 60)));
        let report = serde_json::from_value(json!({"standbys": {"blue": {"currentAt": 60}}})).ok();
        metrics.standbys.set("shop", "orders", report.as_ref());
        let moving =
            serde_json::from_value(json!({"phase": "Following", "targetCluster": "orders", "lagRevisions": 2})).ok();
        metrics.migrations.set("shop", "blue", moving.as_ref());
        metrics.pools.pool("shop", "shared", Some(&Default::default()));
        metrics.pools.claim("blue", "etcd", true);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("text");

        let mut sample = String::new();
        for family in text.split("# TYPE ").skip(1) {
            let (name_and_type, series) = family.split_once('\n').expect("lines");
            // The order of series is arbitrary. A histogram's buckets come first by name.
            let first = series.lines().filter(|line| !line.starts_with('#')).min();
            sample += &format!("# TYPE {name_and_type}\n{}\n", first.expect(name_and_type));
        }
        expect_test::expect_file!["metrics/sample_scrape.txt"].assert_eq(&sample);
    }

    #[test]
    fn metrics_have_the_names_that_the_dashboards_ask_for() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry);
        metrics.reconciled("RaftCluster", "ok", Duration::from_millis(7));
        metrics.leads(true);
        let degraded = ConditionState {
            kind: ConditionKind::Degraded,
            status: ConditionStatus::True,
            reason: althing_plan::Reason::StepFailed,
            message: String::new(),
        };
        let spec = raw(json!({"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}, "paused": true})).spec;
        let degraded = [degraded];
        for name in ["orders", "gone"] {
            metrics.cluster("shop", name, &spec);
            metrics.health("shop", name, &degraded, Some(1));
            metrics.layout("shop", "orders", name, &degraded);
            for cluster in ["gone", "orders"] {
                metrics.backups_due.set("shop", name, Some((cluster, name, 60)));
            }
        }
        metrics.forget_layout("shop", "gone");
        metrics.refused("shop", "orders", "GrowVolume");
        metrics.took("shop", "orders", "StopMember");
        metrics.refused("shop", "gone", "ApplyConfigMap");
        metrics.took("shop", "gone", "Promote");
        metrics.forget("shop", "gone");
        metrics.schedule(
            "shop",
            "orders",
            "daily",
            Work::ALL.map(|work| (work, work == Work::Backup)),
            [Some(Duration::from_secs(1_700_000_000)), None],
        );
        metrics.schedule(
            "shop",
            "gone",
            "moved",
            Work::ALL.map(|work| (work, true)),
            [None, None],
        );
        metrics.schedule(
            "shop",
            "orders",
            "moved",
            Work::ALL.map(|work| (work, true)),
            [None, None],
        );
        metrics.forget_schedule("shop", "moved");
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("text");
        for line in [
            r#"althing_operator_reconcile_total{kind="RaftCluster",outcome="ok"} 1"#,
            r#"althing_operator_reconcile_duration_seconds_count{kind="RaftCluster"} 1"#,
            "althing_operator_leader 1",
            r#"althing_keyspace_backup_due_timestamp_seconds{namespace="shop",name="orders",keyspace="orders"} 60"#,
            r#"althing_cluster_members_spare{namespace="shop",name="orders"} 1"#,
            r#"althing_layout_condition{namespace="shop",name="orders",layout="orders",type="Degraded",status="True"} 1"#,
            r#"althing_cluster_condition{namespace="shop",name="orders",type="Degraded",status="True"} 1"#,
            r#"althing_cluster_condition{namespace="shop",name="orders",type="Degraded",status="False"} 0"#,
            r#"althing_cluster_members_declared{namespace="shop",name="orders"} 3"#,
            r#"althing_cluster_paused{namespace="shop",name="orders"} 1"#,
            r#"althing_operator_steps_refused_total{namespace="shop",name="orders",step="GrowVolume"} 1"#,
            r#"althing_operator_steps_refused_total{namespace="shop",name="orders",step="CreateVolume"} 0"#,
            r#"althing_operator_steps_total{namespace="shop",name="orders",step="StopMember"} 1"#,
            r#"althing_operator_steps_total{namespace="shop",name="orders",step="StartMember"} 0"#,
            r#"althing_backup_failing{namespace="shop",name="orders",schedule="",work="Backup"} 0"#,
            r#"althing_backup_failing{namespace="shop",name="orders",schedule="daily",work="Backup"} 1"#,
            r#"althing_backup_newest_timestamp_seconds{namespace="shop",name="orders",schedule="",work="Backup"} 0"#,
            r#"althing_backup_newest_timestamp_seconds{namespace="shop",name="orders",schedule="daily",work="Backup"} 1700000000"#,
            r#"althing_backup_newest_timestamp_seconds{namespace="shop",name="orders",schedule="daily",work="RestoreTest"} 0"#,
        ] {
            assert!(text.contains(line), "{line} is not in:\n{text}");
        }
        assert!(
            !text.contains("moved"),
            "a schedule that is gone is not told of:\n{text}"
        );
        assert!(!text.contains("gone"), "a cluster that is gone is not told of:\n{text}");
    }
}
