//! Requests that the API server in memory refuses: by method, resource and name, and new objects beyond a quota.

use serde_json::{Value, json};

/// Requests that are refused.
#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub(super) method: &'static str,
    pub(super) resource: &'static str,
    /// The object's name; empty for all objects of the resource.
    pub(super) name: &'static str,
    /// The HTTP status, such as 403, 409, 422 or 429.
    pub(super) code: u16,
    pub(super) message: &'static str,
}

#[derive(Debug, Default)]
pub(super) struct Refusals {
    pub(super) requests: Vec<Refusal>,
    /// The most objects of a resource that a namespace may have.
    pub(super) quota: Option<(&'static str, usize)>,
    /// A policy refuses pods without a priority class.
    pub(super) needs_priority: bool,
}

impl Refusals {
    /// The answer to a refused request. `count` is the number of objects of the resource.
    pub(super) fn answer(&self, method: &str, resource: &str, name: &str, count: usize) -> Option<(u16, Value)> {
        if let Some((limited, most)) = self.quota
            && method == "POST"
            && resource == limited
            && count >= most
        {
            let message = format!(
                "{resource} \"{name}\" is forbidden: exceeded quota: small, requested: {resource}=1, used: {resource}={count}, limited: \
                 {resource}={most}"
            );
            return Some(refuse(403, "Forbidden", &message));
        }
        let refusal = self.requests.iter().find(|refusal| {
            refusal.method == method
                && refusal.resource == resource
                && (refusal.name.is_empty() || refusal.name == name)
        })?;
        let reason = match refusal.code {
            403 => "Forbidden",
            409 => "Conflict",
            422 => "Invalid",
            429 => "TooManyRequests",
            _ => "InternalError",
        };
        Some(refuse(refusal.code, reason, refusal.message))
    }
}

/// A `Status` object, as the API server returns it.
pub(super) fn refuse(code: u16, reason: &str, message: &str) -> (u16, Value) {
    (
        code,
        json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": message}),
    )
}
