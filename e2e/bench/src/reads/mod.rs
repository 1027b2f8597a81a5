//! Compares the modes of linearizable reads on five members at distant sites.
//!
//! The members are real processes on this machine. Their messages pass a proxy, which delays them by the distance
//! between their sites ([`sites`]) without limiting the bandwidth. Clients at every site ask the member there. The
//! modes take turns. Everything that clients see, also while modes are switched, members killed and rosters changed, is
//! one history, which the checker judges.
//!
//! [`sites`], [`plan`], [`measure`], [`report`] and [`chart`] are pure; `site_cluster` and this module use the machine.

pub mod chart;
pub mod measure;
pub mod plan;
pub mod report;
mod site_cluster;
pub mod sites;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use althing_harness::workload::{Attach, Mix, Plan, Reads, Workload};
use althing_lincheck::lin;

use super::{Folder, filesystem};
use measure::{Samples, Traffic, Window, change, lifted, write_gap};
use plan::Mode;
use report::{Change, Judged, ModeLine, Report, Setting, Trials};
use site_cluster::SiteCluster;
use sites::SITES;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of turns of every mode.
    pub rounds: usize,
    /// Length of a turn in seconds.
    pub seconds: u64,
    /// Puts per thousand requests.
    pub writes_per_mille: u16,
    /// Number of times that a responder is killed, and that the roster changes and changes back.
    pub trials: usize,
    /// Path of our program.
    pub node: PathBuf,
}

/// Time without requests in each turn, to count the messages that members send anyway, and equal time with reads only.
const TRAFFIC: Duration = Duration::from_secs(3);
/// Time after a change of the mix until requests from before have ended: longer than the longest round trip and a held
/// read.
const DRAIN: Duration = Duration::from_millis(800);
/// Time limit for one write to every key: each client needs a round trip for each of its keys.
const FILL_LIMIT: Duration = Duration::from_secs(60);
/// The keys are used during the whole run. Each has only some hundred requests, so the checker can handle them.
const KEY_LIFE: Duration = Duration::from_secs(24 * 3600);

/// Runs all measurements.
///
/// # Errors
/// A member does not start or supports only one read mode, or another member than the first becomes the leader.
pub fn reads(options: &Options) -> Result<Report> {
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let step = Step::begin(format!(
        "starting {SITES} members on {filesystem}, and moving them apart"
    ));
    let site_cluster = SiteCluster::start(&options.node, &folder.0)?;
    site_cluster
        .view(0)
        .map_err(|what| Error::refused(what, "give --node a program that has roster leases"))?;
    step.done();
    let step = Step::begin(format!("writing {} keys", plan::KEYS));
    let workload = Workload::start(Plan {
        clients: plan::CLIENTS_PER_SITE * SITES as u32,
        keys: plan::KEYS,
        period: plan::PERIOD,
        request_timeout: plan::REQUEST_TIMEOUT,
        mix: Mix::Fill,
        reads: Reads::Linearizable,
        attach: Attach::Stay,
        key_life: KEY_LIFE,
        value_bytes: plan::VALUE_BYTES,
        ..Plan::new(site_cluster.endpoints())
    })?;
    let mut run = Run { site_cluster, workload };
    run.workload.wait_for_writes(plan::KEYS as usize, FILL_LIMIT)?;
    step.done();

    let mut windows: BTreeMap<Mode, Vec<Window>> = BTreeMap::new();
    // Periods in which the revision of a read may be old, see [`Mode::RosterLeaseOfKeys`].
    let mut of_keys = Vec::new();
    let mut of_keys_since = None;
    let mut traffic: BTreeMap<Mode, (Traffic, Vec<Window>)> = BTreeMap::new();
    for (turn, mode) in plan::turns(options.rounds).into_iter().enumerate() {
        let step = Step::begin(format!("round {}: {}", turn / Mode::ALL.len() + 1, mode.name()));
        let asked = run.workload.elapsed();
        run.site_cluster.switch(mode)?;
        of_keys.extend(of_keys_since.take().map(|from| run.since(from)));
        if mode == Mode::RosterLeaseOfKeys {
            of_keys_since = Some(asked);
        }
        step.note("counting messages");
        let (seen, window) = run.traffic()?;
        let (sum, all) = traffic.entry(mode).or_default();
        *sum = sum.plus(seen);
        all.push(window);
        step.note("measuring");
        let window = run.window(
            Mix::Reads {
                writes_per_mille: options.writes_per_mille,
            },
            Duration::from_secs(options.seconds),
        )?;
        windows.entry(mode).or_default().push(window);
        step.done();
    }

    run.site_cluster.switch(Mode::RosterLease)?;
    of_keys.extend(of_keys_since.take().map(|from| run.since(from)));
    run.workload.ask_for(Mix::Reads {
        writes_per_mille: plan::WRITES_PER_MILLE_IN_GAPS,
    });
    sleep(DRAIN);
    let calm = run.for_a_while(plan::BEFORE);
    let mut killed = Vec::new();
    for trial in 1..=options.trials {
        let step = Step::begin(format!("{} is killed, {trial}", sites::NAMES[plan::KILLED]));
        killed.push(run.kill_responder()?);
        step.done();
    }
    let (mut changes, everybody) = (Vec::new(), (0..SITES).collect::<Vec<_>>());
    let others: Vec<usize> = everybody.iter().copied().filter(|site| *site != plan::KILLED).collect();
    for trial in 1..=options.trials {
        let step = Step::begin(format!("rosters change, {trial}"));
        for responders in [&others, &everybody] {
            changes.push(run.change_roster(responders)?);
        }
        step.done();
    }

    let step = Step::begin("checking the history");
    let summary = run.workload.stop()?;
    let history = &summary.history;
    let verdict = lin::check(&lifted(history, &of_keys), lin::Options::default());
    let lost = summary.lost_writes();
    let judged = Judged {
        requests: history.events.len(),
        linearizable: verdict.passed() && lost.is_empty(),
    };
    if judged.linearizable {
        step.done();
    } else {
        let kept = std::env::temp_dir().join(format!("althing-bench-reads-{}.jsonl", std::process::id()));
        summary.keep(&kept)?;
        eprintln!(
            "{verdict}{} acknowledged writes are lost; history: {}",
            lost.len(),
            kept.display()
        );
    }
    let lines = Mode::ALL.into_iter().filter_map(|mode| {
        let rounds: Vec<Samples> = windows
            .get(&mode)?
            .iter()
            .map(|window| Samples::of(history, *window))
            .collect();
        let (mut traffic, reading) = traffic.get(&mode)?.clone();
        for window in reading {
            let samples = Samples::of(history, window);
            traffic.reads += samples.reads.iter().map(Vec::len).sum::<usize>();
        }
        ModeLine::new(mode, &rounds, traffic)
    });
    let modes: Vec<ModeLine> = lines.collect();
    if modes.len() < Mode::ALL.len() {
        return Err(Error::refused(
            "a site had no answered read or write in a mode",
            "measure for longer, or allow more writes",
        ));
    }
    let trials = Trials {
        killed: killed.iter().map(|window| write_gap(history, *window)).collect(),
        changes: changes
            .iter()
            .map(|(took, window)| Change {
                took: *took,
                write_gap: write_gap(history, *window),
            })
            .collect(),
        calm: write_gap(history, calm),
    };
    let setting = Setting {
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        filesystem,
        distances: sites::distances(),
        clients_per_site: plan::CLIENTS_PER_SITE,
        period_ms: u64::try_from(plan::PERIOD.as_millis()).unwrap_or(u64::MAX),
        writes_per_mille: options.writes_per_mille,
        keys: plan::KEYS,
        value_bytes: plan::VALUE_BYTES,
        rounds: options.rounds,
        seconds: options.seconds,
        althing: env!("CARGO_PKG_VERSION"),
    };
    Ok(Report::new(setting, modes, sites::NAMES[plan::KILLED], &trials, judged))
}

/// The members and their clients.
struct Run {
    site_cluster: SiteCluster,
    workload: Workload,
}

impl Run {
    fn since(&self, from: Duration) -> Window {
        let to = self.workload.elapsed();
        Window { from, to }
    }

    fn for_a_while(&self, length: Duration) -> Window {
        let from = self.workload.elapsed();
        sleep(length);
        self.since(from)
    }

    /// Changes the mix, waits until earlier requests have ended, and returns a period of `length`.
    fn window(&self, mix: Mix, length: Duration) -> Result<Window> {
        self.workload.ask_for(mix);
        sleep(DRAIN);
        let window = self.for_a_while(length);
        self.site_cluster.still_led()?;
        Ok(window)
    }

    /// Counts the members' messages without requests, and with reads only. The history has the number of those reads.
    fn traffic(&self) -> Result<(Traffic, Window)> {
        self.workload.ask_for(Mix::Nothing);
        sleep(DRAIN);
        let before = self.site_cluster.counters()?;
        let idle_window = self.for_a_while(TRAFFIC);
        let idle = self.site_cluster.counters()?.since(before);
        self.workload.ask_for(Mix::Reads { writes_per_mille: 0 });
        sleep(DRAIN);
        let before = self.site_cluster.counters()?;
        let window = self.for_a_while(TRAFFIC);
        let reading = self.site_cluster.counters()?.since(before);
        self.site_cluster.still_led()?;
        let traffic = Traffic {
            idle,
            idle_seconds: idle_window.seconds(),
            reading,
            reading_seconds: window.seconds(),
            reads: 0,
        };
        Ok((traffic, window))
    }

    /// Kills a responder, and returns the period from then until long after writes should continue. Restarts it
    /// afterwards.
    fn kill_responder(&mut self) -> Result<Window> {
        sleep(plan::BEFORE);
        let from = self.workload.elapsed();
        self.site_cluster.kill(plan::KILLED)?;
        sleep(plan::AWAY);
        let window = self.since(from);
        self.site_cluster.restart(plan::KILLED)?;
        self.site_cluster.settled(Mode::RosterLease, 0)?;
        Ok(window)
    }

    /// Changes the responders. Returns how long that took, and the period around it.
    fn change_roster(&self, responders: &[usize]) -> Result<(Duration, Window)> {
        sleep(plan::BEFORE);
        let request = plan::responders_only(&self.site_cluster.ids(responders));
        let before = self
            .site_cluster
            .view(0)
            .map_err(|what| Error::refused(what, "see the members' logs"))?;
        let from = self.workload.elapsed();
        let observed = self.site_cluster.watch(
            || self.site_cluster.ask(&request),
            || {
                let leader = self.site_cluster.view(0)?;
                for &site in responders {
                    let view = self.site_cluster.view(site)?;
                    if view.spec <= before.spec || view.roster != leader.roster || !view.local {
                        return Err(format!("{} says {view:?}", sites::NAMES[site]));
                    }
                }
                Ok(())
            },
        )?;
        let window = self.since(from);
        let took = change(&observed, 0, responders, before.spec)
            .map_err(|what| Error::refused(what, "see the members' logs"))?;
        Ok((took, window))
    }
}
