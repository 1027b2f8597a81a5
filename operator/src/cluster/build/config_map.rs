//! The settings file, which all members share.

use std::fmt::Write;

use althing_crds::{AutoCompaction, ValidatedCluster};
use k8s_openapi::api::core::v1::ConfigMap;

/// The file's name in the ConfigMap and in the pod.
pub(super) const FILE: &str = "node.toml";

pub(super) fn config_map(cluster: &ValidatedCluster) -> ConfigMap {
    ConfigMap {
        metadata: super::metadata(cluster, cluster.name.clone()),
        data: Some(super::one(FILE, settings(cluster))),
        ..ConfigMap::default()
    }
}

/// The file's content. Settings that differ between members are flags.
pub(super) fn settings(cluster: &ValidatedCluster) -> String {
    let write = "invariant: writing to a string does not fail";
    let mut text = String::from("log_format = \"json\"\n");
    for (name, value) in cluster.auto_compaction.iter().flat_map(AutoCompaction::settings) {
        writeln!(text, "{name} = {}", toml::Value::from(value)).expect(write);
    }
    for (name, value) in cluster.limits.settings() {
        writeln!(text, "{name} = {value}").expect(write);
    }
    if let Some(otlp) = &cluster.telemetry.otlp {
        writeln!(text, "otlp_endpoint = {}", toml::Value::from(otlp.endpoint.as_str())).expect(write);
        writeln!(text, "trace_sample_ratio = {:?}", cluster.telemetry.sample_ratio).expect(write);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, valid, yaml};
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn the_file_says_where_traces_go() {
        let traced = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"},
            "telemetry": {"otlp": {"endpoint": "http://otel:4317"}, "sampleRatio": 1.0}
        }));
        expect![[r#"
            apiVersion: v1
            data:
              node.toml: |
                log_format = "json"
                otlp_endpoint = "http://otel:4317"
                trace_sample_ratio = 1.0
            kind: ConfigMap
            metadata:
              labels:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: orders
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
        "#]]
        .assert_eq(&yaml(&super::config_map(&traced)));
    }

    #[test]
    fn limits_are_said_where_they_are_not_the_defaults() {
        let limited = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"},
            "limits": {"maxRequestBytes": 10_485_760, "maxTxnOps": 1000}
        }));
        assert_eq!(
            super::settings(&limited),
            "log_format = \"json\"\nmax_request_bytes = 10485760\nmax_txn_ops = 1000\n"
        );
    }

    #[test]
    fn without_a_collector_nothing_is_said_of_traces() {
        assert_eq!(super::settings(&cluster()), "log_format = \"json\"\n");
    }

    #[test]
    fn an_endpoint_cannot_break_out_of_its_string() {
        let endpoint = "http://x\"\n\\";
        let mut odd = cluster();
        odd.telemetry.otlp = Some(serde_json::from_value(json!({"endpoint": endpoint})).unwrap());
        let read: toml::Table = super::settings(&odd).parse().unwrap();
        assert_eq!(read["otlp_endpoint"].as_str(), Some(endpoint));
    }
}
