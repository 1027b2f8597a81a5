//! Clients of many keyspaces, which create, use and drop them under faults. Each value carries its keyspace's name.

use super::Simulation;
use super::client::serve_at;
use super::member::Shell;
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::platform::Replicas as _;
use althing_shard::map::{KeyspaceId, KeyspaceState};
use althing_shard::meta::{KeyspaceSpec, MetaChange};
use althing_shard::route::ReadConsistency;
use althing_store::ops::{Command, KeyRange, Put, Range, Revision};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Pause after a failure.
const RETRY: u64 = 200 * MS;
/// The checker of the default keyspace looks only at keys that begin with `k`.
const SPLIT_KEYS: [&str; 2] = ["t2", "t4"];
const PUTS_MAX: u64 = 6;

impl Shell {
    /// As a member has one for each keyspace.
    pub(super) fn router(&self, id: KeyspaceId) -> Rc<KeyspaceRouter<super::Node>> {
        let mut routers = self.routers.borrow_mut();
        let router = routers.entry(id);
        Rc::clone(router.or_insert_with(|| Rc::new(KeyspaceRouter::new(id, &self.layer))))
    }

    fn term(&self, id: KeyspaceId) -> u64 {
        drop(self.layer.shard_maps.current());
        let local = |group| self.node.soft(group).map_or(0, |soft| soft.term.0);
        self.router(id).term(local)
    }
}

/// What the client of one keyspace knows.
struct TenantClient {
    simulation: Rc<Simulation>,
    rng: Rng,
    id: KeyspaceId,
    /// The value of all its keys.
    owner: Bytes,
    acknowledged: BTreeSet<Bytes>,
    revision: Revision,
    term: u64,
}

/// Asks the member that runs the scheduler until it says something. `None`: the run is over.
pub(super) async fn at_scheduler<T: 'static, W: Future<Output = Option<T>> + 'static>(
    simulation: &Rc<Simulation>,
    work: impl Fn(Rc<Shell>) -> W,
) -> Option<T> {
    loop {
        if let Some(there) = simulation.scheduling_member()
            && let Ok(Some(said)) = serve_at(simulation, there.node.number, &work).await
        {
            return Some(said);
        }
        simulation.sleep(None, RETRY).await?;
    }
}

pub(super) async fn create(shell: Rc<Shell>, name: String, spec: KeyspaceSpec) -> Option<KeyspaceId> {
    let updated = shell.scheduler.update(|state| match state.keyspace(&name) {
        Some(_) => Ok(MetaChange::default()),
        None if state.version == 0 => Err(()),
        None => state.put_keyspace(&name, &spec).map_err(drop),
    });
    let state = updated.await.ok()?.ok()?;
    let (id, record) = state.keyspace(&name)?;
    (record.state == KeyspaceState::Active).then_some(id)
}

/// Succeeds once the keyspace is gone.
async fn remove(shell: Rc<Shell>, name: String) -> Option<()> {
    let updated = shell.scheduler.update(|state| state.drop_keyspace(&name));
    updated.await.ok()?.err().map(drop)
}

impl TenantClient {
    fn violation(&self, text: &str) {
        let text = format!("keyspace {}: {text}", self.id);
        self.simulation.world.borrow_mut().violation(text);
    }

    fn any_machine(&mut self) -> Option<usize> {
        let running = self.simulation.world.borrow().running();
        self.rng.pick(&running).copied()
    }

    fn saw(&mut self, revision: Revision, term: u64) {
        if revision < self.revision {
            self.violation(&format!("revision {revision} follows {}", self.revision));
        }
        (self.revision, self.term) = (revision, self.term.max(term));
    }

    async fn put(&mut self, key: Bytes) {
        let (id, Some(machine)) = (self.id, self.any_machine()) else {
            return;
        };
        let put = Command::Put(Put {
            key: key.clone(),
            value: Some(self.owner.clone()),
            lease: Some(0),
            prev_kv: false,
        });
        let done = serve_at(&self.simulation, machine, |shell| async move {
            (shell.router(id).execute(put).await, shell.term(id))
        });
        if let Ok((Ok((revision, _)), term)) = done.await {
            self.acknowledged.insert(key);
            self.saw(revision, term);
        }
    }

    /// Reads all keys. Returns the term of the response, if there is one.
    async fn read(&mut self, machine: usize) -> Option<u64> {
        let (id, all) = (self.id, Range::of(KeyRange::From(Bytes::new())));
        let read = serve_at(&self.simulation, machine, |shell| async move {
            (
                shell.router(id).range(all, ReadConsistency::Linearizable).await,
                shell.term(id),
            )
        });
        let (found, term) = read.await.ok()?;
        let (revision, found) = found.ok()?;
        self.saw(revision, term);
        if let Some(kv) = found.kvs.iter().find(|kv| kv.value != self.owner) {
            self.violation(&format!("it has {kv:?} of another keyspace"));
        }
        let keys: BTreeSet<Bytes> = found.kvs.into_iter().map(|kv| kv.key).collect();
        if let Some(lost) = self.acknowledged.difference(&keys).next() {
            self.violation(&format!("it has lost {lost:?}"));
        }
        Some(term)
    }

    async fn work(&mut self, pause_max: u64) -> Option<()> {
        for number in 0..self.rng.between(2, PUTS_MAX) {
            self.put(format!("t{number}").into()).await;
            self.simulation.sleep(None, self.rng.below(pause_max)).await?;
            if let Some(machine) = self.any_machine() {
                self.read(machine).await;
            }
        }
        Some(())
    }

    /// Every member comes to serve the keyspace, with the highest term that any has shown. If not, the run does not converge.
    async fn converge(&mut self) -> Option<()> {
        let machines = self.simulation.world.borrow().machines.len();
        for machine in (0..machines).chain(0..machines) {
            while self
                .read(machine)
                .await
                .is_none_or(|term| term == 0 || term < self.term)
            {
                self.simulation.sleep(None, RETRY).await?;
            }
        }
        Some(())
    }
}

/// Creates a keyspace and uses it. Some are dropped, and their name is used again.
pub(super) async fn act(simulation: Rc<Simulation>, number: usize) -> Option<()> {
    let (mut rng, name) = (
        Rng::split(simulation.seed, "tenant", number as u64),
        format!("t{number}"),
    );
    let (members, chaos_time) = {
        let conditions = &simulation.world.borrow().scenario.conditions;
        (conditions.members as u64, conditions.chaos_time)
    };
    simulation.sleep(None, rng.below(chaos_time / 2 + 1)).await?;
    for is_last in [false, true] {
        let shards = *rng.pick(&[1, 1, 1, 1, 2, 3])?;
        let spec = KeyspaceSpec {
            shards,
            replicas: u32::try_from(rng.below(members + 1))
                .ok()
                .filter(|replicas| *replicas > 0),
            split_keys: SPLIT_KEYS.map(Bytes::from)[..shards as usize - 1].to_vec(),
            ..KeyspaceSpec::default()
        };
        let id = at_scheduler(&simulation, |shell| create(shell, name.clone(), spec.clone())).await?;
        let mut client = TenantClient {
            simulation: Rc::clone(&simulation),
            rng: Rng::split(simulation.seed, "tenant's requests", id.0.into()),
            id,
            owner: format!("{name}, keyspace {id}").into(),
            acknowledged: BTreeSet::new(),
            revision: Revision(0),
            term: 0,
        };
        client.work(chaos_time / (2 * PUTS_MAX) + 1).await?;
        if is_last || rng.chance(750) {
            client.converge().await?;
            break;
        }
        at_scheduler(&simulation, |shell| remove(shell, name.clone())).await?;
    }
    simulation.world.borrow_mut().clients_busy -= 1;
    Some(())
}
