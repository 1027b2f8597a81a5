//! How much one member holds: its cold start, a cold read of all values, and its files under updates.

mod cgroups;
mod clients;

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use althing_harness::binaries::Binaries;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use serde::Serialize;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Programs};
use crate::load::{self, failed};
use crate::report::{Place, System, mib};
use crate::{ETCD, Folder, filesystem, place, usage};
use cgroups::{DiskReads, MemberCgroups, evict};
use clients::{MEAN_OBJECT_BYTES, TenantClients, Writing};

/// The time of the startup probe.
const START_LIMIT: Duration = Duration::from_secs(600);
/// Objects in each request of the first write.
const FILLED_AT_ONCE: usize = 50;
/// Compactions while each object is updated once.
const COMPACTIONS: usize = 20;
/// A member has ended its upkeep once it has read and changed nothing for so long.
const IDLE_AFTER: Duration = Duration::from_secs(30);
const IDLE_LIMIT: Duration = Duration::from_secs(3_600);
const COMPACTION_SECONDS: usize = 30;
const SAMPLE_SECONDS: usize = 5;

/// Settings of a run.
#[derive(Clone, Debug, Serialize, clap::Args)]
#[serde(rename_all = "camelCase")]
pub struct Options {
    /// Size of all values in GiB.
    #[arg(long, default_value_t = 4.0)]
    pub gib: f64,
    /// Tenants among which they are divided.
    #[arg(long, default_value_t = 100)]
    pub tenants: usize,
    /// The member's memory limit in MiB, which includes the kernel's cache.
    #[arg(long, default_value_t = 2048)]
    pub memory_mib: u64,
    /// Objects in each request of the update before the start.
    #[arg(long, default_value_t = 1)]
    pub updates_at_once: usize,
    /// Leave out the read of all values, and the wait for their order.
    #[arg(long)]
    pub without_full_read: bool,
    /// End with updates that each leave a small object, for so many seconds.
    #[arg(long, default_value_t = 0)]
    pub update_seconds: usize,
    /// Such updates of each tenant in a second.
    #[arg(long, default_value_t = 2)]
    pub rate: usize,
}

/// The figures of a run.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where it ran.
    pub place: Place,
    /// What it ran.
    pub setting: Options,
    /// The store after each object's update.
    pub written: StoreSizes,
    /// The member's anonymous memory then.
    pub anonymous_mib: f64,
    /// From the process's start until all tenants have answered.
    pub start: ColdReads,
    /// All tenants, listed in pages.
    pub full_read: Option<ColdReads>,
    /// For each sixth of the updates, the moment with the largest ratio.
    pub updates: Vec<StoreSizes>,
}

/// The files at one moment.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreSizes {
    /// What counts against quotas.
    pub live_mib: f64,
    /// The state store's files over that.
    pub ratio: f64,
    /// All files, with the log.
    pub volume_mib: f64,
}

/// Work that begins with an empty page cache, on a slow disk.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ColdReads {
    /// How long it took.
    pub seconds: f64,
    /// Reads from the disk.
    pub reads: u64,
    /// Their size.
    pub read_mib: f64,
}

struct CapacityRun<'a> {
    cluster: Cluster,
    cgroups: &'a MemberCgroups,
    runtime: Runtime,
    addresses: Vec<String>,
    objects: usize,
}

impl CapacityRun<'_> {
    fn data(&self) -> &Path {
        self.cluster.data_folder(0)
    }

    /// Returns once all tenants have answered.
    fn connect(&self) -> Result<TenantClients> {
        wait_until("all tenants answer", START_LIMIT, || {
            let connected = self.runtime.block_on(async {
                let clients = TenantClients::connect(&self.addresses, self.objects).await?;
                clients.revisions().await.map(|_| clients)
            });
            connected.map_err(|status| status.to_string())
        })
    }

    fn send<T>(&self, calls: impl Future<Output = tonic::Result<T>>) -> Result<T> {
        self.runtime.block_on(calls).map_err(failed("a tenant's request"))
    }

    fn sizes(&self, clients: &TenantClients) -> Result<StoreSizes> {
        let live_mib = mib(self.send(clients.bytes_in_use())?);
        Ok(StoreSizes {
            live_mib,
            ratio: mib(usage::disk(&self.data().join("state"))) / live_mib,
            volume_mib: mib(usage::disk(self.data())),
        })
    }

    fn fill(&self, updates_at_once: usize) -> Result<StoreSizes> {
        let (clients, part) = (self.connect()?, self.objects.div_ceil(COMPACTIONS));
        self.send(clients.write(Writing::First, 0..self.objects, FILLED_AT_ONCE))?;
        for first in (0..self.objects).step_by(part) {
            self.send(clients.write(Writing::Again, first..self.objects.min(first + part), updates_at_once))?;
            self.send(clients.compact())?;
        }
        self.sizes(&clients)
    }

    fn cold(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<ColdReads> {
        evict(self.data()).map_err(Error::io("evict", self.data()))?;
        let (before, began) = (self.cgroups.reads()?, Instant::now());
        work(self)?;
        let (seconds, DiskReads { count, bytes }) = (began.elapsed().as_secs_f64(), self.cgroups.reads()?);
        Ok(ColdReads {
            seconds,
            reads: count - before.count,
            read_mib: mib(bytes - before.bytes),
        })
    }

    fn wait_until_idle(&self) -> Result<()> {
        let look = || Ok::<_, Error>((self.cgroups.reads()?.count, usage::disk(self.data())));
        wait_until("the member has ended its upkeep", IDLE_LIMIT, || {
            let before = look().map_err(|error| error.to_string())?;
            sleep(IDLE_AFTER);
            let is_idle = look().is_ok_and(|after| after == before);
            is_idle.then_some(()).ok_or("it reads or writes".to_owned())
        })
    }

    fn read_all(&self) -> Result<()> {
        let (found, written) = (
            self.send(self.connect()?.read_all())?,
            self.objects * self.addresses.len(),
        );
        let lost = || {
            Error::refused(
                format!("{found} of {written} values are there"),
                "read the member's log",
            )
        };
        (found == written).then_some(()).ok_or_else(lost)
    }

    fn update(&self, seconds: usize, rate: usize) -> Result<Vec<StoreSizes>> {
        let (clients, began, mut samples) = (self.connect()?, Instant::now(), Vec::new());
        for second in 0..seconds {
            sleep(Duration::from_secs(second as u64).saturating_sub(began.elapsed()));
            self.send(clients.write(Writing::LeavingObjects, second * rate..(second + 1) * rate, 1))?;
            if second % SAMPLE_SECONDS == 0 {
                samples.push(self.sizes(&clients)?);
            }
            if second % COMPACTION_SECONDS == 0 {
                self.send(clients.compact())?;
            }
        }
        let worst = |part: &[StoreSizes]| {
            part.iter()
                .copied()
                .max_by(|one, other| one.ratio.total_cmp(&other.ratio))
        };
        Ok(samples
            .chunks(samples.len().div_ceil(6).max(1))
            .filter_map(worst)
            .collect())
    }
}

/// Fills one member, updates each object once, kills it, and measures.
///
/// # Errors
/// It lacks root, the member does not start, or a request fails.
pub fn capacity(options: &Options, node: &Path) -> Result<Report> {
    let folder = Folder::create()?;
    let cgroups = MemberCgroups::create(&folder.0, options.memory_mib << 20)?;
    let mut programs = Programs::new(&Binaries::build_family(ETCD)?, node, None);
    programs.wrapper = cgroups.wrapper();
    let cluster = Cluster::start_members(System::Althing, 1, &programs, &folder.0)?;
    let addresses = cluster.create_tenants(options.tenants)?;
    let mut run = CapacityRun {
        cluster,
        cgroups: &cgroups,
        runtime: load::runtime()?,
        addresses,
        objects: ((options.gib * f64::from(1 << 30)) as usize / MEAN_OBJECT_BYTES).div_ceil(options.tenants),
    };
    let step = Step::begin(format!("writing {} objects twice", run.objects * options.tenants));
    let written = run.fill(options.updates_at_once)?;
    let anonymous_mib = mib(usage::anonymous(run.cluster.pids()[0])?);
    run.cluster.kill(0)?;
    cgroups.slow_down_reads()?;
    step.note("starting");
    let start = run.cold(|run| run.cluster.start_again(0).and_then(|()| run.connect().map(drop)))?;
    let mut full_read = None;
    if !options.without_full_read {
        step.note(format!(
            "started in {:.1} s; waiting for the order of values",
            start.seconds
        ));
        run.wait_until_idle()?;
        full_read = Some(run.cold(|run| run.read_all())?);
    }
    step.note("updating");
    let updates = run.update(options.update_seconds, options.rate)?;
    step.done();
    Ok(Report {
        place: Place {
            members: 1,
            ..place(filesystem(&folder.0)?)
        },
        setting: options.clone(),
        written,
        anonymous_mib,
        start,
        full_read,
        updates,
    })
}
