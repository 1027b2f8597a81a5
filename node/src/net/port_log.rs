//! Tells the log why callers cannot connect to a port.
//!
//! A client that speaks the wrong protocol tries again and again, so each reason is told once an hour. The others come with `debug`.

use crate::config::listen_address::ListenAddress;
use crate::net::socket::Socket;
use crate::net::socket_options::Caller;
use althing_api::auth::audit::{AuditCaller, AuditOutcome, AuditRecord};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Reasons that are told for one port in one `MEMORY`: more than TLS has for honest mistakes. Strangers can cause any number.
const REASONS_MAX: usize = 16;
/// After this time each reason is logged again. So the reason why a client fails now is near the end of the log, and not only where
/// another client made the same mistake months ago.
const MEMORY: Duration = Duration::from_secs(3600);

/// Whether these are the first bytes of a TLS connection: a handshake record (RFC 8446, section 5.1). No HTTP request begins like this, and
/// the first frame of a peer is shorter than this would say.
fn are_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [22, 3, 1 | 3, ..])
}

/// Whether these are the first bytes of an HTTP connection, of gRPC too. No frame of a peer is as long as they would say.
fn are_http(bytes: &[u8]) -> bool {
    [&b"PRI * "[..], b"GET /", b"POST /", b"HEAD /"]
        .iter()
        .any(|start| bytes.starts_with(start))
}

/// Whether they begin a request for `/raft`, which etcd's members send each other. A peer port reads only a frame's header first.
fn are_etcds(bytes: &[u8]) -> bool {
    bytes.starts_with(b"GET /raf") || bytes.starts_with(b"POST /ra")
}

/// What a port has told.
#[derive(Debug)]
pub(crate) struct PortLog {
    port: ListenAddress,
    callers: Caller,
    /// The only one that it serves.
    keyspace: Option<Arc<str>>,
    told: Mutex<Told>,
}

/// Reasons, and when the first of them was told.
#[derive(Debug, Default)]
struct Told {
    since: Option<Instant>,
    reasons: BTreeSet<String>,
}

impl Told {
    fn is_news(&mut self, reason: &str, now: Instant) -> bool {
        if self.since.is_none_or(|since| now.duration_since(since) >= MEMORY) {
            *self = Self {
                since: Some(now),
                reasons: BTreeSet::new(),
            };
        }
        self.reasons.len() < REASONS_MAX && self.reasons.insert(reason.to_owned())
    }
}

impl PortLog {
    /// Of a port that has told nothing.
    pub(super) fn new(port: ListenAddress, callers: Caller, keyspace: Option<Arc<str>>) -> Self {
        Self {
            port,
            callers,
            keyspace,
            told: Mutex::default(),
        }
    }

    /// A caller is turned away.
    pub(super) fn refused(&self, caller: &Socket, reason: &str) {
        let from = caller.peer_addr().map(tracing::field::display);
        // In etcd's words, which log rules and test frameworks look for.
        let endpoint = match self.callers {
            Caller::Client => "client",
            Caller::Admin => "admin",
            Caller::Peer => "peer",
        };
        if self.is_news(reason) {
            tracing::warn!(port = %self.port, from, reason, "rejected connection on {endpoint} endpoint; others with this reason are not logged within the hour");
        } else {
            tracing::debug!(port = %self.port, from, reason, "rejected connection on {endpoint} endpoint");
        }
    }

    /// The handshake has refused a caller's certificate, which is a failed login. Its name is not verified, so the line has none.
    pub(super) fn refused_certificate(&self, caller: &Socket, reason: &str) {
        let caller = AuditCaller {
            address: caller.peer_addr().map(|from| from.ip()),
            ..AuditCaller::default()
        };
        let mut record = AuditRecord::of_handshake(caller).about(&self.port);
        if let Some(keyspace) = &self.keyspace {
            record.set_keyspace(keyspace);
        }
        record.end(AuditOutcome::Denied, Some(reason));
    }

    /// Looks at the first bytes that came in at a port of plain text.
    pub(super) fn heard(&self, caller: &Socket, bytes: &[u8]) {
        if are_tls(bytes) {
            self.refused(
                caller,
                "it speaks TLS, and this port speaks plain text: use http://, or give the port a certificate (docs/operate/tls.md)",
            );
        } else if self.callers == Caller::Peer && are_etcds(bytes) {
            self.refused(
                caller,
                "it still runs etcd, and etcd and Althing form no cluster together: replace etcd on all members (docs/migrate/etcd.md)",
            );
        } else if self.callers == Caller::Peer && are_http(bytes) {
            self.refused(
                caller,
                "it speaks HTTP, and this port is for other members: clients have a port of their own",
            );
        }
    }

    fn is_news(&self, reason: &str) -> bool {
        let mut told = self.told.lock();
        told.is_news(reason, Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_news_once_an_hour_and_strangers_do_not_fill_the_log() {
        let mut told = Told::default();
        let start = Instant::now();
        for hour in 0..2 {
            let now = start + MEMORY * hour;
            assert!(told.is_news("expired", now));
            assert!(!told.is_news("expired", now + MEMORY / 2));
            let news = (0..100).filter(|number| told.is_news(&number.to_string(), now));
            assert_eq!(news.count(), REASONS_MAX - 1);
        }
    }
}
