//! `althing-node inspect`: what a volume holds and what a start would do with it, for a person in a hurry.
//!
//! Contract: the volume is only read. Files are opened for reading, no lock is kept, and the state store, which cannot be opened
//! without writing, is opened as a copy somewhere else. What is damaged is described, with its place; whatever
//! can still be read is shown beside it.

mod other_folder;
mod read_only;
mod render;
mod state;

pub use render::render;

use crate::storage::identity::{Identity, IdentityError};
use althing_raft::entry::{Entry, HardState};
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::recover::judge;
use althing_wal::inspect::Inspection;
use serde::Serialize;
use state::{Applications, Closed};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// All that was found.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The volume.
    pub data_dir: PathBuf,
    /// Whether a process has the volume; what it writes meanwhile may look torn here.
    pub in_use: bool,
    /// Whose volume it is.
    pub identity: Found<IdentityReport>,
    /// The log.
    pub wal: Found<WalReport>,
    /// The groups that the log knows.
    pub groups: Vec<GroupReport>,
    /// The state store.
    pub state: StateReport,
    /// What a start would do.
    pub verdict: Verdict,
}

/// A part that was read, or why not.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Found<T> {
    /// It.
    Read(T),
    /// There is none.
    Missing,
    /// What stands against reading it.
    Problem(String),
}

/// Whose volume it is.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct IdentityReport {
    /// Member's name.
    pub name: String,
    /// Member's id.
    pub member_id: String,
    /// Cluster's id, if it is in one.
    pub cluster_id: Option<String>,
}

/// The log.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WalReport {
    /// Bytes of all its files.
    pub bytes: u64,
    /// Segments in use, oldest first.
    pub segments: Vec<SegmentReport>,
    /// Files kept for reuse.
    pub spares: usize,
    /// A torn end that a start would cut off: file, byte. Nothing records that it was synced.
    pub torn_tail: Option<(PathBuf, u64)>,
    /// Why a start would refuse it.
    pub problem: Option<String>,
}

/// A segment.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SegmentReport {
    /// Name of the file.
    pub file: String,
    /// Salt of its records' checksums.
    pub salt: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// Bytes up to the last record that can be read.
    pub used: u64,
    /// First and last sequence number.
    pub sequence: Option<(u64, u64)>,
    /// Entries: group, records, first index, last index.
    pub entries: Vec<(u64, u64, u64, u64)>,
    /// What is wrong with it.
    pub problem: Option<String>,
}

/// A group, as the log has it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupReport {
    /// Its id.
    pub group: u64,
    /// Term.
    pub term: u64,
    /// The candidate that got its vote in that term.
    pub vote: Option<String>,
    /// Commit index.
    pub commit: u64,
    /// The log begins after this index.
    pub log_start: u64,
    /// Its last index.
    pub log_last: u64,
    /// What its state machine has.
    pub state: Found<ApplicationReport>,
}

/// A group's state machine.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ApplicationReport {
    /// Applied index.
    pub applied: u64,
    /// Its term.
    pub applied_term: u64,
    /// Revision.
    pub revision: i64,
    /// History before this is gone.
    pub compacted: Option<i64>,
    /// Keys that are there.
    pub keys: u64,
    /// Rows, old ones too.
    pub rows: u64,
    /// Bytes of the rows.
    pub bytes: u64,
    /// Members with their addresses, voters first.
    pub members: Vec<MemberReport>,
}

/// A member, as the state has it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberReport {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Where peers reach it.
    pub peer_address: String,
    /// Whether it votes.
    pub voter: bool,
}

/// The state store's files.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StateReport {
    /// What the marker file says; without one a start makes the store anew.
    pub marker: Found<String>,
    /// Bytes of the store's files, with an unfinished copy and the quarantine.
    pub bytes: u64,
    /// Damaged stores that earlier starts moved away.
    pub quarantined: Vec<String>,
    /// Why it was not looked into, or what is wrong with it.
    pub problem: Option<String>,
    /// Whether `problem` is damage, and not only a reason not to look.
    pub damaged: bool,
    /// Whether a start keeps the state in spite of that damage.
    pub repairable: bool,
}

/// What a start would do.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// In one word.
    pub action: Action,
    /// In a sentence.
    pub text: String,
    /// The next step for a person.
    pub next: String,
}

/// What a start would do, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Go on from the state and the log.
    Start,
    /// The same, and mend what is damaged in the state.
    Repair,
    /// The same, after the state was made anew from the log.
    Rebuild,
    /// Wait for a cluster.
    Wait,
    /// End with an error.
    Refuse,
    /// A process has the volume already.
    InUse,
    /// The folder is no volume.
    NoVolume,
    /// It cannot be told.
    Unknown,
}

impl Report {
    /// The members that the volume's state names.
    #[must_use]
    pub fn members(&self) -> Vec<(MemberId, String)> {
        let meta = self.groups.iter().find(|group| group.group == GroupId::META.0);
        let state = meta.and_then(|group| match &group.state {
            Found::Read(state) => Some(state),
            Found::Missing | Found::Problem(_) => None,
        });
        let members = state.into_iter().flat_map(|state| &state.members);
        members
            .filter_map(|member| Some((member.id.parse().ok()?, member.name.clone())))
            .collect()
    }
}

/// Looks at a volume. `scratch` is where the state's copy goes; it is gone afterwards.
///
/// # Errors
/// If the directory cannot be listed at all.
pub fn inspect(data_dir: &Path, scratch: &Path) -> io::Result<Report> {
    let names: Vec<String> = fs::read_dir(data_dir)?
        .flatten()
        .map(|item| item.file_name().to_string_lossy().into_owned())
        .collect();
    let in_use = is_locked(&data_dir.join("LOCK"));
    let peeked = Identity::peek(data_dir);
    let of_other_release = matches!(&peeked, Err(IdentityError::Version { .. }));
    let identity = match peeked {
        Ok(None) => Found::Missing,
        Ok(Some((name, member, cluster))) => Found::Read(IdentityReport {
            name,
            member_id: member.to_string(),
            cluster_id: cluster.map(|cluster| format!("{cluster:016x}")),
        }),
        Err(error) => Found::Problem(error.to_string()),
    };
    let (wal, log) = match super::log::inspect(data_dir) {
        Ok(found) if found.segments.is_empty() && found.spares.is_empty() => (Found::Missing, found),
        Ok(found) => (Found::Read(wal_report(&found)), found),
        Err(error) => (Found::Problem(error.to_string()), Inspection::default()),
    };
    let state_dir = data_dir.join("state");
    let mut state = state::report(&state_dir);
    let mut applications = Applications::new();
    // The first groups have a state also when the log is gone.
    let mut known: Vec<_> = log.recovered.groups.keys().copied().collect();
    if known.is_empty() {
        known.extend([GroupId::META, GroupId::FIRST_SHARD]);
    }
    if in_use {
        state.problem = Some(
            "not looked into: the process that has it writes to it; ask its admin API (/v1/status) instead".to_owned(),
        );
    } else if state_dir.is_dir() {
        match state::copy_and_open(&state_dir, scratch, &known) {
            Ok(kept) => {
                (state.damaged, state.repairable) = (kept.damage.is_some(), kept.damage.is_some());
                (applications, state.problem) = (kept.applications, kept.damage);
            }
            Err(Closed::Damaged(what)) => (state.problem, state.damaged) = (Some(what), true),
            Err(Closed::NotNow(what)) => state.problem = Some(what),
        }
    }
    let facts = Facts {
        in_use,
        of_other_release,
        state: &state,
        applications: &applications,
        identity: &identity,
        wal: &wal,
        log: &log,
    };
    let mut verdict = other_folder::verdict(data_dir, &names).unwrap_or_else(|| facts.verdict());
    if read_only::is_read_only(data_dir) {
        verdict = read_only::verdict(verdict);
    }
    let dir = data_dir.display();
    verdict.next = verdict.next.replace("--data-dir DIR", &format!("--data-dir {dir}"));
    let groups = log
        .recovered
        .groups
        .iter()
        .map(|(id, group)| GroupReport {
            group: id.0,
            term: group.hard_state.term.0,
            vote: group.hard_state.vote.map(|member| member.to_string()),
            commit: group.hard_state.commit.0,
            log_start: group.log_start.index.0,
            log_last: group.last().index.0,
            state: match applications.remove(id) {
                Some((_, report)) => Found::Read(report),
                None => match &state.problem {
                    Some(problem) => Found::Problem(problem.clone()),
                    None => Found::Missing,
                },
            },
        })
        .collect();
    Ok(Report {
        data_dir: data_dir.to_owned(),
        in_use,
        identity,
        wal,
        groups,
        state,
        verdict,
    })
}

/// Whether a process holds the lock. It is not kept: a node that starts now must not find it taken.
fn is_locked(path: &Path) -> bool {
    fs::File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

fn wal_report(found: &Inspection) -> WalReport {
    let segments = found.segments.iter().map(|segment| SegmentReport {
        file: segment.name.clone(),
        salt: segment.number,
        bytes: segment.bytes,
        used: segment.used,
        sequence: segment.first_seq.zip(segment.last_seq),
        entries: segment
            .groups
            .iter()
            .map(|(group, range)| (group.0, range.records, range.first.0, range.last.0))
            .collect(),
        problem: segment.problem.clone(),
    });
    WalReport {
        bytes: found.segments.iter().map(|segment| segment.bytes).sum::<u64>()
            + found.spares.iter().map(|(_, bytes)| bytes).sum::<u64>(),
        segments: segments.collect(),
        spares: found.spares.len(),
        torn_tail: found
            .recovered
            .truncated_tail
            .as_ref()
            .map(|tail| (tail.file.clone(), tail.offset)),
        problem: found.problem.clone(),
    }
}

/// What the verdict is made of.
struct Facts<'a> {
    in_use: bool,
    of_other_release: bool,
    identity: &'a Found<IdentityReport>,
    wal: &'a Found<WalReport>,
    log: &'a Inspection,
    state: &'a StateReport,
    applications: &'a Applications,
}

const REPLACE: &str = "if other members have the data, remove this member from its cluster (DELETE /v1/members/ID on the leader's admin API, \
                       or let the operator do it), then start it with an empty volume; if none has, keep the volume and restore a backup";

const RESTORE: &str = "put identity.json back from where the volume came from, or write it anew with `althing-node restore-identity --data-dir DIR`; \
                       if other members have the data, this one can also be replaced";

const OTHER_RELEASE: &str = "start the release that wrote the volume; this one cannot check it, so do not replace it";

impl Facts<'_> {
    fn verdict(&self) -> Verdict {
        let verdict = |action, text: String, next: &str| Verdict {
            action,
            text,
            next: next.to_owned(),
        };
        if self.in_use {
            return verdict(
                Action::InUse,
                "a process has this volume, so a second one would refuse to start".to_owned(),
                "look at that process: its log, and GET /v1/status on its admin address",
            );
        }
        let cluster = match self.identity {
            Found::Problem(problem) => {
                let next = if self.of_other_release { OTHER_RELEASE } else { RESTORE };
                return verdict(Action::Refuse, problem.clone(), next);
            }
            Found::Read(identity) => identity.cluster_id.is_some(),
            Found::Missing => false,
        };
        if let Found::Problem(problem) = self.wal {
            return verdict(
                Action::Refuse,
                format!("the log cannot be read: {problem}"),
                "see whether the volume is mounted and readable; the log itself may be sound",
            );
        }
        if let Some(problem) = &self.log.problem {
            return verdict(Action::Refuse, format!("the log is damaged: {problem}"), REPLACE);
        }
        let unmarked = matches!(self.state.marker, Found::Missing);
        let lost = self.state.damaged || unmarked;
        if let (false, Some(problem)) = (lost, &self.state.problem) {
            return verdict(
                Action::Unknown,
                format!("the identity and the log are sound; the state is {problem}"),
                "give --scratch a place with room, or just start the node: it judges the same way",
            );
        }
        let mut replayed = 0;
        let mut fresh = true;
        let mut stateless = None;
        for (id, group) in &self.log.recovered.groups {
            let state = self
                .applications
                .get(id)
                .map(|(state, _)| state.clone())
                .unwrap_or_default();
            let at = state.applied.position.index.0;
            replayed += group.last().index.0.saturating_sub(at);
            if althing_routing::replicas::rebuild::needs_snapshot(group, state.applied.position.index, lost) {
                (stateless, fresh) = (Some(id), false);
                continue;
            }
            match judge(*id, Some(group.clone()), state) {
                Ok(found) => {
                    let blank = |start: &Start| start.is_blank() && start.hard_state == HardState::default();
                    fresh &= found.is_none_or(|found| blank(&found.start));
                }
                Err(error) => return verdict(Action::Refuse, error.to_string(), REPLACE),
            }
        }
        for (id, (state, _)) in self.applications {
            if !self.log.recovered.groups.contains_key(id)
                && let Err(error) = judge(*id, None, state.clone())
            {
                return verdict(Action::Refuse, error.to_string(), REPLACE);
            }
        }
        if let Some(id) = stateless.filter(|_| cluster) {
            return verdict(
                Action::Rebuild,
                format!(
                    "the state of shard {id} is damaged or missing, and the log cannot rebuild it; a start asks the other members"
                ),
                if self.state.quarantined.is_empty() {
                    "start the node; if no other member has the data, keep the volume and restore a backup"
                } else {
                    "start the node; if its log says that the volume has no room to copy the shard from the damaged store, enlarge the volume first. \
                     If no member has the data even then, keep the volume and restore a backup"
                },
            );
        }
        if self.state.damaged {
            let reason = self.state.problem.clone().unwrap_or_default();
            if self.state.repairable {
                return verdict(
                    Action::Repair,
                    format!("the state needs a repair: {reason}"),
                    "start the node; if damage comes back, suspect the disk. A damaged value that no member has is lost: restore a backup",
                );
            }
            return verdict(
                Action::Rebuild,
                format!(
                    "the state is damaged ({reason}); a start moves it to quarantine, keeps the intact shards, and rebuilds the others from the log"
                ),
                "start the node; if damage comes back, suspect the disk",
            );
        }
        // A bootstrap writes no more than the founders before it names the cluster.
        let outlived_birth =
            self.log.recovered.groups.values().any(|group| {
                group.log_start != LogPosition::default() || !group.entries.iter().all(Entry::names_founder)
            });
        if !fresh && (matches!(self.identity, Found::Missing) || !cluster && outlived_birth) {
            return verdict(
                Action::Refuse,
                "the volume holds a member's log, and nothing says to which member and cluster it belongs".to_owned(),
                RESTORE,
            );
        }
        if fresh && !cluster {
            return verdict(
                Action::Wait,
                "the volume holds no data; a start waits for a bootstrap or for a leader that adds it".to_owned(),
                "start the node and let the operator (or POST /v1/bootstrap) bring it into a cluster",
            );
        }
        if !fresh && !cluster {
            return verdict(
                Action::Wait,
                "the volume has a log and no cluster: its bootstrap was interrupted".to_owned(),
                "start the node; unless it forms its cluster by itself, repeat the bootstrap with the cluster's id",
            );
        }
        let torn = if self.log.recovered.truncated_tail.is_some() {
            ", after removing a torn end, which is not recorded as synced"
        } else {
            ""
        };
        if unmarked && !fresh {
            return verdict(
                Action::Rebuild,
                format!(
                    "there is no finished state store; a start makes one and fills it from {replayed} log entries{torn}"
                ),
                "start the node",
            );
        }
        verdict(
            Action::Start,
            format!("a start replays {replayed} log entries{torn}, then asks the others what is committed"),
            "start the node",
        )
    }
}
