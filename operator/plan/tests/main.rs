//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.

mod administrator;
mod backups;
mod certificate_steps;
mod certificates;
mod complaints;
mod days;
mod flows;
mod large_clusters;
mod layouts;
mod pools;
mod replacements;
mod simulate;
mod trials;
mod troubles;
mod upgrades;
mod world;
