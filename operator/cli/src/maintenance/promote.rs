//! `althing promote`: shows what a promotion gives up, and writes the order into a cluster.

use std::collections::BTreeMap;

use althing_crds::names::{DEFAULT_KEYSPACE, LABEL_POOL};
use althing_crds::{LocationStatus, OtherHomeStatus, Promotion, RaftCluster, RaftClusterPool, ShardLayout};
use althing_plan::Reason;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;

use super::args::Promote;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::print_lines;

/// Names of keyspaces in one line.
const NAMES_MAX: usize = 8;

fn describe(home: &OtherHomeStatus) -> String {
    let name = home.name.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
    let saved = home.saved_until.as_ref().map_or_else(
        || "as its last backup has them".to_owned(),
        |until| format!("saved at least until {}", until.0),
    );
    format!(
        "cluster {}{name}: {} {}, {saved}",
        home.cluster_id,
        home.keyspaces,
        if home.keyspaces == 1 { "keyspace" } else { "keyspaces" }
    )
}

fn location(cluster: &RaftCluster) -> Result<LocationStatus, String> {
    let name = cluster.name_any();
    if althing_plan::backup::homes::location(cluster).is_none() {
        return Err(format!(
            "RaftCluster {name} has no bucket in spec.backup\n  name the one that the other clusters have saved to"
        ));
    }
    Ok(cluster
        .status
        .as_ref()
        .and_then(|status| status.location.clone())
        .unwrap_or_default())
}

/// The order for all tenants, and the clusters that it takes them from. Pure.
fn order(cluster: &RaftCluster, named: &[String]) -> Result<(Promotion, Vec<OtherHomeStatus>), String> {
    let (name, status, location) = (
        cluster.name_any(),
        cluster.status.clone().unwrap_or_default(),
        location(cluster)?,
    );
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
        Promotion {
            from,
            to,
            ..Promotion::default()
        },
        homes,
    ))
}

/// The layouts of the namespace that an order for these keyspaces concerns, each with its lag. The homes have so many `tenants`. Pure.
fn standbys(layouts: &[ShardLayout], keyspaces: &[String], tenants: usize) -> Result<Vec<String>, String> {
    let is_standby = |layout: &&ShardLayout| {
        // A name that no home has gets no keyspace.
        let created = layout.status.iter().filter(|status| status.current_shards > 0);
        let mut conditions = created.flat_map(|status| &status.conditions);
        conditions.any(|one| one.type_ == "Ready" && one.reason == Reason::HomeElsewhere)
    };
    let is_meant = |layout: &&ShardLayout| keyspaces.is_empty() || keyspaces.contains(&layout.spec.keyspace);
    let meant = Vec::from_iter(layouts.iter().filter(is_standby).filter(is_meant));
    let lacks = |name: &&String| *name != DEFAULT_KEYSPACE && meant.iter().all(|layout| layout.spec.keyspace != **name);
    if let Some(name) = keyspaces.iter().find(lacks) {
        let advice = match layouts.iter().find(|layout| layout.spec.keyspace == *name) {
            Some(layout) => format!(
                "it may serve here already; see `kubectl get shardlayout {}`",
                layout.name_any()
            ),
            None => "check the name with `kubectl get shardlayouts`, or apply its ShardLayout here".to_owned(),
        };
        return Err(format!("this namespace has no standby of keyspace {name}\n  {advice}"));
    }
    let mut by_lag = BTreeMap::<(bool, Option<i64>), Vec<&str>>::new();
    for (layout, status) in meant
        .iter()
        .filter_map(|layout| Some((layout, layout.status.as_ref()?)))
    {
        let is_degraded = (status.conditions.iter()).any(|one| one.type_ == "Degraded" && one.status == "True");
        let state = (is_degraded, status.standby_lag_seconds.filter(|_| !is_degraded));
        by_lag.entry(state).or_default().push(&layout.spec.keyspace);
    }
    let line = |(state, names): ((bool, Option<i64>), Vec<&str>)| {
        let state = match state {
            (true, _) => "may stay closed or lose keys, as their layouts say".to_owned(),
            (false, None) => "not loaded yet".to_owned(),
            (false, Some(lag)) => format!("at most {lag} s behind"),
        };
        let more = if names.len() > NAMES_MAX {
            format!(" and {} more", names.len() - NAMES_MAX)
        } else {
            String::new()
        };
        format!("{state}: {}{more}", names[..names.len().min(NAMES_MAX)].join(", "))
    };
    let declared = meant.iter().filter(|layout| layout.spec.keyspace != DEFAULT_KEYSPACE);
    let undeclared = Some(tenants.saturating_sub(declared.count())).filter(|count| *count > 0 && keyspaces.is_empty());
    let undeclared = undeclared.map(|count| {
        format!("without a standby here, so after --force they serve nowhere until their layouts are applied here: {count} more")
    });
    Ok(by_lag.into_iter().map(line).chain(undeclared).collect())
}

async fn new_order(args: &Promote, cluster: &RaftCluster, kubernetes: &Kubernetes) -> Result<Promotion, Error> {
    let (all, homes) = order(cluster, &args.from).map_err(Error::Maintenance)?;
    let layouts = kubernetes.api::<ShardLayout>().list(&ListParams::default()).await;
    let layouts = layouts.map_err(|error| kubernetes.failed("cannot list the layouts", error))?;
    // Each has a `default`.
    let tenants = homes
        .iter()
        .map(|home| usize::try_from(home.keyspaces - 1).unwrap_or(0))
        .sum();
    print_lines(
        &[
            homes.iter().map(describe).collect(),
            standbys(&layouts.items, &args.keyspace, tenants).map_err(Error::Maintenance)?,
        ]
        .concat(),
    )?;
    if !args.force && !args.planned {
        return Err(Error::Maintenance(
            "nothing was changed\n  --planned loses nothing, and needs these clusters' consent. --force gives up all writes that they have \
             not saved; one that still runs serves until it reads the location"
                .to_owned(),
        ));
    }
    let mut order = Promotion {
        keyspaces: Some(args.keyspace.clone()).filter(|named| !named.is_empty()),
        force: args.force,
        id: Some(format!("{:.0}", Timestamp::now())),
        ..all
    };
    // The same command once more must not undo an order that is under way, or ask for another consent.
    let present = cluster
        .spec
        .backup
        .as_ref()
        .and_then(|backup| backup.promotion.as_ref());
    let is_same = |present: &&Promotion| {
        args.planned
            && Promotion {
                id: order.id.clone(),
                ..(*present).clone()
            } == order
    };
    if let Some(present) = present
        .filter(is_same)
        .filter(|_| location(cluster).is_ok_and(|location| location.is_promoting))
    {
        order.id.clone_from(&present.id);
    }
    Ok(order)
}

fn subject(order: &Promotion) -> String {
    let named = order.keyspaces.as_ref();
    named.map_or_else(|| "all tenants".to_owned(), |named| named.join(", "))
}

/// The cluster whose status tells of the location, and the name of its pool, which gives the order to all its clusters.
async fn carrier(name: &str, kubernetes: &Kubernetes) -> Result<(RaftCluster, Option<String>), Error> {
    let pool_of = |cluster: &RaftCluster| cluster.labels().get(LABEL_POOL).cloned();
    let unknown = match kubernetes.cluster(name).await {
        Ok((cluster, _)) => return Ok((cluster.clone(), pool_of(&cluster))),
        Err(unknown) => unknown,
    };
    let pool = kubernetes.named::<RaftClusterPool>(name).await?.ok_or(unknown)?;
    let (mut clusters, _) = kubernetes.objects(false).await?;
    clusters.retain(|cluster| {
        pool_of(cluster) == pool.metadata.name && location(cluster).is_ok_and(|one| one.created_at.is_some())
    });
    // The target of an order that is under way, or else one that stays.
    let rank = |cluster: &RaftCluster| {
        let is_promoting = location(cluster).is_ok_and(|location| location.is_promoting);
        (
            !is_promoting,
            pool.spec.drain.contains(&cluster.name_any()),
            cluster.creation_timestamp(),
        )
    };
    let cluster = clusters.into_iter().min_by_key(rank).ok_or_else(|| {
        Error::Maintenance(format!(
            "no cluster of RaftClusterPool {name} has read its location\n  `althing why {name}` says why"
        ))
    })?;
    Ok((cluster, pool.metadata.name))
}

pub(super) async fn run(args: &Promote, kubernetes: &Kubernetes) -> Result<(), Error> {
    let (cluster, pool) = carrier(&args.cluster, kubernetes).await?;
    let is_pool = pool.is_some();
    let (kind, name) = pool.map_or_else(|| ("raftcluster", cluster.name_any()), |pool| ("raftclusterpool", pool));
    let namespace = cluster.namespace().unwrap_or_default();
    let watch = format!("`kubectl get shardlayouts -n {namespace}` shows");
    let present = cluster
        .spec
        .backup
        .as_ref()
        .and_then(|backup| backup.promotion.as_ref());
    let (promotion, outcome) = if args.cancel {
        location(&cluster).map_err(Error::Maintenance)?;
        let state = if present.is_some() {
            "has no order any more"
        } else {
            "had no order"
        };
        (None, format!("{state}; {watch} which tenants have switched already"))
    } else if args.consent {
        let request = location(&cluster).map_err(Error::Maintenance)?.request.ok_or_else(|| {
            Error::Maintenance(format!(
                "no planned promotion waits for the consent of RaftCluster {name}\n  run `promote --planned` at the other site, and wait half a minute"
            ))
        })?;
        let outcome = format!(
            "hands {} over to cluster {}; {watch} each as HomeElsewhere then",
            subject(&request),
            request.to
        );
        (Some(request), outcome)
    } else {
        let next = if args.force {
            format!("is promoted; {watch} each tenant as ready once it is loaded")
        } else {
            format!("waits for the home; in its namespace, run `kubectl althing promote {name} --consent`")
        };
        (Some(new_order(args, &cluster, kubernetes).await?), next)
    };
    let is_pending = location(&cluster).is_ok_and(|location| location.is_promoting);
    let replaced = present.filter(|present| is_pending && promotion.as_ref().is_some_and(|order| order != *present));
    let mut lines = Vec::from_iter(replaced.map(|order| {
        format!(
            "the planned promotion of {} is cancelled; a cluster has one order",
            subject(order)
        )
    }));
    let (order, how) = (
        json!({"promotion": promotion.as_ref().map(Promotion::merge_patch)}),
        PatchParams::default(),
    );
    let patched = if is_pool {
        let (pools, patch) = (
            kubernetes.api::<RaftClusterPool>(),
            Patch::Merge(json!({"spec": order})),
        );
        pools.patch(&name, &how, &patch).await.map(drop)
    } else {
        let (clusters, patch) = (
            kubernetes.api::<RaftCluster>(),
            Patch::Merge(json!({"spec": {"backup": order}})),
        );
        clusters.patch(&name, &how, &patch).await.map(drop)
    };
    patched.map_err(|error| kubernetes.failed(&format!("cannot change {kind}/{name}"), error))?;
    lines.push(format!("{}: {kind}/{name} {outcome}", kubernetes.place()));
    print_lines(&lines)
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
    fn standbys_are_shown_by_their_lag_and_a_name_without_one_is_refused() {
        let layout = |(name, reason, lag): (&str, &str, Option<i64>)| {
            let ready = json!({"type": "Ready", "status": "False", "reason": reason, "message": "", "lastTransitionTime": "2027-01-01T00:00:00Z"});
            let (spec, status) = (
                json!({"clusterRef": {"name": "cp"}, "keyspace": name}),
                json!({"conditions": [ready], "standbyLagSeconds": lag, "currentShards": u8::from(name != "typo")}),
            );
            serde_json::from_value(json!({"metadata": {}, "spec": spec, "status": status})).unwrap()
        };
        let layouts = [
            ("a", "HomeElsewhere", Some(30)),
            ("b", "HomeElsewhere", None),
            ("own", "AsDeclared", None),
            ("typo", "HomeElsewhere", None),
        ]
        .map(layout);
        assert_eq!(
            standbys(&layouts, &[], 2).unwrap(),
            ["not loaded yet: b", "at most 30 s behind: a"]
        );
        assert!(standbys(&layouts, &[], 7).unwrap()[2].ends_with("are applied here: 5 more"));
        for name in ["own", "typo"] {
            let refusal = standbys(&layouts, &[name.to_owned()], 2).unwrap_err();
            assert!(refusal.contains(&format!("no standby of keyspace {name}")), "{refusal}");
        }
    }

    #[test]
    fn all_other_homes_are_replaced_unless_one_may_be_a_rehearsal() {
        let home = |id: &str, name: Option<&str>| json!({"clusterId": id, "name": name, "keyspaces": 3});
        let fleet = cluster(&json!({"otherHomes": [home("a", Some("cp")), home("b", Some("next"))]}));
        let (promotion, homes) = order(&fleet, &[]).unwrap();
        assert_eq!(
            json!(promotion),
            json!({"from": ["a", "b"], "to": "new", "force": false})
        );
        assert_eq!(
            describe(&homes[1]),
            "cluster b (next): 3 keyspaces, as its last backup has them"
        );
        let histories = cluster(&json!({"otherHomes": [home("a", None), home("b", None)]}));
        assert_eq!(order(&histories, &["b".to_owned()]).unwrap().0.from, ["b"]);
        for (cluster, named, says) in [
            (&histories, None, "rehearsal"),
            (&fleet, Some("c"), "no tenants of cluster c"),
            (&cluster(&json!({})), None, "no other cluster"),
        ] {
            let refusal = order(cluster, &Vec::from_iter(named.map(str::to_owned))).unwrap_err();
            assert!(refusal.contains(says), "{refusal}");
        }
    }
}
