//! Renders keys, and changes of keys. Pure.

use althing_proto::mvccpb::event::EventType;
use althing_proto::mvccpb::{Event, KeyValue};
use serde_json::{Map, Value, json};

use super::objects::rendered;
use super::paint::{Paint, Tone, cell, plain};
use crate::args::{KeyOutput, Output};

/// Bytes for a person: one line, whatever they are.
fn line(bytes: &[u8]) -> String {
    let mut line = String::new();
    for letter in String::from_utf8_lossy(bytes).chars() {
        if letter.is_control() {
            line.extend(letter.escape_default());
        } else {
            line.push(letter);
        }
    }
    line
}

/// Sets a field to a text. Bytes that are no text get another name, and are hexadecimal.
fn set(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), text.into()),
        Err(_) => {
            let digits = data_encoding::HEXLOWER.encode(bytes);
            object.insert(format!("{name}Hex"), digits.into())
        }
    };
}

fn object(kv: &KeyValue) -> Map<String, Value> {
    let mut object = Map::new();
    set(&mut object, "key", &kv.key);
    set(&mut object, "value", &kv.value);
    for (name, number) in [
        ("createRevision", kv.create_revision),
        ("modRevision", kv.mod_revision),
        ("version", kv.version),
    ] {
        object.insert(name.to_owned(), number.into());
    }
    if kv.lease != 0 {
        // As etcdctl takes it.
        object.insert("lease".to_owned(), format!("{:016x}", kv.lease).into());
    }
    object
}

fn document(output: KeyOutput, value: &Value) -> Result<String, String> {
    match output {
        KeyOutput::Yaml => rendered(Output::Yaml, value),
        KeyOutput::Text | KeyOutput::Json => rendered(Output::Json, value),
    }
}

/// One key: as text its value alone, byte for byte, so that scripts can use it.
pub(crate) fn value(output: KeyOutput, kv: &KeyValue) -> Result<Vec<u8>, String> {
    match output {
        KeyOutput::Text => Ok([&kv.value[..], b"\n"].concat()),
        KeyOutput::Json | KeyOutput::Yaml => document(output, &Value::Object(object(kv))).map(String::into_bytes),
    }
}

/// All keys with a prefix.
pub(crate) fn list(paint: Paint, output: KeyOutput, kvs: &[KeyValue]) -> Result<String, String> {
    match output {
        KeyOutput::Text => {
            let row = |kv: &KeyValue| {
                vec![
                    cell(Tone::Strong, line(&kv.key)),
                    plain(line(&kv.value)),
                    plain(kv.mod_revision),
                ]
            };
            Ok(paint.table(&["KEY", "VALUE", "REVISION"], kvs.iter().map(row).collect()))
        }
        KeyOutput::Json | KeyOutput::Yaml => {
            let all = kvs.iter().map(|kv| Value::Object(object(kv))).collect();
            document(output, &Value::Array(all))
        }
    }
}

/// The outcome of a write.
pub(crate) fn written(output: KeyOutput, revision: i64) -> Result<String, String> {
    match output {
        KeyOutput::Text => Ok(format!("written, revision {revision}\n")),
        KeyOutput::Json | KeyOutput::Yaml => document(output, &json!({ "revision": revision })),
    }
}

/// The outcome of a deletion.
pub(crate) fn deleted(output: KeyOutput, keys: i64, revision: i64) -> Result<String, String> {
    let plural = if keys == 1 { "" } else { "s" };
    match output {
        KeyOutput::Text => Ok(format!("{keys} key{plural} deleted, revision {revision}\n")),
        KeyOutput::Json | KeyOutput::Yaml => document(output, &json!({ "deleted": keys, "revision": revision })),
    }
}

/// A change: a line of text, a line of JSON, or a document of YAML.
pub(crate) fn change(paint: Paint, output: KeyOutput, event: &Event) -> Result<String, String> {
    let nothing = KeyValue::default();
    let kv = event.kv.as_ref().unwrap_or(&nothing);
    let deleted = event.r#type() == EventType::Delete;
    let (word, tone) = if deleted {
        ("DELETE", Tone::Bad)
    } else {
        ("PUT", Tone::Good)
    };
    if output == KeyOutput::Text {
        let word = paint.text(tone, &format!("{word:<6}"));
        let value = if deleted {
            String::new()
        } else {
            format!("   {}", line(&kv.value))
        };
        return Ok(format!("{word}   {}{value}\n", line(&kv.key)));
    }
    let mut object = if deleted { Map::new() } else { object(kv) };
    set(&mut object, "key", &kv.key);
    object.insert("modRevision".to_owned(), kv.mod_revision.into());
    object.insert("type".to_owned(), word.into());
    let value = Value::Object(object);
    match output {
        KeyOutput::Yaml => Ok(format!("---\n{}", document(output, &value)?)),
        KeyOutput::Text | KeyOutput::Json => Ok(format!("{value}\n")),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn kv(key: &'static [u8], value: &'static [u8]) -> KeyValue {
        KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: 2,
            mod_revision: 5,
            version: 3,
            lease: 0,
        }
    }

    fn parsed(text: &str) -> Value {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_single_value_is_printed_byte_for_byte_and_a_list_has_a_line_for_each_key() {
        let odd = kv(b"b", b"\xff\n\t");
        assert_eq!(value(KeyOutput::Text, &odd).unwrap(), b"\xff\n\t\n");
        let text = list(Paint::Mono, KeyOutput::Text, &[kv(b"a", b"1"), odd, kv(b"c", b"")]);
        expect![[r#"
            KEY   VALUE   REVISION
            a     1       5
            b     �\n\t   5
            c     -       5
        "#]]
        .assert_eq(&text.unwrap());
    }

    #[test]
    fn json_has_texts_as_they_are_and_other_bytes_as_digits() {
        let text = list(Paint::Mono, KeyOutput::Json, &[kv(b"a", b"1"), kv(b"b", b"\xff\x00")]).unwrap();
        let common = |mut object: Value| {
            for (name, number) in [("createRevision", 2), ("modRevision", 5), ("version", 3)] {
                object[name] = number.into();
            }
            object
        };
        let expected = [
            json!({"key": "a", "value": "1"}),
            json!({"key": "b", "valueHex": "ff00"}),
        ];
        assert_eq!(parsed(&text), Value::from(expected.map(common).to_vec()));
    }

    #[test]
    fn changes_are_lines_and_a_deletion_has_no_value() {
        let put = Event {
            r#type: EventType::Put.into(),
            kv: Some(kv(b"a", b"1")),
            prev_kv: None,
        };
        let delete = Event {
            r#type: EventType::Delete.into(),
            ..put.clone()
        };
        let told = |output, event| change(Paint::Mono, output, event).unwrap();
        assert_eq!(told(KeyOutput::Text, &put), "PUT      a   1\n");
        assert_eq!(told(KeyOutput::Text, &delete), "DELETE   a\n");
        let json = told(KeyOutput::Json, &delete);
        assert_eq!(json.lines().count(), 1);
        assert_eq!(parsed(&json), json!({"type": "DELETE", "key": "a", "modRevision": 5}));
        assert!(told(KeyOutput::Yaml, &put).starts_with("---\n"));
    }
}
