//! Both servers get the same keys, signatures and extensions. Both accept or both refuse, unless the manual says why not.
//!
//! [`Pki::issue`] has the notation of chains.

use std::fs;
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::build_cli;
use althing_harness::command::{run, wait_until};
use althing_harness::paths::checkout;
use althing_harness::system::System;

use crate::pki::{Identity, Pki};
use crate::server::{Server, tool};

const SYSTEMS: [System; 2] = [System::Etcd, System::Althing];
const PATIENCE: Duration = Duration::from_secs(90);

/// Otherwise curl itself refuses to show a weak certificate.
const LENIENT_OPENSSL: &str = "openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = all\n[all]\nCipherString = DEFAULT@SECLEVEL=0\n";

const KEYS: [&str; 4] = ["P-256", "P-384", "P-521", "rsa:2048"];
const HASHES: [&str; 3] = ["-sha256", "-sha384", "-sha512"];

/// Beside each of [`KEYS`] with each of [`HASHES`].
const ACCEPTED: &[&str] = &[
    "ca ed25519 > leaf ed25519",
    "ca rsa:2048 > leaf -sigopt=rsa_padding_mode:pss -sigopt=rsa_pss_saltlen:digest",
    "ca > v1",
    "v1 > v1",
    "v1",
    "ca",
    "ca > ca",
    "ca > ca > ca > v1",
    "ca untrusted > leaf trusted",
    "ca untrusted > ca trusted > leaf",
    "ca > extendedKeyUsage=anyExtendedKeyUsage",
    "ca > ca extendedKeyUsage=anyExtendedKeyUsage > extendedKeyUsage=critical,clientAuth",
    "ca > ca certificatePolicies=critical,1.2.3 > certificatePolicies=critical,1.2.4",
    "ca > 1.2.3=DER:0500",
    "ca nameConstraints=critical,permitted;DNS:a.test > ca subjectAltName=DNS:x.a.test",
    "ca > leaf rsa:2048 mislabelled",
    "ca > leaf rsa:2048 traditional",
    "ca > leaf no-public",
    "ca > leaf P-384 no-public",
    "ca > leaf P-521 no-public",
];

/// With words of the remedy in Althing's log.
const REFUSED: &[(&str, &str)] = &[
    ("ca untrusted", "from a trusted CA"),
    ("ca untrusted > v1", "from a trusted CA"),
    ("leaf > v1", "CA:TRUE"),
    ("ca > leaf > leaf", "CA:TRUE"),
    ("ca > v1 > leaf", "CA:TRUE"),
    ("ca keyUsage=digitalSignature > leaf", "keyCertSign"),
    ("ca > ca keyUsage=digitalSignature > leaf", "keyCertSign"),
    ("basicConstraints=CA:TRUE,pathlen:0 > ca > leaf", "pathlen"),
    ("ca > basicConstraints=CA:TRUE,pathlen:0 > ca > v1", "pathlen"),
    ("ca extendedKeyUsage=serverAuth", "clientAuth"),
    ("ca > ca extendedKeyUsage=serverAuth", "clientAuth"),
    ("ca extendedKeyUsage=serverAuth > leaf", "clientAuth"),
    (
        "ca > ca extendedKeyUsage=serverAuth > extendedKeyUsage=anyExtendedKeyUsage",
        "clientAuth",
    ),
    ("ca > ca 1.2.3=critical,DER:0500", "critical private extensions"),
    (
        "ca > ca policyConstraints=critical,requireExplicitPolicy:0 > leaf",
        "policy constraints",
    ),
    (
        "ca nameConstraints=critical,permitted;DNS:a.test > ca subjectAltName=DNS:b.test",
        "permitted host names",
    ),
    ("ca rsa:2048 > leaf -sha1", "with SHA-256"),
    (
        "ca rsa:2048 > leaf -sigopt=rsa_padding_mode:pss -sigopt=rsa_pss_saltlen:max",
        "PSS salt",
    ),
    ("ca ed448 > leaf", "with SHA-256"),
];

/// With the remedy if only Althing refuses, and words of the row in the manual.
const DIFFERENT: &[(&str, Option<&str>, &str)] = &[
    ("ca > leaf rsa:1024", Some("2048 to 8192 bits"), "RSA below 2048 bits"),
    ("ca rsa:1024 > leaf", Some("2048 to 8192 bits"), "RSA below 2048 bits"),
    ("ca P-224 > leaf", Some("reissue the CA with P-256"), "P-224"),
    (
        "ca > ca inhibitAnyPolicy=critical,1 > leaf",
        Some("policy constraints"),
        "`inhibitAnyPolicy`",
    ),
    (
        "ca nameConstraints=permitted;URI:a.test > subjectAltName=URI:spiffe://a.test/x",
        Some("permitted host names"),
        "constraints on URIs",
    ),
    (
        // `nameConstraints` that permit every directory name.
        "ca > ca 2.5.29.30=DER:3008A0063004A4023000 > leaf",
        Some("directory names"),
        "directory names",
    ),
    (
        "ca > ca > ca > ca > ca > ca > ca > ca > leaf",
        Some("more than six"),
        "more than six intermediate CAs",
    ),
    ("ca > leaf -set_serial=-5", None, "negative serial"),
    (
        "ca 1.2.3=critical,DER:0500 > leaf",
        None,
        "critical extension of a trusted CA",
    ),
];

fn assert_documented(row: &str) {
    let manual = fs::read_to_string(checkout().join("docs/operate/tls.md")).unwrap();
    assert!(manual.contains(row), "{row}");
}

fn url(server: &Server, port: u16) -> String {
    format!("https://{}:{port}", server.host)
}

/// Starts a cluster whose members each show one chain to clients and to peers.
fn start(system: System, pki: &mut Pki, chains: &[&str], flags: &[&str]) -> Vec<Server> {
    let mut members: Vec<Server> = chains.iter().map(|_| Server::new()).collect();
    // etcd wants the address that a peer calls from.
    let issue =
        |(chain, member): (_, &Server)| pki.issue(&format!("{chain} subjectAltName=IP:{},IP:127.0.0.1", member.host));
    let identities: Vec<Identity> = chains.iter().zip(&members).map(issue).collect();
    let cluster: Vec<String> = members
        .iter()
        .map(|member| format!("{}={}", member.host, url(member, 2380)))
        .collect();
    for (member, own) in members.iter_mut().zip(identities) {
        let (name, client, peer) = (member.host.clone(), url(member, 2379), url(member, 2380));
        fs::copy(pki.bundle(), member.dir.path().join("ca.crt")).unwrap();
        member.start(system, |command| {
            command
                .args(["--name", &name, "--initial-cluster", &cluster.join(",")])
                .args(flags);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.env("ALTHING_ADMIN_ADDR", format!("{name}:2381"));
            for prefix in ["--", "--peer-"] {
                let files = [
                    ("cert", own.chain.as_str()),
                    ("key", &own.key),
                    ("trusted-ca", "ca.crt"),
                ];
                command.args(files.map(|(kind, file)| format!("{prefix}{kind}-file={file}")));
            }
        });
    }
    members
}

fn await_log(server: &mut Server, words: &str) {
    let log = server.dir.path().join("log");
    let logged = || {
        fs::read_to_string(&log)
            .unwrap()
            .contains(words)
            .then_some(())
            .ok_or_else(|| words.to_owned())
    };
    server.process.as_mut().unwrap().wait_until(PATIENCE, logged).unwrap();
}

fn await_ready(server: &mut Server) {
    await_log(server, "ready to serve client requests");
}

fn start_both(pki: &mut Pki, flags: &[&str]) -> [Server; 2] {
    let mut servers = SYSTEMS.map(|system| start(system, pki, &["ca > leaf"], flags).remove(0));
    servers.iter_mut().for_each(await_ready);
    servers
}

/// curl, etcdctl and `althing` have the same flags for this.
fn call(command: &mut Command, server: &Server, client: &Identity) -> althing_harness::Result<String> {
    command.current_dir(&server.dir);
    run(command.args(["--cacert", "ca.crt", "--cert", &client.chain, "--key", &client.key]))
}

/// With TLS 1.2 and with 1.3. By curl, because etcdctl retries a refusal until its deadline.
fn accepts(server: &Server, client: &Identity) -> [bool; 2] {
    fs::write(server.dir.path().join("openssl.cnf"), LENIENT_OPENSSL).unwrap();
    ["1.2", "1.3"].map(|version| {
        let mut curl = Command::new("curl");
        curl.args([
            "--fail",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--http1.1",
            "--tls-max",
            version,
        ]);
        curl.env("OPENSSL_CONF", "openssl.cnf")
            .arg(url(server, 2379) + "/metrics");
        call(&mut curl, server, client).is_ok()
    })
}

/// Each server is called by the other one's client.
fn put(system: System, server: &Server, client: &Identity) -> althing_harness::Result<String> {
    let (binary, arguments) = match system {
        System::Etcd => (build_cli().unwrap(), "kv put key value --endpoint"),
        System::Althing => (
            tool("etcdctl"),
            "put key value --dial-timeout 60s --command-timeout 60s --endpoints",
        ),
    };
    call(
        Command::new(binary).args(arguments.split(' ')).arg(url(server, 2379)),
        server,
        client,
    )
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn clients_are_accepted_as_by_etcd() {
    let signed = KEYS
        .iter()
        .flat_map(|key| HASHES.map(|hash| format!("ca {key} > leaf {key} {hash}")));
    let signed: Vec<String> = signed.collect();
    let accepted = signed.iter().map(String::as_str).chain(ACCEPTED.iter().copied());
    let mut rows: Vec<_> = accepted.map(|chain| (chain, true, None)).collect();
    rows.extend(REFUSED.iter().map(|&(chain, remedy)| (chain, false, Some(remedy))));
    for &(chain, remedy, row) in DIFFERENT {
        assert_documented(row);
        rows.push((chain, remedy.is_some(), remedy));
    }
    let mut pki = Pki::new();
    let clients: Vec<Identity> = rows.iter().map(|(chain, ..)| pki.issue(chain)).collect();
    let mut servers = start_both(&mut pki, &[]);
    let mut surprises = Vec::new();
    for ((chain, by_etcd, remedy), client) in rows.into_iter().zip(&clients) {
        let outcomes = servers.each_ref().map(|server| accepts(server, client));
        if outcomes != [[by_etcd; 2], [remedy.is_none(); 2]] {
            surprises.push(format!("{chain}: {outcomes:?}"));
        } else if let Some(remedy) = remedy {
            await_log(&mut servers[1], remedy);
        } else if by_etcd {
            let errors = SYSTEMS
                .into_iter()
                .zip(&servers)
                .filter_map(|(system, server)| put(system, server, client).err());
            surprises.extend(errors.map(|error| format!("{chain}: {error}")));
        }
    }
    assert!(surprises.is_empty(), "{surprises:#?}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn members_with_unusual_certificates_form_a_cluster() {
    let chains = [
        "ca no-public",
        "ca P-521 > ca P-521 -sha512",
        "v1 > rsa:2048 mislabelled extendedKeyUsage=anyExtendedKeyUsage certificatePolicies=critical,1.2.3",
    ];
    let mut pki = Pki::new();
    let client = pki.issue("ca > v1");
    for system in SYSTEMS {
        for member in &mut start(system, &mut pki, &chains, &[]) {
            await_ready(member);
            put(system, member, &client).unwrap();
        }
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_member_whose_key_only_etcd_can_use_says_what_to_reissue() {
    let mut pki = Pki::new();
    let [mut etcd, mut althing] = SYSTEMS.map(|system| start(system, &mut pki, &["ca > rsa:2560"], &[]).remove(0));
    await_ready(&mut etcd);
    assert!(!althing.serves());
    assert!(althing.log().contains("2048, 3072 or 4096 bits"));
    assert_documented("2048, 3072 or 4096 bits");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn revocation_lists_without_extensions_apply() {
    assert_documented("CRL of version 1");
    for (options, etcd_reads_it) in [("-crl_reason keyCompromise", true), ("", false)] {
        let mut pki = Pki::new();
        let (revoked, other) = (pki.issue("ca > v1"), pki.issue("ca > v1"));
        let list = pki.revoke(&revoked, options);
        let servers = start_both(&mut pki, &["--client-crl-file", &list]);
        let outcomes = |client| servers.each_ref().map(|server| accepts(server, client));
        assert_eq!(outcomes(&revoked), [[false; 2]; 2], "{options}");
        assert_eq!(outcomes(&other), [[etcd_reads_it; 2], [true; 2]], "{options}");
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn an_at_sign_means_nothing_until_there_is_a_second_keyspace() {
    let mut pki = Pki::new();
    let client = pki.issue("ca > leaf -subj=/CN=admin@kubernetes");
    let [etcd, althing] = start_both(&mut pki, &[]);
    let await_outcome = |expected| {
        let probe = || {
            (accepts(&althing, &client) == [expected; 2])
                .then_some(())
                .ok_or_else(String::new)
        };
        wait_until("the member has the shard map", PATIENCE, probe).unwrap();
    };
    await_outcome(true);
    put(System::Etcd, &etcd, &client).unwrap();
    put(System::Althing, &althing, &client).unwrap();
    let mut create = Command::new("curl");
    create.args(["--fail", "--noproxy", "*", "-X", "PUT", "--json", r#"{"shards": 1}"#]);
    call(
        create.arg(url(&althing, 2381) + "/v1/keyspaces/blue"),
        &althing,
        &client,
    )
    .unwrap();
    await_outcome(false);
    let refusal = put(System::Althing, &althing, &client).unwrap_err().to_string();
    assert!(refusal.contains("permission denied"), "{refusal}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn an_empty_key_outside_its_section_does_not_switch_client_certificates_off() {
    let mut pki = Pki::new();
    let client = pki.issue("ca > leaf");
    for system in SYSTEMS {
        let mut server = Server::new();
        let own = pki.issue(&format!("ca > leaf subjectAltName=IP:{}", server.host));
        let (clients, peers) = (url(&server, 2379), server.url(2380));
        let file = format!(
            "name: m\ndata-dir: data\nlisten-client-urls: {clients}\nadvertise-client-urls: {clients}\n\
             listen-peer-urls: {peers}\ninitial-advertise-peer-urls: {peers}\ntrusted-ca-file:\n\
             client-transport-security: {{cert-file: {}, key-file: {}, trusted-ca-file: ca.crt}}\n",
            own.chain, own.key
        );
        fs::write(server.dir.path().join("etcd.yaml"), file).unwrap();
        fs::copy(pki.bundle(), server.dir.path().join("ca.crt")).unwrap();
        server.start(system, |command| {
            command.arg("--config-file=etcd.yaml");
        });
        await_ready(&mut server);
        put(system, &server, &client).unwrap();

        let read = || {
            let mut curl = Command::new("curl");
            curl.args(["--fail", "--noproxy", "*", "--max-time", "60", "--http1.1"])
                .arg(format!("{clients}/metrics"));
            curl
        };
        call(&mut read(), &server, &client).unwrap();
        let anonymous = run(read().current_dir(&server.dir).args(["--cacert", "ca.crt"]));
        assert!(anonymous.is_err(), "{system:?} serves a client without a certificate");
        await_log(&mut server, "rejected connection");
    }
}
