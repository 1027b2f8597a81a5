//! A keyspace's Service and Secret belong to its tenant, and say so in annotations, which Git and Velero keep. Their owners are
//! both the layout and the cluster, so they outlive either. Pure.

use althing_admin::tenants::{TenantInfo, TenantList, TenantPhase};
use althing_crds::{ShardLayout, names};
use althing_plan::layout::ownership::LayoutClaim;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};

use crate::ownership::has_owner;
use crate::runtime::watch_store::Summary;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TenantMark {
    pub(crate) keyspace: String,
    /// `None` until the tenant exists.
    pub(crate) uid: Option<String>,
}

/// Whose an existing object is, to a layout that needs its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Heritage {
    Own,
    /// The keyspace's name had another tenant then.
    Predecessor,
    /// It is deleted when its tenant is purged.
    OtherKeyspace,
}

impl TenantMark {
    pub(crate) fn read(metadata: &ObjectMeta) -> Option<Self> {
        let annotations = metadata.annotations.as_ref()?;
        Some(Self {
            keyspace: annotations.get(names::ANNOTATION_KEYSPACE)?.clone(),
            uid: annotations.get(names::ANNOTATION_TENANT).cloned(),
        })
    }

    /// Adds the mark and the layout to the metadata of a cluster's object.
    pub(crate) fn write(&self, metadata: &mut ObjectMeta, cluster: &str, layout: &LayoutClaim) {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.insert(names::ANNOTATION_KEYSPACE.to_owned(), self.keyspace.clone());
        annotations.extend(self.uid.clone().map(|uid| (names::ANNOTATION_TENANT.to_owned(), uid)));
        let labels = metadata.labels.get_or_insert_default();
        labels.insert(names::LABEL_KEYSPACE_OF.to_owned(), cluster.to_owned());
        let owner = OwnerReference {
            api_version: ShardLayout::api_version(&()).into_owned(),
            kind: ShardLayout::kind(&()).into_owned(),
            name: layout.layout.clone(),
            uid: layout.uid.clone(),
            ..OwnerReference::default()
        };
        metadata.owner_references.get_or_insert_default().insert(0, owner);
    }

    /// Whether an object has this mark and both owners.
    pub(crate) fn is_on(&self, metadata: &ObjectMeta, cluster_uid: Option<&str>, layout: &LayoutClaim) -> bool {
        let owners = metadata.owner_references.as_deref().unwrap_or_default();
        Self::read(metadata).as_ref() == Some(self)
            && has_owner(owners, cluster_uid)
            && has_owner(owners, Some(&layout.uid))
    }

    pub(crate) fn heritage(&self, found: &ObjectMeta, layout: &LayoutClaim) -> Heritage {
        let is_own = match Self::read(found) {
            Some(mark) if mark.keyspace != self.keyspace => return Heritage::OtherKeyspace,
            Some(mark) if mark.uid.is_some() => mark.uid == self.uid,
            // Earlier operators wrote only the layout as its owner, and Velero removes that.
            Some(_) | None => {
                let owners = found.owner_references.as_deref().unwrap_or_default();
                owners.is_empty() || has_owner(owners, Some(&layout.uid))
            }
        };
        if is_own { Heritage::Own } else { Heritage::Predecessor }
    }

    /// Its tenant, if that lives or can be brought back.
    pub(crate) fn tenant<'a>(&self, tenants: &'a TenantList) -> Option<&'a TenantInfo> {
        let named = tenants
            .named(&self.keyspace)
            .filter(|named| named.phase != TenantPhase::Dropping)?;
        self.uid.as_ref().is_none_or(|uid| *uid == named.uid).then_some(named)
    }
}

impl Summary for TenantMark {
    type Object = PartialObjectMeta<Secret>;

    fn of(secret: &Self::Object) -> Option<(String, Self)> {
        Some((
            secret.labels().get(names::LABEL_KEYSPACE_OF)?.clone(),
            Self::read(&secret.metadata)?,
        ))
    }
}
