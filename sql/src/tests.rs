//! Statements over a store that runs in the test: etcd's API with a few changes in memory.

mod backups;

use crate::args::{Cli, Output};
use crate::error::Error;
use crate::{ask, server};
use althing_proto::etcdserverpb::kv_server::{Kv, KvServer};
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::watch_server::{Watch, WatchServer};
use althing_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader, TxnRequest, TxnResponse, WatchRequest,
    WatchResponse,
};
use althing_proto::metadata::{HISTORY, RETAINED};
use althing_proto::mvccpb::event::EventType;
use althing_proto::mvccpb::{Event, KeyValue};
use clap::Parser;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

const POD: &str = r#"{
    "metadata": {"name": "web", "managedFields": [{"time": "1970-01-01T00:01:00Z"}]},
    "spec": {"nodeName": "node-1"}
}"#;

/// What happened, from revision 2 on: a key, and its value unless it was deleted.
const CHANGES: [(&str, Option<&str>); 8] = [
    ("a", Some("1")),
    ("b", Some("2")),
    ("a", Some("3")),
    ("b", None),
    ("/registry/pods/default/web", Some(POD)),
    ("/registry/secrets/default/token", Some("hush")),
    ("/registry/deployments/shop/web", Some("{}")),
    ("/registry/events/shop/web.1", Some(r#"{"type": "Warning"}"#)),
];
/// Revisions before this one are compacted for clients, but the store still has them.
const COMPACTED: i64 = 7;
/// Revisions before this one are gone.
const OLDEST: i64 = 3;

/// The store. It notes which keys were asked for.
#[derive(Clone, Default)]
struct Fake {
    asked: Arc<Mutex<Vec<RangeRequest>>>,
}

fn events() -> Vec<Event> {
    let (mut events, mut versions) = (Vec::new(), BTreeMap::new());
    for (revision, (key, value)) in (2..).zip(CHANGES) {
        let version = versions.entry(key).or_insert(0);
        let (kind, next) = match value {
            Some(_) => (EventType::Put, *version + 1),
            None => (EventType::Delete, 0),
        };
        *version = next;
        events.push(Event {
            r#type: kind as i32,
            kv: Some(KeyValue {
                key: key.into(),
                value: value.unwrap_or_default().into(),
                mod_revision: revision,
                version: *version,
                ..KeyValue::default()
            }),
            prev_kv: None,
        });
    }
    events
}

fn header() -> Option<ResponseHeader> {
    Some(ResponseHeader {
        revision: 1 + i64::try_from(CHANGES.len()).unwrap(),
        ..ResponseHeader::default()
    })
}

/// Whether a key is in the range of a request.
fn is_meant(key: &[u8], first: &[u8], end: &[u8]) -> bool {
    match end {
        b"" => key == first,
        b"\0" => key >= first,
        _ => (first..end).contains(&key),
    }
}

/// The first revision that a request gets.
fn reach<T>(request: &Request<T>) -> i64 {
    let asks_for_past = request.metadata().get(HISTORY).is_some_and(|value| value == RETAINED);
    if asks_for_past { OLDEST } else { COMPACTED }
}

#[tonic::async_trait]
impl Kv for Fake {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let reach = reach(&request);
        let request = request.into_inner();
        self.asked.lock().unwrap().push(request.clone());
        if request.key.starts_with(b"/broken") {
            return Err(Status::invalid_argument("broken folder"));
        }
        if request.key.starts_with(b"/silent") {
            std::future::pending::<()>().await;
        }
        if (1..reach).contains(&request.revision) {
            return Err(Status::out_of_range(
                "etcdserver: mvcc: required revision has been compacted",
            ));
        }
        let mut kvs = BTreeMap::new();
        for event in events() {
            let kv = event.kv.unwrap();
            if request.revision > 0 && kv.mod_revision > request.revision {
                break;
            }
            if event.r#type == EventType::Delete as i32 {
                kvs.remove(&kv.key);
            } else if is_meant(&kv.key, &request.key, &request.range_end) {
                kvs.insert(kv.key.clone(), kv);
            }
        }
        let count = kvs.len();
        let mut kvs: Vec<KeyValue> = kvs.into_values().collect();
        // Pages of one key, so that reads have several.
        kvs.truncate(1);
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(Response::new(RangeResponse {
            header: header(),
            more: count > kvs.len(),
            kvs,
            count: i64::try_from(count).unwrap(),
        }))
    }

    type RangeStreamStream = BoxStream<'static, Result<RangeStreamResponse, Status>>;

    async fn range_stream(&self, _: Request<RangeRequest>) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn put(&self, _: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn delete_range(&self, _: Request<DeleteRangeRequest>) -> Result<Response<DeleteRangeResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn txn(&self, _: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn compact(&self, _: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        Err(Status::unimplemented("not here"))
    }
}

#[tonic::async_trait]
impl Watch for Fake {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        let reach = reach(&request);
        let first = request
            .into_inner()
            .message()
            .await?
            .and_then(|request| request.request_union);
        let Some(RequestUnion::CreateRequest(create)) = first else {
            return Err(Status::invalid_argument("no watch"));
        };
        let bare = WatchResponse {
            header: header(),
            ..WatchResponse::default()
        };
        let created = WatchResponse {
            created: true,
            ..bare.clone()
        };
        let answers = if create.start_revision < reach {
            // As if each revision had a shard that has no more than the later ones.
            let canceled = WatchResponse {
                canceled: true,
                compact_revision: create.start_revision + 1,
                ..bare
            };
            vec![created, canceled]
        } else {
            let mut events = events();
            events.retain(|event| {
                let kv = event.kv.as_ref().unwrap();
                kv.mod_revision >= create.start_revision && is_meant(&kv.key, &create.key, &create.range_end)
            });
            let changes = WatchResponse { events, ..bare.clone() };
            vec![created, changes, bare]
        };
        let answers = stream::iter(answers.into_iter().map(Ok)).chain(stream::pending());
        Ok(Response::new(answers.boxed()))
    }
}

/// Starts the store, and returns the command line that reaches it.
async fn start() -> (Fake, Cli) {
    start_with(&[]).await
}

async fn start_with(flags: &[&str]) -> (Fake, Cli) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let fake = Fake::default();
    let server = Server::builder()
        .add_service(KvServer::new(fake.clone()))
        .add_service(WatchServer::new(fake.clone()));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    let words = ["sql", "?", "--endpoint", address.as_str()];
    (fake, Cli::parse_from([&words[..], flags].concat()))
}

/// Starts an admin port that has noted two revisions, and returns its address.
async fn start_admin() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let len = socket.read(&mut request).await.unwrap();
            let answer = if request[..len].starts_with(b"GET /v1/keyspaces/default/revision HTTP/1.1\r\n") {
                r#"{"marks":[{"time":100,"revision":3},{"time":200,"revision":5}]}"#
            } else {
                "{}"
            };
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", answer.len());
            socket.write_all((head + answer).as_bytes()).await.unwrap();
        }
    });
    address
}

/// The rows of an answer, each as JSON, or the error.
async fn rows(cli: &Cli, question: &str) -> Result<String, String> {
    let rows = async {
        let (rows, _) = ask::rows(cli, question).await?;
        Ok(rows.try_collect::<Vec<_>>().await?)
    };
    let rows = rows.await.map_err(|error: Error| error.to_string())?;
    let lines = rows.iter().map(|batch| ask::lines(batch, Output::Json, true).unwrap());
    Ok(String::from_utf8(lines.collect::<Vec<_>>().concat()).unwrap())
}

async fn check(cli: &Cli, question: &str, expected: &[&str]) {
    let expected: String = expected.iter().flat_map(|line| [*line, "\n"]).collect();
    assert_eq!(rows(cli, question).await, Ok(expected), "{question}");
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_are_answered_from_the_store_as_it_is_and_as_it_was() {
    let (_, cli) = start().await;
    for (question, expected) in [
        (
            "SELECT key, value, version FROM keys WHERE key IN ('a', 'b')",
            &[r#"{"key":"a","value":"3","version":2}"#][..],
        ),
        (
            "SELECT key, value FROM keys AS OF 3 WHERE key IN ('a', 'b') ORDER BY key",
            &[r#"{"key":"a","value":"1"}"#, r#"{"key":"b","value":"2"}"#],
        ),
        ("SELECT count(*) AS keys FROM keys", &[r#"{"keys":5}"#]),
        (
            "SELECT revision, operation, value FROM history WHERE key = 'b' ORDER BY revision",
            &[
                r#"{"revision":3,"operation":"put","value":"2"}"#,
                r#"{"revision":5,"operation":"delete"}"#,
            ],
        ),
        ("SELECT min(revision) AS oldest FROM history", &[r#"{"oldest":3}"#]),
        (
            "SELECT key FROM changes(4, 5) ORDER BY key",
            &[r#"{"key":"a"}"#, r#"{"key":"b"}"#],
        ),
        (
            "SELECT time FROM history WHERE revision = 6",
            &[r#"{"time":"1970-01-01T00:01:00Z"}"#],
        ),
        (
            "SELECT namespace, name, spec->>'nodeName' AS node FROM pods WHERE name = 'web'",
            &[r#"{"namespace":"default","name":"web","node":"node-1"}"#],
        ),
        ("SELECT name FROM objects_at('pods', 5)", &[]),
        ("SELECT name FROM nodes", &[]),
        ("SELECT key FROM keys WHERE key = ''", &[]),
        (
            "SELECT object->'spec' AS spec FROM pods",
            &[r#"{"spec":"{\"nodeName\":\"node-1\"}"}"#],
        ),
        (
            "SELECT key, change, old_value, new_value FROM diff(3, 5)",
            &[
                r#"{"key":"a","change":"updated","old_value":"1","new_value":"3"}"#,
                r#"{"key":"b","change":"deleted","old_value":"2"}"#,
            ],
        ),
        (
            "SELECT resource, name, change FROM diff(3, 9) WHERE namespace = 'shop' ORDER BY name",
            &[
                r#"{"resource":"deployments","name":"web","change":"created"}"#,
                r#"{"resource":"events","name":"web.1","change":"created"}"#,
            ],
        ),
        // Its value is hidden.
        ("SELECT name, object FROM secrets", &[r#"{"name":"token"}"#]),
        ("SELECT value FROM keys WHERE key LIKE '/registry/secrets/%'", &["{}"]),
    ] {
        check(&cli, question, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_question_may_name_times_and_deletions_have_one() {
    let (_, mut cli) = start().await;
    // The first admin port takes connections, and never answers.
    let hangs = TcpListener::bind("127.0.0.1:0").await.unwrap();
    cli.members.admin = vec![hangs.local_addr().unwrap().to_string(), start_admin().await];
    for (question, expected) in [
        (
            "SELECT key, value FROM keys_at('1970-01-01T00:02:00Z') ORDER BY key",
            &[r#"{"key":"a","value":"1"}"#, r#"{"key":"b","value":"2"}"#][..],
        ),
        (
            "SELECT revision FROM changes('1970-01-01T00:02:00Z', '1970-01-01T00:03:00Z') ORDER BY revision",
            &[r#"{"revision":4}"#, r#"{"revision":5}"#],
        ),
        (
            "SELECT count(*) AS changes FROM changes(now() - interval '1 hour', now())",
            &[r#"{"changes":4}"#],
        ),
        (
            "SELECT time FROM history WHERE operation = 'delete'",
            &[r#"{"time":"1970-01-01T00:03:20Z"}"#],
        ),
    ] {
        check(&cli, question, expected).await;
    }
    let error = rows(&cli, "SELECT * FROM keys_at('1970-01-01T00:01:00Z')").await;
    let error = error.unwrap_err();
    assert!(error.contains("begins at 1970-01-01 00:01:40 UTC"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_fails_leaves_the_earlier_file_as_it_was() {
    let (_, cli) = start().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.csv");
    let export = |from| {
        format!(
            "COPY (SELECT value FROM {from} WHERE key = 'a') TO '{}'",
            file.display()
        )
    };
    check(&cli, &export("keys"), &[r#"{"count":1}"#]).await;
    assert!(rows(&cli, &export("keys_at(2)")).await.is_err());
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "value\n3\n");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    let formulas = "SELECT * FROM (VALUES ('a', -1), ('=b', -2)) AS t(v, n) ORDER BY n";
    rows(&cli, &format!("COPY ({formulas}) TO '{}'", file.display()))
        .await
        .unwrap();
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "v,n\n'=b,-2\na,-1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_question_or_has_no_answer_is_refused_with_the_next_step() {
    let (_, cli) = start().await;
    for (statement, expected) in [
        ("DELETE FROM keys", "can only be read"),
        ("CREATE TABLE t AS SELECT * FROM keys", "can only be read"),
        (
            "CREATE EXTERNAL TABLE f STORED AS CSV LOCATION '/etc/passwd'",
            "can only be read",
        ),
        ("SET datafusion.runtime.memory_limit = '9G'", "can only be read"),
        ("SELECT * FROM nothing", "not found"),
        ("SELECT * FROM keys_at(2)", "compacted"),
        ("SELECT * FROM keys_at('yesterday')", "keys AS OF 123"),
        ("SELECT * FROM keys_at('2026-01-31T12:00:00Z')", "--admin"),
        ("SELECT * FROM objects_at('nothing', 5)", "no resource"),
        ("SELECT * FROM changes(2, 5)", "before revision 3 is deleted"),
    ] {
        let error = rows(&cli, statement).await.unwrap_err();
        assert!(error.contains(expected), "{statement}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_a_column_and_a_limit_reach_the_store_and_all_tables_are_read_at_one_revision() {
    let (fake, cli) = start().await;
    let question = "SELECT one.key FROM keys one JOIN keys other ON one.key = other.key WHERE one.key LIKE 'a%'";
    rows(&cli, question).await.unwrap();
    rows(&cli, "SELECT value FROM keys WHERE key >= 'a' LIMIT 1")
        .await
        .unwrap();
    let asked = fake.asked.lock().unwrap();
    // The others ask for the present revision.
    let reads: Vec<_> = asked.iter().filter(|request| request.revision != 0).collect();
    assert!(reads.iter().all(|request| request.serializable));
    let newest = header().unwrap().revision;
    assert!(reads.iter().all(|request| request.revision == newest), "{reads:?}");
    let (last, joined) = reads.split_last().unwrap();
    assert!(joined.iter().all(|request| request.keys_only), "{joined:?}");
    assert!(
        joined
            .iter()
            .any(|request| request.key == "a" && request.range_end == "b"),
        "{joined:?}"
    );
    assert_eq!((&last.key[..], last.limit, last.keys_only), (&b"a"[..], 1, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_doubles_with_each_query_is_refused_before_it_is_planned() {
    let (_, cli) = start().await;
    let doubled = |times: usize| {
        let query = |last: usize| {
            format!(
                "a{} AS (SELECT n FROM a{last} UNION ALL SELECT n FROM a{last})",
                last + 1
            )
        };
        let queries: Vec<String> = (0..times).map(query).collect();
        format!(
            "WITH a0 AS (SELECT 1 AS n), {} SELECT count(*) AS c FROM a{times}",
            queries.join(", ")
        )
    };
    check(&cli, &doubled(2), &[r#"{"c":4}"#]).await;
    let error = rows(&cli, &doubled(40)).await.unwrap_err();
    assert!(error.contains("too long"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_tables_fails_if_the_store_fails_or_is_silent() {
    for (flags, expected) in [
        (["--registry", "/broken/", "--time-limit", "60"], "broken folder"),
        (["--registry", "/silent/", "--time-limit", "1"], "no answer within 1s"),
    ] {
        let (_, cli) = start_with(&flags).await;
        let error = rows(&cli, "SHOW TABLES").await.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// A client of Postgres' protocol: sends a message, and returns the rows and the errors that come until the server is ready.
async fn send(socket: &mut TcpStream, kind: &[u8], body: &[u8]) -> Vec<String> {
    let len = i32::try_from(4 + body.len()).unwrap().to_be_bytes();
    socket.write_all(&[kind, &len[..], body].concat()).await.unwrap();
    let mut told = Vec::new();
    loop {
        let kind = socket.read_u8().await.unwrap();
        let mut body = vec![0; usize::try_from(socket.read_i32().await.unwrap()).unwrap() - 4];
        socket.read_exact(&mut body).await.unwrap();
        match kind {
            b'D' | b'E' => told.push(String::from_utf8_lossy(&body).replace(char::is_control, " ")),
            b'Z' => return told,
            _ => {}
        }
    }
}

/// Serves the port, and logs in.
async fn connect(cli: Cli) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address: SocketAddr = listener.local_addr().unwrap();
    tokio::spawn(async move { server::accept(&cli, listener, address).await });
    let mut socket = TcpStream::connect(address).await.unwrap();
    // Version 3.0 of the protocol, then the user.
    assert!(send(&mut socket, b"", b"\0\x03\0\0user\0ann\0\0").await.is_empty());
    socket
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_hidden_again_after_each_statement_by_which_a_pool_cleans_up() {
    let mut socket = connect(start_with(&["--show-secrets"]).await.1).await;
    for clean_up in ["ROLLBACK", "RESET ALL", "RESET show_secrets", "DISCARD ALL"] {
        let secret = "SELECT value FROM keys WHERE key LIKE '/registry/secrets/%'";
        let statements = format!("BEGIN; SET show_secrets = on; {secret}; {clean_up}; {secret}; COMMIT\0");
        let told = send(&mut socket, b"Q", statements.as_bytes()).await;
        let shown: Vec<bool> = told.iter().map(|row| row.contains("hush")).collect();
        assert_eq!(shown, [true, false], "{clean_up}: {told:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_postgres_ask_and_change_nothing() {
    let mut socket = connect(start().await.1).await;
    for (statement, expected) in [
        ("SELECT value FROM keys WHERE key = 'a'", "3"),
        ("SELECT relname FROM pg_catalog.pg_class WHERE relname = 'pods'", "pods"),
        ("SET datafusion.runtime.memory_limit = '9G'", "can only be read"),
        (
            "CREATE EXTERNAL TABLE f STORED AS PARQUET LOCATION '/etc/passwd'",
            "can only be read",
        ),
        ("CREATE TABLE t AS SELECT 1", "can only be read"),
        // The parser for the catalog would answer NULL.
        (
            "SELECT (SELECT max(value) FROM history WHERE history.key = keys.key) FROM keys WHERE key = 'a'",
            "3",
        ),
        ("SET show_secrets = on", "stay hidden"),
        ("SET LOCAL show_secrets = on", "without LOCAL"),
        ("SET show_secrets = yes", "stay hidden"),
        ("SET show_secrets = perhaps", "on or off"),
        ("SELECT spec#>>'{nodeName}' FROM pods", "node-1"),
        ("SELECT 1 INTO t", "can only be read"),
        ("SELECT * FROM t", "not found"),
    ] {
        let told = send(&mut socket, b"Q", &[statement.as_bytes(), b"\0"].concat()).await;
        assert_eq!(told.len(), 1, "{statement}: {told:?}");
        assert!(told[0].contains(expected), "{statement}: {told:?}");
    }
}
