//! Measures tenants of the size of real control planes, beside an earlier build and beside a cluster of etcd for each.
//!
//! `plan`, `protocol`, `elections` and `report` are pure. `generator` runs in processes of its own.

mod elections;
mod generator;
mod plan;
mod process;
mod protocol;
mod report;
mod round;
mod standbys;
mod stores;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use althing_harness::binaries::Binaries;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;

use crate::cluster::Programs;
use crate::report::System;
use crate::{ETCD, Folder, filesystem, place, raise_file_limit};
use process::Generator;
use protocol::Spec;
use report::{Setting, Side};
use round::Round;
use stores::Stores;

pub use generator::generate;
pub use plan::Options;
pub use report::Report;

/// Each has three processes, with some hundred MiB of memory and of disk.
const ETCD_CLUSTERS_MAX: usize = 40;
/// A flood must end within the time limit of a generator's command.
const PHASE_SECONDS: RangeInclusive<f64> = 0.1..=600.0;
/// File descriptors that a process needs beside those of the watches.
const SPARE_FILES: usize = 1_000;

/// The programs of a run.
#[derive(Clone, Debug)]
pub struct Executables {
    node: PathBuf,
    generator: PathBuf,
    /// Another `althing-node` to compare with.
    pub before: Option<PathBuf>,
    /// `althing`, if [`Options::needs_cli`].
    pub cli: Option<PathBuf>,
    /// Whether to compare with a cluster of etcd for each tenant.
    pub with_etcd: bool,
}

impl Executables {
    /// Takes the paths of `althing-node` and `althing-bench`.
    pub fn new(node: PathBuf, generator: PathBuf) -> Self {
        Self {
            node,
            generator,
            before: None,
            cli: None,
            with_etcd: false,
        }
    }
}

/// Runs all rounds. The sides take turns, each time with new members.
///
/// # Errors
/// An option is out of range, a program does not start, or the members do not recover from a phase.
pub fn measure(options: &Options, executables: &Executables) -> Result<Report> {
    check(options, executables)?;
    raise_file_limit((options.tenants * options.connections + SPARE_FILES) as u64)?;
    let etcd = Binaries::build_family(ETCD)?;
    let mut report = Report::new(Setting {
        place: place(filesystem(&Folder::create()?.0)?),
        options: options.clone(),
        etcd: Binaries::version(ETCD),
    });
    let mut sides = vec![(Side::Althing, System::Althing, &executables.node)];
    sides.extend(
        executables
            .before
            .as_ref()
            .map(|node| (Side::Before, System::Althing, node)),
    );
    sides.extend(
        executables
            .with_etcd
            .then_some((Side::Etcd, System::Etcd, &executables.node)),
    );
    for number in 1..=options.rounds {
        for &(side, system, node) in &sides {
            let step = Step::begin(format!("round {number}, {}: {} tenants", side.name(), options.tenants));
            let folder = Folder::create()?;
            let mut programs = Programs::new(&etcd, node, None).with_tls(&folder.0)?;
            programs.etcd_has_http_port = true;
            programs.flags = vec!["--watch-progress-notify-interval=5s".to_owned()];
            if system == System::Althing {
                programs
                    .flags
                    .push(format!("--memory-limit-bytes={}", u64::from(options.memory_mib) << 20));
            }
            let stores = Stores::start(system, options.tenants, &programs, &folder.0)?;
            let spec = Spec {
                options: options.clone(),
                endpoints: stores.endpoints.clone(),
                tls_files: programs.tls_files().expect("invariant: the programs have TLS"),
            };
            let round = Round {
                options,
                programs: &programs,
                cli: executables.cli.as_deref(),
                folder: &folder.0,
                step: &step,
                report: &mut report,
                side,
                requests: Generator::start(&executables.generator, &spec)?,
                caches: Generator::start(&executables.generator, &spec)?,
                stores,
            };
            round.run()?;
            step.done();
        }
    }
    Ok(report)
}

fn check(options: &Options, executables: &Executables) -> Result<()> {
    if options.tenants == 0 || !PHASE_SECONDS.contains(&options.seconds) {
        return Err(Error::refused(
            format!("a run needs a tenant, and --seconds in {PHASE_SECONDS:?}"),
            "see --help",
        ));
    }
    if executables.with_etcd && options.tenants > ETCD_CLUSTERS_MAX {
        return Err(Error::refused(
            format!("a run starts at most {ETCD_CLUSTERS_MAX} clusters of etcd"),
            "pass --without-etcd, or fewer --tenants",
        ));
    }
    Ok(())
}
