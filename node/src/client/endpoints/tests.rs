use super::*;
use althing_api::keyspace::{
    Admission, Auth, Cluster, Consistency, Header, KeyspaceError, Kv, Lease, Maintenance, MemberEntry, Status,
    TimeToLive, Watch, WatchStream,
};
use althing_api::pb::etcdserverpb::RangeRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_raft::ids::MemberId;
use althing_shard::map::MemberRecord;
use althing_shard::meta::{KeyspaceSpec, MetaState};
use althing_shard::tenancy::KeyspaceLimits;
use althing_store::ops::{Command, LeaseId, OpResult, Range, RangeResult, Revision, Txn};
use async_trait::async_trait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint as Url};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const DEFAULT: u32 = 1;
/// Time for what takes milliseconds.
const SOON: Duration = Duration::from_secs(10);

/// Says its number as member id, and serves nothing else. Odd ones say that they serve.
struct Numbered(u32);

#[async_trait]
impl Kv for Numbered {
    async fn range(&self, _: Range, _: Consistency) -> Result<(Header, RangeResult), KeyspaceError> {
        Ok((self.header(), RangeResult::default()))
    }

    async fn read_txn(&self, _: Txn, _: Consistency) -> Result<(Header, OpResult), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn execute(&self, _: Command) -> Result<(Header, OpResult), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

impl Watch for Numbered {
    fn watch(&self) -> Box<dyn WatchStream> {
        unreachable!("no test watches")
    }
}

#[async_trait]
impl Lease for Numbered {
    async fn grant(&self, _: Option<LeaseId>, _: i64) -> Result<(Header, LeaseId, i64), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn revoke(&self, _: LeaseId) -> Result<Header, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn keep_alive(&self, _: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn time_to_live(&self, _: LeaseId, _: bool) -> Result<(Header, TimeToLive), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

#[async_trait]
impl Cluster for Numbered {
    async fn members(&self, _: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

#[async_trait]
impl Maintenance for Numbered {
    async fn status(&self) -> Result<(Header, Status), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn move_leader(&self, _: u64) -> Result<Header, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn defragment(&self) -> Result<Header, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

impl Auth for Numbered {}

impl Admission for Numbered {}

impl Keyspace for Numbered {
    fn header(&self) -> Header {
        Header {
            cluster_id: 0,
            member_id: u64::from(self.0),
            revision: Revision(1),
            raft_term: 0,
        }
    }

    fn serving(&self) -> bool {
        self.0 % 2 == 1
    }
}

/// Endpoints at an address that no other test has.
struct Harness {
    endpoints: Endpoints,
    ip: IpAddr,
    main: u16,
    tasks: Vec<JoinHandle<()>>,
    _open: PortGuard,
    _drain: watch::Sender<bool>,
}

impl Drop for Harness {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Harness {
    async fn new(ip: [u8; 4]) -> Self {
        let ip = IpAddr::from(ip);
        let keyspace: fn(u32) -> Arc<dyn Keyspace> = |id| Arc::new(Numbered(id));
        let metrics = Arc::new(crate::telemetry::metrics::Metrics::new(String::new()));
        let observer = Arc::new(crate::telemetry::RequestObserver::new(
            Arc::clone(&metrics),
            crate::telemetry::Tracer::default(),
        ));
        let servers = ServerFactory {
            keyspace: Box::new(move |_, id| keyspace(id.0)),
            settings: althing_api::ServerSettings::default(),
            observer,
            metrics,
        };
        let default = DefaultEndpoint::new(&servers, KeyspaceId(DEFAULT)).await;
        let virtual_hosts = VirtualHosts::new(default.server.clone());
        let (port_service, open) = PortService::by_name(virtual_hosts.clone());
        let (worker_queue, arrivals) = mpsc::channel(8);
        let client_slots = Arc::new(ConnectionSlots::new(8));
        let (drain, drained) = watch::channel(false);
        let acceptor = Acceptor::bind(SocketAddr::new(ip, 0).into(), Caller::Client, None)
            .await
            .unwrap();
        let main = acceptor.addr().network().unwrap().port();
        let tasks = vec![
            tokio::spawn(connections::serve(arrivals, drained, Arc::default(), Arc::default())),
            tokio::spawn(connections::accept(
                acceptor,
                vec![worker_queue.clone()],
                port_service,
                Arc::clone(&client_slots),
                (Arc::default(), None),
            )),
        ];
        let config = EndpointConfig {
            virtual_hosts,
            ip,
            tls: None,
            worker_queues: vec![worker_queue],
            client_slots,
            tenants: Arc::default(),
            reconnect_delay: Duration::ZERO,
        };
        Self {
            endpoints: Endpoints::new(config, servers, default),
            ip,
            main,
            tasks,
            _open: open,
            _drain: drain,
        }
    }

    async fn wants(&mut self, wanted: &[(&str, u32, Option<u16>)]) {
        let wanted = wanted
            .iter()
            .map(|(name, id, port)| {
                let wanted = Wanted {
                    id: *id,
                    port: *port,
                    client_authorities: None,
                    admits_cluster_clients: false,
                    has_replica: true,
                };
                ((*name).to_owned(), wanted)
            })
            .collect();
        self.endpoints.update(&wanted).await;
    }

    async fn channel(&self, port: u16, host: &str) -> Option<Channel> {
        let url = Url::from_shared(format!("http://{}", SocketAddr::new(self.ip, port))).unwrap();
        let origin = format!("http://{host}").parse().unwrap();
        url.origin(origin).connect().await.ok()
    }

    /// Which keyspace answers there; `None` if the port is closed.
    async fn who(&self, port: u16, host: &str) -> Option<u64> {
        let mut kv = KvClient::new(self.channel(port, host).await?);
        let request = RangeRequest {
            key: "k".into(),
            ..RangeRequest::default()
        };
        let header = kv.range(request).await.ok()?.into_inner().header?;
        Some(header.member_id)
    }

    /// Waits until a port answers so: a socket that closes is gone a moment later.
    async fn becomes(&mut self, wanted: &[(&str, u32, Option<u16>)], port: u16, who: Option<u64>) {
        let waiting = async {
            while self.who(port, "x").await != who {
                self.wants(wanted).await;
            }
        };
        tokio::time::timeout(SOON, waiting).await.unwrap();
    }

    async fn health(&self, host: &str) -> ServingStatus {
        let mut health = HealthClient::new(self.channel(self.main, host).await.unwrap());
        let answer = health.check(HealthCheckRequest::default()).await.unwrap();
        answer.into_inner().status()
    }
}

#[tokio::test]
async fn keyspaces_come_and_go_by_name_and_by_port() {
    let mut harness = Harness::new([127, 77, 0, 1]).await;
    harness.wants(&[("default", DEFAULT, None)]).await;
    let main = harness.main;
    assert_eq!(harness.who(main, "orders").await, Some(1));

    let wanted = [
        ("default", DEFAULT, Some(4001)),
        ("orders", 3, Some(4002)),
        ("events", 4, None),
    ];
    harness.wants(&wanted).await;
    for (port, host, expected) in [
        (main, "orders", Some(3)),
        (main, "events.db", Some(4)),
        (main, "default", Some(1)),
        (main, "other", Some(1)),
        (4001, "orders", Some(1)),
        (4002, "events", Some(3)),
        (4003, "events", None),
    ] {
        assert_eq!(harness.who(port, host).await, expected, "{port} {host}");
    }

    // Two change ports, one gets another's name, one goes.
    let wanted = [("default", DEFAULT, Some(4002)), ("orders", 5, Some(4001))];
    harness.becomes(&wanted, 4002, Some(1)).await;
    harness.becomes(&wanted, 4001, Some(5)).await;
    assert_eq!(harness.who(main, "orders").await, Some(5));
    assert_eq!(harness.who(main, "events").await, Some(1));
    let wanted = [("default", DEFAULT, None)];
    harness.becomes(&wanted, 4001, None).await;
    harness.becomes(&wanted, 4002, None).await;
    assert_eq!(harness.who(main, "orders").await, Some(1));
}

#[tokio::test]
async fn a_taken_port_stands_in_nobodys_way_and_is_had_as_soon_as_it_is_free() {
    let mut harness = Harness::new([127, 77, 0, 2]).await;
    let taken = TcpListener::bind((harness.ip, 4001)).await.unwrap();
    let wanted = [("events", 4, Some(4001)), ("orders", 3, Some(4002))];
    harness.wants(&wanted).await;
    assert_eq!(harness.who(4002, "x").await, Some(3));
    assert_eq!(harness.who(harness.main, "events").await, Some(4));
    drop(taken);
    harness.becomes(&wanted, 4001, Some(4)).await;
}

#[tokio::test]
async fn a_port_closes_connections_beyond_those_that_its_keyspace_may_have() {
    let mut harness = Harness::new([127, 77, 0, 4]).await;
    let mut map = MetaState::default();
    let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
    map.apply(&map.initial_map(&members).unwrap());
    let spec = KeyspaceSpec {
        shards: 1,
        limits: KeyspaceLimits {
            connections: Some(1),
            ..KeyspaceLimits::default()
        },
        ..KeyspaceSpec::default()
    };
    map.apply(&map.put_keyspace("orders", &spec).unwrap());
    let (KeyspaceId(orders), _) = map.keyspace("orders").unwrap();
    harness.endpoints.config.tenants.update(&map);
    let wanted = [("orders", orders, Some(4001))];
    harness.wants(&wanted).await;
    let first = TcpStream::connect((harness.ip, 4001)).await.unwrap();
    let mut second = TcpStream::connect((harness.ip, 4001)).await.unwrap();
    let closed = tokio::time::timeout(SOON, second.read_u8()).await.unwrap();
    assert!(closed.is_err(), "{closed:?}");
    assert_eq!(harness.who(4001, "x").await, None);
    drop(first);
    harness.becomes(&wanted, 4001, Some(u64::from(orders))).await;
}

#[tokio::test]
async fn a_port_of_plain_text_closes_when_its_keyspace_gets_authorities_for_its_clients() {
    let mut harness = Harness::new([127, 77, 0, 5]).await;
    harness.becomes(&[("orders", 3, Some(4001))], 4001, Some(3)).await;
    let wanted = Wanted {
        id: 3,
        port: Some(4001),
        client_authorities: Some("PEM".to_owned()),
        admits_cluster_clients: false,
        has_replica: true,
    };
    let wanted = BTreeMap::from([("orders".to_owned(), wanted)]);
    let closing = async {
        while harness.who(4001, "x").await.is_some() {
            harness.endpoints.update(&wanted).await;
        }
    };
    tokio::time::timeout(SOON, closing).await.unwrap();
    harness.becomes(&[("orders", 3, Some(4001))], 4001, Some(3)).await;
}

#[tokio::test]
async fn a_revoked_client_that_ignores_the_request_to_leave_loses_its_connection() {
    let mut harness = Harness::new([127, 77, 0, 7]).await;
    let ports = [4001, 4002, 4003];
    let wanted = [
        ("stays", 3, Some(4001)),
        ("closing", 5, Some(4002)),
        ("goes", 7, Some(4003)),
    ];
    harness.wants(&wanted).await;
    let mut sockets = Vec::new();
    for port in ports {
        let mut socket = TcpStream::connect((harness.ip, port)).await.unwrap();
        // HTTP/2's preface and empty settings. It acknowledges no ping, which a graceful shutdown waits for.
        let greeting = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        socket.write_all(greeting).await.unwrap();
        socket.read_u8().await.unwrap();
        sockets.push(socket);
    }
    let guard = |name: &str| &harness.endpoints.open[name].port.as_ref().unwrap().open;
    guard("closing").close_connections();
    assert_eq!(harness.who(4002, "x").await, Some(5));
    guard("closing").revoke_connections();
    guard("stays").revoke_connections();
    let mut later = KvClient::new(harness.channel(4001, "x").await.unwrap());
    harness.wants(&wanted[..2]).await;
    for (socket, port) in sockets.iter_mut().zip(ports) {
        let ended = tokio::time::timeout(SOON, socket.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "the connection to {port} is still open");
    }
    let request = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    later.range(request).await.unwrap();
}

#[tokio::test]
async fn each_keyspace_tells_its_own_health() {
    let mut harness = Harness::new([127, 77, 0, 3]).await;
    harness.wants(&[("orders", 3, None), ("events", 4, None)]).await;
    assert_eq!(harness.health("orders").await, ServingStatus::Serving);
    assert_eq!(harness.health("events").await, ServingStatus::NotServing);
}

#[tokio::test]
async fn clients_reconnect_once_after_the_replica_has_left_and_no_request_fails() {
    let mut harness = Harness::new([127, 77, 0, 6]).await;
    harness.wants(&[("orders", 3, Some(4001))]).await;
    let mut kv = KvClient::new(harness.channel(4001, "x").await.unwrap());
    let request = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    kv.range(request.clone()).await.unwrap();
    let wanted = Wanted {
        id: 3,
        port: Some(4001),
        client_authorities: None,
        admits_cluster_clients: false,
        has_replica: false,
    };
    let wanted = BTreeMap::from([("orders".to_owned(), wanted)]);
    let tenant = harness.endpoints.config.tenants.get(KeyspaceId(3));
    assert_eq!(tenant.load().connections, 1);
    harness.endpoints.update(&wanted).await;
    let closing = async {
        while tenant.load().connections > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(SOON, closing).await.unwrap();
    for _ in 0..20 {
        kv.range(request.clone()).await.unwrap();
        harness.endpoints.update(&wanted).await;
        assert_eq!(tenant.load().connections, 1);
    }
}
