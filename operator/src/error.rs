//! Errors of a reconciliation, and what follows from each.

use std::time::Duration;

use althing_admin::client::AdminError;
use althing_crds::{InvalidResource, names};
use kube::core::Status;

/// Why a reconciliation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The resource breaks its own rules; only a new spec helps.
    #[error(transparent)]
    Invalid(#[from] InvalidResource),
    /// The API server refused the request, or did not answer.
    #[error("cannot {doing}: {}", said(source))]
    Kube {
        /// The attempt, as a clause: "create pod orders-0".
        doing: String,
        source: Box<kube::Error>,
    },
    /// Another owner has an object of a name that the cluster needs.
    #[error(
        "{object} exists already and belongs to {owner}, not to RaftCluster {cluster}, so nothing is applied over it; {}",
        way_out(.object)
    )]
    NameTaken {
        /// Kind and name: "Service orders".
        object: String,
        /// Its owner, as far as its metadata say.
        owner: String,
        /// The cluster that needs the name.
        cluster: String,
    },
    /// A member refused the request, or did not answer.
    #[error("cannot {doing}: {source}")]
    Node {
        /// The attempt, as a clause.
        doing: String,
        source: AdminError,
    },
    /// The plan relied on something that has changed since. The next reconciliation observes it again.
    #[error("{0}")]
    Stale(String),
    /// The reconciliation took too long.
    #[error("this took longer than {} s: the API server or a member is slow to answer", .0.as_secs())]
    Slow(Duration),
    /// The kernel returned no random numbers.
    #[error("cannot draw a cluster id: {0}; the kernel's random source is needed")]
    Random(getrandom::Error),
    /// A key or certificate could not be made.
    #[error("cannot make a certificate: {0}")]
    Certificate(String),
    /// The custom resource has a form that this operator does not know.
    #[error("{kind} {name} cannot be read: {message}; are the installed definitions of this operator's version?")]
    Unreadable {
        kind: String,
        name: String,
        /// The error of the decoder.
        message: String,
    },
}

/// What to do about an object of another owner. A volume claim may have the data of a member.
fn way_out(object: &str) -> &'static str {
    if object.starts_with("PersistentVolumeClaim") {
        "if it has data of this cluster, remove the other owner from it; if its data is not needed, delete it"
    } else if (object.starts_with("Secret") || object.starts_with("Service "))
        && object.ends_with(&names::keyspace_secret(""))
    {
        "remove it, or declare the ShardLayout under another name. That of a deleted tenant goes with its purge"
    } else {
        "remove it, or declare the cluster under another name"
    }
}

/// The longest reconciliation. The API server's client waits for almost five minutes, and a lost member's restart would
/// wait with it.
pub(crate) const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);

/// Ends a reconciliation that takes too long. Every step is safe to repeat.
pub(crate) async fn within<T>(limit: Duration, turn: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let ended = tokio::time::timeout(limit, turn).await;
    ended.unwrap_or(Err(Error::Slow(limit)))
}

/// What to do after an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ErrorAction {
    /// A person must edit the resource; the watch reports the edit.
    Edit,
    /// Another writer was faster: look again at once.
    LookAgain,
    /// Try again, with a backoff.
    Retry,
}

impl Error {
    /// Wraps an error of the API server, with the attempt as a clause.
    pub(crate) fn kube(doing: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let doing = doing.into();
        move |source| Self::Kube {
            doing,
            source: Box::new(source),
        }
    }

    /// One word for metrics.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "invalid",
            Self::Kube { .. } => "kube",
            Self::NameTaken { .. } => "name_taken",
            Self::Node { .. } => "node",
            Self::Stale(_) => "stale",
            Self::Slow(_) => "slow",
            Self::Random(_) => "random",
            Self::Certificate(_) => "certificate",
            Self::Unreadable { .. } => "unreadable",
        }
    }

    /// What to do about it.
    pub(crate) fn action(&self) -> ErrorAction {
        match self {
            Self::Invalid(_) | Self::Unreadable { .. } => ErrorAction::Edit,
            Self::Stale(_) => ErrorAction::LookAgain,
            Self::Kube { source, .. } if is_conflict(source) => ErrorAction::LookAgain,
            Self::Node { source, .. } if crate::admin::passes(source) => ErrorAction::LookAgain,
            Self::Kube { .. }
            | Self::NameTaken { .. }
            | Self::Node { .. }
            | Self::Slow(_)
            | Self::Random(_)
            | Self::Certificate(_) => ErrorAction::Retry,
        }
    }

    /// Whether the API server refuses the request until a person changes something, such as a quota, a policy or a right.
    pub(crate) fn is_refusal(&self) -> bool {
        // Timeouts, conflicts and limits of rates pass by themselves.
        const PASSING: [u16; 3] = [408, 409, 429];
        let lasts = |code: u16| (400..500).contains(&code) && !PASSING.contains(&code);
        matches!(self, Self::Kube { source, .. } if code(source).is_some_and(lasts))
    }

    /// Whether the API server did not answer at all. Further calls of the same reconciliation would wait in vain too.
    pub(crate) fn no_answer(&self) -> bool {
        match self {
            Self::Kube { source, .. } => status(source).is_none(),
            Self::Invalid(_)
            | Self::NameTaken { .. }
            | Self::Node { .. }
            | Self::Stale(_)
            | Self::Slow(_)
            | Self::Random(_)
            | Self::Certificate(_)
            | Self::Unreadable { .. } => false,
        }
    }
}

/// HTTP 409: the object has changed since it was read, or it exists already.
pub(crate) fn is_conflict(error: &kube::Error) -> bool {
    code(error) == Some(409)
}

/// HTTP 404.
pub(crate) fn is_not_found(error: &kube::Error) -> bool {
    code(error) == Some(404)
}

/// HTTP 403: the operator lacks the right, or an admission plugin refuses the request.
pub(crate) fn is_forbidden(error: &kube::Error) -> bool {
    code(error) == Some(403)
}

fn code(error: &kube::Error) -> Option<u16> {
    status(error).map(|status| status.code)
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "kube's error is open; only its API statuses matter here"
)]
fn status(error: &kube::Error) -> Option<&Status> {
    match error {
        kube::Error::Api(status) => Some(status),
        _ => None,
    }
}

/// The API server's message, and what to do about it if that is known.
fn said(error: &kube::Error) -> String {
    match status(error) {
        Some(status) => match advice(status) {
            Some(advice) => format!("{}; {advice}", status.message),
            None => status.message.clone(),
        },
        None => error.to_string(),
    }
}

/// What to do about a refusal, by words that Kubernetes has used in it since 1.20. The first match counts.
const ADVICE: [(&str, &str); 6] = [
    (
        "pvc must support resize",
        "set allowVolumeExpansion: true in the storage class, or write the old spec.storage.size again",
    ),
    (
        "exceeded quota",
        "raise the namespace's ResourceQuota, or declare fewer members or smaller ones",
    ),
    (
        "must specify",
        "declare spec.podTemplate.resources, which the namespace's ResourceQuota asks for",
    ),
    (
        "violates PodSecurity",
        "change spec.podTemplate, or the namespace's pod-security.kubernetes.io/enforce label",
    ),
    (
        "immutable when `immutable` is set",
        "delete that object, and the operator makes another one",
    ),
    (
        "admission webhook",
        "ask the owner of that webhook, or make an exception for the cluster's objects",
    ),
];

fn advice(status: &Status) -> Option<&'static str> {
    let message = &status.message;
    let known = ADVICE.iter().find(|(words, _)| message.contains(words));
    // As in `User "x" cannot create resource "pods"`. Other messages contain the word too.
    let lacks_right = || status.code == 403 && message.contains("\" cannot ") && message.contains(" resource \"");
    known.map(|(_, advice)| *advice).or_else(|| {
        lacks_right().then_some("the operator lacks this right: install the chart of the operator's own release")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(message: &str) -> String {
        let status = Status::failure(message, "Forbidden").with_code(403);
        Error::kube("create pod orders-0")(kube::Error::Api(status.boxed())).to_string()
    }

    #[tokio::test]
    async fn a_turn_that_hangs_is_ended_and_begun_anew() {
        let turn = std::future::pending::<Result<(), Error>>();
        let outcome = within(Duration::from_millis(1), turn).await;
        assert_eq!(outcome.map_err(|error| error.action()), Err(ErrorAction::Retry));
    }

    #[test]
    fn a_taken_name_is_told_with_what_to_declare_under_another_one() {
        let told = |object: &str| {
            let taken = Error::NameTaken {
                object: object.into(),
                owner: "Deployment web".into(),
                cluster: "orders".into(),
            };
            taken.to_string()
        };
        assert!(told("Secret orders-client").ends_with("declare the cluster under another name"));
        assert!(
            told("Secret blue-keyspace")
                .ends_with("declare the ShardLayout under another name. That of a deleted tenant goes with its purge")
        );
    }

    #[test]
    fn a_malformed_field_is_no_missing_right() {
        let message = "quantities must match the regular expression '^([+-]?[0-9.]+)$'; it cannot be parsed as a resource \"cpu\"";
        for code in [403, 422] {
            let status = Status::failure(message, "Invalid").with_code(code);
            let told = Error::kube("create pod orders-0")(kube::Error::Api(status.boxed())).to_string();
            assert_eq!(told, format!("cannot create pod orders-0: {message}"));
        }
    }

    #[test]
    fn a_refusal_is_told_in_the_api_servers_words_with_its_cure() {
        assert_eq!(
            refused("it is not allowed"),
            "cannot create pod orders-0: it is not allowed"
        );
        for (message, cure) in [
            (
                "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
                "allowVolumeExpansion",
            ),
            (
                "exceeded quota: small, requested: pods=1, used: pods=3, limited: pods=3",
                "raise the namespace's ResourceQuota",
            ),
            (
                "failed quota: small: must specify requests.cpu",
                "spec.podTemplate.resources",
            ),
            (
                "pods is forbidden: User \"x\" cannot create resource \"pods\" in API group \"\"",
                "install the chart",
            ),
            (
                "Secret \"orders-client\" is invalid: data: Forbidden: field is immutable when `immutable` is set",
                "delete that object",
            ),
        ] {
            let told = refused(message);
            assert!(told.contains(message) && told.contains(cure), "{told}");
        }
    }
}
