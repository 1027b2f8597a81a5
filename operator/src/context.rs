//! State that all reconciliations share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_admin::client::AdminConnector;
use althing_plan::backup::tenant::DeclaredSchedule;
use backon::{BackoffBuilder, ExponentialBuilder};
use kube::Client;
use kube::runtime::events::{Recorder, Reporter};
use parking_lot::{Mutex, MutexGuard};

use crate::backup::agent::AgentReports;
use crate::backup::{RecordedOrders, TenantBackups};
use crate::certificates::Standing;
use crate::cluster::memory::Memory;
use crate::cluster::withdrawal::{KeyspaceSlice, WithdrawalNotes};
use crate::layout::{Checked, DeclaredLayout, KeyspaceService, LayoutCache};
use crate::metrics::{KeyspaceAvailability, Metrics};
use crate::pool::PoolState;
use crate::runtime::leader_election::LeaseObservation;
use crate::runtime::watch_store::WatchStore;
use crate::secret_watch::SecretWatch;
use crate::settings::Settings;
use crate::tenant_mark::TenantMark;

/// The wait after the first failure.
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The longest wait between attempts, so that the operator notices within half a minute that the cause is gone.
const LONGEST_RETRY: Duration = Duration::from_secs(30);

pub(crate) struct Context {
    pub(crate) client: Client,
    /// Calls members without TLS.
    plain: AdminConnector,
    /// How the certificates of clusters with TLS stand, by `namespace/cluster`.
    standings: Mutex<BTreeMap<String, Standing>>,
    pub(crate) recorder: Recorder,
    pub(crate) metrics: Metrics,
    pub(crate) settings: Settings,
    /// Consecutive failures, by kind, namespace and name. Success and deletion remove the entry, so the map has at most
    /// one per resource.
    failures: Mutex<BTreeMap<String, u32>>,
    /// The objects that were last applied for each cluster. A watch event about one of them removes the entry.
    applied: Arc<Applied>,
    /// Objects of settled clusters, so that they need not be read again.
    memory: Arc<Memory>,
    /// Leases of other installations that own clusters here.
    installations: Mutex<BTreeMap<String, LeaseObservation>>,
    /// Refused steps that have had their Event.
    told: Told,
    pub(crate) layouts: WatchStore<DeclaredLayout>,
    pub(crate) services: WatchStore<KeyspaceService>,
    pub(crate) slices: WatchStore<KeyspaceSlice>,
    pub(crate) schedules: WatchStore<DeclaredSchedule>,
    pub(crate) layout_cache: LayoutCache,
    keyspace_secrets: Mutex<KeyspaceSecrets>,
    /// The Secrets of keyspaces.
    pub(crate) secrets: WatchStore<TenantMark>,
    pub(crate) secret_watch: SecretWatch,
    pub(crate) recorded_orders: RecordedOrders,
    pub(crate) tenant_backups: TenantBackups,
    pub(crate) agents: AgentReports,
    pub(crate) pools: PoolState,
    /// By `namespace/cluster`.
    notes: Mutex<BTreeMap<String, ClusterNotes>>,
}

/// What a cluster's last plan leaves for the next.
#[derive(Clone, Default)]
pub(crate) struct ClusterNotes {
    /// The forecast in its status.
    pub(crate) told_hours: Option<u64>,
    /// The keyspaces on its Service, by port; `None` until that was read.
    pub(crate) ports: Option<BTreeMap<u16, String>>,
    pub(crate) withdrawal: WithdrawalNotes,
}

/// The layouts whose Secrets were up to date, by `namespace/cluster` and the layout's name.
type KeyspaceSecrets = BTreeMap<String, BTreeMap<String, Checked<()>>>;

impl Context {
    pub(crate) fn new(client: Client, admin: AdminConnector, metrics: Metrics, settings: Settings) -> Self {
        let reporter = Reporter {
            controller: FIELD_MANAGER.into(),
            instance: Some(settings.pod_name.clone()),
        };
        Self {
            recorder: Recorder::new(client.clone(), reporter),
            client,
            plain: admin,
            standings: Mutex::default(),
            metrics,
            settings,
            failures: Mutex::default(),
            applied: Arc::default(),
            memory: Arc::default(),
            installations: Mutex::default(),
            told: Told::default(),
            layouts: WatchStore::default(),
            services: WatchStore::default(),
            slices: WatchStore::default(),
            schedules: WatchStore::default(),
            layout_cache: LayoutCache::new(),
            keyspace_secrets: Mutex::default(),
            secrets: WatchStore::default(),
            secret_watch: SecretWatch::default(),
            recorded_orders: RecordedOrders::default(),
            tenant_backups: TenantBackups::default(),
            agents: AgentReports::default(),
            pools: PoolState::default(),
            notes: Mutex::default(),
        }
    }

    pub(crate) fn keyspace_secrets(&self) -> MutexGuard<'_, KeyspaceSecrets> {
        self.keyspace_secrets.lock()
    }

    pub(crate) fn notes(&self) -> MutexGuard<'_, BTreeMap<String, ClusterNotes>> {
        self.notes.lock()
    }

    pub(crate) fn standings(&self) -> MutexGuard<'_, BTreeMap<String, Standing>> {
        self.standings.lock()
    }

    /// Has the clusters with TLS read their Secrets at their next look: those of one namespace, or all.
    pub(crate) fn read_certificates_again(&self, namespace: Option<&str>) {
        let prefix = namespace.map(|namespace| format!("{namespace}/")).unwrap_or_default();
        let clusters: Vec<String> = self.standings().keys().cloned().collect();
        for cluster in clusters.iter().filter(|cluster| cluster.starts_with(&prefix)) {
            self.memory.forget(cluster);
        }
    }

    /// The client of the admin API for the members of a cluster, by `namespace/cluster`.
    pub(crate) fn admin(&self, cluster: &str) -> AdminConnector {
        let standings = self.standings();
        let admin = standings.get(cluster).and_then(|standing| standing.admin.as_ref());
        admin.unwrap_or(&self.plain).clone()
    }

    /// Forgets a cluster that is gone. Its metrics would keep their last values, and its alerts would never end. The tenants that
    /// are still declared in it are down. Each change of their layouts leads here, also at the operator's start.
    pub(crate) fn forget_cluster(&self, namespace: &str, name: &str) {
        let key = format!("{namespace}/{name}");
        self.applied.forget(&key);
        self.memory.forget(&key);
        self.standings().remove(&key);
        self.notes().remove(&key);
        self.agents.forget(&key);
        self.keyspace_secrets().remove(&key);
        self.metrics.forget(namespace, name);
        let layouts = self.layouts.of(namespace, name).unwrap_or_default();
        let down = KeyspaceAvailability::without_cluster(layouts.values());
        self.metrics.keyspaces.set_available(namespace, name, &down);
    }

    /// Counts a failure, and returns how long to wait.
    pub(crate) fn failed(&self, key: &str) -> Duration {
        let mut failures = self.failures.lock();
        let count = failures.entry(key.to_owned()).or_insert(0);
        *count = count.saturating_add(1);
        backoff(*count)
    }

    /// Resets the failures of a resource.
    pub(crate) fn succeeded(&self, key: &str) {
        self.failures.lock().remove(key);
    }

    pub(crate) fn applied(&self) -> &Arc<Applied> {
        &self.applied
    }

    pub(crate) fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// Leases of other installations, by name.
    pub(crate) fn installations(&self) -> MutexGuard<'_, BTreeMap<String, LeaseObservation>> {
        self.installations.lock()
    }

    pub(crate) fn told(&self) -> &Told {
        &self.told
    }
}

/// The field manager of everything that the operator applies. Events carry the same name.
pub(crate) const FIELD_MANAGER: &str = "althing-operator";

/// Doubles the wait from `FIRST_RETRY` to `LONGEST_RETRY`.
fn backoff(failures: u32) -> Duration {
    let waits = ExponentialBuilder::new()
        .with_min_delay(FIRST_RETRY)
        .with_max_delay(LONGEST_RETRY);
    waits
        .with_max_times(failures.min(u32::BITS) as usize)
        .build()
        .last()
        .unwrap_or(FIRST_RETRY)
}

/// The content that was applied last, by `namespace/cluster`.
#[derive(Debug, Default)]
pub(crate) struct Applied(Mutex<BTreeMap<String, String>>);

impl Applied {
    /// Whether this content was applied last, and no watch has reported a change since.
    pub(crate) fn is(&self, key: &str, content: &str) -> bool {
        self.0.lock().get(key).is_some_and(|last| last == content)
    }

    pub(crate) fn set(&self, key: String, content: String) {
        self.0.lock().insert(key, content);
    }

    /// Removes the entry after one of the objects has changed, or the cluster is gone.
    pub(crate) fn forget(&self, key: &str) {
        self.0.lock().remove(key);
    }
}

/// The steps that were refused in each cluster's last reconciliation, by `namespace/cluster`.
#[derive(Debug, Default)]
pub(crate) struct Told(Mutex<BTreeMap<String, BTreeSet<String>>>);

impl Told {
    /// Returns the steps that were not refused in the reconciliation before.
    pub(crate) fn news(&self, key: &str, refused: BTreeSet<String>) -> BTreeSet<String> {
        let mut told = self.0.lock();
        let before = told.remove(key).unwrap_or_default();
        let news = refused.difference(&before).cloned().collect();
        if !refused.is_empty() {
            told.insert(key.to_owned(), refused);
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_slow_down_to_a_cap() {
        let waits: Vec<u64> = [1, 2, 3, 5, 6, 40, u32::MAX]
            .map(|count| backoff(count).as_secs())
            .to_vec();
        assert_eq!(waits, [1, 2, 4, 16, 30, 30, 30]);
    }

    #[test]
    fn a_refusal_is_news_once_until_it_has_ended() {
        let told = Told::default();
        let set = |steps: &[&str]| -> BTreeSet<String> { steps.iter().map(|step| (*step).to_owned()).collect() };
        for (refused, news) in [
            (&["a"][..], &["a"][..]),
            (&["a", "b"], &["b"]),
            (&[], &[]),
            (&["a"], &["a"]),
        ] {
            assert_eq!(told.news("shop/orders", set(refused)), set(news));
        }
    }

    #[test]
    fn what_was_applied_is_applied_again_after_a_change() {
        let applied = Applied::default();
        applied.set("shop/orders".into(), "a".into());
        assert!(applied.is("shop/orders", "a") && !applied.is("shop/orders", "b") && !applied.is("shop/other", "a"));
        applied.forget("shop/orders");
        assert!(!applied.is("shop/orders", "a"));
    }
}
