//! Observes what a layout's reconciliation needs: its cluster, the cluster's other layouts, and the meta group's
//! leader.

use std::collections::BTreeMap;

use althing_crds::{RaftCluster, ShardLayout, TlsMode, ValidatedLayout, names};
use althing_plan::layout::ownership::LayoutClaim;
use althing_plan::layout::{ClusterSeen, LayoutObserved, Seen};
use althing_plan::told_hours;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Resource, ResourceExt};

use crate::admin::{AdminClient, AdminError};
use crate::apply::namespace_of;
use crate::certificates;
use crate::context::Context;
use crate::error::Error;
use crate::installation::is_anothers;
use crate::memory::Known;
use crate::observe::{Listeners, Objects, has_tls, listeners, read};

pub(super) struct ObservedLayout {
    /// For the planner.
    pub(super) observed: LayoutObserved,
    pub(super) cluster: Option<RaftCluster>,
    /// Admin URL of the member that leads the meta group.
    pub(super) leader: Option<String>,
    /// The ports of keyspaces that each serving member listens on.
    pub(super) ports: BTreeMap<String, Vec<u16>>,
    /// Whether a member is ready.
    pub(super) has_endpoint: bool,
    /// Calls the members.
    pub(super) admin: AdminClient,
    /// Whether another installation of the operator owns the cluster, and so its layouts.
    pub(super) anothers: bool,
    /// Whether members need a certificate of the operator that it has not read since it started.
    pub(super) unread: bool,
}

/// Fails if the API server does not answer.
pub(super) async fn observe(
    context: &Context,
    raw: &ShardLayout,
    layout: &ValidatedLayout,
) -> Result<ObservedLayout, Error> {
    let namespace = namespace_of(raw);
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let doing = format!("read RaftCluster {}", layout.cluster);
    let cluster = clusters.get_opt(&layout.cluster).await.map_err(Error::kube(doing))?;
    let cluster = cluster.as_ref().map(RaftCluster::effective);
    let objects = match &cluster {
        Some(cluster) => read(&context.client, cluster).await?,
        None => Objects::default(),
    };
    let claims = claims(context, &namespace, &layout.cluster).await?;
    ask(context, raw, cluster.as_ref(), &objects, claims).await
}

/// Asks the members only, because the API server's objects are known. The only exception is the Secret with the authorities of
/// a keyspace's clients, if its layout names one: no watch reports its changes.
pub(super) async fn recall(context: &Context, raw: &ShardLayout, known: &Known) -> Result<ObservedLayout, Error> {
    let claims = known.layouts.clone();
    ask(context, raw, Some(&known.cluster), &known.objects, claims).await
}

async fn ask(
    context: &Context,
    raw: &ShardLayout,
    cluster: Option<&RaftCluster>,
    objects: &Objects,
    claims: Vec<LayoutClaim>,
) -> Result<ObservedLayout, Error> {
    let namespace = namespace_of(raw);
    let key = format!("{namespace}/{}", raw.spec.cluster_ref.name);
    let unread = objects.pods.values().any(has_tls) && !context.standings().contains_key(&key);
    let admin = context.admin(&key);
    let Listeners {
        leader,
        ports,
        has_endpoint,
    } = match cluster {
        Some(cluster) => listeners(&admin, cluster, objects).await,
        None => Listeners::default(),
    };
    let observed = LayoutObserved {
        cluster: cluster.map(cluster_seen),
        claims,
        finalizer: raw.finalizers().iter().any(|name| name == names::FINALIZER_KEYSPACE),
        client_authorities: client_authorities(context, &namespace, raw, cluster).await?,
        told_hours: raw
            .status
            .iter()
            .flat_map(|status| &status.conditions)
            .find_map(|condition| told_hours(&condition.message)),
        layout: layout(&admin, leader.as_deref()).await,
    };
    Ok(ObservedLayout {
        observed,
        leader,
        ports,
        has_endpoint,
        admin,
        cluster: cluster.cloned(),
        anothers: cluster.is_some_and(|cluster| is_anothers(context, cluster)),
        unread,
    })
}

/// The authorities of the keyspace's own clients, for the planner. Fails if the API server does not answer.
async fn client_authorities(
    context: &Context,
    namespace: &str,
    raw: &ShardLayout,
    cluster: Option<&RaftCluster>,
) -> Result<Result<Option<String>, String>, Error> {
    let declared = raw.spec.tls.as_ref().and_then(|tls| tls.client_ca.as_ref());
    let Some(declared) = declared else {
        return Ok(Ok(None));
    };
    if cluster.is_some_and(|cluster| cluster.spec.tls.mode == TlsMode::Disabled) {
        return Ok(Err(format!(
            "spec.tls.clientCA needs TLS, and spec.tls.mode of RaftCluster {} is Disabled",
            raw.spec.cluster_ref.name
        )));
    }
    let found = certificates::client_authorities(context, namespace, &declared.secret_name).await?;
    Ok(found.map(Some))
}

/// The part of a cluster's state that its keyspaces depend on.
pub(crate) fn cluster_seen(cluster: &RaftCluster) -> ClusterSeen {
    ClusterSeen {
        bootstrapped: cluster.status.as_ref().is_some_and(|status| status.bootstrapped),
        paused: cluster.spec.paused,
        deleting: cluster.meta().deletion_timestamp.is_some(),
        stopped: cluster.spec.members == 0,
    }
}

/// Reads the shard map from the leader.
pub(crate) async fn layout(admin: &AdminClient, leader: Option<&str>) -> Seen {
    let Some(url) = leader else {
        return Seen::NoLeader;
    };
    match admin.layout(url).await {
        Ok(layout) => Seen::Layout(layout),
        // A member without this path knows no reason for the refusal either.
        Err(AdminError::Strange { status: 404, .. }) => Seen::NotServed,
        Err(error @ (AdminError::Silent { .. } | AdminError::Refused { .. } | AdminError::Strange { .. })) => {
            tracing::info!(%error, "cannot read the shard map from the leader");
            Seen::NoLeader
        }
    }
}

/// The keyspaces and ports that the layouts of a cluster claim. Reads only these few fields, so that a layout written
/// for a newer operator keeps its keyspace and port, and never stops the work on its cluster.
pub(crate) async fn claims(context: &Context, namespace: &str, cluster: &str) -> Result<Vec<LayoutClaim>, Error> {
    let kind = ApiResource::erase::<ShardLayout>(&());
    let layouts: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), namespace, &kind);
    let selected = ListParams::default().fields(&format!("spec.clusterRef.name={cluster}"));
    let listed = layouts
        .list(&selected)
        .await
        .map_err(Error::kube(format!("list the ShardLayouts of {cluster}")))?;
    Ok(listed
        .items
        .iter()
        .filter(|layout| layout.data["spec"]["clusterRef"]["name"] == cluster)
        .map(claim)
        .collect())
}

fn claim(layout: &DynamicObject) -> LayoutClaim {
    let spec = &layout.data["spec"];
    let born = layout.metadata.creation_timestamp.as_ref();
    LayoutClaim {
        layout: layout.name_any(),
        uid: layout.uid().unwrap_or_default(),
        born: born.map_or(0, |born| born.0.as_second()),
        keyspace: spec["keyspace"].as_str().unwrap_or(names::DEFAULT_KEYSPACE).to_owned(),
        port: spec["port"].as_u64().and_then(|port| u16::try_from(port).ok()),
    }
}
