use super::*;
use serde_json::json;
use std::path::PathBuf;

/// A field that holds bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let len = u8::try_from(bytes.len()).unwrap();
    assert!(len < 0x80, "a longer one has two bytes for its length");
    [&[(number << 3) | 2, len], bytes].concat()
}

/// A field that holds a number below 128.
fn number(field: u8, value: u8) -> Vec<u8> {
    vec![field << 3, value]
}

fn enveloped(version: &str, kind: &str, object: &[u8]) -> Vec<u8> {
    let names = [field(1, version.as_bytes()), field(2, kind.as_bytes())].concat();
    [MARK, &field(1, &names), &field(2, object)].concat()
}

#[test]
fn an_object_in_protobuf_becomes_the_json_that_clients_of_the_api_server_get() {
    let time = [number(1, 60), number(2, 0)].concat();
    let labels = [field(1, b"app"), field(2, b"web")].concat();
    let metadata = [
        field(1, b"web-0"),
        // Not set, and sent nevertheless.
        field(2, b""),
        field(8, &time),
        field(11, &labels),
    ]
    .concat();
    let volume = [field(1, b"tmp"), field(2, &field(2, b""))].concat();
    let spec = [field(1, &volume), field(3, b"Always")].concat();
    let pod = [field(1, &metadata), field(2, &spec), field(15, b"newer than the table")].concat();
    let pod = enveloped("v1", "Pod", &pod);

    let expected = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web-0", "creationTimestamp": "1970-01-01T00:01:00Z", "labels": {"app": "web"}},
        "spec": {"volumes": [{"name": "tmp", "emptyDir": {}}], "restartPolicy": "Always"},
    });
    assert_eq!(object(&pod).map(Value::Object), Some(expected.clone()));
    assert_eq!(text(&pod), expected.to_string());
}

#[test]
fn of_an_unknown_kind_the_metadata_is_read() {
    let thing = [field(1, &field(1, b"a")), field(2, b"what only its kind says")].concat();
    let thing = object(&enveloped("new.example/v7", "Thing", &thing)).unwrap();
    assert_eq!(thing["metadata"], json!({"name": "a"}));
    assert_eq!(thing.get("spec"), None);
}

#[test]
fn a_secret_is_known_by_its_value() {
    assert!(is_secret(&enveloped("v1", "Secret", b"")));
    assert!(!is_secret(&enveloped("v1", "ConfigMap", b"")));
}

#[test]
fn values_are_shown_as_text_if_they_are_text() {
    for (value, shown) in [
        (&b"plain"[..], "plain"),
        (b"{\"kind\": \"Foo\"}", "{\"kind\": \"Foo\"}"),
        (b"", ""),
        (b"\xff\x00", "\\xff00"),
        (b"a\0", "\\x6100"),
        // Not an envelope.
        (b"k8s\0\xff", "\\x6b387300ff"),
    ] {
        assert_eq!(text(value), shown);
    }
}

#[test]
fn the_last_writer_of_an_object_says_when_it_was_written() {
    let object = |fields| match json!({"metadata": {"managedFields": fields}}) {
        Value::Object(object) => object,
        other @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            panic!("{other}")
        }
    };
    let writers = json!([{"time": "1970-01-01T00:00:09Z"}, {"time": "1970-01-01T00:01:00Z"}, {}]);
    assert_eq!(written_at(&object(writers)), Some(60));
    assert_eq!(written_at(&object(json!([]))), None);
}

/// Kubernetes publishes an object of each kind with its API, in protobuf and as JSON. `cargo xtask sql` says where they are.
#[test]
#[ignore = "needs the Go module k8s.io/api: cargo xtask sql"]
fn the_objects_that_kubernetes_publishes_are_read_as_it_says() {
    let api = PathBuf::from(std::env::var_os("KUBERNETES_API").expect("KUBERNETES_API names the module"));
    let mut compared = 0;
    for entry in std::fs::read_dir(api.join("testdata/HEAD")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "pb") {
            continue;
        }
        let read = object(&std::fs::read(&path).unwrap());
        // Of kinds that clusters do not store, the table has only the metadata.
        let Some(read) = read.filter(|object| object.len() > 3) else {
            continue;
        };
        let expected: Value = serde_json::from_slice(&std::fs::read(path.with_extension("json")).unwrap()).unwrap();
        assert_eq!(Value::Object(read), expected, "{}", path.display());
        compared += 1;
    }
    assert!(compared >= 50, "{compared} objects");
}
