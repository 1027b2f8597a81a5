//! Clients with leases: each has one lease after the other, and keys on several shards that live as long as the lease.
//!
//! `checker::leased` judges what happens to leases and keys. Here is what clients do, and what they can judge by
//! themselves: a lease that is gone is gone for every key.

use super::checker::{Ask, End, Moment, Told, lease_of, leased_key};
use super::client::{ask_recorded, serve_at};
use super::member::Shell;
use super::{Simulation, World};
use crate::history::Op;
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use althing_store::KeyspaceError;
use althing_store::ops::{LeaseId, OpError};
use std::rc::Rc;

/// Seconds that leases live: from production's minimum on, and so few that many end during a run.
const TTL: (u64, u64) = (2, 4);
/// Times that a client renews a lease at most.
const RENEWALS_MAX: u64 = 12;
/// Longest pause between two leases of a client.
const PAUSE_MAX: u64 = 500 * MS;
/// Chance in a thousand that a client asks another machine than the last time.
const MOVES: u64 = 200;
/// The error of a write with a lease that does not exist.
const NO_LEASE: &str = "LeaseNotFound";

impl World {
    /// Now, for the checks of leases.
    pub(crate) fn moment(&self) -> Moment {
        Moment {
            at: self.now,
            jumps: self.counts.clock_jumps,
        }
    }
}

struct Holder {
    simulation: Rc<Simulation>,
    /// Among the clients with leases.
    number: usize,
    /// Among all clients.
    client: usize,
    rng: Rng,
    machine: usize,
    written: u32,
}

/// Has leases until everything is repaired. Those that are left then must end by themselves.
pub(super) async fn hold_leases(simulation: Rc<Simulation>, number: usize) {
    let client = {
        let scenario = &simulation.world.borrow().scenario;
        scenario.clients() + scenario.probers() + number
    };
    let mut holder = Holder {
        rng: Rng::split(simulation.seed, "leases", number as u64),
        simulation,
        number,
        client,
        machine: 0,
        written: 0,
    };
    while !holder.is_calm() {
        holder.pause(PAUSE_MAX).await;
        holder.hold().await;
    }
    holder.simulation.world.borrow_mut().clients_busy -= 1;
}

impl Holder {
    fn is_calm(&self) -> bool {
        self.simulation.world.borrow().calm_at.is_some()
    }

    async fn pause(&mut self, longest: u64) {
        let wait = self.rng.between(MS, longest);
        self.simulation.sleep(None, wait).await;
    }

    fn violation(&self, text: String) {
        self.simulation.world.borrow_mut().violation(text);
    }

    /// The life of one lease.
    async fn hold(&mut self) {
        let Some((lease, ttl)) = self.grant().await else { return };
        for _ in 0..self.rng.between(1, RENEWALS_MAX) {
            if self.is_calm() {
                break;
            }
            let lives = match self.rng.below(12) {
                0..7 => self.write(lease).await,
                7 => {
                    // The key lets go of any lease, and must outlive it.
                    self.put("free").await;
                    true
                }
                8 => self.look(lease).await,
                _ => true,
            };
            if !lives || !self.renew(lease).await {
                return self.use_again(lease).await;
            }
            self.pause(ttl / 2).await;
        }
        // The client forgets half of them.
        if self.rng.chance(500) && self.revoke(lease).await {
            self.use_again(lease).await;
        }
    }

    /// The machine to ask next.
    fn next_machine(&mut self) -> usize {
        let running = self.simulation.world.borrow().running();
        if (!running.contains(&self.machine) || self.rng.chance(MOVES))
            && let Some(other) = self.rng.pick(&running)
        {
            self.machine = *other;
        }
        self.machine
    }

    /// Asks a machine about leases; `None` if there is no answer.
    async fn ask<T, W>(&mut self, work: impl FnOnce(Rc<Shell>) -> W) -> Option<Result<T, KeyspaceError>>
    where
        T: 'static,
        W: Future<Output = Result<T, KeyspaceError>> + 'static,
    {
        let machine = self.next_machine();
        serve_at(&self.simulation, machine, work).await.ok()
    }

    /// Gets a lease; says how long it lives, too.
    async fn grant(&mut self) -> Option<(LeaseId, u64)> {
        let id = i64::try_from(self.rng.next_u64() >> 2).expect("invariant: 62 bits");
        let id = self.rng.chance(500).then_some(LeaseId(id.max(1)));
        let ttl = i64::try_from(self.rng.between(TTL.0, TTL.1)).expect("invariant: small");
        let asked = self.simulation.world.borrow().moment();
        let granted = self.ask(move |shell| async move { shell.keyspace.grant(id, ttl).await });
        // A lease that may exist ends by itself.
        let (_, lease, ttl) = granted.await?.ok()?;
        let mut world = self.simulation.world.borrow_mut();
        world.counts.leases += 1;
        world.checker.leases.granted(lease.0, ttl, asked);
        Some((lease, ttl.unsigned_abs() * 1000 * MS))
    }

    /// Renews a lease; `false` if it is gone.
    async fn renew(&mut self, lease: LeaseId) -> bool {
        let asked = self.simulation.world.borrow().moment();
        let renewed = self.ask(move |shell| async move { shell.keyspace.keep_alive(lease).await });
        match renewed.await {
            Some(Ok((_, Some(_)))) => {
                let mut world = self.simulation.world.borrow_mut();
                if let Some(early) = world.checker.leases.renewed(lease.0, asked) {
                    world.violation(early);
                }
                true
            }
            Some(Ok((_, None))) => self.is_gone(lease),
            Some(Err(_)) | None => true,
        }
    }

    /// Asks how long a lease has left; `false` if it is gone.
    async fn look(&mut self, lease: LeaseId) -> bool {
        let looked = self.ask(move |shell| async move { shell.keyspace.time_to_live(lease, true).await });
        match looked.await {
            Some(Ok((_, found))) if found.left.is_none() => self.is_gone(lease),
            Some(Ok(_) | Err(_)) | None => true,
        }
    }

    /// A member has said that a lease is gone. Always `false`.
    fn is_gone(&self, lease: LeaseId) -> bool {
        let mut world = self.simulation.world.borrow_mut();
        let now = world.moment();
        if let Some(early) = world.checker.leases.gone(lease.0, now) {
            world.violation(early);
        }
        false
    }

    /// Writes a key; `what`: how its value begins.
    async fn put(&mut self, what: &str) -> End {
        let keys = self.simulation.world.borrow().scenario.conditions.keys;
        self.written += 1;
        let ask = Ask::One(Op::Put {
            key: leased_key(self.rng.below(keys), self.number),
            value: format!("{what} {}-{}", self.client, self.written),
        });
        let machine = self.next_machine();
        ask_recorded(&self.simulation, self.client, machine, ask).await
    }

    async fn put_with(&mut self, lease: LeaseId) -> End {
        self.put(&format!("lease {}", lease.0)).await
    }

    /// Writes a key with a lease; `false` if the lease is gone.
    async fn write(&mut self, lease: LeaseId) -> bool {
        match self.put_with(lease).await {
            End::Failed(why) if why.contains(NO_LEASE) => self.is_gone(lease),
            End::Ok(_) | End::Failed(_) | End::Unknown(_) => true,
        }
    }

    /// Some clients use a lease that is gone. No key may get it.
    async fn use_again(&mut self, lease: LeaseId) {
        if self.rng.chance(700)
            && let End::Ok(told) = self.put_with(lease).await
        {
            self.violation(format!(
                "a key got lease {lease} after its client had heard that it is gone: {told:?}"
            ));
        }
    }

    /// Revokes a lease; says whether it is gone.
    async fn revoke(&mut self, lease: LeaseId) -> bool {
        self.simulation.world.borrow_mut().checker.leases.revoking(lease.0);
        let revoked = self.ask(move |shell| async move { shell.keyspace.revoke(lease).await });
        match revoked.await {
            Some(Ok(_) | Err(KeyspaceError::Op(OpError::LeaseNotFound))) => {}
            Some(Err(_)) | None => return false,
        }
        let machine = self.next_machine();
        let end = ask_recorded(&self.simulation, self.client, machine, Ask::Range).await;
        if let End::Ok(Told::Keys { revision, kvs }) = end
            && let Some((key, _)) = kvs.iter().find(|(_, seen)| lease_of(&seen.value) == Some(lease.0))
        {
            self.violation(format!(
                "lease {lease} is revoked, and key {key} still has it at revision {revision}"
            ));
        }
        true
    }
}
