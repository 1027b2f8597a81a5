//! Measures kube-apiserver with its state in etcd and in Althing: clients create, list, watch and delete objects.
//!
//! The objects are `ConfigMap`s, and the apiserver has no cache of these here. With its cache, which is the default, it
//! would answer lists and watches itself, whatever the store is.
//!
//! [`report`] is pure; `client`, `phases`, `server` and this module use the machine.

mod phases;
pub mod report;

use std::path::PathBuf;

use althing_harness::apiserver::server::{Files, Server};
use althing_harness::binaries::Binaries;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;

use super::cluster::{Programs, with_members};
use super::load::{self, Clock};
use super::report::System;
use super::{ETCD, Folder, filesystem, place, plan};
use phases::{LISTS, PAGE, Turn, WATCHES};
use report::{Report, Setting};

/// Name of the program family with kube-apiserver.
pub(super) const KUBERNETES: &str = "kubernetes";
/// Most bytes of all objects together. The store, the apiserver and the client each hold a list of all of them at least
/// once.
const BYTES_MAX: usize = 256 << 20;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of objects.
    pub objects: usize,
    /// Size of the value that each object holds.
    pub bytes: usize,
    /// Number of clients that create and delete at the same time.
    pub clients: usize,
    /// Runs with each system.
    pub rounds: usize,
    /// The systems, in the order in which they take turns.
    pub systems: Vec<System>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs all phases with each system as the store. Every run begins with new members and a new apiserver.
///
/// # Errors
/// The objects are too large together, a program cannot be built or does not start, a request fails, or a watch misses
/// an object.
pub fn apiserver(options: &Options) -> Result<Report> {
    if options.objects.saturating_mul(options.bytes) > BYTES_MAX {
        return Err(Error::refused(
            format!("the objects have more than {} MiB together", BYTES_MAX >> 20),
            "choose fewer or smaller ones",
        ));
    }
    let (etcd, kubernetes) = (Binaries::build_family(ETCD)?, Binaries::build_family(KUBERNETES)?);
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let files = Files::create(&folder.0, kubernetes.path("kube-apiserver"))?;
    let mut samples = Vec::new();
    for round in 1..=options.rounds {
        for system in plan::turns(&options.systems, round) {
            let step = Step::begin(format!("round {round}: kube-apiserver on {}", system.name()));
            let measured = with_members(system, &programs, &folder.0, |cluster| {
                step.note("starting kube-apiserver");
                let runtime = load::runtime()?;
                let server = Server::start(&files, &cluster.endpoints(), &runtime)?;
                let turn = Turn {
                    options,
                    system,
                    cluster,
                    server: &server,
                    runtime: &runtime,
                    clock: Clock::start(),
                };
                turn.run(&step)
            })?;
            samples.extend(measured);
            step.done();
        }
    }
    let setting = Setting {
        place: place(filesystem),
        objects: options.objects,
        bytes: options.bytes,
        clients: options.clients,
        lists: LISTS,
        page: PAGE,
        watches: WATCHES,
        rounds: options.rounds,
        etcd: Binaries::version(ETCD),
        kubernetes: Binaries::version(KUBERNETES),
    };
    Ok(Report::new(setting, &samples))
}
