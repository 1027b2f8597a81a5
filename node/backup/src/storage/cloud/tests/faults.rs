//! Outages, refusals, certificates and host names, with a server that follows a script.

use super::*;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

/// More than the ten retries of `object_store`.
const OUTAGE_REQUESTS: usize = 30;
const NO_BUCKET: &str = "<Error><Code>NoSuchBucket</Code></Error>";
const ANY_PORT: &str = "127.0.0.1:0";

#[derive(Clone, Copy)]
enum Step {
    Respond(u16, &'static str),
    Close,
    /// Ends in the middle of the body.
    BreakOff,
    /// Never responds.
    Hang,
}

const OK: Step = Step::Respond(200, "");

/// The first line of each request. It is empty if the handshake has failed.
type Requests = Arc<Mutex<Vec<String>>>;

/// Takes one connection for each step, and then closes its port. Returns its address.
fn scripted(address: &str, steps: Vec<Step>, tls: Option<ServerConfig>) -> (String, Requests) {
    let listener = TcpListener::bind(address).unwrap();
    let (address, requests) = (listener.local_addr().unwrap().to_string(), Requests::default());
    let (seen, tls) = (Arc::clone(&requests), tls.map(Arc::new));
    std::thread::spawn(move || {
        for step in steps {
            let (socket, _) = listener.accept().unwrap();
            seen.lock().push(String::new());
            // A client may go away.
            drop(match &tls {
                Some(tls) => {
                    let connection = ServerConnection::new(Arc::clone(tls)).unwrap();
                    take(step, StreamOwned::new(connection, socket), &seen)
                }
                None => take(step, socket, &seen),
            });
        }
    });
    (address, requests)
}

/// The requests of these tests have no body.
fn take(step: Step, mut stream: impl Read + Write, seen: &Requests) -> std::io::Result<()> {
    let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    *seen.lock().last_mut().unwrap() = head.first().cloned().unwrap_or_default();
    let (status, length, body) = match step {
        Step::Respond(status, body) => (status, body.len(), body),
        Step::BreakOff => (200, 2, "a"),
        Step::Close => return Ok(()),
        Step::Hang => return stream.read_to_end(&mut Vec::new()).map(drop),
    };
    let headers = "connection: close\r\netag: \"1\"\r\nlocation: /elsewhere";
    let response = format!("HTTP/1.1 {status} \r\n{headers}\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes())?;
    stream.flush()
}

fn open_scripted(url: &str, steps: Vec<Step>, more: &[(&str, &str)]) -> (Storage, Requests) {
    let (address, requests) = scripted(ANY_PORT, steps, None);
    (open_at(url, &format!("http://{address}"), more).unwrap(), requests)
}

async fn put(storage: &Storage) -> Result<(), String> {
    let written = storage.write("a", Bytes::new()).await;
    written.map_err(|error| error.to_string())
}

#[tokio::test]
async fn an_outage_is_outlasted_however_many_attempts_it_takes() {
    let busy = |status| Step::Respond(status, "");
    for url in ["s3://backups", "gs://backups", "az://backups"] {
        for fault in [busy(503), busy(500), busy(429), Step::Close, Step::BreakOff] {
            let steps = [vec![fault; OUTAGE_REQUESTS], vec![OK]].concat();
            let (storage, requests) = open_scripted(url, steps, &[]);
            assert_eq!(put(&storage).await, Ok(()), "{url}");
            assert_eq!(requests.lock().len(), OUTAGE_REQUESTS + 1, "{url}");
        }
    }
}

#[tokio::test]
async fn a_deletion_is_repeated_after_a_timeout() {
    let steps = [vec![Step::Hang], vec![OK; OUTAGE_REQUESTS]].concat();
    let (storage, _) = open_scripted("s3://backups", steps, &[("AWS_TIMEOUT", "200ms")]);
    assert_eq!(storage.remove("a").await, Ok(()));
}

#[tokio::test]
async fn only_a_server_that_has_responded_is_waited_for() {
    let policy = RetryPolicy {
        time: Duration::from_secs(1),
        first_contact_time: Duration::ZERO,
        ..QUICK
    };
    // Keeps the port from others once the server has closed it.
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.set_reuseaddr(true).unwrap();
    reserved.bind(ANY_PORT.parse().unwrap()).unwrap();
    let (address, _) = scripted(&reserved.local_addr().unwrap().to_string(), vec![OK], None);
    let open = || Storage::open_with("s3://backups", &variables(&format!("http://{address}"), &[]), policy).unwrap();
    let storage = open();
    put(&storage).await.unwrap();
    let started = tokio::time::Instant::now();
    let error = put(&storage).await.unwrap_err();
    assert!(error.contains("refused") && started.elapsed() >= policy.time, "{error}");
    let error = put(&open()).await.unwrap_err();
    assert!(error.contains("refused") && !error.contains(" retries"), "{error}");
}

#[tokio::test]
async fn a_refusal_ends_each_kind_of_request_at_once() {
    for (status, body, advice) in [
        (403, "", "check the credentials"),
        (401, "", "check the credentials"),
        (404, NO_BUCKET, "check that the bucket"),
    ] {
        let (storage, requests) = open_scripted("s3://backups", vec![Step::Respond(status, body); 8], &[]);
        let errors = [
            storage.write("a", Bytes::new()).await.unwrap_err(),
            storage.find("a").await.unwrap_err(),
            storage.keyspaces().await.unwrap_err(),
            storage.remove("a").await.unwrap_err(),
        ];
        assert_eq!(requests.lock().len(), errors.len());
        for error in errors {
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}

#[tokio::test]
async fn a_put_that_is_redirected_to_a_get_has_failed() {
    let (storage, requests) = open_scripted("s3://backups", vec![Step::Respond(303, ""), OK], &[]);
    assert!(put(&storage).await.unwrap_err().contains("303 See Other"));
    assert_eq!(requests.lock().len(), 1);
}

#[tokio::test]
async fn a_self_signed_ca_is_accepted_as_the_servers_certificate_only_if_it_is_named() {
    // As `openssl req -x509` makes it.
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, certificate.pem()).unwrap();
    let client = althing_tls::client_config(Vec::new(), None, None).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::clone(client.crypto_provider()));
    let tls = tls
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        );
    let (address, requests) = scripted(ANY_PORT, vec![OK; 4], Some(tls.unwrap()));
    let open =
        |name: &str, value: &str| open_at("s3://backups", &format!("https://{address}"), &[(name, value)]).unwrap();

    let error = put(&open(CA_BUNDLE, "")).await.unwrap_err();
    assert!(error.contains("UnknownIssuer") && error.contains(CA_BUNDLE), "{error}");
    assert_eq!(requests.lock().len(), 1);
    assert_eq!(put(&open(CA_BUNDLE, file.path().to_str().unwrap())).await, Ok(()));
    assert_eq!(put(&open("AWS_ALLOW_INVALID_CERTIFICATES", "true")).await, Ok(()));
}

#[tokio::test]
async fn the_virtual_hosted_style_names_the_bucket_or_is_refused() {
    for (bucket, endpoint, style, called) in [
        ("vault", "http://s3.invalid:9", "true", Some("vault.s3.invalid:9")),
        ("vault", "http://vaults.invalid/", "1", Some("vault.vaults.invalid")),
        ("vault", "http://s3.invalid", "false", Some("s3.invalid/vault")),
        ("vault", "http://127.0.0.1:9", "true", Some("127.0.0.1:9/vault")),
        ("vault", "http://vault.s3.invalid", "true", None),
        ("vault", "http://s3.invalid/vault", "true", None),
        ("Vault", "http://s3.invalid", "true", None),
        ("vault", "http://s3.invalid", "perhaps", None),
    ] {
        // As a proxy, the server gets the whole URL, and no name is looked up.
        let (address, requests) = scripted(ANY_PORT, vec![OK], None);
        let proxy = format!("http://{address}");
        let more = [
            (VIRTUAL_HOSTED, style),
            ("AWS_PROXY_URL", &proxy),
            ("AWS_PROXY_EXCLUDES", ""),
        ];
        let opened = open_at(&format!("s3://{bucket}/prod"), endpoint, &more);
        match called {
            Some(called) => {
                put(&opened.unwrap()).await.unwrap();
                assert_eq!(*requests.lock(), [format!("PUT http://{called}/prod/a HTTP/1.1")]);
            }
            None => assert!(opened.unwrap_err().to_string().contains(VIRTUAL_HOSTED), "{endpoint}"),
        }
    }
}
