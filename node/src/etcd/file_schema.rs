//! The schema of etcd's configuration file: which key stands for which flag, and the types of values. Pure.

use super::flags::{Fate, Flag, find, is_known};
use serde_json::{Map, Number, Value};

const CLIENTS: &str = "client-transport-security";
const PEERS: &str = "peer-transport-security";
const DISCOVERY: &str = "discovery-config";
const SOCKETS: &str = "socket-options";

/// Section, key and flag. The top level has the other flags, under their own names.
const SECTION_KEYS: &[(&str, &str, &str)] = &[
    (CLIENTS, "cert-file", "cert-file"),
    (CLIENTS, "key-file", "key-file"),
    (CLIENTS, "client-cert-file", "client-cert-file"),
    (CLIENTS, "client-key-file", "client-key-file"),
    (CLIENTS, "client-cert-auth", "client-cert-auth"),
    (CLIENTS, "trusted-ca-file", "trusted-ca-file"),
    (CLIENTS, "auto-tls", "auto-tls"),
    (CLIENTS, "client-crl-file", "client-crl-file"),
    (CLIENTS, "allowed-hostname", "client-cert-allowed-hostname"),
    (PEERS, "cert-file", "peer-cert-file"),
    (PEERS, "key-file", "peer-key-file"),
    (PEERS, "client-cert-file", "peer-client-cert-file"),
    (PEERS, "client-key-file", "peer-client-key-file"),
    (PEERS, "client-cert-auth", "peer-client-cert-auth"),
    (PEERS, "trusted-ca-file", "peer-trusted-ca-file"),
    (PEERS, "auto-tls", "peer-auto-tls"),
    (PEERS, "crl-file", "peer-crl-file"),
    (
        PEERS,
        "skip-client-san-verification",
        "peer-skip-client-san-verification",
    ),
    (PEERS, "allowed-cn", "peer-cert-allowed-cn"),
    (PEERS, "allowed-hostname", "peer-cert-allowed-hostname"),
    (SOCKETS, "reuse-port", "socket-reuse-port"),
    (SOCKETS, "reuse-address", "socket-reuse-address"),
    (DISCOVERY, "token", "discovery-token"),
    (DISCOVERY, "endpoints", "discovery-endpoints"),
];

/// The name and value of a flag or an unknown key, or what is wrong with a key.
type FileSetting = Result<(String, String), String>;

/// Go matches keys in any letter case, in their sorted order. So the lower-case spelling wins, and sections merge.
fn fold_case(keys: Map<String, Value>) -> Map<String, Value> {
    let mut keys = Vec::from_iter(keys);
    keys.sort_by(|one, other| one.0.cmp(&other.0));
    let mut folded = Map::new();
    for (key, value) in keys {
        match (folded.entry(key.to_lowercase()).or_insert(Value::Null), value) {
            (_, Value::Null) => {}
            (Value::Object(section), Value::Object(more)) => {
                section.extend(fold_case(more).into_iter().filter(|(_, value)| !value.is_null()))
            }
            (entry, Value::Object(section)) => *entry = Value::Object(fold_case(section)),
            (entry, value) => *entry = value,
        }
    }
    folded
}

pub(super) fn flags(top_level: Map<String, Value>) -> Vec<FileSetting> {
    let mut top_level = fold_case(top_level);
    let mut settings = Vec::new();
    for section in [CLIENTS, PEERS, SOCKETS, DISCOVERY] {
        match top_level.remove(section) {
            Some(Value::Object(keys)) => settings.extend(
                keys.into_iter()
                    .filter_map(|(key, value)| in_section(section, &key, value)),
            ),
            Some(Value::Null) | None => {}
            Some(_) => settings.push(Err(format!("{section} must be a list of `name: value`"))),
        }
    }
    for (name, value) in top_level {
        let flag = find(&name).map(|flag| flag.name);
        let Some(&(section, _, flag)) = SECTION_KEYS.iter().find(|(_, _, other)| Some(*other) == flag) else {
            settings.push(typed(&name, value));
            continue;
        };
        let section_has_it = settings
            .iter()
            .flatten()
            .any(|(other, text)| other == flag && !text.is_empty());
        if section_has_it || is_unset(&value) || section == SOCKETS {
            continue;
        }
        // Earlier releases obeyed it, so to ignore it as etcd does could open a port in an upgrade.
        settings.push(typed(flag, value));
    }
    settings
}

fn in_section(section: &str, key: &str, value: Value) -> Option<FileSetting> {
    match SECTION_KEYS.iter().find(|known| (known.0, known.1) == (section, key)) {
        Some((_, _, flag)) => Some(typed(flag, value)),
        None if is_unset(&value) => None,
        None if [SOCKETS, DISCOVERY].contains(&section) => Some(typed(&format!("{section}.{key}"), value)),
        // It relaxes a check that only the peer port has.
        None if key == "skip-client-san-verification" => Some(typed(&format!("{section}.{key}"), value)),
        // It was meant to protect a port.
        None => Some(Err(format!("{key} is not supported in {section}"))),
    }
}

fn is_unset(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Bool(false)) || value == "" || value.as_array().is_some_and(Vec::is_empty)
}

/// Whether the flag's value is used as it is spelled, which YAML does not keep for `01` or `n`.
fn is_text(flag: &Flag) -> bool {
    let is_number = flag.default.starts_with(|letter: char| letter.is_ascii_digit());
    matches!(flag.fate, Fate::Does(_)) && !flag.is_switch && !is_number
}

fn typed(name: &str, value: Value) -> FileSetting {
    if !is_known(name) {
        return Ok((name.to_owned(), String::new()));
    }
    // Helm writes large integers as `2e+09`.
    let digits = |number: Number| {
        number
            .as_f64()
            .filter(|_| number.is_f64())
            .map_or_else(|| number.to_string(), |float| float.to_string())
    };
    let wrong_type = || format!("{name} must be a word, a number or a list of words");
    let text = match value {
        Value::Bool(_) | Value::Number(_) if !value.is_u64() && find(name).is_some_and(is_text) => {
            return Err(format!(
                "{name} must be a string, and YAML reads it as {value}: quote it"
            ));
        }
        // Without a value the default holds.
        Value::Null => String::new(),
        Value::Bool(on) => on.to_string(),
        // In the file, times are numbers of nanoseconds.
        Value::Number(number) if find(name).is_some_and(Flag::is_time) => format!("{}ns", digits(number)),
        Value::Number(number) => digits(number),
        Value::String(text) => text,
        Value::Array(items) => {
            let words: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            words.ok_or_else(wrong_type)?.join(",")
        }
        Value::Object(_) => return Err(wrong_type()),
    };
    Ok((name.to_owned(), text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::given::from_file;

    #[test]
    fn no_key_at_the_top_level_overrides_a_section() {
        for (section, key, flag) in SECTION_KEYS {
            let inner = format!("{section}: {{{key}: 'true'}}\n");
            for outer in [
                format!("{flag}:\n"),
                format!("{flag}: 'false'\n"),
                format!("experimental-{flag}: ''\n"),
            ] {
                for file in [format!("{outer}{inner}"), format!("{inner}{outer}")] {
                    assert_eq!(from_file(&file).unwrap().get(flag), Some("true"), "{file}");
                }
            }
        }
    }

    #[test]
    fn no_spelling_of_a_key_drops_the_trusted_ca() {
        for file in [
            "Client-Transport-Security: {Trusted-CA-File: ca.crt}",
            "client-transport-security: {key-file: k, trusted-ca-file: }\nClient-transport-security: {trusted-ca-file: ca.crt}",
            "client-transport-security:\nCLIENT-TRANSPORT-SECURITY: {trusted-ca-file: ca.crt}",
        ] {
            assert_eq!(
                from_file(file).unwrap().get("trusted-ca-file"),
                Some("ca.crt"),
                "{file}"
            );
        }
    }

    #[test]
    fn a_key_in_the_wrong_place_or_of_the_wrong_type_is_refused_by_name() {
        for (file, problem) in [
            (
                "client-transport-security: {peer-trusted-ca-file: ca.crt}",
                "peer-trusted-ca-file is not supported in",
            ),
            (
                "client-transport-security: {allowed-cn: [a]}",
                "allowed-cn is not supported in",
            ),
            ("peer-transport-security: off", "must be a list"),
            ("name: 01", "name must be a string"),
            ("name: n", "name must be a string"),
        ] {
            let problems = from_file(file).unwrap_err();
            assert!(problems[0].contains(problem), "{problems:?}");
        }
        assert_eq!(from_file("name: 1").unwrap().get("name"), Some("1"));
        let outer = from_file("trusted-ca-file: ca.crt\nclient-transport-security: {trusted-ca-file: ''}");
        assert_eq!(outer.unwrap().get("trusted-ca-file"), Some("ca.crt"));
        assert_eq!(from_file("name: '01'").unwrap().get("name"), Some("01"));
    }
}
