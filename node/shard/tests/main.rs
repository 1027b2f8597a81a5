//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.

mod cluster;
mod common;
mod fairness;
mod hostile;
mod locks;
mod map;
mod pages;
mod removal;
mod resolve;
mod revision_allocation;
mod route;
mod scheduler;
mod support;
mod tenancy;
mod transactions;
mod watch;
