//! Lists what the programs are made of: a software bill of materials in the format CycloneDX 1.5, from what
//! `cargo metadata` prints.
//!
//! Cargo resolves features for the whole workspace there. So the list may name a package too many, and none too few.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The name by which the list refers to the release itself.
const RELEASE: &str = "release";

/// What the list says of the release.
#[derive(Debug, Clone, Copy)]
pub(crate) struct About<'a> {
    pub(crate) version: &'a str,
    /// When its commit was made, in RFC 3339. The time of the build would make every list another one.
    pub(crate) time: &'a str,
    /// The version of the Rust compiler, and so of the standard library.
    pub(crate) rust: &'a str,
}

/// The list for these programs of ours. `metadata` is what `cargo metadata` prints.
pub(crate) fn bill(metadata: &Value, programs: &[&str], about: About<'_>) -> Value {
    let packages = by_id(&metadata["packages"]);
    let nodes = by_id(&metadata["resolve"]["nodes"]);
    let uses = |id: &str, kinds: &[&str]| nodes.get(id).map(|node| dependencies(node, kinds)).unwrap_or_default();
    let is_program =
        |package: &Value| package["source"].is_null() && programs.iter().any(|name| package["name"] == *name);
    let roots: Vec<&str> = packages
        .iter()
        .filter(|(_, package)| is_program(package))
        .map(|(id, _)| *id)
        .collect();
    // Macros run in the compiler, and so does what only they use.
    let linked = reach(&roots, |id| {
        let mut used = uses(id, &[NORMAL]);
        used.retain(|id| packages.get(id).is_some_and(|package| !is_macro(package)));
        used
    });
    let all = reach(&roots, |id| uses(id, &[NORMAL, BUILD]));

    let reference_of = |id: &str| packages.get(id).map(|package| reference(package));
    let standard_library = format!("std@{}", about.rust);
    let mut components = BTreeMap::from([(
        standard_library.clone(),
        json!({
            "type": "library",
            "bom-ref": standard_library,
            "name": "std",
            "version": about.rust,
            "description": "The standard library of Rust, with the C library musl",
            "scope": "required",
            "licenses": [{"expression": "MIT OR Apache-2.0"}],
        }),
    )]);
    let mut used_by = BTreeMap::from([(
        RELEASE.to_owned(),
        roots
            .iter()
            .filter_map(|id| reference_of(id))
            .chain([standard_library])
            .collect::<BTreeSet<_>>(),
    )]);
    for id in &all {
        let Some(package) = packages.get(id) else { continue };
        let kind = if is_program(package) { "application" } else { "library" };
        let scope = if linked.contains(id) { "required" } else { "excluded" };
        components.insert(reference(package), component(package, kind, scope));
        let used = uses(id, &[NORMAL, BUILD]);
        used_by.insert(
            reference(package),
            used.iter().filter_map(|id| reference_of(id)).collect(),
        );
    }
    let dependencies = used_by
        .iter()
        .map(|(name, used)| json!({"ref": name, "dependsOn": used}));
    json!({
        "$schema": "http://cyclonedx.org/schema/bom-1.5.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": about.time,
            "component": {"type": "application", "bom-ref": RELEASE, "name": "althing", "version": about.version},
        },
        "components": components.into_values().collect::<Vec<_>>(),
        "dependencies": dependencies.collect::<Vec<_>>(),
    })
}

/// Kinds of dependencies, as `cargo metadata` names them; it has `null` for the first one.
const NORMAL: &str = "";
const BUILD: &str = "build";

/// The ids of the packages that a package uses in one of these ways.
fn dependencies<'a>(node: &'a Value, kinds: &[&str]) -> Vec<&'a str> {
    let is_meant = |kind: &Value| kinds.contains(&kind["kind"].as_str().unwrap_or(NORMAL));
    elements(&node["deps"])
        .filter(|dependency| elements(&dependency["dep_kinds"]).any(is_meant))
        .filter_map(|dependency| dependency["pkg"].as_str())
        .collect()
}

/// The roots, and everything to which `next` leads from them.
fn reach<'a>(roots: &[&'a str], next: impl Fn(&str) -> Vec<&'a str>) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut open = roots.to_vec();
    while let Some(id) = open.pop() {
        if found.insert(id) {
            open.extend(next(id));
        }
    }
    found
}

fn component(package: &Value, kind: &str, scope: &str) -> Value {
    let mut component = json!({
        "type": kind,
        "bom-ref": reference(package),
        "name": package["name"],
        "version": package["version"],
        "scope": scope,
    });
    if let Some(license) = package["license"].as_str() {
        // Cargo still accepts the form `MIT/Apache-2.0`, and SPDX does not.
        let expression = license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
        component["licenses"] = json!([{"expression": expression}]);
    }
    // Ours are in no registry.
    if !package["source"].is_null() {
        component["purl"] = reference(package).into();
    }
    component
}

/// The name of a package in the list: its package URL, if it is from a registry. Cargo's ids contain folders of this
/// machine.
fn reference(package: &Value) -> String {
    let text = |field: &str| package[field].as_str().unwrap_or_default();
    let name = format!("{}@{}", text("name"), text("version").replace('+', "%2B"));
    if package["source"].is_null() {
        name
    } else {
        format!("pkg:cargo/{name}")
    }
}

fn is_macro(package: &Value) -> bool {
    elements(&package["targets"]).any(|target| elements(&target["kind"]).any(|kind| kind == "proc-macro"))
}

fn by_id(list: &Value) -> BTreeMap<&str, &Value> {
    elements(list)
        .filter_map(|element| Some((element["id"].as_str()?, element)))
        .collect()
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program that uses `serde` with its macros, builds C code by `cc`, and is tested with `proptest`.
    fn metadata() -> Value {
        let package = |name: &str, source: Option<&str>, target: &str| {
            json!({"id": format!("/home/me#{name}"), "name": name, "version": "1.0.0+x", "source": source,
                "license": "MIT/Apache-2.0", "targets": [{"kind": [target]}]})
        };
        let registry = Some("registry+https://example.com");
        let uses =
            |name: &str, kind: Option<&str>| json!({"pkg": format!("/home/me#{name}"), "dep_kinds": [{"kind": kind}]});
        let node = |name: &str, deps: Vec<Value>| json!({"id": format!("/home/me#{name}"), "deps": deps});
        json!({
            "packages": [
                package("althing", None, "bin"),
                package("xtask", None, "bin"),
                package("serde", registry, "lib"),
                package("serde_derive", registry, "proc-macro"),
                package("syn", registry, "lib"),
                package("cc", registry, "lib"),
                package("proptest", registry, "lib"),
            ],
            "resolve": {"nodes": [
                node("althing", vec![uses("serde", None), uses("cc", Some("build")), uses("proptest", Some("dev"))]),
                node("xtask", vec![uses("proptest", None)]),
                node("serde", vec![uses("serde_derive", None)]),
                node("serde_derive", vec![uses("syn", None)]),
            ]},
        })
    }

    fn listed() -> Value {
        let about = About {
            version: "1.2.3",
            time: "2026-01-01T00:00:00Z",
            rust: "1.95.0",
        };
        bill(&metadata(), &["althing"], about)
    }

    #[test]
    fn what_only_runs_in_a_build_is_told_from_what_programs_contain_and_tests_are_left_out() {
        let list = listed();
        let components = list["components"].as_array().unwrap().iter();
        let scopes: Vec<(&str, &str)> = components
            .map(|component| {
                (
                    component["name"].as_str().unwrap(),
                    component["scope"].as_str().unwrap(),
                )
            })
            .collect();
        let expected = [
            ("althing", "required"),
            ("cc", "excluded"),
            ("serde", "required"),
            ("serde_derive", "excluded"),
            ("syn", "excluded"),
            ("std", "required"),
        ];
        assert_eq!(scopes, expected);
    }

    #[test]
    fn every_reference_leads_to_a_component() {
        let list = listed();
        let names: Vec<&Value> = elements(&list["components"])
            .map(|component| &component["bom-ref"])
            .collect();
        for dependency in elements(&list["dependencies"]) {
            assert!(
                dependency["ref"] == RELEASE || names.contains(&&dependency["ref"]),
                "{dependency}"
            );
            assert!(
                elements(&dependency["dependsOn"]).all(|used| names.contains(&used)),
                "{dependency}"
            );
        }
    }

    #[test]
    fn packages_have_the_names_that_scanners_look_up_and_no_folder_of_this_machine() {
        let list = listed();
        let serde = elements(&list["components"]).find(|component| component["name"] == "serde");
        let serde = serde.unwrap();
        assert_eq!(serde["purl"], "pkg:cargo/serde@1.0.0%2Bx");
        assert_eq!(serde["licenses"], json!([{"expression": "MIT OR Apache-2.0"}]));
        assert!(!list.to_string().contains("/home/me"), "{list}");
    }
}
