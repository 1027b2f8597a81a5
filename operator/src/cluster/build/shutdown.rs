//! Lets a member serve on after its pod was deleted or evicted, until the Services have dropped it.

use k8s_openapi::api::core::v1::{Container, EnvVar, LifecycleHandler, SleepAction};

/// Seconds until the process is killed: enough for the Services of 1,200 tenants.
pub(super) const GRACE_SECONDS: i64 = 90;
/// For the cluster's own Service, and the nodes' proxies. The kubelet waits for them, so that members of every release do.
const PROXY_SECONDS: i64 = 5;
/// To transfer leadership and finish requests.
const SHUTDOWN_SECONDS: i64 = 25;
/// Bounds the member's own wait, which grows with its tenants. Earlier releases would refuse a flag.
const DELAY_MAX: &str = "ALTHING_SHUTDOWN_DELAY_MAX_SECONDS";

/// Adds the waits that fit into the grace period, unless the pod template has its own.
pub(super) fn delay(member: &mut Container, grace_seconds: i64) {
    let left = grace_seconds.saturating_sub(SHUTDOWN_SECONDS + PROXY_SECONDS);
    let hook = member.lifecycle.as_ref().and_then(|hooks| hooks.pre_stop.as_ref());
    if left < 0 || hook.is_some() {
        return;
    }
    member.lifecycle.get_or_insert_default().pre_stop = Some(LifecycleHandler {
        sleep: Some(SleepAction { seconds: PROXY_SECONDS }),
        ..LifecycleHandler::default()
    });
    let variables = member.env.get_or_insert_default();
    if variables.iter().all(|variable| variable.name != DELAY_MAX) {
        variables.push(EnvVar {
            name: DELAY_MAX.to_owned(),
            value: Some(left.to_string()),
            value_from: None,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_short_grace_period_and_a_declared_hook_are_respected() {
        let hooked = json!({"name": "member", "lifecycle": {"preStop": {"sleep": {"seconds": 40}}}});
        for (declared, grace) in [(Container::default(), 3), (from_value(hooked).unwrap(), GRACE_SECONDS)] {
            let mut member = declared.clone();
            delay(&mut member, grace);
            assert_eq!(member, declared);
        }
    }
}
