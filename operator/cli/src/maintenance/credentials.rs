//! Which certificate the plugin shows to members with TLS: the one with the fewest rights that will do.

use althing_crds::{RaftCluster, names};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;

use super::members::Purpose;
use crate::error::Error;
use crate::kubernetes::Kubernetes;

/// The Secrets that a person may read.
#[derive(Default)]
pub(super) struct Credentials {
    reader: Option<Secret>,
    members: Option<Secret>,
    /// Why the others could not be read.
    failures: Vec<String>,
}

/// What is shown to one member.
#[derive(Clone, Copy)]
pub(super) enum Credential<'a> {
    /// Members of release 0.1 let everyone read.
    Nothing,
    /// The readers' Secret of the operator's installation.
    Reader(&'a Secret),
    /// The Secret of members, which has the operator's certificate.
    Operator(&'a Secret),
}

/// Whether a member has certificates, and so speaks TLS.
pub(super) fn has_tls(pod: &Pod) -> bool {
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.any(|volume| volume.name == names::VOLUME_CERTIFICATES)
}

fn takes_readers(pod: &Pod) -> bool {
    pod.labels().contains_key(names::LABEL_READER_CA)
}

impl Credentials {
    /// Reads what is needed for these members. Fails only if a change has no certificate.
    pub(super) async fn read(
        kubernetes: &Kubernetes,
        cluster: &str,
        pods: &[Pod],
        purpose: Purpose,
    ) -> Result<Self, Error> {
        let mut found = Self::default();
        if purpose == Purpose::Read && pods.iter().any(takes_readers) {
            match reader_secret(kubernetes, cluster).await {
                Ok(secret) => found.reader = Some(secret),
                Err(error) => found.failures.push(error.to_string()),
            }
        }
        let is_left = |pod: &Pod| has_tls(pod) && !(takes_readers(pod) && found.reader.is_some());
        if pods.iter().any(is_left) {
            match kubernetes.secret(&names::members_secret(cluster)).await {
                Ok(secret) => found.members = Some(secret),
                Err(error) if purpose == Purpose::Change => return Err(error),
                Err(error) => found.failures.push(error.to_string()),
            }
        }
        Ok(found)
    }

    /// For a member with TLS.
    pub(super) fn for_pod(&self, pod: &Pod) -> Result<Credential<'_>, String> {
        match (self.reader.as_ref().filter(|_| takes_readers(pod)), &self.members) {
            (Some(secret), _) => Ok(Credential::Reader(secret)),
            (None, Some(secret)) => Ok(Credential::Operator(secret)),
            (None, None) if takes_readers(pod) => Err(format!(
                "reading needs a certificate, from one of two Secrets:\n  {}",
                self.failures.join("\n  ")
            )),
            (None, None) => Ok(Credential::Nothing),
        }
    }
}

/// It is beside the Lease of the installation that owns the cluster.
async fn reader_secret(kubernetes: &Kubernetes, cluster: &str) -> Result<Secret, Error> {
    let found = kubernetes.api::<RaftCluster>().get(cluster).await;
    let found = found.map_err(|error| kubernetes.failed(&format!("cannot read raftcluster/{cluster}"), error))?;
    let installation = found.annotations().get(names::ANNOTATION_OPERATOR);
    let (namespace, lease) = installation
        .and_then(|installation| installation.split_once('/'))
        .ok_or_else(|| {
            Error::Maintenance(format!(
                "no operator has taken {cluster} on, so it has no readers' Secret"
            ))
        })?;
    let beside = kubernetes.within(namespace.to_owned());
    beside.secret(&names::reader_secret(lease)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_that_take_readers_see_a_readers_certificate() {
        let old = Pod::default();
        let mut new = Pod::default();
        new.labels_mut()
            .insert(names::LABEL_READER_CA.to_owned(), "true".to_owned());
        for (has_reader, has_members, expected) in [
            (true, true, ["operator", "reader"]),
            (true, false, ["nothing", "reader"]),
            (false, true, ["operator", "operator"]),
            (false, false, ["nothing", "error"]),
        ] {
            let credentials = Credentials {
                reader: has_reader.then(Secret::default),
                members: has_members.then(Secret::default),
                failures: Vec::new(),
            };
            let shown = [&old, &new].map(|pod| match credentials.for_pod(pod) {
                Ok(Credential::Nothing) => "nothing",
                Ok(Credential::Reader(_)) => "reader",
                Ok(Credential::Operator(_)) => "operator",
                Err(_) => "error",
            });
            assert_eq!(shown, expected);
        }
    }
}
