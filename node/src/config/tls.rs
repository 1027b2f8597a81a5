//! The settings of TLS: which files, versions and cipher suites. `net/tls` reads the files; docs/operate/tls.md explains all of it.

use super::Reader;
use super::listen_address::ListenAddress;
use clap::Args;
use std::path::PathBuf;

/// Cipher suites of TLS 1.2 that can be chosen. Those of TLS 1.3 are always offered: AES-GCM with 128 and 256 bits, and ChaCha20-Poly1305.
pub const CIPHER_SUITES: [&str; 6] = [
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// Flags of TLS.
#[derive(Args, Debug, Default, Clone)]
pub struct TlsArgs {
    /// Server certificate of the client ports, in PEM, followed by intermediate ones. Without it they use plain text
    #[arg(long, env = "ALTHING_CLIENT_CERT_FILE", value_name = "FILE")]
    pub client_cert_file: Option<String>,
    /// Private key of that certificate
    #[arg(long, env = "ALTHING_CLIENT_KEY_FILE", value_name = "FILE")]
    pub client_key_file: Option<String>,
    /// CA bundle for client certificates. With it, clients must use mTLS
    #[arg(long, env = "ALTHING_CLIENT_CA_FILE", value_name = "FILE")]
    pub client_ca_file: Option<String>,
    /// Certificate revocation list (CRL) for clients
    #[arg(long, env = "ALTHING_CLIENT_CRL_FILE", value_name = "FILE")]
    pub client_crl_file: Option<String>,
    /// Certificate of this member, for peers and for the admin API. Without it both use plain text
    #[arg(long, env = "ALTHING_PEER_CERT_FILE", value_name = "FILE")]
    pub peer_cert_file: Option<String>,
    /// Private key of that certificate
    #[arg(long, env = "ALTHING_PEER_KEY_FILE", value_name = "FILE")]
    pub peer_key_file: Option<String>,
    /// CA bundle for members. A certificate from these CAs is accepted on the peer port, and can change the cluster
    #[arg(long, env = "ALTHING_PEER_CA_FILE", value_name = "FILE")]
    pub peer_ca_file: Option<String>,
    /// Certificate revocation list (CRL) for peers
    #[arg(long, env = "ALTHING_PEER_CRL_FILE", value_name = "FILE")]
    pub peer_crl_file: Option<String>,
    /// SANs of which a member's certificate must have one, for a CA that also signs for others [default: any
    /// certificate from the CA is a member's]
    #[arg(long, env = "ALTHING_PEER_ALLOWED_HOSTS", value_name = "NAME,...")]
    pub peer_allowed_hosts: Option<String>,
    /// CA bundle for readers, such as Prometheus. Their certificates read the admin API and its metrics, and open nothing else
    #[arg(long, env = "ALTHING_READER_CA_FILE", value_name = "FILE")]
    pub reader_ca_file: Option<String>,
    /// Asks readers of the admin API for a certificate also while the cluster is upgraded from release 0.1. After that, they always need one
    #[arg(long, env = "ALTHING_ADMIN_READS", value_name = "closed")]
    pub admin_reads: Option<String>,
    /// Minimum TLS version for clients and for the admin API; peers always use 1.3 [default: TLS1.2]
    #[arg(long, env = "ALTHING_TLS_MIN_VERSION", value_name = "TLS1.2|TLS1.3")]
    pub tls_min_version: Option<String>,
    /// Cipher suites of TLS 1.2 [default: all supported ones; none is weak]
    #[arg(long, env = "ALTHING_TLS_CIPHER_SUITES", value_name = "NAME,...")]
    pub tls_cipher_suites: Option<String>,
}

impl TlsArgs {
    /// All of them, by their names in the file of settings.
    pub(crate) fn given(&self) -> [(&'static str, &Option<String>); 13] {
        [
            ("client_cert_file", &self.client_cert_file),
            ("client_key_file", &self.client_key_file),
            ("client_ca_file", &self.client_ca_file),
            ("client_crl_file", &self.client_crl_file),
            ("peer_cert_file", &self.peer_cert_file),
            ("peer_key_file", &self.peer_key_file),
            ("peer_ca_file", &self.peer_ca_file),
            ("peer_crl_file", &self.peer_crl_file),
            ("peer_allowed_hosts", &self.peer_allowed_hosts),
            ("reader_ca_file", &self.reader_ca_file),
            ("admin_reads", &self.admin_reads),
            ("tls_min_version", &self.tls_min_version),
            ("tls_cipher_suites", &self.tls_cipher_suites),
        ]
    }
}

/// A certificate in PEM, followed by the intermediate ones, and its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFiles {
    /// The certificates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Names that a certificate must have one of, if its authority also serves others. Empty: any name will do.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AllowedNames {
    /// Common names of its subject.
    pub common_names: Vec<String>,
    /// Host names or addresses among its alternative names.
    pub hosts: Vec<String>,
}

/// Whose certificates are accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustFiles {
    /// Certificates of authorities, in PEM; each of them counts.
    pub authorities: PathBuf,
    /// Revocation lists of these authorities, in PEM or DER.
    pub revoked: Option<PathBuf>,
    /// Names that are accepted.
    pub names: AllowedNames,
}

/// TLS for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientTls {
    /// What clients see.
    pub own: CertificateFiles,
    /// Clients need such a certificate; `None`: they need none.
    pub trusted: Option<TrustFiles>,
}

/// TLS between members, and for the admin API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerTls {
    /// What peers and callers of the admin API see.
    pub own: CertificateFiles,
    /// What peers see that this member calls; `None`: the same.
    pub calls_with: Option<CertificateFiles>,
    /// Members have such certificates.
    pub trusted: TrustFiles,
}

/// The oldest version of TLS that is spoken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TlsVersion {
    /// 1.2.
    #[default]
    Tls12,
    /// 1.3.
    Tls13,
}

/// From when on readers of the admin API need a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AdminReads {
    /// Once no member of release 0.1 is left, which would refuse a reader's certificate.
    #[default]
    OpenUntilUpgraded,
    /// Always.
    Closed,
}

impl AdminReads {
    /// Reads the setting, which is `closed` or left out.
    #[must_use]
    pub fn parse(text: Option<&str>) -> Option<Self> {
        match text {
            None => Some(Self::OpenUntilUpgraded),
            Some("closed") => Some(Self::Closed),
            Some(_) => None,
        }
    }
}

/// The settings of TLS, checked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsSettings {
    /// For clients; `None`: plain text.
    pub clients: Option<ClientTls>,
    /// Addresses for clients and for metrics that speak plain text all the same.
    pub plain_addrs: Vec<ListenAddress>,
    /// For peers and the admin API; `None`: plain text.
    pub peers: Option<PeerTls>,
    /// Authorities whose certificates may read the admin API. The file may be empty.
    pub readers: Option<PathBuf>,
    /// Reading by the admin API, if that has TLS.
    pub admin_reads: AdminReads,
    /// The oldest version for clients and the admin API.
    pub oldest: TlsVersion,
    /// Cipher suites of TLS 1.2, of [`CIPHER_SUITES`]; empty: all.
    pub cipher_suites: Vec<String>,
}

impl TlsSettings {
    /// Whether clients are to speak TLS at this address, which is that of the settings.
    #[must_use]
    pub fn protects(&self, client_addr: &ListenAddress) -> bool {
        self.clients.is_some() && !self.plain_addrs.contains(client_addr)
    }

    /// How the URLs of peers begin.
    #[must_use]
    pub fn peer_scheme(&self) -> &'static str {
        scheme(self.peers.is_some())
    }
}

/// How URLs begin that lead to a port with or without TLS.
#[must_use]
pub fn scheme(has_tls: bool) -> &'static str {
    if has_tls { "https" } else { "http" }
}

impl Reader<'_> {
    pub(super) fn tls(&mut self) -> TlsSettings {
        let (clients, peers) = (self.client_tls(), self.peer_tls());
        let readers = self.path("reader_ca_file");
        self.check(readers.is_none() || peers.is_some(), || {
            "reader_ca_file needs peer_cert_file: without TLS, callers of the admin API show no certificate".to_owned()
        });
        let admin_reads = AdminReads::parse(self.get("admin_reads").as_deref());
        self.check(admin_reads.is_some(), || {
            "admin_reads can only be closed: leave it out, and give readers a certificate of reader_ca_file".to_owned()
        });
        self.check(admin_reads != Some(AdminReads::Closed) || peers.is_some(), || {
            "admin_reads can be closed only with peer_cert_file, because callers show a certificate then".to_owned()
        });
        let oldest = self.get("tls_min_version").unwrap_or_else(|| "TLS1.2".to_owned());
        let version = match oldest.as_str() {
            "TLS1.2" => Some(TlsVersion::Tls12),
            "TLS1.3" => Some(TlsVersion::Tls13),
            _ => None,
        };
        self.check(version.is_some(), || {
            format!("tls_min_version {oldest:?} must be TLS1.2 or TLS1.3")
        });
        let suites = self.get("tls_cipher_suites").unwrap_or_default();
        let suites = suites.split(',').map(|suite| suite.trim().to_owned());
        let cipher_suites: Vec<String> = suites.filter(|suite| !suite.is_empty()).collect();
        for suite in &cipher_suites {
            self.check(CIPHER_SUITES.contains(&suite.as_str()), || {
                format!(
                    "tls_cipher_suites: {suite:?} must be one of {}",
                    CIPHER_SUITES.join(", ")
                )
            });
        }
        TlsSettings {
            clients,
            plain_addrs: Vec::new(),
            peers,
            readers,
            admin_reads: admin_reads.unwrap_or_default(),
            oldest: version.unwrap_or_default(),
            cipher_suites,
        }
    }

    fn client_tls(&mut self) -> Option<ClientTls> {
        let own = self.certificate_files("client");
        let (authorities, revoked) = (self.path("client_ca_file"), self.path("client_crl_file"));
        self.check(authorities.is_none() || own.is_some(), || {
            "client_ca_file needs client_cert_file and client_key_file: clients show certificates only to a port with TLS"
                .to_owned()
        });
        self.check(revoked.is_none() || authorities.is_some(), || {
            "client_crl_file needs client_ca_file: without it clients show no certificates".to_owned()
        });
        let trusted = authorities.map(|authorities| TrustFiles {
            authorities,
            revoked,
            names: AllowedNames::default(),
        });
        own.map(|own| ClientTls { own, trusted })
    }

    fn peer_tls(&mut self) -> Option<PeerTls> {
        let own = self.certificate_files("peer");
        let (authorities, revoked) = (self.path("peer_ca_file"), self.path("peer_crl_file"));
        self.check(own.is_some() == authorities.is_some(), || {
            "peer_ca_file belongs to peer_cert_file and peer_key_file: members show each other that they are of one cluster"
                .to_owned()
        });
        self.check(revoked.is_none() || authorities.is_some(), || {
            "peer_crl_file needs peer_ca_file".to_owned()
        });
        let names = self.peer_names(authorities.is_some());
        Some(PeerTls {
            own: own?,
            calls_with: None,
            trusted: TrustFiles {
                authorities: authorities?,
                revoked,
                names,
            },
        })
    }

    fn peer_names(&mut self, has_authorities: bool) -> AllowedNames {
        let Some(given) = self.get("peer_allowed_hosts") else {
            return AllowedNames::default();
        };
        let hosts = given.split(',').map(|host| host.trim().to_owned());
        let hosts: Vec<String> = hosts.filter(|host| !host.is_empty()).collect();
        // Without a name, every certificate of the authorities would be a member's.
        self.check(!hosts.is_empty(), || {
            "peer_allowed_hosts is empty: name the members' host, or leave the setting out".to_owned()
        });
        self.check(has_authorities, || "peer_allowed_hosts needs peer_ca_file".to_owned());
        AllowedNames {
            common_names: Vec::new(),
            hosts,
        }
    }

    fn certificate_files(&mut self, port: &str) -> Option<CertificateFiles> {
        let certificate = self.path(&format!("{port}_cert_file"));
        let key = self.path(&format!("{port}_key_file"));
        self.check(certificate.is_some() == key.is_some(), || {
            format!("{port}_cert_file and {port}_key_file belong together: give both or none")
        });
        Some(CertificateFiles {
            certificate: certificate?,
            key: key?,
        })
    }

    /// A file. An empty name mostly comes from a variable that is not set. If it were ignored, the port would be open.
    fn path(&mut self, key: &str) -> Option<PathBuf> {
        let path = self.get(key)?;
        let is_named = self.check(!path.is_empty(), || {
            format!("{key} is empty: name a file, or leave the setting out")
        });
        is_named.then(|| PathBuf::from(path))
    }
}
