//! Stand-ins for members: their admin API as the operator uses it, without logs, keys and clients. All members always
//! answer, and the first one of each cluster leads. Its agent has every keyspace at home.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use althing_admin::conditions::{self, Conditions};
use althing_admin::homes::{HomeReport, NameStanding};
use althing_admin::tenants::{self, CLOSED_LEVEL, TenantInfo, TenantList, state_id};
use althing_admin::{
    AddLearnerRequest, BootstrapRequest, KeyspaceRequest, KeyspaceState, KeyspaceStatus, LayoutMember, LayoutStatus,
    Member, MemberList, MemberState, NodeStatus, Partitioning, PeerProgress, RevisionSource, ShardInfo, ShardKind,
    ShardStatus, StorageStatus, paths,
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// Where the operator calls members: `ADMIN_PORT` in `crds/src/names.rs`.
const ADMIN_PORT: u16 = 2381;
/// The same for agents: `STATUS_PORT` in `operator/src/backup/job.rs`.
const AGENT_PORT: u16 = 2382;
/// Names of clusters begin so.
const CLUSTER: &str = "bench-";
/// Each member has an address of its own, from here on. Other benchmarks and tests use other parts of the loopback network.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 64, 0, 0);
/// Addresses for each cluster: more than a cluster can have members.
const ADDRESSES: u32 = 16;
/// The last of them.
const AGENT: u32 = ADDRESSES - 1;
/// Simulated Kubernetes nodes. The members of a cluster are on different ones.
const NODES: u32 = 100;

pub(super) fn cluster_name(cluster: u32) -> String {
    format!("{CLUSTER}{cluster}")
}

/// A member: the number of its cluster, and its own number there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Place {
    cluster: u32,
    ordinal: u32,
}

impl Place {
    /// The member or agent with this name, which is also that of its pod.
    pub(super) fn named(name: &str) -> Option<Self> {
        let (cluster, ordinal) = name.strip_prefix(CLUSTER)?.split_once('-')?;
        let ordinal = if ordinal == "agent" {
            AGENT
        } else {
            ordinal.parse().ok()?
        };
        let cluster = cluster.parse().ok()?;
        (ordinal < ADDRESSES).then_some(Self { cluster, ordinal })
    }

    pub(super) fn is_agent(self) -> bool {
        self.ordinal == AGENT
    }

    fn name(self) -> String {
        format!("{}-{}", cluster_name(self.cluster), self.ordinal)
    }

    fn number(self) -> u32 {
        self.cluster * ADDRESSES + self.ordinal
    }

    /// The member's id.
    fn id(self) -> String {
        format!("{:016x}", self.number() + 1)
    }

    /// The address of the pod.
    pub(super) fn address(self) -> Ipv4Addr {
        Ipv4Addr::from(u32::from(FIRST_ADDRESS) + self.number())
    }

    /// The node of the pod.
    pub(super) fn node(self) -> String {
        format!("node-{}", (self.cluster + self.ordinal) % NODES)
    }
}

/// What the members of a cluster agree on.
#[derive(Debug, Default)]
struct Group {
    /// The cluster's id; `None` before it is bootstrapped.
    id: Option<String>,
    voters: BTreeSet<Place>,
    learners: BTreeSet<Place>,
    index: u64,
    /// But for `default`, each with its id. It has one shard, on all members.
    keyspaces: BTreeMap<String, (u32, KeyspaceRequest)>,
}

impl Group {
    /// A member's answer in JSON; `None` if the operator does not ask that of clusters that are created and then rest.
    fn answer(&mut self, place: Place, method: &Method, path: &str, body: &[u8]) -> Option<Vec<u8>> {
        match (method.as_str(), path) {
            _ if place.is_agent() => return json(&self.homes()),
            ("GET", tenants::LIST_PATH) => return json(&self.tenants()),
            ("POST", path) if path.ends_with("/revocation") => return Some(b"{}".to_vec()),
            ("GET", conditions::PATH) => return json(&Conditions::default()),
            ("GET", paths::STATUS) => return json(&self.status(place)),
            ("GET", paths::MEMBERS) => return json(&self.members()),
            ("GET", paths::LAYOUT) => return json(&self.layout()),
            ("POST", paths::BOOTSTRAP) => {
                let request: BootstrapRequest = serde_json::from_slice(body).ok()?;
                self.id = Some(request.cluster_id);
                self.voters.insert(place);
            }
            ("POST", paths::MEMBERS) => {
                let request: AddLearnerRequest = serde_json::from_slice(body).ok()?;
                self.learners.insert(Place::named(&request.name)?);
            }
            ("PUT", path) => {
                let name = path.strip_prefix(paths::KEYSPACES)?.strip_prefix('/')?;
                let next = u32::try_from(self.keyspaces.len()).ok()? + 1;
                let entry = self.keyspaces.entry(name.to_owned());
                entry.or_insert_with(|| (next, KeyspaceRequest::default())).1 = serde_json::from_slice(body).ok()?;
                let (id, request) = &self.keyspaces[name];
                self.index += 1;
                return json(&self.keyspace(name, *id, request));
            }
            ("POST", path) => {
                let (before, after) = paths::PROMOTE.split_once("{id}")?;
                let id = path.strip_prefix(before)?.strip_suffix(after)?;
                let learner = self.learners.iter().copied().find(|learner| learner.id() == id)?;
                self.learners.remove(&learner);
                self.voters.insert(learner);
            }
            _ => return None,
        }
        self.index += 1;
        json(&())
    }

    fn all(&self) -> impl Iterator<Item = Place> {
        self.voters.union(&self.learners).copied()
    }

    fn homes(&self) -> HomeReport {
        let default = self.id.is_some().then(|| "default".to_owned());
        let names = self.keyspaces.keys().cloned().chain(default);
        HomeReport {
            age_seconds: Some(0),
            created_at: Some(1),
            creates_names: true,
            names: names.map(|name| (name, NameStanding::Here)).collect(),
            ..HomeReport::default()
        }
    }

    fn tenants(&self) -> TenantList {
        let cluster = self.id.clone().unwrap_or_default();
        let named = self
            .keyspaces
            .iter()
            .map(|(name, (id, request))| (name.as_str(), *id, request.port));
        let tenant = |(name, keyspace_id, port): (&str, u32, Option<u16>)| TenantInfo {
            name: name.to_owned(),
            uid: state_id(&cluster, keyspace_id),
            keyspace_id,
            port,
            ..TenantInfo::default()
        };
        TenantList {
            version: self.index,
            level: CLOSED_LEVEL,
            tenants: named.chain([("default", 0, None)]).map(tenant).collect(),
            cluster,
            ..TenantList::default()
        }
    }

    fn status(&self, place: Place) -> NodeStatus {
        let votes = self.voters.contains(&place);
        let has_joined = votes || self.learners.contains(&place);
        let meta = has_joined.then(|| self.shard(place, 0, ShardKind::Meta));
        let data = votes.then(|| self.shard(place, 1, ShardKind::Data));
        let tenants = self
            .keyspaces
            .iter()
            .filter(|_| votes)
            .map(|(name, (id, _))| ShardStatus {
                keyspace: Some(name.clone()),
                ..self.shard(place, u64::from(*id) + 1, ShardKind::Data)
            });
        let address = place.address();
        NodeStatus {
            name: place.name(),
            member_id: place.id(),
            cluster_id: self.id.clone().filter(|_| has_joined),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            formats: None,
            peer_address: format!("{address}:2380"),
            client_urls: vec![format!("http://{address}:2379")],
            admin_url: format!("http://{address}:{ADMIN_PORT}"),
            ready: votes,
            not_ready_reason: if votes { "" } else { "it has no vote" }.to_owned(),
            uptime_seconds: 1,
            process_id: None,
            writes_refused: None,
            storage: StorageStatus::default(),
            clients: None,
            withdrawal: None,
            keyspace_ports: Some(
                self.keyspaces
                    .values()
                    .filter_map(|(_, request)| request.port)
                    .collect(),
            ),
            shards: meta.into_iter().chain(data).chain(tenants).collect(),
        }
    }

    /// A Raft group as this member sees it.
    fn shard(&self, place: Place, id: u64, kind: ShardKind) -> ShardStatus {
        let leader = self.voters.first().copied();
        let leads = leader == Some(place);
        let is_data = kind == ShardKind::Data;
        let role = match (leads, self.voters.contains(&place)) {
            (true, _) => "Leader",
            (false, true) => "Follower",
            (false, false) => "Learner",
        };
        let ids = |places: &BTreeSet<Place>| places.iter().map(|place| place.id()).collect::<Vec<String>>();
        let peers = self.all().filter(|peer| leads && *peer != place);
        ShardStatus {
            id,
            role: role.to_owned(),
            leader: leader.map(Place::id),
            term: 1,
            commit_index: self.index,
            applied_index: self.index,
            first_index: Some(1),
            last_index: self.index,
            last_term: Some(1),
            revision: 1,
            config_index: self.index,
            voters: ids(&self.voters),
            learners: if is_data { Vec::new() } else { ids(&self.learners) },
            progress: peers
                .map(|peer| PeerProgress {
                    member_id: peer.id(),
                    match_index: self.index,
                    lag: 0,
                    recent_active: true,
                    lost_entries: None,
                })
                .collect(),
            reads: None,
            kind: Some(kind),
            keyspace: is_data.then(|| "default".to_owned()),
            bytes: None,
            keys: None,
            hibernating: Some(false),
        }
    }

    fn members(&self) -> MemberList {
        let members = self.all().map(|place| Member {
            id: place.id(),
            name: place.name(),
            peer_address: format!("{}:2380", place.address()),
            client_urls: Vec::new(),
            learner: self.learners.contains(&place),
        });
        MemberList {
            config_index: self.index,
            members: members.collect(),
        }
    }

    fn keyspace(&self, name: &str, id: u32, request: &KeyspaceRequest) -> KeyspaceStatus {
        let voters: Vec<String> = self.voters.iter().map(|place| place.id()).collect();
        let shard = ShardInfo {
            id: u64::from(id) + 1,
            start: String::new(),
            end: String::new(),
            epoch: 0,
            leader: voters.first().cloned(),
            replicas: voters.clone(),
            voters,
            learners: Vec::new(),
            keys: 0,
            bytes: 0,
            revision: 1,
            lag: Some(0),
            hibernating: false,
            operation: None,
        };
        KeyspaceStatus {
            id,
            name: name.to_owned(),
            state: KeyspaceState::Active,
            source: RevisionSource::Dense,
            desired_shards: 1,
            max_shards: Some(1),
            current_shards: 1,
            replicas: request.replicas,
            port: request.port,
            partitioning: Partitioning::Range { split_keys: Vec::new() },
            quota_bytes: request.quota_bytes,
            full: false,
            full_in_seconds: None,
            reads: None,
            limits: request.limits,
            loading: false,
            client_authorities: request.client_authorities.clone(),
            access: request.access.clone(),
            retention: None,
            history: None,
            inherited_history: None,
            shards: vec![shard],
            sequencer: None,
            message: String::new(),
        }
    }

    /// The shard map. It has the labels of all members already, so that the operator need not report them.
    fn layout(&self) -> LayoutStatus {
        let members = self.all().map(|place| LayoutMember {
            id: place.id(),
            name: place.name(),
            labels: BTreeMap::from([("node".to_owned(), place.node())]),
            state: MemberState::Active,
            replicas: u32::from(self.voters.contains(&place)),
            leaders: 0,
            bytes: 0,
        });
        let default = self.keyspace("default", 0, &KeyspaceRequest::default());
        let tenants = self
            .keyspaces
            .iter()
            .map(|(name, (id, request))| self.keyspace(name, *id, request));
        LayoutStatus {
            version: self.index,
            keyspaces: tenants.chain([default]).collect(),
            members: members.collect(),
            ..LayoutStatus::default()
        }
    }
}

fn json(answer: &impl Serialize) -> Option<Vec<u8>> {
    serde_json::to_vec(answer).ok()
}

/// The members of all clusters, by the cluster's number.
#[derive(Debug, Default)]
pub(super) struct Members(Mutex<BTreeMap<u32, Group>>);

impl Members {
    /// Starts a member or an agent, which answers while the runtime runs.
    pub(super) async fn start(self: &Arc<Self>, place: Place, tls: Option<TlsAcceptor>) -> io::Result<()> {
        let port = if place.is_agent() { AGENT_PORT } else { ADMIN_PORT };
        let listener = TcpListener::bind((place.address(), port)).await?;
        let members = Arc::clone(self);
        tokio::spawn(async move {
            // After an error the member is silent, and the operator reports that.
            while let Ok((socket, _)) = listener.accept().await {
                let (members, tls) = (Arc::clone(&members), tls.clone());
                tokio::spawn(async move {
                    let Some(tls) = tls else {
                        return members.serve(place, socket).await;
                    };
                    if let Ok(socket) = tls.accept(socket).await {
                        members.serve(place, socket).await;
                    }
                });
            }
        });
        Ok(())
    }

    async fn serve(self: Arc<Self>, place: Place, socket: impl AsyncRead + AsyncWrite + Unpin) {
        let service = service_fn(move |request: Request<Incoming>| {
            let members = Arc::clone(&self);
            async move { members.answer(place, request).await }
        });
        // The operator closes connections whenever it likes.
        drop(
            http1::Builder::new()
                .serve_connection(TokioIo::new(socket), service)
                .await,
        );
    }

    async fn answer(&self, place: Place, request: Request<Incoming>) -> hyper::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let answer = {
            let mut groups = self.0.lock();
            let group = groups.entry(place.cluster).or_default();
            group.answer(place, &head.method, head.uri.path(), &body)
        };
        let is_known = answer.is_some();
        let mut response = Response::new(Full::new(answer.unwrap_or_default().into()));
        if !is_known {
            *response.status_mut() = StatusCode::NOT_FOUND;
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_form_a_cluster_as_the_operator_asks_them_to() {
        let [first, second] = ["bench-7-0", "bench-7-1"].map(|name| Place::named(name).unwrap());
        assert_eq!(
            (first.address().to_string(), second.node().as_str()),
            ("127.64.0.112".to_owned(), "node-8")
        );
        let mut group = Group::default();
        let status = group.status(second);
        assert_eq!((status.cluster_id, status.shards.len()), (None, 0));
        let mut post = |place, path: &str, body: serde_json::Value| {
            let answer = group.answer(place, &Method::POST, path, &serde_json::to_vec(&body).unwrap());
            answer.is_some()
        };
        assert!(post(first, "/v1/bootstrap", serde_json::json!({"clusterId": "c1"})));
        let learner = serde_json::json!({"id": second.id(), "name": "bench-7-1", "peerAddress": "", "clientUrls": []});
        assert!(post(first, "/v1/members", learner));
        let promote = format!("/v1/members/{}/promote", second.id());
        assert!(post(first, &promote, serde_json::json!({})));
        assert!(!post(first, &promote, serde_json::json!({})), "it has its vote");
        let status = group.status(first);
        assert_eq!((status.cluster_id.as_deref(), status.ready), (Some("c1"), true));
        assert_eq!(status.shards[0].role, "Leader");
        assert_eq!(status.shards[0].voters, [first.id(), second.id()]);
        assert_eq!(status.shards[0].progress.len(), 1);
    }
}
