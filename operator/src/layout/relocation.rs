//! A layout follows its tenant to another cluster: first its Service, which clients wait for, then its Secret, then its status. It is
//! a part of the layout's own reconciliation, so that no other points the Service back.

use std::time::Instant;

use althing_admin::migration::{Departure, DeparturePhase};
use althing_admin::tenants::{TenantPhase, parse_state_id};
use althing_crds::{ShardLayout, ValidatedCluster, names};
use althing_plan::Reason;
use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::Event;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::cache::{LayoutRecord, SharedRecord};
use super::service::ANNOTATION_MEMBERS;
use super::{NextTurn, status};
use crate::apply_status::Unseen;
use crate::cluster::apply::namespace_of;
use crate::cluster::build;
use crate::context::Context;
use crate::error::Error;
use crate::events;
use crate::finalizer::set_finalizer;
use crate::migration::MigrationCluster;
use crate::ownership::is_cluster;
use crate::runtime::turn;
use crate::tenant_mark::TenantMark;

/// `left` is what the present cluster says. Without it, a migration has seen its order done.
pub(super) async fn follow(
    context: &Context,
    raw: &ShardLayout,
    record: &mut LayoutRecord,
    shared: &SharedRecord,
    to: &str,
    left: Option<&Departure>,
) -> Result<NextTurn, Error> {
    let (keyspace, old) = (&raw.spec.keyspace, raw.status.clone().unwrap_or_default());
    let target = MigrationCluster::observe(context, &namespace_of(raw), to, keyspace).await?;
    let uid = left.map(|left| &left.uid).or(old.tenant_uid.as_ref());
    let state = target.state.as_ref();
    let tenant = state
        .and_then(|state| state.tenant.as_ref())
        .filter(|tenant| Some(&tenant.uid) == uid && tenant.phase != TenantPhase::Dropping);
    // It may have moved on since. A departure that is older than its arrival is gone by then.
    let has_moved_on = state.zip(left).is_some_and(|(state, left)| {
        let is_meant = parse_state_id(&left.to).is_some_and(|(cluster, _)| cluster == state.cluster);
        is_meant
            && left.phase == DeparturePhase::Moved
            && state.load.is_none()
            && state.departure.as_ref().is_some_and(|next| next.uid == left.uid)
    });
    let Some(cluster) = target
        .snapshot
        .valid
        .as_ref()
        .filter(|_| tenant.is_some() || has_moved_on)
    else {
        let Some(left) = left.filter(|_| state.is_none_or(|state| state.load.is_none())) else {
            return Ok(NextTurn::Soon);
        };
        if raw.metadata.deletion_timestamp.is_some() && (state.is_some() || target.snapshot.cluster.is_none()) {
            set_finalizer(context, raw, names::FINALIZER_KEYSPACE, false).await?;
            return Ok(NextTurn::Regular);
        }
        let message = format!(
            "tenant {0} has left for cluster {to}, which does not answer, or has it no more. If another cluster serves it, see \"If the source keeps the tenant closed\" in docs/operate/move-tenants.md. Only for a new, empty tenant of this name, run `althing purge {1} {0} --force --namespace {2}`",
            left.uid,
            raw.cluster_name(),
            namespace_of(raw)
        );
        status::write(context, raw, record, None, &status::blocked(Reason::Moved, &message)).await?;
        return Ok(NextTurn::Regular);
    };
    if let Some(tenant) = tenant {
        let mark = TenantMark {
            keyspace: keyspace.clone(),
            uid: Some(tenant.uid.clone()),
        };
        hand_over(context, raw, &mark, cluster, tenant.port).await?;
    }
    // The target's last snapshot may lack the tenant.
    (record.version, record.stepped_at) = (None, Some(Instant::now()));
    let mut new = old.clone();
    (new.moved_to, new.cluster, new.revocation) = (Some(to.to_owned()), Some(to.to_owned()), None);
    turn::write_status(context, raw, Unseen::Overwrite, &old, &new, |status| &status.conditions).await?;
    shared.ports.lock().remove(&raw.name_any());
    let subject = format!("keyspace {keyspace}");
    events::layout(
        context,
        raw,
        Reason::Moved.word(),
        &subject,
        format!("{subject} has moved to RaftCluster {to}"),
    )
    .await;
    Ok(NextTurn::Soon)
}

/// What to say if the layout's Service leads to a keyspace of the same name in another cluster.
pub(super) fn tenant_elsewhere(context: &Context, raw: &ShardLayout) -> Option<String> {
    let name = names::keyspace_service(&raw.name_any());
    let (cluster, service) = context.services.find(&namespace_of(raw), &name)?;
    (cluster != raw.cluster_name() && service.mark?.keyspace == raw.spec.keyspace).then(|| format!(
        "Service {name} leads to a tenant in RaftCluster {cluster}. For that tenant, delete this layout, and declare it with spec.clusterRef.name: {cluster}; for a new one, under another name"
    ))
}

/// The patch that gives an object of the tenant to its new cluster; `None` if it is another's, or that cluster's already.
fn adoption(found: &ObjectMeta, mark: &TenantMark, cluster: &ValidatedCluster) -> Option<Value> {
    let former = found.labels.as_ref()?.get(names::LABEL_KEYSPACE_OF)?;
    let kept = found
        .owner_references
        .iter()
        .flatten()
        .filter(|owner| !is_cluster(owner, former));
    let owners = Vec::from_iter(
        kept.cloned()
            .chain(build::metadata(cluster, String::new()).owner_references?),
    );
    let mut labels = names::labels(&cluster.name);
    labels.insert(names::LABEL_KEYSPACE_OF.to_owned(), cluster.name.clone());
    (TenantMark::read(found)? == *mark && *former != cluster.name).then(|| json!({"metadata": {"resourceVersion": found.resource_version, "labels": labels, "ownerReferences": owners}}))
}

/// The Service leads to all members at first: each serves the port, and the holders' pods may lack their label yet.
async fn hand_over(
    context: &Context,
    raw: &ShardLayout,
    mark: &TenantMark,
    cluster: &ValidatedCluster,
    port: Option<u16>,
) -> Result<(), Error> {
    let (namespace, how) = (namespace_of(raw), PatchParams::default());
    let (services, name) = (
        Api::<Service>::namespaced(context.client.clone(), &namespace),
        names::keyspace_service(&raw.name_any()),
    );
    let failed = || Error::kube(format!("redirect Service {name}"));
    if let Some((found, port)) = services.get_opt(&name).await.map_err(failed())?.zip(port)
        && let Some(mut patch) = adoption(&found.metadata, mark, cluster)
    {
        let mut spec = found.spec.unwrap_or_default();
        spec.ports
            .iter_mut()
            .flatten()
            .for_each(|client| client.target_port = Some(IntOrString::Int(port.into())));
        let former = spec.selector.into_iter().flatten().map(|(label, _)| (label, None));
        let selector = former.chain(
            names::selector(&cluster.name)
                .into_iter()
                .map(|(label, value)| (label, Some(value))),
        );
        patch["spec"] = json!({"selector": Value::from_iter(selector), "ports": spec.ports});
        patch["metadata"]["annotations"] = json!({ANNOTATION_MEMBERS: null});
        let patched = services
            .patch(&name, &how, &Patch::Merge(&patch))
            .await
            .map_err(failed())?;
        context.services.apply(None, &Event::Apply(patched));
    }
    let (secrets, name) = (
        Api::<Secret>::namespaced(context.client.clone(), &namespace),
        names::keyspace_secret(&raw.name_any()),
    );
    let failed = || Error::kube(format!("hand Secret {name} over"));
    let found = secrets.get_metadata_opt(&name).await.map_err(failed())?;
    if let Some(patch) = found.and_then(|found| adoption(&found.metadata, mark, cluster)) {
        secrets
            .patch(&name, &how, &Patch::Merge(&patch))
            .await
            .map_err(failed())?;
    }
    Ok(())
}
