//! What puts and gets cost, as etcd's `benchmark` sends them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::{Error, Result, host, preload};

use super::sink::{Protocol, Sink};
use super::{Figures, ROUNDS, start};
use crate::cluster::{Cluster, MEMBERS};
use crate::instructions::PLAIN_COPIES;
use crate::plan::{Case, Kind, RANGE_KEY, VALUE_BYTES};
use crate::report::{Sample, System};
use crate::{BENCHMARK, ETCD};

/// Gets first: puts leave work behind.
const KINDS: [Kind; 2] = [Kind::RangeLinearizable, Kind::Put];
/// Clients, and their requests in a turn: a second or two.
pub(super) const MANY_CLIENTS: (usize, u64) = (1_000, 40_000);
pub(super) const ONE_CLIENT: (usize, u64) = (1, 1_500);
/// A round has so many turns of each build, because the speed of a machine drifts within seconds. A single client goes to each member.
const TURNS: usize = MEMBERS;
const COUNTED_REQUESTS: u64 = 2_000;
/// So that no export falls into a count.
const EXPORT_INTERVAL: Duration = Duration::from_secs(3_600);

fn send(cluster: &Cluster, first: usize, kind: Kind, clients: usize, requests: u64) -> Result<Sample> {
    let (tool, case) = (
        Binaries::build_family(BENCHMARK)?.path(BENCHMARK),
        Case {
            kind,
            clients,
            value_bytes: VALUE_BYTES,
        },
    );
    let mut endpoints = cluster.endpoints();
    endpoints.rotate_left(first);
    crate::measure_at(&tool, case, System::Althing, cluster, &endpoints, requests)
}

/// Clusters that have the key that is read.
fn start_both(nodes: [&Path; 2], wrapper: &[String], members: usize, folder: &Path) -> Result<[Cluster; 2]> {
    let one = |side: usize| {
        let cluster = start(nodes[side], wrapper.to_vec(), members, &folder.join(side.to_string()))?;
        cluster.wait_until_settled(crate::cluster::READY_LIMIT)?;
        let mut etcdctl = Command::new(Binaries::build_family(ETCD)?.path("etcdctl"));
        run(etcdctl.args([
            "--endpoints",
            &cluster.endpoints()[0],
            "put",
            RANGE_KEY,
            &"v".repeat(VALUE_BYTES),
        ]))?;
        Ok::<_, Error>(cluster)
    };
    Ok([one(0)?, one(1)?])
}

/// Round 0 warms up.
fn rounds() -> impl Iterator<Item = (Kind, usize)> {
    KINDS
        .into_iter()
        .flat_map(|kind| (0..=ROUNDS).map(move |round| (kind, round)))
}

/// The builds take turns, also at going first.
pub(super) fn throughput(nodes: [&Path; 2], (clients, requests): (usize, u64), folder: &Path) -> Result<Figures> {
    crate::filesystem(folder)?;
    let (clusters, mut figures) = (start_both(nodes, &[], MEMBERS, folder)?, Figures::default());
    for (kind, round) in rounds() {
        let (mut seconds, mut cpu) = ([0.0; 2], [0.0; 2]);
        let turns = 0..if round > 0 { TURNS } else { 1 };
        for (turn, side) in turns.flat_map(|turn| [0, 1].map(|place| (turn, (round + turn + place) % 2))) {
            let sample = send(&clusters[side], turn, kind, clients, requests)?;
            seconds[side] += 1.0 / sample.run.rate / TURNS as f64;
            cpu[side] += sample.cpu / requests as f64 / TURNS as f64;
        }
        for side in (0..2).filter(|_| round > 0) {
            figures.add(format!("{}: requests/s", kind.name()), side, 1.0 / seconds[side]);
            figures.add(format!("{}: CPU, µs", kind.name()), side, 1e6 * cpu[side]);
        }
    }
    Ok(figures)
}

/// With one member and one client, so that no request shares its work with another. Both builds are counted over the same time,
/// because their timers add some percent.
pub(super) fn instructions(nodes: [&Path; 2], folder: &Path) -> Result<Figures> {
    host::require_valgrind()?;
    let sink = Sink::start(Protocol::Grpc)?;
    let (mut wrapper, pipes) = (
        sink.wrapper(EXPORT_INTERVAL),
        format!("--vgdb-prefix={}/vgdb", folder.display()),
    );
    wrapper.push(format!("{}={}", PLAIN_COPIES.0, PLAIN_COPIES.1));
    let library = preload::compile(folder, "no_auxv", include_str!("no_auxv.c"))?;
    wrapper.push(format!("LD_PRELOAD={}", library.display()));
    wrapper.extend(["valgrind", "--tool=callgrind", "--fair-sched=yes", &pipes].map(str::to_owned));
    wrapper.push(format!("--callgrind-out-file={}/counts.%p", folder.display()));
    let (clusters, mut figures) = (start_both(nodes, &wrapper, 1, folder)?, Figures::default());
    let tell = |order: &str| {
        at_both(&clusters, |cluster| {
            let pid = format!("--pid={}", cluster.pids()[0]);
            run(Command::new("vgdb").args([&pipes, &pid, "--max-invoke-ms=0", order])).map(drop)
        })
    };
    for (dump, (kind, round)) in (1..).zip(rounds()) {
        tell("zero")?;
        at_both(&clusters, |cluster| {
            send(cluster, 0, kind, 1, COUNTED_REQUESTS).map(drop)
        })?;
        tell("dump")?;
        for (side, cluster) in clusters.iter().enumerate().filter(|_| round > 0) {
            let total = total(&folder.join(format!("counts.{}.{dump}", cluster.pids()[0])))?;
            figures.add(
                format!("{}: instructions", kind.name()),
                side,
                total / COUNTED_REQUESTS as f64,
            );
        }
    }
    Ok(figures)
}

fn at_both([one, other]: &[Cluster; 2], work: impl Fn(&Cluster) -> Result<()> + Sync) -> Result<()> {
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| work(other));
        work(one).and(beside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn total(dump: &Path) -> Result<f64> {
    let counts = fs::read_to_string(dump).map_err(Error::io("read", dump))?;
    let total = counts
        .lines()
        .find_map(|line| line.strip_prefix("totals: ")?.parse().ok());
    total.ok_or_else(|| Error::refused("callgrind wrote no total", "try another version of valgrind"))
}
