//! What reconciliations of all kinds have in common: a time limit, their metrics and traces, longer and longer pauses while they fail, and
//! a status at their end.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::apply_status::{Unseen, apply_status};
use crate::cluster::apply::namespace_of;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, ErrorAction, RECONCILE_TIMEOUT, within};
use crate::events;
use crate::runtime::health::RARELY;
use crate::runtime::telemetry::ReconcileTrace;

/// The key of an object's failures.
pub(crate) fn key<K: Resource<DynamicType = ()>>(guarded: &DeserializeGuard<K>) -> String {
    let namespace = guarded.namespace().unwrap_or_default();
    format!("{}/{namespace}/{}", K::kind(&()), guarded.name_any())
}

/// Runs one reconciliation of an object.
pub(crate) async fn run<K: Resource<DynamicType = ()>>(
    context: &Context,
    guarded: &DeserializeGuard<K>,
    reconciliation: impl Future<Output = Result<Action, Error>>,
) -> Result<Action, Error> {
    let started = Instant::now();
    let trace = ReconcileTrace::begin(&K::kind(&()), namespace_of(guarded), guarded.name_any());
    // Boxed, or each wrapper would put another copy of this large future on the stack.
    let outcome = within(RECONCILE_TIMEOUT, trace.around(Box::pin(reconciliation))).await;
    trace.end(outcome.as_ref().err());
    let word = outcome.as_ref().map_or_else(Error::word, |_| "ok");
    context.metrics.reconciled(&K::kind(&()), word, started.elapsed());
    if outcome.is_ok() {
        context.succeeded(&key(guarded));
    }
    outcome
}

/// The object, if this operator can read it.
pub(crate) fn readable<K: Resource<DynamicType = ()>>(guarded: &DeserializeGuard<K>) -> Result<&K, Error> {
    guarded.0.as_ref().map_err(|invalid| Error::Unreadable {
        kind: K::kind(&()).into_owned(),
        name: guarded.name_any(),
        message: invalid.error.clone(),
    })
}

/// Reads the object from the API server, because the watch's copy may be old. Returns `None` if it is gone.
pub(crate) async fn latest<K>(context: &Context, guarded: &DeserializeGuard<K>) -> Result<Option<K>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let name = guarded.name_any();
    let objects: Api<K> = Api::namespaced(context.client.clone(), &namespace_of(guarded));
    let found = objects.get_opt(&name).await;
    found.map_err(Error::kube(format!("read {} {name}", K::kind(&()))))
}

/// Writes the new status of an object if it differs from the old one, and publishes events for changed conditions. Returns
/// whether it differs.
pub(crate) async fn write_status<K, S>(
    context: &Context,
    raw: &K,
    unseen: Unseen,
    old: &S,
    new: &S,
    conditions: fn(&S) -> &[Condition],
) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    S: PartialEq + Serialize,
{
    if new == old {
        return Ok(false);
    }
    let doing = format!("update the status of {} {}", K::kind(&()), raw.name_any());
    let written = apply_status(context, raw, FIELD_MANAGER, unseen, new).await;
    written.map(drop).map_err(Error::kube(doing))?;
    // After the write: if it fails, the next reconciliation publishes the events, and none twice.
    events::conditions(context, raw, conditions(old), conditions(new)).await;
    Ok(true)
}

/// Decides when to reconcile again after an error.
pub(crate) fn error_policy<K: Resource<DynamicType = ()>>(
    guarded: Arc<DeserializeGuard<K>>,
    error: &Error,
    context: Arc<Context>,
) -> Action {
    tracing::warn!(kind = %K::kind(&()), name = guarded.name_any(), %error, "cannot reconcile the object");
    match error.action() {
        ErrorAction::Edit => Action::requeue(RARELY),
        ErrorAction::LookAgain | ErrorAction::Retry => Action::requeue(context.failed(&key(&guarded))),
    }
}
