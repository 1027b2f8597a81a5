//! Members in memory: a meta group and shards behind the admin API of every pod, each on its own loopback address. A
//! member's identity belongs to its volume claim, so a new claim is a new member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use althing_admin::recovery::RecoveryRequest;
use althing_admin::withdrawal::{self, WithdrawalOrder, WithdrawalPhase};
use althing_admin::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, Formats, Member, MemberList, NodeStatus, Problem, ProblemReason,
    ShardKind, StorageStatus, TransferLeaderRequest,
};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use axum::{Json, Router};
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::shards::{self, Layout};
use super::tenant_rows::{self, TenantRows};
use super::tls::{Files, Port};

#[derive(Debug, Default)]
pub(super) struct Group {
    /// Member ids of the running members, by ordinal.
    pub(super) running: BTreeMap<u32, String>,
    /// The version that each member reports: the tag of its pod's image.
    pub(super) versions: BTreeMap<u32, String>,
    /// The first release that reads what members write, if they say so.
    pub(super) oldest_reader: Option<String>,
    /// A version that writes a newer format than the others.
    pub(super) migrating_version: Option<String>,
    /// A port that another process has.
    pub(super) taken_port: Option<u16>,
    /// No member is ready, although all have a leader.
    pub(super) unready: bool,
    /// A version whose members are not ready, and forward their clients.
    pub(super) sick_version: Option<String>,
    /// Every volume is full, so members refuse writes.
    pub(super) full: bool,
    /// What each member says is free on its volume.
    pub(super) free_bytes: u64,
    /// The files that each member has for TLS.
    pub(super) files: BTreeMap<u32, Files>,
    /// The cluster id on each volume.
    pub(super) clusters: BTreeMap<String, String>,
    pub(super) voters: BTreeSet<String>,
    learners: BTreeSet<String>,
    pub(super) names: BTreeMap<String, (String, String)>,
    pub(super) index: u64,
    pub(super) layout: Layout,
    pub(super) rows: TenantRows,
    pub(super) leader: Option<String>,
    pub(super) bootstraps: u32,
    /// Members take orders to leave the Services; else they are those of 0.1.
    pub(super) takes_orders: bool,
    /// Of the running members that have an order, by ordinal. Their clients leave when it is renewed.
    pub(super) withdrawals: BTreeMap<u32, WithdrawalPhase>,
}

/// A handle that tests and servers share.
#[derive(Clone, Debug, Default)]
pub(super) struct Members(pub(super) Arc<Mutex<Group>>);

#[derive(Clone)]
pub(super) struct Here {
    pub(super) members: Members,
    pub(super) ordinal: u32,
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Guard {
    expected_config_index: Option<u64>,
}

pub(super) type Answer = Result<Response, Response>;

impl Members {
    /// The address of a member. `net` separates the tests.
    pub(super) fn address(net: u8, ordinal: u32) -> String {
        format!("127.77.{net}.{}", ordinal + 1)
    }

    /// Serves the admin API of ordinals 0 to 5: five members, and one that stands in.
    pub(super) async fn serve(&self, net: u8) {
        for ordinal in 0..6 {
            let tcp = TcpListener::bind((Self::address(net, ordinal), althing_crds::names::ADMIN_PORT))
                .await
                .expect("a loopback address of this test's own");
            let port = Port {
                tcp,
                members: self.clone(),
                ordinal,
            };
            let here = Here {
                members: self.clone(),
                ordinal,
            };
            let router = Router::new()
                .route("/v1/status", get(status))
                .route("/v1/bootstrap", post(bootstrap))
                .route(althing_admin::load::BOOTSTRAP_LOADING_PATH, post(bootstrap_loading))
                .route("/v1/recovery", post(recover))
                .route("/v1/members", get(list).post(add))
                .route("/v1/members/{id}", delete(remove))
                .route("/v1/members/{id}/promote", post(promote))
                .route("/v1/shards/{id}/transfer-leader", post(transfer))
                .route(withdrawal::PATH, put(withdraw).delete(end_withdrawal))
                .merge(shards::routes())
                .merge(tenant_rows::routes())
                .with_state(here);
            tokio::spawn(async move { axum::serve(port, router).await });
        }
    }
}

impl Group {
    pub(super) fn alive(&self, id: &String) -> bool {
        self.running.values().any(|other| other == id)
    }

    /// Elects a leader, and tells members their cluster id.
    pub(super) fn pass_time(&mut self) {
        let active = self.voters.iter().filter(|id| self.alive(id)).count();
        if active <= self.voters.len() / 2 {
            self.leader = None;
            return;
        }
        if self
            .leader
            .as_ref()
            .is_none_or(|leader| !self.alive(leader) || !self.voters.contains(leader))
        {
            self.leader = self.voters.iter().find(|id| self.alive(id)).cloned();
        }
        let cluster = self
            .leader
            .as_ref()
            .and_then(|leader| self.clusters.get(leader))
            .cloned();
        if let Some(cluster) = cluster {
            for id in self.voters.union(&self.learners) {
                self.clusters.insert(id.clone(), cluster.clone());
            }
        }
        let running: BTreeSet<&String> = self.running.values().collect();
        self.layout.conduct(&self.voters, &|id| running.contains(id));
    }

    pub(super) fn at_leader(&mut self, ordinal: u32, expected: Option<u64>) -> Result<&mut Self, Response> {
        self.pass_time();
        if self.leader.is_none() || self.running.get(&ordinal) != self.leader.as_ref() {
            return Err(refuse(StatusCode::MISDIRECTED_REQUEST, ProblemReason::NotLeader));
        }
        if expected.is_some_and(|expected| expected != self.index) {
            return Err(refuse(StatusCode::CONFLICT, ProblemReason::Conflict));
        }
        Ok(self)
    }
}

pub(super) fn refuse(status: StatusCode, reason: ProblemReason) -> Response {
    let problem = Problem {
        reason,
        message: "no".into(),
        leader: None,
    };
    (status, Json(problem)).into_response()
}

pub(super) fn done() -> Answer {
    Ok(Json(()).into_response())
}

async fn status(State(here): State<Here>) -> Answer {
    let mut group = here.members.0.lock();
    group.pass_time();
    let id = group.running.get(&here.ordinal).cloned();
    let id = id.ok_or_else(|| refuse(StatusCode::SERVICE_UNAVAILABLE, ProblemReason::Unavailable))?;
    let votes = group.voters.contains(&id);
    let leader = group.leader.clone();
    let mut shards = vec![group.group_status(&id, 0, ShardKind::Meta, &group.voters, &group.learners, leader)];
    if group.rows.cut_off == Some(here.ordinal) {
        shards[0].applied_index = 0;
    }
    shards.extend(group.shard_statuses(&id));
    let name = format!("orders-{}", here.ordinal);
    let ports = group
        .layout
        .keyspaces
        .values()
        .filter_map(|keyspace| keyspace.request.port);
    Ok(Json(NodeStatus {
        peer_address: format!("{name}:2380"),
        client_urls: vec![format!("http://{name}:2379")],
        admin_url: format!("http://{name}:2381"),
        name,
        cluster_id: group.clusters.get(&id).cloned(),
        member_id: id,
        version: group.versions.get(&here.ordinal).cloned().unwrap_or_default(),
        formats: group.oldest_reader.clone().map(|oldest_reader| Formats {
            volume: 1 + u32::from(group.versions.get(&here.ordinal) == group.migrating_version.as_ref()),
            parts: BTreeMap::new(),
            protocol: 1,
            oldest_reader,
        }),
        ready: votes
            && group.leader.is_some()
            && !group.unready
            && group.versions.get(&here.ordinal) != group.sick_version.as_ref(),
        not_ready_reason: "it has no vote".into(),
        uptime_seconds: 1,
        process_id: None,
        writes_refused: group.full.then(|| "0 MiB are free".to_owned()),
        storage: StorageStatus {
            free_bytes: group.free_bytes,
            ..StorageStatus::default()
        },
        clients: None,
        withdrawal: group
            .takes_orders
            .then(|| group.withdrawals.get(&here.ordinal).copied().unwrap_or_default()),
        keyspace_ports: Some(ports.filter(|port| Some(*port) != group.taken_port).collect()),
        shards,
    })
    .into_response())
}

async fn withdraw(State(here): State<Here>, Json(order): Json<WithdrawalOrder>) -> Answer {
    let mut group = here.members.0.lock();
    if group.running.get(&here.ordinal) != Some(&order.member_id) {
        return Err(refuse(StatusCode::CONFLICT, ProblemReason::Conflict));
    }
    let phase = group.withdrawals.entry(here.ordinal).or_default();
    *phase = match (order.dismiss_clients, *phase >= WithdrawalPhase::Dismissing) {
        (false, _) => WithdrawalPhase::Unready,
        (true, false) => WithdrawalPhase::Dismissing,
        (true, true) => WithdrawalPhase::Dismissed,
    };
    done()
}

async fn end_withdrawal(State(here): State<Here>) -> Answer {
    here.members.0.lock().withdrawals.remove(&here.ordinal);
    done()
}

async fn list(State(here): State<Here>) -> Answer {
    let group = here.members.0.lock();
    let members = group
        .names
        .iter()
        .map(|(id, (name, peer_address))| Member {
            id: id.clone(),
            name: name.clone(),
            peer_address: peer_address.clone(),
            client_urls: vec![],
            learner: group.learners.contains(id),
        })
        .collect();
    Ok(Json(MemberList {
        config_index: group.index,
        members,
    })
    .into_response())
}

async fn bootstrap(State(here): State<Here>, Json(request): Json<BootstrapRequest>) -> Answer {
    let mut group = here.members.0.lock();
    let id = group
        .running
        .get(&here.ordinal)
        .cloned()
        .expect("only members that run are asked");
    if group.clusters.get(&id) != Some(&request.cluster_id) {
        group.bootstraps += 1;
        group
            .names
            .insert(id.clone(), (format!("orders-{}", here.ordinal), "x:2380".into()));
        group.clusters.insert(id.clone(), request.cluster_id);
        group.layout.born(&id);
        group.voters.insert(id);
        group.index = 1;
    }
    done()
}

async fn bootstrap_loading(State(here): State<Here>, request: Json<BootstrapRequest>) -> Answer {
    let answer = bootstrap(State(here.clone()), request).await;
    let mut group = here.members.0.lock();
    group
        .layout
        .keyspaces
        .get_mut("default")
        .expect("it is born")
        .request
        .loading = true;
    answer
}

/// The member agrees. Its restart takes longer than any test.
async fn recover(Json(_): Json<RecoveryRequest>) -> Answer {
    done()
}

async fn add(State(here): State<Here>, Json(request): Json<AddLearnerRequest>) -> Answer {
    let mut group = here.members.0.lock();
    let group = group.at_leader(here.ordinal, request.expected_config_index)?;
    group
        .names
        .insert(request.id.clone(), (request.name, request.peer_address));
    group.learners.insert(request.id);
    group.index += 1;
    done()
}

async fn promote(State(here): State<Here>, Path(id): Path<String>, Json(guard): Json<ConfigGuard>) -> Answer {
    let mut group = here.members.0.lock();
    let group = group.at_leader(here.ordinal, guard.expected_config_index)?;
    if !group.learners.remove(&id) {
        return Err(refuse(StatusCode::NOT_FOUND, ProblemReason::NotFound));
    }
    group.voters.insert(id);
    group.index += 1;
    done()
}

async fn remove(State(here): State<Here>, Path(id): Path<String>, Query(guard): Query<Guard>) -> Answer {
    let mut group = here.members.0.lock();
    assert!(guard.expected_config_index.is_some(), "removal is always guarded");
    let group = group.at_leader(here.ordinal, guard.expected_config_index)?;
    assert_ne!(
        group.leader.as_ref(),
        Some(&id),
        "the leader hands over before it is removed"
    );
    if group.layout.replicas(&id) > 0 {
        return Err(refuse(StatusCode::CONFLICT, ProblemReason::Conflict));
    }
    group.layout.draining.remove(&id);
    group.voters.remove(&id);
    group.learners.remove(&id);
    group.names.remove(&id);
    group.index += 1;
    done()
}

async fn transfer(
    State(here): State<Here>,
    Path(shard): Path<u64>,
    Json(request): Json<TransferLeaderRequest>,
) -> Answer {
    assert_eq!(shard, 0, "the operator moves the members' group only");
    let mut group = here.members.0.lock();
    let group = group.at_leader(here.ordinal, None)?;
    group.leader = request.to;
    Ok(Json(serde_json::json!({"shards": []})).into_response())
}
