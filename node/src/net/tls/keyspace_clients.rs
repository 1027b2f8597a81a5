//! Whose certificates open the port of one keyspace, if it has authorities of its own for its clients.
//!
//! Contract: certificates of these authorities count at this port and at no other. Of the certificates that all ports for clients take, only
//! those count here that name the keyspace, unless it admits the cluster's clients. [`KeyspaceClients::trust`] replaces the authorities while
//! the port is open.
//!
//! What it is not: it keeps no certificate out because it names another keyspace, if the keyspace's own authorities have signed it.
//! `althing_api` refuses the requests of such a client, as at every port.

use crate::config::tls::{AllowedNames, TrustFiles};
use crate::net::tls::common_name::common_name;
use crate::net::tls::files::Contents;
use crate::net::tls::follow::Latest;
use crate::net::tls::handshakes::ForClients;
use crate::net::tls::trust::{Role, Trust};
use althing_api::{CertificateKind, ClientCertificate, user_and_keyspace};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What the admin API calls the authorities, for messages about them.
const FIELD: &str = "clientAuthorities";

/// The clients of one keyspace, as its port tells them from others.
pub(crate) struct KeyspaceClients {
    pub(super) keyspace: Arc<str>,
    own: Latest<Own>,
    admits_cluster_clients: AtomicBool,
}

/// The authorities that a keyspace has of its own. Without any, its port takes the certificates that all ports for clients take.
struct Own {
    /// As they were given, in PEM.
    given: Option<String>,
    trust: Option<Arc<Trust>>,
}

impl Own {
    fn new(given: Option<&str>) -> Result<Self, String> {
        Ok(Self {
            given: given.map(str::to_owned),
            trust: given.map(read).transpose()?.map(Arc::new),
        })
    }
}

/// Reads authorities in PEM.
fn read(given: &str) -> Result<Trust, String> {
    let contents = Contents::of([(FIELD, given.to_owned())]);
    let files = TrustFiles {
        authorities: FIELD.into(),
        revoked: None,
        names: AllowedNames::default(),
    };
    Trust::read(&contents, &files, Role::Client)
}

/// Checks authorities in PEM, before a keyspace gets them.
///
/// # Errors
/// What is wrong with them.
pub(crate) fn check_authorities(given: &str) -> Result<(), String> {
    read(given).map(drop)
}

impl KeyspaceClients {
    /// Those of a keyspace with these authorities, in PEM; `None`: it has none of its own.
    ///
    /// # Errors
    /// If the authorities cannot be read.
    pub(crate) fn new(keyspace: &str, authorities: Option<&str>) -> Result<Self, String> {
        Ok(Self {
            keyspace: keyspace.into(),
            own: Latest::new(Own::new(authorities)?),
            admits_cluster_clients: AtomicBool::new(false),
        })
    }

    /// Has new connections accepted or refused whose certificate is of the cluster, and names no keyspace.
    pub(crate) fn admit_cluster_clients(&self, admits: bool) {
        self.admits_cluster_clients.store(admits, Ordering::Relaxed);
    }

    /// Has new connections judged by these authorities from now on.
    ///
    /// # Errors
    /// If they cannot be read. Those that were there before stay.
    pub(crate) fn trust(&self, authorities: Option<&str>) -> Result<(), String> {
        if self.own.get().given.as_deref() != authorities {
            self.own.set(Own::new(authorities)?);
            let keyspace = &*self.keyspace;
            tracing::info!(
                keyspace,
                "the authorities of the keyspace's clients have changed; new connections use them"
            );
        }
        Ok(())
    }

    /// The settings for a new connection, and what will keep its client's certificate. Otherwise the port is as `clients` has it.
    ///
    /// # Errors
    /// If rustls refuses its settings.
    pub(super) fn settings(&self, clients: &ForClients) -> Result<(Arc<ServerConfig>, ClientCertificate), Error> {
        let own = self.own.get();
        let Some(trust) = &own.trust else {
            return Ok((Arc::clone(&clients.port), ClientCertificate::default()));
        };
        let certificate = ClientCertificate::default();
        let verifier = Verifier {
            certificate: certificate.clone(),
            keyspace: Arc::clone(&self.keyspace),
            own: Arc::clone(trust),
            shared: clients.trust.clone(),
            admits_cluster_clients: self.admits_cluster_clients.load(Ordering::Relaxed),
        };
        // Made anew for each connection: that takes microseconds, and a handshake up to milliseconds.
        let settings = clients.port_with(Arc::new(verifier))?;
        Ok((Arc::new(settings), certificate))
    }
}

/// Judges the certificate of one client of a keyspace.
#[derive(Debug)]
struct Verifier {
    certificate: ClientCertificate,
    keyspace: Arc<str>,
    /// The keyspace's own authorities.
    own: Arc<Trust>,
    /// Those of all keyspaces, if there are any.
    shared: Option<Arc<Trust>>,
    admits_cluster_clients: bool,
}

impl Verifier {
    /// Whether a certificate is for this keyspace, as its common name says.
    fn is_named_by(&self, certificate: &CertificateDer<'_>) -> bool {
        let name = common_name(certificate).ok().flatten();
        let named = name.as_deref().and_then(user_and_keyspace);
        named.is_some_and(|(_, keyspace)| keyspace == &*self.keyspace)
    }
}

impl ClientCertVerifier for Verifier {
    /// None, as at the other ports.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let judged = self.own.check(end_entity, intermediates, now);
        match &self.shared {
            Some(shared) if judged.is_err() && (self.admits_cluster_clients || self.is_named_by(end_entity)) => {
                shared.check(end_entity, intermediates, now)?;
            }
            Some(_) | None => {
                judged?;
                self.certificate
                    .classify(CertificateKind::Keyspace(Arc::clone(&self.keyspace)));
            }
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.own.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.own.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.own.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::tls::testing::Authority;
    use rcgen::DnType;

    #[test]
    fn a_port_takes_the_keyspaces_own_certificates_and_of_the_others_those_that_name_it() {
        let [own, shared, foreign] = ["own", "shared", "foreign"].map(Authority::new);
        let trust = |authority: &Authority| Arc::new(read(&authority.0.pem()).unwrap());
        let mut verifier = Verifier {
            certificate: ClientCertificate::default(),
            keyspace: "blue".into(),
            own: trust(&own),
            shared: Some(trust(&shared)),
            admits_cluster_clients: false,
        };
        let takes = |verifier: &Verifier, authority: &Authority, name: &str| {
            let (certificate, _) = authority.sign(|params| params.distinguished_name.push(DnType::CommonName, name));
            let judged = verifier.verify_client_cert(certificate.der(), &[], UnixTime::now());
            judged.is_ok()
        };
        for (authority, name, expected) in [
            (&own, "root", true),
            (&own, "root@blue", true),
            (&shared, "root@blue", true),
            (&shared, "root@green", false),
            (&shared, "root", false),
            (&foreign, "root@blue", false),
        ] {
            assert_eq!(takes(&verifier, authority, name), expected, "{name}");
        }
        verifier.admits_cluster_clients = true;
        assert!(takes(&verifier, &shared, "root") && !takes(&verifier, &foreign, "root"));
        // Where clients need no certificate, those of this keyspace do.
        verifier.shared = None;
        assert!(verifier.client_auth_mandatory());
        assert!(takes(&verifier, &own, "root") && !takes(&verifier, &shared, "root@blue"));
    }

    #[test]
    fn authorities_that_cannot_be_read_are_refused_and_change_nothing() {
        let [old, new] = ["old", "new"].map(|name| Authority::new(name).0.pem());
        assert_eq!(check_authorities(&format!("{old}{new}")), Ok(()));
        let refused = check_authorities("none").unwrap_err();
        assert_eq!(refused, "clientAuthorities has no certificate in PEM");
        assert!(KeyspaceClients::new("blue", Some("none")).is_err());
        let clients = KeyspaceClients::new("blue", Some(&old)).unwrap();
        assert!(clients.trust(Some("none")).is_err());
        let given = |clients: &KeyspaceClients| clients.own.get().given.clone();
        assert_eq!(given(&clients), Some(old));
        clients.trust(Some(&new)).unwrap();
        assert_eq!(given(&clients), Some(new));
        clients.trust(None).unwrap();
        assert_eq!(given(&clients), None);
    }
}
