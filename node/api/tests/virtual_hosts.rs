//! Several keyspaces on one shared port and on ports of their own.

use crate::support::Local;
use crate::support::wire::Wire;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use althing_api::{ClientCertificate, ClientServer, PortGuard, PortService, ServerSettings, VirtualHosts};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, oneshot};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

async fn keyspace(local: Arc<Local>) -> ClientServer {
    althing_api::server(
        local,
        ServerSettings::default(),
        Arc::new(()),
        &althing_api::health::HealthSwitch::new().await,
    )
}

/// A port, and its connections with the service that answers them.
async fn port(port_service: PortService) -> (SocketAddr, BoxStream<'static, (TcpStream, PortService)>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("loopback has ports");
    let address = listener.local_addr().expect("bound");
    let arrivals = futures::stream::unfold((listener, port_service), |(listener, port_service)| async {
        let (socket, _) = listener.accept().await.ok()?;
        Some(((socket, port_service.clone()), (listener, port_service)))
    });
    (address, arrivals.boxed())
}

async fn client(address: SocketAddr, authority: &str) -> KvClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    let origin = format!("http://{authority}").parse().expect("a uri");
    let channel = endpoint.origin(origin).connect().await.expect("the port listens");
    KvClient::new(channel)
}

async fn put(kv: &mut KvClient<Channel>, value: &str) {
    let request = PutRequest {
        key: "whose".into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    };
    kv.put(request).await.expect("it is put");
}

async fn whose(kv: &mut KvClient<Channel>) -> String {
    let request = RangeRequest {
        key: "whose".into(),
        ..RangeRequest::default()
    };
    let answer = kv.range(request).await.expect("it is read").into_inner();
    let value = answer.kvs.first().map(|kv| kv.value.to_vec()).unwrap_or_default();
    String::from_utf8(value).expect("text")
}

/// Two keyspaces on a shared port, chosen by name. The second one, `orders`, also has a port of its own.
struct Ports {
    shared: SocketAddr,
    own: SocketAddr,
    virtual_hosts: VirtualHosts,
    orders: Arc<Local>,
    /// Keep the doors of the shared port and of `own` open.
    keepers: (PortGuard, PortGuard),
    /// Stops the server.
    end: oneshot::Sender<()>,
    serving: tokio::task::JoinHandle<()>,
}

async fn ports(orders: Local) -> Ports {
    let virtual_hosts = VirtualHosts::new(keyspace(Arc::new(Local::new())).await);
    let orders = Arc::new(orders);
    let server = keyspace(Arc::clone(&orders)).await;
    virtual_hosts.put("orders", server.clone());
    let (by_name, shared_keeper) = PortService::by_name(virtual_hosts.clone());
    let (to_orders, own_keeper) = PortService::to(server);
    let (shared, first) = port(by_name).await;
    let (own, second) = port(to_orders).await;
    let (end, ended) = oneshot::channel::<()>();
    let serving = tokio::spawn(crate::support::serve(futures::stream::select(first, second), async {
        // A dropped sender means the same.
        let _ = ended.await;
    }));
    Ports {
        shared,
        own,
        virtual_hosts,
        orders,
        keepers: (shared_keeper, own_keeper),
        end,
        serving,
    }
}

#[tokio::test]
async fn a_client_reaches_each_keyspace_by_name_and_by_port_and_the_default_one_by_any_other_name() {
    let ports = ports(Local::new()).await;
    put(&mut client(ports.shared, "127.0.0.1:2379").await, "default").await;
    put(&mut client(ports.shared, "orders").await, "orders").await;
    for (address, authority, expected) in [
        (ports.shared, "orders", "orders"),
        (ports.shared, "ORDERS.db.svc.cluster.local:2379", "orders"),
        (ports.shared, "default", "default"),
        (ports.shared, "client.db:2379", "default"),
        (ports.shared, "[::1]:2379", "default"),
        // On a keyspace's own port the host name does not matter.
        (ports.own, "127.0.0.1", "orders"),
        (ports.own, "default", "orders"),
    ] {
        let mut kv = client(address, authority).await;
        assert_eq!(whose(&mut kv).await, expected, "{authority}");
    }
    // After a keyspace is dropped, its name means the default keyspace, also on connections that were open before.
    let mut kv = client(ports.shared, "orders").await;
    assert_eq!(whose(&mut kv).await, "orders");
    ports.virtual_hosts.remove("orders");
    assert_eq!(whose(&mut kv).await, "default");
}

#[tokio::test]
async fn a_certificate_for_a_keyspace_opens_it_by_name_and_never_the_default_one() {
    let mut default = Local::new();
    default.name = "default";
    let virtual_hosts = VirtualHosts::new(keyspace(Arc::new(default)).await);
    virtual_hosts.put("orders", keyspace(Arc::new(Local::new())).await);
    let certificate = ClientCertificate::default();
    certificate.verified(Some("root@orders"), None);
    let (by_name, _keeper) = PortService::by_name(virtual_hosts.clone());
    let (address, arrivals) = port(by_name.with_certificate(Some(certificate))).await;
    let serving = tokio::spawn(crate::support::serve(arrivals, std::future::pending()));
    let refusal = async |authority: &str| {
        let mut kv = client(address, authority).await;
        let refused = kv.range(RangeRequest::default()).await.expect_err("it names no key");
        refused.code()
    };
    assert_eq!(refusal("orders").await, Code::InvalidArgument);
    assert_eq!(refusal("127.0.0.1").await, Code::PermissionDenied);
    // As on a member that has not heard of the keyspace yet.
    virtual_hosts.remove("orders");
    assert_eq!(refusal("orders").await, Code::PermissionDenied);
    serving.abort();
}

#[tokio::test]
async fn a_client_that_names_its_keyspace_never_gets_the_default_one() {
    let virtual_hosts = VirtualHosts::new(keyspace(Arc::new(Local::new())).await);
    let mut settings = ServerSettings::default();
    settings.logins.keyspace = Some("orders".to_owned());
    let orders = althing_api::server(
        Arc::new(Local::new()),
        settings,
        Arc::new(()),
        &althing_api::health::HealthSwitch::new().await,
    );
    virtual_hosts.put("orders", orders);
    let (by_name, _keeper) = PortService::by_name(virtual_hosts.clone());
    let (address, arrivals) = port(by_name).await;
    let serving = tokio::spawn(crate::support::serve(arrivals, std::future::pending()));
    let read = async |authority: &str, meant: &'static str| {
        let mut request = tonic::Request::new(RangeRequest {
            key: "whose".into(),
            ..RangeRequest::default()
        });
        let meant = tonic::metadata::AsciiMetadataValue::from_static(meant);
        request.metadata_mut().insert("althing-keyspace", meant);
        let answer = client(address, authority).await.range(request).await;
        answer.map_or_else(|refused| refused.code(), |_| Code::Ok)
    };
    assert_eq!(read("orders", "orders").await, Code::Ok);
    assert_eq!(read("127.0.0.1", "default").await, Code::Ok);
    assert_eq!(read("ordres", "ordres").await, Code::FailedPrecondition);
    // Once it is dropped, its name means the default one.
    virtual_hosts.remove("orders");
    assert_eq!(read("orders", "orders").await, Code::FailedPrecondition);
    serving.abort();
}

/// Reads the key `whose` twice over one connection. The second request refers to header fields of the first.
async fn whose_as(address: SocketAddr, authority: &[u8]) -> [String; 2] {
    let mut wire = Wire::connect(address).await;
    let request = RangeRequest {
        key: "whose".into(),
        ..RangeRequest::default()
    };
    let mut whose = async || {
        let answer = wire
            .call("/etcdserverpb.KV/Range", &[(":authority", authority)], &request)
            .await;
        let found = answer.message::<RangeResponse>();
        String::from_utf8_lossy(&found.kvs[0].value).into_owned()
    };
    [whose().await, whose().await]
}

#[tokio::test]
async fn an_authority_that_is_no_host_name_means_the_default_keyspace_and_ends_no_call() {
    let ports = ports(Local::new()).await;
    put(&mut client(ports.shared, "127.0.0.1:2379").await, "default").await;
    put(&mut client(ports.shared, "orders").await, "orders").await;
    for (authority, expected) in [
        // etcd's client for Go, 3.5.0.
        ("#initially=[127.0.0.1:2379]", "default"),
        // A gRPC channel with several endpoints.
        ("127.0.0.1:2379,127.0.0.1:2389", "default"),
        ("", "default"),
        ("::1", "default"),
        ("a b", "default"),
        // Unix sockets.
        ("/run/x.sock", "default"),
        ("unix:/run/x", "default"),
        ("%2Frun%2Fx.sock", "default"),
        ("http://x:1", "default"),
        ("Größe", "default"),
        ("127.0.0.1:2379", "default"),
        ("orders:2379", "orders"),
        ("orders.db.svc", "orders"),
    ] {
        assert_eq!(
            whose_as(ports.shared, authority.as_bytes()).await,
            [expected; 2],
            "{authority}"
        );
    }
    assert_eq!(whose_as(ports.shared, &[0xff, 0xfe]).await, ["default"; 2]);
}

#[tokio::test]
async fn probes_over_plain_http_choose_by_host_too() {
    let orders = Local::new();
    orders.led.store(false, Ordering::SeqCst);
    let ports = ports(orders).await;
    for (host, status) in [("orders.db", "503"), ("db", "200")] {
        let mut socket = TcpStream::connect(ports.shared).await.expect("the port listens");
        let request = format!("GET /health HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        socket.write_all(request.as_bytes()).await.expect("sent");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.expect("answered");
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{host}: {answer}");
    }
}

#[tokio::test]
async fn a_door_that_shuts_lets_requests_under_way_finish_and_leaves_other_doors_open() {
    let mut orders = Local::new();
    orders.gate = Some(Barrier::new(2));
    let ports = ports(orders).await;
    // One connection is idle, and another has a request that waits at the gate.
    let mut idle = TcpStream::connect(ports.own).await.expect("the port listens");
    idle.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .expect("sent");
    let mut buffer = [0; 1024];
    assert!(idle.read(&mut buffer).await.expect("answered") > 0);
    let mut busy = client(ports.own, "x").await;
    let waiting = tokio::spawn(async move { whose(&mut busy).await });
    let mut by_name = client(ports.shared, "orders").await;
    while ports.orders.waited.load(Ordering::SeqCst) == 0 {
        tokio::task::yield_now().await;
    }

    drop(ports.keepers.1);
    assert_eq!(idle.read(&mut buffer).await.expect("an end"), 0);
    // The gate opens when a second request reaches it.
    assert_eq!(whose(&mut by_name).await, "");
    assert_eq!(waiting.await.expect("answered"), "");
    drop(ports.keepers.0);
    drop(by_name);
    ports.end.send(()).expect("it serves");
    ports.serving.await.expect("it ends when all connections have");
}
