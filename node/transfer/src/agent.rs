//! A cluster's agent at its backup location. It records the cluster as its tenants' home, keeps its standbys loaded, takes its part in
//! promotions, and tells the operator whose each name is. No tenant that serves depends on it.
//!
//! Each round brings the table of homes up to date, which then gives each keyspace its [`HomeDuty`]. Duties run beside the rounds, one
//! at a time for each keyspace.

mod duties;
mod standby;
mod state;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use althing_admin::tenants::{TenantInfo, TenantList};
use althing_backup::heartbeats;
use althing_backup::homes::{self, ClusterView, HomeDuty, HomeRecords, OwnCluster};
use althing_backup::owners::name_of;
use althing_backup::storage::Storage;
use futures::StreamExt;
use futures::future::select;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::standby::{RecipientIndexes, Standby};
use self::state::{AgentState, Assignment, SavedNews};
use crate::backup::now;
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::{Frontend, run_interruptibly};
use crate::location::BackupLocation;
use crate::restore::CONCURRENT_LOADS_MAX;
use crate::status_port;

/// Members that are not bootstrapped, or are stopped, never list their tenants.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// So many rounds of an idle agent pass before a failed duty is tried again.
const RETRY_ROUNDS: u32 = 6;
/// The same between two readings of how far other clusters are saved.
const HEARTBEAT_ROUNDS: u32 = 12;
/// Keyspaces that read the location at a time, beside whole loads. Each may have one object in memory.
const READERS_MAX: usize = 16;
/// Keyspaces that are being opened or closed at a time, which mostly wait for the members.
const SWITCHES_MAX: usize = 32;

/// What an agent is told.
pub struct AgentRequest {
    /// The cluster's location.
    pub location: BackupLocation,
    /// The cluster, with its order.
    pub cluster: OwnCluster,
    /// Between two readings of the location. It is shorter with standbys, and during a promotion.
    pub round: Duration,
    /// Serves the [`HomeReport`](althing_admin::homes::HomeReport).
    pub status_port: u16,
}

struct Agent<'a> {
    request: &'a AgentRequest,
    storage: &'a Storage,
    endpoints: &'a Endpoints,
    frontend: &'a dyn Frontend,
    state: Arc<Mutex<AgentState>>,
    /// By keyspace. The duty that runs has taken its own.
    standbys: RefCell<BTreeMap<String, Standby>>,
    indexes: RecipientIndexes,
    loads: Semaphore,
    readers: Semaphore,
    switches: Semaphore,
    /// When a tenant was last saved and closed.
    handed_over_at: Cell<Instant>,
    /// The highest one that a round has listed.
    last_keyspace_id: Cell<u32>,
    /// Of the last round.
    assignments: RefCell<Vec<Assignment>>,
    has_assigned: Notify,
    /// A duty has changed something that the table is to have.
    has_news: Notify,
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
            standbys: RefCell::default(),
            indexes: RecipientIndexes::default(),
            loads: Semaphore::new(CONCURRENT_LOADS_MAX),
            readers: Semaphore::new(READERS_MAX),
            switches: Semaphore::new(SWITCHES_MAX),
            handed_over_at: Cell::new(Instant::now()),
            last_keyspace_id: Cell::default(),
            assignments: RefCell::default(),
            has_assigned: Notify::new(),
            has_news: Notify::new(),
        };
        futures::join!(agent.read_regularly(), agent.carry_out());
        Ok(())
    };
    let ended = run_interruptibly(frontend, Box::pin(work)).await;
    ended.expect_err("invariant: its loops never end")
}

impl Agent<'_> {
    async fn read_regularly(&self) {
        let (mut records, round) = (HomeRecords::new(self.storage), self.request.round);
        let (mut saved_until, mut cleared_at) = (BTreeMap::new(), Instant::now());
        loop {
            if cleared_at.elapsed() >= round * HEARTBEAT_ROUNDS {
                (saved_until, cleared_at) = (BTreeMap::new(), Instant::now());
            }
            let pause = self.read(&mut records, &mut saved_until).await.unwrap_or_else(|error| {
                warn!("{error}");
                self.state.lock().report.failure = Some(error.to_string());
                round
            });
            // A thousand duties that end share few rounds.
            let least = round / 20;
            tokio::time::sleep(least).await;
            let news = select(Box::pin(self.has_news.notified()), Box::pin(self.new_tenant()));
            drop(timeout(pause.saturating_sub(least), news).await);
        }
    }

    /// Ends when a tenant awaits its home that the last round has not seen. Asking the members costs no request to the location.
    async fn new_tenant(&self) {
        loop {
            tokio::time::sleep(self.request.round / 5).await;
            let is_new = |tenant: &TenantInfo| tenant.awaits_home && tenant.keyspace_id > self.last_keyspace_id.get();
            let creates_names = self.state.lock().report.creates_names;
            if creates_names && self.tenants().await.is_some_and(|list| list.tenants.iter().any(is_new)) {
                return;
            }
        }
    }

    /// During a recovery, the members have another id for a moment.
    async fn tenants(&self) -> Option<TenantList> {
        let list = timeout(LIST_TIMEOUT, self.endpoints.target().ok()?.tenants()).await;
        Some(list.ok()?.ok()?).filter(|list| list.cluster == self.request.cluster.id && !list.tenants.is_empty())
    }

    /// By the names of a cluster's keyspaces, each with its newest id.
    async fn news(&self, cluster: &str) -> Result<BTreeMap<String, SavedNews>, TransferError> {
        let saved = heartbeats::newest(self.storage, cluster).await?.into_iter();
        let news = saved.map(|(id, one)| (name_of(&one.name).to_owned(), SavedNews::new(cluster, id, one.saved)));
        Ok(news.collect())
    }

    /// Returns the pause until the next round.
    async fn read(
        &self,
        records: &mut HomeRecords<'_>,
        saved_until: &mut BTreeMap<String, Option<u64>>,
    ) -> Result<Duration, TransferError> {
        let (own, listed_at) = (&self.request.cluster, Instant::now());
        let standbys = self.state.lock().standby_states();
        let (list, began) = (self.tenants().await, Instant::now());
        let ids = list.iter().flat_map(|list| &list.tenants).map(|one| one.keyspace_id);
        self.last_keyspace_id.update(|last| ids.max().unwrap_or(last));
        let view = ClusterView {
            own,
            list: list.as_ref(),
            standbys: &standbys,
            now: now(),
        };
        let contents = records.update(&view).await?;
        let table = Rc::new(records.table().clone());
        let mut report = table.report(own, list.as_ref(), &contents);
        for other in &mut report.other_homes {
            if !saved_until.contains_key(&other.cluster) {
                let until = homes::saved_until(self.storage, &other.cluster).await?;
                saved_until.insert(other.cluster.clone(), until);
            }
            other.saved_until = saved_until[&other.cluster];
        }
        let (mut assignments, mut news) = (Vec::new(), BTreeMap::new());
        for tenant in list.iter().flat_map(|list| &list.tenants) {
            let Some(duty) = table.duty(own, tenant) else { continue };
            let mut saved = None;
            if let HomeDuty::Follow { home, .. } = &duty {
                if !news.contains_key(home) {
                    news.insert(home.clone(), self.news(home).await?);
                }
                saved = news[home].get(&tenant.name).cloned();
            }
            assignments.push(Assignment {
                load: list.as_ref().and_then(|list| list.standbys.get(&tenant.name)).cloned(),
                tenant: tenant.clone(),
                duty,
                news: saved,
                table: Rc::clone(&table),
                listed_at,
            });
        }
        let mut state = self.state.lock();
        (state.report, state.read_at) = (report, Some(began));
        if list.is_some() {
            state.assign(&assignments);
            self.standbys.borrow_mut().retain(|name, _| state.has_duty(name));
        }
        assignments.sort_by_key(Assignment::rank);
        self.assignments.replace(assignments);
        self.has_assigned.notify_one();
        let round = self.request.round;
        Ok(if table.is_switching(own) {
            round / 10
        } else if news.is_empty() {
            round
        } else {
            round * 2 / 5
        })
    }

    async fn carry_out(&self) {
        let (mut duties, mut running) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            for assignment in self.assignments.take() {
                if self.state.lock().may_begin(&assignment) && running.insert(assignment.tenant.name.clone()) {
                    duties.push(Box::pin(async move { (self.fulfil(&assignment).await, assignment) }));
                }
            }
            tokio::select! {
                Some((ended, assignment)) = duties.next() => {
                    running.remove(&assignment.tenant.name);
                    let pause = self.request.round * RETRY_ROUNDS;
                    if self.state.lock().note(&assignment, ended, pause) {
                        self.has_news.notify_one();
                    }
                }
                () = self.has_assigned.notified() => {}
            }
        }
    }
}
