//! A cluster's agent at its backup location. It records the cluster as its tenants' home, carries out its promotion, loads the keyspaces
//! that are due here, and tells the operator whose each name is. No tenant that serves depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::homes::{HomeReport, NameStanding};
use althing_admin::tenants::{TenantList, TenantPhase};
use althing_admin::transfer::TransferReport;
use althing_backup::catalog::Point;
use althing_backup::homes::{self, HomeRecords, HomeTable, OwnCluster};
use althing_backup::lineage::Lineage;
use althing_backup::owners::{Folder, Owner};
use althing_backup::storage::Storage;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use crate::backup::now;
use crate::endpoints::Endpoints;
use crate::error::{FailureKind, TransferError};
use crate::frontend::{Frontend, run_interruptibly};
use crate::location::BackupLocation;
use crate::restore::{self, CONCURRENT_LOADS_MAX, RestoreRequest, RestoreScope};
use crate::status_port;

/// Members that are not bootstrapped, or are stopped, never list their tenants.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// So many rounds pass before a failed load is tried again.
const RETRY_ROUNDS: u32 = 6;
/// The same between two readings of other clusters' heartbeats.
const HEARTBEAT_ROUNDS: u32 = 12;

/// What an agent is told.
pub struct AgentRequest {
    /// The cluster's location.
    pub location: BackupLocation,
    /// The cluster, with its order.
    pub cluster: OwnCluster,
    /// Between two readings of the location.
    pub round: Duration,
    /// Serves the [`HomeReport`].
    pub status_port: u16,
}

/// A load that has failed.
struct LoadFailure {
    standing: NameStanding,
    /// `None` after damage: each try would end the load of another backup that a person has ordered.
    retry_at: Option<Instant>,
}

#[derive(Default)]
struct AgentState {
    report: HomeReport,
    /// When the round of the report began.
    read_at: Option<Instant>,
    /// By keyspace, for as long as it is due.
    failures: BTreeMap<String, LoadFailure>,
    /// The keyspaces that wait for their load, and the table that says so.
    due: BTreeSet<String>,
    table: Arc<HomeTable>,
}

impl AgentState {
    fn served(&self) -> HomeReport {
        let mut report = self.report.clone();
        report.age_seconds = self.read_at.map(|at| at.elapsed().as_secs());
        for (name, failure) in &self.failures {
            report.names.insert(name.clone(), failure.standing.clone());
        }
        report
    }
}

struct Agent<'a> {
    request: &'a AgentRequest,
    storage: &'a Storage,
    endpoints: &'a Endpoints,
    frontend: &'a dyn Frontend,
    state: Arc<Mutex<AgentState>>,
    has_read: Notify,
}

/// Ends only if it cannot begin, or is interrupted.
pub async fn run(request: &AgentRequest, endpoints: &Endpoints, frontend: &dyn Frontend) -> TransferError {
    let work = async {
        endpoints.check_loadable()?;
        let state = Arc::<Mutex<AgentState>>::default();
        let served = Arc::clone(&state);
        status_port::serve(request.status_port, move || served.lock().served()).await?;
        let agent = Agent {
            request,
            storage: &Storage::connect(&request.location.url).await?,
            endpoints,
            frontend,
            state,
            has_read: Notify::new(),
        };
        futures::join!(agent.read_regularly(), agent.load_what_is_due());
        Ok(())
    };
    let ended = run_interruptibly(frontend, Box::pin(work)).await;
    ended.expect_err("invariant: its loops never end")
}

impl Agent<'_> {
    async fn read_regularly(&self) {
        let (mut records, mut saved_until) = (HomeRecords::new(self.storage), BTreeMap::new());
        for round in (0..HEARTBEAT_ROUNDS).cycle() {
            if round == 0 {
                saved_until.clear();
            }
            if let Err(error) = self.read(&mut records, &mut saved_until).await {
                warn!("{error}");
                self.state.lock().report.failure = Some(error.to_string());
            }
            tokio::time::sleep(self.request.round).await;
        }
    }

    /// During a recovery, the members have another id for a moment.
    async fn tenants(&self) -> Option<TenantList> {
        let list = timeout(LIST_TIMEOUT, self.endpoints.target().ok()?.tenants()).await;
        Some(list.ok()?.ok()?).filter(|list| list.cluster == self.request.cluster.id && !list.tenants.is_empty())
    }

    async fn read(
        &self,
        records: &mut HomeRecords<'_>,
        saved_until: &mut BTreeMap<String, Option<u64>>,
    ) -> Result<(), TransferError> {
        let (own, list) = (&self.request.cluster, self.tenants().await);
        let began = Instant::now();
        let contents = records.update(own, list.as_ref(), now()).await?;
        let mut report = records.table().report(own, list.as_ref(), &contents);
        for other in &mut report.other_homes {
            if !saved_until.contains_key(&other.cluster) {
                let until = homes::saved_until(self.storage, &other.cluster).await?;
                saved_until.insert(other.cluster.clone(), until);
            }
            other.saved_until = saved_until[&other.cluster];
        }
        let mut due = BTreeSet::new();
        let closed = list.iter().flat_map(|list| &list.tenants);
        for tenant in closed.filter(|tenant| tenant.phase == TenantPhase::Loading && report.superseded_by.is_none()) {
            if let Some(uid) = records.table().taken_uid(own, &tenant.name) {
                // Also one that cannot be loaded: the purge of that UID frees its name.
                if tenant.uid != uid && own.has_created_closed(tenant) && tenant.name != DEFAULT_KEYSPACE {
                    self.give_uid(&tenant.name, uid).await;
                }
                let is_due = matches!(report.standing(&tenant.name), NameStanding::Due(_));
                due.extend(is_due.then(|| tenant.name.clone()));
            }
        }
        let mut state = self.state.lock();
        state.failures.retain(|name, _| due.contains(name));
        (state.report, state.read_at) = (report, Some(began));
        (state.due, state.table) = (due, Arc::new(records.table().clone()));
        self.has_read.notify_one();
        Ok(())
    }

    /// The next round repeats it after a failure.
    async fn give_uid(&self, keyspace: &str, uid: &str) {
        let given = async {
            let target = self.endpoints.of_keyspace(keyspace).target()?;
            if let Some(status) = target.status().await?.filter(|status| status.loading) {
                target.close(status.settings(), Some(uid.to_owned())).await?;
            }
            Ok::<_, TransferError>(())
        };
        if let Ok(Err(error)) = timeout(LIST_TIMEOUT, given).await {
            warn!("{keyspace} does not get the UID {uid}: {error}");
        }
    }

    async fn load_what_is_due(&self) {
        let (mut loads, mut running) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let (next, table) = {
                let state = self.state.lock();
                let rests = |failure: &LoadFailure| failure.retry_at.is_none_or(|at| Instant::now() < at);
                let may_begin =
                    |name: &&String| !running.contains(*name) && !state.failures.get(*name).is_some_and(rests);
                let mut next = Vec::from_iter(state.due.iter().filter(may_begin).cloned());
                // No backup of the cluster begins while `default` is closed, and what has failed holds up nothing else.
                next.sort_by_key(|name| (state.failures.contains_key(name), name != DEFAULT_KEYSPACE));
                (next, Arc::clone(&state.table))
            };
            for name in next.into_iter().take(CONCURRENT_LOADS_MAX - running.len()) {
                running.insert(name.clone());
                let table = Arc::clone(&table);
                loads.push(Box::pin(async move { (self.load(&table, &name).await, name) }));
            }
            tokio::select! {
                Some((loaded, name)) = loads.next() => {
                    running.remove(&name);
                    self.note(name, loaded);
                }
                () = self.has_read.notified() => {}
            }
        }
    }

    fn note(&self, keyspace: String, loaded: Result<(), TransferError>) {
        let mut state = self.state.lock();
        state.due.remove(&keyspace);
        state.failures.remove(&keyspace);
        let Err(error) = loaded else { return };
        warn!("{keyspace} is not loaded: {error}");
        let TransferReport { failure, is_final, .. } = error.report();
        let is_damaged = matches!(error.kind, FailureKind::Damage);
        let standing = if is_damaged || is_final == Some(true) {
            NameStanding::Unloadable(failure.unwrap_or_default())
        } else {
            NameStanding::Due(failure)
        };
        let retry_at = (!is_damaged).then(|| Instant::now() + self.request.round * RETRY_ROUNDS);
        state.failures.insert(keyspace, LoadFailure { standing, retry_at });
    }

    /// What is to be restored. A refusal if nothing may be.
    async fn order(
        &self,
        table: &HomeTable,
        keyspace: &str,
        endpoints: &Endpoints,
    ) -> Result<RestoreRequest, TransferError> {
        let newest = homes::newest_backups(self.storage, table, &self.request.cluster, keyspace).await?;
        let folder = Folder::of(self.storage, keyspace, Owner::new(&newest.uid)).await?;
        let mut lineage = Lineage::new(self.storage);
        let saved = lineage.tenant(&folder, &newest.cluster, &newest.uid).await?;
        let status = endpoints.target()?.status().await?;
        if restore::has_other_recipients(&saved, restore::recipients(status.as_ref())) {
            return Err(TransferError::refusal(format!(
                "tenant {} was given to other Secrets, so this layout's clients may be the wrong ones; its newest backups have the history {}",
                newest.uid, newest.cluster
            )));
        }
        Ok(RestoreRequest {
            location: BackupLocation {
                url: self.request.location.url.clone(),
                name: Some(keyspace.to_owned()),
                key_files: self.request.location.key_files.clone(),
            },
            scope: RestoreScope::Keyspace,
            point: Point::Latest,
            history: Some(newest.cluster),
            tenant: Some(newest.uid),
            prefix: String::new(),
            owns_prefix: false,
            no_login_needed: false,
        })
    }

    async fn load(&self, table: &HomeTable, keyspace: &str) -> Result<(), TransferError> {
        let endpoints = self.endpoints.of_keyspace(keyspace);
        let request = self.order(table, keyspace, &endpoints).await?;
        info!("{}", restore::run(&request, &endpoints, self.frontend).await?.summary);
        Ok(())
    }
}
