//! Lets the controller of one namespace wake an object of another.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use kube::Resource;
use kube::runtime::reflector::ObjectRef;
use tokio::sync::watch;

/// Namespace and name of each object that is to be reconciled, once at most.
#[derive(Default)]
pub(crate) struct DueObjects(Arc<watch::Sender<BTreeSet<(String, String)>>>);

impl DueObjects {
    pub(super) fn wake(&self, namespace: &str, name: &str) {
        self.0
            .send_if_modified(|due| due.insert((namespace.to_owned(), name.to_owned())));
    }

    /// Takes those of a namespace, or of all, as they come.
    pub(super) fn of<K: Resource<DynamicType = ()> + Send>(
        &self,
        scope: Option<&str>,
    ) -> impl Stream<Item = ObjectRef<K>> + Send + use<K> {
        let (sender, scope, mut changes) = (Arc::clone(&self.0), scope.map(str::to_owned), self.0.subscribe());
        changes.mark_changed();
        let signals = stream::unfold(changes, |mut changes| async move {
            changes.changed().await.ok().map(|()| ((), changes))
        });
        let taken = signals.flat_map(move |()| {
            let mut taken = Vec::new();
            sender.send_if_modified(|due| {
                taken.extend(due.extract_if(.., |(namespace, _)| {
                    scope.as_ref().is_none_or(|scope| scope == namespace)
                }));
                false
            });
            stream::iter(taken)
        });
        taken.map(|(namespace, name)| ObjectRef::new(&name).within(&namespace))
    }
}
