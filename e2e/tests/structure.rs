//! Which crate may use which, and which module of the node: the arrows of ARCHITECTURE.md, held on `cargo metadata` and on the sources.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use serde_json::Value;

/// For each crate, the crates of ours that its shipped code uses. A new arrow needs a reason first. ARCHITECTURE.md has the same list.
const ARROWS: &[(&str, &[&str])] = &[
    ("althing-crds", &["althing-admin"]),
    ("althing-raft", &[]),
    ("althing-admin", &[]),
    ("althing-insight", &["althing-admin"]),
    ("althing-slots", &[]),
    ("althing-fsync", &[]),
    ("althing-allocator", &[]),
    ("althing-bolt", &[]),
    ("althing-tls", &[]),
    ("althing-exposition", &[]),
    ("althing-otlp", &["althing-admin", "althing-tls"]),
    ("althing-wal", &["althing-raft"]),
    ("althing-kv", &["althing-raft", "althing-slots"]),
    ("althing-store", &["althing-raft", "althing-kv", "althing-fsync"]),
    ("althing-shard", &["althing-raft", "althing-wal", "althing-store"]),
    ("althing-auth", &["althing-kv"]),
    (
        "althing-routing",
        &[
            "althing-raft",
            "althing-wal",
            "althing-store",
            "althing-shard",
            "althing-auth",
        ],
    ),
    ("althing-proto", &[]),
    // Reads as a client of etcd, and writes as a client of the admin API.
    (
        "althing-backup",
        &[
            "althing-bolt",
            "althing-kv",
            "althing-proto",
            "althing-admin",
            "althing-tls",
        ],
    ),
    (
        "althing-transfer",
        &["althing-admin", "althing-backup", "althing-proto"],
    ),
    (
        "althing-api",
        &[
            "althing-bolt",
            "althing-kv",
            "althing-auth",
            "althing-proto",
            "althing-exposition",
        ],
    ),
    (
        "althing-node",
        &[
            "althing-bolt",
            "althing-auth",
            "althing-raft",
            "althing-wal",
            "althing-store",
            "althing-shard",
            "althing-routing",
            "althing-admin",
            "althing-insight",
            "althing-api",
            "althing-tls",
            "althing-otlp",
            "althing-allocator",
        ],
    ),
    ("althing-lincheck", &[]),
    (
        "althing-sim",
        &[
            "althing-lincheck",
            "althing-raft",
            "althing-wal",
            "althing-store",
            "althing-shard",
            "althing-auth",
            "althing-routing",
        ],
    ),
    ("althing-playground", &["althing-sim"]),
    ("althing-plan", &["althing-crds", "althing-admin"]),
    (
        "althing-operator",
        &[
            "althing-crds",
            "althing-plan",
            "althing-admin",
            "althing-tls",
            "althing-exposition",
            "althing-otlp",
        ],
    ),
    // As a client of the members: `althing kv`.
    (
        "althing",
        &[
            "althing-crds",
            "althing-plan",
            "althing-admin",
            "althing-insight",
            "althing-proto",
            "althing-backup",
            "althing-transfer",
        ],
    ),
    ("althing-start", &[]),
    ("althing-manual", &[]),
    ("althing-search", &[]),
    ("althing-compat", &[]),
    // A workspace of its own, which reads the store as any client does. The admin API knows shards and the revisions of times.
    ("althing-sql", &["althing-proto", "althing-admin", "althing-backup"]),
    // As clients, for what changed at members, and for the checker of histories; never to run members.
    ("althing-launcher", &[]),
    (
        "althing-harness",
        &["althing-admin", "althing-launcher", "althing-lincheck", "althing-proto"],
    ),
    (
        "althing-bench",
        &[
            "althing-admin",
            "althing-harness",
            "althing-insight",
            "althing-launcher",
            "althing-lincheck",
            "althing-proto",
        ],
    ),
    ("althing-dashboards", &[]),
    ("althing-dist", &["althing-dashboards", "althing-harness"]),
    ("althing-e2e", &["althing-bench", "althing-harness"]),
    ("xtask", &["althing-harness"]),
];

/// The cells of all tables in a page, row by row.
fn table_rows(page: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = page.lines().filter(|line| line.starts_with('|'));
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect())
}

/// The tests to which a cell of a page in docs links. Fails if one does not exist.
fn linked_tests(cell: &str) -> Vec<&str> {
    let links = cell.split("[`").skip(1);
    let links = links.map(|link| {
        let link = link.split(')').next().unwrap_or_default();
        let (name, file) = link.split_once("`](../../").unwrap();
        let source = fs::read_to_string(checkout().join(file)).unwrap();
        assert!(source.contains(&format!("fn {name}(")), "{file} has no test {name}");
        name
    });
    links.collect()
}

#[test]
fn each_feature_in_the_comparison_with_other_operators_names_a_test_that_exists() {
    let page = fs::read_to_string(checkout().join("docs/reference/compare.md")).unwrap();
    let (features, tests) = page.split_once("\n## Our tests\n").unwrap();
    let features = table_rows(features).filter(|row| row[1] == "yes");
    let features: BTreeSet<&str> = features.map(|row| row[0]).collect();
    let mut tested = BTreeSet::new();
    // Not the heading and the line below it.
    for row in table_rows(tests).skip(2) {
        assert!(!linked_tests(row[1]).is_empty(), "no test is about this: {}", row[0]);
        tested.insert(row[0]);
    }
    assert_eq!(
        features, tested,
        "docs/reference/compare.md says yes to what is on the left, and has tests of what is on the right"
    );
}

/// Crates that decide: they may not depend on crates that do IO, read clocks or draw random numbers.
const PURE: [&str; 13] = [
    "althing-kv",
    "althing-bolt",
    "althing-raft",
    "althing-slots",
    "althing-wal",
    "althing-store",
    "althing-shard",
    "althing-auth",
    "althing-routing",
    "althing-plan",
    "althing-insight",
    "althing-lincheck",
    "althing-sim",
];
const IMPURE: [&str; 6] = ["tokio", "reqwest", "rand", "getrandom", "chrono", "axum"];

fn packages() -> Vec<Value> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["metadata", "--no-deps", "--format-version=1", "--offline"])
        .current_dir(checkout());
    let metadata: Value = serde_json::from_str(&run(&mut cargo).unwrap()).unwrap();
    metadata["packages"].as_array().unwrap().clone()
}

/// What a package's own code depends on; its tests may use more.
fn dependencies(package: &Value) -> BTreeSet<String> {
    let all = package["dependencies"].as_array().unwrap().iter();
    all.filter(|dependency| dependency["kind"] != "dev")
        .map(|dependency| dependency["name"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn dependencies_point_one_way() {
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let packages = packages();
    let ours: BTreeSet<&str> = packages
        .iter()
        .map(|package| package["name"].as_str().unwrap())
        .collect();
    for package in &packages {
        let name = package["name"].as_str().unwrap();
        let allowed = allowed
            .get(name)
            .unwrap_or_else(|| panic!("{name} is new: say in ARROWS what it uses"));
        let mut used = dependencies(package);
        used.retain(|dependency| ours.contains(dependency.as_str()));
        let allowed: BTreeSet<String> = allowed.iter().map(|allowed| (*allowed).to_owned()).collect();
        assert_eq!(
            used, allowed,
            "{name} uses the crates on the left, and ARROWS has those on the right"
        );
    }
}

/// The engine, and the crates that only members and the simulator are built with.
const ENGINE: [&str; 7] = [
    "althing-raft",
    "althing-wal",
    "althing-store",
    "althing-shard",
    "althing-routing",
    "althing-sim",
    "althing-api",
];

/// These crates, and all that crates of ours among them depend on, directly or not.
fn built_with(packages: &[Value], crates: BTreeSet<String>) -> BTreeSet<String> {
    let mut pending = Vec::from_iter(crates);
    let mut reached = BTreeSet::new();
    while let Some(name) = pending.pop() {
        let package = packages.iter().find(|package| package["name"] == name);
        if reached.insert(name) {
            pending.extend(package.into_iter().flat_map(dependencies));
        }
    }
    reached
}

#[test]
fn a_change_of_the_engine_rebuilds_no_crate_and_no_test_in_e2e() {
    let packages = packages();
    let e2e = checkout().join("e2e");
    let is_in_e2e = |package: &&Value| Path::new(package["manifest_path"].as_str().unwrap()).starts_with(&e2e);
    let in_e2e: Vec<&Value> = packages.iter().filter(is_in_e2e).collect();
    assert!(!in_e2e.is_empty(), "no crate is in {}", e2e.display());
    for package in in_e2e {
        let direct = package["dependencies"].as_array().unwrap().iter();
        let direct = direct.map(|dependency| dependency["name"].as_str().unwrap().to_owned());
        let used = built_with(&packages, direct.collect());
        for engine in ENGINE {
            assert!(
                !used.contains(engine),
                "{} is built with {engine}: use althing-proto or althing-lincheck, or run the binary",
                package["name"]
            );
        }
    }
}

#[test]
fn a_change_of_the_store_rebuilds_neither_api_nor_auth_nor_backup() {
    let packages = packages();
    for name in ["althing-api", "althing-auth", "althing-backup"] {
        let used = built_with(&packages, [name.to_owned()].into());
        assert!(
            used.contains("althing-kv") && !used.contains("althing-store"),
            "{name} must take its types from althing-kv, without althing-store: {used:?}"
        );
    }
}

#[test]
fn end_to_end_tests_import_nothing_from_the_benchmarks() {
    for file in sources(&checkout().join("e2e/tests")) {
        let source = fs::read_to_string(&file).unwrap();
        // In two parts, so that this file does not match.
        assert!(
            !source.contains(concat!("bench", "::")),
            "{} uses the benchmarks: move what it needs to the harness",
            file.display()
        );
    }
}

/// The words of a text between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// What the last column of ARCHITECTURE.md's code map says: for each crate, the crates of ours that it uses.
fn documented_arrows() -> BTreeMap<String, BTreeSet<String>> {
    let text = fs::read_to_string(checkout().join("ARCHITECTURE.md")).unwrap();
    let code_map = text.split("\n| folder | crate |").nth(1).unwrap();
    let mut arrows = BTreeMap::new();
    for row in code_map.lines().take_while(|line| !line.is_empty()) {
        let cells: Vec<&str> = row.split('|').collect();
        if let [_, _, name, _, _, uses, _] = cells[..]
            && let Some(name) = quoted(name).next()
        {
            let uses = quoted(uses).map(|used| format!("althing-{used}"));
            arrows.insert(name.to_owned(), uses.collect());
        }
    }
    arrows
}

#[test]
fn the_code_map_has_every_arrow() {
    let arrows = ARROWS.iter().copied().map(|(name, uses)| {
        let uses = uses.iter().map(|used| (*used).to_owned());
        (name.to_owned(), uses.collect::<BTreeSet<_>>())
    });
    assert_eq!(
        documented_arrows(),
        arrows.collect::<BTreeMap<_, _>>(),
        "ARCHITECTURE.md has what is on the left, and ARROWS what is on the right"
    );
}

#[test]
fn crates_that_decide_have_no_clock_no_network_and_no_dice() {
    for package in packages()
        .iter()
        .filter(|package| PURE.contains(&package["name"].as_str().unwrap()))
    {
        for impure in IMPURE {
            assert!(
                !dependencies(package).contains(impure),
                "{} depends on {impure}",
                package["name"]
            );
        }
    }
}

/// The crates with `unsafe` code; the workspace's lints forbid it, and what is forbidden cannot be allowed again.
const UNSAFE: [&str; 3] = ["althing-slots", "althing-fsync", "althing-allocator"];

#[test]
fn every_crate_takes_the_workspaces_lints() {
    for package in packages() {
        let path = package["manifest_path"].as_str().unwrap();
        let manifest = fs::read_to_string(path).unwrap();
        if UNSAFE.contains(&package["name"].as_str().unwrap()) {
            for lint in [
                "unsafe_code = \"deny\"",
                "unsafe_op_in_unsafe_fn = \"deny\"",
                "undocumented_unsafe_blocks = \"deny\"",
                "missing_docs = \"warn\"",
                "wildcard_enum_match_arm = \"warn\"",
            ] {
                assert!(manifest.contains(lint), "{path} does not say `{lint}`");
            }
            continue;
        }
        assert!(
            manifest.contains("[lints]\nworkspace = true"),
            "{path} does not say `[lints] workspace = true`"
        );
    }
}

/// A workspace cannot take lints and versions from another one.
#[test]
fn the_workspace_of_sql_has_the_lints_and_the_version_of_ours() {
    let read = |path: &str| fs::read_to_string(checkout().join(path)).unwrap();
    let (ours, sql) = (read("Cargo.toml"), read("sql/Cargo.toml"));
    let section = |manifest: &str, name: &str| {
        let rest = manifest.split(&format!("\n[{name}]\n")).nth(1).unwrap().to_owned();
        rest.split("\n\n").next().unwrap().to_owned()
    };
    for lints in ["workspace.lints.rust", "workspace.lints.clippy"] {
        assert_eq!(section(&ours, lints), section(&sql, lints), "{lints}");
    }
    let package = section(&sql, "package");
    for line in section(&ours, "workspace.package").lines() {
        assert!(package.contains(line), "sql/Cargo.toml does not say `{line}`");
    }
}

/// The lock file names everything that a member, the operator or the command line is built with.
#[test]
fn only_the_workspace_of_sql_has_its_libraries() {
    let has = |lock: &str, library: &str| {
        let lock = fs::read_to_string(checkout().join(lock)).unwrap();
        lock.contains(&format!("\nname = \"{library}"))
    };
    for library in ["datafusion", "arrow", "parquet", "pgwire", "sqlparser"] {
        assert!(
            has("sql/Cargo.lock", library) && !has("Cargo.lock", library),
            "{library}"
        );
    }
}

/// The top-level modules of `node/src`, lowest first, each with the modules that it may use. All of them must stand above it in this table,
/// so the modules cannot import each other in a circle.
const NODE_MODULES: [(&str, &[&str]); 27] = [
    ("clock", &[]),
    ("config", &[]),
    ("health", &[]),
    ("log_output", &[]),
    ("mailbox", &[]),
    ("memory_limit", &["config"]),
    ("permissions", &[]),
    ("net", &["config", "permissions"]),
    ("node_info", &[]),
    ("runtime", &["log_output"]),
    ("telemetry", &["config", "log_output"]),
    ("setup", &["clock", "config", "memory_limit", "node_info", "telemetry"]),
    ("storage", &["clock", "config", "permissions", "setup", "telemetry"]),
    (
        "replica",
        &[
            "clock",
            "config",
            "log_output",
            "mailbox",
            "memory_limit",
            "runtime",
            "setup",
            "storage",
            "telemetry",
        ],
    ),
    (
        "transport",
        &[
            "clock",
            "mailbox",
            "memory_limit",
            "net",
            "node_info",
            "replica",
            "setup",
            "storage",
            "telemetry",
        ],
    ),
    ("activity", &["clock"]),
    (
        "platform",
        &[
            "activity",
            "clock",
            "memory_limit",
            "node_info",
            "replica",
            "runtime",
            "setup",
            "storage",
            "telemetry",
            "transport",
        ],
    ),
    (
        "diagnostics",
        &[
            "clock",
            "config",
            "health",
            "memory_limit",
            "net",
            "platform",
            "replica",
            "setup",
            "storage",
            "telemetry",
            "transport",
        ],
    ),
    (
        "service",
        &[
            "activity",
            "config",
            "diagnostics",
            "health",
            "memory_limit",
            "net",
            "node_info",
            "platform",
            "replica",
            "setup",
            "storage",
            "telemetry",
            "transport",
        ],
    ),
    (
        "client",
        &[
            "clock",
            "diagnostics",
            "health",
            "net",
            "node_info",
            "platform",
            "replica",
            "runtime",
            "service",
            "setup",
            "storage",
            "telemetry",
        ],
    ),
    (
        "integrity",
        &[
            "clock",
            "config",
            "platform",
            "runtime",
            "service",
            "storage",
            "transport",
        ],
    ),
    ("peer_service", &["diagnostics", "integrity", "platform", "transport"]),
    ("join", &["node_info", "platform", "replica", "storage", "transport"]),
    ("formation", &["config", "join", "node_info", "transport"]),
    (
        "admin",
        &[
            "activity",
            "clock",
            "config",
            "diagnostics",
            "join",
            "net",
            "platform",
            "service",
            "storage",
            "telemetry",
            "transport",
        ],
    ),
    (
        "node",
        &[
            "admin",
            "client",
            "clock",
            "config",
            "formation",
            "health",
            "integrity",
            "join",
            "log_output",
            "net",
            "node_info",
            "peer_service",
            "platform",
            "replica",
            "runtime",
            "service",
            "setup",
            "storage",
            "telemetry",
            "transport",
        ],
    ),
    (
        "etcd",
        &[
            "clock",
            "config",
            "diagnostics",
            "formation",
            "log_output",
            "node",
            "permissions",
            "platform",
            "service",
            "storage",
            "telemetry",
        ],
    ),
];

/// The Rust files in a folder and all folders in it.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Crates whose tests are modules of one program name them in `tests/main.rs`. Cargo ignores all other files there.
#[test]
fn every_file_of_tests_belongs_to_a_program() {
    for package in packages() {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        if !fs::read_to_string(manifest).unwrap().contains("\nautotests = false\n") {
            continue;
        }
        let folder = manifest.with_file_name("tests");
        let main = fs::read_to_string(folder.join("main.rs")).unwrap();
        let targets = package["targets"].as_array().unwrap();
        for file in sources(&folder) {
            let inner = file.strip_prefix(&folder).unwrap();
            let first = inner.components().next().unwrap();
            let module = Path::new(&first).file_stem().unwrap().to_str().unwrap();
            let is_module = main.lines().any(|line| line == format!("mod {module};"));
            let program = folder.join(first);
            let is_program = targets
                .iter()
                .any(|target| Path::new(target["src_path"].as_str().unwrap()).starts_with(&program));
            assert!(
                is_module || is_program,
                "{} never runs: name it in {}",
                file.display(),
                folder.join("main.rs").display()
            );
        }
    }
}

/// The first segments of what follows `crate::` in a source: of one path, or of all paths in braces.
fn first_segments(path: &str) -> Vec<&str> {
    fn segment(path: &str) -> &str {
        let path = path.trim_start();
        let end = path.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
        &path[..end.unwrap_or(path.len())]
    }
    let Some(group) = path.strip_prefix('{') else {
        return vec![segment(path)];
    };
    let (mut segments, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, letter) in group.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                segments.push(segment(&group[start..at]));
                start = at + 1;
                if letter == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    // After a trailing comma.
    segments.retain(|segment| !segment.is_empty());
    segments
}

/// A source without its comments and its tests, which stand at its end.
fn shipped_code(source: &str) -> String {
    let shipped = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: Vec<&str> = shipped
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect();
    code.join("\n")
}

/// The top-level modules that the shipped code of a source names.
fn modules_used(source: &str) -> BTreeSet<String> {
    let code = shipped_code(source);
    let paths = code.split("crate::").skip(1);
    paths.flat_map(first_segments).map(str::to_owned).collect()
}

#[test]
fn modules_of_the_node_use_only_modules_below_them() {
    let folder = checkout().join("node/src");
    let mut used: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in sources(&folder) {
        let inner = file.strip_prefix(&folder).unwrap();
        let module = inner.components().next().unwrap().as_os_str().to_str().unwrap();
        let module = module.trim_end_matches(".rs");
        // The program and the crate's root name modules and have no code that others use.
        if ["main", "lib"].contains(&module) || file.ends_with("tests.rs") {
            continue;
        }
        let modules = modules_used(&fs::read_to_string(&file).unwrap());
        used.entry(module.to_owned()).or_default().extend(modules);
    }
    let mut below: Vec<&str> = Vec::new();
    for (module, allowed) in NODE_MODULES {
        for lower in allowed {
            assert!(
                below.contains(lower),
                "NODE_MODULES lets {module} use {lower}, which does not stand above it: that allows a circle"
            );
        }
        let used = used.remove(module);
        let used = used.unwrap_or_else(|| panic!("NODE_MODULES names {module}, which is not in node/src"));
        for other in used.iter().filter(|other| *other != module) {
            assert!(
                allowed.contains(&other.as_str()),
                "{module} uses {other}, but NODE_MODULES has no such arrow: move the definition down, or hand the value over"
            );
        }
        below.push(module);
    }
    assert!(
        used.is_empty(),
        "say in NODE_MODULES what these may use: {:?}",
        used.keys()
    );
}

/// Types that accept and open connections. What holds for every connection, such as TLS, has one place as long as only `node/src/net`
/// names them.
const SOCKETS: [&str; 5] = ["TcpListener", "TcpSocket", "TcpStream", "UnixListener", "UnixStream"];

#[test]
fn only_the_net_folder_of_the_node_names_sockets() {
    let folder = checkout().join("node/src");
    for file in sources(&folder) {
        let inner = file.strip_prefix(&folder).unwrap();
        if inner.starts_with("net") || file.ends_with("tests.rs") {
            continue;
        }
        let code = shipped_code(&fs::read_to_string(&file).unwrap());
        for socket in SOCKETS {
            assert!(
                !code.contains(socket),
                "{} names {socket}: accept connections by net/accept.rs, open them by net/connect.rs",
                inner.display()
            );
        }
    }
}

#[test]
fn modules_are_found_in_single_paths_in_braces_and_in_code() {
    let source = "
        use crate::{admin, replica::{message::Job, shared}, storage::error::NodeError,};
        // use crate::comment;
        fn f() -> crate::telemetry::Tracer {}
#[cfg(test)]
mod tests {
    use crate::config::RunArgs;
}";
    let expected = ["admin", "replica", "storage", "telemetry"].map(str::to_owned);
    assert_eq!(modules_used(source), BTreeSet::from(expected));
}
