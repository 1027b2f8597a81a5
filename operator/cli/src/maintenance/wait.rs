//! Waits until the operator has done something with an object.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use kube::{Api, Resource};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::kubernetes::Kubernetes;

/// How often to look.
const AGAIN: Duration = Duration::from_secs(1);
/// How many looks may fail one after the other: the API server may restart meanwhile.
const FAILURES_MAX: u32 = 60;

/// Reads an object again and again until `judge` finds what it looks for; `None` if it does not within `longest`.
pub(crate) async fn until<K, T>(
    kubernetes: &Kubernetes,
    name: &str,
    longest: Duration,
    mut judge: impl FnMut(&K) -> Option<T>,
) -> Result<Option<T>, Error>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let objects: Api<K> = kubernetes.api();
    let (began, mut failures) = (Instant::now(), 0);
    while began.elapsed() < longest {
        match objects.get(name).await {
            Ok(object) => {
                failures = 0;
                if let Some(found) = judge(&object) {
                    return Ok(Some(found));
                }
            }
            Err(error) if failures == FAILURES_MAX || is_gone(&error) => {
                return Err(kubernetes.failed(&format!("cannot read {name}"), error));
            }
            Err(_) => failures += 1,
        }
        tokio::time::sleep(AGAIN).await;
    }
    Ok(None)
}

fn is_gone(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

/// Prints what the operator says, when it says something else than before. On standard error, so that the result stays alone.
#[derive(Default)]
pub(crate) struct Progress {
    said: String,
}

impl Progress {
    pub(crate) fn tell(&mut self, message: &str) {
        if message != self.said {
            eprintln!("{message}");
            message.clone_into(&mut self.said);
        }
    }
}
