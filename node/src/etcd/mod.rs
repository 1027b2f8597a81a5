//! A node in place of an etcd member: started under the name `etcd` or `althing-etcd`, it takes etcd's flags, `ETCD_*` variables and
//! configuration file, forms or joins its cluster as etcd would, and tells supervisors what they wait for.
//!
//! Contract: every flag of etcd 3.7 has a row in `flags.rs`. What would endanger data or access is refused by name, and what changes
//! nothing here gets a warning. `given.rs` reads etcd's syntax, `settings.rs` translates it; both are pure.
//!
//! What it is not: another node. From its settings on it is the same program as `althing-node`.

mod auto_tls;
mod file_schema;
mod flags;
mod given;
mod settings;
mod supervisor;
mod takeover;
mod wal_dir;

pub use takeover::{TakeoverCheckArgs, check_takeover};

use crate::config::{Config, ConfigError, RunArgs, peer_url};
use crate::formation::FormationError;
use crate::log_output;
use crate::node::{Node, NodeError, StartOptions, outdated_peer_url};
use crate::permissions;
use crate::storage::identity::{self, Identity};
use crate::storage::{etcd_guard, forced_recovery};
use crate::telemetry::Tracer;
use althing_api::render::ETCD_API_VERSION;
use flags::{FLAGS, Fate};
use given::{Command, Values};
use settings::{LogOutput, Machine, Settings};
use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use takeover::{Takeover, way_back};

/// The names that make the program a member in place of etcd's.
const NAMES: [&str; 2] = ["etcd", "althing-etcd"];

/// How long a member that ignores `--force-new-cluster` waits for a leader: so many election timeouts, and at least this long.
const QUORUM_ELECTION_TIMEOUTS: u32 = 10;
const QUORUM_WAIT_MIN: Duration = Duration::from_secs(20);

/// What a start under one of etcd's names asks for.
#[derive(Debug)]
pub enum Start {
    /// To run a member.
    Run(Box<Launch>),
    /// To print this text.
    Print(String),
}

/// A member in place of etcd's, before it starts.
#[derive(Debug)]
pub struct Launch {
    /// Its settings.
    pub config: Config,
    /// What the log should say first.
    notes: Vec<String>,
    warnings: Vec<String>,
    options: StartOptions,
    takeover: Option<Takeover>,
    /// The file because of which `--force-new-cluster` is ignored.
    force_marker: Option<PathBuf>,
}

/// Whether the program was started under one of etcd's names.
#[must_use]
pub fn is_meant(program: Option<&OsStr>) -> bool {
    let name = program.and_then(|program| Path::new(program).file_name());
    name.is_some_and(|name| NAMES.iter().any(|etcd| name == *etcd))
}

/// Reads flags, environment and configuration file, prepares the data directory, and sends the log where it should go. `base` has Althing's
/// own settings, from `ALTHING_*` variables.
///
/// # Errors
/// All settings that cannot be used, each with the reason.
pub fn prepare(arguments: &[String], base: &RunArgs) -> Result<Start, ConfigError> {
    let one = |problem: String| ConfigError(vec![problem]);
    let by_flags = match given::from_arguments(arguments).map_err(one)? {
        Command::Help => return Ok(Start::Print(help())),
        Command::Run(values) if values.is_on("version") => return Ok(Start::Print(version())),
        Command::Run(values) => values,
    };
    let (values, mut warnings) = gather(by_flags)?;
    let dir = settings::data_dir(&values);
    // What cannot be read is reported when the volume is opened.
    let has_cluster = matches!(Identity::peek(&dir), Ok(Some((_, _, Some(_)))));
    etcd_guard::check_directory(&dir, has_cluster).map_err(one)?;
    let etcd_data = takeover::find(&dir, has_cluster).map_err(one)?;
    let machine = Machine {
        address: address(),
        initialised: has_cluster || etcd_data.is_some(),
        resolve,
    };
    let Settings {
        mut config,
        log_outputs,
        mut options,
        auto_tls,
        wal_dir,
        mut idle,
    } = settings::translate(&values, base, machine)?;
    options.formation.allows_majority = allows_majority().map_err(one)?;
    let given_peer = config.advertise_peer.clone().filter(|_| !options.keeps_peer_address);
    let takeover = etcd_data.map(|found| {
        Takeover::prepare(&found, wal_dir.as_deref(), has_cluster, &mut config, &mut options).map_err(|error| {
            one(format!(
                "cannot take over etcd's data in {}: {error}. {}",
                found.display(),
                way_back(&dir)
            ))
        })
    });
    let takeover = takeover.transpose()?;
    if machine.initialised {
        let ignored = outdated_peer_url::ignore(&dir, given_peer.as_deref(), &mut options);
        warnings.extend(ignored.map_err(|error| one(format!("cannot use --data-dir {}: {error}", dir.display())))?);
    }
    let mut notes = Vec::new();
    if !machine.initialised && config.initial_cluster.is_none() {
        notes.push(format!(
            "waits for a member of the cluster to call: `etcdctl member add {} --peer-urls={}`",
            config.name,
            peer_url::url_of(
                config.tls.peer_scheme(),
                config.advertise_peer.as_deref().unwrap_or_default()
            )
        ));
    }
    // As etcd does: what it stores is not for every user of the machine.
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
    made.map_err(|error| one(format!("cannot create --data-dir {}: {error}", dir.display())))?;
    if let Some(wal_dir) = wal_dir {
        let is_used = wal_dir::link(&dir, &wal_dir)
            .map_err(|error| one(format!("cannot use --wal-dir {}: {error}", wal_dir.display())))?;
        idle.extend((!is_used).then(|| "--wal-dir: the log stays where it was at the first start".to_owned()));
    }
    if let Some(old) = identity::rename(&dir, &config.name).map_err(|error| one(error.to_string()))? {
        warnings.push(format!("the member {old:?} is now named {:?}", config.name));
    }
    auto_tls
        .generate(&mut config, &mut warnings)
        .map_err(|error| one(format!("cannot generate a certificate in {}: {error}", dir.display())))?;
    if auto_tls.peers {
        warnings.push(
            "--peer-auto-tls encrypts, but authenticates no caller of the peer port or the admin port".to_owned(),
        );
    }
    warnings.extend(
        idle.iter()
            .map(|setting| format!("a setting changes nothing here: {setting}")),
    );
    send_log(&log_outputs).map_err(|error| one(format!("cannot log to {log_outputs:?}: {error}")))?;
    let forces = options.forces_new_cluster && has_cluster && takeover.is_none();
    Ok(Start::Run(Box::new(Launch {
        force_marker: forced_recovery::used_marker(&dir).filter(|_| forces),
        config,
        notes,
        warnings,
        options,
        takeover,
    })))
}

fn allows_majority() -> Result<bool, String> {
    let value = std::env::var_os("ALTHING_INITIAL_QUORUM").unwrap_or_default();
    match &*value.to_string_lossy() {
        "" | "majority" => Ok(true),
        "all" => Ok(false),
        other => Err(format!("ALTHING_INITIAL_QUORUM must be majority or all, not {other:?}")),
    }
}

/// Joins flags and environment, or takes the configuration file alone, as etcd does.
fn gather(mut by_flags: Values) -> Result<(Values, Vec<String>), ConfigError> {
    let environment = || {
        let variables = std::env::vars_os();
        variables.filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
    };
    let by_variable = std::env::var("ETCD_CONFIG_FILE").ok().filter(|file| !file.is_empty());
    if let Some(file) = by_flags.get("config-file").map(str::to_owned).or(by_variable) {
        let text = std::fs::read_to_string(&file);
        let text = text.map_err(|error| ConfigError(vec![format!("cannot read --config-file {file}: {error}")]))?;
        let values = given::from_file(&text).map_err(ConfigError)?;
        let void = given::made_void(&by_flags, environment());
        let note = format!("only the configuration file counts, and not these: {}", void.join(", "));
        return Ok((values, if void.is_empty() { Vec::new() } else { vec![note] }));
    }
    let unknown = given::add_environment(&mut by_flags, environment()).map_err(ConfigError)?;
    // etcd does not ask this of a file.
    if by_flags.get("listen-client-urls").is_some() && by_flags.get("advertise-client-urls").is_none() {
        return Err(ConfigError(vec![
            "--advertise-client-urls is required when --listen-client-urls is set explicitly".to_owned(),
        ]));
    }
    let notes = unknown
        .iter()
        .map(|key| format!("unrecognized environment variable {key}"));
    Ok((by_flags, notes.collect()))
}

/// The address that others reach this machine at: that of the network interface towards the rest of the world. Nothing is sent for it.
fn address() -> Option<IpAddr> {
    // A documentation address (RFC 5737): only the route matters.
    let socket = UdpSocket::bind(("0.0.0.0", 0)).ok()?;
    socket.connect(("192.0.2.1", 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Empty if the name is unknown.
fn resolve(address: &str) -> Vec<SocketAddr> {
    address.to_socket_addrs().map(Iterator::collect).unwrap_or_default()
}

/// The first output takes the place of stderr, and the others get copies.
fn send_log(outputs: &[LogOutput]) -> io::Result<()> {
    for (at, output) in outputs.iter().enumerate() {
        let file = match output {
            LogOutput::Stderr => continue,
            LogOutput::Stdout => File::from(io::stdout().as_fd().try_clone_to_owned()?),
            LogOutput::File(path) => {
                permissions::close_log(path);
                File::options().create(true).append(true).open(path)?
            }
        };
        if at == 0 {
            rustix::stdio::dup2_stderr(file)?;
        } else {
            log_output::copy_to(file);
        }
    }
    Ok(())
}

impl Launch {
    /// As [`Node::start`], with the settings that only etcd has.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start(&self, tracer: Tracer) -> Result<Node, NodeError> {
        Node::start_with(self.config.clone(), &self.options, tracer).await
    }

    /// Brings a member that has started into its cluster, and tells its supervisor when it serves. Ends only if the member must not take part
    /// in its cluster, and says why.
    pub async fn attend(&self, node: &Node) -> FormationError {
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
        for note in &self.notes {
            tracing::info!("{note}");
        }
        if let Err(error) = node.form_cluster().await {
            return error;
        }
        if let Some(takeover) = &self.takeover
            && let Err(error) = takeover.run(node).await
        {
            let way_back = way_back(&self.config.data_dir);
            return FormationError::Join(format!("the takeover of etcd's data failed: {error}. {way_back}"));
        }
        let patience = QUORUM_WAIT_MIN.max(self.config.election_timeout * QUORUM_ELECTION_TIMEOUTS);
        if let Some(marker) = &self.force_marker
            && tokio::time::timeout(patience, node.has_leader()).await.is_err()
        {
            return FormationError::Join(format!(
                "--force-new-cluster is ignored, because the last start had it too, and there was no quorum for {patience:?}. If the \
                 other members are stopped for good, delete {}, and start again. Otherwise remove the flag",
                marker.display()
            ));
        }
        node.ready().await;
        // Supervisors and test frameworks look for these lines of etcd.
        tracing::info!("ready to serve client requests");
        for address in &self.config.client_addrs {
            if self.config.tls.protects(address) {
                tracing::info!(traffic = "grpc+http", %address, "serving client traffic securely");
            } else {
                tracing::info!(
                    traffic = "grpc+http",
                    %address,
                    "serving client traffic insecurely; this is strongly discouraged!"
                );
            }
        }
        if let Err(error) = supervisor::notify_ready() {
            tracing::warn!(%error, "failed to notify systemd for readiness");
        }
        std::future::pending().await
    }
}

/// The lines of `etcd --version`, which programs read.
fn version() -> String {
    let althing = env!("CARGO_PKG_VERSION");
    let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
    let processor = match processor {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: {ETCD_API_VERSION}\nGit SHA: althing-{althing}\nGo Version: none\nGo OS/Arch: {system}/{processor}\n"
    )
}

fn help() -> String {
    let mut text = "Usage: etcd [flags]\n\nAlthing in place of an etcd member. Flags, ETCD_* variables and the configuration file are those of etcd 3.7.\n\n"
        .to_owned();
    for flag in FLAGS {
        let fate = match flag.fate {
            Fate::Does("") => "as in etcd".to_owned(),
            Fate::Does(difference) => format!("as in etcd; {difference}"),
            Fate::Idle(why) => format!("accepted, changes nothing: {why}"),
            Fate::Refused(why) => format!("only its default is accepted: {why}"),
        };
        text.push_str(&format!("  --{} '{}'\n    {fate}\n", flag.name, flag.default));
    }
    text
}

#[cfg(test)]
mod tests;
