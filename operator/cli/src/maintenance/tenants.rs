//! `althing tenants` and `althing purge`. They ask the members, because a deleted tenant has no layout.

use althing_admin::client::AdminError;
use althing_admin::migration::{DepartureAction, DeparturePhase};
use althing_admin::tenants::{TenantList, TenantPhase, state_id};
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{RaftCluster, ShardLayout};
use althing_plan::cluster::view::leader;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

use super::args::{Purge, Tenants};
use super::members::{Member, Members, Purpose, Where};
use crate::args::Output;
use crate::error::Error;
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
    print(&match args.output {
        Output::Json | Output::Yaml => rendered(args.output, &json!(listed)).map_err(Error::Maintenance)?,
        Output::Table | Output::Wide => paint().table(
            &["KEYSPACE", "UID", "PHASE", "STATE", "PORT", "PURGE-AT"],
            rows.chain(left).collect(),
        ),
    })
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
        "tenant {uid} (keyspace {name}) is being purged; its backups stay"
    )])
}
