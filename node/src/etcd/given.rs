//! Reads settings in etcd's own syntax: flags, `ETCD_*` variables or a configuration file. Pure.

use super::file_schema;
use super::flags::{BECAME_GATES, FLAGS, Flag, find, is_known};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Values by the names of their flags.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Values {
    by_flag: BTreeMap<&'static str, String>,
    /// Keys of the configuration file that etcd ignores.
    pub(super) unknown_keys: Vec<String>,
}

/// What the arguments ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    /// To run a member with these settings.
    Run(Values),
    /// To print the flags.
    Help,
}

impl Values {
    /// The value that was given; `None` also if it is empty, which means the default.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.by_flag
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Whether a switch is on.
    pub(super) fn is_on(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    /// All that were given, each with its flag.
    pub(super) fn all(&self) -> impl Iterator<Item = (&'static Flag, &str)> {
        let flags = FLAGS.iter();
        flags.filter_map(move |flag| Some((flag, self.get(flag.name)?)))
    }

    /// Adds one. The last one of a name counts, but gates add up.
    ///
    /// # Errors
    /// If there is no such flag, or a switch is neither on nor off.
    fn put(&mut self, name: &str, value: &str) -> Result<(), String> {
        if let Some((_, gate)) = BECAME_GATES.iter().find(|(old, _)| *old == name) {
            return self.put("feature-gates", &format!("{gate}={}", switched(name, value)?));
        }
        if let Some(gates) = self.by_flag.get_mut(name).filter(|_| name == "feature-gates") {
            gates.push_str(&format!(",{value}"));
            return Ok(());
        }
        let flag = find(name).ok_or_else(|| format!("{name} is no flag of etcd 3.7"))?;
        // Those that etcd ignores too have no default, and take anything.
        let value = if flag.is_switch && !flag.default.is_empty() && !value.is_empty() {
            switched(name, value)?.to_owned()
        } else {
            value.to_owned()
        };
        self.by_flag.insert(flag.name, value);
        Ok(())
    }
}

/// `true` or `false`, from all the words that Go has for them.
pub(super) fn switched(name: &str, value: &str) -> Result<&'static str, String> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok("true"),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok("false"),
        _ => Err(format!("{name} must be true or false, not {value:?}")),
    }
}

fn needs_value(name: &str) -> bool {
    let is_gate = BECAME_GATES.iter().any(|(old, _)| *old == name);
    !is_gate && find(name).is_some_and(|flag| !flag.is_switch)
}

/// Reads the arguments behind the program's name.
///
/// # Errors
/// Says what is wrong with the first one that is.
pub(super) fn from_arguments(arguments: &[String]) -> Result<Command, String> {
    let mut values = Values::default();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        if argument == "--" && rest.as_slice().is_empty() {
            break;
        }
        let Some(flag) = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')) else {
            return Err(match argument.as_str() {
                "gateway" | "grpc-proxy" => {
                    format!("`etcd {argument}` has no counterpart; clients connect to the members")
                }
                _ => format!("{argument:?} is not a valid flag"),
            });
        };
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (flag, None),
        };
        if ["h", "help"].contains(&name) {
            return Ok(Command::Help);
        }
        let value = match value {
            Some(value) => value,
            None if needs_value(name) => match rest.next() {
                Some(value) => value.as_str(),
                None => return Err(format!("--{name} needs a value")),
            },
            None => "true",
        };
        values.put(name, value).map_err(|problem| format!("--{problem}"))?;
    }
    Ok(Command::Run(values))
}

/// The name of a flag's variable.
fn variable(name: &str) -> String {
    format!("ETCD_{}", name.to_uppercase().replace('-', "_"))
}

/// Adds what `ETCD_*` variables say. Returns those that are none of etcd's: Kubernetes sets some for a service named `etcd`.
///
/// # Errors
/// All variables that cannot be used, or that a flag contradicts.
pub(super) fn add_environment(
    values: &mut Values,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Vec<String>, Vec<String>> {
    let (mut unknown, mut problems) = (Vec::new(), Vec::new());
    let by_flags = values.clone();
    for (key, value) in environment {
        let Some(name) = key.strip_prefix("ETCD_").filter(|_| !value.is_empty()) else {
            continue;
        };
        let name = name.to_lowercase().replace('_', "-");
        match find(&name) {
            None if !is_known(&name) => unknown.push(key),
            // Images have it, to say which etcd is in them.
            Some(flag) if flag.name == "version" => unknown.push(key),
            Some(flag) if by_flags.by_flag.contains_key(flag.name) => {
                problems.push(format!("{key} is set beside --{}: leave one of them out", flag.name));
            }
            Some(_) | None => {
                if values.put(&name, &value).is_err() {
                    problems.push(format!("{key} must be true or false, not {value:?}"));
                }
            }
        }
    }
    if problems.is_empty() {
        Ok(unknown)
    } else {
        Err(problems)
    }
}

/// Reads a configuration file. etcd looks at nothing else then.
///
/// # Errors
/// All that is wrong with it.
pub(super) fn from_file(text: &str) -> Result<Values, Vec<String>> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(text)
        // The lines around the mistake may have a password.
        .map_err(|error| {
            vec![format!(
                "the configuration file is not YAML: {}",
                error.without_snippet()
            )]
        })?;
    let settings = match documents.into_iter().next() {
        Some(Value::Object(settings)) => settings,
        Some(Value::Null) | None => Map::new(),
        Some(Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            return Err(vec![
                "the configuration file must be a list of `name: value`".to_owned(),
            ]);
        }
    };
    let (mut values, mut problems) = (Values::default(), Vec::new());
    for setting in file_schema::flags(settings) {
        let put = setting.and_then(|(name, text)| {
            if is_known(&name) {
                return values.put(&name, &text);
            }
            values.unknown_keys.push(name);
            Ok(())
        });
        problems.extend(put.err().map(|problem| format!("configuration file: {problem}")));
    }
    if problems.is_empty() { Ok(values) } else { Err(problems) }
}

/// The names of the flags and variables that a configuration file makes void.
pub(super) fn made_void(by_flags: &Values, environment: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let flags = by_flags.all().map(|(flag, _)| flag.name);
    let flags = flags
        .filter(|name| *name != "config-file")
        .map(|name| format!("--{name}"));
    let known: Vec<String> = FLAGS.iter().map(|flag| variable(flag.name)).collect();
    let is_void = |key: &String| known.contains(key) && *key != variable("config-file");
    let variables = environment.into_iter().map(|(key, _)| key).filter(is_void);
    flags.chain(variables).collect()
}
