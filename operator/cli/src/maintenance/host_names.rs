//! `althing host-names`: the names by which clients reach the keyspace `default`.

use althing_admin::client::AdminError;
use althing_admin::host_names::{HostNames, IN_USE_SECONDS};
use althing_crds::RaftCluster;
use serde_json::json;

use super::args::Tenants;
use super::members::{Members, Purpose, Where};
use crate::args::Output;
use crate::error::Error;
use crate::show::{paint, print};
use crate::view::objects::rendered;
use crate::view::paint::{Paint, plain};

pub(super) async fn list(args: &Tenants, place: Where<'_>, cluster: &RaftCluster) -> Result<(), Error> {
    let members = Members::find(place, cluster, Purpose::Read).await?;
    let mut why = "no member runs".to_owned();
    for member in &members.reached {
        match member.admin.host_names().await.map_err(AdminError::cause) {
            Ok(names) if matches!(args.output, Output::Table | Output::Wide) => return print(&text(paint(), &names)),
            Ok(names) => return print(&rendered(args.output, &json!(names)).map_err(Error::Maintenance)?),
            Err(error) => why = format!("{}: {error}", member.name),
        }
    }
    Err(Error::Maintenance(format!(
        "no member lists host names ({why})\n  members before 0.2.0 know none; `althing status {}` shows the members",
        args.cluster
    )))
}

fn text(paint: Paint, names: &HostNames) -> String {
    let declared = names
        .declared
        .iter()
        .map(|name| [name.clone(), "yes".to_owned(), String::new()]);
    let undeclared = names.undeclared.values();
    let undeclared = undeclared.map(|used| [used.host.clone(), "no".to_owned(), used.connections.to_string()]);
    let rows = declared.chain(undeclared).map(|row| Vec::from(row.map(plain)));
    let mut text = paint.table(&["NAME", "DECLARED", "CONNECTIONS"], rows.collect());
    if names.refuses_undeclared {
        return text + "all other names are refused, but those of keyspaces\n";
    }
    text += "unknown names lead to the keyspace default; declare those that its clients use in spec.hostNames\n";
    if !names.unsure.is_empty() {
        text += &format!(
            "more may be in use at members that are silent, or have run for less than {} minutes: {}\n",
            IN_USE_SECONDS / 60,
            Vec::from_iter(names.unsure.iter().cloned()).join(", ")
        );
    }
    text
}
