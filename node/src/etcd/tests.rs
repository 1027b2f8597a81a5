use super::given::{add_environment, from_arguments, from_file, made_void};
use super::settings::translate;
use super::*;
use crate::config::listen_address::ListenAddress;
use crate::config::logins::{JwtConfig, LoginConfig, TokenConfig};
use crate::config::tls::{TlsArgs, TlsVersion};
use crate::config::{InitialCluster, LogFormat};
use althing_api::Origins;
use althing_shard::auto_compaction::Retention;
use std::net::Ipv4Addr;
use std::time::Duration;

mod completeness;

const MACHINE: Machine = Machine {
    address: Some(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 7))),
    initialised: false,
    resolve: |address| address.replace("etcd-a", "10.0.0.7").parse().into_iter().collect(),
};

fn values(arguments: &str) -> Result<Values, String> {
    let arguments: Vec<String> = arguments.split_whitespace().map(str::to_owned).collect();
    match from_arguments(&arguments)? {
        Command::Run(values) => Ok(values),
        Command::Help => Err("help".to_owned()),
    }
}

fn settings_on(machine: Machine, arguments: &str) -> Result<Settings, String> {
    let translated = translate(&values(arguments)?, &RunArgs::default(), machine);
    translated.map_err(|ConfigError(problems)| problems.join("\n"))
}

fn settings(arguments: &str) -> Result<Settings, String> {
    settings_on(MACHINE, arguments)
}

fn network(addr: &str) -> ListenAddress {
    ListenAddress::Network(addr.parse().unwrap())
}

/// Which ports of clients speak TLS.
fn protected(config: &Config) -> Vec<bool> {
    let ports = config.client_addrs.iter();
    ports.map(|addr| config.tls.protects(addr)).collect()
}

fn variables(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    variables.iter().map(owned).collect()
}

#[test]
fn the_document_has_every_flag_as_the_program_treats_it() {
    let document = include_str!("../../../docs/reference/etcd-flags.md");
    for flag in FLAGS {
        let row = flag.row();
        assert!(
            document.contains(&row),
            "docs/reference/etcd-flags.md lacks this row:\n{row}"
        );
    }
    let rows = document.lines().filter(|line| line.starts_with("| `--")).count();
    assert_eq!(
        rows,
        FLAGS.len(),
        "docs/reference/etcd-flags.md has rows of flags that etcd does not have"
    );
}

#[test]
fn only_etcds_names_make_the_program_an_etcd() {
    for (program, meant) in [
        ("/usr/local/bin/etcd", true),
        ("althing-etcd", true),
        ("/althing-node", false),
        ("/etcd/althing-node", false),
        ("etcdctl", false),
    ] {
        assert_eq!(is_meant(Some(OsStr::new(program))), meant, "{program}");
    }
    assert!(!is_meant(None));
}

#[test]
fn without_flags_it_is_one_member_on_this_machine_as_etcd_is() {
    let Settings {
        config,
        log_outputs,
        idle,
        ..
    } = settings("").unwrap();
    assert_eq!(
        (config.name.as_str(), config.data_dir.to_str()),
        ("default", Some("default.etcd"))
    );
    assert_eq!(config.client_addrs, [network("127.0.0.1:2379")]);
    assert_eq!(config.peer_addr, "127.0.0.1:2380".parse().unwrap());
    assert_eq!((config.admin_addr, config.metrics_addrs.len()), (None, 0));
    assert_eq!(config.advertise_client, ["http://localhost:2379"]);
    let alone = InitialCluster {
        members: [("default".to_owned(), "localhost:2380".to_owned())].into(),
        token: "etcd-cluster".to_owned(),
    };
    assert_eq!(config.initial_cluster, Some(alone));
    assert_eq!((config.log_format, log_outputs), (LogFormat::Etcd, vec![]));
    assert_eq!(idle, [""; 0]);
}

#[test]
fn flags_are_written_as_go_reads_them_and_the_last_one_counts() {
    let table = [
        ("--name=a -name b --name=c", "name", Some("c")),
        ("-name c", "name", Some("c")),
        ("--pre-vote --name c", "pre-vote", Some("true")),
        ("--pre-vote=F", "pre-vote", Some("false")),
        (
            "--experimental-watch-progress-notify-interval=5s",
            "watch-progress-notify-interval",
            Some("5s"),
        ),
        (
            "--experimental-initial-corrupt-check=true",
            "feature-gates",
            Some("InitialCorruptCheck=true"),
        ),
        (
            "--feature-gates=FastLeaseKeepAlive=true --experimental-initial-corrupt-check",
            "feature-gates",
            Some("FastLeaseKeepAlive=true,InitialCorruptCheck=true"),
        ),
        ("--wal-dir=", "wal-dir", None),
    ];
    for (arguments, name, value) in table {
        assert_eq!(values(arguments).unwrap().get(name), value, "{arguments}");
    }
    for (arguments, problem) in [
        ("--colour=red", "--colour is no flag of etcd 3.7"),
        ("--name", "--name needs a value"),
        ("--pre-vote=perhaps", "--pre-vote must be true or false"),
        ("start", "\"start\" is not a valid flag"),
        ("gateway start", "`etcd gateway` has no counterpart"),
        ("--name a --help", "help"),
    ] {
        let refused = values(arguments).unwrap_err();
        assert!(refused.starts_with(problem), "{arguments}: {refused}");
    }
}

#[test]
fn variables_add_to_flags_and_may_not_contradict_them() {
    let mut given = values("--name=a").unwrap();
    let kubernetes = ("ETCD_SERVICE_HOST", "10.96.0.9");
    let unknown = add_environment(
        &mut given,
        variables(&[
            ("ETCD_DATA_DIR", "/data"),
            ("ETCD_INITIAL_CLUSTER_STATE", ""),
            ("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "1"),
            ("ETCD_VERSION", "3.6.8"),
            ("ETCDCTL_API", "3"),
            kubernetes,
        ]),
    );
    assert_eq!(unknown, Ok(vec!["ETCD_VERSION".to_owned(), kubernetes.0.to_owned()]));
    let given = ["name", "data-dir", "initial-cluster-state", "feature-gates"].map(|name| given.get(name));
    assert_eq!(
        given,
        [Some("a"), Some("/data"), None, Some("InitialCorruptCheck=true")]
    );
    let both = add_environment(&mut values("--name=a").unwrap(), variables(&[("ETCD_NAME", "b")]));
    assert_eq!(
        both,
        Err(vec!["ETCD_NAME is set beside --name: leave one of them out".to_owned()])
    );
}

#[test]
fn a_configuration_file_has_flags_by_name_and_nothing_else_counts_beside_it() {
    let file = "
name: 'infra0'
data-dir: /data
wal-dir:
heartbeat-interval: 200
election-timeout: 2000
watch-progress-notify-interval: 5000000000
enable-pprof: true
log-outputs: [stderr]
client-transport-security:
  cert-file:
  client-cert-auth: false
peer-transport-security:
  allowed-cn:
";
    let given = from_file(file).unwrap();
    let Settings { config, idle, .. } = translate(&given, &RunArgs::default(), MACHINE).unwrap();
    assert_eq!(
        (config.name.as_str(), config.data_dir.to_str()),
        ("infra0", Some("/data"))
    );
    assert_eq!(config.heartbeat_interval, Duration::from_millis(200));
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(5));
    assert_eq!(idle, ["--enable-pprof: there is no Go runtime to look into"]);

    let secured = from_file(
        "listen-peer-urls: https://127.0.0.1:2380
initial-advertise-peer-urls: https://a:2380
peer-transport-security: {cert-file: /a.crt, key-file: /a.key, trusted-ca-file: /ca.crt, allowed-cn: member}",
    );
    let Settings { config, .. } = translate(&secured.unwrap(), &RunArgs::default(), MACHINE).unwrap();
    let peers = config.tls.peers.unwrap();
    assert_eq!(peers.own.key.to_str(), Some("/a.key"));
    assert_eq!(peers.trusted.names.common_names, ["member"]);
    assert_eq!(from_file("colour: {a: b}").unwrap().unknown_keys, ["colour"]);
    assert!(from_file("name: {a: b}").is_err());
    assert_eq!(
        from_file("quota-backend-bytes: 2e+09")
            .unwrap()
            .get("quota-backend-bytes"),
        Some("2000000000")
    );

    let flags = values("--config-file=/etc/etcd.yaml --name=a").unwrap();
    let void = made_void(&flags, variables(&[("ETCD_DATA_DIR", "/x"), ("ETCD_PORT", "1")]));
    assert_eq!(void, ["--name", "ETCD_DATA_DIR"]);
}

#[test]
fn the_flags_of_kubeadm_start_a_member() {
    let kubeadm = "--advertise-client-urls=https://172.17.0.2:2379 --cert-file=/pki/server.crt --client-cert-auth=true \
                   --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true \
                   --initial-advertise-peer-urls=https://172.17.0.2:2380 --initial-cluster=cp1=https://172.17.0.2:2380 \
                   --key-file=/pki/server.key --listen-client-urls=https://127.0.0.1:2379,https://172.17.0.2:2379 \
                   --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://172.17.0.2:2380 --name=cp1 \
                   --peer-cert-file=/pki/peer.crt --peer-client-cert-auth=true --peer-key-file=/pki/peer.key \
                   --peer-trusted-ca-file=/pki/ca.crt --snapshot-count=10000 --trusted-ca-file=/pki/ca.crt \
                   --watch-progress-notify-interval=5s";
    let Settings { config, idle, .. } = settings(kubeadm).unwrap();
    assert_eq!(
        config.client_addrs,
        [network("127.0.0.1:2379"), network("172.17.0.2:2379")]
    );
    assert_eq!(config.metrics_addrs, [network("127.0.0.1:2381")]);
    assert_eq!(config.advertise_peer.as_deref(), Some("172.17.0.2:2380"));
    assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(5));
    assert!(idle.is_empty() && config.corrupt_checks.at_start, "{idle:?}");
    assert_eq!(config.advertise_client, ["https://172.17.0.2:2379"]);
    assert_eq!(protected(&config), [true, true]);
    assert!(!config.tls.protects(&config.metrics_addrs[0]));
    let trusted = config.tls.clients.unwrap().trusted.unwrap();
    assert_eq!(trusted.authorities.to_str(), Some("/pki/ca.crt"));
    assert!(config.tls.peers.is_some());
}

#[test]
fn the_urls_decide_which_ports_speak_tls() {
    let certificate = "--cert-file=/a.crt --key-file=/a.key";
    let mixed = format!(
        "{certificate} --listen-client-urls=https://127.0.0.1:1,http://127.0.0.1:2 --advertise-client-urls=https://a:1,http://a:2"
    );
    let config = settings(&mixed).unwrap().config;
    assert_eq!(protected(&config), [true, false]);
    let asks = settings(&format!("{mixed} --client-cert-auth --trusted-ca-file=/ca.crt"));
    let note = "--trusted-ca-file: clients need no certificate at 127.0.0.1:2";
    assert_eq!(asks.unwrap().idle, [note]);
    let in_vain = settings("--client-cert-auth --trusted-ca-file=/ca.crt --peer-client-cert-auth");
    let notes = [
        "--client-cert-auth: no URL for clients begins with https://",
        "--trusted-ca-file: no URL for clients begins with https://",
        "--peer-client-cert-auth: --listen-peer-urls begins with http://",
    ];
    assert_eq!(in_vain.unwrap().idle, notes);
    let plain = settings(&format!(
        "{certificate} --cipher-suites=TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"
    ));
    let Settings { config, idle, .. } = plain.unwrap();
    assert_eq!(config.tls.clients, None);
    assert_eq!(
        config.tls.cipher_suites,
        ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]
    );
    let notes = [
        "--cert-file: no URL for clients begins with https://",
        "--cipher-suites: TLS_RSA_WITH_AES_128_GCM_SHA256 is never offered",
    ];
    assert_eq!(idle, notes);
    let (clients, peers) = (
        "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1",
        "--listen-peer-urls=https://127.0.0.1:1 --initial-advertise-peer-urls=https://a:1",
    );
    for (arguments, problem) in [
        (clients.to_owned(), "--cert-file and --key-file are required"),
        (
            format!("{clients} --cert-file=/a"),
            "--cert-file and --key-file belong together",
        ),
        (
            format!("{clients} {certificate} --client-cert-auth"),
            "--client-cert-auth needs --trusted-ca-file",
        ),
        (peers.to_owned(), "--peer-trusted-ca-file are required for https://"),
        (
            "--initial-advertise-peer-urls=https://a:1".to_owned(),
            "--listen-peer-urls has http://, and either all members speak TLS",
        ),
        (
            "--tls-max-version=TLS1.2 --tls-min-version=TLS1.3".to_owned(),
            "at least --tls-min-version",
        ),
        ("--cipher-suites=RC4".to_owned(), "\"RC4\" is no cipher suite"),
        (
            "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA".to_owned(),
            "--cipher-suites leaves none for TLS 1.2",
        ),
        (
            format!("{peers} --peer-auto-tls --peer-cert-allowed-cn=a"),
            "--peer-cert-allowed-cn would protect nothing",
        ),
    ] {
        let refused = settings(&arguments).unwrap_err();
        assert!(refused.contains(problem), "{arguments}: {refused}");
    }
}

#[test]
fn clients_may_come_over_unix_sockets_named_as_in_etcd() {
    let sockets = "--listen-client-urls=unix:///run/etcd.sock,unixs://localhost:2379,unix:/run/other --cert-file=/a --key-file=/a \
                   --advertise-client-urls=unix:///run/etcd.sock,unixs://localhost:2379,http://0.0.0.0:1";
    let config = settings(sockets).unwrap().config;
    let files = ["/run/etcd.sock", "localhost:2379", "/run/other"];
    assert_eq!(config.client_addrs, files.map(|file| ListenAddress::Unix(file.into())));
    assert_eq!(protected(&config), [false, true, false]);
    assert_eq!(
        config.advertise_client,
        ["unix:///run/etcd.sock", "unixs://localhost:2379", "http://10.0.0.7:1"]
    );
}

#[test]
fn only_the_admin_port_needs_a_trusted_network_if_it_checks_no_certificates() {
    let plain = "--listen-peer-urls=http://10.0.0.6:2380";
    let automatic =
        "--listen-peer-urls=https://10.0.0.6:2380 --initial-advertise-peer-urls=https://a:1 --peer-auto-tls";
    let checked = "--listen-peer-urls=https://10.0.0.6:2380 --initial-advertise-peer-urls=https://a:1 --peer-cert-file=/a.crt \
                   --peer-key-file=/a.key --peer-trusted-ca-file=/ca.crt";
    for (arguments, admin, trusted, starts) in [
        (plain, None, None, true),
        (plain, Some("127.0.0.1:2381"), None, true),
        (plain, Some("10.0.0.6:2381"), None, false),
        (plain, Some("10.0.0.6:2381"), Some("true"), true),
        (automatic, Some("10.0.0.6:2381"), None, false),
        (checked, Some("10.0.0.6:2381"), None, true),
    ] {
        let base = RunArgs {
            admin_addr: admin.map(str::to_owned),
            trusted_network: trusted.map(str::to_owned),
            ..RunArgs::default()
        };
        let refused = translate(&values(arguments).unwrap(), &base, MACHINE).err();
        let names_way_on = refused.map(|error| error.to_string().contains("ALTHING_TRUSTED_NETWORK=true"));
        assert_eq!(names_way_on, (!starts).then_some(true), "{arguments} {admin:?}");
    }
}

#[test]
fn settings_of_althing_that_would_protect_nothing_here_are_refused() {
    let with = |tls: TlsArgs, arguments: &str| {
        let base = RunArgs {
            tls,
            ..RunArgs::default()
        };
        let translated = translate(&values(arguments).unwrap(), &base, MACHINE);
        translated
            .map(drop)
            .map_err(|ConfigError(problems)| problems.join("\n"))
    };
    let certificate = |file: &str| TlsArgs {
        peer_cert_file: Some(file.to_owned()),
        ..TlsArgs::default()
    };
    assert_eq!(with(certificate(""), ""), Ok(()));
    let refused = with(certificate("/a.crt"), "").unwrap_err();
    assert!(
        refused.contains("ALTHING_PEER_CERT_FILE does not count here"),
        "{refused}"
    );
    let closed = || TlsArgs {
        admin_reads: Some("closed".to_owned()),
        ..TlsArgs::default()
    };
    let refused = with(closed(), "").unwrap_err();
    assert!(refused.contains("ALTHING_ADMIN_READS can be closed only"), "{refused}");
    let members = "--listen-peer-urls=https://127.0.0.1:1 --initial-advertise-peer-urls=https://a:1 --peer-cert-file=/a.crt \
                   --peer-key-file=/a.key --peer-trusted-ca-file=/ca.crt";
    assert_eq!(with(closed(), members), Ok(()));
}

#[test]
fn addresses_that_lead_nowhere_are_told_to_others_as_ones_that_do() {
    let docker = "--name s1 --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://0.0.0.0:2379 --listen-peer-urls \
                  http://0.0.0.0:2380 --initial-advertise-peer-urls http://0.0.0.0:2380 --initial-cluster s1=http://0.0.0.0:2380 \
                  --initial-cluster-token tkn --initial-cluster-state new";
    let config = settings(docker).unwrap().config;
    assert_eq!(config.client_addrs, [network("0.0.0.0:2379")]);
    assert_eq!(config.advertise_client, ["http://10.0.0.7:2379"]);
    assert_eq!(config.advertise_peer.as_deref(), Some("127.0.0.1:2380"));
    let initial = config.initial_cluster.unwrap();
    assert_eq!(
        (initial.members["s1"].as_str(), initial.token.as_str()),
        ("127.0.0.1:2380", "tkn")
    );
}

#[test]
fn the_list_of_members_is_for_the_first_start_of_a_new_cluster() {
    let urls = "--name=a --initial-advertise-peer-urls=http://a:2380 --initial-cluster";
    let three = format!("{urls}=a=http://a:2380,b=http://b:2380,c=http://c:2380");
    let listed = settings(&three).unwrap().config.initial_cluster.unwrap();
    assert_eq!(
        listed.members.into_values().collect::<Vec<_>>(),
        ["a:2380", "b:2380", "c:2380"]
    );
    let joins = settings(&format!("{three} --initial-cluster-state=existing")).unwrap();
    assert_eq!(joins.config.initial_cluster, None);
    let again = Machine {
        initialised: true,
        ..MACHINE
    };
    // As in etcd, whatever it says by then.
    let restarted = settings_on(again, &format!("{urls}=b=http://b:2380")).unwrap();
    assert_eq!(restarted.config.initial_cluster, None);
    assert!(!restarted.options.keeps_peer_address, "a given URL moves the member");
    let bare = settings_on(
        again,
        "--listen-peer-urls=https://0.0.0.0:2380 --peer-auto-tls --discovery-srv=example.com",
    );
    assert!(bare.unwrap().options.keeps_peer_address);
    for (list, problem) in [
        (
            "b=http://b:2380",
            "couldn't find local name \"a\" in the initial cluster configuration",
        ),
        (
            "a=http://b:2380",
            "--initial-cluster has a=http://b:2380 but --initial-advertise-peer-urls is http://a:2380",
        ),
        (
            "a=http://a:2380,b=http://a:2380",
            "--initial-cluster has one URL for several members",
        ),
        (
            "a=http://a:2380,b=https://b:2380",
            "--initial-cluster: b=https://b:2380 cannot be used: --listen-peer-urls has http://",
        ),
    ] {
        let refused = settings(&format!("{urls}={list}")).unwrap_err();
        assert!(refused.contains(problem), "{list}: {refused}");
    }
}

#[test]
fn a_name_in_the_list_of_members_may_stand_for_the_advertised_address() {
    let with = |own| settings(&format!("--name=a --initial-cluster=a=http://etcd-a:2380 {own}"));
    with("--initial-advertise-peer-urls=http://10.0.0.7:2380").unwrap();
    for own in [
        "--initial-advertise-peer-urls=http://10.0.0.8:2380",
        "--initial-advertise-peer-urls=http://10.0.0.7:2390",
        "",
    ] {
        let refused = with(own).unwrap_err();
        assert!(
            refused.contains("--initial-cluster has a=http://etcd-a:2380 but"),
            "{refused}"
        );
    }
}

#[test]
fn a_member_that_joins_without_an_advertised_url_has_its_listed_one() {
    let joins = "--name=b --initial-cluster-state=existing --initial-cluster=bb=http://a:2380,b=http://b:2380";
    let advertised = |more| {
        settings(&format!("{joins} {more}"))
            .unwrap()
            .config
            .advertise_peer
            .unwrap()
    };
    assert_eq!(advertised(""), "b:2380");
    assert_eq!(advertised("--initial-advertise-peer-urls=http://c:2380"), "c:2380");
}

#[test]
fn what_etcd_starts_with_and_does_not_use_gets_a_warning() {
    for (arguments, warning) in [
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=5m",
            "a time compacts nothing",
        ),
        (
            "--auth-token=jwt,sign-method=HS256,priv-key=/a,colour=secret",
            "there is no option \"colour\"",
        ),
        ("--discovery-password=secret", "there is no discovery"),
    ] {
        let idle = settings(arguments).unwrap().idle.join("\n");
        assert!(
            idle.contains(warning) && !idle.contains("secret"),
            "{arguments}: {idle}"
        );
    }
    let file = from_file("proxy: off\nclient-transport-security: {skip-client-san-verification: true}").unwrap();
    let idle = translate(&file, &RunArgs::default(), MACHINE).unwrap().idle;
    assert!(
        matches!(&idle[..], [one] if one.contains("skip-client-san-verification")),
        "{idle:?}"
    );
}

#[test]
fn suites_of_tls_13_alone_switch_tls_12_off() {
    let oldest = |suites| {
        settings(&format!("--cipher-suites={suites}"))
            .unwrap()
            .config
            .tls
            .oldest
    };
    assert_eq!(oldest("TLS_AES_128_GCM_SHA256"), TlsVersion::Tls13);
    assert_eq!(
        oldest("TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
        TlsVersion::Tls12
    );
}

#[test]
fn what_has_no_counterpart_is_refused_by_name_unless_it_is_the_default() {
    for (arguments, problem) in [
        (
            "--discovery-srv=example.com",
            "--discovery-srv=example.com is refused: there is no discovery",
        ),
        ("--feature-gates=Colour=true", "\"Colour\" is no gate of etcd 3.7"),
        (
            "--listen-peer-urls=unix://",
            "--listen-peer-urls has no URL that can be used",
        ),
        ("--initial-advertise-peer-urls=unix://", "unix:// cannot be used"),
        (
            "--listen-client-urls=unix:// --advertise-client-urls=http://a:1",
            "unix:// names no file",
        ),
        (
            "--listen-client-urls=http://a:1 --advertise-client-urls=http://a:1",
            "http://a:1 must be http://IP:PORT",
        ),
        ("--election-timeout=100", "election_timeout must be at least"),
        ("--log-level=loud", "--log-level must be"),
        (
            "--watch-progress-notify-interval=5",
            "--watch-progress-notify-interval must be a time",
        ),
    ] {
        let refused = settings(arguments).unwrap_err();
        assert!(refused.contains(problem), "{arguments}: {refused}");
    }
    let defaults = "--wal-dir= --force-new-cluster=false --auth-token=simple --tls-min-version=TLS1.2 --corrupt-check-time=0 \
                    --grpc-keepalive-interval=120m --feature-gates=CompactHashCheck=false";
    assert_eq!(settings(defaults).unwrap().idle, [""; 0]);
}

#[test]
fn limits_logs_and_traces_follow_their_flags() {
    let arguments = "--quota-backend-bytes=8589934592 --max-request-bytes=10000000 --max-txn-ops=1000 --log-outputs=stdout --log-format=console \
                     --log-level=warn --enable-distributed-tracing --distributed-tracing-address=otel:4317 \
                     --distributed-tracing-sampling-rate=20000";
    let Settings {
        config, log_outputs, ..
    } = settings(arguments).unwrap();
    assert_eq!(config.quota_bytes, Some(8 << 30));
    assert_eq!(
        (config.limits.max_request_bytes, config.limits.max_txn_ops),
        (10_000_000, 1_000)
    );
    assert_eq!(
        (config.log_format, log_outputs),
        (LogFormat::Text, vec![LogOutput::Stdout])
    );
    assert_eq!(config.log_filter, "warn");
    assert_eq!(config.otlp_endpoint.as_deref(), Some("http://otel:4317"));
    assert!((config.trace_sample_ratio - 0.02).abs() < 1e-9);
    assert_eq!(settings("--quota-backend-bytes=-1").unwrap().config.quota_bytes, None);
    for (compaction, kept) in [
        ("", None),
        ("--auto-compaction-retention=0", None),
        (
            "--auto-compaction-retention=8",
            Some(Retention::Time(Duration::from_secs(8 * 3600))),
        ),
        (
            "--auto-compaction-retention=1.5h",
            Some(Retention::Time(Duration::from_secs(5400))),
        ),
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=1000",
            Some(Retention::Revisions(1000)),
        ),
    ] {
        assert_eq!(
            settings(compaction).unwrap().config.auto_compaction,
            kept,
            "{compaction}"
        );
    }
}

#[test]
fn web_pages_are_refused_unless_a_flag_has_their_origin() {
    for (arguments, cors) in [
        ("", ""),
        ("--cors=*", "*"),
        (
            "--cors=https://example.com:443,http://localhost:8080",
            "http://localhost:8080,https://example.com",
        ),
    ] {
        let expected: Origins = cors.parse().unwrap();
        assert_eq!(settings(arguments).unwrap().config.cors, expected, "{arguments}");
    }
    let refused = settings("--cors=example.com").unwrap_err();
    assert!(refused.contains("cors: \"example.com\" is no origin"), "{refused}");
}

#[test]
fn clients_log_in_as_the_flags_of_auth_say() {
    let simple = |seconds| TokenConfig::Simple {
        ttl: Duration::from_secs(seconds),
    };
    let jwt = |method: &str, public: Option<&str>, private: Option<&str>, seconds| {
        TokenConfig::Jwt(JwtConfig {
            method: method.to_owned(),
            public_key: public.map(Into::into),
            private_key: private.map(Into::into),
            ttl: Duration::from_secs(seconds),
        })
    };
    for (arguments, tokens, hash_cost) in [
        ("", simple(300), 10),
        ("--auth-token=simple --bcrypt-cost=4 --auth-token-ttl=60", simple(60), 4),
        ("--auth-token-ttl=0 --bcrypt-cost=3", simple(300), 10),
        ("--bcrypt-cost=31", simple(300), 14),
        (
            "--auth-token jwt,pub-key=/a.pub,priv-key=/a.key,sign-method=RS256,ttl=1h30m",
            jwt("RS256", Some("/a.pub"), Some("/a.key"), 5400),
            10,
        ),
        (
            "--auth-token=jwt,sign-method=EdDSA,pub-key=/a.pub,ttl=1.5m",
            jwt("EdDSA", Some("/a.pub"), None, 90),
            10,
        ),
        (
            "--auth-token=jwt,sign-method=HS256,priv-key=/secret --bcrypt-cost=14",
            jwt("HS256", None, Some("/secret"), 300),
            14,
        ),
    ] {
        let logins = settings(arguments).unwrap().config.logins;
        let expected = LoginConfig {
            tokens,
            hash_cost,
            root_password_file: None,
        };
        assert_eq!(logins, expected, "{arguments}");
    }
    for (arguments, problem) in [
        ("--auth-token=jwt", "auth_token \"jwt\" must be simple, or jwt,"),
        ("--auth-token=basic", "auth_token \"basic\" must be simple"),
        ("--auth-token=jwt,priv-key=/a", "sign-method \"\" must be one of RS256"),
        (
            "--auth-token=jwt,sign-method=none",
            "sign-method \"none\" must be one of",
        ),
        (
            "--auth-token=jwt,sign-method=ES512",
            "sign-method \"ES512\" must be one of",
        ),
        (
            "--auth-token=jwt,sign-method=RS256,sign-method=HS256",
            "auth_token has sign-method twice",
        ),
        (
            "--auth-token=jwt,sign-method=RS256,key",
            "\"key\" must be one of pub-key=",
        ),
        (
            "--auth-token=jwt,sign-method=RS256,ttl=5",
            "ttl must be a time with a unit",
        ),
        ("--auth-token-ttl=5m", "--auth-token-ttl must be a number"),
    ] {
        let refused = settings(arguments).unwrap_err();
        assert!(refused.contains(problem), "{arguments}: {refused}");
    }
}

#[test]
fn the_version_has_the_lines_that_programs_read() {
    let version = version();
    let lines: Vec<&str> = version.lines().collect();
    assert!(lines[0].starts_with("etcd Version: 3."), "{version}");
    assert!(
        lines[1].starts_with("Git SHA: ") && lines[3].starts_with("Go OS/Arch: linux/"),
        "{version}"
    );
}
