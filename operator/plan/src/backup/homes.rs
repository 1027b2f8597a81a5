//! What the records of a cluster's backup location mean for it and its layouts: nothing begins empty while its keys may be elsewhere.

use std::collections::BTreeSet;

use althing_admin::homes::{HomeReport, NameStanding, OtherHome, PromotionOrder, StandbyProgress};
use althing_crds::names::{ANNOTATION_RESTORE_INTO, DEFAULT_KEYSPACE, LABEL_POOL};
use althing_crds::{ClusterBackup, LocationStatus, OtherHomeStatus, Promotion, RaftCluster};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::time;
use crate::Reason;
use crate::layout::Obstacle;
use crate::model::Held;

/// Names of keyspaces in one message.
const NAMES_MAX: usize = 5;
/// A healthy standby stays below this, so its status does not change.
const LAG_STEP_SECONDS: u64 = 30;

/// The cluster's `spec.backup`, if that records homes.
#[must_use]
pub fn location(cluster: &RaftCluster) -> Option<&ClusterBackup> {
    cluster.spec.backup.as_ref().filter(|backup| backup.records_homes())
}

/// What the agent of the cluster with this id is told of its `spec.backup.promotion`. A forced one counts only at its target.
#[must_use]
pub fn order(promotion: &Promotion, id: &str) -> Option<PromotionOrder> {
    (promotion.to == id || !promotion.force).then(|| PromotionOrder {
        from: promotion.from.iter().cloned().collect(),
        to: promotion.to.clone(),
        keyspaces: promotion.keyspaces.iter().flatten().cloned().collect(),
        force: promotion.force,
        id: promotion.id.clone(),
    })
}

fn promotion(order: &PromotionOrder) -> Promotion {
    Promotion {
        from: order.from.iter().cloned().collect(),
        to: order.to.clone(),
        keyspaces: (!order.keyspaces.is_empty()).then(|| order.keyspaces.iter().cloned().collect()),
        force: order.force,
        id: order.id.clone(),
    }
}

/// `status.standbyLagSeconds` at a time in seconds since 1970.
#[must_use]
pub fn lag_seconds(standby: &StandbyProgress, now: u64) -> Option<u64> {
    let steps = now.saturating_sub(standby.current_at?).div_ceil(LAG_STEP_SECONDS);
    Some(steps.next_power_of_two() * LAG_STEP_SECONDS)
}

/// How a keyspace that does not serve goes on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum KeyspaceStart {
    /// Empty, or by the restore or import that is ordered for it.
    AsDeclared,
    /// It is created closed, and no order of a restore counts.
    Closed(Obstacle),
    /// Nothing is done for it.
    Refused(Obstacle),
}

fn obstacle(reason: Reason, message: String) -> Obstacle {
    let stuck = ![Reason::LocationPending, Reason::Restoring, Reason::HandingOver].contains(&reason);
    Obstacle { reason, message, stuck }
}

fn promote_command(cluster: &RaftCluster, flags: &str) -> String {
    let meta = &cluster.metadata;
    let pool = meta.labels.as_ref().and_then(|labels| labels.get(LABEL_POOL));
    let [name, namespace] =
        [pool.or(meta.name.as_ref()), meta.namespace.as_ref()].map(|part| part.map_or("", String::as_str));
    format!("`kubectl althing promote {name} -n {namespace}{flags}`")
}

/// What an agent has said of one name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameReport {
    /// Whose it is.
    pub standing: NameStanding,
    /// How far its standby is, if it has one.
    pub standby: Option<StandbyProgress>,
}

/// What a location says of a keyspace, for an object that would fill it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameVerdict {
    keyspace: String,
    standing: NameStanding,
    /// Why the keyspace cannot begin; `None` if its name is free.
    hindrance: Option<Obstacle>,
    /// Whether the object names this cluster, and so has not stayed in Git from an earlier one.
    has_consent: bool,
}

impl NameVerdict {
    /// `object` is a layout, a cluster, a restore or a migration.
    #[must_use]
    pub fn new(
        cluster: &RaftCluster,
        keyspace: &str,
        NameReport { standing, standby }: NameReport,
        object: &ObjectMeta,
    ) -> Self {
        let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        let named = object
            .annotations
            .as_ref()
            .and_then(|all| all.get(ANNOTATION_RESTORE_INTO));
        let consent = format!("{ANNOTATION_RESTORE_INTO}={}", id.map_or("", String::as_str));
        let promote = promote_command(cluster, "");
        let hindrance = if let NameStanding::Elsewhere(home) = &standing {
            Some(standby_obstacle(cluster, keyspace, home, &standby.unwrap_or_default()))
        } else {
            hindrance(&promote, &consent, keyspace, &standing)
        };
        Self {
            hindrance,
            has_consent: id.is_some() && named == id,
            keyspace: keyspace.to_owned(),
            standing,
        }
    }

    /// Whether its tenant's home is at another site.
    pub(crate) fn is_standby(&self) -> bool {
        matches!(self.standing, NameStanding::Elsewhere(_))
    }

    /// Whether no cluster has a tenant of this name.
    pub(crate) fn is_free(&self) -> bool {
        self.standing == NameStanding::Free
    }

    /// Why no restore or import may begin. Its order may have stayed in Git, so it counts only where the location has no tenant for it.
    #[must_use]
    pub fn order_obstacle(&self) -> Option<Obstacle> {
        match self.standing {
            NameStanding::Unloadable(_) if self.has_consent => None,
            NameStanding::Unknown(_)
            | NameStanding::Reserved
            | NameStanding::Elsewhere(_)
            | NameStanding::Leaving(_)
            | NameStanding::Due(_)
            | NameStanding::Unloadable(_) => self.hindrance.clone(),
            NameStanding::Free
            | NameStanding::Here
            | NameStanding::Awaited
            | NameStanding::Peer(_)
            | NameStanding::Conflict(_)
            | NameStanding::Unrecorded => None,
        }
    }

    /// As [`Self::order_obstacle`], for keys that are in no backup. The location has their name first, so that it never begins empty.
    #[must_use]
    pub fn import_obstacle(&self, keyspace: &str) -> Option<Obstacle> {
        let is_unrecorded = self.standing == NameStanding::Free && keyspace != DEFAULT_KEYSPACE;
        self.order_obstacle()
            .or_else(|| is_unrecorded.then(|| unrecorded(keyspace)))
    }

    /// `is_ordered`: a restore or an import is declared for it. `exists`: the keyspace is there, and closed.
    pub(crate) fn keyspace_start(&self, is_ordered: bool, exists: bool) -> KeyspaceStart {
        let Some(obstacle) = self.hindrance.clone() else {
            return KeyspaceStart::AsDeclared;
        };
        match self.standing {
            NameStanding::Unloadable(_) if is_ordered && self.has_consent => KeyspaceStart::AsDeclared,
            NameStanding::Unrecorded if is_ordered => KeyspaceStart::AsDeclared,
            NameStanding::Due(_) | NameStanding::Unloadable(_) | NameStanding::Elsewhere(_) => {
                KeyspaceStart::Closed(obstacle)
            }
            // It has closed since the agent's last reading, or opened just before.
            NameStanding::Here if exists => KeyspaceStart::Refused(handing_over(&self.keyspace, "between two sites")),
            // A restore that a person has begun has closed it.
            NameStanding::Awaited | NameStanding::Unrecorded if exists => KeyspaceStart::AsDeclared,
            NameStanding::Free
            | NameStanding::Here
            | NameStanding::Reserved
            | NameStanding::Peer(_)
            | NameStanding::Awaited
            | NameStanding::Leaving(_)
            | NameStanding::Conflict(_)
            | NameStanding::Unknown(_)
            | NameStanding::Unrecorded => KeyspaceStart::Refused(obstacle),
        }
    }
}

pub(crate) fn unrecorded(keyspace: &str) -> Obstacle {
    let message = format!("the location of spec.backup has not recorded keyspace {keyspace} yet");
    obstacle(Reason::LocationPending, message)
}

pub(crate) fn handing_over(keyspace: &str, way: &str) -> Obstacle {
    let message = format!(
        "keyspace {keyspace} is closed while it passes {way}. That needs the bucket of spec.backup, and so does `kubectl althing \
         promote --cancel`, which undoes a planned one"
    );
    obstacle(Reason::HandingOver, message)
}

/// What the owner of a tenant's former home is told after a forced promotion.
#[must_use]
pub fn forced_note(cluster: &RaftCluster, keyspace: &str) -> String {
    let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    format!(
        "keyspace {keyspace} was taken from here by force, and its home may lack the last writes; the backups with the history {} have them, unless this layout becomes Degraded",
        id.unwrap_or_default()
    )
}

/// What the owner of a home is told when another site has ordered a planned promotion.
#[must_use]
pub fn request_note(cluster: &RaftCluster, request: &Promotion) -> String {
    let named = request.keyspaces.as_ref();
    let tenants = named.map_or_else(
        || "all tenants".to_owned(),
        |named| named[..named.len().min(NAMES_MAX)].join(", "),
    );
    let consent = promote_command(cluster, " --consent");
    format!(
        "cluster {} asks for {tenants}, as status.location.request shows; {consent} hands them over",
        request.to
    )
}

fn standby_obstacle(cluster: &RaftCluster, keyspace: &str, home: &str, standby: &StandbyProgress) -> Obstacle {
    let promote = promote_command(cluster, &format!(" --keyspace {keyspace} --planned"));
    let state = match (&standby.failure, standby.is_ordered, standby.current_at) {
        (Some(failure), ..) => format!("its standby here fails: {failure}"),
        (None, true, Some(_)) => {
            "its standby here serves once that cluster has saved and closed it. That begins with `kubectl althing promote --consent` \
             there, and its RaftCluster tells of a failure"
                .to_owned()
        }
        (None, true, None) => "its standby here is being loaded for a planned promotion".to_owned(),
        (None, false, Some(_)) => format!("its standby here serves after {promote}, or --force"),
        (None, false, None) => format!("its standby here is not loaded yet, and serves after {promote}, or --force"),
    };
    let location = cluster.status.iter().flat_map(|status| &status.location);
    let mut others = location.flat_map(|location| &location.other_homes);
    let name = others
        .find(|other| other.cluster_id == home)
        .and_then(|other| other.name.as_ref());
    let name = name.map(|name| format!(" ({name})")).unwrap_or_default();
    let mut message = format!("the home of keyspace {keyspace} is cluster {home}{name}; {state}");
    if standby.was_forced && standby.failure.is_none() {
        message = format!("{message}. Note that {}", forced_note(cluster, keyspace));
    }
    Obstacle {
        reason: Reason::HomeElsewhere,
        message,
        stuck: standby.failure.is_some(),
    }
}

fn hindrance(promote: &str, consent: &str, keyspace: &str, standing: &NameStanding) -> Option<Obstacle> {
    let (reason, message) = match standing {
        NameStanding::Free => return None,
        NameStanding::Unknown(why) => (
            Reason::LocationPending,
            format!("keyspace {keyspace} may have backups, and the location of spec.backup has not answered: {why}"),
        ),
        NameStanding::Here | NameStanding::Awaited => (
            Reason::LocationPending,
            format!("the location of spec.backup does not have the last change of keyspace {keyspace} yet"),
        ),
        NameStanding::Leaving(to) => return Some(handing_over(keyspace, &format!("to cluster {to}"))),
        NameStanding::Reserved => (
            Reason::HomeElsewhere,
            format!(
                "only another namespace may create keyspace {keyspace} in the location of spec.backup. Declare it there, or name another folder. If that namespace is lost, run {promote}"
            ),
        ),
        NameStanding::Elsewhere(home) | NameStanding::Conflict(home) => (
            Reason::HomeElsewhere,
            format!("the home of keyspace {keyspace} is cluster {home}; if that is lost, run {promote}"),
        ),
        NameStanding::Peer(home) => (
            Reason::HomeElsewhere,
            format!(
                "the home of keyspace {keyspace} is RaftCluster {home}; declare it there, or choose another spec.keyspace"
            ),
        ),
        NameStanding::Unrecorded => (
            Reason::HomeElsewhere,
            format!(
                "the location of spec.backup has backups named {keyspace}, and no record of their home; load them by spec.restoreFrom, \
                 or delete them by `althing backup --delete-tenant`"
            ),
        ),
        NameStanding::Due(None) => (
            Reason::Restoring,
            format!("clients are refused until keyspace {keyspace} is loaded from its backups"),
        ),
        NameStanding::Due(Some(failure)) => (
            Reason::RestoreFailed,
            format!("keyspace {keyspace} is not loaded yet, and that is tried again: {failure}"),
        ),
        NameStanding::Unloadable(why) if keyspace == DEFAULT_KEYSPACE => (
            Reason::RestoreFailed,
            format!(
                "keyspace {keyspace} is not loaded: {why}. To load a backup all the same, name it in the cluster's spec.restoreFrom, with \
                 savedKeyspace, and annotate the cluster with {consent}"
            ),
        ),
        NameStanding::Unloadable(why) => (
            Reason::RestoreFailed,
            format!(
                "keyspace {keyspace} is not loaded: {why}. To load a backup all the same, name it in the layout's spec.restoreFrom or in a \
                 RaftRestore, and annotate that object with {consent}. For an empty keyspace, delete the layout \
                 with deletionPolicy Delete and deletionGraceSeconds 0, and apply it again"
            ),
        ),
    };
    Some(obstacle(reason, message))
}

/// What a cluster's location means for it.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LocationPlan {
    /// `None` if it has no location.
    pub status: Option<LocationStatus>,
    /// Why it is not bootstrapped, or needs a person.
    pub held: Option<Held>,
    /// Why `default` is closed, if it is.
    pub loading: Option<Held>,
    /// What to tell instead if nothing is wrong with that, because its home is at another site.
    pub standby: Option<String>,
    /// The keyspaces that are standbys, and so have no clients.
    pub standbys: BTreeSet<String>,
}

fn other_home(home: &OtherHome) -> OtherHomeStatus {
    OtherHomeStatus {
        cluster_id: home.cluster.clone(),
        name: home.name.clone(),
        keyspaces: i32::try_from(home.keyspaces).unwrap_or(i32::MAX),
        saved_until: time(home.saved_until),
    }
}

fn conflict(promote: &str, report: &HomeReport) -> Option<Obstacle> {
    let twins = report.names.iter();
    let twins = twins.filter(|(_, standing)| matches!(standing, NameStanding::Conflict(_)));
    let names = Vec::from_iter(twins.map(|(name, _)| name.as_str()).take(NAMES_MAX));
    let message = format!(
        "the location of spec.backup has another home for keyspaces that this cluster serves, such as {}. If this is a copy, name \
         another folder. If the other cluster is lost and these keys are the right ones, run {promote}",
        names.join(", ")
    );
    (!names.is_empty()).then(|| obstacle(Reason::SharedLocation, message))
}

/// For a cluster that has a location. `report` is its agent's last one, and `default` what is known of that keyspace now.
/// `is_ordered`: a person has ordered a restore of it.
#[must_use]
pub fn plan(cluster: &RaftCluster, report: Option<&HomeReport>, default: NameReport, is_ordered: bool) -> LocationPlan {
    let promote = promote_command(cluster, "");
    let told = cluster.status.as_ref().and_then(|status| status.location.clone());
    let mut status = told.unwrap_or_default();
    if let Some(report) = report {
        status = LocationStatus {
            created_at: time(report.created_at).or(status.created_at),
            is_promoting: report.is_promoting,
            request: report.request.as_ref().map(promotion),
            other_homes: report.other_homes.iter().map(other_home).collect(),
        };
    }
    let verdict = NameVerdict::new(cluster, DEFAULT_KEYSPACE, default, &cluster.metadata);
    let hindrance = if is_ordered {
        verdict.order_obstacle()
    } else {
        verdict.hindrance
    };
    let exists = cluster.status.as_ref().is_some_and(|status| status.bootstrapped);
    let mut plan = LocationPlan {
        status: Some(status),
        standbys: report
            .iter()
            .flat_map(|report| report.standbys.keys())
            .cloned()
            .collect(),
        ..LocationPlan::default()
    };
    match (verdict.standing, hindrance) {
        (NameStanding::Reserved, Some(_)) => {
            plan.standby = Some(format!(
                "another namespace owns the location of spec.backup, so this cluster is its standby until {promote}; for a cluster of \
                 its own, name another folder"
            ));
        }
        (NameStanding::Elsewhere(_), Some(standby)) if !standby.stuck => plan.standby = Some(standby.message),
        (
            NameStanding::Elsewhere(_) | NameStanding::Leaving(_) | NameStanding::Due(_) | NameStanding::Unloadable(_),
            closed,
        ) => {
            plan.loading = closed.map(Held::from);
        }
        (_, unborn) => plan.held = unborn.filter(|_| !exists).map(Held::from),
    }
    let unclosed = |report: &HomeReport| {
        let message = format!("a promotion waits, because {}", report.handover_failure.as_ref()?);
        Some(Held {
            reason: Reason::HandingOver,
            message,
            passes: false,
        })
    };
    let trouble = report.and_then(|report| conflict(&promote, report).map(Held::from).or_else(|| unclosed(report)));
    plan.held = plan.held.or(trouble);
    plan
}
