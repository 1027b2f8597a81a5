//! Tells layouts of changes to the Secrets that they name. The watch gets only metadata, and nothing is kept of other Secrets.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{ShardLayout, names};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::Event;
use parking_lot::{Mutex, MutexGuard};

use crate::cluster::apply::namespace_of;
use crate::runtime::due_objects::DueObjects;

/// Namespace and name.
type ObjectName = (String, String);

/// Has one entry for each layout, whose schema bounds its Secrets.
#[derive(Default)]
pub(crate) struct SecretWatch {
    layouts: Mutex<BTreeMap<ObjectName, Interest>>,
    /// A Secret and its layout can have different controllers.
    pub(crate) due: DueObjects,
}

#[derive(Default)]
struct Interest {
    secrets: BTreeSet<ObjectName>,
    /// Since the layout's last reconciliation began.
    has_changed: bool,
}

impl SecretWatch {
    fn layouts(&self) -> MutexGuard<'_, BTreeMap<ObjectName, Interest>> {
        self.layouts.lock()
    }

    /// To be called before a layout reads its Secrets. Returns whether one has changed since the last call.
    pub(crate) fn follow(&self, layout: &ShardLayout) -> bool {
        let (namespace, name, spec) = (namespace_of(layout), layout.name_any(), &layout.spec);
        let users = spec.auth.iter().flat_map(|auth| &auth.users);
        let authorities = spec.tls.iter().flat_map(|tls| &tls.client_ca);
        let beside = users
            .map(|user| user.password_secret_name.clone())
            .chain(authorities.map(|ca| ca.secret_name.clone()))
            .chain([names::keyspace_secret(&name)]);
        let delivered = spec
            .deliver_to
            .iter()
            .map(|to| (to.namespace.clone(), to.secret_name.clone()));
        let interest = Interest {
            secrets: beside.map(|name| (namespace.clone(), name)).chain(delivered).collect(),
            ..Interest::default()
        };
        self.layouts()
            .insert((namespace, name), interest)
            .is_some_and(|before| before.has_changed)
    }

    pub(crate) fn forget(&self, namespace: &str, layout: &str) {
        self.layouts().remove(&(namespace.to_owned(), layout.to_owned()));
    }

    /// Takes an event of the watch of a namespace, or of all.
    pub(crate) fn apply(&self, scope: Option<&str>, event: &Event<PartialObjectMeta<Secret>>) {
        let changed = match event {
            Event::Apply(secret) | Event::Delete(secret) => Some((namespace_of(secret), secret.name_any())),
            // Any may have changed before a new list.
            Event::InitDone => None,
            Event::Init | Event::InitApply(_) => return,
        };
        for ((namespace, layout), interest) in self.layouts().iter_mut() {
            let is_concerned = match &changed {
                Some(secret) => interest.secrets.contains(secret),
                None => interest.secrets.iter().any(|secret| is_within(secret, scope)),
            };
            if is_concerned {
                interest.has_changed = true;
                self.due.wake(namespace, layout);
            }
        }
    }
}

fn is_within((namespace, _): &ObjectName, scope: Option<&str>) -> bool {
    scope.is_none_or(|scope| scope == namespace)
}
