//! Values as people read them: text as it is, objects of Kubernetes as JSON. Pure.
//!
//! The API server stores custom resources as JSON. Built-in ones are protobuf: a mark, an envelope that names the kind, and
//! in it the object, which says neither the names nor the types of its fields. `kinds` has those.

mod differences;
mod kinds;
mod message;
#[cfg(test)]
mod tests;

pub(crate) use differences::differences;
pub(crate) use kinds::is_built_in;
use message::{Fields, Sent};
use serde_json::{Map, Value};

/// What begins an object in protobuf.
const MARK: &[u8] = b"k8s\0";
/// How the API server begins a Secret, in protobuf and as JSON.
const SECRET: [&[u8]; 2] = [
    b"k8s\0\n\x0c\n\x02v1\x12\x06Secret",
    br#"{"kind":"Secret","apiVersion":"v1""#,
];

/// Whether a value is a Secret of Kubernetes.
pub(crate) fn is_secret(value: &[u8]) -> bool {
    SECRET.iter().any(|beginning| value.starts_with(beginning))
}

/// An object of Kubernetes; `None`: the value is something else.
pub(crate) fn object(value: &[u8]) -> Option<Map<String, Value>> {
    match value.strip_prefix(MARK) {
        Some(envelope) => opened(envelope),
        None => serde_json::from_slice(value).ok(),
    }
}

/// Any value as text. What is no text is in hexadecimal digits, as Postgres has them.
pub(crate) fn text(value: &[u8]) -> String {
    // Before the check for text: every byte of a small object may be a letter.
    if value.starts_with(MARK)
        && let Some(object) = object(value)
    {
        return Value::Object(object).to_string();
    }
    // Clients of Postgres take a zero for the end of a text.
    if let Ok(text) = str::from_utf8(value)
        && !text.contains('\0')
    {
        return text.to_owned();
    }
    format!("\\x{}", data_encoding::HEXLOWER.encode(value))
}

/// When an object was last written, as it says itself: in seconds since 1970.
pub(crate) fn written_at(object: &Map<String, Value>) -> Option<i64> {
    let changes = object.get("metadata")?.get("managedFields")?.as_array()?;
    let times = changes.iter().filter_map(|change| change.get("time")?.as_str());
    // All of them are in UTC and equally long, so that the greatest text is the latest time.
    let latest = chrono::DateTime::parse_from_rfc3339(times.max()?);
    Some(latest.ok()?.timestamp())
}

/// The object in an envelope: `runtime.Unknown` of Kubernetes' API machinery.
fn opened(envelope: &[u8]) -> Option<Map<String, Value>> {
    let (mut version, mut kind, mut object) = (String::new(), String::new(), &b""[..]);
    for field in Fields::of(envelope)? {
        match field {
            (1, Sent::Bytes(names)) => {
                for name in Fields::of(names)? {
                    match name {
                        (1, Sent::Bytes(name)) => version = String::from_utf8_lossy(name).into_owned(),
                        (2, Sent::Bytes(name)) => kind = String::from_utf8_lossy(name).into_owned(),
                        (_, Sent::Bytes(_) | Sent::Number(_)) => {}
                    }
                }
            }
            (2, Sent::Bytes(sent)) => object = sent,
            (_, Sent::Bytes(_) | Sent::Number(_)) => {}
        }
    }
    let mut object = message::object(kinds::fields(&version, &kind), object)?;
    object.insert("apiVersion".to_owned(), version.into());
    object.insert("kind".to_owned(), kind.into());
    Some(object)
}
