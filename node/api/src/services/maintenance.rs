//! `etcdserverpb.Maintenance`: status, alarms, defragmentation and leadership of one member, and snapshots of the keyspace.

use super::snapshot;
use super::stream::{Answers, closed, until};
use crate::auth::access::Gate;
use crate::auth::audit::calls;
use crate::errors::{status_of, unsupported};
use crate::keyspace::{Alarm, Consistency, HashQuery, HistoryHash, Keyspace};
use crate::limits::admission::PlatformRequest;
use crate::pb::etcdserverpb as pb;
use crate::pb::metadata::{KEYSPACE_ID, MOVED_IN, TENANT};
use crate::render;
use althing_auth::Request as Asked;
use althing_kv::ops::Revision;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status};

/// The cluster's version as answers about downgrades have it: without the patch.
const CLUSTER_VERSION: &str = "3.7";

/// How long a request to disarm `NOSPACE` waits for its end: the scheduler looks every second, and etcdctl waits for five.
const DISARM_TIMEOUT: Duration = Duration::from_secs(3);
const DISARM_INTERVAL: Duration = Duration::from_millis(20);

/// etcd's hash of no keys. JSON would omit a 0.
const EMPTY_HASH: u32 = 1_084_519_789;

fn hash_field(hash: HistoryHash) -> u32 {
    if hash.sum == 0 { EMPTY_HASH } else { hash.short() }
}

/// Lets the next put succeed, if the client has made room.
async fn await_room(keyspace: &dyn Keyspace) {
    let cleared = async {
        while keyspace.alarms().contains(&Alarm::NoSpace) {
            tokio::time::sleep(DISARM_INTERVAL).await;
        }
    };
    // The response lists an alarm that remains.
    let _ = tokio::time::timeout(DISARM_TIMEOUT, cleared).await;
}

/// Whether a text is a version that etcd understands: `3.6` or `3.6.0`.
fn is_version(text: &str) -> bool {
    let numbers: Vec<_> = text.split('.').map(str::parse::<u32>).collect();
    (2..=3).contains(&numbers.len()) && numbers.iter().all(Result::is_ok)
}

/// Why there is no downgrade to a version, in etcd's words.
fn no_downgrade(version: &str) -> Status {
    // Althing's data format does not follow etcd's versions, and there is none to go back to.
    Status::invalid_argument(if is_version(version) {
        "etcdserver: invalid downgrade target version"
    } else {
        "etcdserver: wrong downgrade target version format"
    })
}

/// The Maintenance service of one keyspace's client port.
pub(crate) struct MaintenanceService {
    gate: Gate,
}

impl MaintenanceService {
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate }
    }
}

/// Refuses a client that may not do this. Only calls need it that ask nothing else of the keyspace. As the rest of
/// maintenance, it does not need the other members.
async fn check(keyspace: &dyn Keyspace, asked: Asked<'_>) -> Result<(), Status> {
    let checked = keyspace.check(asked, Consistency::Serializable).await;
    checked.map_err(|error| status_of(&error))
}

#[tonic::async_trait]
impl pb::maintenance_server::Maintenance for MaintenanceService {
    /// Lists this member's alarms. An alarm ends only with its cause, so after a request to clear it the answer lists
    /// it again if the cause remains.
    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        use pb::alarm_request::AlarmAction;
        let (keyspace, request) = self.gate.admit_to_alarms(request)?;
        let asked = if request.action == i32::from(AlarmAction::Get) {
            Asked::Enter
        } else {
            Asked::Administer
        };
        check(&*keyspace, asked).await?;
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Deactivate) if request.alarm() == pb::AlarmType::Nospace => await_room(&*keyspace).await,
            Ok(AlarmAction::Get | AlarmAction::Deactivate) => {}
            Ok(AlarmAction::Activate) | Err(_) => {
                return Err(unsupported(
                    "Alarm ACTIVATE",
                    "members raise and clear their alarms themselves",
                ));
            }
        }
        let header = keyspace.header();
        let alarms = keyspace
            .alarms()
            .into_iter()
            .map(|alarm| render::alarm(header.member_id, alarm))
            .filter(|alarm| request.member_id == 0 || alarm.member_id == request.member_id)
            .filter(|alarm| request.alarm == i32::from(pb::AlarmType::None) || alarm.alarm == request.alarm)
            .collect();
        Ok(Response::new(pb::AlarmResponse {
            header: Some(render::header(header)),
            alarms,
        }))
    }

    async fn status(&self, request: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let (keyspace, _) = self.gate.admit(request)?;
        let (header, status) = keyspace.status().await.map_err(|error| status_of(&error))?;
        let mut response = Response::new(render::status(header, status));
        // Backups need it. Not with ranges, because each of those would pay for it.
        if let Some(id) = keyspace.id() {
            let id = AsciiMetadataValue::from(id);
            response.metadata_mut().insert(KEYSPACE_ID, id);
        }
        if let Some(uid) = keyspace.tenant_uid().and_then(|uid| uid.parse().ok()) {
            response.metadata_mut().insert(TENANT, uid);
        }
        if let Some(revision) = keyspace.moved_in() {
            response.metadata_mut().insert(MOVED_IN, revision.into());
        }
        Ok(response)
    }

    /// Copies this member's live state into new files and deletes the old ones. Reads and writes continue meanwhile.
    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        let (keyspace, _) = self.gate.admit(request)?;
        let header = keyspace.defragment().await.map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::DefragmentResponse {
            header: Some(render::header(header)),
        }))
    }

    /// Hashes the present keys, without their history. (etcd's hash also covers what is not replicated, and so differs
    /// between members. Nothing but tests can use it.)
    async fn hash(&self, request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let (keyspace, _) = self.gate.admit(request)?;
        let present = HashQuery {
            from: Revision(i64::MAX),
            upto: None,
        };
        let (header, hash) = keyspace.hash(present).await.map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::HashResponse {
            header: Some(render::header(header)),
            hash: hash_field(hash),
        }))
    }

    async fn hash_kv(&self, request: Request<pb::HashKvRequest>) -> Result<Response<pb::HashKvResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let query = HashQuery {
            from: Revision(-1),
            upto: (request.revision > 0).then_some(Revision(request.revision)),
        };
        let (header, hash) = keyspace.hash(query).await.map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::HashKvResponse {
            header: Some(render::header(header)),
            hash: hash_field(hash),
            compact_revision: hash.from.0,
            hash_revision: hash.upto.0,
        }))
    }

    type SnapshotStream = Answers<pb::SnapshotResponse>;

    async fn snapshot(&self, request: Request<pb::SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        let (end, wants_users) = (closed(&request), snapshot::wants_users(request.metadata()));
        let is_platform = request.extensions().get::<PlatformRequest>().is_some();
        // Not for the tenant's root alone, who could then make tokens after its password has changed.
        let with_logins =
            wants_users && is_platform && request.metadata().contains_key(crate::pb::metadata::WITH_LOGINS);
        let record = calls::snapshot(&self.gate, &request).about(match (wants_users, with_logins) {
            (true, true) => "users and logins",
            (true, false) => "users",
            (false, _) => "keys and users",
        });
        let keyspace = self.gate.admit_to_snapshot(&request);
        let begin = async {
            let keyspace = keyspace?;
            if wants_users {
                return snapshot::users_alone(&*keyspace, with_logins).await;
            }
            check(&*keyspace, Asked::Administer).await?;
            Ok(Response::new(until(snapshot::answers(keyspace), end)))
        };
        let begun = begin.await;
        // A continuous backup reads the users of each tenant every few seconds. The log has the issue of its token.
        if wants_users && is_platform && !with_logins && begun.is_ok() {
            record.discard();
        } else {
            record.end_as(&begun);
        }
        begun
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        keyspace
            .move_leader(request.target_id)
            .await
            .map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::MoveLeaderResponse { header: None }))
    }

    /// No downgrade is possible. As in etcd, one that is not under way can be cancelled.
    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        use pb::downgrade_request::DowngradeAction;
        let (keyspace, request) = self.gate.admit(request)?;
        check(&*keyspace, Asked::Administer).await?;
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate | DowngradeAction::Enable) => Err(no_downgrade(&request.version)),
            Ok(DowngradeAction::Cancel) => Ok(Response::new(pb::DowngradeResponse {
                header: Some(render::header(keyspace.header())),
                version: CLUSTER_VERSION.to_owned(),
            })),
            Err(_) => Err(Status::unknown("etcdserver: unknown method")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_version_is_that_of_the_api() {
        assert_eq!(format!("{CLUSTER_VERSION}.0"), render::ETCD_CLUSTER_VERSION);
    }
}
