//! `cargo xtask apiserver-tests`: runs kube-apiserver's storage tests with Althing. xtask builds and starts this program.

use std::io;
use std::process::ExitCode;

use althing_harness::apiserver::results::{End, Ends, differing};
use althing_harness::apiserver::{self, SHARDS, SHARDS_MAX, run_tests, split_keys};
use althing_harness::binaries::build_node;
use althing_harness::single::Member;
use althing_harness::system::System;
use althing_harness::{Error, Result};
use clap::{Args, Parser};
use comfy_table::{CellAlignment, Table, presets::UTF8_NO_BORDERS};

#[derive(Parser)]
#[command(
    name = "cargo xtask apiserver-tests",
    about = "kube-apiserver's own tests of its storage, with Althing in place of etcd"
)]
enum Cli {
    /// Run the tests.
    Run(Run),
    /// Start a member for one test, print its URL, and end it together with standard input. The tests do this.
    Member(OneMember),
}

#[derive(Args)]
struct Run {
    /// Regular expressions for the name of a test and those of its parts, with slashes between them.
    #[arg(default_value = "")]
    filter: String,
    /// Shards of each member.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    shards: u32,
    /// Run them with etcd, too.
    #[arg(long)]
    etcd: bool,
    /// Cargo profile of the members' program.
    #[arg(long)]
    profile: String,
}

#[derive(Args)]
struct OneMember {
    /// Shards of its keyspace.
    #[arg(long, env = SHARDS)]
    shards: u32,
    /// More of etcd's flags.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    flags: Vec<String>,
}

fn main() -> ExitCode {
    let outcome = match Cli::parse() {
        Cli::Run(args) => run(&args),
        Cli::Member(args) => member(&args).map(|()| true),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("apiserver-tests: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether Althing fails no test without a good reason.
fn run(args: &Run) -> Result<bool> {
    let node = build_node(&args.profile)?;
    let options = apiserver::Options {
        filter: &args.filter,
        node: &node,
        shards: args.shards,
    };
    let etcd = if args.etcd {
        Some(run_tests(System::Etcd, &options)?.0)
    } else {
        None
    };
    let (althing, logs) = run_tests(System::Althing, &options)?;

    let mut table = Table::new();
    table
        .load_style(UTF8_NO_BORDERS)
        .set_header(["", "passed", "failed", "skipped"]);
    for column in 1..=3 {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    for (system, ends) in [(System::Etcd, etcd.as_ref()), (System::Althing, Some(&althing))] {
        if let Some(ends) = ends {
            let count = |end: End| ends.values().filter(|other| **other == end).count().to_string();
            let [passed, failed, skipped] = [End::Passed, End::Failed, End::Skipped].map(count);
            table.add_row([system.name(), &passed, &failed, &skipped]);
        }
    }
    println!("\n{table}\n");

    let unexplained = print_differences(&althing, etcd.as_ref(), args.shards > 1);
    if althing.values().any(|end| *end == End::Failed) {
        println!("what failed tests printed: {}", logs.display());
    }
    Ok(unexplained == 0)
}

/// Prints where Althing differs from etcd, and returns the number of tests without a reason.
fn print_differences(althing: &Ends, etcd: Option<&Ends>, several_shards: bool) -> usize {
    let mut unexplained = 0;
    for (test, known) in differing(althing, etcd, several_shards) {
        if let Some(known) = known {
            println!("explained: {test}: {}", known.reason);
        } else {
            unexplained += 1;
            println!("NOT EXPLAINED: {test}");
        }
    }
    unexplained
}

fn member(args: &OneMember) -> Result<()> {
    // The tests are given its program by `ALTHING_NODE_BINARY`, so nothing is built here.
    let member = Member::start_with(System::Althing, &build_node("dev")?, &args.flags)?;
    let keys = split_keys(args.shards);
    if !keys.is_empty() {
        member.split(&keys)?;
    }
    println!("{}", member.url());
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(Error::io("read", "standard input"))?;
    // For the log of a test that failed.
    eprint!("{}", member.log());
    Ok(())
}
