//! Carries the steps out, in the clusters and in the model.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::tenants::TenantInfo;
use althing_admin::transfer::TransferReport;
use althing_backup::catalog::{Point, date};
use althing_transfer::backup::{self, BackupMode, BackupRequest, BackupScope};
use althing_transfer::migration::{self, MigrationRequest, MigrationSource};
use althing_transfer::restore::{self, RestoreRequest, RestoreScope, RollbackOrder};
use althing_transfer::{BackupLocation, TransferError};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use tonic::Code;

use crate::clock::{self, DAY, HOUR};
use crate::cluster::Cluster;
use crate::followers::Follower;
use crate::frontend::SilentFrontend;
use crate::gateway::Gateway;
use crate::model::{Home, State, Tenant, Write};
use crate::promises::{Ground, Promise, Promises, Saver, WINDOW_UNDER_RULE};
use crate::server::BUCKET;
use crate::step::{Action, EXPIRY_AGE, OutageKind, Plan, Schedule, Step};
use crate::{Outcome, count, eventually};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// Seconds that pass twice in an outage of a follower: before a further write, and after it.
const OUTAGE_SECONDS: u64 = 20;

pub(crate) struct Sequence {
    pub(crate) folder: PathBuf,
    /// Its folder in the bucket.
    pub(crate) prefix: String,
    pub(crate) frontend: SilentFrontend,
    pub(crate) http: reqwest::Client,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) dice: StdRng,
    has_expiry_rule: bool,
    pub(crate) has_expired_objects: bool,
    /// The second one starts with the first move.
    pub(crate) sites: Vec<Cluster>,
    /// Takes the copies of single tenants. It has no backups.
    pub(crate) scratch: Option<Cluster>,
    pub(crate) followers: Vec<Follower>,
    /// All that there have been.
    pub(crate) tenants: Vec<Tenant>,
    /// Their numbers, by site and keyspace id.
    pub(crate) keyspaces: BTreeMap<(usize, u32), usize>,
    pub(crate) promises: Promises,
    last_number: i64,
}

impl Sequence {
    pub(crate) async fn run(seed: u64, plan: &Plan, folder: PathBuf, gateway: Arc<Gateway>) {
        let mut sequence = Self {
            frontend: SilentFrontend::new(&folder),
            folder,
            prefix: seed.to_string(),
            http: althing_admin::http::direct().build().unwrap(),
            gateway,
            dice: StdRng::seed_from_u64(!seed),
            has_expiry_rule: plan.has_expiry_rule,
            has_expired_objects: false,
            sites: Vec::new(),
            scratch: None,
            followers: Vec::new(),
            tenants: Vec::new(),
            keyspaces: BTreeMap::new(),
            promises: Promises::default(),
            last_number: 0,
        };
        println!("expiry rule: {}", plan.has_expiry_rule);
        sequence.add_site().await;
        for (number, step) in plan.steps.iter().enumerate() {
            clock::advance(step.pause);
            println!("step {number} at {} = {}: {step:?}", clock::now(), date(clock::now()));
            sequence.take(step).await;
            sequence.verify_suspects().await;
        }
        // What they have promised must hold without them.
        sequence.followers.clear();
        clock::advance(OUTAGE_SECONDS);
        if plan.has_expiry_rule && sequence.dice.random_bool(0.5) {
            println!("last step: the newest backups grow old");
            sequence.idle(WINDOW_UNDER_RULE - HOUR).await;
        }
        sequence.verify_finally().await;
    }

    /// One that no key, lease or keyspace has had.
    pub(crate) fn new_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    async fn take(&mut self, step: &Step) {
        let tenant = self.tenant(step.name).await;
        let saver = |schedule: Schedule| Saver {
            schedule,
            site: self.tenants[tenant].home.site,
            only: (!schedule.is_of_all()).then_some(step.name),
        };
        count(step.action);
        self.gateway.prepare(step.outage);
        match step.action {
            Action::Write => {
                for _ in 0..self.dice.random_range(1..4) {
                    self.write_keys(tenant).await;
                }
            }
            Action::ChangeLeases => self.change_leases(tenant).await,
            Action::Full(schedule) => self.back_up(saver(schedule), BackupMode::Full).await,
            Action::Changes(schedule) => self.back_up(saver(schedule), BackupMode::Changes).await,
            Action::Follow(schedule) => self.follow(saver(schedule)),
            Action::KillFollowers => self.followers.clear(),
            Action::InterruptFollowers => {
                self.write_keys(tenant).await;
                self.interrupt_followers().await;
            }
            Action::Idle(seconds) => self.idle(seconds).await,
            Action::RollBack => self.roll_back(tenant).await,
            Action::Move => self.move_tenant(tenant).await,
            Action::Purge => self.purge(tenant).await,
            Action::Verify => self.verify_some().await,
        }
        if step.outage.is_some() && !self.followers.is_empty() {
            self.prolong_outage(tenant).await;
        }
        self.gateway.struck().into_iter().for_each(count);
        self.gateway.prepare(None);
        self.await_followers(0).await;
    }

    /// Lets the followers meet the step's outage, and clients write meanwhile.
    async fn prolong_outage(&mut self, tenant: usize) {
        let has_met = async || (self.poll_followers(0).await || self.gateway.struck().is_some()).then_some(());
        eventually("the followers save the step, or fail", has_met).await;
        if self.gateway.struck().is_some_and(OutageKind::lasts) {
            count(Outcome::WriteInOutageOfFollower);
            clock::advance(OUTAGE_SECONDS);
            self.write_keys(tenant).await;
            clock::advance(OUTAGE_SECONDS);
            self.poll_followers(0).await;
        }
    }

    async fn add_site(&mut self) {
        let site = self.sites.len();
        self.sites.push(Cluster::start(&self.folder, site).await);
        let default = self.sites[site].serving(DEFAULT_KEYSPACE).await;
        self.add_tenant(DEFAULT_KEYSPACE, site, default);
    }

    fn add_tenant(&mut self, name: &'static str, site: usize, listed: TenantInfo) -> usize {
        let (number, keyspace_id) = (self.tenants.len(), listed.keyspace_id);
        println!("  tenant {number} is {name}, {}", listed.uid);
        let empty = State {
            revision: 1,
            ..State::default()
        };
        self.keyspaces.insert((site, keyspace_id), number);
        self.tenants.push(Tenant {
            name,
            uid: listed.uid,
            home: Home { site, keyspace_id },
            is_purged: false,
            states: vec![(clock::now(), empty)],
        });
        number
    }

    /// A living one of this name, which is created if there is none.
    async fn tenant(&mut self, name: &'static str) -> usize {
        let is_meant = |number: &usize| self.tenants[*number].name == name && !self.tenants[*number].is_purged;
        if let Some(number) = (0..self.tenants.len()).filter(is_meant).choose(&mut self.dice) {
            return number;
        }
        if self.tenants.iter().any(|tenant| tenant.name == name) {
            count(Outcome::NameReused);
        }
        let listed = self.sites[0].create(name).await;
        let tenant = self.add_tenant(name, 0, listed);
        self.write_keys(tenant).await;
        tenant
    }

    async fn write(&mut self, tenant: usize, write: Write) {
        let tenant = &mut self.tenants[tenant];
        let (client, next) = (
            self.sites[tenant.home.site].client(tenant.name).await,
            tenant.present().after(&write),
        );
        println!("  {}: {write:?}, revision {}", tenant.name, next.revision);
        // A lease that a rollback has brought back for a second may be gone.
        if let Err(status) = client.write(&write).await {
            assert!(
                matches!(write, Write::Revoke(_)) && status.code() == Code::NotFound,
                "{status}"
            );
        }
        let served = client.keys(0).await.unwrap();
        assert_eq!((served.revision, &served.keys), (next.revision, &next.keys));
        tenant.states.push((clock::now(), next));
    }

    async fn write_keys(&mut self, tenant: usize) {
        let (key, number) = (KEYS.choose(&mut self.dice).unwrap().to_string(), self.new_number());
        let put = |lease| Write::Put {
            key: key.clone(),
            value: format!("value {number}"),
            lease,
        };
        let write = match (
            self.dice.random_range(0..10),
            self.tenants[tenant].present().lease_with_keys(),
        ) {
            (0..2, _) => Write::Delete(key),
            (2, Some(lease)) => Write::Revoke(lease),
            (3..5, Some(lease)) => put(lease),
            (3..5, None) => {
                self.write(tenant, Write::Grant(number)).await;
                put(number)
            }
            _ => put(0),
        };
        self.write(tenant, write).await;
    }

    async fn change_leases(&mut self, tenant: usize) {
        let (number, present) = (self.new_number(), self.tenants[tenant].present());
        let mut leases = present.leases.iter().copied();
        let keyless = leases.find(|lease| Some(*lease) != present.lease_with_keys());
        self.write(tenant, keyless.map_or(Write::Grant(number), Write::Revoke))
            .await;
    }

    async fn idle(&mut self, seconds: u64) {
        let end = clock::now() + seconds;
        while clock::now() < end {
            clock::advance(DAY.min(end - clock::now()));
            self.await_followers(clock::now()).await;
            if self.has_expiry_rule {
                self.promises.expiry_horizon = clock::now() - WINDOW_UNDER_RULE;
                self.has_expired_objects |= self.gateway.expire(EXPIRY_AGE).await;
            }
        }
    }

    pub(crate) fn location(&self, name: Option<&str>) -> BackupLocation {
        BackupLocation {
            url: format!("s3://{BUCKET}/{}", self.prefix),
            name: name.map(str::to_owned),
            key_files: Vec::new(),
        }
    }

    pub(crate) fn backup_request(&self, saver: Saver, mode: BackupMode) -> BackupRequest {
        BackupRequest {
            location: self.location(None),
            scope: saver.only.map_or(BackupScope::Cluster, |_| BackupScope::Keyspace),
            mode,
            full_every: std::time::Duration::from_secs(DAY),
            writer: saver.schedule.writer(),
        }
    }

    pub(crate) fn restore_request(&self, scope: RestoreScope, point: Point) -> RestoreRequest {
        RestoreRequest {
            location: self.location(None),
            scope,
            point,
            history: None,
            tenant: None,
            prefix: String::new(),
            owns_prefix: false,
            no_login_needed: false,
        }
    }

    /// Fails unless an outage explains the failure of a command.
    fn excuse(&self, error: &TransferError) {
        println!("  failed: {error}");
        let is_excused = self.gateway.struck().is_some_and(OutageKind::may_fail_command);
        assert!(is_excused, "the command has failed without a cause: {error}");
    }

    async fn back_up(&mut self, saver: Saver, mode: BackupMode) {
        let (request, endpoints) = (
            self.backup_request(saver, mode),
            self.sites[saver.site].endpoints(saver.only),
        );
        let (report, is_whole) = tokio::select! {
            ended = backup::run(&request, endpoints, &self.frontend) => match ended {
                Ok(report) => (report, true),
                Err(error) => {
                    // Only a backup of all keyspaces joins another cluster's location.
                    let is_foreign = saver.only.is_some() && !self.promises.has_joined(saver.site);
                    if !(is_foreign && error.to_string().contains("backups of another cluster")) {
                        self.excuse(&error);
                    }
                    (error.done().clone(), false)
                }
            },
            () = self.gateway.down() => (TransferReport::default(), false),
        };
        println!("  reported: {}", report.to_json());
        if self.gateway.has_deleted() {
            count(Outcome::Pruned);
            self.promises
                .note_pruning(saver, report.from.unwrap_or(u64::MAX), clock::now());
        }
        let is_saved = |tenant: &Tenant| {
            saver.saves(tenant) && (is_whole || report.keyspace_ids.contains(&tenant.home.keyspace_id))
        };
        for tenant in (0..self.tenants.len()).filter(|number| is_saved(&self.tenants[*number])) {
            let promise = |time, ground| Promise {
                saver,
                tenant,
                time,
                ground,
                is_of_cluster: is_whole && saver.only.is_none(),
            };
            if let Some(until) = report.until {
                let is_full = mode == BackupMode::Full;
                self.promises.add(promise(
                    until,
                    if is_full { Ground::FullRun } else { Ground::ChangesRun },
                ));
                if !is_whole {
                    count(Outcome::PartlySaved);
                }
            }
            match (report.from, saver.only) {
                (Some(from), Some(_)) => self.promises.add(promise(from, Ground::WindowStart)),
                (Some(from), None) => self.promises.add_if_saved(promise(from, Ground::WindowStart)),
                (None, _) => {}
            }
        }
    }

    /// Takes over the state with which a loaded keyspace begins.
    async fn arrive(&mut self, number: usize, site: usize, loaded: State) {
        let tenant = &mut self.tenants[number];
        let TenantInfo { uid, keyspace_id, .. } = self.sites[site].serving(tenant.name).await;
        assert_eq!(uid, tenant.uid);
        assert!(loaded.revision > tenant.present().revision, "{loaded:?}");
        let ending = loaded.lease_with_keys().filter(|lease| !loaded.leases.contains(lease));
        tenant.home = Home { site, keyspace_id };
        tenant.states.push((clock::now(), loaded));
        self.keyspaces.insert((site, keyspace_id), number);
        if let Some(lease) = ending {
            self.write(number, Write::Revoke(lease)).await;
        }
    }

    async fn roll_back(&mut self, tenant: usize) {
        let holding = self.promises.holding(&self.tenants).into_iter();
        let Some(promise) = holding
            .filter(|promise| promise.tenant == tenant)
            .choose(&mut self.dice)
        else {
            return;
        };
        println!("  rolls back to {promise:?}");
        let order = RollbackOrder {
            keep_days: None,
            save_as: format!("before-{}", self.new_number()),
            holder: None,
            state: None,
            force: false,
        };
        let Tenant { name, home, .. } = self.tenants[tenant];
        let request = self.restore_request(RestoreScope::Rollback(order), Point::Time(promise.time));
        let endpoints = self.sites[home.site].endpoints(Some(name));
        let mut rollback = Box::pin(restore::run(&request, &endpoints, &self.frontend));
        // A kill would leave its stage, which holds the next rollback up for ten minutes.
        let ended = tokio::select! {
            ended = &mut rollback => ended,
            () = self.gateway.down() => {
                self.gateway.prepare(None);
                (&mut rollback).await
            }
        };
        drop(rollback);
        match ended {
            Ok(report) => {
                let loaded = self.sites[home.site].client(name).await.restored().await;
                self.tenants[tenant].judge(promise.expected(), &loaded, report.restored);
                self.arrive(tenant, home.site, loaded).await;
                count(Outcome::RolledBack);
            }
            Err(error) => self.excuse(&error),
        }
    }

    async fn move_tenant(&mut self, tenant: usize) {
        if self.sites.len() == 1 {
            self.add_site().await;
        }
        let Tenant { name, home, .. } = self.tenants[tenant];
        let (source, target) = (&self.sites[home.site], &self.sites[1 - home.site]);
        let dropped = async || target.tenants().await.named(name).is_none().then_some(());
        eventually("the target has dropped its earlier keyspace", dropped).await;
        let (request, from) = (
            MigrationRequest::default(),
            MigrationSource::Cluster(source.endpoints(None)),
        );
        let moved = migration::run(&request, from, target.endpoints(Some(name)), &self.frontend);
        println!("  {}", Box::pin(moved).await.unwrap().summary);
        let (loaded, before) = (
            target.client(name).await.present().await,
            self.tenants[tenant].present(),
        );
        assert_eq!((&loaded.keys, &loaded.leases), (&before.keys, &before.leases));
        self.promises.arrivals.insert(tenant, clock::now());
        self.arrive(tenant, 1 - home.site, loaded).await;
    }

    async fn purge(&mut self, tenant: usize) {
        let tenant = &mut self.tenants[tenant];
        self.sites[tenant.home.site].purge(&tenant.uid).await;
        tenant.is_purged = true;
        for site in &self.sites {
            site.free(tenant.name).await;
        }
    }
}
