//! `althing-node`: one member of a replicated, etcd-compatible key-value database. Under the name `etcd` or `althing-etcd` it takes etcd's flags.

use althing_admin::address::without_passwords;
use althing_node::config::{Config, ConfigError, RunArgs};
use althing_node::etcd::{self, Launch, TakeoverCheckArgs};
use althing_node::node::{Node, raise_descriptor_limit};
use althing_node::permissions::close_new_files;
use althing_node::storage::formats::formats;
use althing_node::storage::identity::{self, Given};
use althing_node::storage::inspect::{inspect, render};
use althing_node::telemetry::{Telemetry, flush_log};
use althing_raft::ids::MemberId;
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

// musl's own allocator is many times slower under threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A graceful shutdown that takes longer has hung; Kubernetes would kill the process at 30 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(25);

/// One member of an Althing cluster.
#[derive(Parser)]
#[command(name = "althing-node", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a member until SIGTERM or SIGINT
    Run {
        #[command(flatten)]
        args: Box<RunArgs>,
        /// Longest time to serve on after SIGTERM: 50 ms for each keyspace with a port and a replica here, so that its Service can drop the member
        #[arg(
            long,
            env = "ALTHING_SHUTDOWN_DELAY_MAX_SECONDS",
            value_name = "SECONDS",
            default_value_t = 0
        )]
        shutdown_delay_max_seconds: u64,
    },
    /// Print what a volume holds and what a start would do with it; changes nothing
    Inspect(InspectArgs),
    /// Restore a volume's lost identity file from the copy beside its log
    RestoreIdentity(RestoreArgs),
    /// Check whether etcd's data can be taken over, and print what that needs; changes nothing
    CheckTakeover(TakeoverCheckArgs),
    /// Print the version, and the formats that this binary reads and writes
    Version,
}

/// Althing's own settings of a member in place of etcd's, from `ALTHING_*` variables: its arguments are etcd's.
#[derive(Parser)]
struct Variables {
    #[command(flatten)]
    run: RunArgs,
}

/// Flags of `althing-node restore-identity`. What the volume itself says needs no flag.
#[derive(Args)]
struct RestoreArgs {
    /// Data directory
    #[arg(long, env = "ALTHING_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// The member's name, such as orders-0
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The member's id, sixteen hex digits
    #[arg(long, value_name = "ID")]
    member_id: Option<MemberId>,
    /// The cluster's id, sixteen hex digits
    #[arg(long, value_name = "ID", value_parser = hex)]
    cluster_id: Option<u64>,
    /// Directory for a temporary copy of the state [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

fn hex(text: &str) -> Result<u64, String> {
    let id = u64::from_str_radix(text, 16).map_err(|error| error.to_string())?;
    (id != 0).then_some(id).ok_or_else(|| "0 is no id".to_owned())
}

/// Flags of `althing-node inspect`.
#[derive(Args)]
struct InspectArgs {
    /// Data directory
    #[arg(long, env = "ALTHING_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: Output,
    /// Directory for a temporary copy of the state, which needs as much space as the state [default: the system's
    /// temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    /// Human-readable
    Table,
    /// Machine-readable
    Json,
}

fn look(args: &InspectArgs) -> ExitCode {
    let scratch = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let report = match inspect(&args.data_dir, &scratch) {
        Ok(report) => report,
        Err(error) => {
            eprintln!(
                "althing-node: cannot list {}: {error}; is the volume mounted there?",
                args.data_dir.display()
            );
            return ExitCode::FAILURE;
        }
    };
    match args.output {
        Output::Table => print!("{}", render(&report)),
        Output::Json => match serde_json::to_string_pretty(&report) {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("althing-node: cannot write the report: {error}");
                return ExitCode::FAILURE;
            }
        },
    }
    ExitCode::SUCCESS
}

fn restore(args: &RestoreArgs) -> ExitCode {
    let scratch = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    let given = Given {
        name: args.name.clone(),
        member: args.member_id,
        cluster: args.cluster_id,
    };
    let members = match inspect(&args.data_dir, &scratch) {
        Ok(report) => report.members(),
        Err(error) => {
            eprintln!(
                "althing-node: cannot list {}: {error}; is the volume mounted there?",
                args.data_dir.display()
            );
            return ExitCode::FAILURE;
        }
    };
    match identity::restore(&args.data_dir, &given, &members) {
        Ok(stored) => {
            println!(
                "the volume belongs to {} again (member {}, cluster {}); start the node",
                stored.name,
                stored.member_id,
                stored.cluster_id.unwrap_or_default()
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("althing-node: {error}");
            ExitCode::FAILURE
        }
    }
}

fn main() -> ExitCode {
    althing_allocator::configure();
    close_new_files();
    let mut arguments = std::env::args_os();
    if etcd::is_meant(arguments.next().as_deref()) {
        let arguments: Vec<String> = arguments
            .map(|argument| argument.to_string_lossy().into_owned())
            .collect();
        return run_as_etcd(&arguments);
    }
    match Cli::parse().command {
        Command::Version => {
            let formats = formats();
            println!(
                "althing-node {}\nvolume format {}, protocol {}; releases from {} on read what this one writes",
                env!("CARGO_PKG_VERSION"),
                formats.volume,
                formats.protocol,
                formats.oldest_reader
            );
            ExitCode::SUCCESS
        }
        Command::Inspect(args) => look(&args),
        Command::RestoreIdentity(args) => restore(&args),
        Command::CheckTakeover(args) => match etcd::check_takeover(&args) {
            Ok(report) => {
                print!("{report}");
                ExitCode::SUCCESS
            }
            Err(error) => {
                eprintln!("althing-node: cannot take over this data: {error}");
                ExitCode::FAILURE
            }
        },
        Command::Run {
            args,
            shutdown_delay_max_seconds,
        } => match settings(&args) {
            Ok(config) => run(config, None, Duration::from_secs(shutdown_delay_max_seconds)),
            Err(error) => {
                eprintln!("althing-node: {}", without_passwords(&error.to_string()));
                ExitCode::FAILURE
            }
        },
    }
}

fn run_as_etcd(arguments: &[String]) -> ExitCode {
    let base = Variables::parse_from([OsStr::new("etcd")]).run;
    match etcd::prepare(arguments, &base) {
        Ok(etcd::Start::Print(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Ok(etcd::Start::Run(launch)) => run(launch.config.clone(), Some(&*launch), Duration::ZERO),
        Err(error) => {
            eprintln!("etcd: {}", without_passwords(&error.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn settings(args: &RunArgs) -> Result<Config, ConfigError> {
    let file = args.config.as_ref().map(|path| {
        std::fs::read_to_string(path)
            .map_err(|error| ConfigError(vec![format!("cannot read {}: {error}", path.display())]))
    });
    args.resolve(file.transpose()?.as_deref())
}

/// Runs a member until it is told to stop; `etcd`: in place of one of etcd's.
fn run(config: Config, etcd: Option<&Launch>, delay_max: Duration) -> ExitCode {
    let code = run_until_stopped(config, etcd, delay_max);
    flush_log();
    code
}

fn run_until_stopped(config: Config, etcd: Option<&Launch>, delay_max: Duration) -> ExitCode {
    // Where the kernel gives huge pages without being asked for them, one used byte takes 2 MiB. A kernel that has none refuses this.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    // Before anything opens files or counts what it may open.
    if let Err(error) = raise_descriptor_limit() {
        eprintln!("althing-node: the limit of file descriptors stays as it is: {error}");
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("althing-node: cannot start threads: {error}");
            return ExitCode::FAILURE;
        }
    };
    runtime.block_on(async {
        let telemetry = match Telemetry::start(&config) {
            Ok(telemetry) => telemetry,
            Err(error) => {
                eprintln!("althing-node: {error}");
                return ExitCode::FAILURE;
            }
        };
        let data_dir = config.data_dir.clone();
        let started = match etcd {
            Some(launch) => launch.start(telemetry.tracer()).await,
            None => Node::start(config, telemetry.tracer()).await,
        };
        let node = match started {
            Ok(node) => node,
            Err(error) => {
                tracing::error!(%error, "the node cannot start");
                return error.exit_code().map_or(ExitCode::FAILURE, ExitCode::from);
            }
        };
        node.export_metrics(&telemetry);
        let attended = async {
            match etcd {
                Some(launch) => launch.attend(&node).await,
                None => std::future::pending().await,
            }
        };
        let code = tokio::select! {
            signalled = stop_signal() => {
                if let Err(error) = signalled {
                    tracing::error!(%error, "cannot listen for signals");
                }
                node.outlast_services(delay_max).await;
                ExitCode::SUCCESS
            }
            error = node.restart_on_damage() => {
                tracing::error!(%error, "the member does not go on");
                ExitCode::from(error.exit_code())
            }
            error = attended => {
                tracing::error!(%error, "the member does not go on");
                ExitCode::FAILURE
            }
            error = node.dismissed(&data_dir) => {
                tracing::error!(%error, "the member does not go on");
                ExitCode::from(error.exit_code())
            }
        };
        let ended = tokio::time::timeout(SHUTDOWN_TIMEOUT, node.shutdown()).await;
        tokio::task::block_in_place(|| telemetry.stop());
        if ended.is_err() {
            tracing::error!(
                "the shutdown took longer than {SHUTDOWN_TIMEOUT:?}; the process ends as it is, nothing durable is lost"
            );
            return ExitCode::FAILURE;
        }
        code
    })
}

async fn stop_signal() -> std::io::Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}
