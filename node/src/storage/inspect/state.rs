//! Looks into a copy of the state store, by the steps that a start takes.

use super::{ApplicationReport, Found, MemberReport, StateReport};
use crate::storage::file_sizes;
use crate::storage::salvage::ROOM_FACTOR;
use althing_raft::ids::GroupId;
use althing_routing::replicas::recover::FoundState;
use althing_store::{Mvcc, Opened, SledOptions, SledStore, StoreError};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const OPTIONS: SledOptions = SledOptions { cache_bytes: 64 << 20 };
const QUARANTINE: &str = "quarantine-";

pub(super) type Applications = BTreeMap<GroupId, (FoundState, ApplicationReport)>;

/// What a start would have of the store.
pub(super) struct KeptState {
    pub(super) applications: Applications,
    /// What it would repair first.
    pub(super) damage: Option<String>,
}

/// Why the state was not looked into.
pub(super) enum Closed {
    Damaged(String),
    NotNow(String),
}

pub(super) fn report(dir: &Path) -> StateReport {
    let marker = match fs::read_to_string(dir.join("FORMAT")) {
        Ok(text) => Found::Read(text.trim().chars().take(80).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Found::Missing,
        Err(error) => Found::Problem(error.to_string()),
    };
    let mut quarantined: Vec<_> = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|item| item.file_name().to_string_lossy().into_owned())
        .filter(|name| name.starts_with(QUARANTINE))
        .collect();
    quarantined.sort();
    StateReport {
        marker,
        bytes: file_sizes::on_disk(dir),
        quarantined,
        problem: None,
        damaged: false,
        repairable: false,
    }
}

/// The database that the marker names, or else all that a start would choose from.
fn databases(dir: &Path) -> Result<Vec<PathBuf>, StoreError> {
    match SledStore::current_dir(dir) {
        Ok(Some(live)) if live.is_dir() => Ok(vec![live]),
        Err(error) if !error.is_damage() => Err(error),
        Ok(_) | Err(_) => {
            let items = fs::read_dir(dir).into_iter().flatten().flatten();
            let kept = items.filter(|item| !item.file_name().to_string_lossy().starts_with(QUARANTINE));
            Ok(kept.map(|item| item.path()).filter(|path| path.is_dir()).collect())
        }
    }
}

pub(super) fn copy_and_open(dir: &Path, scratch: &Path, groups: &[GroupId]) -> Result<KeptState, Closed> {
    let not_now = |what: String| Closed::NotNow(format!("not looked into: {what}"));
    let databases = databases(dir).map_err(|error| not_now(error.to_string()))?;
    let bytes: u64 = databases.iter().map(|path| file_sizes::with_holes(path)).sum();
    let room = rustix::fs::statvfs(scratch).map_or(0, |stat| stat.f_bavail * stat.f_frsize);
    if room < bytes {
        return Err(not_now(format!(
            "a copy takes {bytes} bytes and {} has {room}; give another place with --scratch",
            scratch.display()
        )));
    }
    let copy = scratch.join(format!("althing-inspect-{}", std::process::id()));
    let found = match copy_store(dir, &databases, &copy) {
        Ok(()) => open_copy(&copy, groups).map_err(|error| Closed::Damaged(error.to_string())),
        Err(error) => Err(not_now(format!("it cannot be copied to {}: {error}", copy.display()))),
    };
    // What is left there is a copy in a place for temporary files.
    let _ = fs::remove_dir_all(&copy);
    let in_volume = |text: String| text.replace(&*copy.to_string_lossy(), &dir.to_string_lossy());
    match found {
        Ok(kept) => Ok(KeptState {
            damage: kept.damage.map(in_volume),
            ..kept
        }),
        Err(Closed::Damaged(what)) => Err(Closed::Damaged(in_volume(what))),
        Err(not_now @ Closed::NotNow(_)) => Err(not_now),
    }
}

fn copy_store(dir: &Path, databases: &[PathBuf], to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for database in databases {
        copy_tree(database, &to.join(database.file_name().unwrap_or_default()))?;
    }
    for marker in ["FORMAT", "FORMAT.new"] {
        if dir.join(marker).try_exists()? {
            fs::copy(dir.join(marker), to.join(marker))?;
        }
    }
    Ok(())
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for item in fs::read_dir(from)? {
        let item = item?;
        let target = to.join(item.file_name());
        if item.metadata()?.is_dir() {
            copy_tree(&item.path(), &target)?;
        } else {
            fs::copy(item.path(), target)?;
        }
    }
    Ok(())
}

fn open_copy(copy: &Path, groups: &[GroupId]) -> Result<KeptState, Box<dyn std::error::Error>> {
    let (engine, opened) = SledStore::open(copy, OPTIONS)?;
    if let Opened::Quarantined { reason, .. } = opened {
        let salvaged = engine.open_quarantined(OPTIONS).ok().flatten();
        let applications = salvaged.and_then(|old| applications(&old, groups).ok());
        let has_state = |all: &Applications| all.values().any(|(_, report)| report.applied > 0);
        return Ok(KeptState {
            applications: applications.filter(has_state).ok_or(&*reason)?,
            damage: Some(format!(
                "{reason}; a start copies each shard into a new store, if {ROOM_FACTOR} times its bytes are free"
            )),
        });
    }
    engine.enable_value_repair();
    let applications = applications(&engine, groups)?;
    let damage = match engine.damaged_values().len() {
        0 => None,
        values => Some(format!(
            "{values} of its values are damaged; a start repairs them from the other members or the log"
        )),
    };
    Ok(KeptState { applications, damage })
}

fn applications(engine: &SledStore, groups: &[GroupId]) -> Result<Applications, StoreError> {
    engine.verify()?;
    let mut found = BTreeMap::new();
    // Also those that the log does not know: a start looks at them too.
    let mut all: BTreeSet<GroupId> = groups.iter().copied().collect();
    all.extend(althing_store::groups(engine)?);
    for group in all {
        let mvcc = Mvcc::open(engine.clone(), group)?;
        let state = FoundState::of(&mvcc);
        let applied = &state.applied;
        let size = mvcc.size()?;
        let config = &applied.config;
        let members = mvcc.members();
        let mut members: Vec<_> = members
            .iter()
            .map(|(id, context)| {
                let info = althing_routing::replicas::member_info::MemberInfo::decode(context);
                MemberReport {
                    id: id.to_string(),
                    name: info.name,
                    peer_address: info.peer_address,
                    voter: config.voters.contains(id),
                }
            })
            .collect();
        members.sort_by_key(|member| !member.voter);
        let report = ApplicationReport {
            applied: applied.position.index.0,
            applied_term: applied.position.term.0,
            revision: mvcc.current_revision().0,
            compacted: mvcc.compacted_revision().map(|revision| revision.0),
            keys: size.keys,
            rows: size.revisions,
            bytes: size.in_use,
            members,
        };
        found.insert(group, (state, report));
    }
    Ok(found)
}
