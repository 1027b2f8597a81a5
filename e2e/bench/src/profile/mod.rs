//! Shows where members of Althing and etcd spend their time: system calls, context switches, memory, and a flame graph.
//!
//! `perf` observes the same programs that are measured. `perf stat` counts during one run of etcd's `benchmark` and
//! `perf record` samples stacks during another, because each has a cost. [`counts`] and [`stacks`] are pure.

pub mod counts;
pub mod stacks;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use inferno::collapse::Collapse;
use inferno::collapse::perf::{Folder as Collapser, Options as CollapseOptions};
use inferno::flamegraph;

use super::cluster::{Cluster, Programs};
use super::plan::Case;
use super::report::System;
use super::{BENCHMARK, ETCD, Folder, filesystem, measure, prepare};

/// Samples per second and processor. A prime number, so that sampling does not coincide with periodic work.
const SAMPLES_PER_SECOND: &str = "997";
/// Frames narrower than this percentage of the graph are left out, because they are not readable.
const NARROWEST_FRAME: f64 = 0.2;

/// Settings of a profile.
#[derive(Clone, Debug)]
pub struct Options {
    /// The requests during the profile.
    pub case: Case,
    /// Approximate length of a run in seconds.
    pub seconds: f64,
    /// Path of our program, built with frame pointers.
    pub node: PathBuf,
    /// As in [`super::Options`].
    pub own_load: Option<PathBuf>,
}

/// The profile of one system, over all its members.
#[derive(Clone, PartialEq, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Profile {
    /// Name of the system.
    pub system: &'static str,
    /// Median latency in milliseconds, without `perf`.
    pub p50_ms: f64,
    /// Processor time per request in microseconds, without `perf`.
    pub cpu_us_per_request: f64,
    /// Events per request.
    pub counts: counts::Counts,
    /// Shares of processor time, from the samples.
    pub shares: stacks::Shares,
    /// The flame graph as an interactive SVG.
    #[serde(skip)]
    pub flames: String,
}

/// Profiles both systems.
///
/// # Errors
/// `perf` is missing or not permitted, a member does not start, or requests fail.
pub fn profile(options: &Options) -> Result<Vec<Profile>> {
    run(Command::new("perf").arg("--version"))?;
    let (etcd, benchmark) = (Binaries::build_family(ETCD)?, Binaries::build_family(BENCHMARK)?);
    let programs = Programs::new(&etcd, &options.node, None);
    let tool = options.own_load.clone().unwrap_or_else(|| benchmark.path("benchmark"));
    let folder = Folder::create()?;
    filesystem(&folder.0)?;
    System::BOTH
        .into_iter()
        .map(|system| {
            // One after the other, because idle members need not be profiled.
            let step = Step::begin(format!("{} with {} clients", system.name(), options.case.clients));
            let cluster = Cluster::start(system, &programs, &folder.0)?;
            let profile = one(options, system, &cluster, &tool, &folder.0, &step)?;
            step.done();
            Ok(profile)
        })
        .collect()
}

fn one(
    options: &Options,
    system: System,
    cluster: &Cluster,
    tool: &Path,
    folder: &Path,
    step: &Step,
) -> Result<Profile> {
    let case = options.case;
    step.note("measuring the rate");
    let requests = prepare(tool, case, system, cluster, options.seconds)?;
    let alone = measure(tool, case, system, cluster, requests)?;

    let pids: Vec<String> = cluster.pids().iter().map(u32::to_string).collect();
    let perf = |arguments: &[&str], file: &Path| {
        let mut command = Command::new("perf");
        command.args(arguments).arg("--output").arg(file);
        command.args(["--pid", &pids.join(","), "--"]).arg(tool);
        command.args(case.arguments(&cluster.endpoints(), requests));
        run(&mut command)
    };
    step.note("counting");
    let counted = folder.join("counted");
    perf(&["stat", "--field-separator=,", "--event", &counts::events()], &counted)?;
    let counted = fs::read_to_string(&counted).map_err(Error::io("read", &counted))?;
    let counts = counts::parse(&counted, requests).map_err(|what| {
        Error::refused(
            format!("perf stat: {what}"),
            "run it as root, on a kernel with tracepoints",
        )
    })?;

    step.note("taking samples");
    let data = folder.join("samples");
    let record = [
        "record",
        "--event=cpu-clock",
        "--call-graph=fp",
        "--freq",
        SAMPLES_PER_SECOND,
    ];
    perf(&record, &data)?;
    let script = run(Command::new("perf").arg("script").arg("--input").arg(&data))?;
    let folded = collapse(&script)?;
    let title = format!("{}: {}, {} clients", system.name(), case.kind.name(), case.clients);
    Ok(Profile {
        system: system.name(),
        p50_ms: alone.run.p50 * 1e3,
        cpu_us_per_request: alone.cpu * 1e6 / requests as f64,
        counts,
        shares: stacks::shares(&folded),
        flames: draw(&folded, title)?,
    })
}

/// Folds the output of `perf script` into one line per stack.
fn collapse(script: &str) -> Result<String> {
    let mut options = CollapseOptions::default();
    options.annotate_kernel = true;
    let mut folded = Vec::new();
    Collapser::from(options)
        .collapse(script.as_bytes(), &mut folded)
        .map_err(Error::io("read", "what perf script prints"))?;
    Ok(String::from_utf8_lossy(&folded).into_owned())
}

fn draw(folded: &str, title: String) -> Result<String> {
    let mut options = flamegraph::Options::default();
    options.title = title;
    options.count_name = "nanoseconds".to_owned();
    options.min_width = NARROWEST_FRAME;
    let mut svg = Vec::new();
    flamegraph::from_lines(&mut options, folded.lines(), &mut svg).map_err(Error::io("draw", "a flame graph"))?;
    Ok(String::from_utf8_lossy(&svg).into_owned())
}
