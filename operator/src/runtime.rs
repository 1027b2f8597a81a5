//! What runs the controllers: leader election, queues, watches, probes and telemetry.

pub(crate) mod due_objects;
pub(crate) mod fair_queue;
pub(crate) mod health;
pub(crate) mod installation;
pub(crate) mod leader_election;
#[cfg(test)]
pub(crate) mod rbac;
pub(crate) mod run;
pub(crate) mod serve;
pub(crate) mod telemetry;
pub(crate) mod turn;
pub(crate) mod watch_store;
