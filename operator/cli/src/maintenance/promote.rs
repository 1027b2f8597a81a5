//! `althing promote`: shows what a promotion gives up, and writes the order into a cluster.

use althing_crds::{OtherHomeStatus, Promotion, RaftCluster};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::args::Promote;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::print_lines;

fn describe(home: &OtherHomeStatus) -> String {
    let name = home.name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
    let saved = home.saved_until.as_ref().map_or_else(
        || "as its last backup has them".to_owned(),
        |until| format!("saved at least until {}", until.0),
    );
    format!(
        "cluster {}{name}: {} keyspaces, {saved}",
        home.cluster_id, home.keyspaces
    )
}

/// The order, and a line about each cluster that it replaces. Pure.
fn order(cluster: &RaftCluster, named: &[String]) -> Result<(Promotion, Vec<String>), String> {
    let (name, status) = (cluster.name_any(), cluster.status.clone().unwrap_or_default());
    if althing_plan::backup::homes::location(cluster).is_none() {
        return Err(format!(
            "RaftCluster {name} has no bucket in spec.backup\n  name the one that the lost clusters have saved to"
        ));
    }
    let location = status.location.unwrap_or_default();
    if let Some(successor) = location.superseded_by {
        return Err(format!(
            "cluster {successor} has replaced RaftCluster {name}\n  delete it with its volumes, apply it again, and promote the new one"
        ));
    }
    let (Some(to), false) = (status.cluster_id, location.other_homes.is_empty()) else {
        return Err(format!(
            "RaftCluster {name} knows of no other cluster in its location\n  `althing why {name}` says whether it has read that"
        ));
    };
    let mut homes = location.other_homes;
    let all = Vec::from_iter(homes.iter().map(describe)).join("\n  ");
    if let Some(unknown) = named.iter().find(|id| homes.iter().all(|home| home.cluster_id != **id)) {
        return Err(format!(
            "the location has no tenants of cluster {unknown}, but of these:\n  {all}"
        ));
    }
    homes.retain(|home| named.is_empty() || named.contains(&home.cluster_id));
    if homes.iter().filter(|home| home.name.is_none()).count() > 1 {
        return Err(format!(
            "several clusters have written here, and one may be a rehearsal; name one with --from:\n  {all}"
        ));
    }
    let from = homes.iter().map(|home| home.cluster_id.clone()).collect();
    Ok((
        Promotion { from, to, force: true },
        homes.iter().map(describe).collect(),
    ))
}

pub(super) async fn run(args: &Promote, kubernetes: &Kubernetes) -> Result<(), Error> {
    let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
    let (promotion, replaced) = order(&cluster, &args.from).map_err(Error::Maintenance)?;
    print_lines(&replaced)?;
    if !args.force {
        return Err(Error::Maintenance(
            "nothing was changed\n  --force gives up all writes that these clusters have not saved. One whose time above advances \
             within minutes still runs: it serves on until it reads the location, and then stops"
                .to_owned(),
        ));
    }
    let (clusters, name): (Api<RaftCluster>, _) = (kubernetes.api(), cluster.name_any());
    let patch = Patch::Merge(json!({"spec": {"backup": {"promotion": promotion}}}));
    let patched = clusters.patch(&name, &PatchParams::default(), &patch).await;
    patched.map_err(|error| kubernetes.failed(&format!("cannot change raftcluster/{name}"), error))?;
    print_lines(&[format!(
        "{}: raftcluster/{name} is promoted; `kubectl get shardlayouts -n {}` shows each tenant as ready once it is loaded",
        kubernetes.place(),
        cluster.namespace().unwrap_or_default()
    )])
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn cluster(location: &Value) -> RaftCluster {
        let backup = json!({"storage": {"s3": {"bucket": "b", "folder": "f"}}});
        let spec = json!({"version": "0.2.0", "storage": {"size": "1Gi"}, "backup": backup});
        let status = json!({"clusterId": "new", "location": location});
        serde_json::from_value(json!({"metadata": {"name": "cp"}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn all_other_homes_are_replaced_unless_one_may_be_a_rehearsal() {
        let home = |id: &str, name: Option<&str>| json!({"clusterId": id, "name": name, "keyspaces": 3});
        let fleet = cluster(&json!({"otherHomes": [home("a", Some("cp")), home("b", Some("next"))]}));
        let (promotion, lines) = order(&fleet, &[]).unwrap();
        assert_eq!(
            json!(promotion),
            json!({"from": ["a", "b"], "to": "new", "force": true})
        );
        assert_eq!(lines[1], "cluster b (next): 3 keyspaces, as its last backup has them");
        let histories = cluster(&json!({"otherHomes": [home("a", None), home("b", None)]}));
        assert_eq!(order(&histories, &["b".to_owned()]).unwrap().0.from, ["b"]);
        for (cluster, named, says) in [
            (&histories, None, "rehearsal"),
            (&fleet, Some("c"), "no tenants of cluster c"),
            (&cluster(&json!({})), None, "no other cluster"),
            (&cluster(&json!({"supersededBy": "c"})), None, "has replaced"),
        ] {
            let refusal = order(cluster, &Vec::from_iter(named.map(str::to_owned))).unwrap_err();
            assert!(refusal.contains(says), "{refusal}");
        }
    }
}
