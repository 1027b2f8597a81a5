//! Explains a pool or a claim.

use althing_crds::{KeyspaceClaim, RaftClusterPool};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::ResourceExt;

use super::objects::outdated;
use super::shards::size;

fn verdict(meta: &ObjectMeta, observed: Option<i64>, conditions: &[Condition]) -> Vec<String> {
    let old =
        outdated(meta, observed).then(|| "The newest spec is not seen yet; this is about an older one.".to_owned());
    let ready = conditions.iter().filter(|one| one.type_ == "Ready");
    let ready = ready.map(|one| format!("Ready is {} ({}): {}.", one.status, one.reason, one.message));
    old.into_iter().chain(ready).collect()
}

pub(crate) fn why_claim(claim: &KeyspaceClaim) -> Vec<String> {
    let (name, pool) = (
        claim.name_any(),
        format!("{}/{}", claim.pool_namespace(), claim.spec.pool_ref.name),
    );
    let Some(status) = &claim.status else {
        return vec![format!(
            "KeyspaceClaim {name} has no status yet; the operator must watch its namespace."
        )];
    };
    let mut lines = vec![match status.layout.as_ref().zip(status.cluster.as_ref()) {
        Some((layout, cluster)) => {
            format!("{name} is bound to pool {pool}: ShardLayout {layout} in RaftCluster {cluster}.")
        }
        None => format!("{name} is not bound to pool {pool}."),
    }];
    let access = status.endpoint.as_ref().zip(status.secret_name.as_ref());
    lines.extend(access.map(|(endpoint, secret)| format!("Clients reach it at {endpoint}, with Secret {secret}.")));
    let space = status.size.as_ref().zip(status.quota.as_ref());
    lines.extend(space.map(|(size, quota)| format!("It holds {size}, and its quota is {quota}.")));
    if status.layout.is_some() {
        lines.push(status.restorable.as_ref().map_or_else(
            || "It has no backup yet.".to_owned(),
            |window| {
                let from = window
                    .from
                    .as_ref()
                    .map(|from| format!("from {} ", from.0))
                    .unwrap_or_default();
                format!("It can be rolled back to a time {from}until {}.", window.until.0)
            },
        ));
    }
    let rollback = status.rollback.iter();
    lines.extend(rollback.map(|one| format!("The rollback to {} is {:?}: {}.", one.time, one.phase, one.message)));
    lines.extend(verdict(&claim.metadata, status.observed_generation, &status.conditions));
    lines
}

pub(crate) fn why_pool(pool: &RaftClusterPool) -> Vec<String> {
    let name = pool.name_any();
    let Some(status) = &pool.status else {
        return vec![format!(
            "RaftClusterPool {name} has no status yet; the operator must watch its namespace."
        )];
    };
    let mut lines = vec![format!(
        "{name} has {} tenants, and room for {} more.",
        status.tenants, status.vacancies
    )];
    let allowed = &pool.spec.allowed_namespaces;
    if allowed.names.is_empty() && allowed.selector.is_none() {
        lines.push("No namespace may claim one: spec.allowedNamespaces is empty.".to_owned());
    }
    for one in &status.clusters {
        let closed = one
            .closed
            .as_ref()
            .map(|why| format!(", and takes no more because {why}"));
        let [quota, most] = [one.quota_bytes, one.quota_bytes_max].map(size);
        let (name, closed) = (&one.name, closed.unwrap_or_default());
        lines.push(format!(
            "RaftCluster {name} has {} tenants with quotas of {quota} of {most}{closed}.",
            one.tenants
        ));
    }
    for one in &status.moves {
        let state = match (&one.blocked, &one.migration, &one.to) {
            (Some(why), ..) => format!("cannot: {why}"),
            (None, Some(migration), _) => format!("is moving by KeyspaceMigration {migration}"),
            (None, None, Some(to)) => format!("waits for its turn to move to {to}"),
            (None, None, None) => "waits for a cluster that is ready".to_owned(),
        };
        lines.push(format!(
            "ShardLayout {} is to leave {}, and {state}.",
            one.layout, one.from
        ));
    }
    lines.extend(verdict(&pool.metadata, status.observed_generation, &status.conditions));
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_claim_that_is_not_bound_and_a_pool_with_a_blocked_move_say_why() {
        let conditions = json!([{"type": "Ready", "status": "False", "reason": "PoolFull", "message": "no room", "lastTransitionTime": "2027-01-01T00:00:00Z"}]);
        let spec = json!({"poolRef": {"namespace": "etcd", "name": "shared"}});
        let claim = json!({"metadata": {"name": "db"}, "spec": spec, "status": {"conditions": conditions}});
        assert_eq!(
            why_claim(&from_value(claim).unwrap()),
            [
                "db is not bound to pool etcd/shared.",
                "Ready is False (PoolFull): no room."
            ]
        );
        let spec = json!({"template": {"version": "0.2.0", "storage": {"size": "9Gi"}}});
        let status = json!({"tenants": 1, "moves": [{"layout": "blue", "from": "shared-1", "blocked": "its layout needs spec.service"}]});
        let pool = json!({"metadata": {"name": "shared"}, "spec": spec, "status": status});
        assert_eq!(
            why_pool(&from_value(pool).unwrap()),
            [
                "shared has 1 tenants, and room for 0 more.",
                "No namespace may claim one: spec.allowedNamespaces is empty.",
                "ShardLayout blue is to leave shared-1, and cannot: its layout needs spec.service."
            ]
        );
    }
}
