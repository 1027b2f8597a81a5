//! The Service of a keyspace, and the port of the members that it leads to.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::names::digest;
use althing_crds::{ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::Event;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::cache::SharedRecord;
use super::snapshot::ClusterSnapshot;
use super::{DeclaredLayout, LayoutTurn};
use crate::assigned_ports::PortHistory;
use crate::cluster::apply::{exactly, namespace_of};
use crate::cluster::build;
use crate::cluster::member_sets::{LABEL_VALUE, MemberSet};
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_not_found};
use crate::ownership::owner;
use crate::runtime::watch_store::Summary;
use crate::tenant_mark::{Heritage, TenantMark};

/// The annotation with the members that it leads to.
pub(super) const ANNOTATION_MEMBERS: &str = "althing.dev/members";
/// The annotation with a digest of all that the operator has applied.
const ANNOTATION_DIGEST: &str = "althing.dev/digest";

/// What the operator keeps of a keyspace's Service, from its watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyspaceService {
    pub(crate) members: Option<MemberSet>,
    pub(crate) mark: Option<TenantMark>,
    /// UIDs.
    owners: BTreeSet<String>,
    pub(crate) target_port: Option<u16>,
    selector: Option<BTreeMap<String, String>>,
    digest: Option<String>,
}

impl Summary for KeyspaceService {
    type Object = Service;

    fn of(service: &Service) -> Option<(String, Self)> {
        let spec = service.spec.as_ref()?;
        let target = spec
            .ports
            .iter()
            .flatten()
            .find_map(|port| match port.target_port.as_ref()? {
                IntOrString::Int(number) => u16::try_from(*number).ok(),
                IntOrString::String(_) => None,
            });
        let annotation = |key: &str| service.annotations().get(key);
        let owners = service.owner_references().iter();
        let owners = owners.filter(|owner| owner.api_version.split('/').next() == Some(names::GROUP));
        let summary = Self {
            members: annotation(ANNOTATION_MEMBERS).and_then(|text| MemberSet::parse(text)),
            mark: TenantMark::read(&service.metadata),
            owners: owners.map(|owner| owner.uid.clone()).collect(),
            target_port: target,
            selector: spec.selector.clone(),
            digest: annotation(ANNOTATION_DIGEST).cloned(),
        };
        Some((service.labels().get(names::LABEL_KEYSPACE_OF)?.clone(), summary))
    }
}

impl SharedRecord {
    /// Reserves a port for a layout: the one that it had `earlier`, or one to which no Service leads.
    pub(crate) fn free_port(
        &self,
        layout: &str,
        earlier: Option<u16>,
        snapshot: &ClusterSnapshot,
        layouts: &BTreeMap<String, DeclaredLayout>,
        services: &BTreeMap<String, KeyspaceService>,
    ) -> Option<u16> {
        let mut assigned = self.ports.lock();
        let earlier = assigned
            .remove(layout)
            .or(earlier)
            .filter(|port| names::ASSIGNED_PORTS.contains(port));
        let port = earlier.filter(|port| !snapshot.ports.contains(port)).or_else(|| {
            let declared = layouts.values().filter_map(|layout| layout.claim.port);
            let published = services.values().filter_map(|service| service.target_port);
            let used: BTreeSet<u16> = declared.chain(published).chain(assigned.values().copied()).collect();
            let history = snapshot.cluster.as_ref().map(PortHistory::of).unwrap_or_default();
            history
                .candidates()
                .find(|port| !used.contains(port) && !snapshot.ports.contains(port))
        })?;
        assigned.insert(layout.to_owned(), port);
        Some(port)
    }
}

impl LayoutTurn<'_> {
    fn present_service(&self) -> Option<&KeyspaceService> {
        let service = self.services.get(&names::keyspace_service(&self.layout.name))?;
        let is_own = match &service.mark {
            Some(mark) => mark.keyspace == self.layout.keyspace,
            None => service.owners.contains(&self.claim().uid),
        };
        is_own.then_some(service)
    }

    /// Why the layout would take an address or a Secret from another tenant's clients.
    pub(super) fn trespass(&self) -> Option<Obstacle> {
        let port = self.layout.port?;
        let is_other = |mark: &&TenantMark| mark.keyspace != self.layout.keyspace;
        let name = names::keyspace_service(&self.layout.name);
        let secrets = self
            .context
            .secrets
            .of(&namespace_of(&self.raw), &self.layout.cluster)
            .unwrap_or_default();
        let mut marks = self
            .services
            .get(&name)
            .and_then(|service| service.mark.as_ref())
            .into_iter()
            .chain(secrets.get(&name));
        if let Some(mark) = marks.find(is_other) {
            return Some(Obstacle {
                reason: Reason::NameTaken,
                message: format!(
                    "the clients of keyspace {} use {name} until their tenant is purged; give this ShardLayout another name",
                    mark.keyspace
                ),
                stuck: mark.tenant(&self.snapshot.tenants).is_some(),
            });
        }
        // Members refuse a port that a tenant has.
        if self.snapshot.ports.contains(&port) {
            return None;
        }
        let (name, _) = self.services.iter().find(|(_, service)| {
            service.target_port == Some(port) && service.mark.iter().any(|mark| is_other(&mark))
        })?;
        Some(Obstacle {
            reason: Reason::PortTaken,
            message: format!("Service {name} still leads to port {port}; if that lasts, write another spec.port"),
            stuck: false,
        })
    }

    /// A port for a keyspace that declares none: the one that it has, or one to which no Service leads.
    pub(super) fn assign_port(&self, shared: &SharedRecord) -> Option<u16> {
        let is_assigned = |port: &u16| names::ASSIGNED_PORTS.contains(port);
        if let Some(port) = self.keyspace().and_then(|keyspace| keyspace.port).filter(is_assigned) {
            return Some(port);
        }
        let earlier = self.present_service().and_then(|service| service.target_port);
        shared.free_port(
            &self.layout.name,
            earlier,
            &self.snapshot,
            &self.layouts,
            &self.services,
        )
    }

    /// Points the Service at the keyspace's members, once their pods have their label. Returns whether there is a Service.
    pub(super) async fn keep_service(&self, may_create: bool) -> Result<bool, Error> {
        let present = self.present_service();
        let Some(cluster) = self.snapshot.valid.as_ref().filter(|_| may_create || present.is_some()) else {
            return Ok(present.is_some());
        };
        let holders = self
            .holders()
            .filter(|members| members.is_labelled(&self.snapshot.pods));
        let members = holders.or_else(|| present?.members.clone());
        // The port that the members serve, never a declared one: another keyspace may still have that.
        let (Some(members), Some(port)) = (members, self.keyspace().and_then(|keyspace| keyspace.port)) else {
            return Ok(present.is_some());
        };
        let mut wanted = self.service(cluster, &members, port);
        if KeyspaceService::of(&wanted).as_ref().map(|(_, wanted)| wanted) == present {
            return Ok(true);
        }
        let (context, name) = (self.context, wanted.name_any());
        let services: Api<Service> = Api::namespaced(context.client.clone(), &namespace_of(&self.raw));
        let found = services.get_metadata_opt(&name).await;
        if let Some(found) = found.map_err(Error::kube(format!("read Service {name}")))? {
            owner(&found.metadata, &cluster.name, self.raw.uid().as_deref())
                .check(format!("Service {name}"), &cluster.name)?;
            if self.mark().heritage(&found.metadata, self.claim()) == Heritage::OtherKeyspace {
                return Err(Error::Stale(format!("Service {name} is another keyspace's")));
            }
            wanted.metadata.uid = found.metadata.uid;
        }
        let how = PatchParams {
            force: wanted.metadata.uid.is_some(),
            ..PatchParams::apply(FIELD_MANAGER)
        };
        let applied = services.patch(&name, &how, &Patch::Apply(&wanted)).await;
        let applied = applied.map_err(Error::kube(format!("apply Service {name}")))?;
        context.services.apply(None, &Event::Apply(applied));
        Ok(true)
    }

    /// Deletes the Service of a layout that declares none any more.
    pub(super) async fn delete_service(&self) -> Result<(), Error> {
        if self.present_service().is_none() {
            return Ok(());
        }
        let (context, name): (&Context, _) = (self.context, names::keyspace_service(&self.layout.name));
        let services: Api<Service> = Api::namespaced(context.client.clone(), &namespace_of(&self.raw));
        match services.delete(&name, &exactly(None)).await {
            Err(error) if !is_not_found(&error) => Err(Error::kube(format!("delete Service {name}"))(error)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn service(&self, cluster: &ValidatedCluster, members: &MemberSet, port: u16) -> Service {
        let (name, template) = (
            names::keyspace_service(&self.layout.name),
            self.raw.spec.service.clone(),
        );
        let mut service = build::client_service(cluster, name, &template.unwrap_or_default());
        self.mark().write(&mut service.metadata, &cluster.name, self.claim());
        let spec = service.spec.get_or_insert_default();
        spec.selector
            .get_or_insert_default()
            .insert(members.label(), LABEL_VALUE.to_owned());
        for client in spec.ports.iter_mut().flatten() {
            client.target_port = Some(IntOrString::Int(i32::from(port)));
        }
        let digest = digest(&json!(service).to_string());
        service.annotations_mut().extend([
            (ANNOTATION_MEMBERS.to_owned(), members.text()),
            (ANNOTATION_DIGEST.to_owned(), digest),
        ]);
        service
    }
}

/// Points a Service at other members or another port, and leaves the rest as its layout had declared it.
pub(crate) async fn redirect_service(
    context: &Context,
    namespace: &str,
    name: &str,
    members: &MemberSet,
    port: u16,
) -> Result<(), Error> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), namespace);
    let failed = || Error::kube(format!("redirect Service {name}"));
    let Some(found) = services.get_opt(name).await.map_err(failed())? else {
        return Ok(());
    };
    let before = KeyspaceService::of(&found).and_then(|(_, before)| before.members);
    let mut selector = BTreeMap::from_iter(before.map(|before| (before.label(), None)));
    selector.insert(members.label(), Some(LABEL_VALUE));
    let mut ports = found.spec.and_then(|spec| spec.ports).unwrap_or_default();
    for client in &mut ports {
        client.target_port = Some(IntOrString::Int(i32::from(port)));
    }
    let patch = json!({
        "metadata": {"resourceVersion": found.metadata.resource_version, "annotations": {ANNOTATION_MEMBERS: members.text()}},
        "spec": {"selector": selector, "ports": ports},
    });
    services
        .patch(name, &PatchParams::default(), &Patch::Merge(&patch))
        .await
        .map(drop)
        .map_err(failed())
}
