//! A client that loads another keyspace while everything fails, and compares what that has at the end: whatever was
//! repeated, interrupted, split or moved meanwhile, each key is as it was in the source, and nothing is there twice.

use super::Simulation;
use super::client::serve_at;
use super::member::Shell;
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::KeyspaceSpec;
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::load::{Change, LeaseRow, LoadBatch};
use althing_store::ops::{KeyRange, KeyValue, LeaseId, Range, Revision};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The keyspace.
const NAME: &str = "loaded";
/// Its keys. The checker looks only at those that begin with `k`.
const KEYS: u64 = 10;
/// Where it is split, so that leases are needed at two shards.
const SPLIT_KEY: &str = "l05";
/// The revision at which the source is read, and its last one.
const READ_AT: i64 = 30;
const LAST: i64 = 60;
/// The revision of the loaded keyspace.
const END: i64 = 1_000;
/// Bytes of a batch: a few changes.
const BATCH_BYTES: usize = 250;
const LEASE: LeaseId = LeaseId(77);
/// Longer than any run, because no client renews the lease.
const TTL: i64 = 1_000_000;
/// Pause after a failure.
const RETRY: u64 = 100 * MS;
/// Longest pause between two batches.
const PAUSE_MAX: u64 = 300 * MS;

/// What is loaded.
struct Source {
    batches: Vec<LoadBatch>,
    /// All keys at [`READ_AT`], and at the end.
    early: Vec<KeyValue>,
    late: Vec<KeyValue>,
}

impl Source {
    /// A random history, as an import loads it: all keys at one revision, then every later change.
    fn draw(rng: &mut Rng) -> Self {
        let mut keys: BTreeMap<String, KeyValue> = BTreeMap::new();
        let (mut early, mut changes) = (Vec::new(), Vec::new());
        for number in 2..=LAST {
            let (name, revision) = (format!("l{:02}", rng.below(KEYS)), Revision(number));
            let change = match keys.remove(&name) {
                Some(before) if rng.chance(200) => Change::Delete {
                    key: before.key,
                    revision,
                },
                before => {
                    let kv = KeyValue {
                        key: name.clone().into(),
                        create_revision: before.as_ref().map_or(revision, |kv| kv.create_revision),
                        mod_revision: revision,
                        version: before.map_or(1, |kv| kv.version + 1),
                        value: number.to_string().into(),
                        lease: if rng.chance(300) { LEASE.0 } else { 0 },
                    };
                    keys.insert(name, kv.clone());
                    Change::Put(kv)
                }
            };
            changes.push(change);
            if number == READ_AT {
                early = keys.values().cloned().collect();
                changes = early.iter().cloned().map(Change::Put).collect();
            }
        }
        let leases = vec![LeaseRow { lease: LEASE, ttl: TTL }];
        Self {
            batches: LoadBatch { leases, changes }.split(BATCH_BYTES),
            early,
            late: keys.into_values().collect(),
        }
    }
}

/// Makes the keyspace; its id, once the shard map has it.
async fn make(shell: &Shell) -> Option<KeyspaceId> {
    let state = shell.scheduler.state().await.ok()?;
    if state.version == 0 {
        return None;
    }
    if let Some((id, _)) = state.keyspace(NAME) {
        return Some(id);
    }
    let spec = KeyspaceSpec {
        shards: 2,
        replicas: Some(3),
        split_keys: vec![SPLIT_KEY.into()],
        loading: true,
        ..KeyspaceSpec::default()
    };
    let change = state.put_keyspace(NAME, &spec).ok()?;
    // The next look shows whether it is there.
    let _ = shell.scheduler.change(change, state.version).await;
    None
}

/// Loads the keyspace and checks it.
pub(super) async fn load(simulation: Rc<Simulation>) {
    let mut rng = Rng::split(simulation.seed, "load", 0);
    let source = Source::draw(&mut rng);
    let id = loop {
        if let Some(there) = simulation.scheduling_member() {
            let made = serve_at(
                &simulation,
                there.node.number,
                |shell| async move { make(&shell).await },
            );
            if let Ok(Some(id)) = made.await {
                break id;
            }
        }
        if simulation.sleep(None, RETRY).await.is_none() {
            return;
        }
    };
    let mut next = 0;
    while next < source.batches.len() {
        if simulation.sleep(None, rng.between(MS, PAUSE_MAX)).await.is_none() {
            return;
        }
        let running = simulation.world.borrow().running();
        let Some(machine) = rng.pick(&running).copied() else {
            continue;
        };
        // Some come again, as from a client that did not hear the answer.
        let again = next > 0 && rng.chance(200);
        let number = if again { next - 1 } else { next };
        let batch = source.batches[number].clone();
        let loaded = serve_at(&simulation, machine, move |shell| async move {
            let router = KeyspaceRouter::new(id, &shell.layer);
            router.load(&batch).await
        });
        match loaded.await {
            Ok(Ok(())) => next = next.max(number + 1),
            Ok(Err(KeyspaceError::Op(error))) => {
                let text = format!("batch {number} of a load is refused at machine {machine}: {error}");
                return simulation.world.borrow_mut().violation(text);
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
    end(&simulation, id).await;
    for (revision, expected) in [(None, &source.late), (Some(Revision(READ_AT)), &source.early)] {
        if let Some(text) = compare(&simulation, &mut rng, id, revision, expected).await {
            return simulation.world.borrow_mut().violation(text);
        }
    }
    let mut world = simulation.world.borrow_mut();
    world.counts.loaded += 1;
    world.clients_busy -= 1;
}

/// Lets the keyspace serve.
async fn end(simulation: &Rc<Simulation>, id: KeyspaceId) {
    loop {
        if let Some(there) = simulation.scheduling_member() {
            let ended = serve_at(simulation, there.node.number, move |shell| async move {
                let router = KeyspaceRouter::new(id, &shell.layer);
                router
                    .end_load(&shell.scheduler, Revision(END), Revision(READ_AT))
                    .await
            });
            if let Ok(Ok(())) = ended.await {
                return;
            }
        }
        if simulation.sleep(None, RETRY).await.is_none() {
            return;
        }
    }
}

/// Reads all keys; an error if they are not as expected.
async fn compare(
    simulation: &Rc<Simulation>,
    rng: &mut Rng,
    id: KeyspaceId,
    revision: Option<Revision>,
    expected: &[KeyValue],
) -> Option<String> {
    loop {
        let running = simulation.world.borrow().running();
        if let Some(machine) = rng.pick(&running).copied() {
            let range = Range {
                revision,
                ..Range::of(KeyRange::From("l".into()))
            };
            let read = serve_at(simulation, machine, move |shell| async move {
                let router = KeyspaceRouter::new(id, &shell.layer);
                router.range(range, ReadConsistency::Linearizable).await
            });
            // A member that does not know yet that the keyspace serves refuses.
            if let Ok(Ok((header, found))) = read.await {
                if header < Revision(END) {
                    return Some(format!("the loaded keyspace is at revision {header}, before {END}"));
                }
                let same = found.kvs == expected;
                let text = || {
                    format!(
                        "at {revision:?} the loaded keyspace has {:?} and not {expected:?}",
                        found.kvs
                    )
                };
                return (!same).then(text);
            }
        }
        simulation.sleep(None, RETRY).await?;
    }
}
