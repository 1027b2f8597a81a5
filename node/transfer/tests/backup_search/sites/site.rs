//! One cluster of a site, with its agent and its continuous backup, and what the operator does by the agent's report.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use althing_admin::closure::{ClosureRequest, ClosureStep};
use althing_admin::homes::{HomeReport, NameStanding, PromotionOrder};
use althing_admin::tenants::TenantList;
use althing_admin::transfer::TransferReport;
use althing_admin::{DEFAULT_KEYSPACE, KeyspaceRequest};
use althing_backup::homes::OwnCluster;
use althing_launcher::Addresses;
use althing_transfer::BackupLocation;
use althing_transfer::agent::{self, AgentRequest};
use althing_transfer::backup::{self, BackupMode, BackupRequest, BackupSchedule, BackupScope};
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;
use tracing::Instrument;

use crate::clock::DAY;
use crate::cluster::Cluster;
use crate::eventually;
use crate::frontend::SilentFrontend;
use crate::step::Schedule;

pub(super) const NAMES: [&str; 2] = ["cp", "next"];
const ROUND: Duration = Duration::from_millis(600);
const SEGMENT: Duration = Duration::from_millis(700);

/// It is killed on drop.
struct Pod {
    status: SocketAddr,
    task: JoinHandle<()>,
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) struct SiteCluster {
    pub(super) site: usize,
    pub(super) name: &'static str,
    pub(super) member: Cluster,
    own: OwnCluster,
    location: BackupLocation,
    frontend: SilentFrontend,
    http: reqwest::Client,
    pub(super) order: RefCell<Option<PromotionOrder>>,
    agent: RefCell<Option<Pod>>,
    follower: RefCell<Option<Pod>>,
    is_bootstrapped: Cell<bool>,
}

impl SiteCluster {
    /// The `position`th of the clusters with these numbers.
    pub(super) fn new(folder: &Path, url: String, site: usize, numbers: &[usize], position: usize) -> Self {
        let (member, object) = (Cluster::unformed(folder, numbers[position]), |number: &usize| {
            format!("object-{number}")
        });
        let own = OwnCluster {
            id: member.id.clone(),
            name: NAMES[position].to_owned(),
            namespace: format!("site-{site}"),
            object: object(&numbers[position]),
            peers: numbers
                .iter()
                .filter(|number| **number != numbers[position])
                .map(object)
                .collect(),
            ..OwnCluster::default()
        };
        Self {
            site,
            name: NAMES[position],
            member,
            own,
            location: BackupLocation {
                url,
                name: None,
                key_files: Vec::new(),
            },
            frontend: SilentFrontend::new(folder),
            http: althing_admin::http::direct().build().unwrap(),
            order: RefCell::default(),
            agent: RefCell::default(),
            follower: RefCell::default(),
            is_bootstrapped: Cell::default(),
        }
    }

    fn start<F: Future<Output = ()> + 'static>(&self, program: impl FnOnce(u16) -> F) -> Pod {
        let status = Addresses::reserve(Ipv4Addr::LOCALHOST).unwrap().admin;
        let span = tracing::warn_span!("of", cluster = &self.member.id[14..]);
        let task = tokio::task::spawn_local(program(status.port()).instrument(span));
        Pod { status, task }
    }

    pub(super) fn stop_agent(&self) {
        self.agent.take();
    }

    pub(super) fn has_agent(&self) -> bool {
        self.agent.borrow().is_some()
    }

    pub(super) fn restart_agent(&self) {
        let order = self
            .order
            .borrow()
            .clone()
            .filter(|order| order.to == self.own.id || !order.force);
        let (cluster, location) = (
            OwnCluster {
                order,
                ..self.own.clone()
            },
            self.location.clone(),
        );
        let (endpoints, frontend) = (self.member.endpoints(None), self.frontend.clone());
        self.agent.replace(Some(self.start(async move |status_port| {
            let request = AgentRequest {
                location,
                cluster,
                round: ROUND,
                status_port,
            };
            panic!(
                "the agent has ended: {}",
                agent::run(&request, &endpoints, &frontend).await
            );
        })));
    }

    fn follow(&self) {
        let (location, endpoints, frontend) = (
            self.location.clone(),
            self.member.endpoints(None),
            self.frontend.clone(),
        );
        self.follower.replace(Some(self.start(async move |port| {
            let request = BackupRequest {
                location,
                scope: BackupScope::Cluster,
                mode: BackupMode::Continuous(BackupSchedule {
                    every: SEGMENT,
                    status_port: Some(port),
                }),
                full_every: Duration::from_secs(DAY),
                writer: Schedule::TwoDays.writer(),
            };
            panic!(
                "the backup has ended: {:?}",
                backup::run(&request, endpoints, &frontend).await.err()
            );
        })));
    }

    pub(super) fn destroy(&self) {
        self.is_bootstrapped.set(false);
        self.follower.take();
        self.stop_agent();
    }

    async fn ask<T: DeserializeOwned>(&self, pod: &RefCell<Option<Pod>>) -> Option<T> {
        let status = pod.borrow().as_ref().map(|pod| {
            assert!(!pod.task.is_finished(), "a program of {} has ended", self.member.id);
            pod.status
        })?;
        self.http
            .get(format!("http://{status}/"))
            .send()
            .await
            .ok()?
            .json()
            .await
            .ok()
    }

    /// Only a recent one.
    pub(super) async fn report(&self) -> Option<HomeReport> {
        let report: HomeReport = self.ask(&self.agent).await?;
        (report.age_seconds.is_some_and(|age| age <= 2) && report.failure.is_none()).then_some(report)
    }

    pub(super) async fn backups(&self) -> Option<TransferReport> {
        self.ask(&self.follower).await
    }

    pub(super) async fn list(&self) -> Option<TenantList> {
        self.is_bootstrapped.get().then_some(())?;
        self.member.target(DEFAULT_KEYSPACE).tenants().await.ok()
    }

    /// Purges a keyspace, and waits until the agent's report has that.
    pub(super) async fn free_name(&self, name: &str) {
        let uid = self.list().await.unwrap().named(name).unwrap().uid.clone();
        self.member.purge(&uid).await;
        eventually("it is gone", async || {
            self.list().await?.named(name).is_none().then_some(())
        })
        .await;
        // A round that has listed it may still be under way.
        tokio::time::sleep(ROUND * 2).await;
        // The site that creates names may have given it to its closed copy already.
        let is_free = |standing| {
            matches!(
                standing,
                NameStanding::Free | NameStanding::Reserved | NameStanding::Elsewhere(_)
            )
        };
        eventually("the name is free", async || {
            is_free(self.report().await?.standing(name)).then_some(())
        })
        .await;
    }

    /// As a standby's message tells a person.
    pub(super) async fn discard_unsaved(&self, name: &str) -> Option<()> {
        self.report().await?.standbys.get(name)?.failure.as_ref()?;
        let tenant = self.list().await?.named(name)?.clone();
        let request = ClosureRequest {
            keyspace_id: tenant.keyspace_id,
            generation: tenant.closure.filter(|kept| kept.saved_revision.is_none())?.generation,
            step: ClosureStep::Discard,
        };
        self.member.target(name).closure(request).await.ok().map(drop)
    }

    /// One turn of the operator, which has these layouts for the cluster.
    pub(super) async fn reconcile(&self, declared: &BTreeSet<&str>) -> Option<()> {
        let report = self.report().await?;
        let is_closed = |name: &str| match report.standing(name) {
            NameStanding::Free => Some(false),
            NameStanding::Due(_) | NameStanding::Unloadable(_) | NameStanding::Elsewhere(_) => Some(true),
            NameStanding::Reserved if name == DEFAULT_KEYSPACE => Some(true),
            NameStanding::Reserved
            | NameStanding::Here
            | NameStanding::Awaited
            | NameStanding::Leaving(_)
            | NameStanding::Peer(_)
            | NameStanding::Conflict(_)
            | NameStanding::Unrecorded
            | NameStanding::Unknown(_) => None,
        };
        if !self.is_bootstrapped.get() {
            self.member.bootstrap(is_closed(DEFAULT_KEYSPACE)?).await;
            self.is_bootstrapped.set(true);
            self.follow();
        }
        let list = self.list().await?;
        for name in declared
            .iter()
            .filter(|name| list.named(name).is_none() && list.departure(name).is_none())
        {
            if let Some(loading) = is_closed(name) {
                let shards = if *name == "green" { 2 } else { 1 };
                self.member
                    .declare(
                        name,
                        &KeyspaceRequest {
                            shards,
                            loading,
                            awaits_home: !loading,
                            ..KeyspaceRequest::default()
                        },
                    )
                    .await;
            }
        }
        Some(())
    }
}
