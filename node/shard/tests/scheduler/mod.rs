//! The scheduler in a simulated cluster whose members lose, repeat and delay its actions.
#![allow(clippy::unwrap_used, reason = "a panic is this test's failure")]

mod effects;
mod group;
mod load;
mod look;
mod lost_changes;
mod rules;
mod scale;
mod steps;
mod stories;
mod tenants;
mod traffic;
mod world;
