//! Pools and claims in a world whose objects are lost and recreated, whose clusters fall silent, and whose operator crashes between any
//! two writes.

#![allow(clippy::unwrap_used, reason = "an object that the world lacks is the test's failure")]

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{
    ClaimRef, DeletionPolicy, KeyspaceClaim, KeyspaceMigration, MigrationPhase, RaftCluster, RaftClusterPool,
    RaftRestore, RollbackPhase, ShardLayout, names,
};
use althing_plan::Reason;
use althing_plan::pool::claim::{self, ClaimObserved, ClaimPlan, RestoreChange};
use althing_plan::pool::fleet::{self, PoolPlan, PoolStep, PoolSurroundings};
use althing_plan::pool::release::{ClaimSighting, LayoutChange, drop_standby, tend};
use althing_plan::pool::view::{PoolCluster, PoolMove, PoolTenant, PoolView};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use proptest::prelude::*;
use serde_json::{Value, from_value, json};

const NAMESPACES: [&str; 3] = ["blue", "green", "red"];
const CLAIMS: [&str; 3] = ["a", "b", "c"];
const GRACE_SECONDS: i64 = 1_000;
/// Its clusters never become ready.
const BAD_VERSION: &str = "9.9.9";

type ClaimName = (&'static str, &'static str);

fn conditions(all: &[(&str, bool, &str)]) -> Value {
    let condition = |(kind, holds, reason): &(&str, bool, &str)| {
        let status = if *holds { "True" } else { "False" };
        json!({"type": kind, "status": status, "reason": reason, "message": reason, "lastTransitionTime": "2027-01-01T00:00:00Z"})
    };
    all.iter().map(condition).collect()
}

/// A tenant in the members.
#[derive(Clone, Debug)]
struct Tenant {
    uid: String,
    cluster: String,
    /// The UID of the namespace that it was created for.
    namespace: String,
    /// The UID of the claim whose Secret has its certificate.
    holder: String,
    moves: u32,
}

struct World {
    pool: RaftClusterPool,
    namespaces: BTreeMap<&'static str, String>,
    claims: BTreeMap<ClaimName, KeyspaceClaim>,
    clusters: BTreeMap<String, RaftCluster>,
    layouts: BTreeMap<String, ShardLayout>,
    migrations: BTreeMap<String, KeyspaceMigration>,
    restore: Option<RaftRestore>,
    silent: BTreeSet<String>,
    /// By their keyspaces.
    tenants: BTreeMap<String, Tenant>,
    seconds: i64,
    uids: u32,
}

#[derive(Clone, Debug)]
enum Event {
    /// With a quota in GiB. One that is there changes its quota.
    Claim(ClaimName, Option<u8>),
    DeleteClaim(ClaimName),
    RecreateClaim(ClaimName),
    RecreateNamespace(&'static str),
    LoseLayout(ClaimName),
    LosePoolStatus,
    /// Each of these switches one thing on or off.
    Drain(usize),
    Silence(usize),
    Pin(ClaimName, Option<usize>),
    Template(&'static str),
    Limits {
        max_clusters: i32,
        per_cluster: i32,
        moves: i32,
    },
    Wait(i64),
    /// `false`: the operator crashes before the status.
    ReconcileClaim(ClaimName, bool),
    /// It takes the steps of these bits.
    ReconcilePool(u8),
    Members,
    Round,
}

fn event() -> impl Strategy<Value = Event> {
    let namespace = || prop::sample::select(&NAMESPACES[..]);
    let name = || (namespace(), prop::sample::select(&CLAIMS[..]));
    prop_oneof![
        8 => (name(), prop::option::of(1..10u8)).prop_map(|(name, quota)| Event::Claim(name, quota)),
        2 => name().prop_map(Event::DeleteClaim),
        1 => name().prop_map(Event::RecreateClaim),
        1 => namespace().prop_map(Event::RecreateNamespace),
        1 => name().prop_map(Event::LoseLayout),
        1 => Just(Event::LosePoolStatus),
        2 => any::<usize>().prop_map(Event::Drain),
        1 => any::<usize>().prop_map(Event::Silence),
        1 => (name(), any::<Option<usize>>()).prop_map(|(name, cluster)| Event::Pin(name, cluster)),
        1 => prop::sample::select(&["0.2.0", "0.2.1", BAD_VERSION][..]).prop_map(Event::Template),
        1 => (1..6, 1..5, 0..3).prop_map(|(max_clusters, per_cluster, moves)| Event::Limits { max_clusters, per_cluster, moves }),
        2 => (0..GRACE_SECONDS).prop_map(Event::Wait),
        6 => (name(), any::<bool>()).prop_map(|(name, ends)| Event::ReconcileClaim(name, ends)),
        4 => any::<u8>().prop_map(Event::ReconcilePool),
        4 => Just(Event::Members),
        10 => Just(Event::Round),
    ]
}

fn layout_name((namespace, claim): ClaimName) -> String {
    names::claim_layout("pool", namespace, claim)
}

impl World {
    fn new() -> Self {
        let backup = json!({"storage": {"s3": {"bucket": "b", "folder": "f"}}});
        let spec = json!({
            "template": {"version": "0.2.0", "storage": {"size": "30Gi"}, "backup": backup},
            "allowedNamespaces": {"names": NAMESPACES}, "maxClusters": 4,
            "tenants": {"perCluster": 3, "deletionGraceSeconds": GRACE_SECONDS},
        });
        Self {
            pool: from_value(json!({"metadata": {"name": "pool", "namespace": "etcd"}, "spec": spec})).unwrap(),
            namespaces: NAMESPACES.map(|name| (name, name.to_owned())).into(),
            claims: BTreeMap::new(),
            clusters: BTreeMap::new(),
            layouts: BTreeMap::new(),
            migrations: BTreeMap::new(),
            restore: None,
            silent: BTreeSet::new(),
            tenants: BTreeMap::new(),
            seconds: 1_800_000_000,
            uids: 0,
        }
    }

    fn uid(&mut self) -> String {
        self.uids += 1;
        format!("0123456789abcdef-{}", self.uids)
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_second(self.seconds).unwrap()
    }

    fn cluster_at(&self, index: usize) -> Option<String> {
        self.clusters.keys().nth(index % self.clusters.len().max(1)).cloned()
    }

    fn viewed<T>(&self, look: impl FnOnce(PoolView<'_>) -> T) -> T {
        let clusters = self
            .clusters
            .iter()
            .map(|(name, one)| (name.clone(), PoolCluster::new(&self.pool, one)));
        let tenants = self
            .layouts
            .iter()
            .map(|(name, one)| (name.clone(), PoolTenant::new(one)));
        look(PoolView {
            pool: &self.pool,
            clusters: &clusters.collect(),
            tenants: &tenants.collect(),
            moves: &Vec::from_iter(
                self.migrations
                    .values()
                    .filter_map(|one| PoolMove::new(&self.pool, one)),
            ),
        })
    }

    fn claim_of(&self, bound: &ClaimRef) -> Option<&KeyspaceClaim> {
        let found = self
            .claims
            .iter()
            .find(|(name, _)| **name == (&*bound.namespace, &*bound.name));
        found.map(|(_, claim)| claim)
    }

    fn declare(&mut self, name: ClaimName, quota: Option<u8>) {
        let metadata = json!({"namespace": name.0, "name": name.1, "uid": self.uid()});
        let new = json!({"metadata": metadata, "spec": {"poolRef": {"namespace": "etcd", "name": "pool"}}});
        let claim = self.claims.entry(name).or_insert_with(|| from_value(new).unwrap());
        claim.spec.quota = quota.map(|quota| format!("{quota}Gi"));
    }

    fn happen(&mut self, event: &Event) {
        match *event {
            Event::Claim(name, quota) => self.declare(name, quota),
            Event::DeleteClaim(name) => drop(self.claims.remove(&name)),
            Event::RecreateClaim(name) => {
                self.claims.remove(&name);
                self.declare(name, None);
            }
            Event::RecreateNamespace(namespace) => {
                self.claims.retain(|name, _| name.0 != namespace);
                let uid = self.uid();
                self.namespaces.insert(namespace, uid);
            }
            Event::LoseLayout(name) => {
                self.layouts.remove(&layout_name(name));
                self.observe_clusters();
            }
            Event::LosePoolStatus => self.pool.status = None,
            Event::Drain(index) => {
                let (name, drain) = (self.cluster_at(index), &mut self.pool.spec.drain);
                if drain.extract_if(.., |one| Some(&*one) == name.as_ref()).count() == 0 {
                    drain.extend(name);
                }
            }
            Event::Silence(index) => {
                let name = self.cluster_at(index).filter(|name| !self.silent.remove(name));
                self.silent.extend(name);
                self.observe_clusters();
            }
            Event::Pin((namespace, claim), index) => {
                let cluster = index.and_then(|index| self.cluster_at(index));
                let pin =
                    json!({"namespace": namespace, "claim": claim, "dedicated": cluster.is_none(), "cluster": cluster});
                let pins = &mut self.pool.spec.pins;
                if pins
                    .extract_if(.., |pin| (&*pin.namespace, &*pin.claim) == (namespace, claim))
                    .count()
                    == 0
                {
                    pins.push(from_value(pin).unwrap());
                }
            }
            Event::Template(version) => version.clone_into(&mut self.pool.spec.template.version),
            Event::Limits {
                max_clusters,
                per_cluster,
                moves,
            } => {
                let spec = &mut self.pool.spec;
                (spec.max_clusters, spec.tenants.per_cluster, spec.concurrent_moves) =
                    (max_clusters, per_cluster, moves);
            }
            Event::Wait(seconds) => self.seconds += seconds,
            Event::ReconcileClaim(name, ends) => drop(self.reconcile_claim(name, ends)),
            Event::ReconcilePool(bits) => drop(self.reconcile_pool(bits)),
            Event::Members => self.run_members(),
            Event::Round => drop(self.round()),
        }
    }

    /// Returns whether anything was to be done.
    fn round(&mut self) -> bool {
        let mut is_busy = !self.reconcile_pool(u8::MAX).steps.is_empty();
        for name in Vec::from_iter(self.claims.keys().copied()) {
            is_busy |= self
                .reconcile_claim(name, true)
                .is_some_and(|plan| plan.layout.is_some());
        }
        self.run_members();
        is_busy
            || self
                .migrations
                .values()
                .any(|one| self.layouts.contains_key(&one.spec.layout))
    }

    fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..300 {
            quiet = if self.round() { 0 } else { quiet + 1 };
            if quiet == 3 {
                return;
            }
        }
        panic!("it does not come to rest: {:#?}", self.reconcile_pool(0));
    }

    fn reconcile_claim(&mut self, name: ClaimName, ends: bool) -> Option<ClaimPlan> {
        let namespace = ObjectMeta {
            name: Some(name.0.to_owned()),
            uid: Some(self.namespaces[name.0].clone()),
            ..ObjectMeta::default()
        };
        let claim = self.claims.get(&name)?;
        let plan = self.viewed(|view| {
            claim::plan(ClaimObserved {
                claim,
                namespace: &namespace,
                pool: Some(view),
                layout: self.layouts.get(&layout_name(name)),
                restore: self.restore.as_ref(),
            })
        });
        let had = claim.status.as_ref().and_then(|status| status.tenant_uid.as_ref());
        assert!(
            had.is_none_or(|had| plan.status.tenant_uid.as_ref() == Some(had)),
            "{name:?} gets a second tenant"
        );
        if let Some(change) = plan.layout.clone() {
            self.change_layout(&layout_name(name), change);
        }
        match plan.restore.clone() {
            Some(RestoreChange::Create(spec)) => assert!(self.restore.replace(RaftRestore::new("r", *spec)).is_none()),
            Some(RestoreChange::Delete) => self.restore = None,
            None => {}
        }
        if ends {
            self.claims.get_mut(&name).unwrap().status = Some(plan.status.clone());
        }
        Some(plan)
    }

    fn change_layout(&mut self, name: &str, change: LayoutChange) {
        let LayoutChange::Put(spec) = change else {
            let layout = self.layouts.remove(name).unwrap();
            let uid = layout.status.and_then(|status| status.tenant_uid);
            if layout.spec.deletion_policy == DeletionPolicy::Delete && uid.is_some() {
                let (bound, tenant) = (layout.spec.claim_ref.unwrap(), self.tenants.remove(name).unwrap());
                assert!(bound.released_at.as_ref().unwrap().0.as_second() + GRACE_SECONDS <= self.seconds);
                let is_owners = self.namespaces[&*bound.namespace] == tenant.namespace;
                assert!(
                    self.claim_of(&bound).is_none() || !is_owners,
                    "the tenant of a claim is deleted"
                );
            }
            return self.observe_clusters();
        };
        if !self.layouts.contains_key(name) && !self.tenants.contains_key(name) {
            let cluster = &spec.cluster_ref.name;
            let neighbours = self
                .layouts
                .values()
                .filter(|one| one.cluster_name() == cluster)
                .count();
            assert!(i32::try_from(neighbours).unwrap() < self.pool.spec.tenants.per_cluster);
            assert!(
                !self.pool.spec.drain.contains(cluster),
                "a tenant is placed in a draining cluster"
            );
        }
        let (mut new, uid) = (ShardLayout::new(name, (*spec).clone()), self.uid());
        new.metadata.uid = Some(uid);
        let layout = self.layouts.entry(name.to_owned()).or_insert(new);
        layout.spec = *spec;
        *layout.metadata.generation.get_or_insert(0) += 1;
    }

    fn reconcile_pool(&mut self, bits: u8) -> PoolPlan {
        let around = PoolSurroundings {
            cluster_names: &self.clusters.keys().cloned().collect(),
            restoring: &BTreeSet::new(),
            is_gone: &|bound| self.claim_of(bound).is_none(),
            now: self.now(),
        };
        let plan = self.viewed(|view| fleet::plan(view, around));
        for (_, step) in (0..).zip(&plan.steps).filter(|(bit, _)| bits & (1 << (bit % 8)) != 0) {
            self.take(step.clone());
        }
        self.pool.status = Some(plan.status.clone());
        plan
    }

    fn apply_template(&mut self, name: &str) -> &mut RaftCluster {
        let (spec, hash) = (self.pool.spec.cluster_spec(), self.pool.spec.template_hash());
        let cluster = self
            .clusters
            .entry(name.to_owned())
            .or_insert_with(|| RaftCluster::new(name, spec.clone()));
        cluster.spec = spec;
        *cluster.metadata.generation.get_or_insert(0) += 1;
        let annotations = cluster.metadata.annotations.get_or_insert_default();
        annotations.insert(names::ANNOTATION_POOL_TEMPLATE.to_owned(), hash);
        cluster
    }

    fn is_ready(&self, name: &str) -> bool {
        let cluster = &self.clusters[name];
        cluster.status.as_ref().is_some_and(|status| {
            let is_ready = status
                .conditions
                .iter()
                .any(|one| one.type_ == "Ready" && one.status == "True");
            is_ready && status.observed_generation == cluster.metadata.generation
        })
    }

    fn take(&mut self, step: PoolStep) {
        match step {
            PoolStep::CreateCluster { name, dedicated_to } => {
                let is_draining = self.clusters.keys().any(|name| self.pool.spec.drain.contains(name));
                let most = self.pool.spec.max_clusters + i32::from(is_draining);
                assert!(!self.clusters.contains_key(&name) && i32::try_from(self.clusters.len()).unwrap() < most);
                let annotations = self.apply_template(&name).metadata.annotations.get_or_insert_default();
                annotations.insert(names::ANNOTATION_CREATED_BY_POOL.to_owned(), "true".to_owned());
                annotations.extend(dedicated_to.map(|layout| (names::ANNOTATION_DEDICATED_TO.to_owned(), layout)));
            }
            PoolStep::ApplyTemplate(name) => {
                let others = self
                    .clusters
                    .keys()
                    .filter(|other| **other != name && !self.pool.spec.drain.contains(other));
                let is_second = self.is_ready(&name) && others.into_iter().any(|other| !self.is_ready(other));
                assert!(!is_second, "{name} is changed beside a cluster that is not ready");
                self.apply_template(&name);
            }
            PoolStep::SetVolumeRetention(name, volumes) => {
                let cluster = self.clusters.get_mut(&name).unwrap();
                cluster.spec.volume_retention.when_deleted = volumes;
                *cluster.metadata.generation.get_or_insert(0) += 1;
            }
            PoolStep::DeleteCluster(name) => {
                assert!(
                    self.tenants.values().all(|one| one.cluster != name),
                    "{name} is deleted with a tenant"
                );
                self.clusters.remove(&name);
                self.silent.remove(&name);
            }
            PoolStep::Move { layout, to } => {
                assert!(!self.pool.spec.drain.contains(&to) && self.is_ready(&to));
                assert!(self.migrations.values().all(|one| one.spec.layout != layout));
                let is_open =
                    |one: &&KeyspaceMigration| one.status.as_ref().unwrap().phase != Some(MigrationPhase::Complete);
                let open = self.migrations.values().filter(is_open).count();
                assert!(i32::try_from(open).unwrap() < self.pool.spec.concurrent_moves);
                let (name, from) = (self.uid(), self.layouts[&layout].cluster_name());
                let metadata = json!({"name": name, "labels": {names::LABEL_POOL: "pool"}});
                let migration = json!({"metadata": metadata, "spec": {"layout": layout, "toCluster": to}, "status": {"sourceCluster": from}});
                self.migrations.insert(name, from_value(migration).unwrap());
            }
            PoolStep::EndMove(name) => drop(self.migrations.remove(&name)),
            PoolStep::Tend(name) => {
                let layout = &self.layouts[&name];
                let bound = layout.spec.claim_ref.as_ref().unwrap();
                let seen = ClaimSighting {
                    exists: self.claim_of(bound).is_some(),
                    namespace_uid: Some(self.namespaces[&*bound.namespace].clone()),
                };
                if let Some(change) = tend(layout, &seen, self.now()) {
                    self.change_layout(&name, change);
                }
            }
            PoolStep::Adopt(_) | PoolStep::SetPromotion(..) | PoolStep::DropStandby(_) => panic!("{step:?}"),
        }
    }

    /// The status of a silent cluster keeps the keyspaces that it had.
    fn observe_clusters(&mut self) {
        for (name, cluster) in &mut self.clusters {
            let Some(status) = &mut cluster.status else { continue };
            let answers = !self.silent.contains(name);
            let is_sound = answers && cluster.spec.version != BAD_VERSION;
            let all = [
                ("Available", answers, "NoLeader"),
                ("Ready", is_sound, "MemberFailing"),
                ("Degraded", !is_sound, "MemberFailing"),
            ];
            status.conditions = from_value(conditions(&all)).unwrap();
            if answers {
                status.ready_members = cluster.spec.members;
                let own = Vec::from_iter(
                    self.tenants
                        .iter()
                        .filter(|(_, one)| one.cluster == *name)
                        .map(|(keyspace, _)| keyspace),
                );
                status.tenants = Some(i32::try_from(own.len()).unwrap());
                let is_declared =
                    |keyspace: &str| self.layouts.get(keyspace).is_some_and(|one| one.cluster_name() == name);
                let undeclared = own.iter().filter(|keyspace| !is_declared(keyspace));
                let undeclared =
                    undeclared.map(|name| from_value(json!({"name": name, "currentShards": 1, "shards": []})).unwrap());
                status.undeclared_keyspaces = undeclared.collect();
            }
        }
    }

    /// The other controllers each take a step.
    fn run_members(&mut self) {
        for cluster in self.clusters.values_mut() {
            let status = cluster.status.get_or_insert_default();
            (status.bootstrapped, status.observed_generation) = (true, cluster.metadata.generation);
        }
        for name in Vec::from_iter(self.layouts.keys().cloned()) {
            self.run_layout(&name);
        }
        for migration in self.migrations.values_mut() {
            let (status, to) = (
                migration.status.as_mut().unwrap(),
                migration.spec.to_cluster.as_ref().unwrap(),
            );
            let layout = self
                .layouts
                .get_mut(&migration.spec.layout)
                .and_then(|one| one.status.as_mut());
            let Some(layout) = layout.filter(|layout| layout.tenant_uid.is_some()) else {
                continue;
            };
            let tenant = self.tenants.get_mut(&migration.spec.layout).unwrap();
            if self.silent.contains(to) || self.silent.contains(&tenant.cluster) {
                continue;
            }
            status.phase = Some(match status.phase {
                None => MigrationPhase::Copying,
                Some(MigrationPhase::Copying) => MigrationPhase::Switching,
                Some(_) => {
                    tenant.moves += u32::from(tenant.cluster != *to);
                    (tenant.cluster, layout.moved_to) = (to.clone(), Some(to.clone()));
                    MigrationPhase::Complete
                }
            });
        }
        self.observe_clusters();
    }

    fn run_layout(&mut self, name: &str) {
        let (uid, layout) = (self.uid(), &self.layouts[name]);
        let (cluster, bound) = (layout.cluster_name().to_owned(), layout.spec.claim_ref.clone().unwrap());
        assert!(self.clusters.contains_key(&cluster), "the cluster of {name} is gone");
        if self.silent.contains(&cluster) {
            return;
        }
        let is_delivered = !layout.spec.deliver_to.is_empty()
            && self
                .claim_of(&bound)
                .is_some_and(|claim| claim.metadata.uid.as_ref() == Some(&bound.uid));
        let layout = self.layouts.get_mut(name).unwrap();
        let status = layout.status.get_or_insert_default();
        let meant = status.tenant_uid.clone().or(layout.spec.tenant_uid.clone());
        if meant.is_none() && !self.tenants.contains_key(name) {
            let (namespace, holder) = (bound.namespace_uid.clone(), bound.uid.clone());
            self.tenants.insert(
                name.to_owned(),
                Tenant {
                    uid,
                    cluster: cluster.clone(),
                    namespace,
                    holder,
                    moves: 0,
                },
            );
        }
        let tenant = self.tenants.get_mut(name).expect("the tenant of a layout is gone");
        assert_eq!(tenant.cluster, cluster, "{name} would have two tenants");
        let is_own = meant.map_or(tenant.holder == bound.uid, |meant| meant == tenant.uid);
        if is_own {
            (status.tenant_uid, status.state) = (
                Some(tenant.uid.clone()),
                status.state.take().or(Some(tenant.uid.clone())),
            );
        }
        if is_own && is_delivered {
            assert_eq!(
                self.namespaces[&*bound.namespace], tenant.namespace,
                "{name} is delivered to a stranger"
            );
            tenant.holder = bound.uid;
        }
        let reason = if is_own { "AsDeclared" } else { "TenantDiffers" };
        status.conditions =
            from_value(conditions(&[("Ready", is_own, reason), ("Degraded", !is_own, reason)])).unwrap();
        status.observed_generation = layout.metadata.generation;
        let deletes = layout.spec.deletion_policy == DeletionPolicy::Delete;
        layout.metadata.finalizers = deletes.then(|| vec![names::FINALIZER_KEYSPACE.to_owned()]);
    }

    fn reason(&mut self, name: ClaimName) -> Reason {
        let obstacle = self.reconcile_claim(name, true).unwrap().obstacle;
        obstacle.map_or(Reason::AsDeclared, |one| one.reason)
    }

    /// With one claim that serves.
    fn with_claim() -> Self {
        let mut world = Self::new();
        world.declare(BLUE, None);
        world.settle();
        world
    }
}

const BLUE: ClaimName = ("blue", "a");

proptest! {
    #![proptest_config(ProptestConfig { cases: althing_search::cases(2_000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_claim_gets_a_second_or_anothers_tenant_and_each_that_fits_is_bound_in_the_end(events in prop::collection::vec(event(), 20..120)) {
        let mut world = World::new();
        events.iter().for_each(|event| world.happen(event));
        world.silent.clear();
        world.observe_clusters();
        world.pool.spec.pins.retain(|pin| pin.dedicated);
        world.happen(&Event::Template("0.2.2"));
        world.happen(&Event::Limits { max_clusters: 100, per_cluster: 3, moves: 2 });
        world.tenants.values_mut().for_each(|tenant| tenant.moves = 0);
        let under_way = BTreeSet::from_iter(world.migrations.values().map(|one| one.spec.layout.clone()));
        // Layouts that are in doubt are looked at for ever, and tenants without their layouts never move.
        for round in 0..100 {
            world.seconds += if round == 10 { GRACE_SECONDS } else { 0 };
            world.round();
        }
        for name in Vec::from_iter(world.claims.keys().copied()) {
            let (reason, layout) = (world.reason(name), world.layouts.get(&layout_name(name)));
            let (claim, tenant) = (&world.claims[&name], world.tenants.get(&layout_name(name)));
            let is_holder = tenant.map(|tenant| Some(&tenant.holder) == claim.metadata.uid.as_ref());
            let is_in_doubt = layout.is_some_and(|one| one.spec.claim_ref.as_ref().unwrap().released_at.is_none());
            let is_explained = [
                (Reason::AsDeclared, is_holder == Some(true)),
                (Reason::QuotaRefused, layout.is_some() || claim.spec.quota.as_deref() == Some("9Gi")),
                (Reason::NamespaceDiffers, is_in_doubt),
                (Reason::TenantDiffers, is_holder == Some(false)),
            ]
            .contains(&(reason, true));
            prop_assert!(is_explained, "{name:?} has {reason}: {:#?}", world.reconcile_pool(0));
        }
        let last = world.reconcile_pool(0);
        for (name, tenant) in &world.tenants {
            prop_assert!(tenant.moves <= 1 + u32::from(under_way.contains(name)), "{name}: {tenant:?}");
            let is_bound = world.layouts.get(name).is_some_and(|one| one.status.as_ref().unwrap().tenant_uid.is_some());
            prop_assert!(!is_bound || !world.pool.spec.drain.contains(&tenant.cluster), "{name} has not moved: {last:#?}");
        }
        for (name, cluster) in &world.clusters {
            let is_needed = world.tenants.values().any(|one| one.cluster == *name);
            prop_assert!(if world.pool.spec.drain.contains(name) { is_needed } else { cluster.spec.version == "0.2.2" }, "{name}");
        }
    }
}

#[test]
fn a_claim_waits_until_a_new_cluster_has_the_members_for_its_replicas() {
    let mut world = World::new();
    world.settle();
    world.declare(BLUE, None);
    for (ready, layouts) in [(1, 0), (1, 0), (2, 0), (3, 1)] {
        let status = world.clusters.get_mut("pool-1").unwrap().status.as_mut().unwrap();
        let forming = conditions(&[("Available", true, "AsDeclared"), ("Ready", false, "ScalingUp")]);
        (status.ready_members, status.conditions) = (ready, from_value(forming).unwrap());
        world.reconcile_claim(BLUE, true);
        assert_eq!(world.layouts.len(), layouts, "{ready}");
    }
}

#[test]
fn a_namespace_that_is_not_allowed_cannot_tell_a_pool_from_none() {
    let mut world = World::new();
    world.pool.spec.allowed_namespaces = Default::default();
    world.declare(BLUE, None);
    world.settle();
    let without = claim::plan(ClaimObserved {
        claim: &world.claims[&BLUE],
        namespace: &ObjectMeta::default(),
        pool: None,
        layout: None,
        restore: None,
    });
    assert_eq!(world.reconcile_claim(BLUE, true), Some(without));
    assert_eq!((world.reason(BLUE), world.layouts.len()), (Reason::PoolNotFound, 0));
}

#[test]
fn a_deleted_claims_tenant_loses_its_recipient_and_comes_back_only_to_its_namespace_and_in_its_grace_period() {
    for (is_same_namespace, seconds, reason, is_same_tenant) in [
        (true, GRACE_SECONDS - 1, Reason::AsDeclared, true),
        (false, GRACE_SECONDS - 1, Reason::NamespaceDiffers, true),
        (true, GRACE_SECONDS, Reason::AsDeclared, false),
        (false, GRACE_SECONDS, Reason::AsDeclared, false),
    ] {
        let (mut world, name) = (World::with_claim(), layout_name(BLUE));
        let uid = world.tenants[&name].uid.clone();
        world.claims.clear();
        world.settle();
        assert_eq!(world.layouts[&name].spec.deliver_to, []);
        world.seconds += seconds;
        world.settle();
        if !is_same_namespace {
            world.happen(&Event::RecreateNamespace(BLUE.0));
        }
        world.declare(BLUE, None);
        world.settle();
        assert_eq!(
            (world.reason(BLUE), world.tenants[&name].uid == uid),
            (reason, is_same_tenant)
        );
    }
}

#[test]
fn a_quota_grows_up_to_the_pools_maximum_and_a_refused_one_changes_nothing() {
    let mut world = World::with_claim();
    for (asked, reason, quota) in [
        (Some(8), Reason::AsDeclared, "8Gi"),
        (Some(9), Reason::QuotaRefused, "8Gi"),
        (None, Reason::AsDeclared, "8Gi"),
    ] {
        world.declare(BLUE, asked);
        world.settle();
        assert_eq!(
            (
                world.reason(BLUE),
                world.layouts[&layout_name(BLUE)].spec.quota.as_deref()
            ),
            (reason, Some(quota))
        );
    }
}

#[test]
fn the_tenants_of_deleted_claims_count_towards_their_namespaces_share() {
    let mut world = World::with_claim();
    world.pool.spec.tenants.per_namespace = 1;
    world.claims.clear();
    let [second, neighbour] = [("blue", "b"), ("green", "a")];
    [second, neighbour]
        .into_iter()
        .for_each(|name| world.declare(name, None));
    world.settle();
    assert_eq!(
        [second, neighbour].map(|name| world.reason(name)),
        [Reason::QuotaRefused, Reason::AsDeclared]
    );
}

#[test]
fn a_drain_drops_a_standby_and_keeps_one_that_is_promoted_or_fails_meanwhile() {
    for (reason, is_degraded, goes) in [
        ("HomeElsewhere", false, true),
        ("HomeElsewhere", true, false),
        ("Restoring", false, false),
    ] {
        let (mut world, name) = (World::with_claim(), layout_name(BLUE));
        world.pool.spec.min_clusters = 2;
        world.settle();
        world.pool.spec.min_clusters = 1;
        let tell = |world: &mut World, reason, is_degraded| {
            let layout = world.layouts.get_mut(&name).unwrap();
            let told = conditions(&[("Ready", false, reason), ("Degraded", is_degraded, reason)]);
            layout.status.as_mut().unwrap().conditions = from_value(told).unwrap();
            layout.metadata.finalizers = Some(vec![names::FINALIZER_KEYSPACE.to_owned()]);
        };
        tell(&mut world, "HomeElsewhere", false);
        world.happen(&Event::Drain(0));
        assert_eq!(world.reconcile_pool(0).steps, [PoolStep::DropStandby(name.clone())]);
        world.change_layout(&name, drop_standby(&world.layouts[&name]).unwrap());
        tell(&mut world, reason, is_degraded);
        world.reconcile_claim(BLUE, true);
        let layout = &world.layouts[&name];
        let (next, deletes) = (
            drop_standby(layout),
            layout.spec.deletion_policy == DeletionPolicy::Delete,
        );
        assert_eq!((next, deletes), (goes.then_some(LayoutChange::Delete), goes));
    }
}

#[test]
fn a_move_ends_if_its_layout_is_lost_and_the_next_one_does_not_get_the_tenant() {
    let mut world = World::with_claim();
    world.happen(&Event::Drain(0));
    while world.migrations.is_empty() {
        world.round();
    }
    for event in [
        Event::Members,
        Event::LoseLayout(BLUE),
        Event::RecreateClaim(BLUE),
        Event::ReconcileClaim(BLUE, true),
    ] {
        world.happen(&event);
    }
    world.settle();
    assert_eq!((world.reason(BLUE), world.migrations.len()), (Reason::TenantDiffers, 0));
}

#[test]
fn a_rollback_acts_once_and_never_for_a_claim_that_is_created_with_it() {
    let mut world = World::with_claim();
    let order = |world: &mut World, time: Option<&str>| {
        world.claims.get_mut(&BLUE).unwrap().spec.rollback_to = time.map(str::to_owned);
        world.settle();
        let told = world.claims[&BLUE].status.as_ref().unwrap().rollback.as_ref();
        (
            told.map(|one| one.phase),
            world.restore.as_ref().and_then(|one| one.spec.time.clone()),
        )
    };
    let [first, second] = ["2027-01-01T00:00:00Z", "2027-01-02T00:00:00Z"];
    let running = |time: &str| (Some(RollbackPhase::Running), Some(time.to_owned()));
    assert_eq!(order(&mut world, Some(first)), running(first));
    assert_eq!(order(&mut world, Some(second)), running(first), "one load at a time");
    let done = world.restore.as_mut().unwrap();
    done.status.get_or_insert_default().phase = Some("Complete".to_owned());
    let before = done.spec.replace.clone().unwrap();
    assert_eq!(
        order(&mut world, Some(second)),
        running(first),
        "its layout still has the keys that were replaced"
    );
    let replace_keys = |world: &mut World, keyspace: u32| {
        let layout = world.layouts.values_mut().next().unwrap();
        layout.status.as_mut().unwrap().state = Some(format!("{:016x}-{keyspace}", 1));
    };
    replace_keys(&mut world, 3);
    assert_eq!(order(&mut world, Some(second)), running(second));
    let replace = world.restore.as_ref().unwrap().spec.replace.as_ref().unwrap();
    assert!(replace.save_as != before.save_as && replace.keep_days == Some(7) && replace.state.is_some());
    assert_eq!(order(&mut world, None), (None, None), "it is cancelled");
    assert_eq!(order(&mut world, Some(second)), running(second), "and ordered again");
    assert_eq!(order(&mut world, None), (None, None));
    replace_keys(&mut world, 4);
    assert_eq!(
        order(&mut world, None),
        (Some(RollbackPhase::Complete), None),
        "too late"
    );
    world.happen(&Event::RecreateClaim(BLUE));
    assert_eq!(order(&mut world, Some(first)), (Some(RollbackPhase::Ignored), None));
}

#[test]
fn a_template_that_fails_stops_at_the_first_cluster_and_one_that_has_joined_is_not_changed() {
    let mut world = World::new();
    world.pool.spec.min_clusters = 3;
    world.settle();
    world.happen(&Event::Template(BAD_VERSION));
    world.settle();
    let versions = Vec::from_iter(world.clusters.values().map(|one| one.spec.version.as_str()));
    assert_eq!(versions, [BAD_VERSION, "0.2.0", "0.2.0"]);
    assert_eq!(world.reconcile_pool(0).obstacle.unwrap().reason, Reason::RolloutStopped);
    world.clusters.get_mut("pool-2").unwrap().metadata.annotations = None;
    assert_eq!(world.reconcile_pool(0).steps, [PoolStep::Adopt("pool-2".to_owned())]);
}
