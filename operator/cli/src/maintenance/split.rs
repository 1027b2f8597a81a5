//! `althing split`: busy shards are split at the keys that the status of their layout suggests.

use althing_admin::text::read_key;
use althing_crds::ShardLayout;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::args::Split;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::print_lines;

/// What the layout's spec becomes, and the keys that are new in it. Pure.
fn divided(layout: &ShardLayout) -> Option<(Value, Vec<String>)> {
    let range = layout.spec.partitioning.as_ref().and_then(|part| part.range.as_ref());
    let mut keys = range.map(|range| range.split_keys.clone()).unwrap_or_default();
    let suggested = layout.status.iter().flat_map(|status| &status.suggested_splits);
    let new: Vec<String> = suggested
        .map(|split| split.key.clone())
        .filter(|key| !keys.contains(key))
        .collect();
    if new.is_empty() {
        return None;
    }
    keys.extend(new.iter().cloned());
    // By their bytes: as text, an escaped byte would stand elsewhere.
    keys.sort_by_cached_key(|key| read_key(key).unwrap_or_default());
    let shards = usize::try_from(layout.spec.shards).unwrap_or_default() + new.len();
    let spec = json!({"shards": shards, "partitioning": {"range": {"splitKeys": keys}}});
    Some((spec, new))
}

pub(super) async fn run(args: &Split, kubernetes: &Kubernetes) -> Result<(), Error> {
    let layouts: Api<ShardLayout> = kubernetes.api();
    let reference = format!("shardlayout/{}", args.layout);
    let layout = layouts.get(&args.layout).await;
    let layout = layout.map_err(|error| kubernetes.failed(&format!("cannot read {reference}"), error))?;
    let Some((spec, keys)) = divided(&layout) else {
        return Err(Error::Maintenance(format!(
            "the status of {reference} suggests no split\n  \
             it does when a shard has taken many writes for ten minutes; `althing scale --shards N {}` makes more shards in any case",
            args.layout
        )));
    };
    let patch = Patch::Merge(json!({ "spec": spec }));
    let patched = layouts.patch(&args.layout, &PatchParams::default(), &patch).await;
    patched.map_err(|error| kubernetes.failed(&format!("cannot change {reference}"), error))?;
    print_lines(&[
        format!("{}: {reference} is split at {}", kubernetes.place(), keys.join(" and ")),
        format!("if {reference} is kept in a repository, write there: spec: {spec}"),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(spec: &Value, suggested: &[&str]) -> ShardLayout {
        let splits: Vec<Value> = suggested.iter().map(|key| json!({"key": key, "reason": "r"})).collect();
        let mut layout = json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {"name": "orders"},
            "spec": {"clusterRef": {"name": "orders"}}, "status": {"suggestedSplits": splits},
        });
        for (name, value) in spec.as_object().into_iter().flatten() {
            layout["spec"][name] = value.clone();
        }
        serde_json::from_value(layout).unwrap()
    }

    #[test]
    fn each_suggested_key_becomes_a_split_key_with_one_more_shard() {
        let two = json!({"shards": 3, "partitioning": {"range": {"splitKeys": ["/m"]}}});
        for (spec, suggested, expected) in [
            (json!({}), &["/b"][..], json!([2, ["/b"]])),
            (
                two.clone(),
                &["/b", "/x\\xff", "/xa"],
                json!([6, ["/b", "/m", "/xa", "/x\\xff"]]),
            ),
            (two, &["/b", "/m"], json!([4, ["/b", "/m"]])),
        ] {
            let (spec, _) = divided(&layout(&spec, suggested)).unwrap();
            let found = json!([spec["shards"], spec["partitioning"]["range"]["splitKeys"]]);
            assert_eq!(found, expected);
        }
        assert!(divided(&layout(&json!({}), &[])).is_none());
    }
}
