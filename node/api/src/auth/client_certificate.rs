//! What a client's certificate says about it. The node verifies the certificate in the TLS handshake; this crate only hands its common name
//! to the client's requests.

use std::sync::{Arc, OnceLock};

/// The common name of the client's certificate, as an extension of its requests. The certificate was verified. A request without this
/// extension comes from a client that has no certificate.
///
/// Requests over the JSON gateway have it too: the gateway runs in this process, so the certificate is the client's own. (etcd's gateway is a
/// client with the server's certificate, and there the name means nothing.)
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommonName(Arc<CertificateSubject>);

#[derive(PartialEq, Eq, Debug)]
struct CertificateSubject {
    common_name: String,
    tenant: Option<String>,
    kind: CertificateKind,
}

/// Whose a certificate is, by the CA that has signed it and by what it is meant for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateKind {
    /// A client's, of a CA that all keyspaces trust.
    Cluster,
    /// A member's or the operator's.
    Member,
    /// Of a CA of this keyspace. What that signs is for this keyspace alone, also if the common name does not say so: `app` is taken
    /// for `app@orders`, and no name for `@orders`, which is no user.
    Keyspace(Arc<str>),
}

/// What a client shows that is no member, and has no certificate of a keyspace's own CA.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterCredential {
    /// No certificate.
    Absent,
    /// A certificate that names no keyspace.
    Plain,
    /// A certificate that names the keyspace.
    Named,
}

impl CommonName {
    /// The name; empty if the certificate has none.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0.common_name
    }

    /// The name, if the certificate has one.
    pub(crate) fn non_empty(&self) -> Option<&str> {
        Some(self.as_str()).filter(|name| !name.is_empty())
    }

    /// The UID of the only tenant that the certificate opens.
    pub(crate) fn tenant(&self) -> Option<&str> {
        self.0.tenant.as_deref()
    }
}

impl ClusterCredential {
    /// `None` for a certificate that needs no setting of the keyspace.
    pub(crate) fn of(common_name: Option<&CommonName>) -> Option<Self> {
        let Some(name) = common_name else {
            return Some(Self::Absent);
        };
        match name.0.kind {
            CertificateKind::Member | CertificateKind::Keyspace(_) => None,
            CertificateKind::Cluster if user_and_keyspace(name.as_str()).is_some() => Some(Self::Named),
            CertificateKind::Cluster => Some(Self::Plain),
        }
    }
}

/// The user and the keyspace that a common name has: `app@orders` is `app` of `orders`. `None` for a plain name. Names of
/// keyspaces have no dot, so a mail address is a plain name.
#[must_use]
pub fn user_and_keyspace(common_name: &str) -> Option<(&str, &str)> {
    let parts = common_name.rsplit_once('@');
    parts.filter(|(_, keyspace)| !keyspace.contains('.'))
}

/// The certificate that the other end of a connection has shown. It is known when the TLS handshake has ended, and no request comes
/// earlier. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ClientCertificate {
    common_name: Arc<OnceLock<CommonName>>,
    kind: Arc<OnceLock<CertificateKind>>,
}

impl ClientCertificate {
    /// Notes during the handshake that the certificate is not just one of the cluster's clients. The first call counts.
    pub fn classify(&self, kind: CertificateKind) {
        let _ = self.kind.set(kind);
    }

    /// Notes that a certificate was shown and verified, with its common name. The UID of a tenant counts only beside a common name with a keyspace.
    pub fn verified(&self, common_name: Option<&str>, tenant: Option<String>) {
        let kind = self.kind.get().cloned().unwrap_or(CertificateKind::Cluster);
        let name = common_name.unwrap_or_default();
        let common_name = match &kind {
            CertificateKind::Keyspace(keyspace) if user_and_keyspace(name).is_none() => format!("{name}@{keyspace}"),
            CertificateKind::Keyspace(_) | CertificateKind::Cluster | CertificateKind::Member => name.to_owned(),
        };
        let subject = CertificateSubject {
            common_name,
            tenant,
            kind,
        };
        // A connection has one handshake.
        let _ = self.common_name.set(CommonName(Arc::new(subject)));
    }

    /// Whether there is one.
    #[must_use]
    pub fn is_verified(&self) -> bool {
        self.common_name.get().is_some()
    }

    /// Its common name.
    #[must_use]
    pub fn common_name(&self) -> Option<&CommonName> {
        self.common_name.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_known_to_all_clones_once_it_was_verified() {
        let certificate = ClientCertificate::default();
        let clone = certificate.clone();
        assert!(!clone.is_verified());
        certificate.verified(Some("root"), None);
        assert_eq!(clone.common_name().map(CommonName::as_str), Some("root"));
        let nameless = ClientCertificate::default();
        nameless.verified(Some(""), None);
        assert!(nameless.is_verified() && nameless.common_name().unwrap().non_empty().is_none());
        assert_eq!(
            ClusterCredential::of(nameless.common_name()),
            Some(ClusterCredential::Plain)
        );
    }

    #[test]
    fn at_the_port_of_a_keyspace_with_its_own_authorities_every_certificate_names_a_keyspace() {
        for (name, expected) in [
            (Some("app"), "app@orders"),
            (Some("ann@example.com"), "ann@example.com@orders"),
            (None, "@orders"),
            (Some("app@orders"), "app@orders"),
            // This one opens nothing.
            (Some("app@events"), "app@events"),
        ] {
            let certificate = ClientCertificate::default();
            certificate.classify(CertificateKind::Keyspace("orders".into()));
            certificate.verified(name, None);
            assert_eq!(certificate.common_name().map(CommonName::as_str), Some(expected));
        }
    }

    #[test]
    fn what_follows_the_last_at_sign_is_a_keyspace_unless_it_has_a_dot() {
        for (name, expected) in [
            ("root", None),
            ("app@orders", Some(("app", "orders"))),
            ("a@b@orders", Some(("a@b", "orders"))),
            ("ann@example.com", None),
            // No keyspace has such a name, so these open nothing.
            ("root@Orders", Some(("root", "Orders"))),
            ("root@", Some(("root", ""))),
        ] {
            assert_eq!(user_and_keyspace(name), expected, "{name}");
        }
    }
}
