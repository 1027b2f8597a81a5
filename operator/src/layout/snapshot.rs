//! One observation of a cluster, which all its layouts share: its pods, its members' answers, and its shard map.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::client::{AdminConnector, AdminError};
use althing_admin::conditions::Conditions;
use althing_admin::tenant_status::TenantStatus;
use althing_admin::tenants::TenantList;
use althing_admin::{LayoutMember, LayoutStatus, MemberState};
use althing_crds::{RaftCluster, ValidatedCluster, names};
use althing_plan::layout::{ClusterSeen, ObservedMap};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Resource};
use tokio::sync::Mutex;

use crate::cluster::observe::{Listeners, Objects, has_tls, listeners, made_by_another, read};
use crate::context::Context;
use crate::error::Error;
use crate::runtime::installation::is_anothers;

/// How long a snapshot is used, unless it took longer to make.
const MAX_AGE: Duration = Duration::from_secs(1);
/// The most replicas of a shard: more members make no difference to a layout that does not use them.
const REPLICAS_MAX: usize = 9;

pub(crate) struct ClusterSnapshot {
    /// It shows the effect of every step that had ended by then.
    pub(crate) began: Instant,
    expires: Instant,
    pub(crate) cluster: Option<RaftCluster>,
    pub(crate) valid: Option<ValidatedCluster>,
    pub(crate) pods: BTreeMap<Ordinal, Pod>,
    pub(crate) listeners: Listeners,
    /// Calls the members.
    pub(crate) admin: AdminConnector,
    /// Whether another installation of the operator owns the cluster, and so its layouts.
    pub(crate) anothers: bool,
    /// Whether members need a certificate of the operator that it has not read since it started.
    pub(crate) unread: bool,
    /// Whether members or retained volumes may hold keyspaces. The status of a recreated cluster does not say so yet.
    pub(crate) may_have_data: bool,
    map: ObservedMap,
    /// Empty without the map.
    pub(crate) tenants: TenantList,
    /// As the leader lists them.
    conditions: Conditions,
    /// Places in the map: of keyspaces by name, and of members by id.
    keyspaces: BTreeMap<String, usize>,
    members: BTreeMap<String, usize>,
    /// The ports of all keyspaces, and of deleted tenants.
    pub(crate) ports: BTreeSet<u16>,
}

/// The newest snapshot of a cluster. Layouts that ask while one is made wait for it.
#[derive(Default)]
pub(crate) struct SnapshotSlot(Mutex<Option<Arc<ClusterSnapshot>>>);

impl SnapshotSlot {
    /// Fails if the API server does not answer.
    pub(crate) async fn get(
        &self,
        context: &Context,
        namespace: &str,
        name: &str,
    ) -> Result<Arc<ClusterSnapshot>, Error> {
        let mut slot = self.0.lock().await;
        if let Some(snapshot) = slot.as_ref().filter(|snapshot| Instant::now() < snapshot.expires) {
            return Ok(Arc::clone(snapshot));
        }
        let snapshot = Arc::new(ClusterSnapshot::take(context, namespace, name).await?);
        *slot = Some(Arc::clone(&snapshot));
        Ok(snapshot)
    }

    #[cfg(test)]
    pub(crate) fn expire(&self) {
        *self.0.try_lock().expect("no reconciliation runs") = None;
    }
}

impl ClusterSnapshot {
    pub(crate) fn leader(&self) -> Result<&str, Error> {
        let leader = self.listeners.leader.as_deref();
        leader.ok_or_else(|| Error::Stale("there is no leader to ask".into()))
    }

    /// Whether the leader has answered.
    pub(crate) fn has_map(&self) -> bool {
        matches!(self.map, ObservedMap::Layout(_))
    }

    async fn take(context: &Context, namespace: &str, name: &str) -> Result<Self, Error> {
        let (began, key) = (Instant::now(), format!("{namespace}/{name}"));
        let (cluster, valid, objects) = if let Some(inputs) = context.memory().recall(&key) {
            (
                Some(inputs.cluster.clone()),
                Some(inputs.valid.clone()),
                inputs.objects.clone(),
            )
        } else {
            let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), namespace);
            let found = clusters.get_opt(name).await;
            let found = found.map_err(Error::kube(format!("read RaftCluster {name}")))?;
            let validated = found.as_ref().and_then(|raw| {
                let present = ValidatedCluster::try_from(raw).ok().map(|valid| (raw.clone(), valid));
                present.or_else(|| raw.last_valid())
            });
            let (effective, valid) = validated.unzip();
            let cluster = effective.or(found);
            let objects = match &cluster {
                Some(cluster) => read(&context.client, cluster).await?,
                None => Objects::default(),
            };
            (cluster, valid, objects)
        };
        let unread = objects.pods.values().any(has_tls) && !context.standings().contains_key(&key);
        let admin = context.admin(&key);
        let listeners = match &cluster {
            Some(cluster) => listeners(&admin, cluster, &objects).await,
            None => Listeners::default(),
        };
        let (map, tenants) = read_tenants(&admin, listeners.leader.as_deref(), None).await;
        let conditions = match listeners.leader.as_ref().filter(|_| tenants.is_some()) {
            Some(url) => logged(admin.at(url).conditions().await),
            None => None,
        };
        let (map, (tenants, conditions)) = match tenants.zip(conditions) {
            Some(listed) => (map, listed),
            None => (ObservedMap::NoLeader, Default::default()),
        };
        let (mut keyspaces, mut members, mut ports) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        if let ObservedMap::Layout(map) = &map {
            keyspaces.extend(map.keyspaces.iter().map(|keyspace| keyspace.name.clone()).zip(0..));
            members.extend(map.members.iter().map(|member| member.id.clone()).zip(0..));
            ports.extend(map.keyspaces.iter().filter_map(|keyspace| keyspace.port));
            ports.extend(tenants.tenants.iter().filter_map(|tenant| tenant.port));
        }
        let uid = cluster.as_ref().and_then(|cluster| cluster.metadata.uid.as_deref());
        let has_retained = objects.claims.values().any(|claim| made_by_another(claim, uid));
        Ok(Self {
            began,
            may_have_data: has_retained || listeners.leader.is_some(),
            expires: Instant::now() + MAX_AGE.max(began.elapsed()),
            anothers: cluster.as_ref().is_some_and(|cluster| is_anothers(context, cluster)),
            cluster,
            valid,
            pods: objects.pods,
            listeners,
            admin,
            unread,
            map,
            tenants,
            conditions,
            keyspaces,
            members,
            ports,
        })
    }

    pub(crate) fn tenant(&self, keyspace: &str) -> TenantStatus {
        TenantStatus::of(keyspace, &self.tenants, &self.conditions)
    }

    /// The part of the shard map that a keyspace's layout depends on.
    pub(crate) fn map_for(&self, keyspace: &str) -> ObservedMap {
        let ObservedMap::Layout(map) = &self.map else {
            return self.map.clone();
        };
        let find = |name: &str| self.keyspaces.get(name).map(|at| &map.keyspaces[*at]);
        let own = find(keyspace);
        let default = find(names::DEFAULT_KEYSPACE).filter(|_| keyspace != names::DEFAULT_KEYSPACE);
        let shards = own.iter().flat_map(|own| &own.shards);
        let ids = shards.flat_map(|shard| shard.voters.iter().chain(&shard.leader));
        let is_active = |(_, member): &(usize, &LayoutMember)| member.state == MemberState::Active;
        let active = map.members.iter().enumerate().filter(is_active).take(REPLICAS_MAX);
        let holders = ids.filter_map(|id| self.members.get(id).copied());
        let members: BTreeSet<usize> = holders.chain(active.map(|(at, _)| at)).collect();
        ObservedMap::Layout(LayoutStatus {
            version: map.version,
            members: members.into_iter().map(|at| map.members[at].clone()).collect(),
            keyspaces: own.into_iter().chain(default).cloned().collect(),
            operations: map
                .operations
                .iter()
                .filter(|one| one.keyspace == keyspace)
                .cloned()
                .collect(),
            suggested_splits: map
                .suggested_splits
                .iter()
                .filter(|one| one.keyspace == keyspace)
                .cloned()
                .collect(),
        })
    }
}

/// The part of a cluster's state that its keyspaces depend on.
pub(crate) fn cluster_seen(cluster: &RaftCluster) -> ClusterSeen {
    ClusterSeen {
        bootstrapped: cluster.status.as_ref().is_some_and(|status| status.bootstrapped),
        paused: cluster.spec.paused,
        deleting: cluster.meta().deletion_timestamp.is_some(),
        hibernating: cluster.spec.members == 0,
    }
}

/// Reads the shard map and then the tenants from the leader: both, or neither.
pub(crate) async fn read_tenants(
    admin: &AdminConnector,
    leader: Option<&str>,
    orders_of: Option<&str>,
) -> (ObservedMap, Option<TenantList>) {
    let read = async {
        let leader = admin.at(leader?);
        Some((
            logged(leader.layout().await)?,
            logged(leader.tenants_with_orders_of(orders_of).await)?,
        ))
    };
    read.await.map_or((ObservedMap::NoLeader, None), |(map, tenants)| {
        (ObservedMap::Layout(map), Some(tenants))
    })
}

fn logged<T>(read: Result<T, AdminError>) -> Option<T> {
    read.inspect_err(|error| tracing::info!(%error, "cannot read from the leader"))
        .ok()
}
