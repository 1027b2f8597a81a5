//! What rustls needs for a handshake, from settings and files. Versions and cipher suites are stated here, and the same for all ports but
//! those of peers: both ends of a connection between members are this program, so they speak TLS 1.3 only.

use crate::config::tls::{AllowedNames, CertificateFiles, ClientTls, PeerTls, TlsSettings, TlsVersion, TrustFiles};
use crate::net::tls::files::Contents;
use crate::net::tls::follow::Made;
use crate::net::tls::trust::{Role, Trust, server_flaw};
use althing_tls::{certified_key, explain};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use std::sync::Arc;

/// Protocols of a port for clients, as ALPN names them (RFC 7301). gRPC clients insist on `h2`.
const GRPC_AND_HTTP: &[&[u8]] = &[b"h2", b"http/1.1"];
/// Those of the admin API and of metrics, which are served without HTTP/2.
const HTTP: &[&[u8]] = &[b"http/1.1"];
/// That of members. So no client of another protocol is mistaken for a member, nor a member for a client.
const PEERS: &[&[u8]] = &[b"althing-peer"];

static TLS_13: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];

/// For the ports that clients use.
pub(crate) struct ForClients {
    pub(super) port: Arc<ServerConfig>,
    /// For ports with metrics and checks of health alone.
    pub(super) metrics: Arc<ServerConfig>,
    /// Whose certificates they take; `None`: clients need none.
    pub(super) trust: Option<Arc<Trust>>,
    versions: &'static [&'static SupportedProtocolVersion],
}

impl ForClients {
    /// The settings of a port for clients that takes other certificates.
    ///
    /// # Errors
    /// If rustls refuses its settings.
    pub(super) fn port_with(&self, verifier: Arc<dyn ClientCertVerifier>) -> Result<ServerConfig, rustls::Error> {
        let config = ServerConfig::builder_with_provider(Arc::clone(self.port.crypto_provider()))
            .with_protocol_versions(self.versions)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&self.port.cert_resolver));
        let mut config = without_sessions(config);
        config.alpn_protocols.clone_from(&self.port.alpn_protocols);
        Ok(config)
    }
}

/// For connections between members, and for the admin API.
pub(crate) struct ForMembers {
    pub(super) port: Arc<ServerConfig>,
    pub(super) admin: Arc<ServerConfig>,
    /// Whose certificates the peer port takes.
    pub(super) trust: Arc<Trust>,
    /// For the members that this one calls.
    pub(super) calls: Arc<ClientConfig>,
}

/// Makes the settings of the ports that clients use.
///
/// # Errors
/// Names the file that cannot be used.
pub(super) fn for_clients(
    settings: &TlsSettings,
    clients: &ClientTls,
    contents: &Contents,
) -> Result<Made<ForClients>, String> {
    let provider = provider(settings);
    let trusted = clients.trusted.as_ref();
    let trust = trusted.map(|files| Trust::read(contents, files, Role::Client));
    let trust = trust.transpose()?.map(Arc::new);
    let verifier: Arc<dyn ClientCertVerifier> = match &trust {
        Some(trust) => Arc::clone(trust) as Arc<dyn ClientCertVerifier>,
        None => Arc::new(NoClientAuth),
    };
    let versions = versions(settings);
    let mut port = server(&provider, versions, verifier, contents, &clients.own)?;
    let mut metrics = port.clone();
    port.alpn_protocols = alpn(GRPC_AND_HTTP);
    metrics.alpn_protocols = alpn(HTTP);
    let (chain, _) = contents.certificate(&clients.own)?;
    let flaw = server_flaw(&chain, UnixTime::now());
    Ok(Made {
        value: ForClients {
            port: Arc::new(port),
            metrics: Arc::new(metrics),
            trust,
            versions,
        },
        flaw: flaw.map(|error| format!("{}: {}", clients.own.certificate.display(), explain(&error))),
    })
}

/// Makes the settings for peers, in both directions, and for the admin API.
///
/// # Errors
/// Names the file that cannot be used.
pub(super) fn for_members(
    settings: &TlsSettings,
    peers: &PeerTls,
    contents: &Contents,
) -> Result<Made<ForMembers>, String> {
    let provider = provider(settings);
    let members = Trust::read(contents, &peers.trusted, Role::Member)?;
    // With a certificate for each direction, none is good for both.
    let (calling, called) = match &peers.calls_with {
        Some(_) => (members.for_role(Role::Client), members.for_role(Role::Server)),
        None => (members.clone(), members),
    };
    let own = peers.calls_with.as_ref().unwrap_or(&peers.own);
    let flaw = member_flaw(&called, contents, &peers.own)?.or(member_flaw(&calling, contents, own)?);
    let admin = Arc::new(calling.for_admin_port(readers(settings, contents)?));
    let trust = Arc::new(calling);
    let mut admin = server(&provider, versions(settings), admin, contents, &peers.own)?;
    admin.alpn_protocols = alpn(HTTP);
    let mut port = server(&provider, TLS_13, Arc::clone(&trust) as _, contents, &peers.own)?;
    port.alpn_protocols = alpn(PEERS);
    let mut calls = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(TLS_13)
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(called))
        .with_client_cert_resolver(identity(contents, own)?);
    calls.alpn_protocols = alpn(PEERS);
    calls.resumption = Resumption::disabled();
    Ok(Made {
        value: ForMembers {
            port: Arc::new(port),
            admin: Arc::new(admin),
            trust,
            calls: Arc::new(calls),
        },
        flaw,
    })
}

/// Whose certificates may read the admin API. An empty file names nobody: the operator writes one until it has a CA for readers.
fn readers(settings: &TlsSettings, contents: &Contents) -> Result<Option<Trust>, String> {
    let file = settings.readers.clone().filter(|file| !contents.is_empty(file));
    let files = file.map(|authorities| TrustFiles {
        authorities,
        revoked: None,
        names: AllowedNames::default(),
    });
    let trust = files.map(|files| Trust::read(contents, &files, Role::Client));
    trust.transpose()
}

/// Why other members will refuse a certificate of this one: they trust the same as it does.
fn member_flaw(trust: &Trust, contents: &Contents, own: &CertificateFiles) -> Result<Option<String>, String> {
    let (chain, _) = contents.certificate(own)?;
    let [certificate, intermediates @ ..] = &chain[..] else {
        return Ok(None);
    };
    let refused = trust.check(certificate, intermediates, UnixTime::now()).err();
    Ok(refused.map(|error| format!("{}: {}", own.certificate.display(), explain(&error))))
}

fn server(
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    verifier: Arc<dyn ClientCertVerifier>,
    contents: &Contents,
    own: &CertificateFiles,
) -> Result<ServerConfig, String> {
    let config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions)
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(identity(contents, own)?);
    Ok(without_sessions(config))
}

/// No sessions are resumed: a client would come back without showing its certificate, which may have expired or been revoked since.
fn without_sessions(mut config: ServerConfig) -> ServerConfig {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

fn identity(contents: &Contents, own: &CertificateFiles) -> Result<Arc<SingleCertAndKey>, String> {
    let (chain, key) = contents.certificate(own)?;
    certified_key(chain, &key).map_err(|error| {
        let (certificate, key) = (own.certificate.display(), own.key.display());
        format!("the certificate {certificate} and the key {key} cannot be used together: {error}")
    })
}

#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
fn provider(settings: &TlsSettings) -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    let chosen = &settings.cipher_suites;
    provider.cipher_suites.retain(|suite| {
        let name = suite.suite().as_str().unwrap_or_default();
        suite.tls13().is_some() || chosen.is_empty() || chosen.iter().any(|chosen| chosen == name)
    });
    Arc::new(provider)
}

fn versions(settings: &TlsSettings) -> &'static [&'static SupportedProtocolVersion] {
    match settings.oldest {
        TlsVersion::Tls12 => rustls::ALL_VERSIONS,
        TlsVersion::Tls13 => TLS_13,
    }
}

fn alpn(protocols: &[&[u8]]) -> Vec<Vec<u8>> {
    protocols.iter().map(|protocol| protocol.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tls::CIPHER_SUITES;
    use crate::net::tls::testing::Authority;
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{CertificateParams, date_time_ymd};
    use rustls::{CertificateError, ClientConnection, Connection, ServerConnection};

    #[test]
    fn every_cipher_suite_of_the_settings_is_known_and_tls_13_stays_complete() {
        let with = |cipher_suites: Vec<String>| {
            let settings = TlsSettings {
                cipher_suites,
                ..TlsSettings::default()
            };
            provider(&settings).cipher_suites.len()
        };
        assert_eq!(with(Vec::new()), 3 + CIPHER_SUITES.len());
        for suite in CIPHER_SUITES {
            assert_eq!(with(vec![suite.to_owned()]), 3 + 1, "{suite}");
        }
    }

    #[test]
    fn a_certificate_that_others_will_refuse_has_a_flaw() {
        let authority = Authority::new("members");
        let flaw = |change: fn(&mut CertificateParams), trusted: &Authority| {
            let (certificate, key) = authority.sign(change);
            let contents = Contents::of([
                ("certificate", certificate.pem()),
                ("key", key.serialize_pem()),
                ("authority", trusted.0.pem()),
            ]);
            let own = CertificateFiles {
                certificate: "certificate".into(),
                key: "key".into(),
            };
            let trusted = TrustFiles {
                authorities: "authority".into(),
                revoked: None,
                names: AllowedNames::default(),
            };
            let clients = ClientTls {
                own: own.clone(),
                trusted: None,
            };
            let peers = PeerTls {
                own,
                calls_with: None,
                trusted,
            };
            let settings = TlsSettings::default();
            let for_members = for_members(&settings, &peers, &contents).unwrap();
            let for_clients = for_clients(&settings, &clients, &contents).unwrap();
            [for_members.flaw, for_clients.flaw].map(|flaw| flaw.is_some())
        };
        assert_eq!(flaw(|_| {}, &authority), [false, false]);
        assert_eq!(flaw(|_| {}, &Authority::new("others")), [true, false]);
        let expired = |params: &mut CertificateParams| params.not_after = date_time_ymd(2021, 1, 1);
        assert_eq!(flaw(expired, &authority), [true, true]);
        // Members are servers and clients.
        let server = |params: &mut CertificateParams| params.extended_key_usages = vec![ServerAuth];
        assert_eq!(flaw(server, &authority), [true, false]);
        let client = |params: &mut CertificateParams| params.extended_key_usages = vec![ClientAuth];
        assert_eq!(flaw(client, &authority), [true, true]);
    }

    /// Brings what one end has to say to the other.
    fn pass(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
        let mut said = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut said).unwrap();
        }
        let mut unheard = said.as_slice();
        while !unheard.is_empty() {
            to.read_tls(&mut unheard).unwrap();
            to.process_new_packets()?;
        }
        Ok(())
    }

    /// Has a caller shake hands with a port, in the port's protocol.
    fn shake_hands(port: &Arc<ServerConfig>, caller: &ClientConfig) -> Result<(), rustls::Error> {
        let mut caller = caller.clone();
        caller.alpn_protocols.clone_from(&port.alpn_protocols);
        let name = "a.example".try_into().unwrap();
        let mut caller = Connection::Client(ClientConnection::new(Arc::new(caller), name).unwrap());
        let mut called = Connection::Server(ServerConnection::new(Arc::clone(port)).unwrap());
        while caller.is_handshaking() || called.is_handshaking() {
            pass(&mut caller, &mut called)?;
            pass(&mut called, &mut caller)?;
        }
        Ok(())
    }

    #[test]
    fn ghsa_3wh4_j44w_pg92_a_revoked_certificate_opens_none_of_the_ports() {
        let authority = Authority::new("all");
        let (member, member_key) = authority.sign(|_| {});
        let (caller, caller_key) = authority.sign(|params| params.serial_number = Some(7_u64.into()));
        let own = |name: &str| CertificateFiles {
            certificate: name.into(),
            key: format!("{name}.key").into(),
        };
        let revoked = rustls::Error::InvalidCertificate(CertificateError::Revoked);
        for (serial, expected) in [(8, Ok(())), (7, Err(revoked))] {
            let contents = Contents::of([
                ("member", member.pem()),
                ("member.key", member_key.serialize_pem()),
                ("caller", caller.pem()),
                ("caller.key", caller_key.serialize_pem()),
                ("authority", authority.0.pem()),
                ("list", authority.revoke(serial)),
            ]);
            let trusted = TrustFiles {
                authorities: "authority".into(),
                revoked: Some("list".into()),
                names: AllowedNames::default(),
            };
            let settings = TlsSettings::default();
            let peers = |name: &str| {
                let peers = PeerTls {
                    own: own(name),
                    calls_with: None,
                    trusted: trusted.clone(),
                };
                for_members(&settings, &peers, &contents).unwrap().value
            };
            let (members, caller) = (peers("member"), peers("caller").calls);
            let clients = ClientTls {
                own: own("member"),
                trusted: Some(trusted.clone()),
            };
            let clients = for_clients(&settings, &clients, &contents).unwrap().value;
            for port in [&clients.port, &clients.metrics, &members.port, &members.admin] {
                let shaken = shake_hands(port, &caller);
                assert_eq!(shaken, expected, "{serial}: {:?}", port.alpn_protocols);
            }
        }
    }
}
