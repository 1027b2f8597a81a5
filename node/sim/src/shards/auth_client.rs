//! A client that changes users at one member, and asks another one at once whether it knows the change. Once a change of
//! users is acknowledged, every member must decide by it.

use super::Simulation;
use super::client::serve_at;
use super::member::Shell;
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use althing_auth::{AuthCommand, AuthError, Identity, ROOT};
use althing_store::KeyspaceError;
use bytes::Bytes;
use std::rc::Rc;

/// Longest pause between two changes.
const PAUSE_MAX: u64 = 1000 * MS;
/// How many of a thousand changes are revocations that their user fights against.
const FIGHTS_PER_MILLE: u64 = 300;

/// Adds users until everything is repaired.
pub(super) async fn add_users(simulation: Rc<Simulation>, number: usize) {
    let mut rng = Rng::split(simulation.seed, "users", number as u64);
    let (mut added, mut enabled) = (0, false);
    while simulation.world.borrow().calm_at.is_none() {
        simulation.sleep(None, rng.between(MS, PAUSE_MAX)).await;
        let running = simulation.world.borrow().running();
        let (Some(machine), Some(other)) = (rng.pick(&running).copied(), rng.pick(&running).copied()) else {
            continue;
        };
        added += 1;
        let name = format!("u{number}-{added}");
        if rng.chance(FIGHTS_PER_MILLE) {
            if enabled {
                revoke_root(&simulation, machine, other, &name).await;
            } else {
                enabled = enable(&simulation, machine).await;
            }
            continue;
        }
        let command = AuthCommand::AddUser {
            name: name.clone(),
            password: None,
        };
        let jumps = simulation.world.borrow().counts.clock_jumps;
        let changed = change(&simulation, machine, ROOT, command).await;
        // A change waits for the time that members rely on what they know. A clock that jumps cuts that short.
        let jumped = simulation.world.borrow().counts.clock_jumps != jumps;
        if jumped || changed != Some(Ok(Ok(()))) {
            continue;
        }
        let look = |shell: Rc<Shell>| async move { shell.keyspace.users().await };
        let Ok(Ok(known)) = serve_at(&simulation, other, look).await else {
            continue;
        };
        let mut world = simulation.world.borrow_mut();
        world.counts.users += 1;
        if !known.users().contains_key(&name) {
            world.violation(format!(
                "machine {other} does not know user {name}, whose addition machine {machine} had acknowledged"
            ));
        }
    }
    simulation.world.borrow_mut().clients_busy -= 1;
}

/// Changes users in the name of one of them. `None`: the client does not hear what became of it.
async fn change(
    simulation: &Rc<Simulation>,
    machine: usize,
    user: &str,
    command: AuthCommand,
) -> Option<Result<Result<(), AuthError>, KeyspaceError>> {
    let by = Identity {
        user: user.to_owned(),
        since: None,
    };
    let change = |shell: Rc<Shell>| async move { shell.keyspace.change_users(Some(&by), &command).await };
    serve_at(simulation, machine, change).await.ok()
}

/// Switches authentication on: from then on, only users with the role root may change users. Says whether it is on.
async fn enable(simulation: &Rc<Simulation>, machine: usize) -> bool {
    let root = || ROOT.to_owned();
    let add = AuthCommand::AddUser {
        name: root(),
        password: None,
    };
    let grant = AuthCommand::GrantRole {
        user: root(),
        role: root(),
    };
    let secret = Bytes::from_static(b"secret");
    for command in [add, grant, AuthCommand::Enable { secret }] {
        match change(simulation, machine, ROOT, command).await {
            Some(Ok(Ok(()) | Err(AuthError::UserExists))) => {}
            _ => return false,
        }
    }
    true
}

/// Revokes the role root while its user grants it to itself again. It may not have the role afterwards.
async fn revoke_root(simulation: &Rc<Simulation>, machine: usize, other: usize, user: &str) {
    let add = AuthCommand::AddUser {
        name: user.to_owned(),
        password: None,
    };
    let grant = AuthCommand::GrantRole {
        user: user.to_owned(),
        role: ROOT.to_owned(),
    };
    for command in [add, grant.clone()] {
        if change(simulation, machine, ROOT, command).await != Some(Ok(Ok(()))) {
            return;
        }
    }
    let (there, itself) = (Rc::clone(simulation), user.to_owned());
    simulation.tasks.spawn(None, async move {
        // Whether it succeeds depends on which of the two comes first.
        let _ = change(&there, other, &itself, grant).await;
    });
    let revoke = AuthCommand::RevokeRole {
        user: user.to_owned(),
        role: ROOT.to_owned(),
    };
    if change(simulation, machine, ROOT, revoke).await != Some(Ok(Ok(()))) {
        return;
    }
    let add = AuthCommand::AddRole { name: user.to_owned() };
    if let Some(Ok(_)) = change(simulation, other, user, add).await {
        simulation.world.borrow_mut().violation(format!(
            "machine {other} lets user {user} change users, although machine {machine} had revoked the role root"
        ));
    }
}
