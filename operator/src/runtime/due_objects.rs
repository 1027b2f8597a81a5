//! Lets the controller of one namespace wake an object of another.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use kube::Resource;
use kube::runtime::reflector::ObjectRef;
use tokio::sync::watch;

/// Namespace and name of each object that is to be reconciled, once at most.
#[derive(Clone, Default)]
pub(crate) struct DueObjects(Arc<watch::Sender<BTreeSet<(String, String)>>>);

impl DueObjects {
    pub(crate) fn wake(&self, namespace: &str, name: &str) {
        self.0
            .send_if_modified(|due| due.insert((namespace.to_owned(), name.to_owned())));
    }

    /// Takes those of a namespace, or of all.
    pub(crate) fn take(&self, scope: Option<&str>) -> Vec<(String, String)> {
        let mut taken = Vec::new();
        self.0.send_if_modified(|due| {
            taken.extend(due.extract_if(.., |(namespace, _)| scope.is_none_or(|scope| scope == namespace)));
            false
        });
        taken
    }

    /// Takes them as they come.
    pub(crate) fn of<K: Resource<DynamicType = ()> + Send>(
        &self,
        scope: Option<&str>,
    ) -> impl Stream<Item = ObjectRef<K>> + Send + use<K> {
        let (due, scope, mut changes) = (self.clone(), scope.map(str::to_owned), self.0.subscribe());
        changes.mark_changed();
        let signals = stream::unfold(changes, |mut changes| async move {
            changes.changed().await.ok().map(|()| ((), changes))
        });
        let taken = signals.flat_map(move |()| stream::iter(due.take(scope.as_deref())));
        taken.map(|(namespace, name)| ObjectRef::new(&name).within(&namespace))
    }
}
