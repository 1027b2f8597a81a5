//! What the records of a cluster's backup location mean for it and its layouts: nothing begins empty while its keys may be elsewhere.

use althing_admin::homes::{HomeReport, NameStanding, OtherHome};
use althing_crds::names::{ANNOTATION_RESTORE_INTO, DEFAULT_KEYSPACE};
use althing_crds::{ClusterBackup, LocationStatus, OtherHomeStatus, RaftCluster};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::time;
use crate::Reason;
use crate::layout::Obstacle;
use crate::model::Held;

/// Names of keyspaces in one message.
const NAMES_MAX: usize = 5;

/// The cluster's `spec.backup`, if that records homes.
#[must_use]
pub fn location(cluster: &RaftCluster) -> Option<&ClusterBackup> {
    cluster.spec.backup.as_ref().filter(|backup| backup.records_homes())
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
    let stuck = ![Reason::LocationPending, Reason::Restoring].contains(&reason);
    Obstacle { reason, message, stuck }
}

fn promote_command(cluster: &RaftCluster) -> String {
    let [name, namespace] =
        [&cluster.metadata.name, &cluster.metadata.namespace].map(|part| part.clone().unwrap_or_default());
    format!("`kubectl althing promote {name} -n {namespace}`")
}

/// What a location says of a keyspace, for an object that would fill it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameVerdict {
    standing: NameStanding,
    /// Why the keyspace cannot begin; `None` if its name is free.
    hindrance: Option<Obstacle>,
    /// Whether the object names this cluster, and so has not stayed in Git from an earlier one.
    has_consent: bool,
}

impl NameVerdict {
    /// `object` is a layout, a cluster, a restore or a migration.
    #[must_use]
    pub fn new(cluster: &RaftCluster, keyspace: &str, standing: NameStanding, object: &ObjectMeta) -> Self {
        let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        let named = object
            .annotations
            .as_ref()
            .and_then(|all| all.get(ANNOTATION_RESTORE_INTO));
        let consent = format!("{ANNOTATION_RESTORE_INTO}={}", id.map_or("", String::as_str));
        Self {
            hindrance: hindrance(&promote_command(cluster), &consent, keyspace, &standing),
            has_consent: id.is_some() && named == id,
            standing,
        }
    }

    /// Why no restore or import may begin. Its order may have stayed in Git, so it counts only where the location has no tenant for it.
    #[must_use]
    pub fn order_obstacle(&self) -> Option<Obstacle> {
        match self.standing {
            NameStanding::Unloadable(_) if self.has_consent => None,
            NameStanding::Unknown(_)
            | NameStanding::Reserved
            | NameStanding::Elsewhere(_)
            | NameStanding::Due(_)
            | NameStanding::Unloadable(_) => self.hindrance.clone(),
            NameStanding::Free
            | NameStanding::Here
            | NameStanding::Peer(_)
            | NameStanding::Conflict(_)
            | NameStanding::Unrecorded => None,
        }
    }

    /// `is_ordered`: a restore or an import is declared for it. `exists`: the keyspace is there, and closed.
    pub(crate) fn keyspace_start(&self, is_ordered: bool, exists: bool) -> KeyspaceStart {
        let Some(obstacle) = self.hindrance.clone() else {
            return KeyspaceStart::AsDeclared;
        };
        match self.standing {
            NameStanding::Unloadable(_) if is_ordered && self.has_consent => KeyspaceStart::AsDeclared,
            NameStanding::Unrecorded if is_ordered => KeyspaceStart::AsDeclared,
            NameStanding::Due(_) | NameStanding::Unloadable(_) => KeyspaceStart::Closed(obstacle),
            // A restore that a person has begun has closed it.
            NameStanding::Here | NameStanding::Peer(_) | NameStanding::Unrecorded if exists => {
                KeyspaceStart::AsDeclared
            }
            NameStanding::Free
            | NameStanding::Here
            | NameStanding::Reserved
            | NameStanding::Peer(_)
            | NameStanding::Elsewhere(_)
            | NameStanding::Conflict(_)
            | NameStanding::Unknown(_)
            | NameStanding::Unrecorded => KeyspaceStart::Refused(obstacle),
        }
    }
}

fn hindrance(promote: &str, consent: &str, keyspace: &str, standing: &NameStanding) -> Option<Obstacle> {
    let (reason, message) = match standing {
        NameStanding::Free => return None,
        NameStanding::Unknown(why) => (
            Reason::LocationPending,
            format!("keyspace {keyspace} may have backups, and the location of spec.backup has not answered: {why}"),
        ),
        NameStanding::Here => (
            Reason::LocationPending,
            format!("the location of spec.backup still has the last tenant named {keyspace}"),
        ),
        NameStanding::Reserved => (
            Reason::HomeElsewhere,
            format!(
                "other clusters own the location of spec.backup; if they are lost, run {promote}; otherwise name another folder"
            ),
        ),
        NameStanding::Elsewhere(home) | NameStanding::Conflict(home) => (
            Reason::HomeElsewhere,
            format!(
                "the home of keyspace {keyspace} is cluster {home}; if that is lost, {promote} loads it from its backups"
            ),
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
    /// Why it is not bootstrapped, is stopped, or needs a person.
    pub held: Option<Held>,
    /// Why `default` is closed, if it is.
    pub loading: Option<Held>,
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
pub fn plan(
    cluster: &RaftCluster,
    report: Option<&HomeReport>,
    default: &NameStanding,
    is_ordered: bool,
) -> LocationPlan {
    let promote = promote_command(cluster);
    let told = cluster.status.as_ref().and_then(|status| status.location.clone());
    let mut status = told.unwrap_or_default();
    if let Some(report) = report {
        status = LocationStatus {
            created_at: time(report.created_at).or_else(|| status.created_at.clone()),
            // A record that has gone opens nothing. After a time without a location, this may be another.
            superseded_by: status
                .created_at
                .and(status.superseded_by)
                .or_else(|| report.superseded_by.clone()),
            other_homes: report.other_homes.iter().map(other_home).collect(),
        };
    }
    let superseded = status.superseded_by.as_ref().map(|successor| {
        let message = format!(
            "cluster {successor} was promoted in place of this one, so its members are stopped. Their volumes have the writes that \
             were not saved: to read those, keep all clients away, and remove spec.backup. Otherwise delete this cluster"
        );
        obstacle(Reason::Superseded, message)
    });
    let is_loaded = matches!(default, NameStanding::Due(_) | NameStanding::Unloadable(_));
    let verdict = NameVerdict::new(cluster, DEFAULT_KEYSPACE, default.clone(), &cluster.metadata);
    let hindrance = if is_ordered {
        verdict.order_obstacle()
    } else {
        verdict.hindrance
    };
    let exists = cluster.status.as_ref().is_some_and(|status| status.bootstrapped);
    let (loading, unborn) = match hindrance {
        Some(_) if is_loaded => (hindrance, None),
        Some(_) | None => (None, hindrance.filter(|_| !exists)),
    };
    LocationPlan {
        status: Some(status),
        held: superseded
            .or(unborn)
            .or_else(|| conflict(&promote, report?))
            .map(Held::from),
        loading: loading.map(Held::from),
    }
}

/// The status of a cluster that has no location now. A superseded one is to stop at once if its file is applied again.
#[must_use]
pub fn without_location(cluster: &RaftCluster) -> Option<LocationStatus> {
    let superseded_by = cluster.status.as_ref()?.location.as_ref()?.superseded_by.clone();
    superseded_by.is_some().then(|| LocationStatus {
        superseded_by,
        ..LocationStatus::default()
    })
}
