//! The project's task runner, `cargo xtask <task>`. It builds quickly because it depends only on the harness without
//! its features; tasks that need more are binaries of other crates, to which it passes their arguments.
#![allow(clippy::disallowed_methods, reason = "measures how long tasks take")]

mod apiserver;
mod applications;
mod browser;
mod chaos;
mod checks;
mod cluster;
mod codegen;
mod differential;
mod durability;
mod e2e;
mod edge;
mod forward;
mod images;
mod lint;
mod nextest;
mod pictures;
mod playground;
mod setup;
mod sim;
mod some_tests;
mod sql;
mod test_build;
mod tool;

use std::error::Error;
use std::process::{Command, ExitCode};

use althing_harness::command::{self, run_inherited};
use althing_harness::{clients, paths};
use clap::{Parser, Subcommand};

use crate::checks::CheckSet;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "The project's task runner")]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run a real Kubernetes with three nodes on this machine, to try things out.
    #[command(subcommand)]
    Cluster(cluster::Task),
    /// Build the project's images, and import them into the cluster that `cluster up` has started, if there is one.
    Images {
        #[command(flatten)]
        which: cluster::Which,
        /// Folder with althing, althing-node and althing-operator, instead of building them.
        #[arg(long)]
        programs: Option<std::path::PathBuf>,
    },
    /// Format, lint and test the product, with real members. Needs only Rust and a C compiler.
    Test {
        #[command(flatten)]
        selection: some_tests::Selection,
        #[command(flatten)]
        options: checks::Options,
    },
    /// Run the checks that every landing adds to `test`: lints, recorded seeds, a real Kubernetes. Needs root and `setup --landing`.
    Ci(checks::Options),
    /// Run parts of the checks that a landing does not wait for. Needs root and `setup`.
    Long {
        #[arg(value_name = "PART")]
        parts: Vec<checks::Part>,
        #[command(flatten)]
        options: checks::Options,
    },
    /// Look the dependencies up in today's database of security advisories.
    Advisories,
    /// Install what the checks need besides Rust: Kubernetes, etcd, clients, Chromium, linters. Starts no service.
    Setup {
        /// Install only what `test` and `ci` use.
        #[arg(long)]
        landing: bool,
    },
    /// Check the GitHub workflows, the shell scripts and the JavaScript files.
    Lint,
    /// Run benchmarks.
    Bench(forward::Arguments),
    /// Run the tests that need a real Kubernetes, on clusters that are deleted afterwards.
    E2e(e2e::Options),
    /// Run real processes on loopback under faults, and check what their clients saw.
    Chaos(chaos::Options),
    /// Cause the fault of each alert, or work for an hour without one, while a real Prometheus evaluates the rules.
    Alerts(forward::Arguments),
    /// Run random programs against etcd and Althing, and compare the answers.
    Differential(differential::Options),
    /// Run kube-apiserver's own tests of its storage with Althing in place of etcd.
    ApiserverTests(apiserver::Options),
    /// Run applications that keep their state in etcd, such as Patroni, with Althing in its place.
    Applications(applications::Options),
    /// Build programs that use clients of etcd, and run them with a member of Althing.
    Clients,
    /// Run the simulator's seeds, in release mode on all cores; without arguments, 200 new ones in each profile.
    Sim(sim::Arguments),
    /// Build the page that runs the simulator in a browser, and serve it on this machine.
    Playground(playground::Options),
    /// Build the cache for the edge as a WASI component; try the cache in Node.js, wasmtime and the admin page, and measure it.
    Edge(edge::Options),
    /// Build and test `althing-sql`, and ask it with psql and other clients.
    Sql(sql::Options),
    /// Cut the power of a recorded node at many points, start a node on each disk image, and look for lost data.
    PowerCut {
        /// Number of disk images.
        #[arg(long, default_value_t = 300)]
        images: u32,
    },
    /// Measure how long a member with much data takes until it serves; arguments go to the measuring program.
    Recovery {
        /// --keys, --value-bytes, --starts, --dir, --cold
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Overwrite keys at a constant rate with compactions in between, and show the size of the state store; arguments
    /// go to the measuring program.
    History {
        /// --seconds, --keys, --value-bytes, --rate, --clients, --compact-seconds, --endpoint, --node, --dir
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Write the dashboards of the chart, and render manifests/install.yaml and the bundle in manifests/olm from it.
    Manifests(forward::Arguments),
    /// Draw the dashboards for the docs, with the data of a real cluster.
    Pictures(pictures::Options),
    /// Use the admin page and the playground in headless Chromium, and save pictures of them for the docs.
    Browser(browser::Options),
    /// Make all files of a release: programs, images, chart, manifests, list of packages, checksums.
    Dist(forward::Arguments),
    /// Remove the test beds of a run when its process ends; started by `e2e`.
    #[command(hide = true)]
    Guard {
        /// Id of the process to wait for.
        pid: u32,
    },
    /// Generate the Rust code of node/api/proto from the .proto files.
    Codegen {
        /// Change nothing, and fail if the files are not up to date.
        #[arg(long)]
        check: bool,
    },
}

fn main() -> ExitCode {
    match run(Cli::parse().task) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<ExitCode, Box<dyn Error>> {
    match task {
        Task::Cluster(task) => cluster::run(task).map_err(Into::into),
        Task::Bench(arguments) => Err(forward::exec("althing-bench", "bench", &arguments).into()),
        Task::Images { which, programs } => images::run(&which, programs.as_deref()).map_err(Into::into),
        Task::Test { selection, .. } if selection.is_given() => done(some_tests::run(&selection)),
        Task::Test { options, .. } => checks::run(&[CheckSet::Product], &options).map(exit_code),
        Task::Ci(options) => checks::run(&[CheckSet::Landing], &options).map(exit_code),
        Task::Long { parts, options } => {
            let sets: Vec<CheckSet> = parts.into_iter().map(CheckSet::Long).collect();
            checks::run(&sets, &options).map(exit_code)
        }
        Task::Advisories => done(run_inherited(&mut tool::deny(paths::checkout(), &["advisories"])?)),
        Task::Setup { landing } => done(setup::run(landing)),
        Task::Lint => done(
            lint::workflows()
                .and_then(|()| lint::shell())
                .and_then(|()| lint::javascript()),
        ),
        Task::E2e(options) => done(end_to_end(&options)),
        Task::Chaos(options) => done(chaos::run(&options)),
        Task::Alerts(arguments) => Err(forward::exec("althing-bench", "alerts", &arguments).into()),
        Task::Differential(options) => done(differential::run(&options)),
        Task::ApiserverTests(options) => done(apiserver::run(&options)),
        Task::Applications(options) => done(applications::run(&options)),
        Task::Clients => done(use_clients()),
        Task::Sim(arguments) => sim::run(&arguments).map_err(Into::into),
        Task::Playground(options) => done(playground::run(&options)),
        Task::Edge(options) => done(edge::run(&options)),
        Task::Sql(options) => done(sql::run(&options)),
        Task::PowerCut { images } => done(durability::power_cut(images)),
        Task::Recovery { args } => done(durability::recovery(&args)),
        Task::History { args } => done(durability::history(&args)),
        Task::Manifests(arguments) => Err(forward::exec("althing-dist", "manifests", &arguments).into()),
        Task::Pictures(options) => done(pictures::run(&options)),
        Task::Browser(options) => done(browser::run(&options)),
        Task::Dist(arguments) => Err(forward::exec("althing-dist", "dist", &arguments).into()),
        Task::Guard { pid } => done(e2e::guard(pid)),
        Task::Codegen { check } => codegen::run(check).map(|()| ExitCode::SUCCESS).map_err(Into::into),
    }
}

fn done(outcome: althing_harness::Result<()>) -> Result<ExitCode, Box<dyn Error>> {
    outcome.map(|()| ExitCode::SUCCESS).map_err(Into::into)
}

/// A command that builds a program of `althing_harness` in this Cargo profile, and runs it. The caller adds the arguments. xtask
/// is built without clients, so what needs them is in such programs.
fn client_program(name: &str, profile: &str) -> Command {
    command::cargo_run("althing-harness", name, profile)
}

fn use_clients() -> althing_harness::Result<()> {
    for missing in clients::build()? {
        eprintln!("without {missing}");
    }
    let mut test = command::cargo();
    test.args(["test", "--quiet", "--locked", "--package", "althing-e2e"])
        .args([
            "--test",
            "clients",
            "--",
            "--ignored",
            "--nocapture",
            "programs_that_use_clients",
        ])
        .current_dir(paths::checkout());
    run_inherited(&mut test)
}

fn end_to_end(options: &e2e::Options) -> althing_harness::Result<()> {
    let mut summaries = nextest::TestSummaries::default();
    let outcome = e2e::run(options, &mut summaries);
    summaries.print();
    outcome
}

fn exit_code(passed: bool) -> ExitCode {
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
