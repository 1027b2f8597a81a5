//! The certificates of `--auto-tls` and `--peer-auto-tls`, generated once, in `DATA/fixtures`.
//!
//! With `--peer-auto-tls` etcd verifies no peer. Here verification cannot be switched off, so the members share a CA whose key is public:
//! any caller can pass, as in etcd. Each member's own key is random, so the traffic is encrypted.

use crate::config::Config;
use crate::config::tls::{AllowedNames, CertificateFiles, PeerTls, TrustFiles};
use crate::storage::atomic_file;
use althing_admin::address::host_port;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::error::Error;
use std::path::Path;
use std::{fs, io};

/// PKCS#8 of an Ed25519 key up to its 32 bytes of seed (RFC 8410).
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Where earlier releases have put the certificate for clients, which may trust that one by now.
const EARLIER_CLIENT_DIR: &str = "fixtures/althing-client";

/// Which certificates are generated.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AutoTls {
    pub(super) clients: bool,
    pub(super) peers: bool,
}

fn files_in(dir: &Path) -> CertificateFiles {
    CertificateFiles {
        certificate: dir.join("cert.pem"),
        key: dir.join("key.pem"),
    }
}

/// etcd's own, which clients name as their CA.
pub(super) fn client_files(data_dir: &Path) -> CertificateFiles {
    files_in(&data_dir.join("fixtures/client"))
}

pub(super) fn peer_files(data_dir: &Path) -> PeerTls {
    let dir = data_dir.join("fixtures/althing-peer");
    PeerTls {
        own: files_in(&dir),
        calls_with: None,
        trusted: TrustFiles {
            authorities: dir.join("ca.pem"),
            revoked: None,
            names: AllowedNames::default(),
        },
    }
}

impl AutoTls {
    pub(super) fn generate(self, config: &mut Config, warnings: &mut Vec<String>) -> Result<(), Box<dyn Error>> {
        let (clients, peers) = (client_files(&config.data_dir), peer_files(&config.data_dir));
        let earlier = files_in(&config.data_dir.join(EARLIER_CLIENT_DIR));
        if let Some(tls) = config
            .tls
            .clients
            .as_mut()
            .filter(|_| self.clients && earlier.certificate.exists())
        {
            warnings.push(format!(
                "--auto-tls keeps using {}; delete its directory to use etcd's path, {}",
                earlier.certificate.display(),
                clients.certificate.display()
            ));
            tls.own = earlier;
        } else if self.clients && !(clients.certificate.exists() && clients.key.exists()) {
            issue(config, &clients, None)?;
        }
        if self.peers && !peers.own.certificate.exists() {
            let key = KeyPair::try_from([ED25519_PREFIX, &[0; 32]].concat())?;
            let mut ca = CertificateParams::default();
            ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            ca.distinguished_name.push(DnType::CommonName, "unauthenticated peers");
            store(&peers.trusted.authorities, &ca.self_signed(&key)?.pem())?;
            issue(config, &peers.own, Some(&Issuer::new(ca, key)))?;
        }
        Ok(())
    }
}

fn issue(
    config: &Config,
    files: &CertificateFiles,
    issuer: Option<&Issuer<'_, KeyPair>>,
) -> Result<(), Box<dyn Error>> {
    let advertised = config
        .advertise_client
        .iter()
        .filter_map(|url| host_port(url).ok()?.rsplit_once(':'));
    let advertised = advertised.map(|(host, _)| host.trim_matches(['[', ']']).to_owned());
    let bound = config
        .client_addrs
        .iter()
        .filter_map(|addr| Some(addr.network()?.ip().to_string()));
    let mut params = CertificateParams::new(advertised.chain(bound).collect::<Vec<_>>())?;
    params.distinguished_name.push(DnType::CommonName, config.name.as_str());
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = match issuer {
        Some(issuer) => params.signed_by(&key, issuer)?,
        None => params.self_signed(&key)?,
    };
    store(&files.key, &key.serialize_pem())?;
    // Last, because it stands for the whole set.
    Ok(store(&files.certificate, &certificate.pem())?)
}

fn store(path: &Path, pem: &str) -> io::Result<()> {
    let dir = path.parent().expect("invariant: the file lies in the volume");
    fs::create_dir_all(dir)?;
    atomic_file::replace_with_mode(path, pem.as_bytes(), 0o600)
}
