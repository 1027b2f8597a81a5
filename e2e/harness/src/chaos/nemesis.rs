//! Carries out a plan: begins and heals faults at their times, and restarts processes that end by themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;

use super::cluster::Cluster;
use super::fault::{Cut, Fault, MemberIndex, Planned, Victims, Way, minority};
use super::hang::What;
use super::member::{FILES_MAX, Member, copy_folder};
use super::plan::FaultPlan;
use super::proxy::Path;
use crate::command::wait_until;
use crate::error::{Error, Result};
use crate::workload::Workload;

/// Interval between two steps, and so the precision of the faults' times.
const TICK: Duration = Duration::from_millis(20);
/// Time until a process that ended by itself is restarted, as by a supervisor.
const RESTART_PAUSE: Duration = Duration::from_millis(300);
/// Timeout of a connection in a crowd of clients. On loopback it succeeds at once, unless the member accepts no more.
const CROWD_PATIENCE: Duration = Duration::from_millis(100);
/// How long flapping connections stay up and stay down.
const FLAP: Duration = Duration::from_millis(250);
/// How long a slow disk answers before operations wait again: two steps, so that one of them falls into it.
const SLOW_DISK_ANSWERS: Duration = TICK.saturating_mul(2);
/// Time after a volume has space again in which a process may still end because of it.
const DISK_GRACE: Duration = Duration::from_secs(3);
/// Time limit for the rolled-back majority to elect a leader.
const ROLL_BACK_LIMIT: Duration = Duration::from_secs(30);

/// A fault that was carried out.
#[derive(Debug, Clone)]
pub struct Struck {
    /// The fault.
    pub fault: Fault,
    /// The members that it hit.
    pub members: Vec<MemberIndex>,
    /// When it had begun.
    pub begun: Duration,
    /// When it was healed.
    pub ended: Duration,
}

/// A fault under way.
struct Active {
    planned: Planned,
    members: Vec<MemberIndex>,
    begun: Duration,
    /// Connections of silent clients, for [`Fault::Crowd`].
    crowd: Vec<TcpStream>,
}

pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    workload: &'a Workload,
    say: &'a dyn Fn(&str),
    active: Vec<Active>,
    struck: Vec<Struck>,
    /// Members that a fault keeps down.
    held: BTreeSet<MemberIndex>,
    restarts: BTreeMap<MemberIndex, Duration>,
}

impl<'a> Nemesis<'a> {
    pub fn new(cluster: &'a mut Cluster, workload: &'a Workload, say: &'a dyn Fn(&str)) -> Self {
        Self {
            cluster,
            workload,
            say,
            active: Vec::new(),
            struck: Vec::new(),
            held: BTreeSet::new(),
            restarts: BTreeMap::new(),
        }
    }

    /// Runs the plan to its end, and returns the faults that were carried out. Another plan may follow.
    pub fn run(&mut self, plan: &FaultPlan) -> Result<Vec<Struck>> {
        let mut waiting = plan.faults.iter().peekable();
        loop {
            let now = self.workload.elapsed();
            self.supervise(now)?;
            while let Some(over) = self.active.iter().position(|active| active.planned.until <= now) {
                let active = self.active.remove(over);
                self.heal(active)?;
            }
            if let Some(planned) = waiting.next_if(|planned| planned.at <= now) {
                self.begin(planned.clone())?;
            }
            self.flap(now)?;
            if now >= plan.end && self.active.is_empty() && waiting.peek().is_none() {
                return Ok(std::mem::take(&mut self.struck));
            }
            std::thread::sleep(TICK);
        }
    }

    /// Restarts members that ended by themselves, as Kubernetes and `althing up` do.
    fn supervise(&mut self, now: Duration) -> Result<()> {
        for member in self.cluster.all() {
            if self.cluster.members[member.0].has_ended(now)? {
                (self.say)(&format!(
                    "{:6.1} s  {} ended by itself",
                    now.as_secs_f64(),
                    self.name(member)
                ));
                self.restarts.insert(member, now + RESTART_PAUSE);
            }
        }
        let due: Vec<_> = self
            .restarts
            .iter()
            .filter(|(member, at)| **at <= now && !self.held.contains(member))
            .map(|(member, _)| *member)
            .collect();
        for member in due {
            self.restarts.remove(&member);
            self.start(member)?;
        }
        Ok(())
    }

    fn start(&mut self, member: MemberIndex) -> Result<()> {
        if self.cluster.members[member.0].is_running() {
            return Ok(());
        }
        self.cluster.start_member(member)
    }

    fn name(&self, member: MemberIndex) -> String {
        self.cluster.members[member.0].name.clone()
    }

    fn begin(&mut self, planned: Planned) -> Result<()> {
        let members = self.members_of(&planned.fault);
        let mut crowd = Vec::new();
        match &planned.fault {
            Fault::Kill(_) => {
                for member in &members {
                    self.held.insert(*member);
                    self.cluster.members[member.0].kill()?;
                }
            }
            Fault::Pause(_) | Fault::Freeze(_) => {
                for member in &members {
                    self.cluster.members[member.0].signal(Signal::STOP)?;
                }
            }
            Fault::Lose(_) => {
                // Cuts the paths first, so that what the kernel sends when a process is killed does not arrive.
                self.between(&members, |_| true, Path::Cut(Cut::Vanish));
                for member in &members {
                    self.held.insert(*member);
                    self.cluster.members[member.0].kill()?;
                }
            }
            Fault::DiskHang(_) | Fault::SlowDisk { .. } => self.hang(&members, What::Disk, 1)?,
            Fault::Names => self.hang(&members, What::Names, 1)?,
            Fault::ClockStep { tens, .. } => self.hang(&members, What::TimeOfDay, *tens as u8)?,
            Fault::Crowd(_) => {
                for member in &members {
                    let address = self.cluster.members[member.0].client_addr();
                    // A member at its limit accepts no client. Once the kernel's queue is full too, connecting would
                    // wait for minutes.
                    let connect = |_| TcpStream::connect_timeout(&address, CROWD_PATIENCE).ok();
                    crowd.extend((0..FILES_MAX + 50).map_while(connect));
                }
            }
            Fault::Isolate { cut, .. } => self.between(&members, |_| true, Path::Cut(*cut)),
            Fault::OneWay { way, cut, .. } => {
                for other in self.others(&members) {
                    for member in &members {
                        let (from, to) = match way {
                            Way::Deaf => (other, *member),
                            Way::Mute => (*member, other),
                        };
                        self.cluster.network.set(from, to, Path::Cut(*cut));
                    }
                }
            }
            Fault::Bridge { cut, .. } => {
                let others = self.others(&members);
                let (one, _) = others.split_at(others.len() / 2);
                let middle = members.clone();
                self.between(one, |other| !middle.contains(&other), Path::Cut(*cut));
            }
            Fault::Split { cut, .. } => self.between(&members, |_| true, Path::Cut(*cut)),
            Fault::Flap(_) => {}
            Fault::Slow { delay_ms, .. } => {
                self.between(&members, |_| true, Path::Slow(Duration::from_millis(*delay_ms)));
            }
            Fault::DiskFull { fill, .. } => {
                for member in &members {
                    let member = &mut self.cluster.members[member.0];
                    member.disk_full_until = Duration::MAX;
                    let volumes = self.cluster.common.volumes.as_ref();
                    let volumes = volumes.ok_or_else(|| needs("disk full", "volumes"))?;
                    volumes.fill(&member.volume(), *fill)?;
                }
            }
            Fault::Clock { ppm, .. } => {
                if self.cluster.common.clock.is_none() {
                    return Err(needs("a clock's rate", "clocks"));
                }
                for member in &members {
                    self.restart_at_rate(*member, *ppm)?;
                }
            }
            Fault::RollBack => self.remember_volumes()?,
        }
        let begun = self.workload.elapsed();
        let names: Vec<_> = members.iter().map(|member| self.name(*member)).collect();
        (self.say)(&format!(
            "{:6.1} s  {}: {}",
            begun.as_secs_f64(),
            planned.fault,
            names.join(", ")
        ));
        self.active.push(Active {
            planned,
            members,
            begun,
            crowd,
        });
        Ok(())
    }

    fn heal(&mut self, active: Active) -> Result<()> {
        let Active {
            planned,
            members,
            begun,
            crowd,
        } = active;
        match &planned.fault {
            Fault::Kill(_) => {
                for member in &members {
                    self.held.remove(member);
                    self.start(*member)?;
                }
            }
            Fault::Pause(_) | Fault::Freeze(_) => {
                for member in &members {
                    self.cluster.members[member.0].signal(Signal::CONT)?;
                }
            }
            Fault::Lose(_) => {
                self.cluster.network.heal();
                for member in &members {
                    self.held.remove(member);
                    let state = &mut self.cluster.members[member.0];
                    state.home = 1 - state.home;
                    self.cluster.network.move_to(*member, state.home);
                    self.start(*member)?;
                }
            }
            Fault::DiskHang(_) | Fault::SlowDisk { .. } => self.hang(&members, What::Disk, 0)?,
            Fault::Names => self.hang(&members, What::Names, 0)?,
            Fault::ClockStep { .. } => self.hang(&members, What::TimeOfDay, 0)?,
            Fault::Crowd(_) => drop(crowd),
            // Two faults of the network paths never overlap, so all paths can be opened.
            Fault::Isolate { .. }
            | Fault::OneWay { .. }
            | Fault::Bridge { .. }
            | Fault::Split { .. }
            | Fault::Flap(_)
            | Fault::Slow { .. } => self.cluster.network.heal(),
            Fault::DiskFull { .. } => {
                for member in &members {
                    let member = &mut self.cluster.members[member.0];
                    member.disk_full_until = self.workload.elapsed() + DISK_GRACE;
                    if let Some(volumes) = &self.cluster.common.volumes {
                        volumes.free(&member.volume())?;
                    }
                }
            }
            Fault::Clock { .. } => {
                for member in &members {
                    self.restart_at_rate(*member, 0)?;
                }
            }
            Fault::RollBack => self.roll_back()?,
        }
        let ended = self.workload.elapsed();
        self.struck.push(Struck {
            fault: planned.fault,
            members,
            begun,
            ended,
        });
        Ok(())
    }

    /// The members that a fault hits, if it begins now.
    fn members_of(&self, fault: &Fault) -> Vec<MemberIndex> {
        let count = self.cluster.members.len();
        let of = |victims: &Victims| match victims {
            Victims::One(target) => vec![self.cluster.resolve(*target)],
            Victims::Minority => {
                let leader = self.cluster.leader().unwrap_or(MemberIndex(0));
                (0..minority(count))
                    .map(|number| MemberIndex((leader.0 + number) % count))
                    .collect()
            }
            Victims::All => self.cluster.all().collect(),
        };
        match fault {
            Fault::Kill(victims) | Fault::Pause(victims) => of(victims),
            Fault::Isolate { target, .. }
            | Fault::OneWay { target, .. }
            | Fault::Bridge { middle: target, .. }
            | Fault::Flap(target)
            | Fault::Freeze(target)
            | Fault::Lose(target)
            | Fault::DiskHang(target)
            | Fault::SlowDisk { target, .. }
            | Fault::Crowd(target)
            | Fault::Slow { target, .. }
            | Fault::DiskFull { target, .. }
            | Fault::Clock { target, .. }
            | Fault::ClockStep { target, .. } => vec![self.cluster.resolve(*target)],
            Fault::Split { minority, .. } => minority.clone(),
            Fault::Names | Fault::RollBack => self.cluster.all().collect(),
        }
    }

    fn hang(&self, members: &[MemberIndex], what: What, value: u8) -> Result<()> {
        if self.cluster.common.hanging.is_none() {
            return Err(needs("a disk, a name server or a time of day with faults", "clocks"));
        }
        members
            .iter()
            .try_for_each(|member| self.cluster.members[member.0].hang(what, value))
    }

    fn others(&self, members: &[MemberIndex]) -> Vec<MemberIndex> {
        self.cluster.all().filter(|member| !members.contains(member)).collect()
    }

    /// Sets the paths in both directions between these members and the others for which `counts` is true.
    fn between(&self, members: &[MemberIndex], counts: impl Fn(MemberIndex) -> bool, path: Path) {
        for other in self.others(members).into_iter().filter(|other| counts(*other)) {
            for member in members {
                self.cluster.network.set(*member, other, path);
                self.cluster.network.set(other, *member, path);
            }
        }
    }

    /// Carries on the faults that come and go while they last.
    fn flap(&self, now: Duration) -> Result<()> {
        for active in &self.active {
            let since = now.saturating_sub(active.begun).as_millis();
            if let Fault::SlowDisk { wait_ms, .. } = active.planned.fault {
                let wait = u128::from(wait_ms);
                let waits = since % (wait + SLOW_DISK_ANSWERS.as_millis()) < wait;
                self.hang(&active.members, What::Disk, u8::from(waits))?;
            }
            if let Fault::Flap(_) = active.planned.fault {
                let phase = since / FLAP.as_millis();
                let path = if phase.is_multiple_of(2) {
                    Path::Cut(Cut::Refuse)
                } else {
                    Path::Open
                };
                self.between(&active.members, |_| true, path);
            }
        }
        Ok(())
    }

    fn restart_at_rate(&mut self, member: MemberIndex, ppm: i32) -> Result<()> {
        let state = &mut self.cluster.members[member.0];
        state.ppm = ppm;
        state.kill()?;
        self.restarts.remove(&member);
        self.start(member)
    }

    fn majority(&self) -> Vec<MemberIndex> {
        let count = self.cluster.members.len();
        self.cluster.all().take(count - minority(count)).collect()
    }

    fn kill_all(&mut self) -> Result<()> {
        self.cluster.members.iter_mut().try_for_each(Member::kill)
    }

    fn remember_volumes(&mut self) -> Result<()> {
        self.kill_all()?;
        for member in self.majority() {
            let volume = self.cluster.members[member.0].volume();
            copy_folder(&volume, &volume.with_file_name("copy"))?;
        }
        let all: Vec<_> = self.cluster.all().collect();
        all.into_iter().try_for_each(|member| self.start(member))
    }

    /// Starts the majority first, and alone until it has a leader. The other members still have the lost writes and
    /// would restore them.
    fn roll_back(&mut self) -> Result<()> {
        self.kill_all()?;
        let majority = self.majority();
        for member in &majority {
            let volume = self.cluster.members[member.0].volume();
            let copy = volume.with_file_name("copy");
            std::fs::remove_dir_all(&volume).map_err(Error::io("remove", &volume))?;
            std::fs::rename(&copy, &volume).map_err(Error::io("rename", &copy))?;
            self.start(*member)?;
        }
        wait_until("the rolled-back majority has a leader", ROLL_BACK_LIMIT, || {
            self.cluster.leader().ok_or_else(|| "none".to_owned()).map(drop)
        })?;
        self.workload.wait_for_writes(20, ROLL_BACK_LIMIT)?;
        for member in self.others(&majority) {
            self.start(member)?;
        }
        Ok(())
    }
}

fn needs(what: &str, ability: &str) -> Error {
    Error::refused(
        format!("the plan has {what}, and the cluster was started without {ability}"),
        "start it with all that the plan needs",
    )
}
