//! Measures a backup of a keyspace that clients write to, and a restore from it into new members: how long they take, what
//! the clients notice, and memory. Then it compares all keys with what they were at the backup's revision.
//!
//! `althing` makes the backups, as for people. [`report`] is pure; `cli`, `compare` and this module use the machine.

mod cli;
mod compare;
pub mod report;
pub mod rollback;

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_harness::binaries::Binaries;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use bytes::Bytes;

use super::cluster::{Cluster, MEMBERS, Programs, with_members};
use super::load::latency::Latency;
use super::load::{self, Clock, Connections, Puts, failed};
use super::plan::VALUE_BYTES;
use super::report::{System, mib};
use super::{ETCD, Folder, filesystem, place};
use cli::Cli;
use report::{Line, Report, Setting, Writes};

/// Size of the values that a backup has, as those of many objects in Kubernetes.
const SAVED_VALUE_BYTES: usize = 4 << 10;
/// Clients write one key in so many again and again, wherever the backup is. The others keep its size.
const CHANGED: usize = 16;
/// Puts under way at once: enough for the members to write them together.
const UNDER_WAY: usize = 64;
/// The bucket for backups, which has to be there.
const BUCKET: &str = "althing-bench";

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Size of all values in MiB.
    pub megabytes: usize,
    /// Length of the measurement without a backup in seconds.
    pub seconds: f64,
    /// URL of an S3 server. `None`: backups go to a folder only.
    pub s3: Option<String>,
    /// Path of our members' program.
    pub node: PathBuf,
    /// Path of our command line.
    pub cli: PathBuf,
}

impl Options {
    fn keys(&self) -> usize {
        (self.megabytes << 20) / SAVED_VALUE_BYTES
    }
}

/// Runs all measurements.
///
/// # Errors
/// A program cannot be built, a member does not start, a request or a backup fails, or a key differs after the restore.
pub fn backup(options: &Options) -> Result<Report> {
    let etcd = Binaries::build_family(ETCD)?;
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let step = Step::begin(format!("writing {} MiB to {MEMBERS} members", options.megabytes));
    let saved = Cluster::start(System::Althing, &programs, &folder.0.join("saved"))?;
    let all = Puts {
        key: &key,
        value_bytes: SAVED_VALUE_BYTES,
        most: options.keys(),
        under_way: UNDER_WAY,
        rate: None,
    };
    put(&saved.endpoints(), &all, pending())?;
    step.done();

    let run = Run {
        options,
        programs: &programs,
        folder: &folder.0,
        saved: &saved,
    };
    let mut lines = vec![run.measure("a folder", &folder.0.join("backups").display().to_string(), None)?];
    if let Some(server) = &options.s3 {
        // Each run has a folder of its own: members of all runs have the same cluster id.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let url = format!("s3://{BUCKET}/{}", now.as_secs());
        lines.push(run.measure("S3", &url, Some(server))?);
    }
    let setting = Setting {
        place: place(filesystem),
        megabytes: options.megabytes,
        keys: options.keys(),
        value_bytes: SAVED_VALUE_BYTES,
        seconds: options.seconds,
    };
    Ok(Report { setting, lines })
}

/// The members that are backed up, and what is needed to make others.
struct Run<'a> {
    options: &'a Options,
    programs: &'a Programs,
    folder: &'a Path,
    saved: &'a Cluster,
}

impl Run<'_> {
    /// Backs up to this URL, and restores from there.
    fn measure(&self, to: &'static str, url: &str, s3: Option<&str>) -> Result<Line> {
        let (options, addresses) = (self.options, self.saved.endpoints());
        let cli = Cli {
            program: &options.cli,
            s3,
        };
        let changed = options.keys() / CHANGED;
        let changes = Puts {
            key: &|put| key((put % changed) * CHANGED),
            value_bytes: VALUE_BYTES,
            most: usize::MAX,
            under_way: UNDER_WAY,
            rate: None,
        };

        let step = Step::begin(format!("backup to {to}"));
        step.note("measuring puts without it");
        let length = Duration::from_secs_f64(options.seconds);
        // A timer can only be made within a runtime.
        let puts_before = put(&addresses, &changes, async { tokio::time::sleep(length).await })?;
        let rss_before_mib = rss_mib(self.saved)?;
        step.note("backing up");
        let arguments = ["backup", url, "--keyspace=default", "--endpoint", &addresses.join(",")].map(str::to_owned);
        let mut backup = None;
        let puts_meanwhile = put(&addresses, &changes, async {
            backup = Some(cli.run(&arguments).await);
        })?;
        let (backup, saved) = backup.expect("invariant: clients put until the backup has ended")?;
        let rss_after_mib = rss_mib(self.saved)?;
        step.done();
        let revision = saved["revision"]
            .as_i64()
            .ok_or_else(|| Error::refused(format!("the backup has no revision: {saved}"), "report this"))?;

        let step = Step::begin(format!("restore from {to}"));
        with_members(System::Althing, self.programs, self.folder, |restored| {
            step.note("loading");
            let endpoints = restored.endpoints();
            let arguments = ["restore", url, "--admin", &restored.admin_urls().join(",")].map(str::to_owned);
            let (restore, _) = load::runtime()?.block_on(cli.run(&arguments))?;
            restored.wait_until_served(self.programs, &endpoints)?;
            step.note("comparing all keys");
            let compared = load::runtime()?.block_on(compare::compare(&addresses[0], revision, &endpoints[0]))?;
            step.done();
            Ok(Line {
                to,
                size_mib: mib(saved["bytes"].as_u64().unwrap_or_default()),
                backup,
                restore,
                puts_before,
                puts_meanwhile,
                rss_before_mib,
                rss_after_mib,
                compared,
            })
        })
    }
}

fn key(number: usize) -> Bytes {
    format!("/registry/configmaps/bench/{number:09}").into()
}

/// Resident memory of each member.
fn rss_mib(cluster: &Cluster) -> Result<Vec<f64>> {
    Ok(cluster.usage()?.iter().map(|usage| mib(usage.rss)).collect())
}

/// Puts until `stop` is over.
fn put(addresses: &[String], puts: &Puts<'_>, stop: impl Future<Output = ()>) -> Result<Writes> {
    let clock = Clock::start();
    load::runtime()?.block_on(async {
        let connections = Connections::open(addresses).await.map_err(failed("connecting"))?;
        let begun = clock.now();
        let answered = load::put(&connections, clock, puts, stop)
            .await
            .map_err(failed("putting"))?;
        let seconds = (clock.now() - begun).as_secs_f64();
        Ok(Writes {
            per_second: answered.len() as f64 / seconds,
            latency: Latency::of_puts(&answered),
        })
    })
}
