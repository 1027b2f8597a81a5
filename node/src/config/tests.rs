//! How settings are read, and what a person is told about those that cannot be used.

use super::*;
use expect_test::expect;

fn args() -> RunArgs {
    RunArgs {
        name: Some("orders-0".to_owned()),
        data_dir: Some("/data".to_owned()),
        client_addr: Some("127.0.0.1:0".to_owned()),
        peer_addr: Some("127.0.0.1:0".to_owned()),
        admin_addr: Some("127.0.0.1:0".to_owned()),
        ..RunArgs::default()
    }
}

#[test]
fn flags_win_over_the_file_and_the_file_over_defaults() {
    let file = "name = \"from-file\"\nelection_timeout = \"3s\"\ntrace_sample_ratio = 0.5\n\
                advertise_client = [\"http://a:1\", \"http://b:1\"]\n";
    let config = args().resolve(Some(file)).unwrap();
    assert_eq!(config.name, "orders-0");
    assert_eq!(config.election_timeout, Duration::from_secs(3));
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
    assert!((config.trace_sample_ratio - 0.5).abs() < f64::EPSILON);
    assert_eq!(config.advertise_client, ["http://a:1", "http://b:1"]);
}

/// Reads a file that has these lines, besides a name and a directory.
fn from_file(lines: &str) -> Result<Config, String> {
    let file = format!("name = 'a'\ndata_dir = '/data'\n{lines}");
    let config = RunArgs::default().resolve(Some(&file));
    config.map_err(|error| error.to_string())
}

#[test]
fn a_member_listens_on_loopback_unless_it_is_told_otherwise() {
    for lines in [
        "",
        "advertise_peer = '127.0.0.1:2380'\nadvertise_admin = 'http://localhost:2381'",
    ] {
        let config = from_file(lines).unwrap();
        let addrs = [
            config.client_addrs[0].network(),
            Some(config.peer_addr),
            config.admin_addr,
        ];
        let expected = ["127.0.0.1:2379", "127.0.0.1:2380", "127.0.0.1:2381"];
        assert_eq!(addrs.map(|addr| addr.unwrap().to_string()), expected);
    }
    for (lines, way_on) in [
        ("advertise_client = 'http://db.example:2379'", "give --client-addr"),
        ("advertise_peer = '10.0.0.6:2380'", "give --peer-addr"),
        ("advertise_admin = 'http://10.0.0.6:2381'", "give --admin-addr"),
    ] {
        let refused = from_file(lines).unwrap_err();
        assert!(refused.contains(way_on), "{refused}");
    }
}

#[test]
fn a_peer_or_admin_port_beyond_loopback_needs_tls_or_a_trusted_network() {
    let tls = "peer_cert_file = 'c'\npeer_key_file = 'k'\npeer_ca_file = 'a'";
    for port in [
        "peer_addr = '10.0.0.6:2380'",
        "admin_addr = '10.0.0.6:2381'",
        "admin_addr = '[::]:2381'\nadvertise_admin = 'http://db.example:2381'",
    ] {
        for more in [
            "",
            "trusted_network = false",
            "client_cert_file = 'c'\nclient_key_file = 'k'",
        ] {
            let refused = from_file(&format!("{port}\n{more}")).unwrap_err();
            assert!(
                refused.contains("has no TLS") && refused.contains("--trusted-network"),
                "{refused}"
            );
        }
        for more in [tls, "trusted_network = true"] {
            from_file(&format!("{port}\n{more}")).unwrap();
        }
    }
    from_file("client_addr = '10.0.0.6:2379'\npeer_addr = '[::1]:2380'").unwrap();
    let refused = from_file("trusted_network = 'yes'").unwrap_err();
    assert!(refused.contains("must be true or false"), "{refused}");
}

#[test]
fn all_problems_are_told_at_once() {
    let bad = RunArgs {
        client_addr: Some("localhost".to_owned()),
        peer_addr: Some("127.0.0.1:0".to_owned()),
        admin_addr: Some("0.0.0.0:2381".to_owned()),
        trusted_network: Some("true".to_owned()),
        advertise_peer: Some("http://x:1".to_owned()),
        heartbeat_interval: Some("1".to_owned()),
        trace_sample_ratio: Some("5".to_owned()),
        log_format: Some("xml".to_owned()),
        otlp_endpoint: Some("collector:4317".to_owned()),
        ..RunArgs::default()
    };
    let error = bad.resolve(Some("colour = \"red\"\nname = true\n")).unwrap_err();
    expect![[r#"
        11 setting(s) cannot be used:
          - colour in the file is not a setting; there are: name, data_dir, client_addr, peer_addr, admin_addr, trusted_network, advertise_client, host_names, default_keyspace, advertise_peer, initial_peers, advertise_admin, labels, heartbeat_interval, election_timeout, read_mode, read_lease, clock_drift_ppm, raft_threads, wal_segment_bytes, volume_reserve_bytes, max_request_bytes, max_txn_ops, max_concurrent_streams, cors, watch_progress_notify_interval, corrupt_check_interval, auto_compaction_mode, auto_compaction_retention, memory_limit_bytes, store_cache_bytes, otlp_endpoint, trace_sample_ratio, log_format, log_filter, client_cert_file, client_key_file, client_ca_file, client_crl_file, peer_cert_file, peer_key_file, peer_ca_file, peer_crl_file, peer_allowed_hosts, reader_ca_file, admin_reads, tls_min_version, tls_cipher_suites, auth_token, auth_token_ttl, bcrypt_cost, root_password_file
          - name in the file must be a string, a number or a list of strings
          - name is missing: give --name, ALTHING_NAME or name in the file: the member's name, as orders-0
          - data_dir is missing: give --data-dir, ALTHING_DATA_DIR or data_dir in the file: the directory of the member's volume
          - client_addr "localhost" must be IP:PORT, as 127.0.0.1:2379
          - advertise_peer "http://x:1" must be HOST:PORT: it has a scheme
          - advertise_admin must be set, because others cannot connect to admin_addr 0.0.0.0:2381
          - heartbeat_interval "1" must be a time with a unit, as 100ms
          - otlp_endpoint "collector:4317" must be a URL such as http://HOST:PORT: it must begin with http:// or https://
          - trace_sample_ratio "5" must be a number from 0 to 1
          - log_format "xml" must be text or json"#]]
        .assert_eq(&error.to_string());
}

#[test]
fn a_read_lease_that_does_not_outlive_heartbeats_is_refused_with_what_would_do() {
    let bad = RunArgs {
        read_mode: Some("roster-lease".to_owned()),
        read_lease: Some("200ms".to_owned()),
        clock_drift_ppm: Some("500".to_owned()),
        ..args()
    };
    let error = bad.resolve(None).unwrap_err().to_string();
    assert!(
        error.contains("read_lease: a read lease of 200ms is too short") && error.contains("400ms"),
        "{error}"
    );
    assert!(
        error.contains("clock_drift_ppm \"500\" must be a number from 10000"),
        "{error}"
    );
}

#[test]
fn addresses_that_lead_nowhere_are_refused_with_the_reason() {
    let with = |client: &str, peer: &str| {
        let args = RunArgs {
            advertise_client: Some(client.to_owned()),
            advertise_peer: Some(peer.to_owned()),
            ..args()
        };
        args.resolve(None).map_err(|error| error.to_string())
    };
    assert!(with("http://a:1, http://[fd00::1]:2379", "[fd00::1]:2380").is_ok());
    for (client, reason) in [
        ("http://foo", "it has no port"),
        ("http://a b:1", "its host is neither"),
        ("http://foo:2379/path", "it must end with the port"),
        ("http://:2379", "it has no host"),
        ("http://fe80::1:2379", "must be in brackets"),
    ] {
        let error = with(&format!("http://ok:1,{client}"), "ok:1").unwrap_err();
        assert!(error.contains(client) && error.contains(reason), "{error}");
    }
    let error = with("http://ok:1", "fe80::1:2380").unwrap_err();
    assert!(error.contains("must be in brackets"), "{error}");
}

#[test]
fn larger_requests_need_larger_segments_and_have_a_limit() {
    let with = |request: &str, ops: &str, segment: &str| {
        let args = RunArgs {
            max_request_bytes: Some(request.to_owned()),
            max_txn_ops: Some(ops.to_owned()),
            wal_segment_bytes: Some(segment.to_owned()),
            ..args()
        };
        let limits = args.resolve(None).map(|config| config.limits);
        limits.map_err(|error| error.to_string())
    };
    let largest = Limits {
        max_request_bytes: REQUEST_BYTES_MAX,
        max_txn_ops: TXN_OPS_MAX,
        ..Limits::default()
    };
    assert_eq!(with("10485760", "10000", "67108864"), Ok(largest));
    for (request, ops, segment, reason) in [
        (
            "10485761",
            "1",
            "67108864",
            "max_request_bytes must be from 1 to 10485760",
        ),
        ("0", "1", "67108864", "max_request_bytes must be from 1"),
        ("1", "10001", "67108864", "max_txn_ops must be from 1 to 10000"),
        ("1", "many", "67108864", "max_txn_ops \"many\" must be a number"),
        ("4194304", "1", "4194304", "wal_segment_bytes must be at least 8388608"),
    ] {
        let error = with(request, ops, segment).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn less_memory_than_a_member_needs_is_refused() {
    let with = |limit: &str, cache: &str| {
        let args = RunArgs {
            memory_limit_bytes: Some(limit.to_owned()),
            store_cache_bytes: Some(cache.to_owned()),
            ..args()
        };
        let config = args.resolve(None).map_err(|error| error.to_string());
        config.map(|config| (config.memory_limit_bytes, config.store_cache_bytes))
    };
    assert_eq!(with("536870912", "1048576"), Ok((Some(512 << 20), Some(1 << 20))));
    for (limit, cache, reason) in [
        ("134217727", "1048576", "memory_limit_bytes must be at least 134217728"),
        ("much", "1048576", "memory_limit_bytes \"much\" must be a number"),
        ("536870912", "0", "store_cache_bytes must be at least 1048576"),
    ] {
        let error = with(limit, cache).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn automatic_compaction_is_set_as_in_etcd() {
    let with = |mode: Option<&str>, retention: &str| {
        let args = RunArgs {
            auto_compaction_mode: mode.map(str::to_owned),
            auto_compaction_retention: Some(retention.to_owned()),
            ..args()
        };
        let config = args.resolve(None).map_err(|error| error.to_string());
        config.map(|config| config.auto_compaction)
    };
    assert_eq!(args().resolve(None).unwrap().auto_compaction, None);
    let minutes = |minutes: u64| Ok(Some(Retention::Time(Duration::from_secs(60 * minutes))));
    for (mode, retention, expected) in [
        (None, "0", Ok(None)),
        (None, "8", minutes(8 * 60)),
        (Some("periodic"), "5m", minutes(5)),
        (Some("periodic"), "1h30m", minutes(90)),
        (Some("revision"), "0", Ok(None)),
        (Some("revision"), "1000", Ok(Some(Retention::Revisions(1000)))),
    ] {
        assert_eq!(with(mode, retention), expected, "{mode:?} {retention}");
    }
    for (mode, retention, reason) in [
        ("revision", "5m", "auto_compaction_retention \"5m\" must be a time"),
        ("periodic", "-1", "auto_compaction_retention \"-1\" must be a time"),
        (
            "hourly",
            "1",
            "auto_compaction_mode \"hourly\" must be periodic or revision",
        ),
    ] {
        let error = with(Some(mode), retention).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn an_election_timeout_below_five_heartbeats_is_refused() {
    let bad = RunArgs {
        election_timeout: Some("400ms".to_owned()),
        ..args()
    };
    let error = bad.resolve(None).unwrap_err();
    assert!(
        error.to_string().contains("election_timeout must be at least 5"),
        "{error}"
    );
}

#[test]
fn files_of_tls_that_belong_together_are_given_together() {
    let with = |tls: &str| {
        let tls = tls.split_whitespace().map(|setting| setting.split_once('=').unwrap());
        let file: Vec<String> = tls.map(|(key, value)| format!("{key} = {value:?}")).collect();
        let config = args().resolve(Some(&file.join("\n")));
        config.map(|config| config.tls).map_err(|error| error.to_string())
    };
    assert_eq!(with(""), Ok(TlsSettings::default()));
    let all = "client_cert_file=c client_key_file=k client_ca_file=a client_crl_file=r peer_cert_file=pc peer_key_file=pk peer_ca_file=pa \
               peer_allowed_hosts=a.example,b.example admin_reads=closed tls_min_version=TLS1.3 tls_cipher_suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    let all = with(all).unwrap();
    let (clients, peers) = (all.clients.as_ref().unwrap(), all.peers.as_ref().unwrap());
    assert_eq!(clients.own.key, PathBuf::from("k"));
    assert_eq!(clients.trusted.as_ref().unwrap().revoked, Some(PathBuf::from("r")));
    assert_eq!(peers.trusted.authorities, PathBuf::from("pa"));
    assert_eq!(peers.trusted.names.hosts, ["a.example", "b.example"]);
    assert_eq!(
        (all.admin_reads, all.oldest),
        (tls::AdminReads::Closed, tls::TlsVersion::Tls13)
    );
    assert_eq!((all.peer_scheme(), all.cipher_suites.len()), ("https", 1));
    for (settings, reason) in [
        (
            "client_cert_file=c",
            "client_cert_file and client_key_file belong together",
        ),
        ("client_ca_file=a", "client_ca_file needs client_cert_file"),
        (
            "client_cert_file=c client_key_file=k client_ca_file=",
            "client_ca_file is empty",
        ),
        (
            "peer_cert_file= peer_key_file= peer_ca_file=",
            "peer_cert_file is empty",
        ),
        (
            "client_cert_file=c client_key_file=k client_crl_file=r",
            "client_crl_file needs client_ca_file",
        ),
        ("peer_cert_file=c peer_key_file=k", "peer_ca_file belongs to"),
        ("peer_ca_file=a", "peer_ca_file belongs to"),
        ("peer_allowed_hosts=a.example", "peer_allowed_hosts needs peer_ca_file"),
        (
            "peer_cert_file=c peer_key_file=k peer_ca_file=a peer_allowed_hosts=",
            "peer_allowed_hosts is empty",
        ),
        (
            "admin_reads=closed",
            "admin_reads can be closed only with peer_cert_file",
        ),
        ("admin_reads=open", "admin_reads can only be closed"),
        ("reader_ca_file=r", "reader_ca_file needs peer_cert_file"),
        ("tls_min_version=TLS1.1", "must be TLS1.2 or TLS1.3"),
        ("tls_cipher_suites=TLS_RSA_WITH_RC4_128_SHA", "must be one of TLS_ECDHE"),
    ] {
        let refused = with(settings).unwrap_err();
        assert!(refused.contains(reason), "{settings}: {refused}");
    }
}

#[test]
fn raft_threads_are_from_one_to_four() {
    assert_eq!(args().resolve(Some("raft_threads = 4")).unwrap().raft_threads, 4);
    for bad in ["0", "5", "-1", "2.5", "'two'"] {
        let error = args().resolve(Some(&format!("raft_threads = {bad}"))).unwrap_err();
        assert!(error.to_string().contains("must be a number from 1 to 4"), "{error}");
    }
}

#[test]
fn a_password_in_the_collectors_url_is_refused_and_not_printed() {
    let args = RunArgs {
        otlp_endpoint: Some("http://user:dummy@collector:4317".to_owned()),
        ..RunArgs::default()
    };
    let error = args.resolve(None).unwrap_err().to_string();
    assert!(
        error.contains("OTEL_EXPORTER_OTLP_HEADERS") && !error.contains("dummy"),
        "{error}"
    );
}
