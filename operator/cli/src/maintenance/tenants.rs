//! `althing tenants` and `althing purge`. They ask the members, because a deleted tenant has no layout.

use althing_admin::client::AdminError;
use althing_admin::migration::{DepartureAction, DeparturePhase};
use althing_admin::tenants::{PurgedTenant, TenantList, TenantPhase, state_id};
use althing_crds::names::{self, DEFAULT_KEYSPACE};
use althing_crds::{RaftCluster, ShardLayout};
use althing_plan::cluster::view::leader;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::json;

use super::args::{Purge, Tenants};
use super::members::{Member, Members, Purpose, Where};
use crate::args::Output;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::{paint, print, print_lines};
use crate::view::objects::rendered;
use crate::view::paint::plain;

/// The meta group's leader, and its list.
async fn read<'a>(members: &'a Members, cluster: &str) -> Result<(&'a Member, TenantList), Error> {
    let statuses = members.statuses().await;
    let name = leader(statuses.iter().map(|(_, status)| status)).map(|status| &status.name);
    let Some(member) = members.reached.iter().find(|member| Some(&member.name) == name) else {
        return Err(Error::Maintenance(format!(
            "no member that answers leads the cluster\n  `althing why {cluster}` says why"
        )));
    };
    let listed = member.admin.tenants().await.map_err(AdminError::cause).map_err(|why| {
        Error::Maintenance(format!(
            "{} lists no tenants: {why}\n  `althing status {cluster}` shows the members",
            member.name
        ))
    })?;
    Ok((member, listed))
}

pub(super) async fn list(args: &Tenants, place: Where<'_>, cluster: &RaftCluster) -> Result<(), Error> {
    let members = Members::find(place, cluster, Purpose::Read).await?;
    let (_, listed) = read(&members, &args.cluster).await?;
    let left = listed.departures.iter().map(|left| {
        let phase = format!("{:?} to {}", left.phase, left.to_name);
        Vec::from([left.keyspace.as_str(), &left.uid, &phase, "", "", ""].map(plain))
    });
    let rows = listed
        .tenants
        .iter()
        .filter(|tenant| listed.departure(&tenant.name).is_none())
        .map(|tenant| {
            let purge_at = tenant
                .purge_at
                .and_then(|at| Timestamp::from_second(at.cast_signed()).ok());
            let mut undeclared = cluster.status.iter().flat_map(|status| &status.undeclared_keyspaces);
            let note = if tenant.closing {
                ", may still serve"
            } else if tenant.name != DEFAULT_KEYSPACE && undeclared.any(|keyspace| keyspace.name == tenant.name) {
                ", no layout"
            } else {
                ""
            };
            vec![
                plain(&tenant.name),
                plain(&tenant.uid),
                plain(format!("{:?}{note}", tenant.phase)),
                plain(state_id(&listed.cluster, tenant.keyspace_id)),
                plain(tenant.port.map(|port| port.to_string()).unwrap_or_default()),
                plain(purge_at.map(|at| at.to_string()).unwrap_or_default()),
            ]
        });
    let purged = listed.purged.iter().map(|tenant| {
        let (name, phase) = erasure(tenant);
        Vec::from([name, &tenant.uid, &phase, "", "", ""].map(plain))
    });
    let retained = match place {
        Where::Kubernetes(kubernetes) if !listed.purged.is_empty() => retained_claims(kubernetes, cluster).await,
        Where::Kubernetes(_) | Where::ThisMachine => Ok(Vec::new()),
    };
    let retained = retained.inspect_err(|error| eprintln!("{error}")).unwrap_or_default();
    print(&match args.output {
        Output::Json | Output::Yaml => {
            let mut all = json!(listed);
            if !retained.is_empty() {
                all["retainedClaims"] = json!(retained);
            }
            rendered(args.output, &all).map_err(Error::Maintenance)?
        }
        Output::Table | Output::Wide => {
            let columns = ["KEYSPACE", "UID", "PHASE", "STATE", "PORT", "PURGE-AT"];
            let mut text = paint().table(&columns, rows.chain(left).chain(purged).collect());
            if !retained.is_empty() {
                let claims = retained.join(" ");
                text += &format!(
                    "\nNot erased, because no member uses them; delete them to erase them: the claims {claims}\n"
                );
            }
            text
        }
    })
}

/// The name and the phase of a purged tenant. An erased one has no name, which another may have by now.
fn erasure(tenant: &PurgedTenant) -> (&str, String) {
    if let Some(at) = tenant
        .erased_at
        .and_then(|at| Timestamp::from_second(at.cast_signed()).ok())
    {
        return ("", format!("Erased at {at}"));
    }
    let names = tenant.waits_for.join(", ");
    let phase = match tenant.unerased.saturating_sub(tenant.waits_for.len()) {
        0 => format!("Erasing at {names}"),
        more => format!("Erasing at {names} and {more} more"),
    };
    (&tenant.name, phase)
}

/// The cluster's volume claims that belong to none of its members.
async fn retained_claims(kubernetes: &Kubernetes, cluster: &RaftCluster) -> Result<Vec<String>, Error> {
    let (claims, selector) = (
        kubernetes.api::<PersistentVolumeClaim>(),
        names::selector_string(&cluster.name_any()),
    );
    let listed = claims.list_metadata(&ListParams::default().labels(&selector)).await;
    let listed = listed.map_err(|error| kubernetes.failed("cannot look for retained claims", error))?;
    let members = cluster.status.iter().flat_map(|status| &status.members);
    let used = Vec::from_iter(
        members
            .filter(|member| member.member_id.is_some())
            .map(|member| names::volume_of(&member.name)),
    );
    Ok(listed
        .iter()
        .map(ResourceExt::name_any)
        .filter(|claim| !used.contains(claim))
        .collect())
}

pub(super) async fn purge(
    args: &Purge,
    place: Where<'_>,
    (cluster, layouts): &(RaftCluster, Vec<ShardLayout>),
) -> Result<(), Error> {
    let members = Members::find(place, cluster, Purpose::Change).await?;
    let Purge { cluster, uid, force } = args;
    let (leader, listed) = read(&members, cluster).await?;
    if let Some(left) = listed.departures.iter().find(|left| left.uid == *uid) {
        let declared = layouts.iter().find(|layout| layout.spec.keyspace == left.keyspace);
        // The member refuses to forget one that has not moved, and says why.
        if let Some(layout) = declared.filter(|_| !force && left.phase == DeparturePhase::Moved) {
            return Err(Error::Maintenance(format!(
                "ShardLayout {} still declares {} in {cluster}, and would get a new, empty tenant without users at its address\n  \
                 first move the layout to {}, or add --force if you want that",
                layout.name_any(),
                left.keyspace,
                left.to_name
            )));
        }
        let forget = DepartureAction::Forget(left.operation);
        leader
            .admin
            .depart(&left.keyspace, &forget)
            .await
            .map_err(AdminError::cause)
            .map_err(Error::Maintenance)?;
        return print_lines(&[format!(
            "the name {} is free in {cluster}; tenant {uid} has left for {}, and its layout must name the cluster that serves it",
            left.keyspace, left.to_name
        )]);
    }
    let Some(tenant) = listed.tenants.iter().find(|tenant| tenant.uid == *uid) else {
        if let Some(purged) = listed.purged.iter().rfind(|tenant| tenant.uid == *uid) {
            return print_lines(&[format!("tenant {uid} is purged already: {}", erasure(purged).1)]);
        }
        return Err(Error::Maintenance(format!(
            "{cluster} has no tenant {uid}\n  `althing tenants {cluster}` lists the UIDs"
        )));
    };
    let name = &tenant.name;
    if tenant.phase == TenantPhase::Deleted {
        leader
            .admin
            .delete_tenant(uid, 0)
            .await
            .map_err(AdminError::cause)
            .map_err(Error::Maintenance)?;
    } else if tenant.phase != TenantPhase::Dropping {
        return Err(Error::Maintenance(format!(
            "tenant {uid} (keyspace {name}) is not deleted\n  first delete its ShardLayout, with deletionPolicy Delete"
        )));
    }
    print_lines(&[format!(
        "tenant {uid} (keyspace {name}) is being purged; its backups stay\n`althing tenants {cluster}` shows when all members have erased it"
    )])
}
