//! `etcdserverpb.Cluster`: the members and their peer addresses. Where an operator runs the cluster, members are added and
//! removed over the HTTP admin API only, because the operator knows which pods and volumes belong to them.

use crate::auth::access::Gate;
use crate::connection::virtual_hosts::RequestUrl;
use crate::errors::{status_of, unsupported};
use crate::keyspace::{Consistency, Header, Keyspace, MemberChange, MemberEntry, MemberMove, MemberRefusal};
use crate::pb::etcdserverpb as pb;
use crate::render;
use tonic::{Request, Response, Status};

/// What to do instead of changing the membership over gRPC.
const USE_THE_OPERATOR: &str =
    "set spec.members of the RaftCluster; without an operator, use /v1/members of the admin port";

/// The status of a request with other peer URLs than one that members can connect to.
fn bad_urls(reason: &str) -> Status {
    Status::invalid_argument(format!(
        "etcdserver: a member has one peer URL, http://HOST:PORT: {reason}"
    ))
}

fn url_taken() -> Status {
    Status::failed_precondition("etcdserver: Peer URLs already exists")
}

/// The Cluster service of one keyspace's client port.
pub(crate) struct ClusterService {
    gate: Gate,
}

impl ClusterService {
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate }
    }
}

/// Makes a change. Returns the id of the member that is meant, and all members after it.
async fn make_change(
    keyspace: &dyn Keyspace,
    rpc: &str,
    change: MemberChange,
) -> Result<(u64, Header, Vec<MemberEntry>), Status> {
    // A member that has removed itself can read nothing afterwards.
    let before = if matches!(change, MemberChange::Remove(_)) {
        keyspace.members(Consistency::Serializable).await.ok()
    } else {
        None
    };
    let changed = keyspace.change_members(change).await;
    let member = changed.map_err(|error| status_of(&error))?;
    let member = member.map_err(|refusal| match refusal {
        MemberRefusal::Operated => unsupported(rpc, USE_THE_OPERATOR),
        MemberRefusal::NoMember => Status::not_found("etcdserver: member not found"),
        MemberRefusal::BadUrl(reason) => bad_urls(&reason),
        MemberRefusal::UrlTaken => url_taken(),
        MemberRefusal::TooManyAwaited => Status::failed_precondition("etcdserver: too many learner members in cluster"),
        MemberRefusal::NotLearner => Status::failed_precondition("etcdserver: can only promote a learner member"),
        MemberRefusal::Behind => {
            Status::failed_precondition("etcdserver: can only promote a learner member which is in sync with leader")
        }
        MemberRefusal::Unhealthy => Status::unavailable("etcdserver: unhealthy cluster"),
        MemberRefusal::LastVoter => {
            Status::failed_precondition("etcdserver: re-configuration failed due to not enough started members")
        }
    })?;
    if let Some((header, mut members)) = before.filter(|(header, _)| header.member_id == member) {
        members.retain(|entry| entry.id != member);
        return Ok((member, header, members));
    }
    let members = keyspace.members(Consistency::Linearizable).await;
    let (header, members) = members.map_err(|error| status_of(&error))?;
    Ok((member, header, members))
}

#[tonic::async_trait]
impl pb::cluster_server::Cluster for ClusterService {
    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let change = MemberChange::Add {
            // Without one, the empty URL is refused with the reason.
            peer_url: request.peer_ur_ls.join(","),
            votes: !request.is_learner,
        };
        let (member, header, members) = make_change(&*keyspace, "MemberAdd", change).await?;
        let added = members.iter().find(|entry| entry.id == member).cloned();
        Ok(Response::new(pb::MemberAddResponse {
            header: Some(render::header_without_revision(header)),
            member: added.map(render::member),
            members: members.into_iter().map(render::member).collect(),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let change = MemberChange::Remove(request.id);
        let (_, header, members) = make_change(&*keyspace, "MemberRemove", change).await?;
        Ok(Response::new(pb::MemberRemoveResponse {
            header: Some(render::header_without_revision(header)),
            members: members.into_iter().map(render::member).collect(),
        }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        // etcd says first that the client may not do this, and then what is wrong with the URLs.
        let administer = althing_auth::Request::Administer;
        let checked = keyspace.check(administer, Consistency::Linearizable).await;
        checked.map_err(|error| status_of(&error))?;
        // Of several, peers call the first.
        let [url, ..] = &request.peer_ur_ls[..] else {
            return Err(bad_urls("the request has none"));
        };
        let moved = keyspace.move_member(request.id, url.clone()).await;
        match moved.map_err(|error| status_of(&error))? {
            MemberMove::Done => {}
            MemberMove::NoMember => return Err(Status::not_found("etcdserver: member not found")),
            MemberMove::BadUrl(reason) => return Err(bad_urls(&reason)),
            MemberMove::UrlTaken => return Err(url_taken()),
        }
        let members = keyspace.members(Consistency::Linearizable).await;
        let (header, members) = members.map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: Some(render::header_without_revision(header)),
            members: members.into_iter().map(render::member).collect(),
        }))
    }

    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let used = request.extensions().get::<RequestUrl>().cloned();
        let (keyspace, request) = self.gate.admit(request)?;
        let consistency = if request.linearizable {
            Consistency::Linearizable
        } else {
            Consistency::Serializable
        };
        let (header, mut members) = keyspace.members(consistency).await.map_err(|error| status_of(&error))?;
        // A keyspace without a port has no URLs of its own, and clients replace their endpoints by this list.
        if let Some(RequestUrl(url)) = used.filter(|_| !self.gate.logins().is_default()) {
            for member in &mut members {
                if member.client_urls.is_empty() && !member.name.is_empty() {
                    member.client_urls.push(url.clone());
                }
            }
        }
        Ok(Response::new(pb::MemberListResponse {
            header: Some(render::header_without_revision(header)),
            members: members.into_iter().map(render::member).collect(),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let change = MemberChange::Promote(request.id);
        let (_, header, members) = make_change(&*keyspace, "MemberPromote", change).await?;
        Ok(Response::new(pb::MemberPromoteResponse {
            header: Some(render::header_without_revision(header)),
            members: members.into_iter().map(render::member).collect(),
        }))
    }
}
