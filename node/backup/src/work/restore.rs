//! Loads a keyspace from its backups.

mod standby;

pub use standby::{NewestState, StandbyPosition};

use super::survivors::Survivors;
use super::{Clients, Progress, Report, load, load_users};
use crate::catalog::{Point, RestorePlan, check_no_gap, made, plan_restore, plan_with_keys};
use crate::format::{Key, decode_object, decode_users};
use crate::history::Histories;
use crate::manifest::{Content, Manifest, ObjectRecord};
use crate::source::ENDED_TTL;
use crate::source::prefix::KeyPrefix;
use crate::storage::Storage;
use crate::{BackupError, Change, LeaseId, LeaseRow, LoadBatch, LoginNeed, Revision, Target, Users, moves};
use althing_kv::load::revision_after;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

pub use althing_kv::load::{CLOCK_REVISION_MIN, REVISION_JUMP, clock_time};

/// Reads the backups of one keyspace.
pub struct Restore<'a> {
    /// Where they are.
    pub storage: &'a Storage,
    /// The keyspace's name there.
    pub keyspace: &'a str,
    /// Decrypt them.
    pub keys: &'a [Key],
    /// Only keys that begin so; empty: all.
    pub prefix: Bytes,
    /// Is told how far it is.
    pub report: Report<'a>,
    /// Is told where it could go on after an interruption.
    pub note: &'a (dyn Fn(&RestorePosition) + Send + Sync),
}

/// Where a restore was interrupted. A later one must restore the same revision: keys that were deleted in between would stay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorePosition {
    /// The folder of the full backup that it began with.
    pub full: String,
    /// The revision that is restored.
    pub through: i64,
    /// The last object that is loaded; empty: none is. Its name and not its number, because a backup that was made since then
    /// may have changed the way to the revision.
    pub last: String,
}

/// What was restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The keys are as they were at this revision.
    pub through: Revision,
    /// The keyspace goes on from here.
    pub revision: Revision,
    /// What was loaded.
    pub progress: Progress,
    /// Which clients it serves.
    pub clients: Clients,
}

/// What a restore knows beside the point.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions<'a> {
    /// Id of the cluster whose backups are to be taken.
    pub history: Option<&'a str>,
    /// Id of the cluster that is restored into. Unless a history is named, its own backups come first.
    pub own_cluster: Option<&'a str>,
    /// The time since 1970, for the revision to go on from; `None`: the system's, when the keys are loaded.
    pub now: Option<Duration>,
    /// The last revision of the keyspace that this one replaces. Its clients have seen it, although these backups may lack it.
    pub replaced: Option<Revision>,
    /// Only the backups of these clusters count, because the others are another tenant's; `None`: all.
    pub clusters: Option<&'a BTreeSet<String>>,
    /// Loads only the keys and leases that are left at the end, and has the target verify them. Otherwise every change is read
    /// once, and loaded. A resumed restore must do as the interrupted one did.
    pub skips_history: bool,
    /// Whether all keys with the prefix are meant, even if it ends inside a name.
    pub owns_prefix: bool,
}

/// The backups that a restore may use.
struct ChosenBackups {
    /// Those of one cluster.
    manifests: Vec<Manifest>,
    /// The newest revision of any cluster.
    newest: Option<Revision>,
    /// When the backups of the tenant's next home begin.
    arrival: Option<u64>,
}

impl Restore<'_> {
    async fn choose(
        &self,
        point: Point,
        place: Option<&RestorePosition>,
        options: RestoreOptions<'_>,
    ) -> Result<ChosenBackups, BackupError> {
        let point = place.map_or(point, |place| Point::Revision(Revision(place.through)));
        let (listing, mut unreadable) = self.storage.list_readable(self.keyspace).await?;
        let mut all = listing.manifests;
        let ends = Vec::from_iter(all.iter().map(|backup| backup.content.through()));
        all.retain(|backup| {
            options
                .clusters
                .is_none_or(|clusters| clusters.contains(&backup.cluster))
        });
        let arrival = match options.history {
            None => moves::narrow(self.storage, self.keyspace, &mut all, point).await?,
            Some(_) => None,
        };
        let of = |cluster: &str| Vec::from_iter(all.iter().filter(|backup| backup.cluster == cluster).cloned());
        let resumed = place.and_then(|place| all.iter().find(|backup| backup.folder() == place.full));
        let mut histories = Histories::of(&all);
        let cluster = match (options.history.filter(|_| !all.is_empty()), resumed) {
            (Some(named), _) => Some(histories.named(named, "this keyspace")?),
            (None, Some(resumed)) => Some(resumed.cluster.clone()),
            (None, None) => {
                histories.narrow(|cluster, first| match point {
                    Point::Latest => true,
                    Point::Revision(_) => plan_restore(&of(cluster), point).is_ok(),
                    Point::Time(time) => first <= time,
                });
                histories.choose(options.own_cluster)?
            }
        };
        let manifests = cluster.map(|cluster| of(&cluster)).unwrap_or_default();
        let point = moves::resolve(self.storage, &manifests, point, arrival).await?;
        if let Ok(plan) = plan_restore(&manifests, point) {
            // A later history begins far ahead.
            let end = manifests.last().map(|last| last.content.through());
            let next = ends.iter().copied().find(|through| Some(*through) > end);
            unreadable.retain(|backup| {
                !backup.is_before(plan.full.content.through())
                    && next.is_none_or(|next| backup.is_before(next) || backup.content.is_none())
            });
        }
        let newest = ends.last().copied();
        unreadable.pop().map_or(
            Ok(ChosenBackups {
                manifests,
                newest,
                arrival,
            }),
            |backup| Err(backup.error),
        )
    }

    async fn choose_whole(
        &self,
        point: Point,
        place: Option<&RestorePosition>,
        options: RestoreOptions<'_>,
    ) -> Result<ChosenBackups, BackupError> {
        let mut chosen = self.choose(point, place, options).await?;
        if point == Point::Latest && place.is_none() && check_no_gap(&chosen.manifests).is_err() {
            // A listing takes time, so it may have a segment and lack the backup that was finished just before that.
            chosen = self.choose(point, None, options).await?;
            check_no_gap(&chosen.manifests)?;
        }
        Ok(chosen)
    }

    /// Checks by the manifests that a point can be restored. Returns the id of the cluster whose backups have it, and
    /// whether its keys needed a login.
    ///
    /// # Errors
    /// As [`Self::run`], but for those of keys and of the keyspace. `Unfit` if no key has the prefix, or a neighbour's has.
    pub async fn find(&self, point: Point, options: RestoreOptions<'_>) -> Result<(String, LoginNeed), BackupError> {
        let ChosenBackups { manifests, arrival, .. } = self.choose_whole(point, None, options).await?;
        let point = moves::resolve(self.storage, &manifests, point, arrival).await?;
        let plan = plan_with_keys(&manifests, point, self.keys)?;
        let mut need = LoginNeed::of(self.users(&plan).await?.as_ref());
        if need == LoginNeed::Open && self.may_be_after_auth_enable(&manifests, &plan).await {
            need = LoginNeed::WithoutUsers;
        }
        self.check_prefix(&plan, options.owns_prefix).await?;
        Ok((plan.full.cluster.clone(), need))
    }

    /// Users change without a revision, and are saved with the last one. So the next ones may have been in force at this point already.
    async fn may_be_after_auth_enable(&self, manifests: &[Manifest], plan: &RestorePlan<'_>) -> bool {
        let Some((saved, own)) = plan.users.filter(|(saved, _)| saved.content.through() < plan.through) else {
            return false;
        };
        let later = manifests
            .iter()
            .filter(|later| later.content.through() > saved.content.through());
        let later = later.filter_map(|later| Some((later, later.users.as_ref()?)));
        let Some((part, next)) = later.min_by_key(|(later, _)| (later.content.through(), made(later))) else {
            return false;
        };
        let bytes = self.storage.read(&path(part, next)).await;
        let users = bytes.and_then(|bytes| decode_users(&part.folder(), next, bytes, self.keys));
        // Those of another key, or damaged ones, count as the same if they are as long.
        users.map_or(next.unpacked_bytes() != own.unpacked_bytes(), |users| {
            users.needs_login()
        })
    }

    /// Reads the objects before the load does, so that a refusal leaves nothing half loaded.
    async fn check_prefix(&self, plan: &RestorePlan<'_>, owns_prefix: bool) -> Result<(), BackupError> {
        let prefix = KeyPrefix(self.prefix.clone());
        let may_take_neighbour = prefix.ends_in_name() && !owns_prefix;
        let unfit = |why| BackupError::Unfit {
            from: format!("the backup of {}", self.keyspace),
            why,
        };
        let (mut has_key, mut deleted) = (prefix.0.is_empty(), BTreeSet::new());
        // Backwards, so that a key's last change comes first.
        for (part, object) in plan.objects().rev() {
            if has_key && !may_take_neighbour {
                break;
            }
            let changes = self.read(part, object).await?.changes;
            for change in changes.iter().rev().filter(|change| change.revision() <= plan.through) {
                if !has_key && change.key().starts_with(&prefix.0) {
                    match change {
                        Change::Put(row) => has_key = !deleted.contains(&row.key[..]),
                        Change::Delete { key, .. } => drop(deleted.insert(key.to_vec())),
                    }
                }
                if may_take_neighbour && prefix.is_neighbours(change.key()) {
                    let key = format!("the key \"{}\"", change.key().escape_ascii());
                    return Err(unfit(prefix.takes_neighbour(&key)));
                }
            }
        }
        let (prefix, revision) = (prefix.0.escape_ascii(), plan.through);
        match (has_key, deleted.is_empty()) {
            (true, _) => Ok(()),
            (false, true) => Err(unfit(format!("no key begins with \"{prefix}\"; check the prefix"))),
            (false, false) => Err(unfit(format!(
                "all keys that began with \"{prefix}\" are deleted at revision {revision}; name an earlier --revision or --time"
            ))),
        }
    }

    async fn users(&self, plan: &RestorePlan<'_>) -> Result<Option<Users>, BackupError> {
        let Some((part, object)) = plan.users else {
            return Ok(None);
        };
        let bytes = self.storage.read(&path(part, object)).await?;
        let users = decode_users(&part.folder(), object, bytes, self.keys)?;
        let is_later = |segment: &&&Manifest| segment.content.through() > part.content.through();
        let needed_login = plan.segments.iter().filter(is_later).any(|segment| segment.needs_login);
        // The record of `auth enable` is lost.
        let are_outdated = needed_login && !users.needs_login();
        Ok(Some(users).filter(|users| *users != Users::withheld() && !are_outdated))
    }

    async fn read(&self, part: &Manifest, object: &ObjectRecord) -> Result<LoadBatch, BackupError> {
        let bytes = self.storage.read(&path(part, object)).await?;
        decode_object(&part.folder(), object, bytes, self.keys)
    }

    /// Reads all segments. Their objects are numbered after those of the full backup.
    async fn survivors(&self, plan: &RestorePlan<'_>) -> Result<Survivors, BackupError> {
        let (mut reached, mut number) = (plan.full.content.through(), plan.full.objects.len());
        let mut survivors = Survivors::after(reached);
        for segment in &plan.segments {
            for object in &segment.objects {
                let mut batch = self.read(segment, object).await?;
                // Segments may overlap.
                batch.changes.retain(|change| {
                    reached < change.revision()
                        && change.revision() <= plan.through
                        && change.key().starts_with(&self.prefix)
                });
                survivors.note(number, &batch);
                number += 1;
            }
            survivors.forget_unused_leases();
            reached = segment.content.through();
            (self.report)(Progress {
                through: reached.min(plan.through),
                ..Progress::default()
            });
        }
        Ok(survivors)
    }

    /// Loads the plan's objects after the one numbered `done`: all their changes, or only the `survivors`. `note` is told of each.
    async fn load_keys(
        &self,
        plan: &RestorePlan<'_>,
        done: Option<usize>,
        mut survivors: Option<&mut Survivors>,
        target: &dyn Target,
        note: &(dyn Fn(String) + Sync),
    ) -> Result<Progress, BackupError> {
        let surviving = survivors.as_deref().map(Survivors::batches).unwrap_or_default();
        let mut progress = Progress::default();
        let mut times = BTreeMap::new();
        for (number, (part, object)) in Vec::from_iter(plan.objects()).into_iter().enumerate() {
            // After an interruption, loaded objects are read again for their leases and the checksum.
            let is_loaded = done.is_some_and(|done| number <= done);
            let batch = match &mut survivors {
                Some(survivors) if number < plan.full.objects.len() => {
                    survivors.of_full(self.read(part, object).await?, &self.prefix)
                }
                Some(survivors) if surviving.contains(&number) => {
                    survivors.of_changes(number, self.read(part, object).await?)
                }
                None if !is_loaded || may_have_times(part, object) => {
                    let mut batch = self.read(part, object).await?;
                    keep_times(&mut times, &mut batch.leases);
                    batch
                        .changes
                        .retain(|change| change.revision() <= plan.through && change.key().starts_with(&self.prefix));
                    batch
                }
                Some(_) | None => continue,
            };
            if is_loaded {
                continue;
            }
            progress.through = part.content.through().min(plan.through);
            load(target, batch, &mut progress).await?;
            (self.report)(progress);
            note(path(part, object));
        }
        if let Some(survivors) = &survivors {
            load(target, survivors.keyless_leases(), &mut progress).await?;
        }
        Ok(progress)
    }

    /// Restores a point, or goes on where a restore was interrupted. Also returns the id of the cluster whose backups it has taken.
    ///
    /// # Errors
    /// If a person has to [choose a history](crate::history), no backup has the point, it needs another key, changes before
    /// the newest backup are missing, the interrupted restore was of another point, an object is damaged, or the keyspace cannot
    /// be loaded.
    pub async fn run(
        &self,
        point: Point,
        place: Option<RestorePosition>,
        target: &dyn Target,
        options: RestoreOptions<'_>,
    ) -> Result<(Restored, String), BackupError> {
        let ChosenBackups {
            mut manifests,
            newest,
            arrival,
        } = self.choose_whole(point, place.as_ref(), options).await?;
        let point = moves::resolve(self.storage, &manifests, point, arrival).await?;
        // The users of the revision may be later ones by now than those of the time that was asked for.
        let users_then = match (&place, point) {
            (Some(_), Point::Time(_)) => self.users(&plan_with_keys(&manifests, point, self.keys)?).await?,
            _ => None,
        };
        let point = match &place {
            None => point,
            Some(place) => {
                let asked = match point {
                    // The command of the interrupted one, once more.
                    Point::Latest => Revision(place.through),
                    Point::Revision(revision) => revision,
                    Point::Time(_) => plan_restore(&manifests, point)?.through,
                };
                // Not even an earlier one: the note may be behind what is loaded, and the users are loaded first.
                if asked != Revision(place.through) {
                    return Err(BackupError::NoBackup {
                        what: format!(
                            "revision {0} is partly loaded, and cannot become revision {asked}; begin anew with --revision {asked}",
                            place.through
                        ),
                    });
                }
                // Another full backup may have been made since then, even of the same revision.
                manifests.retain(|manifest| match manifest.content {
                    Content::Full { .. } => manifest.folder() == place.full,
                    Content::Changes { .. } => true,
                });
                if !manifests.iter().any(|manifest| manifest.folder() == place.full) {
                    return Err(BackupError::NoBackup {
                        what: format!(
                            "the interrupted restore began with {}, which is gone; begin again",
                            place.full
                        ),
                    });
                }
                Point::Revision(Revision(place.through))
            }
        };
        let plan = plan_with_keys(&manifests, point, self.keys)?;
        let last = place.map(|place| place.last).unwrap_or_default();
        let done = plan.objects().position(|(part, object)| path(part, object) == last);
        let note = |last: String| {
            (self.note)(&RestorePosition {
                full: plan.full.folder(),
                through: plan.through.0,
                last,
            });
        };
        let users = match users_then {
            None => self.users(&plan).await?,
            users => users,
        };
        let mut survivors = if options.skips_history {
            Some(self.survivors(&plan).await?)
        } else {
            None
        };
        let clients = load_users(target, users.as_ref()).await?;
        note(last);
        let progress = self.load_keys(&plan, done, survivors.as_mut(), target, &note).await?;
        let newest = newest.max(options.replaced).unwrap_or(plan.through);
        let now = options.now.or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok());
        let revision = revision_after(newest, now.unwrap_or_default());
        // Everything older counts as compacted, so that each watch and each cache notices that time has jumped.
        target.finish(revision, revision, &[]).await?;
        if let Some(survivors) = survivors {
            target.verify(survivors.checksum).await?;
        }
        let restored = Restored {
            through: plan.through,
            revision,
            progress,
            clients,
        };
        Ok((restored, plan.full.cluster.clone()))
    }
}

fn path(part: &Manifest, object: &ObjectRecord) -> String {
    format!("{}/{}", part.folder(), object.name)
}

/// Gives leases that had ended when their segment was written the times to live that they were loaded with before, and
/// notes the times of the others. A lease may have ended after the revision that is restored, and has its keys then.
fn keep_times(times: &mut BTreeMap<LeaseId, i64>, leases: &mut [LeaseRow]) {
    for row in leases {
        if row.ttl > ENDED_TTL {
            times.insert(row.lease, row.ttl);
        } else if let Some(ttl) = times.get(&row.lease) {
            row.ttl = *ttl;
        }
    }
}

/// Whether an object may have leases that had not ended. A backup has all of those before its first key.
fn may_have_times(part: &Manifest, object: &ObjectRecord) -> bool {
    let mut before = part.objects.iter().take_while(|other| other.name != object.name);
    before.all(|other| other.changes == 0)
}
