//! `althing-sql`: SQL over the keys of a cluster and their history, read-only. `althing sql` starts it.
//!
//! Contract: it changes nothing, and holds nothing that outlives a statement. All tables of a statement are read at one
//! revision. What a user may not read in the store, it cannot read here.
//!
//! It is a program of its own because DataFusion compiles as long as the rest of the project.

// This program owns clocks and connections. Pure modules say so in their first lines.
#![allow(clippy::disallowed_methods)]

mod args;
mod ask;
mod decode;
mod error;
mod escape;
mod filter;
mod language;
mod limits;
mod memory;
mod server;
mod session;
mod size;
mod store;
mod tables;
#[cfg(test)]
mod tests;

use args::Cli;
use clap::Parser;
use error::Error;
use std::io::ErrorKind;
use std::panic::resume_unwind;
use std::process::ExitCode;

/// DataFusion descends through expressions and plans. This has room for the longest text that `language` lets through. Only the
/// part that is used takes memory.
const STACK_BYTES: usize = 256 << 20;

async fn run(cli: Cli) -> Result<(), Error> {
    match (&cli.question, cli.port.listen) {
        (Some(question), _) => ask::answer(&cli, question).await,
        (None, Some(address)) => server::serve(&cli, address).await,
        (None, None) => Ok(()),
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.enable_all().thread_stack_size(STACK_BYTES).build();
    let runtime = runtime.expect("invariant: a program can start threads");
    let done = runtime.block_on(runtime.spawn(run(cli)));
    // A statement that is beyond its time limit may still compute.
    runtime.shutdown_background();
    let done = done.unwrap_or_else(|failure| resume_unwind(failure.into_panic()));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of the pipe has closed it, as in `althing sql "..." | head -1`.
        Err(Error::Print(error)) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", escape::for_terminal(&error.to_string()));
            ExitCode::FAILURE
        }
    }
}
