//! A seeded model of one location: clusters back up, are copied, lost and restored, and drop and declare tenants.

use super::*;
use crate::cluster_index::{ClusterIndex, IndexedKeyspace};
use crate::heartbeats::{HeartbeatWriter, SavedKeyspace};
use crate::history::{self, ClusterHistory};
use crate::manifest::Mark;
use crate::work::restore::RestoreOptions;
use proptest::prelude::*;
use std::collections::BTreeSet;

const TENANTS: [&str; 3] = ["default", "t1", "t2"];

/// Numbers choose among the clusters that run, or among all that there were.
#[derive(Clone, Copy, Debug)]
enum Step {
    Write {
        cluster: usize,
        tenant: usize,
    },
    Backup {
        cluster: usize,
        prunes: bool,
    },
    DeleteLayout {
        cluster: usize,
        tenant: usize,
    },
    /// A restore into a new cluster with the same schedule: a clone or rehearsal if its source runs.
    Restore {
        named: Option<usize>,
    },
    Lose {
        cluster: usize,
    },
    DeleteHistory {
        cluster: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let cluster = || 0..12_usize;
    prop_oneof![
        6 => (cluster(), 0..3_usize).prop_map(|(cluster, tenant)| Step::Write { cluster, tenant }),
        6 => (cluster(), any::<bool>()).prop_map(|(cluster, prunes)| Step::Backup { cluster, prunes }),
        1 => (cluster(), 1..3_usize).prop_map(|(cluster, tenant)| Step::DeleteLayout { cluster, tenant }),
        4 => proptest::option::of(cluster()).prop_map(|named| Step::Restore { named }),
        2 => cluster().prop_map(|cluster| Step::Lose { cluster }),
        1 => cluster().prop_map(|cluster| Step::DeleteHistory { cluster }),
    ]
}

#[derive(Default)]
struct Cluster {
    id: String,
    is_running: bool,
    began: u64,
    tenants: BTreeMap<&'static str, Etcd>,
    /// The keys of each tenant at its last backup.
    saved: BTreeMap<&'static str, BTreeMap<Bytes, Row>>,
    first_backup: Option<u64>,
    last_backup: Option<u64>,
}

struct Model {
    storage: Storage,
    now: u64,
    clusters: Vec<Cluster>,
    /// The newest revision that any cluster has given out for each tenant.
    revisions: BTreeMap<&'static str, i64>,
}

/// What release d7ef0d03 has given a keyspace that it restored a day before the model begins.
const MICROSECOND_REVISION: i64 = 1_799_913_600_000_000;

impl Model {
    /// One cluster, whose tenants go on from this revision.
    fn new(jumped: i64) -> Self {
        let mut model = Self {
            storage: in_memory(""),
            now: 1_800_000_000,
            clusters: Vec::new(),
            revisions: BTreeMap::new(),
        };
        let tenants = TENANTS.map(|name| (name, Etcd::new(2)));
        for (_, tenant) in &tenants {
            tenant.change(|history| history.jumped = jumped);
        }
        model.add_cluster(tenants.into());
        model
    }

    fn add_cluster(&mut self, tenants: BTreeMap<&'static str, Etcd>) {
        let number = self.clusters.len() as u64 + 1;
        tenants
            .values()
            .for_each(|tenant| tenant.change(|history| history.cluster = number));
        let (id, began) = (format!("{number:016x}"), self.now);
        self.clusters.push(Cluster {
            id,
            is_running: true,
            began,
            tenants,
            ..Cluster::default()
        });
    }

    fn running(&mut self, number: usize) -> Option<&mut Cluster> {
        let mut running: Vec<_> = self.clusters.iter_mut().filter(|cluster| cluster.is_running).collect();
        Some(running.swap_remove(number.checked_rem(running.len())?))
    }

    async fn back_up(&mut self, number: usize, prunes: bool) {
        let (storage, now) = (self.storage.clone(), self.now);
        let Some(cluster) = self.running(number) else { return };
        let mut saved = BTreeSet::new();
        for ((name, tenant), id) in cluster.tenants.iter().zip(0..) {
            let backups = Backups {
                keyspace: name,
                writer: &keeping("daily", 1),
                now: &move || now,
                ..backups(tenant, &storage)
            };
            let mut stored = backups.stored().await.unwrap();
            let written = if prunes {
                backups.full(&mut stored).await.map(drop)
            } else {
                backups.changes(&mut stored).await.map(drop)
            };
            // A copy that another one has overtaken before its first backup.
            if let Err(refusal) = written {
                assert!(
                    !cluster.saved.contains_key(name) && refusal.to_string().contains("another cluster"),
                    "{refusal}"
                );
                continue;
            }
            if prunes {
                backups.expire(stored).await.unwrap();
            }
            cluster.saved.insert(name, tenant.at(Revision(i64::MAX)));
            saved.insert(id);
        }
        if !saved.contains(&0) {
            return;
        }
        let indexed = cluster.tenants.keys().zip(0..).map(|(name, id)| {
            (
                (*name).to_owned(),
                IndexedKeyspace {
                    id,
                    layout: Default::default(),
                    since: now,
                },
            )
        });
        ClusterIndex::next(None, &cluster.id, indexed.collect(), |id| saved.contains(&id))
            .write(&storage, now)
            .await
            .unwrap();
        let default = SavedKeyspace {
            name: "default".to_owned(),
            saved: Mark { time: now, revision: 1 },
        };
        let mut heartbeats = HeartbeatWriter::new(&storage, &UNNAMED, None);
        let conflict = heartbeats.write(&cluster.id, [(0, default)].into(), now, None).await;
        let conflict = conflict.unwrap();
        let (id, first) = (cluster.id.clone(), *cluster.first_backup.get_or_insert(now));
        cluster.last_backup = Some(now);
        let is_shared = self
            .clusters
            .iter()
            .any(|other| other.id != id && other.last_backup > Some(first));
        assert_eq!(conflict.is_some(), is_shared, "{conflict:?}");
    }

    /// All tenants are declared, whatever the index says.
    async fn restore(&mut self, named: Option<usize>) {
        let writers: Vec<&Cluster> = self
            .clusters
            .iter()
            .filter(|cluster| cluster.last_backup.is_some())
            .collect();
        let Some(latest) = writers.last() else { return };
        let named = named.map(|number| writers[number % writers.len()]);
        let found = ClusterHistory::find(&self.storage, named.map(|named| &*named.id), None, u64::MAX).await;
        if writers.len() > 1 && named.is_none() {
            let refusal = found.unwrap_err().to_string();
            assert!(writers.iter().all(|writer| refusal.contains(&writer.id)), "{refusal}");
            return;
        }
        let source = named.unwrap_or(latest);
        assert_eq!(found.unwrap().unwrap().cluster, source.id);
        let mut tenants = BTreeMap::new();
        for name in TENANTS {
            let restore = Restore {
                storage: &self.storage,
                keyspace: name,
                keys: &[],
                prefix: Bytes::new(),
                report: &quietly,
                note: &|_| {},
            };
            let options = RestoreOptions {
                history: Some(&source.id),
                now: Some(Duration::from_secs(self.now)),
                ..RestoreOptions::default()
            };
            let target = Loaded::default();
            let Ok((restored, history)) = restore.run(Point::Latest, None, &target, options).await else {
                assert!(
                    !source.saved.contains_key(name) && target.finished.lock().is_none(),
                    "{name}"
                );
                continue;
            };
            assert_eq!((&history, &target.rows()), (&source.id, &source.saved[name]), "{name}");
            assert!(restored.revision.0 > self.revisions.insert(name, restored.revision.0).unwrap_or_default());
            let mut changes: Vec<Change> = target.rows().into_values().map(Change::Put).collect();
            changes.sort_by_key(Change::revision);
            let history = History {
                changes,
                jumped: restored.revision.0,
                ..History::default()
            };
            tenants.insert(name, Etcd(Arc::new(Mutex::new(history))));
        }
        self.add_cluster(tenants);
    }

    async fn take(&mut self, step: Step) {
        self.now += 200;
        match step {
            Step::Write { cluster, tenant } => {
                let (name, key) = (TENANTS[tenant], format!("k{}", self.now % 7));
                let Some(tenant) = self
                    .running(cluster)
                    .and_then(|cluster| cluster.tenants.get(name))
                    .cloned()
                else {
                    return;
                };
                tenant.change(|history| history.put(&key, 0));
                let newest = self.revisions.entry(name).or_default();
                *newest = tenant.head().await.unwrap().revision.0.max(*newest);
            }
            Step::Backup { cluster, prunes } => self.back_up(cluster, prunes).await,
            Step::DeleteLayout { cluster, tenant } => drop(
                self.running(cluster)
                    .map(|cluster| cluster.tenants.remove(TENANTS[tenant])),
            ),
            Step::Restore { named } => self.restore(named).await,
            Step::Lose { cluster } => drop(self.running(cluster).map(|cluster| cluster.is_running = false)),
            Step::DeleteHistory { cluster } => {
                let (writers, count) = (
                    self.clusters.iter().filter(|cluster| !cluster.saved.is_empty()).count(),
                    self.clusters.len(),
                );
                let cluster = &mut self.clusters[cluster % count];
                if !cluster.is_running {
                    let deleted = history::delete(&self.storage, &cluster.id, self.now).await;
                    assert_eq!(deleted.is_ok(), writers > 1 && !cluster.saved.is_empty(), "{deleted:?}");
                    if deleted.is_ok() {
                        (cluster.saved, cluster.last_backup) = (BTreeMap::new(), None);
                    }
                }
            }
        }
    }
}

proptest! {
    #[test]
    fn a_restored_tenant_is_as_its_named_source_saved_it_and_no_revision_repeats(
        steps in proptest::collection::vec(step(), 0..40),
        jumped in prop_oneof![Just(0), Just(MICROSECOND_REVISION)],
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut model = Model::new(jumped);
            model.take(Step::Backup { cluster: 0, prunes: false }).await;
            for step in steps {
                model.take(step).await;
            }
            // No cluster has touched the backups of another.
            for number in 0..model.clusters.len() {
                model.take(Step::Restore { named: Some(number) }).await;
            }
        });
    }
}

#[tokio::test]
async fn with_each_clock_two_restores_within_a_minute_are_backed_up_and_told_apart() {
    for (jumped, digits) in [(0, 13), (MICROSECOND_REVISION, 16)] {
        let mut model = Model::new(jumped);
        model.back_up(0, false).await;
        for _ in 0..2 {
            model.now += 10;
            model.restore(Some(0)).await;
            let tenant = model.clusters.last().unwrap().tenants["t1"].clone();
            tenant.change(|history| history.put(&format!("k{}", model.now), 0));
            let Revision(revision) = tenant.head().await.unwrap().revision;
            assert_eq!(revision.to_string().len(), digits);
            model.revisions.insert("t1", revision);
            model.now += 10;
            model.back_up(model.clusters.len() - 1, false).await;
            assert_eq!(model.clusters.last().unwrap().saved.len(), TENANTS.len());
        }
        // Both copies write now, so a restore has to name one.
        model.now += 10;
        model.back_up(1, false).await;
        for named in [None, Some(1), Some(2)] {
            model.now += 1;
            model.restore(named).await;
        }
        let keys = |copy: &Cluster| copy.tenants["t1"].at(Revision(i64::MAX));
        let restored = Vec::from_iter(model.clusters[3..].iter().map(keys));
        assert!(restored.len() == 2 && restored[0] != restored[1]);
    }
}

/// The source is lost before its next backup, so nothing shows that it has outlived the copy's start.
#[tokio::test]
async fn a_rehearsal_is_not_restored_unasked_although_it_has_written_last() {
    let mut model = Model::new(0);
    let backup = |cluster| Step::Backup { cluster, prunes: false };
    for step in [backup(0), Step::Restore { named: None }, backup(1)] {
        model.take(step).await;
    }
    let storage = &model.storage;
    let refusal = ClusterHistory::find(storage, None, None, u64::MAX).await.unwrap_err();
    assert!(refusal.to_string().contains("--history"), "{refusal}");
    let refusal = reader(storage, "t1").find(Point::Latest, Default::default()).await;
    assert!(refusal.unwrap_err().to_string().contains("--history"));
    let options = RestoreOptions {
        history: Some("ff"),
        ..RestoreOptions::default()
    };
    let refusal = reader(storage, "t1").find(Point::Latest, options).await.unwrap_err();
    assert!(
        refusal.to_string().contains("ff has no backup of this keyspace"),
        "{refusal}"
    );
    let before_the_copy = ClusterHistory::find(storage, None, None, model.clusters[1].began).await;
    assert_eq!(before_the_copy.unwrap().unwrap().cluster, model.clusters[0].id);
}
