//! Certificates of a test bed: one authority, and a certificate and a key per identity. Each bed has new ones, which
//! are valid nowhere else.

use std::path::{Path, PathBuf};

use rcgen::KeyPair;
use serde_json::json;

use super::PodNetwork;
use super::layout::{API_URL, Node};
use crate::certificates::{self, Authority, Identity, certificate_error};
use crate::error::Result;

/// The folder of certificates, keys and kubeconfigs.
#[derive(Debug, Clone)]
pub(super) struct Pki {
    folder: PathBuf,
}

impl Pki {
    /// The identities that [`Pki::create`] has left in `folder`.
    pub(super) fn open(folder: PathBuf) -> Self {
        Self { folder }
    }

    /// Creates all identities of a bed in `folder`.
    ///
    /// # Errors
    /// A certificate cannot be made, or a file cannot be written.
    pub(super) fn create(folder: &Path) -> Result<Self> {
        let authority = Authority::create(folder, "althing bed")?;
        let pki = Self {
            folder: folder.to_owned(),
        };
        for identity in identities() {
            authority.issue(&identity)?;
            pki.write_kubeconfig(&identity.file)?;
        }
        let service_accounts = KeyPair::generate().map_err(certificate_error("service accounts"))?;
        pki.write("sa.key", &service_accounts.serialize_pem())?;
        pki.write("sa.pub", &service_accounts.public_key_pem())?;
        Ok(pki)
    }

    /// The path of `file` in the folder.
    pub(super) fn path(&self, file: &str) -> String {
        self.folder.join(file).to_string_lossy().into_owned()
    }

    /// Writes a kubeconfig for the user with this certificate.
    fn write_kubeconfig(&self, file: &str) -> Result<()> {
        // JSON is valid YAML, so this is a valid kubeconfig.
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "bed", "cluster": {"server": API_URL, "certificate-authority": self.path("ca.crt")}}],
            "users": [{"name": file, "user": {
                "client-certificate": self.path(&format!("{file}.crt")),
                "client-key": self.path(&format!("{file}.key")),
            }}],
            "contexts": [{"name": "bed", "context": {"cluster": "bed", "user": file}}],
            "current-context": "bed",
        });
        self.write(&format!("{file}.conf"), &format!("{kubeconfig:#}\n"))
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        certificates::write(&self.folder.join(file), text)
    }
}

fn identities() -> Vec<Identity> {
    let client = |file: &str, user: &str, group| Identity {
        file: file.to_owned(),
        user: user.to_owned(),
        group,
        names: Vec::new(),
    };
    let api_names = [
        "localhost",
        "127.0.0.1",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
    ];
    let api_addresses = PodNetwork::ALL
        .map(|network| [network.control(), network.api_service()])
        .concat();
    let mut identities = vec![
        Identity {
            names: api_names.into_iter().map(str::to_owned).chain(api_addresses).collect(),
            ..client("apiserver", "kube-apiserver", None)
        },
        client("admin", "admin", Some("system:masters")),
        client(
            "kubelet-client",
            "kube-apiserver-kubelet-client",
            Some("system:masters"),
        ),
        client("controller-manager", "system:kube-controller-manager", None),
        client("scheduler", "system:kube-scheduler", None),
        client("proxy", "system:kube-proxy", None),
    ];
    identities.extend(Node::ALL.map(|node| Identity {
        names: vec![
            node.to_string(),
            node.address().to_string(),
            PodNetwork::Ipv6.node(node),
        ],
        ..client(
            &format!("kubelet-{node}"),
            &format!("system:node:{node}"),
            Some("system:nodes"),
        )
    }));
    identities
}
