//! Takes secrets out of objects and texts. Pure.
//!
//! Secrets themselves are never read. But people write passwords into variables and arguments of containers, and programs
//! write them into logs. So what may have some is left out of objects, and what looks like one is left out of texts.

use std::ops::Range;

use serde_json::{Map, Value, json};

/// What stands in its place.
pub(super) const LEFT_OUT: &str = "(left out)";
/// Fields of containers and volumes in which people write secrets.
const FIELDS: [&str; 7] = [
    "args",
    "command",
    "httpHeaders",
    "options",
    "volumeAttributes",
    "managedFields",
    "lastValidSpec",
];
/// The annotation with everything that `kubectl apply` was given.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Domains whose annotations have no secrets.
const DOMAINS: [&str; 2] = ["althing.dev", "kubernetes.io"];
/// Words before `:` or `=` and a secret.
const WORDS: [&str; 7] = [
    "password",
    "passwd",
    "secret",
    "token",
    "authorization",
    "access_key",
    "api_key",
];
/// What ends the value after such a word.
const ENDS: &str = " \t\r\n\"'\\,;&}";
const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// Takes secrets out of an object of Kubernetes.
pub(super) fn object(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut() {
                match name.as_str() {
                    name if FIELDS.contains(&name) => *field = json!(LEFT_OUT),
                    "env" => variables(field),
                    "annotations" => annotations(field),
                    _ => object(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(object),
        Value::String(content) => *content = text(content),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Variables keep their names, and where their values come from.
fn variables(list: &mut Value) {
    for variable in list.as_array_mut().into_iter().flatten() {
        if let Some(value) = variable.get_mut("value") {
            *value = json!(LEFT_OUT);
        }
    }
}

fn annotations(all: &mut Value) {
    let is_open = |name: &str| {
        let domain = name.split_once('/').map_or("", |(domain, _)| domain);
        name != LAST_APPLIED
            && DOMAINS.iter().any(|open| {
                domain
                    .strip_suffix(open)
                    .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            })
    };
    if let Some(fields) = all.as_object_mut() {
        let closed = |(name, value): (String, Value)| {
            let value = if is_open(&name) { value } else { json!(LEFT_OUT) };
            (name, value)
        };
        *fields = std::mem::take(fields).into_iter().map(closed).collect::<Map<_, _>>();
    }
}

/// Takes what looks like a secret out of a text, such as a log.
pub(super) fn text(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let after_words = WORDS
        .iter()
        .flat_map(|word| lower.match_indices(*word))
        .filter_map(|(at, word)| value_after(text, at + word.len()));
    let mut found: Vec<Range<usize>> = after_words.chain(logins(text)).chain(web_tokens(text)).collect();
    found.extend(private_keys(text));
    found.sort_by_key(|range| range.start);
    let (mut clean, mut done) = (String::with_capacity(text.len()), 0);
    for range in found {
        if range.start >= done {
            clean += &text[done..range.start];
            clean += LEFT_OUT;
        }
        done = done.max(range.end);
    }
    clean + &text[done..]
}

/// The value after a word that ends at `end`: of `password=x`, `"password": "x"` or `Authorization: Bearer x`.
fn value_after(text: &str, end: usize) -> Option<Range<usize>> {
    const AROUND: [char; 4] = ['"', '\'', '\\', ' '];
    let sign = text[end..].trim_start_matches(AROUND);
    let value = sign.strip_prefix([':', '='])?.trim_start_matches(AROUND);
    let schemes = ["Bearer ", "Basic ", "bearer ", "basic "];
    let value = schemes
        .iter()
        .find_map(|scheme| value.strip_prefix(scheme))
        .unwrap_or(value);
    let start = text.len() - value.len();
    let length = value.find(|letter: char| ENDS.contains(letter)).unwrap_or(value.len());
    (length > 0).then_some(start..start + length)
}

/// Users and passwords in URLs.
fn logins(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices("://").filter_map(move |(at, sign)| {
        let start = at + sign.len();
        let rest = &text[start..];
        let host = rest
            .find(|letter: char| ENDS.contains(letter) || "/?#".contains(letter))
            .unwrap_or(rest.len());
        let login = rest[..host].rfind('@')?;
        Some(start..start + login)
    })
}

/// JSON web tokens (RFC 7519): three parts in base64, of which the first one begins with `{"`.
fn web_tokens(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices("eyJ").filter_map(move |(start, _)| {
        let rest = &text[start..];
        let is_token = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        let length = rest.find(|letter: char| !is_token(letter)).unwrap_or(rest.len());
        rest[..length].contains('.').then_some(start..start + length)
    })
}

/// Private keys in PEM, also if their end was cut off.
fn private_keys(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(begin) = text[at..].find(BEGIN) {
        let start = at + begin;
        let end = text[start..].find(END).map_or(text.len(), |end| start + end);
        let label = text[start + BEGIN.len()..end].split("-----").next().unwrap_or_default();
        if label.ends_with("PRIVATE KEY") {
            found.push(start..end);
        }
        at = end;
    }
    found
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn objects_keep_their_form_and_lose_what_people_write_into_containers() {
        let mut pod = json!({
            "metadata": {
                "name": "orders-0",
                "annotations": {
                    "althing.dev/workload-hash": "00ff", "vault.example.com/login": "hunter2",
                    "kubectl.kubernetes.io/last-applied-configuration": "hunter2", "plain": "hunter2"
                },
                "managedFields": [{"manager": "hunter2"}]
            },
            "spec": {"containers": [{
                "name": "sidecar", "args": ["--password", "hunter2"],
                "env": [
                    {"name": "PASSWORD", "value": "hunter2"},
                    {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "s3-keys", "key": "AWS_SECRET_ACCESS_KEY"}}}
                ]
            }]},
            "status": {"message": "cannot log in with password=hunter2"}
        });
        object(&mut pod);
        expect![[r#"
            {
              "metadata": {
                "annotations": {
                  "althing.dev/workload-hash": "00ff",
                  "kubectl.kubernetes.io/last-applied-configuration": "(left out)",
                  "plain": "(left out)",
                  "vault.example.com/login": "(left out)"
                },
                "managedFields": "(left out)",
                "name": "orders-0"
              },
              "spec": {
                "containers": [
                  {
                    "args": "(left out)",
                    "env": [
                      {
                        "name": "PASSWORD",
                        "value": "(left out)"
                      },
                      {
                        "name": "KEY",
                        "valueFrom": {
                          "secretKeyRef": {
                            "key": "AWS_SECRET_ACCESS_KEY",
                            "name": "s3-keys"
                          }
                        }
                      }
                    ],
                    "name": "sidecar"
                  }
                ]
              },
              "status": {
                "message": "cannot log in with password=(left out)"
              }
            }"#]]
        .assert_eq(&serde_json::to_string_pretty(&pod).unwrap());
    }

    #[test]
    fn what_looks_like_a_secret_is_left_out_of_logs() {
        for (line, expected) in [
            ("password=hunter2 next", "password=(left out) next"),
            (
                r#"{"level":"INFO","Password":"hunter2","n":1}"#,
                r#"{"level":"INFO","Password":"(left out)","n":1}"#,
            ),
            (
                "Authorization: Bearer hunter2\nnext",
                "Authorization: Bearer (left out)\nnext",
            ),
            (
                "GET https://root:hunter2@10.0.0.1:2379/v3",
                "GET https://(left out)@10.0.0.1:2379/v3",
            ),
            ("got eyJhbGciOi.eyJzdWIi.c2ln, and left", "got (left out), and left"),
            (
                "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
                "(left out)-----END EC PRIVATE KEY-----",
            ),
            ("-----BEGIN PRIVATE KEY-----\nhunter2", "(left out)"),
        ] {
            assert_eq!(text(line), expected);
        }
    }

    #[test]
    fn what_is_no_secret_stays() {
        for line in [
            "Secret orders-members has no ca.crt",
            "secretName is s3-keys",
            "the leader of shard 1 is orders-0 (https://orders-0.orders-peers.shop.svc:2381)",
            "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
            "größer: ein Schlüssel",
            "",
        ] {
            assert_eq!(text(line), line);
        }
    }
}
