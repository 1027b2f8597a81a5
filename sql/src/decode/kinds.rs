//! The fields of Kubernetes' objects: their numbers in protobuf, and their names in JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// A message in each line: its name, then `NAME=NUMBER:TYPE` for each field. A field without a type is text, `*` is before
/// the type of a list's elements, `%` before that of a map's values. A field without a name is a message whose own fields
/// take its place in JSON.
const TABLE: &str = include_str!("kinds.txt");
/// What every object has, also one of a kind that the table lacks.
const EVERY_OBJECT: &str = "meta.v1.PartialObjectMetadata";

static KINDS: LazyLock<BTreeMap<&str, Vec<Field>>> = LazyLock::new(|| {
    let lines = TABLE.lines().filter(|line| !line.starts_with('#'));
    let messages = lines.map(|line| line.split_once(' ').unwrap_or((line, "")));
    messages
        .map(|(name, fields)| (name, fields.split_whitespace().filter_map(Field::parse).collect()))
        .collect()
});

/// The kinds that have metadata, in the plural and in small letters, as resources are named.
static RESOURCES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let is_metadata = |field: &Field| field.holds == Type::Message("meta.v1.ObjectMeta");
    let objects = KINDS.iter().filter(|(_, fields)| fields.iter().any(is_metadata));
    let kinds = objects.filter_map(|(name, _)| name.rsplit('.').next());
    kinds.map(|kind| plural(&kind.to_lowercase())).collect()
});

fn plural(kind: &str) -> String {
    match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None if kind.ends_with("ss") => format!("{kind}es"),
        None if kind.ends_with('s') => kind.to_owned(),
        None => format!("{kind}s"),
    }
}

/// Whether every Kubernetes has a resource of this name.
pub(crate) fn is_built_in(resource: &str) -> bool {
    RESOURCES.contains(resource)
}

/// A field of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Field {
    pub(super) number: u64,
    pub(super) name: &'static str,
    pub(super) many: Many,
    pub(super) holds: Type,
}

/// How often a field may come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Many {
    One,
    List,
    /// Each time with a key.
    Map,
}

/// What a field holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Type {
    Text,
    Number,
    Flag,
    Bytes,
    Time,
    MicroTime,
    Quantity,
    IntOrString,
    /// JSON within protobuf.
    Json,
    /// A list of texts that is a message of its own.
    Strings,
    Message(&'static str),
}

impl Field {
    fn parse(field: &'static str) -> Option<Field> {
        let (name, rest) = field.split_once('=')?;
        let (number, holds) = rest.split_once(':').unwrap_or((rest, ""));
        let (many, holds) = if let Some(holds) = holds.strip_prefix('*') {
            (Many::List, holds)
        } else if let Some(holds) = holds.strip_prefix('%') {
            (Many::Map, holds)
        } else {
            (Many::One, holds)
        };
        let holds = match holds {
            "" => Type::Text,
            "int" => Type::Number,
            "bool" => Type::Flag,
            "bytes" => Type::Bytes,
            "time" => Type::Time,
            "microtime" => Type::MicroTime,
            "quantity" => Type::Quantity,
            "intorstring" => Type::IntOrString,
            "json" => Type::Json,
            "strings" => Type::Strings,
            message => Type::Message(message),
        };
        let number = number.parse().ok()?;
        Some(Field {
            number,
            name,
            many,
            holds,
        })
    }
}

/// The fields of the message with this name in the table.
pub(super) fn fields_of(message: &str) -> &'static [Field] {
    KINDS.get(message).map(Vec::as_slice).unwrap_or_default()
}

/// The fields of a kind, such as `apps/v1` and `Deployment`. Of a kind that the table lacks, only the metadata.
pub(super) fn fields(version: &str, kind: &str) -> &'static [Field] {
    let (group, version) = version.split_once('/').unwrap_or(("core", version));
    let group = group.split('.').next().unwrap_or(group);
    let found = fields_of(&format!("{group}.{version}.{kind}"));
    if found.is_empty() {
        fields_of(EVERY_OBJECT)
    } else {
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_of_the_table_is_understood_and_every_message_in_it_is_there() {
        assert!(KINDS.len() > 400, "{} messages", KINDS.len());
        for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
            let fields: Vec<_> = line.split_whitespace().skip(1).map(Field::parse).collect();
            for (at, field) in fields.iter().enumerate() {
                let Some(field) = field else {
                    panic!("field {at} of {line}")
                };
                if let Type::Message(name) = field.holds {
                    assert!(KINDS.contains_key(name), "{name} in {line}");
                }
            }
        }
    }

    #[test]
    fn resources_are_named_as_kubectl_has_them() {
        for name in ["pods", "endpoints", "ingresses", "networkpolicies", "csidrivers"] {
            assert!(is_built_in(name), "{name}");
        }
        assert!(!is_built_in("keys"));
    }

    #[test]
    fn a_kind_is_found_by_its_group_and_version() {
        for (version, kind, field) in [
            ("v1", "Pod", "status"),
            ("apps/v1", "Deployment", "spec"),
            ("rbac.authorization.k8s.io/v1", "Role", "rules"),
        ] {
            assert!(fields(version, kind).iter().any(|found| found.name == field), "{kind}");
        }
        let names: Vec<&str> = fields("new.k8s.io/v9", "Thing")
            .iter()
            .map(|field| field.name)
            .collect();
        assert_eq!(names, ["metadata"]);
    }
}
