//! Whose volume this is.
//!
//! A member id is drawn at a volume's first boot and never changes (pitfall P30): a wiped volume comes back as another member.
//! The cluster's id is added once, at bootstrap or when a leader first calls.

use crate::storage::{atomic_file, checked_json};
use althing_admin::volume::{IDENTITY_COPY, IDENTITY_FILE, LOCK_FILE, VolumeIdentity};
use althing_raft::ids::MemberId;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Format of the identity that this release reads and writes. A start checks it before it opens the log and the state, which have
/// numbers of their own: an earlier release could take newer rows for damage, and give the volume up.
pub(super) const FORMAT_VERSION: u32 = 2;
/// The format until the cluster's level rises. It has the same fields, and the previous release reads it.
const PREVIOUS_FORMAT_VERSION: u32 = 1;

/// Why a volume cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The operating system refused.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// What was being done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// Two processes, one volume.
    #[error("{0} is in use by another process; a volume belongs to one member, stop the other process first")]
    Locked(PathBuf),
    /// Not ours, or damaged.
    #[error(
        "{path} is not an identity: {source}; put it back from where the volume came from, or write it anew with \
         `althing-node restore-identity`"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        source: serde_json::Error,
    },
    /// Written by another version.
    #[error(
        "{path} has identity format {found} and this build reads {FORMAT_VERSION}; start the version that wrote it"
    )]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
    },
    /// The volume of another member.
    #[error(
        "this volume belongs to {stored:?} and the node is started as {given:?}; attach the right volume or give the right name"
    )]
    OtherName {
        /// The member that owns the volume.
        stored: String,
        /// The name that the node was started with.
        given: String,
    },
    /// A volume that needs no new identity.
    #[error("the volume has an identity: it belongs to {name} (member {member}); nothing was changed")]
    Present {
        /// The member's name.
        name: String,
        /// Its id.
        member: MemberId,
    },
    /// Whose volume it is cannot be told.
    #[error("the identity cannot be restored: {0}")]
    NotProven(String),
    /// No randomness for a new id.
    #[error("cannot draw a member id: {0}")]
    Random(getrandom::Error),
}

/// A locked volume. The lock ends with this value, with the identity that is made of it, or with the process.
#[derive(Debug)]
pub struct Claim {
    dir: PathBuf,
    name: String,
    known: Option<(MemberId, Option<u64>)>,
    lock: File,
}

impl Claim {
    /// Locks the directory and reads its identity, if it has one. Nothing is drawn: a volume without an identity may still hold a
    /// member's log.
    ///
    /// # Errors
    /// If another process uses the volume, it belongs to another member, or the disk refuses.
    pub fn take(dir: &Path, name: &str) -> Result<Self, IdentityError> {
        let lock = lock(dir)?;
        let known = match Identity::peek(dir)? {
            Some((stored, _, _)) if stored != name => {
                return Err(IdentityError::OtherName {
                    stored,
                    given: name.to_owned(),
                });
            }
            Some((_, member, cluster)) => Some((member, cluster)),
            None => None,
        };
        Ok(Self {
            dir: dir.to_owned(),
            name: name.to_owned(),
            known,
            lock,
        })
    }

    /// Whether the volume says to which cluster it belongs.
    #[must_use]
    pub fn has_cluster(&self) -> bool {
        self.known.is_some_and(|(_, cluster)| cluster.is_some())
    }

    /// Whether the volume says whose it is.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.known.is_some()
    }

    /// The identity that the volume has, or a new one. The caller has seen that a volume without one holds no log and no state.
    ///
    /// # Errors
    /// If the disk refuses, or no randomness can be had.
    pub fn identity(self) -> Result<Identity, IdentityError> {
        let Self { dir, name, known, lock } = self;
        let is_new = known.is_none();
        let (member, cluster) = match known {
            Some(known) => known,
            // 0 means "no member" in etcd's API.
            None => (MemberId(draw()?.max(1)), None),
        };
        let identity = Identity {
            format: stored_format(&dir.join(IDENTITY_FILE)).unwrap_or(PREVIOUS_FORMAT_VERSION),
            dir,
            name,
            member,
            cluster,
            _lock: lock,
        };
        if is_new {
            identity.write()?;
        } else {
            identity.add_checksum();
            identity.keep_copy();
        }
        Ok(identity)
    }
}

/// A volume's identity, with its lock.
#[derive(Debug)]
pub struct Identity {
    dir: PathBuf,
    name: String,
    member: MemberId,
    cluster: Option<u64>,
    format: u32,
    _lock: File,
}

impl Identity {
    /// Reads the name, member and cluster of a volume, without a lock and without changing anything; `None` if it has none.
    ///
    /// # Errors
    /// If it is damaged or of another version, or the disk refuses.
    pub fn peek(dir: &Path) -> Result<Option<(String, MemberId, Option<u64>)>, IdentityError> {
        let path = dir.join(IDENTITY_FILE);
        match fs::read(&path) {
            Ok(bytes) => {
                let (name, member, cluster) = parse(&path, &bytes)?;
                if copy_contradicts(dir, member, cluster, has_checksum(&bytes)) {
                    let source =
                        serde::de::Error::custom(format!("its copy {IDENTITY_COPY} names another member or cluster"));
                    return Err(IdentityError::Unreadable { path, source });
                }
                Ok(Some((name, member, cluster)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", &path)(error)),
        }
    }

    /// The member.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// The cluster, once it is known.
    #[must_use]
    pub fn cluster(&self) -> Option<u64> {
        self.cluster
    }

    /// Whether earlier releases refuse the volume.
    #[must_use]
    pub(crate) fn has_current_format(&self) -> bool {
        self.format == FORMAT_VERSION
    }

    /// Makes them refuse it, durably.
    pub(crate) fn raise_format(&mut self) -> Result<(), IdentityError> {
        if self.has_current_format() {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.format, FORMAT_VERSION);
        self.write().inspect_err(|_| self.format = before)
    }

    /// Stores the cluster, durably.
    ///
    /// # Errors
    /// If the disk refuses; the cluster is not set then.
    ///
    /// # Panics
    /// If the volume belongs to another cluster already.
    pub fn join(&mut self, cluster: u64) -> Result<(), IdentityError> {
        assert!(
            self.cluster.is_none_or(|present| present == cluster),
            "invariant: a volume never changes its cluster"
        );
        let before = self.cluster.replace(cluster);
        self.write().inspect_err(|_| self.cluster = before)
    }

    /// Names the cluster that the member begins after it has left all other members of its present one behind, durably
    /// ([`crate::storage::recovery`]).
    ///
    /// # Errors
    /// If the disk refuses; the cluster is the present one then.
    ///
    /// # Panics
    /// If the volume belongs to no cluster.
    pub(crate) fn begin_next_cluster(&mut self, next: u64) -> Result<(), IdentityError> {
        assert!(
            self.cluster.is_some_and(|present| present != next),
            "invariant: a survivor leaves one cluster for another"
        );
        let before = self.cluster.replace(next);
        self.write().inspect_err(|_| self.cluster = before)
    }

    /// As [`Self::begin_next_cluster`], without a [`decision_file`] that would explain a stale copy after a crash.
    pub(crate) fn change_cluster(&mut self, next: u64) -> Result<(), IdentityError> {
        let copy = self.dir.join(IDENTITY_COPY);
        if copy.exists() {
            let unbound = VolumeIdentity {
                cluster_id: None,
                ..self.stored()
            };
            store(&copy, &unbound)?;
        }
        self.begin_next_cluster(next)
    }

    /// The volume.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn stored(&self) -> VolumeIdentity {
        VolumeIdentity {
            format_version: self.format,
            name: self.name.clone(),
            member_id: self.member.to_string(),
            cluster_id: self.cluster.map(|cluster| format!("{cluster:016x}")),
        }
    }

    fn write(&self) -> Result<(), IdentityError> {
        store(&self.dir.join(IDENTITY_FILE), &self.stored())?;
        self.keep_copy();
        Ok(())
    }

    /// For the file of an earlier release. A start does without it: the volume may be full.
    fn add_checksum(&self) {
        let path = self.dir.join(IDENTITY_FILE);
        if fs::read(&path).is_ok_and(|bytes| !has_checksum(&bytes))
            && let Err(error) = store(&path, &self.stored())
        {
            tracing::warn!(%error, "the identity stays without a checksum");
        }
    }

    /// Keeps the copy that lies with the log as it should be. A start does without it.
    fn keep_copy(&self) {
        let (path, stored) = (self.dir.join(IDENTITY_COPY), self.stored());
        if !path.parent().is_some_and(Path::is_dir) || fs::read(&path).is_ok_and(|bytes| bytes == text(&stored)) {
            return;
        }
        if let Err(error) = store(&path, &stored) {
            tracing::warn!(%error, "no copy of the identity lies with the log");
        }
    }
}

/// Gives the volume's member another name, and returns the old one. An identity that cannot be read is left for the start to report.
pub(crate) fn rename(dir: &Path, name: &str) -> Result<Option<String>, IdentityError> {
    let Some((old, ..)) = Identity::peek(dir).ok().flatten().filter(|(old, ..)| old != name) else {
        return Ok(None);
    };
    let mut identity = Claim::take(dir, &old)?.identity()?;
    identity.name = name.to_owned();
    identity.write()?;
    Ok(Some(old))
}

fn has_checksum(bytes: &[u8]) -> bool {
    checked_json::verify(bytes).unwrap_or(false)
}

/// The file with the decision that ends a cluster after a lost quorum.
pub(super) fn decision_file(dir: &Path, cluster: u64) -> PathBuf {
    dir.join(format!("recovery-{cluster:016x}.json"))
}

/// Finds an identity that is stale, or damaged and without a checksum. The copy is written second, so it may lag: it then names no
/// cluster, or one that has ended.
fn copy_contradicts(dir: &Path, member: MemberId, cluster: Option<u64>, is_checked: bool) -> bool {
    let path = dir.join(IDENTITY_COPY);
    let bytes = fs::read(&path).unwrap_or_default();
    let Ok((_, copied_member, Some(copied_cluster))) = parse(&path, &bytes) else {
        return false;
    };
    let other_cluster =
        cluster.is_some_and(|cluster| cluster != copied_cluster) && !decision_file(dir, copied_cluster).exists();
    (has_checksum(&bytes) || !is_checked) && (copied_member != member || other_cluster)
}

/// Locks a volume, which is made if it is missing.
fn lock(dir: &Path) -> Result<File, IdentityError> {
    fs::create_dir_all(dir).map_err(failed("create", dir))?;
    let path = dir.join(LOCK_FILE);
    let lock = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(failed("open", &path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(IdentityError::Locked(dir.to_owned())),
        Err(fs::TryLockError::Error(source)) => Err(failed("lock", &path)(source)),
    }
}

fn text(stored: &VolumeIdentity) -> Vec<u8> {
    checked_json::encode(stored)
}

/// Writes an identity so that a crash leaves the old file or the new one.
fn store(path: &Path, stored: &VolumeIdentity) -> Result<(), IdentityError> {
    atomic_file::replace(path, &text(stored)).map_err(failed("write", path))
}

/// The part of an identity that every format has.
#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Numbered {
    format_version: u32,
}

fn stored_format(path: &Path) -> Option<u32> {
    let numbered: Numbered = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    Some(numbered.format_version)
}

fn parse(path: &Path, bytes: &[u8]) -> Result<(String, MemberId, Option<u64>), IdentityError> {
    let unreadable = |source| IdentityError::Unreadable {
        path: path.to_owned(),
        source,
    };
    checked_json::verify(bytes).map_err(unreadable)?;
    // The number first, because a later format may have other fields.
    let Numbered { format_version: found } = serde_json::from_slice(bytes).map_err(unreadable)?;
    if !(PREVIOUS_FORMAT_VERSION..=FORMAT_VERSION).contains(&found) {
        return Err(IdentityError::Version {
            path: path.to_owned(),
            found,
        });
    }
    let stored: VolumeIdentity = serde_json::from_slice(bytes).map_err(unreadable)?;
    let bad = |what: std::num::ParseIntError| unreadable(serde::de::Error::custom(what));
    let member = stored.member_id.parse().map_err(bad)?;
    let cluster = stored
        .cluster_id
        .map(|id| u64::from_str_radix(&id, 16))
        .transpose()
        .map_err(bad)?;
    Ok((stored.name, member, cluster))
}

/// What a person knows of a volume whose identity is lost; all of it may be missing if a copy lies with the log.
#[derive(Clone, Debug, Default)]
pub struct Given {
    /// The member's name.
    pub name: Option<String>,
    /// Its id.
    pub member: Option<MemberId>,
    /// Its cluster.
    pub cluster: Option<u64>,
}

/// Whose volume it is by the copy that lies with the log; for people.
#[must_use]
pub fn by_copy(dir: &Path) -> Option<String> {
    let path = dir.join(IDENTITY_COPY);
    let (name, member, _) = parse(&path, &fs::read(&path).ok()?).ok()?;
    Some(format!("{name} ({member})"))
}

/// Writes the identity of a volume that has lost it anew. `members` are those that the volume's own state names: whatever is
/// written has to be one of them.
///
/// # Errors
/// If the volume has an identity, a process has it, or what is known does not say whose it is.
pub fn restore(dir: &Path, given: &Given, members: &[(MemberId, String)]) -> Result<VolumeIdentity, IdentityError> {
    let _lock = lock(dir)?;
    match Identity::peek(dir) {
        Ok(Some((name, member, _))) => return Err(IdentityError::Present { name, member }),
        Ok(None) | Err(IdentityError::Unreadable { .. }) => {}
        Err(error) => return Err(error),
    }
    let copy = dir.join(IDENTITY_COPY);
    let copy = match fs::read(&copy) {
        Ok(bytes) => parse(&copy, &bytes).ok(),
        Err(_) => None,
    };
    let format = copy.as_ref().and_then(|_| stored_format(&dir.join(IDENTITY_COPY)));
    let mut stored = whose(copy, given, members).map_err(IdentityError::NotProven)?;
    stored.format_version = format.unwrap_or(stored.format_version);
    store(&dir.join(IDENTITY_FILE), &stored)?;
    Ok(stored)
}

/// Whose volume it is: the copy's word, or the only member there is, or what a person says. Pure.
fn whose(
    copy: Option<(String, MemberId, Option<u64>)>,
    given: &Given,
    members: &[(MemberId, String)],
) -> Result<VolumeIdentity, String> {
    let listed = || {
        let all: Vec<String> = members.iter().map(|(id, name)| format!("{name} ({id})")).collect();
        all.join(", ")
    };
    let (name, member, cluster) = match (copy, given.member, members) {
        (Some((name, member, cluster)), _, _) => (name, member, cluster),
        (None, Some(member), _) => match members.iter().find(|(id, _)| *id == member) {
            Some((_, name)) => (name.clone(), member, None),
            None => {
                return Err(format!(
                    "the volume knows of no member {member}; its members are {}",
                    listed()
                ));
            }
        },
        (None, None, [(member, name)]) => (name.clone(), *member, None),
        (None, None, []) => return Err("the volume names no member".to_owned()),
        (None, None, _) => {
            return Err(format!(
                "the volume is of one of {}; say which with --member-id. If another member has the data, an empty volume is the safer way",
                listed()
            ));
        }
    };
    let differs =
        |what: &str, given: &str, found: &str| format!("{what} {given} was given, and the volume is of {found}");
    if given.member.is_some_and(|given| given != member) {
        let given = given.member.map(|id| id.to_string()).unwrap_or_default();
        return Err(differs("member", &given, &member.to_string()));
    }
    if let Some(given) = given.name.as_ref().filter(|given| **given != name) {
        return Err(differs("the name", given, &name));
    }
    let cluster = match (cluster, given.cluster) {
        (Some(found), Some(given)) if found != given => {
            return Err(differs("cluster", &format!("{given:016x}"), &format!("{found:016x}")));
        }
        (Some(cluster), _) | (None, Some(cluster)) => cluster,
        (None, None) => {
            return Err(format!(
                "it is the volume of {name} ({member}), and nothing in it names the cluster; say it with --cluster-id: another member's \
                 /v1/status and the status of its RaftCluster have it"
            ));
        }
    };
    Ok(VolumeIdentity {
        // The next start raises it, if the cluster's level has risen.
        format_version: PREVIOUS_FORMAT_VERSION,
        name,
        member_id: member.to_string(),
        cluster_id: Some(format!("{cluster:016x}")),
    })
}

/// A random number from the operating system.
///
/// # Errors
/// If it has none to give.
pub fn draw() -> Result<u64, IdentityError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(IdentityError::Random)?;
    Ok(u64::from_le_bytes(bytes))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> IdentityError + use<> {
    let path = path.to_owned();
    move |source| IdentityError::Io { action, path, source }
}
