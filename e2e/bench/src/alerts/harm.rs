//! Carries out the fault of a run: what its cluster needs before, how it begins, and what keeps it up.

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use althing_harness::certificates::{Authority, Identity};
use althing_harness::chaos::clock::SkewedClock;
use althing_harness::chaos::fault::Fill;
use althing_harness::chaos::hang::{self, Hanging, What};
use althing_harness::error::{Error, Result};
use althing_harness::process::ProcessId;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::super::disk::SlowDisk;
use super::cluster::{BACKUPS, CLAIM, CLUSTER, Cluster, LAYOUT, NAME, POOL, SCHEDULE};
use super::home::HomeSite;
use super::kubelet::Defect;
use super::plan::{Fault, HASTE, Run};
use crate::location::Location;

/// Time between two calls of [`Harm::keep_up`].
pub(super) const BEAT: Duration = Duration::from_secs(5);
const DAY: Duration = Duration::from_secs(86_400);
/// Open files of a member that gets a crowd. It gives half of them to clients.
const FILES: usize = 256;
/// How long a leader is stopped: longer than an election timeout and its random part.
const STALL: Duration = Duration::from_secs(4);
const SYNC_DELAY: Duration = Duration::from_millis(200);
/// Puts that keep such a disk busy for many beats.
const OVERLOAD_PUTS: usize = 15_000;
/// The member whose state store hangs. The first member has founded the cluster, and leads.
const FOLLOWER: u8 = 2;
/// Puts of a KiB in each beat while the state store hangs, and the beats that have them: more than the store buffers, and then
/// more entries than the alert allows.
const FLOOD: (usize, u32) = (2_000, 12);
/// The quota that fills, and the bytes of each beat that fill it in 20 hours of the fast clock.
const QUOTA_BYTES: usize = 20 << 20;
const GROWTH_BYTES: usize = QUOTA_BYTES / (20 * 3600 / HASTE as usize / BEAT.as_secs() as usize);
/// The least memory limit, and the keys that fill 85 % of the key index there.
const MEMORY: (usize, usize) = (128 << 20, 88_000);
/// The Secret with a provided certificate.
const PROVIDED: &str = "provided";

/// A fault and its cluster.
pub(super) struct Harm<'a> {
    cluster: &'a Cluster<'a>,
    run: Run,
    /// For libraries and certificates.
    folder: PathBuf,
    authority: Option<Authority>,
    crowd: Vec<TcpStream>,
    home: Option<HomeSite>,
    location: Option<Location>,
    beats: u32,
}

impl<'a> Harm<'a> {
    /// Declares a healthy cluster with all that the fault needs.
    pub(super) fn prepare(cluster: &'a Cluster<'a>, run: Run) -> Result<Self> {
        let folder = cluster.site.folder.join(&cluster.namespace);
        fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
        let mut harm = Self {
            cluster,
            run,
            folder,
            authority: None,
            crowd: Vec::new(),
            home: None,
            location: None,
            beats: 0,
        };
        let mut spec = json!({"members": run.members});
        let declare = |spec| cluster.declare(spec, &[]);
        match run.fault {
            Fault::OperatorDown => {}
            Fault::Crowd => {
                cluster.harm(0, Defect::FewFiles(FILES));
                declare(spec)?;
            }
            Fault::StoreHangs => {
                cluster.harm(FOLLOWER, Defect::Hangs(Hanging::compile(&harm.folder)?, harm.switch()));
                declare(spec)?;
            }
            Fault::SteadyGrowth => {
                cluster.harm(0, Defect::FastClock(SkewedClock::compile(&harm.folder)?, HASTE));
                // The usual times, by this machine's clock.
                let times = [
                    ("ALTHING_HEARTBEAT_INTERVAL", format!("{}ms", 100 * HASTE)),
                    ("ALTHING_ELECTION_TIMEOUT", format!("{HASTE}s")),
                ];
                cluster.declare(spec, &times)?;
                cluster.lay_out(json!({"quota": QUOTA_BYTES.to_string()}))?;
            }
            Fault::ManyKeys => cluster.declare(spec, &[("ALTHING_MEMORY_LIMIT_BYTES", MEMORY.0.to_string())])?,
            Fault::TooManyRequests | Fault::QuotaReached | Fault::TooManyReplicas => {
                declare(spec)?;
                cluster.lay_out(json!({"quota": "2Mi"}))?;
            }
            Fault::BackupVolumeFull | Fault::BackupsDamaged => {
                declare(spec)?;
                cluster.put(100, 1 << 10)?;
                cluster.lay_out(json!({}))?;
                cluster.schedule(json!({"everySeconds": DAY.as_secs()}))?;
            }
            Fault::CrashesRecorded => {
                declare(spec)?;
                cluster.put(100, 8 << 10)?;
                cluster.lay_out(json!({"shards": 2}))?;
            }
            Fault::ValuesLost => {
                cluster.declare(spec, &[("ALTHING_CORRUPT_CHECK_INTERVAL", "5s".to_owned())])?;
                cluster.put(100, 8 << 10)?;
                // After a split, the log cannot rebuild the state.
                cluster.lay_out(json!({"shards": 2}))?;
            }
            Fault::CertificateEnds => {
                harm.authority = Some(Authority::create(&harm.folder, "althing alerts")?);
                cluster.create_core("secrets", &harm.certificate(365 * DAY)?)?;
                spec["tls"] = json!({"mode": "Provided", "secretName": PROVIDED});
                declare(spec)?;
            }
            Fault::HomeLost => {
                let programs = cluster.site.programs;
                let location = harm.location.insert(Location::start(&programs.cli, &harm.folder)?);
                harm.home = Some(HomeSite::start(programs, location, &harm.folder)?);
                cluster.declare_standby(spec, location)?;
            }
            Fault::MembersDown(_)
            | Fault::PodsLost
            | Fault::Unreachable
            | Fault::NoRoomToGrow
            | Fault::LeaderStalls
            | Fault::SlowSyncs
            | Fault::DiskOverloaded
            | Fault::PutsWithoutQuorum
            | Fault::VolumeFills
            | Fault::VersionSkipped
            | Fault::ClaimsForbidden
            | Fault::PoolFull
            | Fault::PoolMissing
            | Fault::Paused => declare(spec)?,
        }
        Ok(harm)
    }

    pub(super) fn begin(&mut self) -> Result<()> {
        let (cluster, members) = (self.cluster, self.run.members);
        match self.run.fault {
            Fault::MembersDown(count) => (0..count).for_each(|ordinal| cluster.harm(ordinal, Defect::Down)),
            Fault::PodsLost => {
                (0..members).for_each(|ordinal| cluster.harm(ordinal, Defect::NoRoom));
                cluster.site.api.delete(&cluster.core("pods"))?;
            }
            Fault::Unreachable => cluster.harm(FOLLOWER, Defect::Unreachable),
            Fault::NoRoomToGrow => {
                (members..members + 2).for_each(|ordinal| cluster.harm(ordinal, Defect::NoRoom));
                cluster.change(CLUSTER, &json!({"members": members + 2}))?;
            }
            Fault::Crowd => {
                let connect = |_| TcpStream::connect_timeout(&cluster.client_addr(0), BEAT).ok();
                self.crowd.extend((0..FILES).map_while(connect));
            }
            Fault::TooManyRequests => cluster.change(LAYOUT, &json!({"limits": {"requestsPerSecond": 2}}))?,
            Fault::PutsWithoutQuorum => (1..members).for_each(|ordinal| cluster.harm(ordinal, Defect::Down)),
            Fault::TooManyReplicas => cluster.change(LAYOUT, &json!({"replicas": members + 2}))?,
            Fault::SlowSyncs | Fault::DiskOverloaded => {
                cluster.harm(0, Defect::SlowSyncs(SlowDisk::compile(&self.folder, SYNC_DELAY)?))
            }
            Fault::StoreHangs => hang::set(&self.switch(), What::Store, 1)?,
            Fault::VolumeFills => {
                cluster.with_volume(&format!("data-{NAME}-0"), |volumes, at| leave_a_tenth(&volumes.see(at)))?;
            }
            Fault::ValuesLost => cluster.with_volume(&format!("data-{NAME}-0"), |volumes, at| {
                let values = volumes.see(at).join("state/sled/values");
                fs::write(&values, "").map_err(Error::io("empty", &values))
            })?,
            Fault::CrashesRecorded => {
                cluster.with_volume(&format!("data-{NAME}-0"), |volumes, at| {
                    let (file, record) = (
                        volumes.see(at).join("crashes.json"),
                        json!({"format": 1, "starts": 0, "blocked": {"1": 1}}),
                    );
                    fs::write(&file, record.to_string()).map_err(Error::io("write", &file))
                })?;
                // An orderly stop would write the member's own record over it.
                if let Some(process) = cluster
                    .status(0)
                    .ok()
                    .and_then(|status| ProcessId::of(status.process_id?))
                {
                    process.signal(Signal::KILL)?;
                }
                cluster.site.api.delete(&cluster.core("pods"))?;
            }
            Fault::BackupVolumeFull => {
                cluster.with_volume(BACKUPS, |volumes, at| volumes.fill(at, Fill::Full))?;
                cluster.put(100, 1 << 10)?;
                cluster.change(SCHEDULE, &json!({"everySeconds": 300}))?;
            }
            Fault::BackupsDamaged => {
                cluster.with_volume(BACKUPS, |volumes, at| damage_the_largest(&volumes.see(at)))?;
                cluster.change(SCHEDULE, &json!({"test": {"everySeconds": DAY.as_secs()}}))?;
            }
            Fault::OperatorDown => cluster.site.kill_operator()?,
            Fault::VersionSkipped => cluster.change(CLUSTER, &json!({"version": "9.0.0"}))?,
            Fault::CertificateEnds => {
                let secret = cluster.core(&format!("secrets/{PROVIDED}"));
                cluster.site.api.patch(&secret, &self.certificate(5 * DAY)?)?;
            }
            Fault::ClaimsForbidden => {
                let quota = json!({"metadata": {"name": NAME}, "spec": {"hard": {"persistentvolumeclaims": members}}});
                cluster.create_core("resourcequotas", &quota)?;
                // The apiserver enforces a quota when its controller has counted.
                cluster.wait("the quota counts", || {
                    let quota = cluster.site.api.get(&cluster.core(&format!("resourcequotas/{NAME}")));
                    let has_counted = quota.is_ok_and(|quota| quota["status"]["used"].is_object());
                    has_counted.then_some(()).ok_or_else(|| "it does not".to_owned())
                })?;
                cluster.change(CLUSTER, &json!({"members": members + 2}))?;
            }
            Fault::HomeLost => self.home = None,
            Fault::PoolFull => {
                let joins = json!({"metadata": {"labels": {"althing.dev/pool": NAME}}});
                cluster.site.api.patch(&cluster.path(CLUSTER), &joins)?;
                let mut template = cluster.site.api.get(&cluster.path(CLUSTER))?["spec"].take();
                template["backup"] = json!({"storage": {"s3": {"bucket": "backups", "folder": "pool"}}});
                (template["tls"], template["storage"]) = (json!({}), json!({"size": "100Gi"}));
                cluster.create(POOL, json!({"template": template, "maxClusters": 1}))?;
            }
            Fault::PoolMissing => cluster.create(CLAIM, json!({"poolRef": {"name": NAME}}))?,
            Fault::ManyKeys => cluster.put(MEMORY.1, 0)?,
            Fault::Paused => cluster.change(CLUSTER, &json!({"paused": true}))?,
            Fault::LeaderStalls | Fault::SteadyGrowth | Fault::QuotaReached => {}
        }
        Ok(())
    }

    /// Does what the fault needs again and again. Other clusters have no clients: their alerts must fire all the same.
    pub(super) fn keep_up(&mut self) -> Result<()> {
        self.beats += 1;
        match self.run.fault {
            Fault::LeaderStalls => self.stall_the_leader(),
            Fault::TooManyRequests => self.cluster.put(20, 0),
            Fault::SlowSyncs | Fault::PutsWithoutQuorum => self.cluster.put(1, 0),
            Fault::DiskOverloaded => self.cluster.put(OVERLOAD_PUTS, 0),
            Fault::StoreHangs if self.beats <= FLOOD.1 => self.cluster.put(FLOOD.0, 1 << 10),
            Fault::SteadyGrowth => self.cluster.put(1, GROWTH_BYTES),
            Fault::QuotaReached => self.cluster.put(8, 128 << 10),
            Fault::MembersDown(_)
            | Fault::PodsLost
            | Fault::Unreachable
            | Fault::NoRoomToGrow
            | Fault::Crowd
            | Fault::StoreHangs
            | Fault::ValuesLost
            | Fault::CrashesRecorded
            | Fault::VolumeFills
            | Fault::BackupVolumeFull
            | Fault::BackupsDamaged
            | Fault::OperatorDown
            | Fault::VersionSkipped
            | Fault::CertificateEnds
            | Fault::ClaimsForbidden
            | Fault::ManyKeys
            | Fault::TooManyReplicas
            | Fault::HomeLost
            | Fault::PoolFull
            | Fault::PoolMissing
            | Fault::Paused => Ok(()),
        }
    }

    fn switch(&self) -> PathBuf {
        self.folder.join("hangs")
    }

    /// Stops the member that leads the meta group for a moment, if there is one now.
    fn stall_the_leader(&self) -> Result<()> {
        let mut statuses = (0..self.run.members).filter_map(|ordinal| self.cluster.status(ordinal).ok());
        let leader = statuses.find(|status| {
            status
                .shards
                .iter()
                .any(|shard| shard.id == 0 && shard.role == "Leader")
        });
        let Some(process) = leader.and_then(|leader| ProcessId::of(leader.process_id?)) else {
            return Ok(());
        };
        process.signal(Signal::STOP)?;
        std::thread::sleep(STALL);
        process.signal(Signal::CONT)
    }

    /// The Secret with a certificate for all members that has so much time left.
    fn certificate(&self, left: Duration) -> Result<Value> {
        let namespace = &self.cluster.namespace;
        let identity = Identity {
            file: "tls".to_owned(),
            user: NAME.to_owned(),
            group: None,
            names: vec![
                format!("{NAME}.{namespace}.svc"),
                format!("*.{NAME}-peers.{namespace}.svc"),
            ],
        };
        let authority = self
            .authority
            .as_ref()
            .expect("invariant: `prepare` has made it for this fault");
        authority.issue_until(&identity, SystemTime::now() + left)?;
        let mut secret = json!({"metadata": {"name": PROVIDED}});
        for file in ["ca.crt", "tls.crt", "tls.key"] {
            let path = self.folder.join(file);
            secret["stringData"][file] = fs::read_to_string(&path).map_err(Error::io("read", &path))?.into();
        }
        Ok(secret)
    }
}

/// Writes a file that leaves a tenth of the volume free. That is more than the reserve, so the member takes writes.
fn leave_a_tenth(volume: &Path) -> Result<()> {
    let fill = || -> std::io::Result<()> {
        let stat = statvfs(volume)?;
        let bytes = stat.f_bavail.saturating_sub(stat.f_blocks / 10) * stat.f_frsize;
        let file = File::create(volume.join("other-program"))?;
        Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?)
    };
    fill().map_err(Error::io("fill", volume))
}

/// Changes a byte in the middle of the largest file below a folder: an object with keys, and no manifest.
fn damage_the_largest(folder: &Path) -> Result<()> {
    let damage = || -> std::io::Result<()> {
        let (mut folders, mut files) = (vec![folder.to_owned()], Vec::new());
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                } else if path.extension().is_none_or(|extension| extension != "json") {
                    files.push((path.metadata()?.len(), path));
                }
            }
        }
        let (length, path) = files.into_iter().max().ok_or(std::io::ErrorKind::NotFound)?;
        let mut bytes = fs::read(&path)?;
        bytes[length as usize / 2] ^= 1;
        fs::write(path, bytes)
    };
    damage().map_err(Error::io("damage a backup in", folder))
}
