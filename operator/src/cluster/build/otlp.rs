//! Hands `spec.telemetry.otlp` to a member, by OpenTelemetry's own variables.
//!
//! Its Secrets are optional: a missing one costs traces, and never keeps a member from starting.

use althing_crds::{Otlp, names};
use k8s_openapi::api::core::v1::{
    EnvVar, EnvVarSource, KeyToPath, PodSpec, SecretKeySelector, SecretVolumeSource, Volume, VolumeMount,
};

const CA_VOLUME: &str = "otlp-ca";
const CA_DIRECTORY: &str = "/etc/althing-otlp";

/// Adds to a pod whose first container is the member's.
pub(super) fn add_to_pod(otlp: &Otlp, pod: &mut PodSpec) {
    let member = &mut pod.containers[0];
    let mut set = |name: &str, value, value_from| {
        let name = name.to_owned();
        member.env.get_or_insert_default().push(EnvVar {
            name,
            value,
            value_from,
        });
    };
    if let Some((name, value)) = otlp.protocol_variable() {
        set(name, Some(value.to_owned()), None);
    }
    if let Some(secret) = &otlp.headers_secret_name {
        let source = EnvVarSource {
            secret_key_ref: Some(SecretKeySelector {
                name: secret.clone(),
                key: "headers".into(),
                optional: Some(true),
            }),
            ..EnvVarSource::default()
        };
        set("OTEL_EXPORTER_OTLP_HEADERS", None, Some(source));
    }
    if let Some(secret) = &otlp.ca_secret_name {
        let entry = names::ENTRY_AUTHORITIES;
        set(
            "OTEL_EXPORTER_OTLP_CERTIFICATE",
            Some(format!("{CA_DIRECTORY}/{entry}")),
            None,
        );
        member.volume_mounts.get_or_insert_default().push(VolumeMount {
            name: CA_VOLUME.into(),
            mount_path: CA_DIRECTORY.into(),
            read_only: Some(true),
            ..VolumeMount::default()
        });
        pod.volumes.get_or_insert_default().push(Volume {
            name: CA_VOLUME.into(),
            secret: Some(SecretVolumeSource {
                secret_name: Some(secret.clone()),
                // The Secret may have the collector's private key too.
                items: Some(vec![KeyToPath {
                    key: entry.into(),
                    path: entry.into(),
                    ..KeyToPath::default()
                }]),
                optional: Some(true),
                ..SecretVolumeSource::default()
            }),
            ..Volume::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::build::fixtures::{cluster, image};
    use crate::cluster::build::{pod, workload_hash};
    use althing_plan::model::Ordinal;
    use serde_json::{Value, json};

    #[test]
    fn each_option_reaches_the_member_and_restarts_it() {
        let built = |otlp: Value| {
            let mut cluster = cluster();
            cluster.telemetry.otlp = serde_json::from_value(otlp).unwrap();
            let hash = workload_hash(&cluster, &image());
            (json!(pod(&cluster, Ordinal(0), &image(), &hash).spec), hash)
        };
        let (_, plain) = built(json!({"endpoint": "https://otel"}));
        for (option, value, place) in [
            ("protocol", "http/protobuf", "/containers/0/env/0/value"),
            (
                "headersSecretName",
                "token",
                "/containers/0/env/0/valueFrom/secretKeyRef/name",
            ),
            ("caSecretName", "ca", "/volumes/2/secret/secretName"),
        ] {
            let (pod, hash) = built(json!({"endpoint": "https://otel", option: value}));
            assert_eq!(pod.pointer(place), Some(&json!(value)), "{pod}");
            assert_ne!(hash, plain, "{option}");
        }
    }
}
