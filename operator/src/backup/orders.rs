//! Records rollbacks in the database, which alone remembers that one is spent when its object is recreated.

use std::collections::BTreeMap;

use althing_admin::client::AdminConnector;
use althing_admin::tenants::{Order, OrderState};
use althing_crds::{KeyspaceReplacement, RaftCluster};
use althing_plan::backup::rollback::Rollback;
use althing_plan::backup::run::{COMPLETE, RunPlan};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use parking_lot::{Mutex, MutexGuard};
use serde_json::json;

use super::Run;
use super::observe::ObservedRun;
use crate::cluster::apply::namespace_of;
use crate::cluster::observe::{leader_url, read, recorded_id};
use crate::context::Context;
use crate::error::Error;
use crate::layout::read_tenants;
use crate::runtime::installation::is_anothers;

/// On an ended rollback that no database can record yet, with its `saveAs`. Velero keeps it.
const ANNOTATION_SPENT: &str = "althing.dev/spent-order";

#[derive(PartialEq, Eq)]
struct OrderReceipt {
    restore_uid: Option<String>,
    /// Of the cluster that has the record.
    cluster_id: Option<String>,
}

/// Has one entry for each ended rollback, by `namespace/name`.
#[derive(Default)]
pub(crate) struct RecordedOrders(Mutex<BTreeMap<String, OrderReceipt>>);

impl RecordedOrders {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, OrderReceipt>> {
        self.0.lock()
    }

    fn entry<K: Run>(run: &K, cluster_id: Option<&str>) -> (String, OrderReceipt) {
        (
            format!("{}/{}", namespace_of(run), run.name_any()),
            OrderReceipt {
                restore_uid: run.uid(),
                cluster_id: cluster_id.map(str::to_owned),
            },
        )
    }

    /// Whether this is a rollback that the cluster may not know of.
    pub(crate) fn lacks<K: Run>(&self, run: &K, cluster: &RaftCluster) -> bool {
        let (key, value) = Self::entry(run, recorded_id(cluster));
        run.replacement().is_some() && self.all().get(&key) != Some(&value)
    }

    pub(crate) fn forget(&self, namespace: &str, name: &str) {
        self.all().remove(&format!("{namespace}/{name}"));
    }
}

async fn record<K: Run>(
    admin: &AdminConnector,
    leader: &str,
    raw: &K,
    id: &str,
    state: OrderState,
) -> Result<Order, Error> {
    let order = Order {
        keyspace: raw.wanted().keyspace,
        id: id.to_owned(),
        holder: raw.uid().unwrap_or_default(),
        state,
    };
    admin
        .at(leader)
        .record_order(&order)
        .await
        .map_err(|source| Error::Node {
            doing: format!("record order {id} for keyspace {}", order.keyspace),
            source,
        })
}

/// Plans a rollback, after it has recorded what the planner asks for.
pub(super) async fn plan<K: Run>(
    raw: &K,
    replace: &KeyspaceReplacement,
    world: &ObservedRun,
) -> Result<RunPlan, Error> {
    let mut rollback = Rollback::new(replace.clone(), raw.uid().unwrap_or_default());
    rollback.tenants.clone_from(&world.tenants);
    rollback.predates_restore = world.predates_restore;
    rollback.is_marked_spent = raw.annotations().get(ANNOTATION_SPENT) == Some(&replace.save_as);
    let mut planned = rollback.plan(&raw.wanted(), &world.observed);
    if let (Some(state), Some(leader), Some(tenants)) = (planned.record, &world.leader, &mut rollback.tenants) {
        tenants.orders = vec![record(&world.admin, leader, raw, &replace.save_as, state).await?];
        planned = rollback.plan(&raw.wanted(), &world.observed);
    }
    match planned.record {
        Some(_) => Err(Error::Stale(format!("order {} is not recorded yet", replace.save_as))),
        None => Ok(planned.run),
    }
}

/// Records a rollback that ended under an earlier operator, or after the backup that its cluster was restored from. Returns whether
/// nothing is left to record.
pub(super) async fn record_ended<K: Run>(context: &Context, raw: &K) -> Result<bool, Error> {
    let Some(id) = raw
        .replacement()
        .filter(|_| raw.has_ended())
        .map(|replace| &replace.save_as)
    else {
        return Ok(true);
    };
    let (namespace, name) = (namespace_of(raw), raw.wanted().cluster);
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let cluster = clusters
        .get_opt(&name)
        .await
        .map_err(Error::kube(format!("read RaftCluster {name}")))?;
    if let Some(cluster) = &cluster {
        if is_anothers(context, cluster) || !context.recorded_orders.lacks(raw, cluster) {
            return Ok(true);
        }
        let admin = context.admin(&format!("{namespace}/{name}"));
        let leader = leader_url(&admin, cluster, &read(&context.client, cluster).await?).await;
        let (_, tenants) = read_tenants(&admin, leader.as_deref(), None).await;
        if let Some((leader, tenants)) = leader.zip(tenants) {
            let is_done = raw.run_status().and_then(|status| status.phase.as_deref()) == Some(COMPLETE);
            record(
                &admin,
                &leader,
                raw,
                id,
                if is_done { OrderState::Done } else { OrderState::Failed },
            )
            .await?;
            context
                .recorded_orders
                .all()
                .extend([RecordedOrders::entry(raw, Some(&tenants.cluster))]);
            return Ok(true);
        }
    }
    if raw.annotations().get(ANNOTATION_SPENT) != Some(id) {
        let patch = json!({"metadata": {"uid": raw.uid(), "annotations": {ANNOTATION_SPENT: id}}});
        let objects: Api<K> = Api::namespaced(context.client.clone(), &namespace);
        let marked = objects
            .patch(&raw.name_any(), &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        marked.map_err(Error::kube(format!("mark order {id} as spent")))?;
    }
    Ok(cluster.is_none())
}
