//! Writes which fields Kubernetes' objects have in protobuf, from the `.proto` files of its API. `sql/src/decode/kinds.rs`
//! says how the table is read.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use althing_harness::command::{self, run};
use althing_harness::{Error, Result, paths};

/// Folders of the API machinery with types that objects have.
const SHARED: [&str; 4] = ["api/resource", "apis/meta/v1", "runtime", "util/intstr"];

/// Types that are no messages in JSON, with their words in the table. Text has none.
const WORDS: [(&str, &str); 11] = [
    ("string", ""),
    ("int32", "int"),
    ("int64", "int"),
    ("bool", "bool"),
    ("bytes", "bytes"),
    ("k8s.io.apimachinery.pkg.api.resource.Quantity", "quantity"),
    ("k8s.io.apimachinery.pkg.apis.meta.v1.Time", "time"),
    ("k8s.io.apimachinery.pkg.apis.meta.v1.MicroTime", "microtime"),
    ("k8s.io.apimachinery.pkg.apis.meta.v1.FieldsV1", "json"),
    ("k8s.io.apimachinery.pkg.runtime.RawExtension", "json"),
    ("k8s.io.apimachinery.pkg.util.intstr.IntOrString", "intorstring"),
];

/// Messages that JSON does not have: their fields are where they would be. Kubernetes marks them `json:",inline"` in Go.
const INLINE: [&str; 9] = [
    "deviceConfiguration",
    "ephemeralContainerCommon",
    "handler",
    "ingressRuleValue",
    "localObjectReference",
    "persistentVolumeSource",
    "rule",
    "ruleWithOperations",
    "volumeSource",
];

/// Fields with another name in JSON. Besides, all but `Port` begin with a small letter there.
const RENAMED: [(&str, &str); 2] = [("uID", "uid"), ("aPIGroup", "apiGroup")];
const CAPITAL: &str = "Port";

/// What each stored object has as its first field.
const METADATA: &str = "k8s.io.apimachinery.pkg.apis.meta.v1.ObjectMeta";

/// A Go module in the cache.
pub(super) struct Module {
    version: String,
    pub(super) folder: PathBuf,
}

/// A field of a message.
struct Field {
    name: String,
    number: String,
    /// `*` for a list, `%` for a map, nothing for a single value.
    mark: &'static str,
    holds: String,
}

/// Messages by their whole names.
type Messages = BTreeMap<String, Vec<Field>>;

/// The module with the kinds and the objects that Kubernetes publishes for tests.
pub(super) fn api() -> Result<Module> {
    module("k8s.io/api")
}

/// A module in the version that the test bed's Kubernetes has.
fn module(name: &str) -> Result<Module> {
    let family = paths::checkout().join("e2e/cluster/kubernetes");
    let mut list = command::go();
    list.args(["list", "-m", "-f", "{{.Version}} {{.Dir}}", name]);
    let found = run(list.current_dir(family))?;
    match found.trim().split_once(' ') {
        Some((version, folder)) => Ok(Module {
            version: version.to_owned(),
            folder: folder.into(),
        }),
        None => Err(Error::refused(
            format!("the Go module {name} is not downloaded"),
            "run `go mod download` in e2e/cluster/kubernetes",
        )),
    }
}

/// Writes the table.
///
/// # Errors
/// Go is missing, or a file cannot be read or written.
pub(super) fn write(table: &Path) -> Result<()> {
    let (api, machinery) = (api()?, module("k8s.io/apimachinery")?);
    let mut messages = Messages::new();
    for group in folders(&api.folder)? {
        for version in folders(&group)? {
            let name = version.file_name().unwrap_or_default().to_string_lossy();
            let number = name.strip_prefix('v').unwrap_or_default();
            // What clusters store by default: no alpha or beta version.
            if number.parse::<u32>().is_ok() {
                add(&version, &mut messages)?;
            }
        }
    }
    for shared in SHARED {
        add(&machinery.folder.join("pkg").join(shared), &mut messages)?;
    }
    let version = api.version;
    let text = format!(
        "# The fields of the API of Kubernetes {version}, written by `cargo xtask sql --kinds`. Do not edit.\n{}\n",
        lines(&messages).join("\n")
    );
    fs::write(table, text).map_err(Error::io("write", table))
}

fn folders(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).map_err(Error::io("list", folder))?;
    let paths = entries.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    Ok(paths.filter(|path| path.is_dir()).collect())
}

/// Adds the messages of a package, if it has any.
fn add(package: &Path, messages: &mut Messages) -> Result<()> {
    let file = package.join("generated.proto");
    if !file.exists() {
        return Ok(());
    }
    let text = fs::read_to_string(&file).map_err(Error::io("read", &file))?;
    parse(&text, messages);
    Ok(())
}

/// Reads a `.proto` file as Kubernetes' generator writes it: each declaration on a line of its own.
fn parse(text: &str, messages: &mut Messages) {
    let (mut package, mut message) = ("", String::new());
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        if let Some(name) = line.strip_prefix("package ") {
            package = name.trim_end_matches(';');
        } else if let Some(name) = line.strip_prefix("message ") {
            message = format!("{package}.{}", name.trim_end_matches(" {"));
            messages.insert(message.clone(), Vec::new());
        } else if let Some(fields) = messages.get_mut(&message) {
            fields.extend(field(line, package));
        }
    }
}

fn field(line: &str, package: &str) -> Option<Field> {
    let (declared, number) = line.strip_suffix(';')?.split_once(" = ")?;
    let (holds, name) = declared.rsplit_once(' ')?;
    let (mark, holds) = if let Some(holds) = holds.strip_prefix("optional ") {
        ("", holds)
    } else if let Some(holds) = holds.strip_prefix("repeated ") {
        ("*", holds)
    } else {
        ("%", holds.strip_prefix("map<string, ")?.strip_suffix('>')?)
    };
    let is_known = WORDS.iter().any(|(known, _)| *known == holds);
    let holds = match holds.strip_prefix('.') {
        Some(whole) => whole.to_owned(),
        None if is_known => holds.to_owned(),
        None => format!("{package}.{holds}"),
    };
    Some(Field {
        name: name.to_owned(),
        number: number.to_owned(),
        mark,
        holds,
    })
}

/// The lines of the table: all messages that stored objects consist of.
fn lines(messages: &Messages) -> Vec<String> {
    let is_stored = |fields: &&Vec<Field>| fields.first().is_some_and(|first| first.holds == METADATA);
    let stored = messages.iter().filter(|(_, fields)| is_stored(fields));
    let mut rest: Vec<&str> = stored.map(|(name, _)| name.as_str()).collect();
    let (mut seen, mut lines) = (BTreeSet::new(), Vec::new());
    while let Some(message) = rest.pop() {
        if !seen.insert(message) {
            continue;
        }
        let fields = messages.get(message).into_iter().flatten();
        let fields = fields.map(|field| {
            let word = word(&field.holds);
            let is_message = word.is_none();
            if is_message {
                rest.push(&field.holds);
            }
            let holds = format!("{}{}", field.mark, word.unwrap_or_else(|| short(&field.holds)));
            let colon = if holds.is_empty() { "" } else { ":" };
            format!(" {}={}{colon}{holds}", in_json(&field.name, is_message), field.number)
        });
        lines.push(short(message) + &fields.collect::<String>());
    }
    lines.sort();
    lines
}

/// The word for a type; `None`: it is a message.
fn word(holds: &str) -> Option<String> {
    // A list of texts that is a message, because protobuf's maps hold no lists.
    if holds.ends_with(".ExtraValue") {
        return Some("strings".to_owned());
    }
    let word = WORDS.iter().find(|(known, _)| *known == holds);
    word.map(|(_, word)| (*word).to_owned())
}

/// The name of a message in the table, such as `core.v1.Pod`.
fn short(message: &str) -> String {
    let short = message.strip_prefix("k8s.io.apimachinery.pkg.apis.");
    let short = short.or_else(|| message.strip_prefix("k8s.io.api."));
    short.unwrap_or(message).to_owned()
}

/// The name of a field in JSON; nothing if its own fields are there instead.
fn in_json(name: &str, is_message: bool) -> String {
    if is_message && INLINE.contains(&name) {
        return String::new();
    }
    if let Some((_, renamed)) = RENAMED.iter().find(|(known, _)| *known == name) {
        return (*renamed).to_owned();
    }
    let mut letters = name.chars();
    match letters.next() {
        Some(first) if name != CAPITAL => format!("{}{}", first.to_ascii_lowercase(), letters.as_str()),
        Some(_) | None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_what_stored_objects_consist_of() {
        let mut messages = Messages::new();
        parse(
            r#"syntax = "proto2";
package k8s.io.api.core.v1;
// A comment = 1;
message Volume {
  // The name = 1
  optional string name = 1;

  optional VolumeSource volumeSource = 2;
}

message VolumeSource {
}

message Pod {
  optional .k8s.io.apimachinery.pkg.apis.meta.v1.ObjectMeta metadata = 1;

  repeated Volume Volumes = 2;

  map<string, .k8s.io.apimachinery.pkg.api.resource.Quantity> limits = 3;

  repeated string args = 4;
}

message PodLogOptions {
  optional bool follow = 1;
}
"#,
            &mut messages,
        );
        assert_eq!(
            lines(&messages),
            [
                "core.v1.Pod metadata=1:meta.v1.ObjectMeta volumes=2:*core.v1.Volume limits=3:%quantity args=4:*",
                "core.v1.Volume name=1 =2:core.v1.VolumeSource",
                "core.v1.VolumeSource",
                "meta.v1.ObjectMeta",
            ]
        );
    }
}
