//! What keyspaces may take of a member that they share.
//!
//! Contract: a keyspace has [`KeyspaceLimits`], which its clients meet where they come in. A [`Bucket`] says how long
//! something has to wait so that a rate is kept. Whatever keyspaces share has a [`FairQueue`] in front of it: the keyspace
//! that has used least of it goes next, so one that asks for much waits for itself and not the others for it. Of what they
//! hold, each gets its [`share_of`] what is free.
//!
//! What it is not: it has no clock and it does not wait. Callers pass in the time (`althing_routing::limits::tenants`).

mod bucket;
mod fair_queue;
mod limits;
mod share;

pub use bucket::{BURST, Bucket, DEBT_MAX};
pub use fair_queue::FairQueue;
pub use limits::{KeyspaceLimits, WEIGHT_DEFAULT, WEIGHT_MAX};
pub use share::share_of;
