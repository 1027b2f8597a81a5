//! Judges the backups of one declared tenant: what can be restored, and when a newer saved state is due.
//!
//! A tenant is to have backups if its cluster has a schedule, or if it had them in the cluster that it has left. Its layout's status is
//! the memory: what was saved stays restorable while a follower is silent or replaced, and while the operator restarts.

use std::time::Duration;

use althing_crds::names::ANNOTATION_NO_BACKUP_NEEDED;
use althing_crds::{CronSchedule, RaftBackupScheduleSpec, RestorableWindow, ShardLayout, TenantBackup};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::Reason;
use crate::layout::Obstacle;

/// From a new cluster's schedule to its follower's first report, with the start of its members.
const FOLLOWER_START_SECONDS: i64 = 600;

/// A `RaftBackupSchedule`, without its status.
#[derive(Clone, PartialEq, Debug)]
pub struct DeclaredSchedule {
    /// When it was created.
    pub created: Option<Time>,
    /// What it declares.
    pub spec: RaftBackupScheduleSpec,
}

/// What the backups of a cluster have saved of one tenant.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SavedTenant {
    /// What they report now. It may be less than they have reported before.
    pub restorable: Option<RestorableWindow>,
    /// Nothing is restorable before this time, if that is known.
    pub oldest: Option<Time>,
    /// Why it is not being saved.
    pub failure: Option<String>,
    /// How long the slowest of its recent full backups took.
    pub took: Duration,
    /// Whether a continuous backup reports that it saves it.
    pub is_followed: bool,
}

/// What was observed for one tenant.
#[derive(Clone, Copy, Debug)]
pub struct BackupsObserved<'a> {
    /// Of its present cluster.
    pub schedules: &'a [&'a DeclaredSchedule],
    /// `None` while no schedule of that cluster has looked.
    pub saved: Option<&'a SavedTenant>,
    /// Whether that cluster is stopped, so that no key changes.
    pub is_stopped: bool,
}

fn since_1970(time: &Time) -> Duration {
    Duration::from_secs(u64::try_from(time.0.as_second()).unwrap_or_default())
}

fn needs_backups(layout: &ShardLayout) -> bool {
    let mut annotations = layout.metadata.annotations.iter().flatten();
    !annotations.any(|(name, value)| name == ANNOTATION_NO_BACKUP_NEEDED && value == "true")
}

impl DeclaredSchedule {
    fn saves(&self, keyspace: &str) -> bool {
        !self.spec.paused && self.spec.only_keyspace().is_none_or(|only| only == keyspace)
    }

    /// When it will have saved a state that is newer than this one. A follower confirms that of an idle tenant too.
    fn due_after(&self, saved: Duration, took: Duration) -> Duration {
        let spec = &self.spec;
        if spec.continuous {
            return saved;
        }
        let cron = spec.cron.as_ref();
        let next = cron.and_then(|cron| {
            CronSchedule::parse(cron, spec.time_zone.as_deref())
                .ok()?
                .next_after(saved)
        });
        next.unwrap_or(saved + Duration::from_secs(spec.every_seconds.unsigned_abs().into())) + took
    }
}

/// The window of one cluster's backups, of which `told` was reported before.
fn widened(saved: &SavedTenant, told: Option<&RestorableWindow>) -> Option<RestorableWindow> {
    let windows = || saved.restorable.iter().chain(told);
    let until = windows().map(|window| window.until.clone()).max()?;
    let from = windows().filter_map(|window| window.from.clone()).min();
    Some(RestorableWindow {
        from: from.max(saved.oldest.clone()).min(Some(until.clone())),
        until,
    })
}

/// `status.backup` of a layout that has a tenant. `told` is the last one of the same tenant.
#[must_use]
pub fn status(
    layout: &ShardLayout,
    told: Option<&TenantBackup>,
    observed: BackupsObserved<'_>,
) -> Option<TenantBackup> {
    let (cluster, BackupsObserved { schedules, .. }) = (layout.cluster_name(), observed);
    let former = told.filter(|told| told.cluster.as_ref().is_some_and(|saver| saver != cluster));
    if schedules.is_empty() && (former.is_none() || !needs_backups(layout)) {
        return None;
    }
    if told.is_some() && observed.saved.is_none() && !schedules.is_empty() && !observed.is_stopped {
        return told.cloned();
    }
    let saved = observed
        .saved
        .filter(|_| !schedules.is_empty())
        .cloned()
        .unwrap_or_default();
    let (restorable, saver) = match former {
        Some(former) if saved.restorable.is_none() => (former.restorable.clone(), former.cluster.clone()),
        Some(_) | None => {
            let own = told.filter(|_| former.is_none());
            let window = widened(&saved, own.and_then(|told| told.restorable.as_ref()));
            let saver = window.is_some().then(|| cluster.to_owned());
            (window, saver)
        }
    };
    let first_schedule = schedules.iter().filter_map(|schedule| schedule.created.as_ref()).min();
    let unsaved_since = first_schedule.max(layout.metadata.creation_timestamp.as_ref());
    let last = restorable.as_ref().map(|window| &window.until).or(unsaved_since);
    let last = last.map_or(Duration::ZERO, since_1970);
    let saving = schedules
        .iter()
        .filter(|schedule| schedule.saves(&layout.spec.keyspace));
    let due = saving.map(|schedule| schedule.due_after(last, saved.took)).min();
    let unsaved = || {
        format!(
            "no schedule of RaftCluster {cluster} saves it, or that is paused; set spec.backup of the cluster, or annotate this layout with {ANNOTATION_NO_BACKUP_NEEDED}=true"
        )
    };
    let due_at = Timestamp::from_second(due.unwrap_or(last).as_secs().cast_signed())
        .ok()
        .map(Time);
    Some(TenantBackup {
        restorable,
        failure: if due.is_some() {
            saved.failure
        } else {
            needs_backups(layout).then(unsaved)
        },
        cluster: saver,
        due_at: due_at.filter(|_| needs_backups(layout) && !observed.is_stopped),
    })
}

/// Holds the move of a tenant that has backups, while none of the target's schedules would save it.
#[must_use]
pub fn move_obstacle<'a>(
    layout: &ShardLayout,
    target: &str,
    mut schedules: impl Iterator<Item = &'a DeclaredSchedule>,
) -> Option<Obstacle> {
    layout.status.as_ref()?.backup.as_ref()?.restorable.as_ref()?;
    let (name, keyspace) = (layout.metadata.name.as_deref()?, &layout.spec.keyspace);
    (needs_backups(layout) && !schedules.any(|schedule| schedule.saves(keyspace))).then(|| Obstacle {
        reason: Reason::NoBackup,
        message: format!(
            "keyspace {keyspace} has backups, and nothing would save it in {target}; set spec.backup of RaftCluster {target}, or annotate ShardLayout {name} with {ANNOTATION_NO_BACKUP_NEEDED}=true"
        ),
        stuck: true,
    })
}

/// Holds a move into a new cluster until its continuous backup works, which would otherwise leave a gap after the switch. One that
/// takes longer than ten minutes is down, and holds up no move.
#[must_use]
pub fn follower_obstacle<'a>(
    target: &str,
    mut schedules: impl Iterator<Item = &'a DeclaredSchedule>,
    mut saved: impl Iterator<Item = &'a SavedTenant>,
    now: Timestamp,
) -> Option<Obstacle> {
    let is_starting = |schedule: &DeclaredSchedule| {
        let age = schedule
            .created
            .as_ref()
            .map(|created| now.as_second() - created.0.as_second());
        let follows_all = schedule.spec.continuous && !schedule.spec.paused && schedule.spec.only_keyspace().is_none();
        follows_all && age.is_some_and(|age| age < FOLLOWER_START_SECONDS)
    };
    (schedules.any(is_starting) && !saved.any(|tenant| tenant.is_followed)).then(|| Obstacle {
        reason: Reason::NoBackup,
        message: format!("the continuous backup of {target} is starting"),
        stuck: false,
    })
}

/// Whether `told` lags behind `new` only in its times, and by less than so many seconds.
#[must_use]
pub fn is_recent(told: &TenantBackup, new: &TenantBackup, seconds: usize) -> bool {
    let is_near = |told: Option<&Time>, new: Option<&Time>| match told.zip(new) {
        Some((told, new)) => usize::try_from(new.0.as_second() - told.0.as_second()).is_ok_and(|lag| lag < seconds),
        None => told == new,
    };
    let [told_from, new_from] = [told, new].map(|one| one.restorable.as_ref().and_then(|window| window.from.as_ref()));
    let [told_until, new_until] = [told, new].map(|one| one.restorable.as_ref().map(|window| &window.until));
    (&told.failure, &told.cluster, told_from) == (&new.failure, &new.cluster, new_from)
        && is_near(told_until, new_until)
        && is_near(told.due_at.as_ref(), new.due_at.as_ref())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    const DAY: i64 = 86_400;

    fn at(second: i64) -> Time {
        Time(Timestamp::from_second(second).unwrap())
    }

    /// Declared at second 100.
    fn layout(cluster: &str) -> ShardLayout {
        let metadata = json!({"name": "blue", "creationTimestamp": at(100)});
        from_value(json!({"metadata": metadata, "spec": {"clusterRef": {"name": cluster}, "keyspace": "blue"}}))
            .unwrap()
    }

    fn without_need(mut layout: ShardLayout) -> ShardLayout {
        layout.metadata.annotations = Some([(ANNOTATION_NO_BACKUP_NEEDED.to_owned(), "true".to_owned())].into());
        layout
    }

    fn schedule(mut spec: Value) -> DeclaredSchedule {
        (spec["clusterRef"], spec["storage"]) = (json!({"name": "any"}), json!({}));
        DeclaredSchedule {
            created: Some(at(50)),
            spec: from_value(spec).unwrap(),
        }
    }

    fn saved(from: i64, until: i64) -> SavedTenant {
        SavedTenant {
            restorable: from_value(json!({"from": at(from), "until": at(until)})).unwrap(),
            took: Duration::from_secs(7),
            ..SavedTenant::default()
        }
    }

    fn judge(
        layout: &ShardLayout,
        told: Option<&TenantBackup>,
        specs: &[Value],
        saved: &SavedTenant,
    ) -> Option<TenantBackup> {
        let schedules = Vec::from_iter(specs.iter().cloned().map(schedule));
        let observed = BackupsObserved {
            schedules: &Vec::from_iter(&schedules),
            saved: Some(saved),
            is_stopped: false,
        };
        status(layout, told, observed)
    }

    #[test]
    fn the_most_frequent_schedule_that_saves_a_tenant_says_when_it_is_due() {
        let (follows, daily) = (json!({"continuous": true}), json!({}));
        let (once, never) = (saved(200, 600), SavedTenant::default());
        for (specs, saved, due, fails) in [
            (vec![daily.clone()], &once, 600 + DAY + 7, false),
            (vec![json!({"cron": "30 2 * * *"})], &once, 9_000 + 7, false),
            (vec![daily.clone(), follows.clone()], &once, 600, false),
            (vec![follows], &never, 100, false),
            (vec![daily], &never, 100 + DAY, false),
            (vec![json!({"keyspace": "default"})], &never, 100, true),
            (vec![json!({"paused": true})], &once, 600, true),
        ] {
            let judged = judge(&layout("orders"), None, &specs, saved).unwrap();
            assert_eq!(
                (judged.due_at, judged.failure.is_some()),
                (Some(at(due)), fails),
                "{specs:?}"
            );
            let exempt = judge(&without_need(layout("orders")), None, &specs, saved).unwrap();
            assert_eq!((exempt.due_at, exempt.failure), (None, None));
        }
    }

    #[test]
    fn only_retention_shrinks_the_window() {
        let (layout, specs) = (layout("orders"), [json!({"continuous": true})]);
        let told = judge(&layout, None, &specs, &saved(200, 600));
        assert_eq!(judge(&layout, told.as_ref(), &specs, &saved(300, 300)), told);
        let pruned = SavedTenant {
            oldest: Some(at(300)),
            ..saved(300, 300)
        };
        let judged = judge(&layout, told.as_ref(), &specs, &pruned).unwrap();
        assert_eq!(judged.restorable, saved(300, 600).restorable);
    }

    #[test]
    fn a_tenant_that_has_moved_is_due_until_its_new_cluster_saves_it() {
        let (specs, nothing) = ([json!({"continuous": true})], SavedTenant::default());
        let told = judge(&layout("orders"), None, &specs, &saved(200, 600));
        assert_eq!(
            judge(&layout("orders"), told.as_ref(), &[], &nothing),
            None,
            "a person has ended the backups"
        );

        let moved = judge(&layout("next"), told.as_ref(), &[], &nothing).unwrap();
        assert_eq!(
            (&moved.due_at, moved.cluster.as_deref()),
            (&Some(at(600)), Some("orders"))
        );
        assert!(
            moved
                .failure
                .as_ref()
                .is_some_and(|why| why.contains("RaftCluster next"))
        );
        assert_eq!(
            judge(&layout("next"), Some(&moved), &[], &nothing).as_ref(),
            Some(&moved)
        );
        assert_eq!(judge(&without_need(layout("next")), Some(&moved), &[], &nothing), None);

        let again = judge(&layout("next"), Some(&moved), &specs, &saved(900, 950)).unwrap();
        assert_eq!((again.restorable, again.failure), (saved(900, 950).restorable, None));
    }

    #[test]
    fn a_move_waits_for_the_continuous_backup_of_a_new_cluster_and_not_for_one_that_is_down() {
        let waits = |spec, is_followed, age: i64| {
            let declared = schedule(spec);
            let now = at(declared.created.as_ref().unwrap().0.as_second() + age).0;
            let saved = SavedTenant {
                is_followed,
                ..SavedTenant::default()
            };
            follower_obstacle("next", [&declared].into_iter(), [&saved].into_iter(), now).is_some()
        };
        let continuous = || json!({"continuous": true});
        assert!(waits(continuous(), false, 30));
        assert!(!waits(continuous(), true, 30) && !waits(continuous(), false, 600) && !waits(json!({}), false, 30));
    }

    #[test]
    fn a_move_waits_while_it_would_end_a_tenants_backups() {
        let mut backed_up = layout("orders");
        let backup = judge(&backed_up, None, &[json!({})], &saved(200, 600));
        backed_up.status.get_or_insert_default().backup = backup;
        let is_held = |layout: &ShardLayout, spec: Option<Value>| {
            move_obstacle(layout, "next", spec.map(schedule).iter()).is_some()
        };
        for (spec, expected) in [
            (None, true),
            (Some(json!({"keyspace": "green"})), true),
            (Some(json!({"paused": true})), true),
            (Some(json!({"keyspace": "blue"})), false),
            (Some(json!({})), false),
        ] {
            assert_eq!(is_held(&backed_up, spec.clone()), expected, "{spec:?}");
        }
        assert!(!is_held(&layout("orders"), None) && !is_held(&without_need(backed_up), None));
    }

    #[test]
    fn nothing_is_due_while_the_cluster_is_stopped() {
        let (layout, spec) = (layout("orders"), json!({"continuous": true}));
        let told = judge(&layout, None, std::slice::from_ref(&spec), &saved(200, 600)).unwrap();
        let observed = BackupsObserved {
            schedules: &[&schedule(spec)],
            saved: None,
            is_stopped: true,
        };
        let stopped = status(&layout, Some(&told), observed).unwrap();
        assert_eq!((stopped.due_at, stopped.restorable), (None, told.restorable));
    }

    #[test]
    fn a_status_stays_while_only_its_times_lag_a_little() {
        let until = |until| {
            judge(
                &layout("orders"),
                None,
                &[json!({"continuous": true})],
                &saved(200, until),
            )
            .unwrap()
        };
        assert!(is_recent(&until(600), &until(609), 10));
        assert!(!is_recent(&until(600), &until(610), 10));
        let failing = TenantBackup {
            failure: Some("no leader".to_owned()),
            ..until(600)
        };
        assert!(!is_recent(&until(600), &failing, 10));
    }
}
