//! A new cluster may begin with a copy of another's CA, so that tenants can move between the two. Each rotates its own copy.

use althing_crds::{RaftCluster, names};
use kube::{Api, ResourceExt};

use super::inspect::Pair;
use super::secrets::Authorities;
use super::{Files, provided};
use crate::cluster::apply::namespace;
use crate::error::Error;

impl Files<'_> {
    /// `None` also if the cluster has had a CA: whoever deletes that wants a new one.
    pub(super) async fn shared_authority(&self) -> Result<Option<Pair>, Error> {
        let (cluster, annotation) = (self.cluster, names::ANNOTATION_CA_FROM);
        let clusters: Api<RaftCluster> = Api::namespaced(self.context.client.clone(), namespace(cluster));
        let raw = clusters
            .get(&cluster.name)
            .await
            .map_err(Error::kube(format!("read RaftCluster {}", cluster.name)))?;
        let Some(other) = raw
            .annotations()
            .get(annotation)
            .filter(|_| self.members.trusted.is_empty())
        else {
            return Ok(None);
        };
        let secret = provided::find(self.context, cluster, &names::authority_secret(other)).await?;
        match secret.as_ref().map(Authorities::read) {
            Some(Authorities {
                current: Some(current),
                next: None,
                ..
            }) => Ok(Some(current)),
            Some(_) | None => Err(Error::Certificate(format!(
                "the annotation {annotation} names {other}, which is no RaftCluster with spec.tls.mode Auto, or is rotating its CA; correct or remove the annotation, or wait"
            ))),
        }
    }
}
