//! Keeps the processes of a cluster's members running, as the kubelet does for pods.
//!
//! The planner decides which members run. This module restarts processes that end by themselves (with `restarts`),
//! because that needs no plan. Each member's `process.json` records that the member must run before its process starts,
//! so that the next supervisor can continue from there after any end.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use althing_admin::NodeStatus;
use althing_plan::model::{Ordinal, Volume, Workload};
use serde::{Deserialize, Serialize};

use super::files;
use super::layout::{ClusterKey, Layout, MemberKey};
use super::process::Process;
use super::restarts::Restarts;
use super::volume::{self, Content};
use crate::error::Error;

/// How long a member may take to transfer leadership and close its files before it is killed. A kill loses no
/// acknowledged write, and only costs an election.
pub(crate) const GRACE: Duration = Duration::from_secs(15);
/// How often to check whether an obstacle to a start is gone.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// The last line of the log of a member that could not start begins with this, after time and level. The reason
/// follows.
const CANNOT_START: &str = "the node cannot start error=";
/// A larger log is renamed to `log.old` at the member's next start, so there are at most two such files per member.
const LOG_LIMIT: u64 = 16 * 1024 * 1024;

/// `process.json`: the member must run, and its present process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// `Desired::workload_hash` at its start.
    workload_hash: String,
    /// The pid of the last process; `None` before the first start.
    pid: Option<u32>,
    /// The identity of that process, see `Process::identity`.
    identity: Option<String>,
    /// The id of the member that owns the volume; `None` before its first start.
    #[serde(default)]
    member_id: Option<String>,
}

/// An event of a process, for a person.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Happening {
    /// The member's name.
    pub(crate) ordinal: Ordinal,
    /// What happened.
    pub(crate) what: String,
    /// Whether it is a failure.
    pub(crate) bad: bool,
}

/// How to start members: one program, with arguments for each member.
pub(crate) trait Commands {
    fn program(&self) -> &Path;
    /// A member's arguments.
    fn args(&self, ordinal: Ordinal) -> Result<Vec<String>, Error>;
    /// Environment variables of all members.
    fn variables(&self) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }
    /// The part of the arguments that needs a restart.
    fn workload_hash(&self) -> String;
    /// The obstacle to a start now, with the next step.
    fn obstacle(&self, ordinal: Ordinal) -> Option<String>;
}

/// Why a member that must run has no process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Why {
    /// It was not started yet, or it ended by itself.
    Ended,
    /// Its exit code says that no member can start from its volume.
    VolumeUnusable,
    /// Its volume is missing.
    VolumeLost,
    /// There is another obstacle, such as a taken port.
    Obstacle,
}

#[derive(Debug)]
enum State {
    Running {
        process: Process,
        since: Instant,
    },
    /// It starts at `again`, unless there is an obstacle then.
    Waiting {
        again: Instant,
        why: Why,
        message: String,
    },
    Stopping {
        process: Process,
        since: Instant,
        killed: bool,
    },
}

#[derive(Debug)]
struct Member {
    state: State,
    known: Known,
}

impl Member {
    /// Asks the process to end; `None` if there is none.
    fn end(self, now: Instant) -> Option<Self> {
        let state = match self.state {
            State::Running { process, .. } => {
                let _ = process.terminate();
                State::Stopping {
                    process,
                    since: now,
                    killed: false,
                }
            }
            State::Waiting { .. } => return None,
            stopping @ State::Stopping { .. } => stopping,
        };
        Some(Self {
            state,
            known: self.known,
        })
    }
}

/// The known state of a member, besides its process.
#[derive(Debug, Default)]
struct Known {
    workload_hash: String,
    /// The id of the member that owns the volume; `None` before its first start.
    id: Option<String>,
    restarts: Restarts,
    /// Why its process ended last, so that the same reason is printed once.
    ended: Option<String>,
}

/// The processes of one cluster.
#[derive(Debug)]
pub(crate) struct Runner {
    layout: Layout,
    cluster: ClusterKey,
    members: BTreeMap<Ordinal, Member>,
}

impl Runner {
    /// Reads the folder's records: adopts living processes, and lets the next `tick` start the others.
    pub(crate) fn open(layout: &Layout, cluster: &ClusterKey, now: Instant) -> Result<(Runner, Vec<Happening>), Error> {
        let mut runner = Runner {
            layout: layout.clone(),
            cluster: cluster.clone(),
            members: BTreeMap::new(),
        };
        let mut happenings = Vec::new();
        for ordinal in ordinals(&layout.members(cluster))? {
            let path = layout.process(&runner.key(ordinal));
            let lost = "the knowledge of a process that may still run; end it by hand";
            let Some(record) = files::read_json::<Record>(&path, lost)? else {
                continue;
            };
            let adopted = record
                .pid
                .zip(record.identity.as_deref())
                .and_then(|(pid, id)| Process::adopt(pid, id))
                .filter(|_| volume::is_held(&layout.volume(&runner.key(ordinal))) != Some(false));
            let state = match adopted {
                Some(process) => {
                    happenings.push(Happening {
                        ordinal,
                        what: format!(
                            "still runs (pid {}), taken over from an earlier supervisor",
                            process.pid()
                        ),
                        bad: false,
                    });
                    State::Running { process, since: now }
                }
                None => State::Waiting {
                    again: now,
                    why: Why::Ended,
                    message: "was stopped with the supervisor".to_owned(),
                },
            };
            let member = Member {
                state,
                known: Known {
                    workload_hash: record.workload_hash,
                    id: record.member_id,
                    ..Known::default()
                },
            };
            runner.members.insert(ordinal, member);
        }
        Ok((runner, happenings))
    }

    fn key(&self, ordinal: Ordinal) -> MemberKey {
        MemberKey {
            cluster: self.cluster.clone(),
            ordinal,
        }
    }

    /// The member must run from now on; the next `tick` starts it. Repetition does no harm.
    pub(crate) fn start(&mut self, ordinal: Ordinal, commands: &impl Commands, now: Instant) -> Result<(), Error> {
        if self.members.contains_key(&ordinal) {
            return Ok(());
        }
        let workload_hash = commands.workload_hash();
        let record = Record {
            workload_hash: workload_hash.clone(),
            ..Record::default()
        };
        files::write_json(&self.layout.process(&self.key(ordinal)), &record)?;
        let state = State::Waiting {
            again: now,
            why: Why::Ended,
            message: "is being started".to_owned(),
        };
        self.members.insert(
            ordinal,
            Member {
                state,
                known: Known {
                    workload_hash,
                    ..Known::default()
                },
            },
        );
        Ok(())
    }

    /// The member must not run from now on. Repetition does no harm.
    pub(crate) fn stop(&mut self, ordinal: Ordinal, now: Instant) -> Result<(), Error> {
        files::remove(&self.layout.process(&self.key(ordinal)))?;
        let ending = self.members.remove(&ordinal).and_then(|member| member.end(now));
        self.members.extend(ending.map(|member| (ordinal, member)));
        Ok(())
    }

    /// Checks every process once: records those that have ended, starts those whose wait is over, and kills those that
    /// take too long to stop.
    pub(crate) fn tick(&mut self, commands: &impl Commands, now: Instant) -> Result<Vec<Happening>, Error> {
        let mut happenings = Vec::new();
        for ordinal in self.members.keys().copied().collect::<Vec<_>>() {
            let Some(Member { state, mut known }) = self.members.remove(&ordinal) else {
                continue;
            };
            let mut happened = |what: String, bad: bool| happenings.push(Happening { ordinal, what, bad });
            let state = match state {
                State::Running { mut process, since } => match process.ended().ok().flatten() {
                    None => {
                        if known.id.is_none()
                            && let Content::Of(id) = Content::of(&self.volume(ordinal))
                        {
                            // If the disk is full, the next round tries again.
                            let recorded = self.record(ordinal, &known.workload_hash, Some(&process), Some(&id));
                            known.id = recorded.ok().map(|()| id);
                        }
                        State::Running { process, since }
                    }
                    Some(ended) => {
                        let wait = known.restarts.ended(now.saturating_duration_since(since));
                        let last = files::tail(&self.layout.log(&self.key(ordinal)), 1);
                        let last = last.split_once(CANNOT_START).map_or(last.as_str(), |(_, why)| why);
                        let message = if last.is_empty() || ended.by_others() {
                            ended.to_string()
                        } else if ended.volume_unusable() {
                            last.to_owned()
                        } else {
                            format!("{ended}; it last said: {last}")
                        };
                        let times = match known.restarts.failures() {
                            1 => String::new(),
                            n => format!(" (time {n} in a row)"),
                        };
                        let why = if known.ended.as_ref() == Some(&message) {
                            "as before"
                        } else {
                            &message
                        };
                        if !known.restarts.told_enough() {
                            let text = format!(
                                "ended by itself{times}: {why}; started again in {} ms",
                                wait.as_millis()
                            );
                            happened(text, true);
                        }
                        known.ended = Some(message.clone());
                        State::Waiting {
                            again: now + wait,
                            why: if ended.volume_unusable() {
                                Why::VolumeUnusable
                            } else {
                                Why::Ended
                            },
                            message,
                        }
                    }
                },
                State::Waiting { again, why, message } if again <= now => {
                    // Never start a member without its volume: it would create an empty one that looks complete.
                    let lost = self.volume_lost(ordinal, &known).map(|why| (Why::VolumeLost, why));
                    let obstacle = lost.or_else(|| Some((Why::Obstacle, commands.obstacle(ordinal)?)));
                    match obstacle {
                        Some(obstacle) => {
                            if (why, &message) != (obstacle.0, &obstacle.1) {
                                happened(format!("is not started: {}", obstacle.1), true);
                            }
                            State::Waiting {
                                again: now + LOOK_AGAIN,
                                why: obstacle.0,
                                message: obstacle.1,
                            }
                        }
                        None => self.start_now(ordinal, commands, &mut known, &mut happened, now),
                    }
                }
                waiting @ State::Waiting { .. } => waiting,
                State::Stopping {
                    mut process,
                    since,
                    killed,
                } => match process.ended() {
                    Ok(None) => {
                        let late = !killed && now.saturating_duration_since(since) >= GRACE;
                        if late {
                            let _ = process.kill();
                            happened(
                                format!("did not stop within {} s and was killed", GRACE.as_secs()),
                                true,
                            );
                        }
                        State::Stopping {
                            process,
                            since,
                            killed: killed || late,
                        }
                    }
                    Ok(Some(_)) | Err(_) => {
                        happened("stopped".to_owned(), false);
                        continue;
                    }
                },
            };
            self.members.insert(ordinal, Member { state, known });
        }
        for ordinal in ordinals(&self.layout.members(&self.cluster))? {
            self.finish_deletion(ordinal)?;
        }
        Ok(happenings)
    }

    /// The member's state for the planner, and the hash at its start.
    pub(crate) fn workload(&self, ordinal: Ordinal) -> (Workload, Option<String>) {
        let Some(member) = self.members.get(&ordinal) else {
            return (Workload::Absent, None);
        };
        let workload = match &member.state {
            State::Running { .. } => Workload::Running,
            State::Waiting { why, message, .. } => {
                let message = message.clone();
                let failed = |reason: &str| Workload::Failed {
                    reason: reason.to_owned(),
                    message: message.clone(),
                };
                match why {
                    Why::Ended if member.known.restarts.looping() => failed("CrashLoopBackOff"),
                    Why::Ended => failed("Ended"),
                    Why::VolumeUnusable => failed("VolumeUnusable"),
                    Why::VolumeLost => failed("VolumeLost"),
                    Why::Obstacle => Workload::Pending {
                        reason: "PortTaken".to_owned(),
                        message,
                    },
                }
            }
            State::Stopping { .. } => Workload::Terminating,
        };
        (workload, Some(member.known.workload_hash.clone()))
    }

    /// Creates a member's volume. One that is being deleted must be gone first.
    pub(crate) fn make_volume(&self, ordinal: Ordinal) -> Result<(), Error> {
        files::private_dir(&self.volume(ordinal))
    }

    /// Deletes a member's volume: at once, or after its process has ended. The deletion is recorded first, so that half
    /// a volume is never used as a complete one.
    pub(crate) fn delete_volume(&mut self, ordinal: Ordinal) -> Result<(), Error> {
        files::write(&self.layout.doomed(&self.key(ordinal)), b"")?;
        self.finish_deletion(ordinal)
    }

    fn finish_deletion(&self, ordinal: Ordinal) -> Result<(), Error> {
        let key = self.key(ordinal);
        let doomed = self.layout.doomed(&key);
        if self.members.contains_key(&ordinal) || !doomed.exists() {
            return Ok(());
        }
        files::remove_dir(&self.layout.volume(&key))?;
        files::remove(&doomed)
    }

    /// The state of the member's volume.
    pub(crate) fn volume_state(&self, ordinal: Ordinal) -> Volume {
        let path = self.volume(ordinal);
        if self.layout.doomed(&self.key(ordinal)).exists() {
            return Volume::Terminating;
        }
        let Some(member) = self.members.get(&ordinal) else {
            return if path.is_dir() { Volume::Present } else { Volume::Absent };
        };
        match (Content::of(&path).lost(member.known.id.as_deref()), &member.state) {
            (Some(reason), _) => Volume::Lost {
                reason: format!("{reason}: {}", path.display()),
            },
            (
                None,
                State::Waiting {
                    why: Why::VolumeUnusable,
                    message,
                    ..
                },
            ) => Volume::Unusable {
                reason: message.clone(),
            },
            (None, _) => Volume::Present,
        }
    }

    /// Whether the status comes from this member's process. Another process may have taken its port.
    pub(crate) fn is_own(&self, ordinal: Ordinal, status: &NodeStatus) -> bool {
        let Some(member) = self.members.get(&ordinal) else {
            return false;
        };
        matches!(&member.state, State::Running { process, .. } if Some(process.pid()) == status.process_id)
    }

    /// Members that have a process, or must have one.
    pub(crate) fn ordinals(&self) -> impl Iterator<Item = Ordinal> + '_ {
        self.members.keys().copied()
    }

    /// Asks all processes to stop. Their records stay, because the supervisor ends, and the cluster continues later.
    pub(crate) fn pause_all(&mut self, now: Instant) {
        let members = std::mem::take(&mut self.members).into_iter();
        let ending = members.filter_map(|(ordinal, member)| Some((ordinal, member.end(now)?)));
        self.members = ending.collect();
    }

    /// Kills all remaining processes at once.
    pub(crate) fn kill_all(&mut self) {
        for member in self.members.values_mut() {
            if let State::Running { process, .. } | State::Stopping { process, .. } = &member.state {
                let _ = process.kill();
            }
        }
    }

    /// Whether all processes have ended.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Why the member has no volume to start from, with the next step.
    fn volume_lost(&self, ordinal: Ordinal, known: &Known) -> Option<String> {
        if self.layout.doomed(&self.key(ordinal)).exists() {
            return Some("its volume is being deleted".to_owned());
        }
        let path = self.volume(ordinal);
        let reason = Content::of(&path).lost(known.id.as_deref())?;
        Some(format!(
            "its volume is gone, {reason}: {}; put it back, or the member is replaced if others have the data",
            path.display()
        ))
    }

    fn volume(&self, ordinal: Ordinal) -> PathBuf {
        self.layout.volume(&self.key(ordinal))
    }

    fn start_now(
        &self,
        ordinal: Ordinal,
        commands: &impl Commands,
        known: &mut Known,
        happened: &mut impl FnMut(String, bool),
        now: Instant,
    ) -> State {
        known.workload_hash = commands.workload_hash();
        if let Content::Of(id) = Content::of(&self.volume(ordinal)) {
            known.id = Some(id);
        }
        match self.spawn(ordinal, commands, known) {
            Ok(process) => {
                if !known.restarts.told_enough() {
                    happened(format!("started (pid {})", process.pid()), false);
                }
                State::Running { process, since: now }
            }
            Err(error) => {
                let wait = known.restarts.ended(Duration::ZERO);
                let message = error.to_string();
                if !known.restarts.told_enough() {
                    happened(message.clone(), true);
                }
                State::Waiting {
                    again: now + wait,
                    why: Why::Ended,
                    message,
                }
            }
        }
    }

    fn record(
        &self,
        ordinal: Ordinal,
        workload_hash: &str,
        process: Option<&Process>,
        member_id: Option<&str>,
    ) -> Result<(), Error> {
        let record = Record {
            workload_hash: workload_hash.to_owned(),
            pid: process.map(Process::pid),
            identity: process.map(|process| process.identity().to_owned()),
            member_id: member_id.map(str::to_owned),
        };
        files::write_json(&self.layout.process(&self.key(ordinal)), &record)
    }

    fn spawn(&self, ordinal: Ordinal, commands: &impl Commands, known: &Known) -> Result<Process, Error> {
        // Records the intent first, then starts the process, then records its pid. After a crash in between, a process
        // may remain that holds the ports and makes the next start fail with a clear message.
        self.record(ordinal, &known.workload_hash, None, known.id.as_deref())?;
        let args = commands.args(ordinal)?;
        let log = open_log(&self.layout.log(&self.key(ordinal)))?;
        let process = Process::start(commands.program(), &args, &commands.variables(), log)
            .map_err(Error::file("run", commands.program()))?;
        self.record(ordinal, &known.workload_hash, Some(&process), known.id.as_deref())?;
        Ok(process)
    }
}

/// The members of a cluster whose processes run without a supervisor.
pub(crate) fn left_running(layout: &Layout, cluster: &ClusterKey) -> Result<Vec<(Ordinal, Process)>, Error> {
    let (runner, _) = Runner::open(layout, cluster, Instant::now())?;
    let running = runner
        .members
        .into_iter()
        .filter_map(|(ordinal, member)| match member.state {
            State::Running { process, .. } => Some((ordinal, process)),
            State::Waiting { .. } | State::Stopping { .. } => None,
        });
    Ok(running.collect())
}

/// The ordinals that have a folder.
pub(crate) fn ordinals(members: &Path) -> Result<Vec<Ordinal>, Error> {
    let folders = files::folders(members)?;
    let mut ordinals: Vec<Ordinal> = folders
        .iter()
        .filter_map(|name| name.parse().ok().map(Ordinal))
        .collect();
    ordinals.sort_unstable();
    Ok(ordinals)
}

fn open_log(path: &Path) -> Result<fs::File, Error> {
    if fs::metadata(path).is_ok_and(|metadata| metadata.len() > LOG_LIMIT) {
        let old: PathBuf = path.with_extension("old");
        fs::rename(path, &old).map_err(Error::file("rename", path))?;
    }
    fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .map_err(Error::file("open", path))
}

#[cfg(test)]
mod tests;
