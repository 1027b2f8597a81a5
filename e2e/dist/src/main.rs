//! Release tooling: the binary behind `cargo xtask dist` and `cargo xtask manifests`.

mod dist;
mod manifests;

use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
#[command(bin_name = "cargo xtask", about)]
enum Task {
    /// Make all files of a release: programs, images, chart, manifests, list of packages, checksums.
    Dist(dist::Options),
    /// Write the dashboards of the chart, and render manifests/install.yaml and the bundle in manifests/olm from it.
    Manifests {
        /// Change nothing, and fail if a file is not up to date.
        #[arg(long)]
        check: bool,
    },
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        Task::Dist(options) => dist::run(&options),
        Task::Manifests { check: true } => manifests::check(),
        Task::Manifests { check: false } => manifests::write(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("althing-dist: {error}");
            ExitCode::FAILURE
        }
    }
}
