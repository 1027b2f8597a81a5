//! Translates etcd's flags of TLS. As in etcd, the URLs decide what a port speaks: `https` with the certificate of the flags, `http` without.
//! What protects nothing because of that is noted, and Althing's own variables are refused instead of ignored.

use super::{Listen, Reader, data_dir};
use crate::config::tls::{
    AdminReads, AllowedNames, CIPHER_SUITES, CertificateFiles, ClientTls, PeerTls, TlsArgs, TlsSettings, TlsVersion,
    TrustFiles,
};
use crate::etcd::auto_tls;
use std::path::PathBuf;

impl Reader<'_> {
    /// For the ports that are listened on: those of clients, those of metrics, and that of peers. Of Althing's own settings only those of
    /// the admin API count, because etcd has none.
    pub(super) fn tls(&mut self, clients: &[Listen], metrics: &[Listen], base: &TlsArgs) -> TlsSettings {
        for (key, value) in base.given() {
            if !["admin_reads", "reader_ca_file"].contains(&key)
                && value.as_ref().is_some_and(|value| !value.is_empty())
            {
                self.problems.push(format!(
                    "ALTHING_{} does not count here: give etcd's own flag (docs/operate/tls.md)",
                    key.to_uppercase()
                ));
            }
        }
        let ports = || clients.iter().chain(metrics);
        let client_tls = self.client_tls(ports().any(|port| port.has_tls));
        let needs_certificates = client_tls.as_ref().is_some_and(|tls| tls.trusted.is_some());
        for port in clients.iter().filter(|port| needs_certificates && port.has_plain) {
            let note = format!("--trusted-ca-file: clients need no certificate at {}", port.addr);
            self.notes.push(note);
        }
        let peers = self.peer_tls();
        let oldest = match self.values.get("tls-min-version") {
            None | Some("TLS1.2") => TlsVersion::Tls12,
            Some("TLS1.3") => TlsVersion::Tls13,
            Some(other) => {
                self.problems
                    .push(format!("--tls-min-version must be TLS1.2 or TLS1.3, not {other:?}"));
                TlsVersion::default()
            }
        };
        match self.values.get("tls-max-version") {
            None | Some("TLS1.3") => {}
            Some("TLS1.2") if oldest == TlsVersion::Tls12 => self
                .notes
                .push("--tls-max-version: a client that has TLS 1.3 always gets it".to_owned()),
            Some(other) => self.problems.push(format!(
                "--tls-max-version must be TLS1.2 or TLS1.3, and at least --tls-min-version, not {other:?}"
            )),
        }
        // In Go, such a list leaves clients of TLS 1.2 without a suite.
        let suites = self.list("cipher-suites");
        let has_only_tls13 = !suites.is_empty() && suites.iter().all(|suite| is_of_tls13(suite));
        let oldest = if has_only_tls13 { TlsVersion::Tls13 } else { oldest };
        let readers = base.reader_ca_file.as_ref().filter(|file| !file.is_empty());
        if readers.is_some() && peers.is_none() {
            self.problems.push(
                "ALTHING_READER_CA_FILE needs https:// in --listen-peer-urls: without TLS, callers of the admin API show no certificate"
                    .to_owned(),
            );
        }
        let reads = AdminReads::parse(base.admin_reads.as_deref());
        if reads.is_none() {
            self.problems.push(
                "ALTHING_ADMIN_READS can only be closed: leave it out, and give readers a certificate of ALTHING_READER_CA_FILE".to_owned(),
            );
        }
        if reads == Some(AdminReads::Closed) && !self.peers_have_tls {
            self.problems.push(
                "ALTHING_ADMIN_READS can be closed only with https:// in --listen-peer-urls: without TLS, callers of the admin API show no \
                 certificate, and may do everything"
                    .to_owned(),
            );
        }
        if reads == Some(AdminReads::Closed) && self.auto_tls.peers {
            self.problems.push(
                "ALTHING_ADMIN_READS cannot be closed with --peer-auto-tls, which authenticates no caller".to_owned(),
            );
        }
        TlsSettings {
            clients: client_tls,
            plain_addrs: ports()
                .filter(|port| !port.has_tls)
                .map(|port| port.addr.clone())
                .collect(),
            peers,
            readers: readers.map(PathBuf::from),
            admin_reads: reads.unwrap_or_default(),
            oldest,
            cipher_suites: self.cipher_suites(oldest),
        }
    }

    fn client_tls(&mut self, is_wanted: bool) -> Option<ClientTls> {
        let mut own = self.certificate("cert-file", "key-file");
        if !is_wanted {
            let flags = [
                "auto-tls",
                "cert-file",
                "client-cert-auth",
                "trusted-ca-file",
                "client-crl-file",
                "client-cert-allowed-hostname",
            ];
            self.protects_nothing(&flags, "no URL for clients begins with https://");
            return None;
        }
        if own.is_some() {
            self.protects_nothing(&["auto-tls"], "--cert-file is used");
        } else if self.values.is_on("auto-tls") {
            self.auto_tls.clients = true;
            own = Some(auto_tls::client_files(&data_dir(self.values)));
        } else {
            self.problems
                .push("--cert-file and --key-file are required for URLs with https:// or unixs://".to_owned());
        }
        let trusted = self.trusted(
            "trusted-ca-file",
            "client-crl-file",
            None,
            "client-cert-allowed-hostname",
        );
        if trusted.is_none() && self.values.is_on("client-cert-auth") {
            self.problems.push(
                "--client-cert-auth needs --trusted-ca-file: the authorities that sign clients' certificates"
                    .to_owned(),
            );
        }
        if trusted.is_none() {
            let flags = ["client-crl-file", "client-cert-allowed-hostname"];
            self.protects_nothing(&flags, "without --trusted-ca-file clients need no certificate");
        }
        own.map(|own| ClientTls { own, trusted })
    }

    fn peer_tls(&mut self) -> Option<PeerTls> {
        let own = self.certificate("peer-cert-file", "peer-key-file");
        let calls_with = self.certificate("peer-client-cert-file", "peer-client-key-file");
        if !self.peers_have_tls {
            let flags = [
                "peer-auto-tls",
                "peer-cert-file",
                "peer-client-cert-auth",
                "peer-trusted-ca-file",
                "peer-client-cert-file",
                "peer-crl-file",
                "peer-cert-allowed-cn",
                "peer-cert-allowed-hostname",
            ];
            self.protects_nothing(&flags, "--listen-peer-urls begins with http://");
            return None;
        }
        let trusted = self.trusted(
            "peer-trusted-ca-file",
            "peer-crl-file",
            Some("peer-cert-allowed-cn"),
            "peer-cert-allowed-hostname",
        );
        if own.is_some() {
            self.protects_nothing(&["peer-auto-tls"], "--peer-cert-file is used");
        } else if self.values.is_on("peer-auto-tls") {
            for flag in [
                "peer-client-cert-auth",
                "peer-trusted-ca-file",
                "peer-crl-file",
                "peer-cert-allowed-cn",
                "peer-cert-allowed-hostname",
            ] {
                if self.values.get(flag).is_some_and(|value| value != "false") {
                    self.problems.push(format!(
                        "--{flag} would protect nothing: --peer-auto-tls authenticates no peer"
                    ));
                }
            }
            self.protects_nothing(&["peer-client-cert-file"], "--peer-auto-tls is used");
            self.auto_tls.peers = true;
            return Some(auto_tls::peer_files(&data_dir(self.values)));
        }
        if own.is_none() || trusted.is_none() {
            let flags = "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
            self.problems.push(format!(
                "{flags} are required for https:// in --listen-peer-urls: members show each other that they are of one cluster"
            ));
        }
        Some(PeerTls {
            own: own?,
            calls_with,
            trusted: trusted?,
        })
    }

    /// Notes which of these flags are given all the same.
    fn protects_nothing(&mut self, flags: &[&str], why: &str) {
        for flag in flags {
            if self.values.get(flag).is_some_and(|value| value != "false") {
                self.notes.push(format!("--{flag}: {why}"));
            }
        }
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.values.get(name).map(PathBuf::from)
    }

    fn certificate(&mut self, certificate: &str, key: &str) -> Option<CertificateFiles> {
        let files = (self.path(certificate), self.path(key));
        if files.0.is_some() != files.1.is_some() {
            self.problems.push(format!(
                "--{certificate} and --{key} belong together: give both or none"
            ));
        }
        Some(CertificateFiles {
            certificate: files.0?,
            key: files.1?,
        })
    }

    fn trusted(&mut self, bundle: &str, revoked: &str, common_names: Option<&str>, hosts: &str) -> Option<TrustFiles> {
        let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect::<Vec<_>>();
        let names = AllowedNames {
            common_names: common_names.map(|names| owned(self.list(names))).unwrap_or_default(),
            hosts: owned(self.list(hosts)),
        };
        if !names.common_names.is_empty() && !names.hosts.is_empty() {
            self.problems.push(format!(
                "--{} and --{hosts} exclude each other",
                common_names.unwrap_or_default()
            ));
        }
        Some(TrustFiles {
            authorities: self.path(bundle)?,
            revoked: self.path(revoked),
            names,
        })
    }

    /// etcd takes all suites of Go. Those that are not offered here are weak ones; hardening guides list some of them all the same.
    fn cipher_suites(&mut self, oldest: TlsVersion) -> Vec<String> {
        let given = self.list("cipher-suites");
        let mut chosen = Vec::new();
        for suite in &given {
            // The older names of two of them.
            let name = match *suite {
                "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305" => "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
                "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305" => "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
                other => other,
            };
            if CIPHER_SUITES.contains(&name) {
                chosen.push(name.to_owned());
            } else if !name.starts_with("TLS_") {
                self.problems
                    .push(format!("--cipher-suites: {suite:?} is no cipher suite"));
            } else if !is_of_tls13(name) {
                self.notes.push(format!("--cipher-suites: {suite} is never offered"));
            }
        }
        if !given.is_empty() && chosen.is_empty() && oldest == TlsVersion::Tls12 {
            self.problems.push(format!(
                "--cipher-suites leaves none for TLS 1.2: add one of {}, or give --tls-min-version=TLS1.3",
                CIPHER_SUITES.join(", ")
            ));
        }
        chosen
    }
}

fn is_of_tls13(suite: &str) -> bool {
    suite.starts_with("TLS_AES_") || suite.starts_with("TLS_CHACHA20_")
}
