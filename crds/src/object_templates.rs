//! What users add to the objects that the operator creates for a cluster.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Labels and annotations. The operator's own win.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtraMetadata {
    /// Labels to add.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,
    /// Annotations to add.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
}

impl ExtraMetadata {
    /// What Kubernetes would refuse on every object, a member's pod included.
    pub(crate) fn problem(&self) -> Option<String> {
        const FORM: &str = "at most 63 letters, digits, '-', '_' and '.', with a letter or digit at each end";
        for key in self.labels.keys().chain(self.annotations.keys()) {
            if key.starts_with("althing.dev/") {
                return Some(format!("the prefix of {key} is the operator's; use another one"));
            }
            if !is_key(key) {
                return Some(format!(
                    "the key {key:?} must be {FORM}, after an optional domain and '/'"
                ));
            }
        }
        let (key, value) = self
            .labels
            .iter()
            .find(|(_, value)| !value.is_empty() && !is_name(value))?;
        Some(format!("the value {value:?} of label {key} must be {FORM}"))
    }
}

fn is_name(text: &str) -> bool {
    const INNER: [char; 3] = ['-', '_', '.'];
    (1..=63).contains(&text.len())
        && text.trim_matches(INNER) == text
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || INNER.contains(&letter))
}

fn is_key(key: &str) -> bool {
    let Some((domain, name)) = key.split_once('/') else {
        return is_name(key);
    };
    let is_lower_case = !domain.contains(|letter: char| letter == '_' || letter.is_ascii_uppercase());
    domain.len() <= 253 && is_lower_case && domain.split('.').all(is_name) && is_name(name)
}

/// The clients' Service.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges))")
    .message("spec.service.loadBalancerClass and loadBalancerSourceRanges need type LoadBalancer"))]
pub struct ServiceTemplate {
    /// The Service's type. Add an outside name or address to spec.tls.hosts.
    #[serde(default, rename = "type")]
    pub kind: ServiceType,
    /// Labels and annotations.
    #[serde(flatten)]
    pub metadata: ExtraMetadata,
    /// Whether the Service gets an address of each IP family; only of the Kubernetes cluster's first one if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
    /// The load balancer implementation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// CIDR ranges of the clients that the load balancer admits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_balancer_source_ranges: Option<Vec<String>>,
}

/// From where a Service is reached.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceType {
    /// Inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Also at a port of every node.
    NodePort,
    /// Also at a load balancer.
    LoadBalancer,
}

/// The IP families of a Service.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpFamilyPolicy {
    /// One.
    SingleStack,
    /// Both, if the Kubernetes cluster has them.
    PreferDualStack,
    /// Both.
    RequireDualStack,
}

/// What an issuer of cert-manager may demand of a Certificate.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateTemplate {
    /// Common name of the members' certificate; NAME.NAMESPACE.svc if not given, or NAME-peers if that is too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub common_name: Option<String>,
    /// The rest of the subject, of the members' and the clients' certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<CertificateSubject>,
    /// Algorithm and size of the keys.
    #[serde(default)]
    pub key_type: KeyType,
    /// Leaves out localhost and 127.0.0.1, which only `kubectl port-forward` and the kubectl plugin need.
    #[serde(default)]
    pub omit_localhost: bool,
    /// Names each possible member in place of a wildcard.
    #[serde(default)]
    pub omit_wildcard: bool,
}

/// A certificate's subject, as cert-manager writes it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateSubject {
    /// O.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub organizations: Vec<String>,
    /// OU.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub organizational_units: Vec<String>,
    /// C.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub countries: Vec<String>,
    /// ST.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub provinces: Vec<String>,
    /// L.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub localities: Vec<String>,
}

/// Algorithm and size of a private key.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyType {
    /// ECDSA with P-256.
    #[default]
    ECDSA256,
    /// ECDSA with P-384.
    ECDSA384,
    /// RSA of 2048 bits.
    RSA2048,
    /// RSA of 3072 bits.
    RSA3072,
    /// RSA of 4096 bits.
    RSA4096,
}
