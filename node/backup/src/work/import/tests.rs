//! What an import loads, and what it leaves for the pause of its switch.

use super::*;
use crate::source::{Head, Page};
use crate::{Row, Users};
use althing_admin::staging::ENDED_LEASES_MAX;
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::sync::Arc;

struct Backlog(std::ops::RangeInclusive<i64>);

#[async_trait]
impl ChangeStream for Backlog {
    fn repeat_leases(&mut self) {}

    async fn next(&mut self) -> Result<Changes, BackupError> {
        let Some(revision) = self.0.next().map(Revision) else {
            return std::future::pending().await;
        };
        let changes = vec![Change::Delete {
            key: vec![b'k'; BATCH_BYTES / 10].into(),
            revision,
        }];
        Ok(Changes {
            batch: LoadBatch {
                leases: Vec::new(),
                changes,
            },
            through: revision,
        })
    }
}

#[tokio::test]
async fn a_backlog_is_loaded_in_full_batches() {
    let mut stream = Backlog(1..=25);
    for expected in [(10, 10), (10, 20), (5, 25)] {
        let taken = with_backlog(stream.next().await.unwrap(), &mut stream).unwrap();
        assert_eq!((taken.batch.changes.len(), taken.through.0), expected);
    }
}

/// What a source and a target were asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Work {
    pages: usize,
    asked: usize,
    loaded: usize,
    revoked: usize,
}

#[derive(Default)]
struct Ends {
    is_prefix: bool,
    /// The revision of each is its place, from 1.
    history: Vec<Change>,
    granted: BTreeMap<LeaseId, i64>,
    /// The leases at the target.
    loaded: BTreeMap<LeaseId, i64>,
    work: Work,
}

impl Ends {
    fn revision(&self) -> Revision {
        Revision(self.history.len().try_into().unwrap())
    }

    /// With a key of its own.
    fn grant(&mut self, lease: i64, ttl: i64) {
        let revision = Revision(self.revision().0 + 1);
        self.granted.insert(LeaseId(lease), ttl);
        self.history.push(Change::Put(Row {
            key: lease.to_string().into(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            value: "value".into(),
            lease,
        }));
    }

    fn revoke(&mut self, lease: i64) {
        self.granted.remove(&LeaseId(lease));
        self.history.push(Change::Delete {
            key: lease.to_string().into(),
            revision: Revision(self.revision().0 + 1),
        });
    }
}

/// For how many turns of its task a load waits.
const LOAD_TURNS: usize = 50;

/// Source and target at once.
#[derive(Clone)]
struct Move(Arc<Mutex<Ends>>);

impl Move {
    fn new(is_prefix: bool, leases: i64) -> Self {
        let mut ends = Ends {
            is_prefix,
            ..Ends::default()
        };
        (1..=leases).for_each(|lease| ends.grant(lease, 60));
        Self(Arc::new(Mutex::new(ends)))
    }

    /// An import that has all keys and leases.
    async fn following(&self, is_resumable: bool) -> Import<'_> {
        let mut import = Import::begin(self, self, None, &|_| {}, &|_| {}).await.unwrap();
        if !is_resumable {
            import.forgo_resumption();
        }
        import.keys().await.unwrap();
        catch_up(&mut import).await;
        import
    }

    /// Returns the work in the pause.
    async fn switch(&self, mut import: Import<'_>) -> Work {
        self.0.lock().work = Work::default();
        import.hurry().await.unwrap();
        import.finish().await.unwrap();
        self.0.lock().work
    }
}

async fn catch_up(import: &mut Import<'_>) {
    import.hurry().await.unwrap();
    import.catch_up_leases().await.unwrap();
}

#[async_trait]
impl Source for Move {
    async fn row(&self, _: Bytes, _: Revision) -> Result<Option<Row>, BackupError> {
        unreachable!("an import reads only pages")
    }

    async fn head(&self) -> Result<Head, BackupError> {
        Ok(Head {
            cluster: String::new(),
            keyspace_id: None,
            revision: self.0.lock().revision(),
        })
    }

    fn is_shared(&self) -> bool {
        self.0.lock().is_prefix
    }

    async fn leases(&self) -> Result<Vec<LeaseRow>, BackupError> {
        self.live_leases(&self.lease_ids().await?).await
    }

    async fn lease_ids(&self) -> Result<BTreeSet<LeaseId>, BackupError> {
        let mut ends = self.0.lock();
        ends.work.pages += usize::from(ends.is_prefix);
        Ok(ends.granted.keys().copied().collect())
    }

    async fn live_leases(&self, ids: &BTreeSet<LeaseId>) -> Result<Vec<LeaseRow>, BackupError> {
        let mut ends = self.0.lock();
        ends.work.asked += ids.len();
        let live = ids.iter().filter_map(|lease| ends.granted.get_key_value(lease));
        Ok(live.map(|(&lease, &ttl)| LeaseRow { lease, ttl }).collect())
    }

    async fn page(&self, at: Revision, _after: Option<&Bytes>) -> Result<Page, BackupError> {
        let mut ends = self.0.lock();
        ends.work.pages += 1;
        let changes = ends.history.iter().filter(|change| change.revision() <= at);
        let newest = BTreeMap::from_iter(changes.map(|change| (change.key(), change)));
        let rows = newest.into_values().filter_map(|change| match change {
            Change::Put(row) => Some(row.clone()),
            Change::Delete { .. } => None,
        });
        Ok(Page {
            rows: rows.collect(),
            more: false,
        })
    }

    async fn changes(&self, after: Revision) -> Result<Box<dyn ChangeStream>, BackupError> {
        Ok(Box::new((self.clone(), after)))
    }

    async fn users(&self) -> Result<Option<Users>, BackupError> {
        Ok(None)
    }
}

#[async_trait]
impl ChangeStream for (Move, Revision) {
    fn repeat_leases(&mut self) {}

    async fn next(&mut self) -> Result<Changes, BackupError> {
        let changes = self.0.0.lock().history[self.1.0.try_into().unwrap_or(usize::MAX)..].to_vec();
        let Some(through) = changes.last().map(Change::revision) else {
            return std::future::pending().await;
        };
        self.1 = through;
        let leases = Vec::new();
        Ok(Changes {
            batch: LoadBatch { leases, changes },
            through,
        })
    }
}

#[async_trait]
impl Target for Move {
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        for _ in 0..LOAD_TURNS {
            tokio::task::yield_now().await;
        }
        let mut ends = self.0.lock();
        ends.work.loaded += batch.leases.len();
        ends.loaded.extend(batch.leases.iter().map(|row| (row.lease, row.ttl)));
        for change in &batch.changes {
            if let Change::Put(row) = change {
                assert!(ends.loaded.contains_key(&LeaseId(row.lease)), "{row:?}");
            }
        }
        Ok(())
    }

    async fn users(&self, _users: &Users) -> Result<bool, BackupError> {
        Ok(false)
    }

    async fn finish(&self, _revision: Revision, _compacted: Revision, ended: &[LeaseId]) -> Result<(), BackupError> {
        let mut ends = self.0.lock();
        ends.work.revoked += ended.len();
        for lease in ended {
            ends.loaded.remove(lease);
        }
        Ok(())
    }
}

#[tokio::test]
async fn the_work_in_the_pause_is_that_of_the_last_changes_however_many_keys_and_leases_there_are() {
    for (is_prefix, leases) in [(false, 10), (false, 5_000), (true, 10), (true, 5_000)] {
        let ends = Move::new(is_prefix, leases);
        let import = ends.following(false).await;
        {
            let mut source = ends.0.lock();
            source.grant(-1, 30);
            source.revoke(2);
            source.revoke(3);
            source.grant(3, 90);
        }
        let expected = Work {
            pages: 0,
            // Without a list, also the one that has lost its key.
            asked: 2 + usize::from(is_prefix),
            // The new one comes before its key, and then gets its time.
            loaded: 4,
            revoked: 1,
        };
        assert_eq!(ends.switch(import).await, expected, "{is_prefix} {leases}");
        let ends = ends.0.lock();
        assert_eq!(ends.loaded, ends.granted);
    }
}

#[tokio::test]
async fn a_lease_without_a_key_comes_along_unless_it_has_ended() {
    let ends = Move::new(false, 1);
    ends.0.lock().granted.extend([(LeaseId(2), 20), (LeaseId(3), 30)]);
    let import = ends.following(false).await;
    ends.0.lock().granted.remove(&LeaseId(2));
    ends.0.lock().granted.insert(LeaseId(4), 40);
    ends.switch(import).await;
    let loaded = Vec::from_iter(ends.0.lock().loaded.iter().map(|(lease, ttl)| (lease.0, *ttl)));
    assert_eq!(loaded, [(1, 60), (3, 30), (4, 40)]);
}

#[tokio::test]
async fn the_pause_revokes_few_of_the_leases_that_have_ended_before_and_the_others_have_no_time() {
    let ends = Move::new(false, 3_000);
    let mut import = ends.following(false).await;
    (1..=3_000).for_each(|lease| ends.0.lock().revoke(lease));
    catch_up(&mut import).await;
    assert_eq!(ends.switch(import).await.revoked, ENDED_LEASES_MAX);
    assert!(ends.0.lock().loaded.values().all(|ttl| *ttl == ENDED_TTL));
}

#[tokio::test]
async fn a_load_that_may_be_resumed_knows_the_times_of_leases_but_does_not_have_them() {
    let ends = Move::new(false, 10);
    let import = ends.following(true).await;
    assert_eq!(Vec::from_iter(ends.0.lock().loaded.values().copied()), [ENDED_TTL; 10]);
    let work = ends.switch(import).await;
    assert_eq!((work.asked, work.loaded), (0, 10));
}

#[test]
fn a_page_that_is_older_than_a_deletion_does_not_keep_its_lease_alive() {
    let mut ends = Ends::default();
    ends.grant(1, 60);
    ends.revoke(1);
    let [Change::Put(row), deletion] = &ends.history[..] else {
        unreachable!()
    };
    let mut leases = CopiedLeases::new(true, BTreeSet::new());
    leases.changes(vec![deletion.clone()]);
    leases.page(vec![row.clone()]);
    leases.end_pages();
    for _ in 0..2 {
        assert_eq!(leases.doubtful(), BTreeSet::from([LeaseId(1)]));
    }
}

#[tokio::test]
async fn a_value_that_the_target_would_not_take_from_a_client_is_refused_by_its_key() {
    for (limit, refusal) in [(6, None), (5, Some("the key \"1\" is refused: it has 6 bytes"))] {
        let ends = Move::new(false, 1);
        let mut import = Import::begin(&ends, &ends, None, &|_| {}, &|_| {}).await.unwrap();
        import.limit_values(limit);
        let said = import.keys().await.err().map(|error| error.to_string());
        assert_eq!(said.as_deref().and_then(|said| said.split(" with its").next()), refusal);
    }
}

#[tokio::test]
async fn what_an_import_waits_for_goes_on_while_it_loads_changes() {
    let ends = Move::new(false, 1);
    let mut import = ends.following(false).await;
    ends.0.lock().grant(2, 60);
    let steps = async {
        for _ in 0..LOAD_TURNS / 2 {
            tokio::task::yield_now().await;
        }
        ends.0.lock().loaded.contains_key(&LeaseId(2))
    };
    assert_eq!(import.follow(steps).await, Ok(false), "it has ended before the load");
    assert_eq!(import.through(), Revision(2));
}
