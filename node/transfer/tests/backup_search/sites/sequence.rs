//! Takes the steps of one sequence.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::homes::{NameStanding, PromotionOrder};
use althing_admin::tenants::TenantPhase;
use althing_backup::catalog::{Point, plan_restore};
use althing_backup::owners::name_of;
use althing_backup::storage::Storage;
use althing_transfer::migration::{self, MigrationRequest, MigrationSource};
use tokio::sync::RwLock;
use tokio::time::sleep;

use super::Outcome;
use super::lineage::{Lineage, Place};
use super::site::{NAMES, SiteCluster};
use super::step::{Scope, Step, TENANTS};
use crate::clock::{self, DAY};
use crate::frontend::SilentFrontend;
use crate::gateway::{Gateway, SiteFault};
use crate::server::BUCKET;
use crate::step::EXPIRY_AGE;
use crate::{COUNTED, LIMIT, POLL, count, eventually};

const USED: [&str; 3] = [DEFAULT_KEYSPACE, TENANTS[0], TENANTS[1]];
/// For how long a site looks for the other's request.
const REQUEST_WAIT: Duration = Duration::from_secs(3);

struct Site {
    clusters: Vec<Rc<SiteCluster>>,
    /// The cluster of each layout.
    layouts: BTreeMap<&'static str, &'static str>,
}

pub(super) struct SiteSequence {
    seed: u64,
    folder: PathBuf,
    /// Without it, the location is a folder, and the clock is the real one.
    gateway: Option<Arc<Gateway>>,
    sites: RefCell<Vec<Site>>,
    /// The layouts in Git.
    files: RefCell<BTreeMap<&'static str, &'static str>>,
    /// Each order that has been in Git.
    orders: RefCell<Vec<PromotionOrder>>,
    lineages: RefCell<BTreeMap<&'static str, Lineage>>,
    /// The tenants whose home was lost or forced away with no backup that could be loaded.
    unsaved: RefCell<BTreeSet<&'static str>>,
    /// Numbers clusters, orders and tenants.
    counter: Cell<usize>,
    /// Clients and the operator hold it for reading.
    pub(super) clients: RwLock<()>,
}

impl SiteSequence {
    pub(super) async fn run(
        seed: u64,
        folder: PathBuf,
        gateway: Option<Arc<Gateway>>,
        clusters: usize,
        steps: Vec<Step>,
    ) {
        let sequence = Self {
            seed,
            folder,
            gateway,
            sites: RefCell::default(),
            files: RefCell::new(TENANTS.map(|name| (name, NAMES[0])).into()),
            orders: RefCell::default(),
            lineages: RefCell::new(USED.map(|name| (name, Lineage::new(name.to_owned()))).into()),
            unsaved: RefCell::default(),
            counter: Cell::default(),
            clients: RwLock::new(()),
        };
        let steps = async {
            sequence.sites.borrow_mut().push(sequence.site(0, clusters));
            eventually("the first site has the location", async || {
                sequence.first(0).report().await
            })
            .await;
            sequence.sites.borrow_mut().push(sequence.site(1, clusters));
            for step in steps.into_iter().chain([Step::Settle]) {
                println!("{} {step:?}", clock::now() % 10_000);
                println!("{COUNTED}{}", format!("{step:?}").split('(').next().unwrap());
                Box::pin(sequence.take(step)).await;
            }
        };
        let clients = futures::future::join_all(USED.map(|name| sequence.use_tenant(name)));
        tokio::select! {
            () = steps => {}
            _ = async { futures::join!(clients, sequence.operate(), sequence.tick()) } => unreachable!(),
        }
    }

    fn next_number(&self) -> usize {
        self.counter.replace(self.counter.get() + 1)
    }

    /// The gateway tells the sites apart by the names of their buckets.
    fn url(&self, bucket: &str) -> String {
        match self.gateway {
            Some(_) => format!("s3://{bucket}/seed-{}", self.seed),
            None => self.folder.join("location").display().to_string(),
        }
    }

    /// Applies the files, with the last order.
    fn site(&self, site: usize, clusters: usize) -> Site {
        let numbers = Vec::from_iter((0..clusters).map(|_| self.next_number()));
        let cluster = |position| {
            SiteCluster::new(
                &self.folder,
                self.url(&format!("site-{site}")),
                site,
                &numbers,
                position,
            )
        };
        let clusters = Vec::from_iter((0..clusters).map(cluster).map(Rc::new));
        clusters[0].order.replace(self.orders.borrow().last().cloned());
        clusters.iter().for_each(|cluster| cluster.restart_agent());
        Site {
            clusters,
            layouts: self.files.borrow().clone(),
        }
    }

    pub(super) fn lineage(&self, name: &str) -> RefMut<'_, Lineage> {
        RefMut::map(self.lineages.borrow_mut(), |all| all.get_mut(name).unwrap())
    }

    fn clusters(&self) -> Vec<Rc<SiteCluster>> {
        self.sites
            .borrow()
            .iter()
            .flat_map(|site| site.clusters.clone())
            .collect()
    }

    fn of_site(&self, site: usize) -> Vec<Rc<SiteCluster>> {
        self.sites.borrow()[site].clusters.clone()
    }

    fn first(&self, site: usize) -> Rc<SiteCluster> {
        self.of_site(site).remove(0)
    }

    /// The cluster of each site that has a keyspace's layout.
    pub(super) fn clusters_with(&self, name: &str) -> Vec<Rc<SiteCluster>> {
        let has_it = |cluster: &Rc<SiteCluster>| {
            *self.sites.borrow()[cluster.site].layouts.get(name).unwrap_or(&NAMES[0]) == cluster.name
        };
        self.clusters().into_iter().filter(has_it).collect()
    }

    async fn tick(&self) {
        while self.gateway.is_some() {
            sleep(Duration::from_secs(1)).await;
            clock::advance(1);
        }
    }

    /// Also notes what the continuous backups report.
    async fn operate(&self) {
        loop {
            for position in 0.. {
                let _turn = self.clients.read().await;
                let Some(cluster) = self.clusters().into_iter().nth(position) else {
                    break;
                };
                let layouts = self.sites.borrow()[cluster.site].layouts.clone();
                cluster
                    .reconcile(
                        &layouts
                            .iter()
                            .filter(|(_, of)| **of == cluster.name)
                            .map(|(name, _)| *name)
                            .collect(),
                    )
                    .await;
                for (keyspace_id, progress) in cluster.backups().await.into_iter().flat_map(|report| report.keyspaces) {
                    let place = Place {
                        site: cluster.site,
                        cluster: cluster.member.id.clone(),
                        keyspace_id,
                    };
                    for lineage in self.lineages.borrow_mut().values_mut() {
                        lineage.note_reported(&place, progress.until.unwrap_or_default());
                    }
                }
            }
            sleep(POLL).await;
        }
    }

    fn fault(&self, site: usize, fault: Option<SiteFault>) {
        self.gateway
            .iter()
            .for_each(|gateway| gateway.disturb(&format!("site-{site}"), fault));
    }

    fn heal(&self, site: usize) {
        self.fault(site, None);
        self.of_site(site)
            .iter()
            .filter(|cluster| !cluster.has_agent())
            .for_each(|cluster| cluster.restart_agent());
    }

    fn declare(&self, site: usize, order: Option<PromotionOrder>) {
        let cluster = self.first(site);
        self.orders.borrow_mut().extend(order.clone());
        cluster.order.replace(order);
        if cluster.has_agent() {
            cluster.restart_agent();
        }
    }

    /// As `kubectl althing promote` writes it. `None` if the site has all tenants.
    async fn order(&self, site: usize, scope: Scope, force: bool) -> Option<PromotionOrder> {
        self.heal(site);
        let cluster = self.first(site);
        let report = eventually("the agent reports", async || cluster.report().await).await;
        let order = PromotionOrder {
            from: report.other_homes.into_iter().map(|home| home.cluster).collect(),
            to: cluster.member.id.clone(),
            keyspaces: USED
                .iter()
                .filter(|name| scope == Scope::One(name))
                .map(|name| (*name).to_owned())
                .collect(),
            force,
            id: Some(self.next_number().to_string()),
        };
        (!order.from.is_empty()).then_some(order)
    }

    /// Notes how far the bucket has a tenant's home, before that is given up.
    async fn give_up(&self, name: &'static str, site: usize) {
        let home = self.lineage(name).home().cloned();
        let (storage, mut backups) = (Storage::connect(&self.url(BUCKET)).await.unwrap(), Vec::new());
        for folder in storage
            .keyspaces()
            .await
            .unwrap()
            .iter()
            .filter(|folder| name_of(folder) == name)
        {
            backups.extend(storage.manifests(folder).await.unwrap());
        }
        backups.retain(|backup| {
            home.as_ref()
                .is_some_and(|home| (&backup.cluster, backup.keyspace_id) == (&home.cluster, Some(home.keyspace_id)))
        });
        match (
            home.filter(|home| home.site == site),
            plan_restore(&backups, Point::Latest),
        ) {
            (Some(home), Ok(plan)) => self.lineage(name).note_saved(&home, plan.through.0),
            // A promoted tenant has the backups from which it was loaded.
            _ if self.lineage(name).needs_own_backup(site) => drop(self.unsaved.borrow_mut().insert(name)),
            _ => {}
        }
        self.lineage(name).ousted.insert(site);
    }

    async fn force(&self, site: usize, scope: Scope, mut order: PromotionOrder) {
        for name in USED
            .into_iter()
            .filter(|name| [Scope::All, Scope::One(name)].contains(&scope))
        {
            if self
                .of_site(1 - site)
                .iter()
                .any(|one| order.from.contains(&one.member.id))
            {
                self.give_up(name, 1 - site).await;
            }
        }
        order.force = true;
        self.declare(site, Some(order));
        eventually("the order is read", async || self.first(site).report().await).await;
    }

    async fn take(&self, step: Step) {
        match step {
            Step::Wait(milliseconds) => sleep(Duration::from_millis(milliseconds)).await,
            Step::Settle => self.settle().await,
            Step::Plan(site, scope) => {
                if let Some(order) = self.order(site, scope, false).await {
                    self.declare(site, Some(order));
                }
            }
            Step::Consent(site) => {
                let began = Instant::now();
                while began.elapsed() < if self.gateway.is_some() { REQUEST_WAIT } else { LIMIT } {
                    if let Some(order) = self.first(site).report().await.and_then(|report| report.request) {
                        return self.declare(site, Some(order));
                    }
                    sleep(POLL).await;
                }
            }
            Step::Cancel(site) => self.declare(site, None),
            Step::Force(site, scope) => {
                if let Some(order) = self.order(site, scope, true).await {
                    self.force(site, scope, order).await;
                }
            }
            Step::Revert(site) => {
                let orders = self.orders.borrow().clone();
                self.declare(site, orders.get(self.next_number() % orders.len().max(1)).cloned());
            }
            Step::Lose(site) => {
                let (_turn, lost) = (self.clients.write().await, self.of_site(site));
                lost.iter().for_each(|cluster| cluster.destroy());
                for name in USED {
                    self.give_up(name, site).await;
                }
                self.sites.borrow_mut()[site] = self.site(site, lost.len());
            }
            Step::CutOff(site) => self.fault(site, Some(SiteFault::CutOff)),
            Step::LoseAnswer(site) => self.fault(site, Some(SiteFault::LostAnswer)),
            Step::RepeatWrites => self.gateway.as_ref().unwrap().repeat_writes().await,
            Step::StopAgents(site) => self.of_site(site).iter().for_each(|cluster| cluster.stop_agent()),
            Step::RestartAgents(site) => self.of_site(site).iter().for_each(|cluster| cluster.restart_agent()),
            Step::Move(name) => self.move_within_site(name).await,
            Step::Recreate(name) => {
                let site = self.lineage(name).home().unwrap().site;
                self.recreate(name, &self.clusters_with(name)[site]).await;
            }
            Step::DropStandby(name) => self.drop_standby(name).await,
            Step::Days => self.pass_days().await,
        }
    }

    async fn move_within_site(&self, name: &'static str) {
        let site = self.lineage(name).home().unwrap().site;
        let source = self.clusters_with(name).remove(site);
        let Some(target) = self
            .of_site(site)
            .into_iter()
            .find(|cluster| cluster.name != source.name)
        else {
            return;
        };
        let request = MigrationRequest {
            target_name: Some(target.name.to_owned()),
            ..MigrationRequest::default()
        };
        let (from, frontend) = (
            MigrationSource::Cluster(source.member.endpoints(None)),
            SilentFrontend::new(&self.folder),
        );
        Box::pin(migration::run(
            &request,
            from,
            target.member.endpoints(Some(name)),
            &frontend,
        ))
        .await
        .unwrap();
        self.sites.borrow_mut()[site].layouts.insert(name, target.name);
        if self.next_number().is_multiple_of(2) {
            self.files.borrow_mut().insert(name, target.name);
        }
    }

    /// Waits until the location has the purge: a loss before that would bring the former tenant back.
    async fn recreate(&self, name: &'static str, cluster: &SiteCluster) {
        let _turn = self.clients.write().await;
        cluster.free_name(name).await;
        // As the manual says for a name that is used again.
        for other in self.clusters() {
            let Some(list) = other.list().await else { continue };
            if list.departure(name).is_some() {
                other.member.free(name).await;
            } else if list.named(name).is_some() {
                let is_creator = other.report().await.is_none_or(|report| report.creates_names);
                if is_creator || self.next_number().is_multiple_of(2) {
                    other.free_name(name).await;
                }
            }
        }
        *self.lineage(name) = Lineage::new(format!("{name}-{}", self.next_number()));
        self.unsaved.borrow_mut().remove(name);
    }

    async fn drop_standby(&self, name: &'static str) {
        for cluster in self.clusters_with(name) {
            let standby = cluster
                .report()
                .await
                .and_then(|mut report| report.standbys.remove(name));
            let tenant = cluster.list().await.and_then(|list| list.named(name).cloned());
            // Under an order, it may be the home in a moment, and then a purge is meant.
            let is_ordered = self.clusters().iter().any(|one| one.order.borrow().is_some());
            if let Some(tenant) =
                tenant.filter(|tenant| tenant.phase == TenantPhase::Loading && standby.is_some() && !is_ordered)
            {
                cluster.member.purge(&tenant.uid).await;
            }
        }
    }

    /// A home that runs makes its full backups meanwhile, unless it is cut off.
    async fn pass_days(&self) {
        self.heal(1);
        for _ in 0..=EXPIRY_AGE / DAY {
            clock::advance(DAY);
            sleep(Duration::from_millis(2_500)).await;
            eventually("the table is renewed", async || self.first(1).report().await).await;
            if self.gateway.as_ref().unwrap().expire(EXPIRY_AGE).await {
                count(Outcome::Expired);
            }
        }
        for name in USED {
            let (storage, mut has_full) = (Storage::connect(&self.url(BUCKET)).await.unwrap(), false);
            let home = self
                .lineage(name)
                .home()
                .map(|home| (home.cluster.clone(), Some(home.keyspace_id)));
            for folder in storage
                .keyspaces()
                .await
                .unwrap()
                .iter()
                .filter(|folder| name_of(folder) == name)
            {
                let mut backups = storage.manifests(folder).await.unwrap();
                backups.retain(|backup| Some((backup.cluster.clone(), backup.keyspace_id)) == home);
                has_full |= plan_restore(&backups, Point::Latest).is_ok();
            }
            if !has_full {
                self.unsaved.borrow_mut().insert(name);
            }
        }
    }

    /// Takes the place of clusters that are lost, at a site that the seed chooses.
    async fn recover(&self) {
        let site = self.next_number() % 2;
        if let Some(mut order) = self.order(site, Scope::All, true).await {
            order
                .from
                .retain(|id| self.clusters().iter().all(|cluster| cluster.member.id != *id));
            if !order.from.is_empty() {
                println!("  recovers at site {site}");
                self.force(site, Scope::All, order).await;
            }
        }
    }

    /// Why a tenant has not come to rest. Its standby must have what was written until `since`.
    async fn unrest(&self, name: &'static str, since: u64) -> Result<(), String> {
        let (mut homes, mut unrest) = (Vec::new(), Ok(()));
        for cluster in self.clusters_with(name) {
            let report = cluster.report().await.ok_or("no report")?;
            let (standing, standby) = (report.standing(name), report.standbys.get(name));
            let says = format!("{name} is {standing:?} at {}, with {standby:?}", cluster.member.id);
            if let NameStanding::Unloadable(why) = &standing {
                assert!(self.unsaved.borrow().contains(name), "{says}");
                println!("  {name} is closed: {why}");
                count(Outcome::ClosedWithReason);
                if name == DEFAULT_KEYSPACE {
                    return Ok(());
                }
                if cluster.list().await.is_some_and(|list| list.named(name).is_some()) {
                    // Its agent gives it the UID that is to be purged.
                    sleep(Duration::from_secs(2)).await;
                    self.recreate(name, &cluster).await;
                }
                return Err(says);
            }
            cluster.discard_unsaved(name).await;
            match self.place(&cluster, name).await {
                Some(place) if standing == NameStanding::Here => homes.push(place),
                None if standby
                    .is_some_and(|standby| standby.current_at > Some(since) && standby.failure.is_none()) => {}
                None if name == DEFAULT_KEYSPACE && self.unsaved.borrow().contains(name) && standby.is_some() => {}
                Some(_) | None => unrest = Err(says),
            }
        }
        unrest?;
        let lineage = self.lineage(name);
        let is_used = homes.len() == 1 && lineage.home() == homes.first() && lineage.writes_at_home() > 1;
        is_used.then_some(()).ok_or(format!(
            "{name} serves at {homes:?}, and was used last at {:?}",
            lineage.home()
        ))
    }

    /// Whether a planned promotion that both sites declare is under way.
    async fn is_promoting(&self) -> bool {
        let [one, other] = [0, 1].map(|site| self.first(site).order.borrow().clone());
        let mut is_promoting = false;
        for site in 0..2 {
            is_promoting |= self
                .first(site)
                .report()
                .await
                .is_none_or(|report| report.is_promoting && one == other);
        }
        is_promoting
    }

    async fn settle(&self) {
        (0..2).for_each(|site| self.heal(site));
        let (began, since) = (Instant::now(), clock::now());
        loop {
            self.recover().await;
            let mut unrest = Vec::from_iter(self.is_promoting().await.then(|| "a promotion is under way".to_owned()));
            for name in USED {
                unrest.extend(self.unrest(name, since).await.err());
            }
            if unrest.is_empty() {
                break;
            }
            assert!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {unrest:#?}");
            sleep(POLL * 2).await;
        }
        self.lineages.borrow_mut().values_mut().for_each(Lineage::settle);
        self.unsaved.borrow_mut().retain(|name| *name == DEFAULT_KEYSPACE);
    }
}
