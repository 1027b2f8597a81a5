//! Times each call and option of etcd's API at both systems, with a small input and with one of ten times the size.
//!
//! Both get the same calls from the same seed, in turns. [`input`] and [`report`] are pure.

mod cases;
pub mod input;
pub mod report;
mod session;

use std::path::PathBuf;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use futures::{StreamExt, TryStreamExt, stream};
use tonic::Status;

use super::cluster::{Cluster, Programs};
use super::load::{self, Clock, failed};
use super::report::System;
use super::{ETCD, Folder, filesystem, place};
use cases::{CASES, Case};
use input::{Input, InputSize};
use report::{Report, Sample};
use session::Session;

/// Both systems write some of a call's work after its response.
const SETTLE: Duration = Duration::from_millis(150);

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Runs of each case against each system.
    pub rounds: usize,
    /// Decides the keys, their order and the sizes.
    pub seed: u64,
    /// Only the cases whose names have one of these; all if it is empty.
    pub cases: Vec<String>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs the cases.
///
/// # Errors
/// No case is meant, a program cannot be built, a member does not start, or a request fails.
pub fn calls(options: &Options) -> Result<Report> {
    let is_meant = |case: &&Case| options.cases.is_empty() || options.cases.iter().any(|part| case.name.contains(part));
    let cases = Vec::from_iter(CASES.iter().filter(is_meant));
    if cases.is_empty() {
        let names = Vec::from_iter(CASES.iter().map(|case| case.name)).join("; ");
        return Err(Error::refused(
            "no case has such a name",
            format!("choose from: {names}"),
        ));
    }
    let programs = Programs::new(&Binaries::build_family(ETCD)?, &options.node, None);
    let (runtime, mut samples) = (load::runtime()?, Vec::new());
    let filesystem = filesystem(&Folder::create()?.0)?;
    for size in InputSize::BOTH {
        let (input, folder) = (Input::new(options.seed, size), Folder::create()?);
        let step = Step::begin(format!("the {} input", size.name()));
        let mut systems = Vec::new();
        for system in System::BOTH {
            let cluster = Cluster::start(system, &programs, &folder.0)?;
            let session = runtime.block_on(Session::open(cluster.endpoints(), input));
            systems.push((system, session.map_err(failed("loading the keys"))?, cluster));
        }
        for case in &cases {
            step.note(case.name);
            for round in 0..options.rounds {
                for (system, session, cluster) in &systems {
                    let (cpu, seconds) = runtime.block_on(measure(case, round, session, cluster))?;
                    samples.push(Sample {
                        case: case.name,
                        size,
                        system: *system,
                        cpu,
                        seconds,
                    });
                }
            }
        }
        step.done();
    }
    Ok(Report::new(place(filesystem), options, &samples))
}

/// The members' CPU for one call, and the time of all calls divided by their number.
async fn measure(case: &Case, round: usize, session: &Session, cluster: &Cluster) -> Result<(f64, f64)> {
    let count = case.calls(session.input.size);
    let each = async |call: cases::Call| {
        let numbers = stream::iter(round * count..(round + 1) * count);
        let calls = numbers
            .map(|number| call(session, number))
            .buffer_unordered(case.callers);
        calls
            .try_collect::<()>()
            .await
            .map_err(|status: Status| Error::refused(format!("{}: {status}", case.name), "run it again"))
    };
    if let Some(prepare) = case.prepare {
        each(prepare).await?;
        tokio::time::sleep(SETTLE).await;
    }
    let (before, clock) = (cluster.cpu()?, Clock::start());
    each(case.call).await?;
    let seconds = clock.now().as_secs_f64();
    tokio::time::sleep(SETTLE).await;
    Ok(((cluster.cpu()? - before) / count as f64, seconds / count as f64))
}
