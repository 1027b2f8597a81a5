//! Restores into real clusters, and compares that with the model. A promised point must restore; any other may be refused.

use std::collections::BTreeSet;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::tenants::TenantPhase;
use althing_backup::BackupError;
use althing_backup::catalog::Point;
use althing_backup::manifest::Content;
use althing_backup::owners::{Folder, Owner, name_of};
use althing_backup::storage::Storage;
use althing_backup::target::Nowhere;
use althing_backup::work::restore::{Restore, RestoreOptions};
use althing_transfer::TransferError;
use althing_transfer::backup::{self, CheckScope};
use althing_transfer::restore::{self, RestoreScope};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::cluster::Cluster;
use crate::model::Expected;
use crate::promises::Promise;
use crate::sequence::Sequence;
use crate::{Outcome, clock, count};

/// The numbers of the clusters that are restored into, after those of the sites.
const SCRATCH: usize = 2;
const SUCCESSOR: usize = 3;
/// Promises that are tried at the end of a sequence.
const FINAL_PROMISES: usize = 2;

/// The times after these words of a refusal.
fn times_after(refusal: &TransferError, words: &str) -> Vec<u64> {
    let text = refusal.to_string();
    let named = text
        .split_once(words)
        .and_then(|(_, rest)| rest.split([';', '\n']).next());
    let times = named.unwrap_or_default().split(' ');
    let times = times.filter_map(|word| word.parse::<jiff::Timestamp>().ok());
    times.map(|time| time.as_second().cast_unsigned()).collect()
}

/// Which backups of a tenant are restored.
struct Wanted {
    tenant: usize,
    point: Point,
    name: String,
    history: Option<String>,
}

/// The revision that the product's reader finds.
async fn dry_run(storage: &Storage, wanted: &Wanted, uid: &str) -> Result<i64, BackupError> {
    let folder = Folder::of(storage, &wanted.name, Owner::new(uid)).await?;
    let reader = Restore {
        storage,
        keyspace: folder.name(),
        keys: &[],
        prefix: Default::default(),
        report: &|_| {},
        note: &|_| {},
    };
    let options = RestoreOptions {
        history: wanted.history.as_deref(),
        clusters: Some(&folder.clusters()),
        ..RestoreOptions::default()
    };
    Ok(reader.run(wanted.point, None, &Nowhere, options).await?.0.through.0)
}

impl Sequence {
    pub(crate) async fn verify_some(&mut self) {
        self.verify_promises(1).await;
        self.verify_other_time().await;
    }

    pub(crate) async fn verify_finally(&mut self) {
        self.verify_suspects().await;
        self.verify_promises(FINAL_PROMISES).await;
        self.verify_other_time().await;
        if self.dice.random_bool(0.5) {
            self.verify_listed().await;
        } else {
            self.verify_checked().await;
        }
        self.verify_cluster().await;
    }

    /// As a person names them. Both clusters have a `default`, so that needs its history.
    fn wanted(&self, tenant: usize, point: Point) -> Wanted {
        let (name, site) = (self.tenants[tenant].name, self.tenants[tenant].home.site);
        Wanted {
            tenant,
            point,
            name: name.to_owned(),
            history: (name == DEFAULT_KEYSPACE).then(|| self.sites[site].id.clone()),
        }
    }

    /// Restores a copy. Fails if that succeeds with another state.
    async fn restore_copy(&mut self, wanted: Wanted, expected: Expected) -> Result<(), TransferError> {
        if self.scratch.is_none() {
            self.scratch = Some(Cluster::start(&self.folder, SCRATCH).await);
        }
        let copy = format!("copy-{}", self.new_number());
        let (scratch, tenant) = (self.scratch.as_ref().unwrap(), &self.tenants[wanted.tenant]);
        let mut request = self.restore_request(RestoreScope::Keyspace, wanted.point);
        (request.location.name, request.history) = (Some(wanted.name), wanted.history);
        request.tenant = Some(tenant.uid.clone());
        let report = restore::run(&request, &scratch.endpoints(Some(&copy)), &self.frontend).await?;
        tenant.judge(expected, &scratch.client(&copy).await.restored().await, report.restored);
        count(Outcome::Restored);
        Ok(())
    }

    async fn must_restore(&mut self, wanted: Wanted, expected: Expected, why: &str) {
        println!("  restores {why}");
        if let Err(error) = self.restore_copy(wanted, expected).await {
            panic!("{why} cannot be restored: {error}");
        }
    }

    /// Restores each promised time that a dry run cannot, or gives another revision for. To restore all would take a minute.
    pub(crate) async fn verify_suspects(&mut self) {
        let (mirror, mut seen) = (self.gateway.mirror(&self.prefix), BTreeSet::new());
        for promise in self.promises.holding(&self.tenants) {
            if !seen.insert((promise.tenant, promise.time)) {
                continue;
            }
            let wanted = self.wanted(promise.tenant, Point::Time(promise.time));
            let tenant = &self.tenants[promise.tenant];
            let found = dry_run(&mirror, &wanted, &tenant.uid).await;
            if !found.is_ok_and(|revision| tenant.may_have(promise.expected(), revision)) {
                self.must_restore(wanted, promise.expected(), &format!("the suspect {promise:?}"))
                    .await;
            }
            count(promise.ground);
        }
    }

    /// Tries so many, first those of different grounds.
    async fn verify_promises(&mut self, most: usize) {
        let mut holding = self.promises.holding(&self.tenants);
        holding.shuffle(&mut self.dice);
        let mut tried = Vec::<Promise>::new();
        while tried.len() < most {
            let likeness = |promise: &&Promise| tried.iter().filter(|one| one.ground == promise.ground).count();
            let Some(&promise) = holding.iter().min_by_key(likeness) else {
                return;
            };
            holding.retain(|other| (other.tenant, other.time) != (promise.tenant, promise.time));
            let wanted = self.wanted(promise.tenant, Point::Time(promise.time));
            self.must_restore(wanted, promise.expected(), &format!("{promise:?}"))
                .await;
            tried.push(promise);
            let tenant = &self.tenants[promise.tenant];
            let outcomes = [
                (tenant.is_purged, Outcome::RestoredAfterPurge),
                (tenant.home.site != promise.saver.site, Outcome::RestoredAfterMove),
                (promise.saver.site > 0, Outcome::RestoredFromSecondCluster),
                (self.has_expired_objects, Outcome::RestoredAfterExpiry),
            ];
            outcomes
                .iter()
                .filter(|(holds, _)| *holds)
                .for_each(|(_, outcome)| count(outcome));
        }
    }

    /// One around a change of any tenant.
    fn draw_time(&mut self) -> u64 {
        let states = self.tenants.iter().flat_map(|tenant| &tenant.states);
        let changes = Vec::from_iter(states.map(|(since, _)| *since));
        let shift = [-8, -1, 0, 6, 40, 4_000].choose(&mut self.dice).unwrap();
        let time = changes.choose(&mut self.dice).unwrap().strict_add_signed(*shift);
        time.min(clock::now())
    }

    async fn verify_other_time(&mut self) {
        let (tenant, time) = (self.dice.random_range(0..self.tenants.len()), self.draw_time());
        println!("  tries tenant {tenant} at {time}");
        let wanted = self.wanted(tenant, Point::Time(time));
        let Err(refusal) = self.restore_copy(wanted, Expected::At(time)).await else {
            return;
        };
        println!("  refused: {refusal}");
        for time in times_after(&refusal, "the nearest times are") {
            let why = format!("the nearest time {time} of tenant {tenant}");
            self.must_restore(self.wanted(tenant, Point::Time(time)), Expected::At(time), &why)
                .await;
            count(Outcome::NearestTime);
        }
    }

    /// Restores a line of `backup --list`.
    async fn verify_listed(&mut self) {
        let (storage, mut listed) = (Storage::connect(&self.location(None).url).await.unwrap(), Vec::new());
        for folder in storage.keyspaces().await.unwrap() {
            listed.extend(storage.list(&folder).await.unwrap().manifests);
        }
        // The expiry rule leaves changes without their full backup.
        listed.retain(|backup| matches!(backup.content, Content::Full { .. }) || !self.has_expired_objects);
        let Some(backup) = listed.choose(&mut self.dice) else {
            return;
        };
        let (uid, revision) = (&backup.tenant().unwrap().uid, backup.content.through());
        let wanted = Wanted {
            tenant: self.tenants.iter().position(|tenant| tenant.uid == *uid).unwrap(),
            point: Point::Revision(revision),
            name: name_of(&backup.keyspace).to_owned(),
            history: Some(backup.cluster.clone()),
        };
        let why = format!("the listed {}", backup.folder());
        self.must_restore(wanted, Expected::Revision(revision.0), &why).await;
        count(Outcome::Listed);
    }

    /// The time of the newest promise for a tenant, by any site or by one.
    fn newest_promised(&self, tenant: usize, site: Option<usize>) -> Option<u64> {
        let mut holding = self.promises.holding(&self.tenants);
        holding.retain(|promise| promise.tenant == tenant && site.is_none_or(|site| site == promise.saver.site));
        holding.iter().map(|promise| promise.time).max()
    }

    /// Restores what `backup --check` accepts, which is no older than any promise.
    async fn verify_checked(&mut self) {
        let tenant = self.dice.random_range(0..self.tenants.len());
        let (wanted, promised) = (self.wanted(tenant, Point::Latest), self.newest_promised(tenant, None));
        let scope = CheckScope::Keyspace {
            name: Some(&wanted.name),
            tenant: Some(&self.tenants[tenant].uid),
        };
        match backup::check(&self.location(None), scope, wanted.history.as_deref(), &self.frontend).await {
            Ok(report) => {
                let (revision, model) = (report.revision.unwrap(), &self.tenants[tenant]);
                let (_, checked) = model
                    .states
                    .iter()
                    .find(|(_, state)| state.revision == revision)
                    .unwrap();
                model.judge(Expected::Since(promised.unwrap_or(0)), checked, Some(revision));
                let why = format!("the checked revision {revision} of tenant {tenant}");
                self.must_restore(wanted, Expected::Revision(revision), &why).await;
                count(Outcome::Checked);
            }
            Err(error) => assert!(promised.is_none(), "the check of tenant {tenant} fails: {error}"),
        }
    }

    /// Restores all keyspaces of a site into a new cluster.
    async fn verify_cluster(&mut self) {
        let mut holding = self.promises.holding(&self.tenants);
        holding.retain(|promise| promise.is_of_cluster);
        let Some(&promise) = holding.choose(&mut self.dice) else {
            return;
        };
        let (site, successor) = (promise.saver.site, Cluster::start(&self.folder, SUCCESSOR).await);
        let (mut point, mut outcome) = (Point::Time(promise.time), Outcome::ClusterAtPromisedTime);
        match self.dice.random_range(0..3) {
            0 => {
                let (location, history) = (self.location(None), Some(self.sites[site].id.as_str()));
                match backup::check(&location, CheckScope::Cluster, history, &self.frontend).await {
                    Ok(_) => (point, outcome) = (Point::Latest, Outcome::ClusterChecked),
                    Err(error) => println!("  the check of site {site} fails: {error}"),
                }
            }
            1 => {
                let time = self.draw_time();
                let Err(refusal) = self.restore_cluster(site, &successor, Point::Time(time)).await else {
                    return;
                };
                println!("  refused: {refusal}");
                // It has restored the others, so the cluster is used.
                if refusal.done().history.is_some() {
                    return;
                }
                if let Some(time) = times_after(&refusal, "all keyspaces were saved are").choose(&mut self.dice) {
                    (point, outcome) = (Point::Time(*time), Outcome::ClusterAtNearestTime);
                }
            }
            _ => {}
        }
        let restored = self.restore_cluster(site, &successor, point).await;
        let restored = restored.unwrap_or_else(|error| panic!("{outcome:?}: site {site} is not restored: {error}"));
        let is_due = |other: &&Promise| other.saver.site == site && point == Point::Time(other.time);
        for due in holding.iter().filter(is_due) {
            if !restored.contains(&due.tenant) {
                assert!(self.has_successor(due.tenant), "the restore has left out {due:?}");
                let wanted = self.wanted(due.tenant, point);
                self.must_restore(wanted, due.expected(), &format!("the closed {due:?}"))
                    .await;
            }
        }
        count(outcome);
    }

    /// Whether its name has gone to another tenant. A restore of all keyspaces then leaves it closed, to be restored alone by its UID.
    fn has_successor(&self, tenant: usize) -> bool {
        let (former, later) = (&self.tenants[tenant], &self.tenants[tenant + 1..]);
        former.is_purged && later.iter().any(|later| later.name == former.name)
    }

    /// Fails if a tenant serves another state afterwards. Returns those that serve.
    async fn restore_cluster(&self, site: usize, into: &Cluster, point: Point) -> Result<Vec<usize>, TransferError> {
        println!("  restores site {site} at {point:?}");
        let mut request = self.restore_request(RestoreScope::Cluster, point);
        request.history = Some(self.sites[site].id.clone());
        let failure = match restore::run(&request, &into.endpoints(None), &self.frontend).await {
            Err(error) if error.done().history.is_none() => return Err(error),
            ended => ended.err(),
        };
        let (mut restored, listed) = (Vec::new(), into.tenants().await.tenants);
        let mut may_fail = listed.iter().any(|listed| listed.phase != TenantPhase::Live);
        for listed in listed {
            if listed.phase != TenantPhase::Live {
                let is_former = |tenant: usize| self.tenants[tenant].name == listed.name && self.has_successor(tenant);
                may_fail &= (0..self.tenants.len()).any(is_former);
                continue;
            }
            let tenant = self.tenants.iter().position(|tenant| match tenant.name {
                DEFAULT_KEYSPACE => listed.name == DEFAULT_KEYSPACE && tenant.home.site == site,
                name => (name, &tenant.uid) == (&listed.name, &listed.uid),
            });
            let tenant = tenant.unwrap_or_else(|| panic!("no site had {listed:?}"));
            let expected = match point {
                Point::Time(time) => Expected::At(time),
                Point::Latest | Point::Revision(_) => {
                    Expected::Since(self.newest_promised(tenant, Some(site)).unwrap_or(0))
                }
            };
            self.tenants[tenant].judge(expected, &into.client(&listed.name).await.restored().await, None);
            restored.push(tenant);
        }
        failure.filter(|_| !may_fail).map_or(Ok(restored), Err)
    }
}
