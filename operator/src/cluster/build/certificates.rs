//! The certificates of a member's pod: the files that it mounts, and the flags that name them.

use althing_crds::{ValidatedCluster, names};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::{KeyToPath, Pod, PodSpec, SecretVolumeSource, Volume};

/// Where members find their files.
pub(super) const FOLDER: &str = "/etc/althing-tls";
/// Files with keys are for the member alone: for root, and for the group that its volumes belong to.
const KEY_MODE: i32 = 0o440;

/// This member and all later ones share a certificate. A Secret holds 1 MiB, which is too little for a thousand.
pub(crate) const SHARED_CERTIFICATE: Ordinal = Ordinal(9);

/// The member whose certificate a pod mounts, or would mount. Pods of earlier releases have their own.
pub(crate) fn certificate_holder(cluster: &str, ordinal: Ordinal, pod: Option<&Pod>) -> Ordinal {
    let [own, _] = names::certificate_entries(&ordinal.member(cluster));
    let volumes = pod
        .iter()
        .flat_map(|pod| &pod.spec)
        .flat_map(|spec| spec.volumes.iter().flatten());
    let mut items = volumes
        .flat_map(|volume| &volume.secret)
        .flat_map(|secret| secret.items.iter().flatten());
    if items.any(|item| item.key == own) {
        ordinal
    } else {
        ordinal.min(SHARED_CERTIFICATE)
    }
}

/// The member's own part of the Secret that all members share.
pub(super) fn volume(cluster: &ValidatedCluster, ordinal: Ordinal) -> Volume {
    let [certificate, key] = names::certificate_entries(&ordinal.min(SHARED_CERTIFICATE).member(&cluster.name));
    let items = [
        (names::ENTRY_AUTHORITIES.to_owned(), names::ENTRY_AUTHORITIES),
        (certificate, names::ENTRY_CERTIFICATE),
        (key, names::ENTRY_KEY),
    ];
    let item = |(key, path): (String, &str)| KeyToPath {
        key,
        path: path.to_owned(),
        ..KeyToPath::default()
    };
    Volume {
        name: names::VOLUME_CERTIFICATES.into(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(names::members_secret(&cluster.name)),
            items: Some(items.map(item).into()),
            default_mode: Some(KEY_MODE),
            optional: None,
        }),
        ..Volume::default()
    }
}

/// Adds the CAs of readers to that volume, and returns their file.
pub(super) fn mount_reader_ca(spec: &mut PodSpec) -> String {
    let volumes = spec.volumes.iter_mut().flatten();
    let own = volumes.filter(|volume| volume.name == names::VOLUME_CERTIFICATES);
    for secret in own.filter_map(|volume| volume.secret.as_mut()) {
        secret.items.get_or_insert_default().push(KeyToPath {
            key: names::ENTRY_READER_CA.to_owned(),
            path: names::ENTRY_READER_CA.to_owned(),
            mode: None,
        });
    }
    format!("{FOLDER}/{}", names::ENTRY_READER_CA)
}

/// The flags that make a member speak TLS on all its ports, with clients that need certificates. They are flags and no
/// settings: the settings file may change under a running pod, which has no certificates.
pub(super) fn flags(cluster: &ValidatedCluster) -> impl Iterator<Item = String> {
    let files = ["client", "peer"].into_iter().flat_map(|port| {
        [
            ("cert", names::ENTRY_CERTIFICATE),
            ("key", names::ENTRY_KEY),
            ("ca", names::ENTRY_AUTHORITIES),
        ]
        .map(|(file, entry)| format!("--{port}-{file}-file={FOLDER}/{entry}"))
    });
    // The authority may sign for others too, if it is not the cluster's own.
    let namespace = cluster.namespace.as_deref().unwrap_or("default");
    let host = names::client_host(&cluster.name, namespace);
    files.chain([format!("--peer-allowed-hosts={host}")])
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{image, valid, yaml};
    use super::super::pod;
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn a_running_pod_of_an_earlier_release_keeps_its_own_certificate() {
        let cluster =
            valid(json!({"members": 11, "version": "0.1.0", "storage": {"size": "1Gi"}, "tls": {"mode": "Auto"}}));
        let new = pod(&cluster, Ordinal(10), &image(), "00ff");
        let earlier = json!(new).to_string().replace("orders-9.", "orders-10.");
        let earlier = serde_json::from_str(&earlier).expect("a pod");
        let holder = |pod| certificate_holder("orders", Ordinal(10), pod).0;
        assert_eq!([holder(None), holder(Some(&new)), holder(Some(&earlier))], [9, 9, 10]);
    }

    #[test]
    fn only_pods_that_take_readers_mount_their_ca_and_say_so_to_prometheus() {
        for (mode, version, tag, takes_readers) in [
            ("Auto", "0.2.0", "0.2.0", true),
            ("Auto", "0.2.0", "nightly", true),
            ("Auto", "0.1.1", "nightly", false),
            // A lost member starts as it ran until the canary has served.
            ("Auto", "0.2.0", "0.1.1", false),
            ("Disabled", "0.2.0", "0.2.0", false),
        ] {
            let spec = json!({"members": 3, "version": version, "storage": {"size": "1Gi"}, "tls": {"mode": mode}});
            let mut image = image();
            image.reference = format!("localhost/althing-node:{tag}");
            let pod = json!(pod(&valid(spec), Ordinal(0), &image, "00ff")).to_string();
            for part in [
                r#""althing.dev/reader-ca":"true""#,
                r#""key":"reader-ca.crt""#,
                "/etc/althing-tls/reader-ca.crt",
            ] {
                assert_eq!(pod.contains(part), takes_readers, "{mode} {version} {tag}: {part}");
            }
            assert_eq!(pod.contains("ALTHING_TRUSTED_NETWORK"), mode == "Disabled");
        }
    }

    #[test]
    fn a_member_with_tls_sees_its_own_key_and_no_others() {
        let cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}, "tls": {"mode": "Auto"}
        }));
        let mut spec = pod(&cluster, Ordinal(2), &image(), "00ff").spec.expect("a spec");
        let member = spec.containers.remove(0);
        let tls = json!({
            "args": member.args.expect("arguments")[7..],
            "mount": member.volume_mounts.expect("mounts").pop(),
            "readinessProbe": member.readiness_probe,
            "volume": spec.volumes.expect("volumes").pop(),
        });
        expect![[r#"
            args:
            - --advertise-client=https://orders-2.orders-peers.shop.svc:2379
            - --advertise-peer=orders-2.orders-peers.shop.svc:2380
            - --advertise-admin=https://orders-2.orders-peers.shop.svc:2381
            - --client-cert-file=/etc/althing-tls/tls.crt
            - --client-key-file=/etc/althing-tls/tls.key
            - --client-ca-file=/etc/althing-tls/ca.crt
            - --peer-cert-file=/etc/althing-tls/tls.crt
            - --peer-key-file=/etc/althing-tls/tls.key
            - --peer-ca-file=/etc/althing-tls/ca.crt
            - --peer-allowed-hosts=orders.shop.svc
            mount:
              mountPath: /etc/althing-tls
              name: certificates
              readOnly: true
            readinessProbe:
              failureThreshold: 2
              httpGet:
                path: /readyz
                port: admin
                scheme: HTTPS
              periodSeconds: 2
              timeoutSeconds: 2
            volume:
              name: certificates
              secret:
                defaultMode: 288
                items:
                - key: ca.crt
                  path: ca.crt
                - key: orders-2.crt
                  path: tls.crt
                - key: orders-2.key
                  path: tls.key
                secretName: orders-members
        "#]]
        .assert_eq(&yaml(&tls));
    }
}
