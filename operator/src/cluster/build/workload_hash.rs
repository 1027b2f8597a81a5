//! The hash that decides whether a member must restart.

use althing_crds::ValidatedCluster;
use serde_json::json;

use crate::settings::NodeImage;

/// Hashes the declared fields (image, limits, traces, pod template), and not the pod that this operator builds from
/// them: a new operator must not restart every database. Leave a new field out of the hash while it has its default.
pub(crate) fn workload_hash(cluster: &ValidatedCluster, image: &NodeImage) -> String {
    let mut inputs = json!({
        "image": image.reference,
        "settings": settings(cluster),
        "podTemplate": cluster.pod_template,
    });
    if let Some(restarted_at) = &cluster.restarted_at {
        inputs["restartedAt"] = json!(restarted_at);
    }
    if let Some(compaction) = &cluster.auto_compaction {
        inputs["autoCompaction"] = json!(compaction);
    }
    if !cluster.host_names.is_empty() {
        inputs["hostNames"] = json!(cluster.host_names);
    }
    if cluster.closes_default {
        inputs["closesDefault"] = json!(true);
    }
    // A pod that waits for its image must be created again with the new secrets.
    if !cluster.image.pull_secrets.is_empty() {
        inputs["pullSecrets"] = json!(cluster.image.pull_secrets);
    }
    if let Some(otlp) = cluster.telemetry.otlp.as_ref().filter(|otlp| otlp.has_options()) {
        inputs["otlp"] = json!(otlp);
    }
    // Only whether there is TLS: where certificates come from, and what they say, members take without a restart.
    if cluster.tls.is_some() {
        inputs["tls"] = json!(true);
    }
    format!("{:016x}", fnv1a(inputs.to_string().as_bytes()))
}

/// The declared settings as text. It has the form of release 0.1's settings file, because running pods carry the hash
/// of that. It must stay the same, whatever later releases write into the file.
fn settings(cluster: &ValidatedCluster) -> String {
    let mut text = String::from("log_format = \"json\"\n");
    for (name, value) in cluster.limits.settings() {
        text.push_str(&format!("{name} = {value}\n"));
    }
    if let Some(otlp) = &cluster.telemetry.otlp {
        let ratio = cluster.telemetry.sample_ratio;
        text.push_str(&format!(
            "otlp_endpoint = \"{}\"\ntrace_sample_ratio = {ratio:?}\n",
            otlp.endpoint
        ));
    }
    text
}

/// FNV-1a, 64 bits: small, and the same in every release. The hash needs no protection against chosen collisions.
pub(super) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, image, valid};
    use super::*;

    #[test]
    fn the_hash_does_not_change_from_release_to_release() {
        assert_eq!(fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
        expect_test::expect!["c647ec3d5bacf4c0"].assert_eq(&workload_hash(&cluster(), &image()));
    }

    #[test]
    fn declared_settings_are_hashed_as_release_0_1_wrote_them() {
        let limited = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}, "limits": {"maxTxnOps": 1000},
            "telemetry": {"otlp": {"endpoint": "http://otel:4317"}, "sampleRatio": 1.0}
        }));
        let text = "log_format = \"json\"\nmax_txn_ops = 1000\notlp_endpoint = \"http://otel:4317\"\ntrace_sample_ratio = 1.0\n";
        assert_eq!(settings(&limited), text);
    }

    #[test]
    fn members_volumes_and_pause_do_not_restart_anything() {
        let other = valid(json!({
            "members": 5, "version": "0.1.0", "storage": {"size": "20Gi"}, "paused": true,
            "volumeRetention": {"whenDeleted": "Delete"}
        }));
        assert_eq!(workload_hash(&cluster(), &image()), workload_hash(&other, &image()));
    }

    #[test]
    fn certificates_from_elsewhere_restart_nothing() {
        let with = |tls: serde_json::Value| {
            let spec = json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}, "tls": tls});
            workload_hash(&valid(spec), &image())
        };
        let provided = json!({"mode": "Provided", "secretName": "orders-tls"});
        assert_eq!(with(provided), with(json!({"mode": "Auto", "hosts": ["a.example"]})));
    }

    #[test]
    fn image_settings_and_pod_template_do() {
        let base = workload_hash(&cluster(), &image());
        let newer = NodeImage {
            reference: "localhost/althing-node:0.2.0".into(),
            ..image()
        };
        assert_ne!(workload_hash(&cluster(), &newer), base);
        for change in [
            json!({"telemetry": {"otlp": {"endpoint": "http://x:4317"}}}),
            json!({"hostNames": ["db.example.com"]}),
            json!({"podTemplate": {"resources": {"requests": {"cpu": "1"}}}}),
            json!({"podTemplate": {"spec": {"terminationGracePeriodSeconds": 60}}}),
            json!({"restartedAt": "2026-01-31T12:00:00Z"}),
            json!({"image": {"pullSecrets": ["registry"]}}),
            json!({"tls": {"mode": "Auto"}}),
        ] {
            let mut spec = json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}});
            spec.as_object_mut()
                .expect("an object")
                .extend(change.as_object().expect("an object").clone());
            assert_ne!(workload_hash(&valid(spec), &image()), base, "{change}");
        }
    }
}
