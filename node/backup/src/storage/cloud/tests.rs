mod faults;

use super::*;
use crate::manifest::{Content, FORMAT, MANIFEST, Manifest};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path as UrlPath, Query, State};
use axum::http::header::{ETAG, LAST_MODIFIED};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

const QUICK: RetryPolicy = RetryPolicy {
    pause_min: Duration::from_micros(100),
    pause_max: Duration::from_millis(1),
    ..RetryPolicy::DEFAULT
};

/// A bucket of the name `backups`, with as much of S3 and GCS as a [`Storage`] uses. It has Object Lock, and no bulk delete.
struct Bucket {
    objects: Mutex<BTreeMap<String, Bytes>>,
    /// Whether it refuses the next request, as S3 does now and then.
    busy: AtomicBool,
}

async fn answer(
    State(bucket): State<Arc<Bucket>>,
    Query(query): Query<BTreeMap<String, String>>,
    method: Method,
    UrlPath(path): UrlPath<String>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if bucket.busy.swap(false, Ordering::Relaxed) {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    if let Some(moved) = uri.to_string().strip_prefix("/moved") {
        return Redirect::temporary(moved).into_response();
    }
    let mut objects = bucket.objects.lock();
    if query.contains_key("list-type") {
        return list(&objects, &query).into_response();
    }
    let key = path.strip_prefix("backups/").unwrap().to_owned();
    if key.contains("forbidden") {
        return StatusCode::FORBIDDEN.into_response();
    }
    let version = [(ETAG, "\"1\""), (LAST_MODIFIED, "Thu, 01 Jan 2026 00:00:00 GMT")];
    match method.as_str() {
        "PUT" if headers.contains_key("x-amz-date") && !headers.contains_key("x-amz-checksum-sha256") => {
            StatusCode::BAD_REQUEST.into_response()
        }
        "PUT" => {
            objects.insert(key, body);
            version.into_response()
        }
        "DELETE" => {
            objects.remove(&key);
            StatusCode::NO_CONTENT.into_response()
        }
        _ => match objects.get(&key) {
            Some(object) => (version, object.clone()).into_response(),
            None => StatusCode::NOT_FOUND.into_response(),
        },
    }
}

fn list(objects: &BTreeMap<String, Bytes>, query: &BTreeMap<String, String>) -> String {
    let prefix = query.get("prefix").map_or("", String::as_str);
    let (mut folders, mut found) = (BTreeSet::new(), String::new());
    for (key, object) in objects {
        let Some(rest) = key.strip_prefix(prefix) else {
            continue;
        };
        match rest.split_once('/') {
            Some((folder, _)) if query.contains_key("delimiter") => {
                folders.insert(format!("{prefix}{folder}/"));
            }
            _ => found.push_str(&format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>",
                object.len()
            )),
        }
    }
    for folder in folders {
        found.push_str(&format!("<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>"));
    }
    format!("<ListBucketResult><IsTruncated>false</IsTruncated>{found}</ListBucketResult>")
}

/// Also returns its URL.
async fn serve() -> (Arc<Bucket>, String) {
    let bucket = Arc::new(Bucket {
        objects: Mutex::default(),
        busy: AtomicBool::new(true),
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = Router::new()
        .route("/{*path}", axum::routing::any(answer))
        .layer(DefaultBodyLimit::disable());
    let server = axum::serve(listener, server.with_state(Arc::clone(&bucket)));
    tokio::spawn(async move { server.await });
    (bucket, format!("http://{address}"))
}

fn open_at(url: &str, endpoint: &str, more: &[(&str, &str)]) -> Result<Storage, BackupError> {
    Storage::open_with(url, &variables(endpoint, more), QUICK)
}

/// Every cloud has credentials and the endpoint, so that no client looks for others.
fn variables(endpoint: &str, more: &[(&str, &str)]) -> Variables {
    let account = r#"{"private_key": "", "private_key_id": "", "client_email": "",
        "disable_oauth": true}"#;
    let all = [
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "dummy"),
        ("GOOGLE_BASE_URL", endpoint),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", account),
        ("AZURE_STORAGE_ENDPOINT", endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "ZHVtbXk="),
    ];
    let all = all
        .iter()
        .chain(more)
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let mut all: BTreeMap<_, _> = all.collect();
    // A proxy that is never used shuts out that of the machine.
    for cloud in ["AWS", "GOOGLE", "AZURE"] {
        all.entry(format!("{cloud}_PROXY_URL")).or_insert(endpoint.to_owned());
        all.entry(format!("{cloud}_PROXY_EXCLUDES"))
            .or_insert("127.0.0.1".to_owned());
    }
    Variables(all)
}

#[tokio::test]
async fn a_bucket_keeps_backups_also_behind_a_redirect() {
    let (bucket, endpoint) = serve().await;
    for (url, path) in [
        ("s3://backups/here", ""),
        ("s3://backups/here", "/moved"),
        ("gs://backups/here", ""),
    ] {
        keeps_backups(&bucket, &open_at(url, &format!("{endpoint}{path}"), &[]).unwrap()).await;
    }
}

async fn keeps_backups(bucket: &Bucket, storage: &Storage) {
    let manifest = Manifest {
        format: FORMAT,
        keyspace: "orders".to_owned(),
        cluster: "a1".to_owned(),
        keyspace_id: None,
        content: Content::Full { revision: 7 },
        marks: Vec::new(),
        encryption: None,
        objects: Vec::new(),
        users: None,
        needs_login: false,
    };
    let folder = manifest.folder();
    let (rows, json) = (format!("{folder}/00000000.rows"), format!("{folder}/{MANIFEST}"));
    let object = Bytes::from(vec![7; crate::OBJECT_BYTES]);
    storage.write(&rows, object.clone()).await.unwrap();
    let listing = storage.list("orders").await.unwrap();
    assert_eq!((listing.manifests, listing.unfinished), (vec![], vec![folder.clone()]));
    storage.write(&json, manifest.encode().into()).await.unwrap();
    assert!(bucket.objects.lock().contains_key(&format!("here/{rows}")));
    // Without the megabytes in the message.
    assert!(storage.read(&rows).await.unwrap() == object);
    assert_eq!(storage.manifests("orders").await, Ok(vec![manifest]));

    storage.delete(&folder).await.unwrap();
    assert!(bucket.objects.lock().is_empty());

    let forbidden = storage.read("forbidden").await.unwrap_err().to_string();
    assert!(
        forbidden.ends_with("check the credentials, and what they may do there"),
        "{forbidden}"
    );
}

#[tokio::test]
async fn requests_go_through_the_proxy() {
    for (scheme, cloud) in [("s3", "AWS"), ("gs", "GOOGLE"), ("az", "AZURE")] {
        let ((bucket, endpoint), (proxy, proxy_url)) = (serve().await, serve().await);
        let (url, excludes) = (format!("{cloud}_PROXY_URL"), format!("{cloud}_PROXY_EXCLUDES"));
        let storage = open_at(
            &format!("{scheme}://backups"),
            &endpoint,
            &[(&url, &proxy_url), (&excludes, "")],
        );
        storage.unwrap().write("a", "1".into()).await.unwrap();
        let counts = [bucket, proxy].map(|server| server.objects.lock().len());
        assert_eq!(counts, [0, 1], "{scheme}");
    }
}

#[tokio::test]
async fn checksums_can_be_switched_off() {
    let storage = open_at("s3://backups", &serve().await.1, &[(CHECKSUMS, "WHEN_REQUIRED")]);
    let error = storage.unwrap().write("a", "1".into()).await.unwrap_err();
    assert!(error.to_string().contains("400 Bad Request"), "{error}");
}

#[tokio::test]
async fn a_folder_has_its_own_name_unless_backups_have_the_encoded_one() {
    let url = "s3://backups/größe~1";
    for (existing, written) in [
        ("other/a/1", "größe~1/a/2"),
        ("gr%C3%B6%C3%9Fe%7E1/a/1", "gr%C3%B6%C3%9Fe%7E1/a/2"),
    ] {
        let (bucket, endpoint) = serve().await;
        bucket.objects.lock().insert(existing.to_owned(), Bytes::new());
        let storage = open_at(url, &endpoint, &[]).unwrap().or_encoded_root(url).await;
        storage.unwrap().write("a/2", "1".into()).await.unwrap();
        assert!(bucket.objects.lock().contains_key(written), "{written}");
    }
}

#[tokio::test]
async fn bad_settings_are_refused_by_name() {
    let (_, endpoint) = serve().await;
    for (url, name, value) in [
        ("s3://b", "AWS_ACCESS_KEY_ID", "hidden\n"),
        ("s3://b", "AWS_SESSION_TOKEN", "hidden\r"),
        ("s3://b", "AWS_ENDPOINT_URL", "127.0.0.1:9000"),
        ("s3://b", "AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("s3://b", "AWS_ENDPOINT_URL_S3", "http://127.0.0.1/a b"),
        ("s3://b", "AWS_ALLOW_HTTP", "false"),
        ("s3://b", "AWS_CA_BUNDLE", "/dev/null"),
        ("gs://b", "GOOGLE_BASE_URL", "localhost:9000"),
        ("gs://b", "GOOGLE_BEARER_TOKEN", "hidden\n"),
        ("az://b", "AZURE_STORAGE_ENDPOINT", "localhost:9000"),
        ("az://b", "AZURE_STORAGE_TOKEN", "hidden\n"),
        ("az://b", "AZURE_STORAGE_ACCOUNT_NAME", "a b"),
        ("az://b", "AZURE_STORAGE_ACCOUNT_NAME", ""),
    ] {
        let error = open_at(url, &endpoint, &[(name, value)]).unwrap_err().to_string();
        assert!(error.contains(name) && !error.contains("hidden"), "{error}");
    }
    for url in ["s3:///here", "s3://a b", "gs://a?b", "az://.."] {
        let error = open_at(url, &endpoint, &[]).unwrap_err().to_string();
        assert!(error.contains("://BUCKET/FOLDER"), "{error}");
    }
}

#[test]
fn googles_workload_identity_federation_is_refused_by_name() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"type": "external_account", "audience": "dummy"}"#).unwrap();
    let variables = [
        ("GOOGLE_APPLICATION_CREDENTIALS", file.path().to_str().unwrap()),
        ("GOOGLE_BASE_URL", "http://127.0.0.1:1"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let refused = gcs("backups", &Variables(variables.into()), QUICK).unwrap_err();
    assert!(refused.contains("workload identity federation"), "{refused}");
}
