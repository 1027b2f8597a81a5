//! Takes one side through the phases.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use althing_harness::background::{Background, bound};
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;

use super::plan::{ACTIVE_WATCHES, Options, Phase};
use super::process::Generator;
use super::protocol::Command;
use super::report::{Figures, LOST_WRITES, Observation, Report, Side, second_half_growth};
use super::standbys::{CLUSTER_NAME, StandbySite};
use super::stores::Stores;
use crate::cluster::{Cluster, MEMBERS, Programs};
use crate::location::Location;
use crate::report::mib;
use crate::usage;

/// Longest pause after a phase. Members end watches only some election timeouts after they have lost a leader.
const AFTERMATH_MAX: Duration = Duration::from_secs(5);
const RETURNING_MEMBER: usize = MEMBERS - 1;
const RETURNED_PERCENT_GOAL: f64 = 25.0;
const SOAK_RESTARTS: usize = 6;
const SAMPLES_PER_RESTART: usize = 20;

pub(super) struct Round<'a> {
    pub(super) options: &'a Options,
    pub(super) programs: &'a Programs,
    pub(super) cli: Option<&'a Path>,
    pub(super) folder: &'a Path,
    pub(super) step: &'a Step,
    pub(super) report: &'a mut Report,
    pub(super) side: Side,
    /// Sends the small requests and nothing else, so that they wait in no queue of the generator.
    pub(super) requests: Generator,
    /// Watches, lists and floods.
    pub(super) caches: Generator,
    pub(super) stores: Stores,
}

impl Round<'_> {
    pub(super) fn run(mut self) -> Result<()> {
        let options = self.options;
        let has = |phase| options.phases.contains(&phase);
        self.step.note("creating objects");
        self.requests.run(Command::StartRequests)?;
        if has(Phase::Connections) {
            self.connect(ACTIVE_WATCHES)?;
            // The members release the buffers of the initial writes, which would offset the connections' memory.
            sleep(self.phase_length());
        }
        let few = has(Phase::Connections)
            .then(|| self.steady("few connections"))
            .transpose()?;
        self.connect(options.connections)?;
        if let Some(few) = few {
            let added = options.tenants * (options.connections - ACTIVE_WATCHES);
            let figures = self.steady("steady")?.connection_figures(&few, added);
            self.record("connections", figures);
        } else if has(Phase::Steady) {
            self.steady("steady")?;
        }
        for (phase, name, command) in [
            (Phase::Storm, "storm", Command::Storm),
            (Phase::ListFlood, "list-flood", Command::FloodLists),
            (Phase::ValueFlood, "value-flood", Command::FloodValues),
        ] {
            if has(phase) {
                let observed = self.observe(name, phase, |round| round.caches.run(command).map(drop))?;
                self.record(name, observed.bulk_figures());
            }
        }
        if has(Phase::Return) && self.side != Side::Etcd {
            self.observe("return", Phase::Return, Self::return_member)?;
        }
        if has(Phase::Soak) && self.side != Side::Etcd {
            self.observe("soak", Phase::Soak, Self::soak)?;
        }
        if has(Phase::Standby) && self.side == Side::Althing {
            self.standby()?;
        }
        let lost = self.requests.run(Command::CountLostWrites)?.lost_writes;
        self.record("all", vec![(LOST_WRITES, lost as f64)]);
        Ok(())
    }

    fn phase_length(&self) -> Duration {
        Duration::from_secs_f64(self.options.seconds)
    }

    fn pause(&self) {
        sleep(self.phase_length().min(AFTERMATH_MAX));
    }

    /// Also prints the figures, because a run is long and a later round can fail.
    fn record(&mut self, phase: &'static str, figures: Figures) {
        let texts: Vec<String> = figures
            .iter()
            .map(|(name, value)| format!("{name} {}", (value * 100.0).round() / 100.0))
            .collect();
        eprintln!("{}, {phase}: {}", self.side.name(), texts.join("; "));
        self.report.add(self.side, phase, figures);
    }

    fn connect(&mut self, connections: usize) -> Result<()> {
        self.step
            .note(format!("opening {connections} connections for each tenant"));
        self.caches.run(Command::Watch { connections })?;
        self.pause();
        Ok(())
    }

    fn observe(
        &mut self,
        name: &'static str,
        phase: Phase,
        act: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Observation> {
        self.step.note(name);
        let skip_flooding_tenant = matches!(phase, Phase::ListFlood | Phase::ValueFlood);
        let tally_requests = Command::TallyRequests { skip_flooding_tenant };
        let terms = self.stores.terms()?;
        self.caches.run(Command::TallyCaches)?;
        self.requests.run(tally_requests)?;
        let (cpu, generator_cpu, begun) = (self.stores.cpu()?, self.generator_cpu()?, Instant::now());
        act(self)?;
        let seconds = begun.elapsed().as_secs_f64();
        let mut observed = Observation {
            seconds,
            cores: (self.stores.cpu()? - cpu) / seconds,
            generator_cores: (self.generator_cpu()? - generator_cpu) / seconds,
            anonymous_mib: self.stores.anonymous_mib()?,
            requests: self.requests.run(tally_requests)?,
            disk_mib: self.stores.disk_mib(),
            ..Observation::default()
        };
        self.pause();
        self.caches.run(Command::AwaitWatches)?;
        let aftermath = self.requests.run(tally_requests)?;
        observed.requests.failed += aftermath.failed;
        observed.caches = self.caches.run(Command::TallyCaches)?;
        observed.terms = terms.zip(self.stores.terms()?);
        self.record(name, observed.figures());
        for (error, count) in observed
            .requests
            .errors
            .iter()
            .chain(&aftermath.errors)
            .chain(&observed.caches.errors)
        {
            eprintln!("  {count} x {error}");
        }
        Ok(observed)
    }

    fn generator_cpu(&self) -> Result<f64> {
        Ok(self.requests.cpu()? + self.caches.cpu()?)
    }

    fn steady(&mut self, name: &'static str) -> Result<Observation> {
        self.observe(name, Phase::Steady, |round| {
            sleep(round.phase_length());
            Ok(())
        })
    }

    /// The member stays down until the others have all its watches.
    fn restart(&mut self, member: usize) -> Result<()> {
        self.stores.stop(member)?;
        self.pause();
        self.caches.run(Command::AwaitWatches)?;
        self.stores.start_again(member, self.programs)
    }

    fn return_member(&mut self) -> Result<()> {
        self.restart(RETURNING_MEMBER)?;
        let returned = Instant::now();
        loop {
            let percent = self.stores.connection_percent(RETURNING_MEMBER)?;
            let seconds = returned.elapsed().as_secs_f64();
            if percent > RETURNED_PERCENT_GOAL || seconds >= f64::from(self.options.return_seconds) {
                self.record(
                    "return",
                    vec![
                        ("share of the connections, %", percent),
                        ("seconds since the return", seconds),
                    ],
                );
                return Ok(());
            }
            self.pause();
        }
    }

    fn soak(&mut self) -> Result<()> {
        let location = self.folder.join("backups");
        let mut backup = self.start_backup(&location)?;
        let interval =
            Duration::from_secs(self.options.soak_seconds.into()) / (SOAK_RESTARTS * SAMPLES_PER_RESTART) as u32;
        let (mut memory, mut disk) = (Vec::new(), Vec::new());
        for restart in 0..SOAK_RESTARTS {
            for _ in 0..SAMPLES_PER_RESTART {
                sleep(interval);
                memory.push(self.stores.anonymous_mib()?);
                disk.push(self.stores.disk_mib());
            }
            self.restart(restart % MEMBERS)?;
            if let Some(status) = backup.ended()? {
                return Err(backup.blame("the backup", &format!("the continuous backup ended: {status}")));
            }
        }
        eprintln!("anonymous memory, MiB: {memory:.0?}\ndisk, MiB: {disk:.0?}");
        let figures = vec![
            ("memory, last sixth against fourth", second_half_growth(&memory)),
            ("disk, last sixth against fourth", second_half_growth(&disk)),
            ("backups, MiB", mib(usage::disk(&location))),
        ];
        self.record("soak", figures);
        Ok(())
    }

    fn standby(&mut self) -> Result<()> {
        self.step.note("standby");
        let ((cli, home), programs, folder) = (self.cli_and_cluster()?, self.programs, self.folder);
        let (location, id) = (Location::start(cli, folder)?, home.id);
        let saving = location.save(home, CLUSTER_NAME)?;
        let (site, lags) = StandbySite::follow(&location, self.options.tenants, programs, folder, self.phase_length())?;
        self.record("standby", lags);
        drop(saving);
        let times = self
            .stores
            .while_killed(programs, || site.promote(id, programs, folder))?;
        self.record("promotion", times);
        Ok(())
    }

    fn cli_and_cluster(&self) -> Result<(&Path, &Cluster)> {
        let both = self.cli.zip(self.stores.shared());
        both.ok_or_else(|| Error::refused("the phase needs `althing` for its backups", "pass --cli"))
    }

    fn start_backup(&self, location: &Path) -> Result<Background> {
        let ((cli, cluster), mut command) = (self.cli_and_cluster()?, bound());
        command.arg(cli).arg("backup").arg(location);
        command.args(["--follow", "--all-keyspaces"]).args(cluster.cli_flags());
        Background::start(&mut command, &self.folder.join("backup.log"))
    }
}
