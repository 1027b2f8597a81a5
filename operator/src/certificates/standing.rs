//! How the certificates of a cluster stand, for its status and for calls to its members.

use std::collections::BTreeSet;
use std::time::Duration;

use althing_admin::client::AdminConnector;
use althing_crds::{CertificateSource, names};
use althing_plan::Reason;
use althing_plan::certificates::{Health, Holder, Pause, Question, Validity};
use althing_plan::model::{Held, Ordinal};
use althing_plan::{ConditionKind, ConditionState, ConditionStatus};
use k8s_openapi::jiff::Timestamp;

use super::inspect::{Pair, lasts};
use super::{ClusterTrust, Files, Source, contact, now};
use crate::runtime::health::RARELY;

/// What is awaited mostly happens within this time: kubelets carry files within two minutes, and cert-manager signs within
/// seconds. Until then, each look reads the Secrets.
const SOON: Duration = Duration::from_secs(120);
/// After that, the Secrets are read this often. A person may take days, and the API server has other clients.
const LATER: Duration = Duration::from_secs(60);

/// What is remembered of a cluster's certificates until they are read again.
#[derive(Clone, Debug)]
pub(crate) struct Standing {
    /// Calls the members; `None` before they have certificates.
    pub(crate) admin: Option<AdminConnector>,
    /// Changes with the files of members.
    pub(crate) version: String,
    /// Empty before the cluster has certificates.
    pub(crate) trust: ClusterTrust,
    /// Why nothing new can be had.
    pub(crate) held: Option<Held>,
    /// Since when something is awaited that no watch reports; `None` if nothing is.
    pub(crate) waits_since: Option<Duration>,
    /// When the Secrets were read.
    read_at: Duration,
    /// When the first certificate ends.
    ends: Option<Validity>,
    /// What to do if certificates are not renewed, as a clause.
    remedy: String,
    /// Why a rotation has not ended yet, as a clause.
    pause: Option<String>,
    /// Whether clients still use what the operator signed for them before another source was declared.
    are_clients_moving: bool,
}

impl Files<'_> {
    /// Sums up. `before` has the connections to members, which stay open if nothing has changed.
    pub(super) fn standing(&self, pause: Option<Pause>, before: Option<Standing>) -> Standing {
        let now = now();
        let before = before.filter(|before| before.version == self.version);
        let waits_since = waits_since(before.as_ref(), now);
        let admin = before.and_then(|before| before.admin).or_else(|| {
            let pair = self.members.pairs.get(&Holder::Operator)?;
            contact::client(self.cluster, pair, &self.members.trusted)
        });
        let held = match &self.source {
            Source::Nowhere(held) => Some(held.clone()),
            Source::Operator(_) | Source::Elsewhere(_) => None,
        };
        // The operator does not renew what it signed for clients before another source was declared.
        let clients = self.clients.pair.iter();
        let clients = clients.filter(|_| self.policy.source == CertificateSource::Operator);
        let pairs = self.members.pairs.values().chain(clients);
        let valid = pairs.filter_map(|pair: &Pair| lasts(&pair.chain(), &self.members.trusted));
        let is_waiting = held.is_some() || pause.as_ref().is_some_and(ends_soon) || self.awaited_root().is_some();
        let former_root = self.former_root_ends(now).map(|ends| {
            format!(
                "the trust root is new, and the clients of tenants must restart before {}, and before members change to another CA",
                day(ends)
            )
        });
        let pause = pause.map(|pause| why(&self.cluster.name, &pause) + &self.advice(&pause));
        Standing {
            admin,
            version: self.version.clone(),
            trust: ClusterTrust {
                cas: self.members.trusted.clone(),
                root: self
                    .awaited_root()
                    .map_or(&self.members.shown_root, |root| &root.anchor)
                    .clone(),
                is_root_shown: self.awaited_root().is_none() && !self.members.shown_root.is_empty(),
            },
            waits_since: is_waiting.then_some(waits_since),
            read_at: now,
            held,
            ends: valid.min_by_key(|valid| valid.ends),
            remedy: match &self.policy.source {
                CertificateSource::Operator => "the operator's log says what keeps it from renewing it".to_owned(),
                CertificateSource::CertManager(_) => {
                    let name = names::issued_secret(&self.cluster.name);
                    format!("`kubectl describe certificate {name}` says what keeps cert-manager from renewing it")
                }
                CertificateSource::Secret(name) => format!("put a new one into Secret {name}"),
            },
            pause: pause
                .into_iter()
                .chain(former_root)
                .reduce(|one, other| format!("{one}; {other}")),
            are_clients_moving: self.are_clients_moving(),
        }
    }

    /// What a person should know while clients have their time, as more clauses.
    fn advice(&self, pause: &Pause) -> String {
        let mut advice = String::new();
        let Pause::Clients { .. } = pause else {
            return advice;
        };
        if let (Source::Elsewhere(provided), true) = (&self.source, self.are_clients_moving()) {
            let ours = names::client_secret(&self.cluster.name);
            let has_new = |pair: &Pair| *pair == provided.pair;
            advice += &if self.members.pairs.values().all(has_new) {
                format!("; members show new certificates, so it is time to move on from Secret {ours}")
            } else {
                format!("; use Secret {ours} until members show new certificates")
            };
        }
        let declared = (0..self.cluster.members.get()).map(Ordinal);
        let waiting = declared.filter(|ordinal| {
            !self.members.pairs.contains_key(&Holder::Member(
                (*ordinal).min(crate::cluster::build::SHARED_CERTIFICATE),
            ))
        });
        let waiting: BTreeSet<Ordinal> = waiting.collect();
        if !waiting.is_empty() {
            let waiting = members(&self.cluster.name, &waiting);
            advice += &format!("; {waiting} cannot start before that, unless spec.tls.clientsFollowSeconds is 0");
        }
        advice
    }
}

/// Since when something is awaited that is still awaited now.
fn waits_since(before: Option<&Standing>, now: Duration) -> Duration {
    let since = before.and_then(|before| before.waits_since);
    // The clock may have been set back.
    since.filter(|since| *since <= now).unwrap_or(now)
}

/// Whether a rotation may go on before the Secrets are read again anyway.
fn ends_soon(pause: &Pause) -> bool {
    match pause {
        Pause::Clients { until } => *until < now() + RARELY,
        Pause::Members { .. } => true,
    }
}

fn why(cluster: &str, pause: &Pause) -> String {
    match pause {
        Pause::Clients { until } => format!("clients have until {} to use their new files", day(*until)),
        Pause::Members { question, missing } => {
            let what = match question {
                Question::Accepts(_) => "accept certificates of the new one",
                Question::Shows(_) => "show their new certificates",
            };
            format!("{} must {what} first", members(cluster, missing))
        }
    }
}

fn members(cluster: &str, missing: &BTreeSet<Ordinal>) -> String {
    let names: Vec<String> = missing.iter().map(|ordinal| ordinal.member(cluster)).collect();
    names.join(" and ")
}

/// A day in UTC. Conditions name no shorter times: each change of a message is a write to the API server.
fn day(time: Duration) -> String {
    let seconds = i64::try_from(time.as_secs()).ok();
    let time = seconds.and_then(|seconds| Timestamp::from_second(seconds).ok());
    time.map_or_else(
        || "the end of time".to_owned(),
        |time| time.strftime("%Y-%m-%d").to_string(),
    )
}

impl Standing {
    /// The same as before, but for why nothing new can be had: a Secret cannot be read. The certificates that were there go
    /// on to end. After a restart of the operator nothing is known.
    pub(super) fn unread(before: Option<Self>, held: Held, now: Duration) -> Self {
        let waits_since = waits_since(before.as_ref(), now);
        let unknown = Self {
            admin: None,
            version: String::new(),
            trust: ClusterTrust::default(),
            held: None,
            waits_since: None,
            read_at: now,
            ends: None,
            remedy: String::new(),
            pause: None,
            are_clients_moving: false,
        };
        Self {
            held: Some(held),
            waits_since: Some(waits_since),
            read_at: now,
            ..before.unwrap_or(unknown)
        }
    }

    /// Whether the next look must read the Secrets, although no watch has reported a change.
    pub(crate) fn must_be_read(&self, now: Duration) -> bool {
        self.waits_since.is_some_and(|since| {
            let is_news = self.read_at < since + SOON;
            is_news || now < self.read_at || now >= self.read_at + LATER
        })
    }

    /// Why the operator has no certificate that members would accept; `None` if it can ask them.
    pub(crate) fn unasked(&self) -> Option<&Held> {
        self.held.as_ref().filter(|_| self.admin.is_none())
    }

    /// The condition `CertificatesValid`.
    pub(crate) fn condition(&self, now: Duration) -> ConditionState {
        use ConditionStatus::{False, True, Unknown};
        let health = self.ends.map(|valid| (valid.health(now), day(valid.ends)));
        let (status, reason, message) = match (health, &self.held, &self.pause) {
            (None, None, _) => (
                Unknown,
                Reason::NotSigned,
                "members have no certificates yet".to_owned(),
            ),
            (None, Some(held), _) => (Unknown, held.reason, held.message.clone()),
            (Some((Health::Ended, day)), held, _) => {
                let more = held.as_ref().map_or(&self.remedy, |held| &held.message);
                (
                    False,
                    Reason::Ended,
                    format!("a certificate or its authority has ended on {day}; {more}"),
                )
            }
            (Some((Health::EndsSoon, day)), held, _) => {
                let more = held.as_ref().map_or(&self.remedy, |held| &held.message);
                (
                    False,
                    Reason::EndsSoon,
                    format!("a certificate or its authority ends on {day}; {more}"),
                )
            }
            (Some((Health::Good, day)), Some(held), _) => (
                True,
                held.reason,
                format!(
                    "members have certificates until {day}, and cannot get new ones: {}",
                    held.message
                ),
            ),
            (Some((Health::Good, _)), None, Some(pause)) => (
                True,
                if self.are_clients_moving {
                    Reason::ClientsMove
                } else {
                    Reason::AuthorityChanges
                },
                format!("another authority takes over; {pause}"),
            ),
            (Some((Health::Good, day)), None, None) => (
                True,
                Reason::Valid,
                format!("all certificates are valid until {day} or longer"),
            ),
        };
        ConditionState {
            kind: ConditionKind::CertificatesValid,
            status,
            reason,
            message,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    const DAY: Duration = Duration::from_secs(86400);

    #[test]
    fn the_condition_says_how_long_certificates_last_and_who_renews_them() {
        let standing = Standing {
            admin: None,
            version: String::new(),
            trust: ClusterTrust::default(),
            held: None,
            waits_since: None,
            read_at: DAY * 20_000,
            ends: Some(Validity {
                begins: DAY * 20_000,
                ends: DAY * 20_360,
            }),
            remedy: "put a new one into Secret orders-tls".into(),
            pause: None,
            are_clients_moving: false,
        };
        let held = Held {
            reason: Reason::CertificateRefused,
            message: "there is no such Secret".into(),
            passes: false,
        };
        let told = |standing: &Standing, day: u32| {
            let state = standing.condition(DAY * day);
            format!("{} {}: {}\n", state.status.word(), state.reason, state.message)
        };
        let silent = Pause::Members {
            question: Question::Accepts(althing_plan::certificates::AuthorityId("x".into())),
            missing: [Ordinal(0), Ordinal(2)].into(),
        };
        let paused = |pause: &Pause| Standing {
            pause: Some(why("orders", pause)),
            ..standing.clone()
        };
        let moving = Standing {
            are_clients_moving: true,
            ..paused(&Pause::Clients { until: DAY * 20_007 })
        };
        let refused = Standing::unread(Some(standing.clone()), held.clone(), DAY * 20_000);
        let empty = Standing::unread(None, held, DAY * 20_000);
        let lines = [
            told(&standing, 20_000),
            told(&standing, 20_340),
            told(&standing, 20_360),
            told(&paused(&silent), 20_000),
            told(&paused(&Pause::Clients { until: DAY * 20_007 }), 20_000),
            told(&moving, 20_000),
            told(&refused, 20_000),
            told(&refused, 20_340),
            told(&empty, 20_000),
        ];
        expect![[r#"
            True Valid: all certificates are valid until 2025-09-29 or longer
            False EndsSoon: a certificate or its authority ends on 2025-09-29; put a new one into Secret orders-tls
            False Ended: a certificate or its authority has ended on 2025-09-29; put a new one into Secret orders-tls
            True AuthorityChanges: another authority takes over; orders-0 and orders-2 must accept certificates of the new one first
            True AuthorityChanges: another authority takes over; clients have until 2024-10-11 to use their new files
            True ClientsMove: another authority takes over; clients have until 2024-10-11 to use their new files
            True CertificateRefused: members have certificates until 2025-09-29, and cannot get new ones: there is no such Secret
            False EndsSoon: a certificate or its authority ends on 2025-09-29; there is no such Secret
            Unknown CertificateRefused: there is no such Secret
        "#]]
        .assert_eq(&lines.concat());
    }

    #[test]
    fn what_a_person_leaves_for_days_is_read_once_a_minute() {
        let held = Held {
            reason: Reason::CertificateRefused,
            message: String::new(),
            passes: false,
        };
        let after = |seconds: u64| DAY + Duration::from_secs(seconds);
        let first = Standing::unread(None, held.clone(), after(0));
        assert!(first.must_be_read(after(1)));
        let later = Standing::unread(Some(first), held.clone(), after(300));
        assert_eq!(
            [301, 359, 360].map(|at| later.must_be_read(after(at))),
            [false, false, true]
        );
        // The clock is set back: everything begins anew.
        assert!(later.must_be_read(after(10)));
        assert!(Standing::unread(Some(later), held, after(10)).must_be_read(after(11)));
    }
}
