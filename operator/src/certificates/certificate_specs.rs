//! The Certificates that the operator asks cert-manager for. Pure.

use std::net::IpAddr;

use althing_crds::{IssuerRef, KeyType, ValidatedCluster, names};
use althing_plan::model::Ordinal;
use serde_json::{Value, json};

use crate::cluster::apply::namespace;
use crate::cluster::build;

/// Fields that an edit of the cluster may take away.
pub(super) const OPTIONAL_FIELDS: [&str; 2] = ["subject", "ipAddresses"];
/// RFC 5280, appendix A.
const COMMON_NAME_BYTES_MAX: usize = 64;
/// Nine members and a stand-in: a new member must not wait for a new certificate. Larger clusters get multiples of it.
const NAMED_MEMBERS: u32 = 10;

/// Their specs, by name: one for all members, and one for clients.
pub(super) fn wanted(cluster: &ValidatedCluster, issuer: &IssuerRef) -> [(String, Value); 2] {
    let (members, clients) = (
        names::issued_secret(&cluster.name),
        names::issued_client_secret(&cluster.name),
    );
    let mut for_members = common(
        cluster,
        issuer,
        &members,
        &["digital signature", "server auth", "client auth"],
    );
    let (addresses, hosts): (Vec<String>, Vec<String>) = hosts(cluster)
        .into_iter()
        .partition(|host| host.parse::<IpAddr>().is_ok());
    for_members["commonName"] = json!(common_name(cluster));
    for_members["dnsNames"] = json!(hosts);
    if !addresses.is_empty() {
        for_members["ipAddresses"] = json!(addresses);
    }
    let mut for_clients = common(cluster, issuer, &clients, &["digital signature", "client auth"]);
    for_clients["commonName"] = json!("root");
    [(members, for_members), (clients, for_clients)]
}

/// Keeps the members that the `present` spec names. After scaling down they still run until they are drained.
pub(super) fn keep_named_members(cluster: &ValidatedCluster, spec: &mut Value, present: &Value) {
    let hosts = spec.get_mut("dnsNames").and_then(Value::as_array_mut);
    let Some(hosts) = hosts.filter(|_| cluster.certificate.omit_wildcard) else {
        return;
    };
    let peers = names::client_host(&names::peer_service(&cluster.name), namespace(cluster));
    for host in present["dnsNames"].as_array().into_iter().flatten() {
        let parts = host.as_str().and_then(|host| host.split_once('.'));
        let is_member =
            parts.is_some_and(|(pod, rest)| rest == peers && names::ordinal_of(&cluster.name, pod).is_some());
        if is_member && !hosts.contains(host) {
            hosts.push(host.clone());
        }
    }
}

/// Never the cluster's bare name, which a user may have too.
fn common_name(cluster: &ValidatedCluster) -> String {
    let service = names::client_host(&cluster.name, namespace(cluster));
    let service = (service.len() <= COMMON_NAME_BYTES_MAX).then_some(service);
    let declared = cluster.certificate.common_name.clone();
    declared
        .or(service)
        .unwrap_or_else(|| names::peer_service(&cluster.name))
}

fn hosts(cluster: &ValidatedCluster) -> Vec<String> {
    let (name, namespace, template) = (&cluster.name, namespace(cluster), &cluster.certificate);
    let service = names::client_host(name, namespace);
    let peers = names::client_host(&names::peer_service(name), namespace);
    let mut hosts = vec![
        name.clone(),
        format!("{name}.{namespace}"),
        service.clone(),
        format!("{service}.cluster.local"),
    ];
    if template.omit_wildcard {
        let named = (cluster.members.get() + 1).next_multiple_of(NAMED_MEMBERS);
        hosts.extend((0..named).map(|ordinal| format!("{}.{peers}", Ordinal(ordinal).member(name))));
    } else {
        hosts.push(format!("*.{peers}"));
    }
    if !template.omit_localhost {
        hosts.extend(["localhost", "127.0.0.1"].map(str::to_owned));
    }
    hosts.extend(cluster.tls.iter().flat_map(|tls| tls.hosts.iter().cloned()));
    hosts
}

fn common(cluster: &ValidatedCluster, issuer: &IssuerRef, secret: &str, usages: &[&str]) -> Value {
    let (algorithm, size) = match cluster.certificate.key_type {
        KeyType::ECDSA256 => ("ECDSA", 256),
        KeyType::ECDSA384 => ("ECDSA", 384),
        KeyType::RSA2048 => ("RSA", 2048),
        KeyType::RSA3072 => ("RSA", 3072),
        KeyType::RSA4096 => ("RSA", 4096),
    };
    let mut metadata = build::metadata(cluster, secret.to_owned());
    let mut spec = json!({
        "secretName": secret,
        "issuerRef": issuer,
        "privateKey": {"algorithm": algorithm, "size": size, "rotationPolicy": "Always"},
        "usages": usages,
        "secretTemplate": {"labels": metadata.labels},
    });
    // cert-manager's Secrets have no owner.
    build::mark_unprunable(&mut metadata);
    if let Some(annotations) = metadata.annotations {
        spec["secretTemplate"]["annotations"] = json!(annotations);
    }
    if let Some(subject) = &cluster.certificate.subject {
        spec["subject"] = json!(subject);
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::valid;

    #[test]
    fn without_a_wildcard_all_members_are_named_and_stay_so_after_scaling_down() {
        let issuer = json!({"name": "vault"});
        let [(_, large), (cluster, mut small)] = [20, 3].map(|members| {
            let cluster = valid(json!({
                "members": members, "version": "0.1.0", "storage": {"size": "1Gi"},
                "tls": {"mode": "CertManager", "issuerRef": issuer, "certificate": {"omitWildcard": true}},
            }));
            let [(_, spec), _] = wanted(&cluster, &serde_json::from_value(issuer.clone()).expect("an issuer"));
            (cluster, spec)
        });
        let names_stand_in = |spec: &Value| spec.to_string().contains("orders-20.orders-peers");
        assert!(names_stand_in(&large) && !names_stand_in(&small));
        keep_named_members(&cluster, &mut small, &large);
        assert!(names_stand_in(&small));
    }

    #[test]
    fn a_strict_issuer_gets_a_subject_its_key_type_and_neither_wildcard_nor_localhost() {
        let (issuer, subject) = (
            json!({"name": "vault"}),
            json!({"organizations": ["Shop"], "countries": ["IS"]}),
        );
        let certificate =
            json!({"subject": subject, "keyType": "RSA3072", "omitLocalhost": true, "omitWildcard": true});
        let mut cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "1Gi"},
            "tls": {"mode": "CertManager", "issuerRef": issuer, "certificate": certificate},
        }));
        let [(_, members), (_, clients)] = wanted(&cluster, &serde_json::from_value(issuer).expect("an issuer"));
        assert_eq!([&members["subject"], &clients["subject"]], [&subject; 2]);
        assert_eq!(members["privateKey"]["size"], 3072);
        assert_eq!(members["commonName"], "orders.shop.svc");
        let text = members.to_string();
        assert!(text.contains("orders-9.orders-peers.shop.svc"));
        assert!(
            !["*", "localhost", "ipAddresses"].iter().any(|word| text.contains(word)),
            "{text}"
        );

        cluster.namespace = Some("n".repeat(63));
        assert_eq!(common_name(&cluster), "orders-peers");
    }
}
