//! Compares two builds of the member in one run.

mod export;
mod requests;
mod sink;
mod tenants;

use std::collections::BTreeMap;
use std::path::Path;

use althing_harness::Result;
use althing_harness::binaries::Binaries;
use comfy_table::Table;

use crate::cluster::{Cluster, Programs};
use crate::report::{System, list, median, table};
use crate::{ETCD, Folder};

const ROUNDS: usize = 3;

/// What is compared.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Part {
    /// Requests per second of three members, and their CPU per request.
    Throughput,
    /// Instructions of a request that is not sampled, at a member with a collector.
    Instructions,
    /// CPU of an export by OTLP against that of a scrape, with 100 tenants.
    Export,
    /// As `throughput`, with one client.
    OneClient,
    /// Puts per second of one member, and its CPU per put, with one tenant and with 997.
    Tenants,
}

/// By what they measure: the baseline's figure and the other, in each round.
#[derive(Default)]
struct Figures(BTreeMap<String, [Vec<f64>; 2]>);

impl Figures {
    fn add(&mut self, what: String, side: usize, figure: f64) {
        self.0.entry(what).or_default()[side].push(figure);
    }
}

/// Measures the earlier build and the later one.
///
/// # Errors
/// A tool is missing, a member does not start, or requests fail.
pub fn compare(part: Part, nodes: [&Path; 2]) -> Result<Table> {
    let folder = Folder::create()?;
    let figures = match part {
        Part::Throughput => requests::throughput(nodes, requests::MANY_CLIENTS, &folder.0)?,
        Part::OneClient => requests::throughput(nodes, requests::ONE_CLIENT, &folder.0)?,
        Part::Instructions => requests::instructions(nodes, &folder.0)?,
        Part::Tenants => tenants::measure(nodes, &folder.0)?,
        Part::Export => export::measure(nodes, &folder.0)?,
    };
    let mut table = table(
        ["", "baseline, by round", "this build, by round", "ratio of medians"],
        1..4,
    );
    for (what, sides) in figures.0 {
        let [before, now] = sides.clone().map(|rounds| median(rounds).unwrap_or(f64::NAN));
        table.add_row([
            what,
            list(&sides[0], 1),
            list(&sides[1], 1),
            format!("{:.3}", now / before),
        ]);
    }
    Ok(table)
}

fn start(node: &Path, wrapper: Vec<String>, members: usize, folder: &Path) -> Result<Cluster> {
    let mut programs = Programs::new(&Binaries::build_family(ETCD)?, node, None);
    programs.wrapper = wrapper;
    Cluster::start_members(System::Althing, members, &programs, folder)
}
