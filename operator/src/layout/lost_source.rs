//! Decides about a tenant whose cluster was lost in a switch, and keeps it closed. No Job does that: the migration may be deleted,
//! and a person may have restored the tenant's backup in any cluster of the namespace.

use std::time::Instant;

use althing_admin::migration::{
    Departure, DepartureAction, DeparturePhase, LoadEvidence, LoadOutcome, PREPARATION_PATH, PreparationAction,
    SwitchStep,
};
use althing_admin::tenants::{TenantList, TenantPhase};
use althing_crds::{RaftCluster, RaftRestore, ShardLayout};
use althing_plan::Reason;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt};

use super::cache::LayoutRecord;
use super::snapshot::{ClusterSnapshot, cluster_seen};
use super::{NextTurn, status};
use crate::backup::Run;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::Error;
use crate::migration::{MigrationCluster, depart};

/// Opens the tenant or hands it over, or says why a person has to decide.
pub(super) async fn settle_freeze(
    context: &Context,
    raw: &ShardLayout,
    record: &mut LayoutRecord,
    source: &ClusterSnapshot,
    left: &Departure,
) -> Result<NextTurn, Error> {
    let (keyspace, to) = (&left.keyspace, &left.to_name);
    // This may take long, and the target's state must be fresh.
    let mut rival = find_restore(context, raw).await?;
    if rival.is_none() {
        rival = find_rival(context, raw, &left.uid).await?;
    }
    // One that ends meanwhile is seen before the clusters are asked, and one that is ordered meanwhile only afterwards.
    if rival.is_none() {
        rival = find_restore(context, raw).await?;
    }
    let target = MigrationCluster::observe(context, &namespace_of(raw), to, keyspace).await?;
    let step = target
        .state
        .as_ref()
        .map(|state| left.next_step(state, LoadEvidence::None));
    let obstacle = match step {
        Some(SwitchStep::TellSource(action)) => {
            depart(source, keyspace, &action).await?;
            None
        }
        // The copy may have been swapped in and purged, and this layout be meant for the name's next tenant.
        Some(SwitchStep::ThawIfUnrivalled(LoadOutcome::Dropped)) if rival.is_none() && !is_bound_to(raw, &left.uid) => {
            Some(format!(
                "this layout does not name it in spec.tenantUID, and {to} may have had it and deleted it"
            ))
        }
        Some(SwitchStep::ThawIfUnrivalled(outcome)) => {
            if rival.is_none() {
                thaw(source, &target, left, outcome).await?;
            }
            rival
        }
        _ => Some(format!("{to} does not say how that has ended")),
    };
    let Some(obstacle) = obstacle else {
        record.stepped_at = Some(Instant::now());
        return Ok(NextTurn::Soon);
    };
    let message = format!(
        "tenant {} was switching to cluster {to}, and stays closed here because {obstacle}; if that lasts, see \"If the source keeps the tenant closed\" in docs/operate/move-tenants.md",
        left.uid
    );
    status::write(context, raw, record, None, &status::blocked(Reason::Moved, &message)).await?;
    Ok(NextTurn::Regular)
}

/// Also aborts its prepared load, so that nobody swaps that in before the next Job releases it.
async fn thaw(
    source: &ClusterSnapshot,
    target: &MigrationCluster,
    left: &Departure,
    outcome: LoadOutcome,
) -> Result<(), Error> {
    let thawed = depart(source, &left.keyspace, &DepartureAction::Thaw(left.operation)).await?;
    let load = target.state.as_ref().and_then(|state| state.load.as_ref());
    let prepared = load.filter(|load| outcome == LoadOutcome::UnderWay && load.note.is_some());
    // Its mover may have handed it over just before.
    let Some(load) = prepared.filter(|_| thawed.departure.is_none()) else {
        return Ok(());
    };
    let (path, abort) = (
        PREPARATION_PATH.replace("{name}", &left.keyspace),
        PreparationAction::Abort(load.id),
    );
    let leader = target.snapshot.admin.at(target.snapshot.leader()?);
    leader.post(&path, &abort).await.map_err(|source| Error::Node {
        doing: format!("abort the load of keyspace {}", left.keyspace),
        source,
    })
}

fn is_bound_to(raw: &ShardLayout, uid: &str) -> bool {
    let known = raw.status.as_ref().and_then(|status| status.tenant_uid.as_deref());
    raw.spec.tenant_uid.as_deref().or(known) == Some(uid)
}

/// Says which restore may yet bring the tenant to another cluster.
async fn find_restore(context: &Context, raw: &ShardLayout) -> Result<Option<String>, Error> {
    let restores: Api<DeserializeGuard<RaftRestore>> = Api::namespaced(context.client.clone(), &namespace_of(raw));
    let listed = restores.list(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube("list each RaftRestore"))?.items.into_iter();
    let may_bring = |restore: &RaftRestore| {
        let spec = &restore.spec;
        let is_saved = spec.is_of_all() || spec.saved_keyspace.as_deref().unwrap_or(spec.target()) == raw.spec.keyspace;
        let is_elsewhere = spec.cluster_ref.name != raw.cluster_name();
        is_saved && is_elsewhere && !spec.test && spec.replace.is_none() && !restore.has_ended()
    };
    Ok(listed.filter_map(|one| one.0.ok()).find(may_bring).map(|restore| {
        let (name, cluster) = (restore.name_any(), &restore.spec.cluster_ref.name);
        format!("RaftRestore {name} has not ended, and may bring it to {cluster}")
    }))
}

/// Says which other cluster of the namespace has the tenant, or may have it.
async fn find_rival(context: &Context, raw: &ShardLayout, uid: &str) -> Result<Option<String>, Error> {
    let (namespace, source) = (namespace_of(raw), raw.cluster_name());
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let listed = clusters.list_metadata(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube("list each RaftCluster"))?;
    for name in listed.iter().map(ResourceExt::name_any).filter(|name| name != source) {
        let shared = context.layout_cache.shared(&format!("{namespace}/{name}"));
        let snapshot = shared.snapshot.get(context, &namespace, &name).await?;
        let has_run = snapshot
            .cluster
            .as_ref()
            .is_some_and(|raw| cluster_seen(raw).bootstrapped);
        if has_tenant(&snapshot.tenants, uid, source) {
            return Ok(Some(format!("RaftCluster {name} has it too")));
        } else if !snapshot.has_map() && (has_run || snapshot.may_have_data) {
            return Ok(Some(format!(
                "RaftCluster {name} does not answer, and may serve it from a backup"
            )));
        }
    }
    Ok(None)
}

/// Also if the tenant is on its way from there to another cluster than `source`.
fn has_tenant(list: &TenantList, uid: &str, source: &str) -> bool {
    let mut tenants = list.tenants.iter().filter(|tenant| tenant.uid == uid);
    let mut departures = list.departures.iter().filter(|left| left.uid == uid);
    tenants.any(|tenant| !matches!(tenant.phase, TenantPhase::Deleted | TenantPhase::Dropping))
        || departures.any(|left| left.phase == DeparturePhase::HandedOver && left.to_name != source)
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_admin::tenants::TenantInfo;

    #[test]
    fn a_cluster_that_has_deleted_a_tenant_or_sent_it_here_is_no_rival() {
        use DeparturePhase::{HandedOver, Moved};
        use TenantPhase::{Deleted, Dropping, Live, Loading};
        for (uid, phase, departure, is_rival) in [
            ("u", Live, None, true),
            ("u", Loading, None, true),
            ("other", Live, None, false),
            ("u", Deleted, None, false),
            ("u", Deleted, Some((HandedOver, "fourth")), true),
            ("u", Deleted, Some((HandedOver, "source")), false),
            ("u", Dropping, Some((Moved, "fourth")), false),
        ] {
            let (mut list, mut tenant) = (TenantList::default(), TenantInfo::default());
            (tenant.uid, tenant.phase) = (uid.to_owned(), phase);
            list.tenants.push(tenant);
            list.departures.extend(departure.map(|(phase, to)| Departure {
                uid: uid.to_owned(),
                phase,
                to_name: to.to_owned(),
                ..Departure::default()
            }));
            assert_eq!(has_tenant(&list, "u", "source"), is_rival, "{list:?}");
        }
    }
}
