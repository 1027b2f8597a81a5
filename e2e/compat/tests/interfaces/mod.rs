//! Interfaces that releases offered may grow, and must not shrink.

mod facts;
mod flags;
mod metrics;
mod routes;
mod schemas;

use std::fs;

use crate::build::Build;
use crate::records;
use facts::Facts;

/// The name of a record, and what reads the same facts from a build.
type Interface = (&'static str, fn(&Build) -> Facts);

const CRDS: Interface = ("crds.txt", schemas::crds);
const HELM_VALUES: Interface = ("helm-values.txt", schemas::helm_values);
const FLAGS: Interface = ("flags.txt", flags::flags);
const ROUTES: Interface = ("admin-routes.txt", routes::routes);
const METRICS: Interface = ("metrics.txt", metrics::metrics);

/// The names in quotes that have one of these prefixes, outside of the source's tests.
fn string_literals<'a>(source: &'a str, prefixes: &[&str]) -> Vec<&'a str> {
    let code = source.split("\nmod tests {").next().unwrap();
    let is_name = |text: &&str| {
        prefixes.iter().any(|prefix| text.starts_with(prefix) && text != prefix)
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    code.split('"').filter(is_name).collect()
}

fn assert_compatible((name, read): Interface) {
    let current = read(&Build::Current);
    for file in records::all(name) {
        let changes = Facts::parse(&fs::read_to_string(&file).unwrap()).breaking_changes(&current);
        assert!(
            changes.is_empty(),
            "breaking changes since {}:\n{}",
            file.display(),
            changes.join("\n")
        );
    }
}

#[test]
fn released_crd_fields_stay() {
    assert_compatible(CRDS);
}

#[test]
fn released_helm_values_stay() {
    assert_compatible(HELM_VALUES);
}

#[test]
fn released_flags_and_variables_stay() {
    assert_compatible(FLAGS);
}

#[test]
fn released_admin_routes_stay() {
    assert_compatible(ROUTES);
}

#[test]
fn released_metrics_stay() {
    assert_compatible(METRICS);
}

#[test]
#[ignore = "records the release that ALTHING_RELEASE names"]
fn helper_record_interfaces() {
    for (name, read) in [CRDS, HELM_VALUES, FLAGS, ROUTES, METRICS] {
        let (release, file) = records::create(name);
        fs::write(file, read(&release).to_string()).unwrap();
    }
}
