//! The parts of `cargo xtask long`: all checks that a landing does not wait for. They need root, and what `cargo xtask setup` installs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use althing_harness::command::{self, run_inherited};
use althing_harness::{paths, prebuilt};
use clap::ValueEnum;

use super::{Check, CheckResult, CheckRun, Suite, cargo, product};
use crate::test_build;
use crate::{apiserver, applications, browser, codegen, e2e, edge, playground, sql, tool};

/// Each is meant to take under an hour on two cores, once the workspace is built.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Part {
    /// All scenarios on real Kubernetes clusters, with IPv6, and with their state in Althing
    Kubernetes,
    /// The static release build in Kubernetes: the user's story, and the long scenarios
    Release,
    /// Rolling upgrades from released commits, and large clusters of processes
    Upgrades,
    /// The model test of tenants: 100 sequences of deletions, rollbacks and faults
    Tenants,
    /// The same for 100 sequences of moves between two clusters
    Migrations,
    /// 200 sequences of backups to a real S3 server, with outages and an expiry rule
    Backups,
    /// The model test of two sites: 100 sequences of promotions, outages and total losses
    Sites,
    /// etcd's clients, flags and data directories, and kube-apiserver's tests of its storage
    Etcd,
    /// Applications that keep their state in etcd
    Applications,
    /// The product's random tests with all their cases, and the chaos runs
    Search,
    /// All tests of the simulator, with all their seeds
    Simulator,
    /// Damaged volumes, power cuts, and the manual's recoveries
    Durability,
    /// Memory limits, many tenants, hot keys and a planner of 1,000 members
    Limits,
    /// althing-sql
    Sql,
    /// The playground, the admin page and the edge cache, in a browser; the dashboards in Grafana's library
    Web,
    /// Benchmarks, instruction counts, generated code, the small CLI and the fuzz targets
    Tools,
}

impl Part {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    pub(super) fn name(self) -> String {
        let value = self.to_possible_value().expect("invariant: no part is skipped");
        value.get_name().to_owned()
    }

    pub(super) fn checks(self) -> &'static [Check] {
        match self {
            Self::Kubernetes => KUBERNETES,
            Self::Release => RELEASE,
            Self::Upgrades => UPGRADES,
            Self::Tenants => TENANTS,
            Self::Migrations => MIGRATIONS,
            Self::Backups => BACKUPS,
            Self::Sites => SITES,
            Self::Etcd => ETCD,
            Self::Applications => APPLICATIONS,
            Self::Search => SEARCH,
            Self::Simulator => SIMULATOR,
            Self::Durability => DURABILITY,
            Self::Limits => LIMITS,
            Self::Sql => SQL,
            Self::Web => WEB,
            Self::Tools => TOOLS,
        }
    }
}

const KUBERNETES: &[Check] = &[Check::tests_with(
    "scenarios",
    Suite::Ignored("(binary_id(althing-e2e::bed) | binary_id(althing-e2e::kubernetes)) - LONG"),
    |run, suite| Ok(e2e::run(&e2e::Options::of(suite.filterset()?), &mut run.summaries)?),
)];

const RELEASE: &[Check] = &[
    Check::tests_with("release-story", Suite::Ignored(e2e::STORY), release_scenarios),
    Check::tests_with(
        "long-scenarios",
        Suite::Ignored("binary_id(althing-e2e::kubernetes) & LONG"),
        release_scenarios,
    ),
];

const UPGRADES: &[Check] = &[Check::tests(
    "upgrades",
    Suite::Ignored("package(althing-compat) & LONG"),
)];

const TENANTS: &[Check] = &[Check::tests(
    "tenant-search",
    Suite::Ignored("binary_id(althing-e2e::tenants) & LONG - test(/^migrations::/)"),
)];

const MIGRATIONS: &[Check] = &[Check::tests(
    "migration-search",
    Suite::Ignored("binary_id(althing-e2e::tenants) & LONG & test(/^migrations::/)"),
)];

const BACKUPS: &[Check] = &[Check::tests_with(
    "backup-search",
    Suite::Ignored("binary_id(althing-transfer::backup_search) - test(/^sites::/)"),
    with_minio,
)];

const SITES: &[Check] = &[Check::tests_with(
    "site-search",
    Suite::Ignored("binary_id(althing-transfer::backup_search) & test(/^sites::/)"),
    with_minio,
)];

fn with_minio(run: &mut CheckRun, suite: Suite) -> CheckResult {
    let mut runner = suite.runner()?;
    runner.env("MINIO", prebuilt::MINIO.path("minio")?);
    run.run_tests(runner)
}

const ETCD: &[Check] = &[
    Check::tests(
        "clients",
        Suite::Ignored("binary_id(althing-e2e::clients) - test(/^(sql::|rollback::patroni_)/)"),
    ),
    Check::tests("drop-in", Suite::Ignored("binary_id(althing-e2e::drop_in)")),
    Check::task("apiserver-tests", |_| Ok(apiserver::check()?)),
];

const APPLICATIONS: &[Check] = &[
    Check::task("applications", |_| Ok(applications::run_with(&node()?, "")?)),
    Check::tests(
        "patroni-rollback",
        Suite::Ignored("binary_id(althing-e2e::clients) & test(/^rollback::patroni_/)"),
    ),
];

const SEARCH: &[Check] = &[
    Check::tests("full-search", product::TESTS),
    Check::tests("full-checker-search", Suite::Plain("package(althing-lincheck)")),
    Check::tests("chaos", Suite::All("binary_id(althing-e2e::chaos)")),
];

const SIMULATOR: &[Check] = &[Check::tests("simulator", Suite::All("package(althing-sim)"))];

const DURABILITY: &[Check] = &[Check::tests(
    "durability",
    Suite::Ignored("PRODUCT & LONG & test(/^(damage|healing|power_cut|recovery_manual)::/)"),
)];

const LIMITS: &[Check] = &[Check::tests(
    "limits",
    Suite::Ignored(
        "PRODUCT & LONG & test(/^(hot_prefix|large_clusters|many_tenants|memory_limit|sequencer_cost|sickness)::/)",
    ),
)];

const SQL: &[Check] = &[Check::tests_with("sql", Suite::Ignored(sql::CLIENT_TESTS), |run, _| {
    Ok(sql::check(&mut run.summaries)?)
})];

const WEB: &[Check] = &[
    Check::task("playground", |_| Ok(playground::check()?)),
    Check::task("admin-page", |_| Ok(browser::check(&node()?)?)),
    Check::task("edge", |_| Ok(edge::check(&node()?)?)),
    Check::tests(
        "dashboards",
        Suite::Ignored("binary_id(althing-e2e::observability) & LONG"),
    ),
];

const TOOLS: &[Check] = &[
    Check::tests("benchmarks", Suite::Ignored("package(althing-bench)")),
    // The landing set has it among its tests with tools.
    Check::tests(
        "alert-rules",
        Suite::Ignored("binary_id(althing-e2e::observability) & test(/^alerts::promtool_/)"),
    ),
    Check::task("instructions", |_| instructions()),
    // `cargo althing` builds the CLI without its client for Kubernetes, and no other check does.
    Check::task("local-cli", |_| {
        cargo(&[
            "clippy",
            "--package=althing",
            "--no-default-features",
            "--locked",
            "--quiet",
            "--",
            "-Dwarnings",
        ])
    }),
    Check::task("generated-code", |_| Ok(codegen::run(true)?)),
    Check::task("fuzz-targets", |_| fuzz_targets()),
];

fn node() -> althing_harness::Result<PathBuf> {
    test_build::binary("althing-node")
}

fn release_scenarios(run: &mut CheckRun, suite: Suite) -> CheckResult {
    let options = e2e::Options::of(suite.filterset()?).on_one_bed().with_release_build();
    Ok(e2e::run(&options, &mut run.summaries)?)
}

fn instructions() -> CheckResult {
    let mut bench = Command::new(test_build::binary("althing-bench")?);
    Ok(run_inherited(bench.args(["bench", "instructions", "--check"]))?)
}

/// Builds and lints them, with the versions of the product's libraries.
fn fuzz_targets() -> CheckResult {
    let directory = paths::checkout().join("node/fuzz");
    fs::copy(paths::checkout().join("Cargo.lock"), directory.join("Cargo.lock"))?;
    let mut build = command::linting_cargo();
    build
        .args(["build", "--bins"])
        .env("CARGO_TARGET_DIR", tool::target_folder().join("fuzz"))
        .env("CLIPPY_ARGS", "-Dwarnings");
    Ok(run_inherited(build.current_dir(directory))?)
}
