use althing_harness::paths::checkout;

use super::*;

const SCOPES: [(&str, &Scope); 10] = [
    ("alerts", &scopes::ALERT_RULES),
    ("cli", &scopes::CLI),
    ("codegen", &scopes::GENERATED_CODE),
    ("sim", &scopes::SIMULATOR),
    ("bench", &scopes::BENCHMARKS),
    ("core", &scopes::CORE_SCENARIOS),
    ("scenarios", &scopes::ALL_SCENARIOS),
    ("sql", &scopes::SQL),
    ("playground", &scopes::PLAYGROUND),
    ("admin", &scopes::ADMIN_PAGE),
];

fn selected(file: Option<&str>) -> Vec<&'static str> {
    let changes = ChangeSet {
        graph: PackageGraph::read(checkout()).unwrap(),
        files: file.map(|file| vec![file.to_owned()]),
    };
    let scopes = SCOPES.iter().filter(|(_, scope)| changes.reason_for(scope).is_some());
    scopes.map(|(name, _)| *name).collect()
}

#[test]
fn a_file_selects_the_checks_that_are_built_from_it_or_read_it() {
    for (file, expected) in [
        ("node/store/src/sled_store.rs", "sim core playground"),
        ("node/backup/src/work/restore.rs", "cli bench core scenarios sql"),
        ("node/src/net/tls/mod.rs", "bench core scenarios sql admin"),
        ("operator/src/main.rs", "core scenarios"),
        ("charts/althing/rules/althing.yaml", "alerts bench core scenarios"),
        ("node/sim/tests/mutants.rs", "sim"),
        ("sql/src/main.rs", "sql"),
        ("node/store/tests/main.rs", ""),
        ("README.md", ""),
        (BASELINE, ""),
    ] {
        assert_eq!(selected(Some(file)).join(" "), expected, "{file}");
    }
}

#[test]
fn an_unknown_file_or_baseline_selects_everything() {
    let files = [
        "Cargo.lock",
        ".ci/run",
        "new/file",
        "e2e/new/file",
        "e2e/xtask/src/main.rs",
    ];
    for file in files.map(Some).into_iter().chain([None]) {
        assert_eq!(selected(file).len(), SCOPES.len(), "{file:?}");
    }
}

#[test]
fn every_path_of_a_scope_exists() {
    let paths = SCOPES.iter().flat_map(|(_, scope)| scope.paths);
    for path in paths.chain(KNOWN_PATHS).chain(SELECT_ALL) {
        assert!(checkout().join(path).exists(), "{path}");
    }
}

#[test]
#[ignore = "needs git"]
fn moved_edited_and_new_files_differ_from_the_baseline() {
    let directory = tempfile::tempdir().unwrap();
    let script = "git init -q && git config user.name test && git config user.email test@example.com && mkdir .ci
        for file in same moved edited; do echo $file > $file; done
        git add . && git commit -qm one && git rev-parse HEAD > .ci/baseline
        git mv moved there && git commit -qm two && echo more >> edited";
    run(Command::new("sh").args(["-ec", script]).current_dir(&directory)).unwrap();
    let changed = || changed_files(directory.path());
    assert_eq!(changed().unwrap().unwrap(), ["edited", "moved", "there", BASELINE]);
    fs::write(directory.path().join(BASELINE), "1".repeat(40)).unwrap();
    assert_eq!(changed().unwrap(), None);
    fs::write(directory.path().join(BASELINE), "HEAD").unwrap();
    assert!(changed().unwrap_err().to_string().contains("full hash"));
}
