//! Runs real processes on loopback under faults, and judges them by what their clients saw.
//!
//! [`plan`] draws faults from a seed, without IO. [`run`] starts members, each with its own volume, puts a [`proxy`]
//! between every two of them, lets clients at every member write and read, and carries out the plan. Its [`Report`]
//! says whether the history is linearizable, whether an acknowledged write was lost, whether all members hold the same
//! data in the end, whether one panicked, and what each kind of fault cost.

pub mod clock;
pub mod cluster;
pub mod fault;
pub mod hang;
pub mod hurried;
pub mod layouts;
pub mod member;
pub mod nemesis;
pub mod plan;
pub mod proxy;
mod report;
mod tenants;
pub mod volume;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use cluster::Cluster;
pub use cluster::MEMBERS;
pub use layouts::Laid;
use layouts::Layouts;
pub use member::Exit;
use nemesis::Nemesis;
pub use nemesis::Struck;
use plan::{Abilities, FaultPlan};
pub use report::{Report, Row};
use tenants::TenantClients;

use crate::error::{Error, Result};
use crate::workload::{Attach, Mix, Plan, Reads, Workload};

/// Clients per member: two, so that some of their requests are at the same member at the same time.
const CLIENTS_PER_MEMBER: u32 = 2;
/// Time between two requests of a client. Six clients make some 150 requests a second, which leaves two cores to the
/// members.
const PERIOD: Duration = Duration::from_millis(40);
/// More than two election timeouts, so that a request without a leader still succeeds after an election. A client whose
/// request was lost with a leader waits this long; if that happens to all clients at once, the report's gaps contain
/// it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of keys in use at a time, and for how long each is used: about 700 operations per key for the linearizability
/// checker.
const KEYS: u32 = 4;
const KEY_LIFE: Duration = Duration::from_secs(20);
/// Large enough that log segments are filled and compacted, and that a member may need a snapshot after some seconds of
/// absence.
const VALUE_BYTES: usize = 2 << 10;

/// Settings of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// Path of the members' program.
    pub program: PathBuf,
    /// Flags for every member, besides those that the run sets.
    pub flags: Vec<String>,
    /// Number of members.
    pub members: usize,
    /// The faults and layouts.
    pub plan: FaultPlan,
    /// The seed of the plan; `None` if it was not drawn.
    pub seed: Option<u64>,
    /// The most shards that the plan asks for; `None` if it asks for none.
    pub shards: Option<u32>,
    /// Which of the machine's abilities the run uses.
    pub abilities: Abilities,
    /// How clients read. With anything but linearizable reads, the checker must find errors.
    pub reads: Reads,
    /// Time between two requests of a client; `None`: the default.
    pub period: Option<Duration>,
}

impl Options {
    /// A run with the faults of a seed.
    pub fn drawn(program: PathBuf, members: usize, length: Duration, seed: u64, abilities: Abilities) -> Self {
        Self {
            program,
            flags: Vec::new(),
            members,
            plan: plan::draw(seed, members, length, abilities),
            seed: Some(seed),
            shards: None,
            abilities,
            reads: Reads::Linearizable,
            period: None,
        }
    }

    /// Removes all faults, to measure what splits, merges and moves cost alone.
    #[must_use]
    pub fn without_faults(mut self) -> Self {
        self.plan.faults.clear();
        self
    }

    /// Adds layouts of at most `shards` shards, drawn from the same seed.
    #[must_use]
    pub fn with_shards(mut self, shards: u32) -> Self {
        self.plan.layouts = plan::draw_layouts(self.seed.unwrap_or_default(), shards, self.members, self.plan.end);
        self.shards = Some(shards);
        self
    }

    /// The command that runs the same plan again; `None` if it was not drawn.
    fn command(&self) -> Option<String> {
        let seed = self.seed?;
        let (nodes, seconds) = (self.members, self.plan.end.as_secs());
        let mut command = format!("cargo xtask chaos --nodes {nodes} --seconds {seconds} --seed {seed:#x}");
        let period = self.period.map(|period| format!("--period-ms {}", period.as_millis()));
        let options = [
            self.shards.map(|shards| format!("--shards {shards}")),
            self.plan.faults.is_empty().then(|| "--without-faults".to_owned()),
            period,
            (!self.abilities.volumes).then(|| "--without-volumes".to_owned()),
            (!self.abilities.clocks).then(|| "--without-clocks".to_owned()),
        ];
        let flags = self.flags.iter().map(|flag| format!("--member-flag={flag}"));
        for option in options.into_iter().flatten().chain(flags) {
            command.push(' ');
            command.push_str(&option);
        }
        Some(command)
    }
}

/// The abilities of this machine.
pub fn abilities() -> Abilities {
    Abilities {
        volumes: volume::available(),
        clocks: clock::available(),
        few_files: cfg!(target_os = "linux"),
    }
}

/// Executes a run. `say` receives a line for each event.
///
/// # Errors
/// Members cannot be started, or the harness itself fails. Failures of the members are in the report instead.
pub fn run(options: &Options, say: &dyn Fn(&str)) -> Result<Report> {
    run_with_tenants(options, 0, say)
}

/// As [`run`], beside the clients of so many other keyspaces.
///
/// # Errors
/// As of [`run`].
pub fn run_with_tenants(options: &Options, tenants: u16, say: &dyn Fn(&str)) -> Result<Report> {
    let folder = own_folder()?;
    let outcome = run_in(options, tenants, &folder, say);
    match &outcome {
        Ok(report) if report.failures().is_empty() => {
            fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))?;
        }
        Ok(report) => report.summary.keep(&folder.join("history.jsonl"))?,
        Err(_) => say(&format!("logs: {}", folder.display())),
    }
    outcome
}

fn run_in(options: &Options, tenants: u16, folder: &Path, say: &dyn Fn(&str)) -> Result<Report> {
    let mut cluster = Cluster::start(
        &options.program,
        &options.flags,
        options.members,
        folder,
        options.abilities,
    )?;
    let endpoints: Vec<_> = cluster.members.iter().map(member::Member::client_url).collect();
    let plan = match options.shards {
        None => Plan {
            clients: CLIENTS_PER_MEMBER * u32::try_from(options.members).unwrap_or(u32::MAX),
            keys: KEYS,
            period: PERIOD,
            mix: Mix::Everything,
            ..Plan::new(endpoints)
        },
        Some(_) => Plan::spread(endpoints),
    };
    let workload = Workload::start(Plan {
        period: options.period.unwrap_or(plan.period),
        request_timeout: REQUEST_TIMEOUT,
        reads: options.reads,
        attach: Attach::Stay,
        key_life: KEY_LIFE,
        value_bytes: VALUE_BYTES,
        ..plan
    })?;
    let layouts = Layouts::start(&cluster.admin_urls(), options.plan.layouts.clone(), workload.begun())?;
    let neighbours = (tenants > 0)
        .then(|| TenantClients::start(&cluster.members, tenants))
        .transpose()?;
    let struck = Nemesis::new(&mut cluster, &workload, say).run(&options.plan)?;
    let ended = workload.elapsed();
    // Before the clients' last reads, which need members that serve. If some do not, this error says more than a failed
    // read.
    let mut agreement = match options.shards {
        None => cluster.agree(ended),
        Some(_) => cluster.all_serve(ended).map(|()| 0),
    };
    match neighbours.map(TenantClients::finish) {
        Some(Ok(0)) => agreement = Err("no put of a tenant was acknowledged".to_owned()),
        Some(Ok(puts)) => say(&format!(
            "{tenants} tenants have their {puts} acknowledged puts, and no other keys"
        )),
        Some(Err(violation)) => agreement = agreement.and(Err(violation)),
        None => {}
    }
    let (laid, reached) = layouts.finish();
    agreement = agreement.and_then(|revision| reached.map(|()| revision));
    let summary = match &agreement {
        Ok(_) => workload.stop(),
        Err(_) => workload.stop_without_last_look(),
    }?;
    // Again, now without writes under way.
    let agreement = agreement.and_then(|_| match options.shards {
        None => cluster.agree(ended),
        Some(_) => cluster.agree_at_last(),
    });
    Ok(Report {
        seed: options.seed,
        members: options.members,
        length: options.plan.end,
        command: options.command().map(|command| match tenants {
            0 => command,
            _ => format!("{command} --tenants {tenants}"),
        }),
        struck,
        shards: options.shards,
        laid,
        summary,
        agreement,
        exits: cluster
            .members
            .iter()
            .flat_map(|member| member.exits.iter().map(|exit| (member.name.clone(), exit.clone())))
            .collect(),
        panics: cluster
            .members
            .iter()
            .flat_map(|member| member.panics().into_iter().map(|panic| (member.name.clone(), panic)))
            .collect(),
        folder: folder.to_owned(),
    })
}

/// Creates the folder for the volumes and logs of a run.
fn own_folder() -> Result<PathBuf> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let run = NEXT.fetch_add(1, Ordering::Relaxed);
    let folder = std::env::temp_dir().join(format!("althing-chaos-{}-{run}", std::process::id()));
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_for_the_same_run_has_all_options_that_were_given() {
        let drawn = |able| {
            let abilities = Abilities {
                volumes: able,
                clocks: able,
                few_files: true,
            };
            Options::drawn(PathBuf::new(), 3, Duration::from_secs(60), 0xa1, abilities)
        };
        let plain = "cargo xtask chaos --nodes 3 --seconds 60 --seed 0xa1";
        assert_eq!(drawn(true).command().unwrap(), plain);
        let options = Options {
            flags: vec!["--read-mode=roster-lease".to_owned()],
            period: Some(Duration::from_millis(15)),
            ..drawn(false).without_faults().with_shards(8)
        };
        let given = "--shards 8 --without-faults --period-ms 15 --without-volumes --without-clocks \
                     --member-flag=--read-mode=roster-lease";
        assert_eq!(options.command().unwrap(), format!("{plain} {given}"));
    }
}
