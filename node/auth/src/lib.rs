//! Users, roles, permissions and tokens of one keyspace, as etcd has them.
//!
//! Contract: [`AuthState`] has everything that is replicated. An [`AuthCommand`] becomes the next state, or one of
//! etcd's errors; [`AuthState::difference`] says which rows to write for it. [`AuthState::may`] decides whether a user
//! may make a request. It is given key ranges in their parsed form ([`althing_kv::ops::KeyRange`]) only, so no check
//! can take the wire's `range_end` of one zero byte for a key.
//!
//! What it is not: it has no clock and no random numbers, it does not hash passwords, and it does not replicate. The
//! state is kept by `althing_routing::auth`, and `althing-api` asks for the decision.

mod change;
mod covered;
mod guesses;
mod hex;
mod may;
mod restore;
mod rows;
mod state;
#[cfg(not(target_family = "wasm"))]
mod token;

pub use althing_kv::AccessError;
pub use change::{AuthCommand, AuthError};
pub use covered::{Access, Grant, PermittedKeys};
pub use guesses::{GUESSES_MAX, Guesser, Guesses};
pub use may::{Identity, Request, leases_of};
pub use restore::SavedUsers;
pub use rows::{FORMAT, RowError, STATUS};
pub use state::{AuthState, ROOT, Role, User};
#[cfg(not(target_family = "wasm"))]
pub use token::{Claims, sign, verify};
