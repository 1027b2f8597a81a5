//! Tells members from readers at the admin port, and from clients at theirs: these handshakes take the certificates of both.

use crate::net::tls::trust::Trust;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The caller of one connection. It is known when the handshake has ended. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct AdminCaller {
    members: Arc<Trust>,
    is_member: Arc<AtomicBool>,
}

impl AdminCaller {
    pub(super) fn new(members: Arc<Trust>) -> Self {
        Self {
            members,
            is_member: Arc::default(),
        }
    }

    /// Notes the chain that the handshake has verified.
    pub(super) fn has_shown(&self, certificate: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) {
        let is_member = self.members.check(certificate, intermediates, UnixTime::now()).is_ok();
        self.is_member.store(is_member, Ordering::Release);
    }

    /// Whether it has shown a certificate that the peer port takes too.
    pub(crate) fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Acquire)
    }
}
