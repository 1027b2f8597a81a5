//! What each long check depends on.

/// The inputs of a check. Packages count with all that they depend on.
pub(crate) struct Scope {
    /// Packages whose binaries or libraries it runs.
    pub(super) built: &'static [&'static str],
    /// Packages whose tests or examples it runs.
    pub(super) tested: &'static [&'static str],
    /// Files and directories that it reads, and that Cargo does not know of.
    pub(super) paths: &'static [&'static str],
    /// Dependencies that do not select it.
    pub(super) except: &'static [&'static str],
}

const NOTHING: Scope = Scope {
    built: &[],
    tested: &[],
    paths: &[],
    except: &[],
};

/// What runs the checks. A file that is neither in a package nor in [`KNOWN_PATHS`] selects all checks too.
pub(super) const SELECT_ALL: &[&str] = &["e2e/xtask"];

/// These select only the scopes that name them.
pub(super) const KNOWN_PATHS: &[&str] = &[
    ".ci/baseline",
    ".github",
    "LICENSE",
    "charts",
    "docs",
    "e2e/browser",
    "e2e/clients",
    "e2e/differential",
    "e2e/sql",
    "e2e/tests",
    "manifests",
];

/// The crates below the node's interfaces. The simulator, the tests with real members and [`CORE_SCENARIOS`] run after a
/// change of these. Checks that only use a member to test something else wait for `--all`.
const ENGINE: &[&str] = &[
    "althing-fsync",
    "althing-raft",
    "althing-routing",
    "althing-shard",
    "althing-store",
    "althing-wal",
];

pub(crate) const ALERT_RULES: Scope = Scope {
    paths: &["charts/althing/rules"],
    ..NOTHING
};

pub(crate) const CLI: Scope = Scope {
    built: &["althing"],
    ..NOTHING
};

pub(crate) const GENERATED_CODE: Scope = Scope {
    built: &["althing-proto"],
    ..NOTHING
};

pub(crate) const SIMULATOR: Scope = Scope {
    tested: &["althing-sim"],
    paths: &["docs/internals/simulator.md"],
    ..NOTHING
};

pub(crate) const BENCHMARKS: Scope = Scope {
    built: &["althing", "althing-node"],
    tested: &["althing-bench"],
    paths: &["charts", "docs/bench"],
    except: ENGINE,
};

pub(crate) const CORE_SCENARIOS: Scope = Scope {
    built: &["althing", "althing-node", "althing-operator", "althing-harness"],
    paths: &[
        "charts",
        "manifests",
        "docs/start",
        "e2e/tests/bed.rs",
        "e2e/tests/kubernetes",
    ],
    ..NOTHING
};

pub(crate) const ALL_SCENARIOS: Scope = Scope {
    except: ENGINE,
    ..CORE_SCENARIOS
};

pub(crate) const SQL: Scope = Scope {
    built: &["althing", "althing-node", "althing-harness"],
    tested: &["althing-sql"],
    paths: &["docs/use/sql.md", "e2e/sql", "e2e/tests/clients"],
    except: ENGINE,
};

pub(crate) const PLAYGROUND: Scope = Scope {
    built: &["althing-playground", "althing-harness"],
    paths: &["docs/internals/simulator.md", "e2e/browser"],
    ..NOTHING
};

pub(crate) const ADMIN_PAGE: Scope = Scope {
    built: &["althing-node", "althing-harness"],
    paths: &["e2e/browser", "playground/edge"],
    except: ENGINE,
    ..NOTHING
};
