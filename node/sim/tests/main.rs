//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.

mod coverage;
mod cross_shard;
mod kept_cases;
mod many_groups;
mod mutants;
mod pitfalls;
mod regressions;
mod search;
mod simulate;
mod stage;
