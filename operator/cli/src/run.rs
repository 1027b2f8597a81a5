//! Decides where a command goes, and runs it there.

use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use althing_crds::{RaftCluster, ShardLayout};
use clap::{CommandFactory, FromArgMatches};
use kube::ResourceExt;

use crate::args::{Cli, Command, DeleteKind, Kind, Place, Scale, Up, deleted};
use crate::connect;
use crate::connection;
use crate::error::Error;
#[cfg(feature = "kubernetes")]
use crate::kubernetes::Kubernetes;
use crate::kv;
use crate::local::control::{ApplyRequest, Client, Objects, Refusal};
use crate::local::layout::{ClusterKey, Layout};
use crate::local::supervisor;
#[cfg(feature = "kubernetes")]
use crate::maintenance;
use crate::manifest::{self, Object};
use crate::show::{
    ON_THIS_MACHINE, Wanted, cluster_of, explained, not_found, only_cluster, paint, print, print_lines, show,
    show_status, show_why,
};
use crate::sql;
use crate::target::{self, Facts, Target};
use crate::ui::Ui;
use crate::view::members::Host;
use crate::view::shards::suggested_splits;
use crate::view::tenant::{self, TenantOrders};

/// The largest YAML file. It has room for thousands of objects.
const MAX_FILE: u64 = 4 * 1024 * 1024;
/// How often to check whether a supervisor has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// The namespace of local objects that name none.
const DEFAULT_NAMESPACE: &str = "default";

/// Runs the program.
pub(crate) fn run() -> Result<(), Error> {
    let plugin = called_as_plugin(std::env::args_os().next().as_deref().map(Path::new));
    let command = if plugin {
        Cli::command().bin_name("kubectl althing")
    } else {
        Cli::command()
    };
    let matches = command.clone().try_get_matches().unwrap_or_else(|error| {
        let parsed = command.ignore_errors(true).try_get_matches();
        if error.use_stderr() && parsed.is_ok_and(|parsed| is_connect(&parsed)) {
            disconnect();
        }
        error.exit()
    });
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::Supervisor(format!("cannot start threads: {error}")))?;
    let outcome = runtime.block_on(dispatch(cli, plugin));
    if outcome.is_err() && is_connect(&matches) {
        disconnect();
    }
    outcome
}

fn is_connect(matches: &clap::ArgMatches) -> bool {
    matches.subcommand_name() == Some("connect")
}

/// Tells a shell that evaluates the output of `connect` that it has failed.
fn disconnect() {
    if !std::io::stdout().is_terminal() {
        // The first error is the one to report.
        let _ = print(&connect::disconnected());
    }
}

/// kubectl runs the program `kubectl-althing` in PATH for `kubectl althing`.
fn called_as_plugin(program: Option<&Path>) -> bool {
    let stem = program.and_then(Path::file_stem).and_then(|stem| stem.to_str());
    stem.is_some_and(|stem| stem.starts_with("kubectl-") || stem.starts_with("kubectl_"))
}

/// The command by which a person runs this program. `cargo althing` names itself, and Cargo sets `CARGO_MANIFEST_DIR` for
/// `cargo run`.
fn own_name() -> String {
    if let Ok(command) = std::env::var("ALTHING_COMMAND") {
        return command;
    }
    let by_cargo = std::env::var_os("CARGO_MANIFEST_DIR").is_some();
    if by_cargo {
        "cargo run --bin althing --"
    } else {
        "althing"
    }
    .to_owned()
}

/// A folder that a variable names.
fn folder(variable: &str) -> Option<PathBuf> {
    let value = std::env::var_os(variable);
    value.filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The folder if no flag names one.
pub(crate) fn default_dir() -> PathBuf {
    // Not the default of a flag: ALTHING_DIR must not direct `kubectl althing` away from Kubernetes.
    if let Some(named) = folder("ALTHING_DIR") {
        return named;
    }
    target::default_dir(
        Path::new(target::HERE).is_dir(),
        folder("XDG_STATE_HOME"),
        folder("HOME"),
    )
}

/// A folder for what commands write about clusters that run anywhere, beside that of this machine's clusters.
#[cfg(any(feature = "kubernetes", feature = "backup"))]
pub(crate) fn state_dir(name: &str) -> PathBuf {
    target::default_dir(false, folder("XDG_STATE_HOME"), folder("HOME")).with_file_name(name)
}

fn facts(place: &Place, plugin: bool) -> Facts {
    let dir = place.dir.clone().unwrap_or_else(default_dir);
    Facts {
        kubectl_plugin: plugin,
        supervisor: supervisor::is_supervised(&dir),
        clusters: supervisor::has_clusters(&dir),
        kubeconfig: has_kubeconfig(),
        dir,
    }
}

async fn dispatch(cli: Cli, plugin: bool) -> Result<(), Error> {
    let Cli { place, mut command } = cli;
    if let Command::Kv(args) = &mut command {
        connection::follow(args, &place, plugin).await?;
    }
    match command {
        Command::Up(up) => return start(&place, &up).await,
        Command::Completion { shell } => return complete(shell),
        Command::Version => {
            return print(&format!(
                "althing {}\napi {}/{}\n",
                env!("CARGO_PKG_VERSION"),
                althing_crds::names::GROUP,
                althing_crds::names::VERSION
            ));
        }
        #[cfg(feature = "backup")]
        Command::Data(data) => return crate::transfer::run(*data, &place, plugin).await,
        Command::Kv(args) if !args.endpoint.is_empty() => {
            let server = kv::Server::at(args.endpoint).with(args.credentials);
            return kv::run(&server, args.output, args.action).await;
        }
        Command::Sql(args) if sql::names_members(&args.arguments) => return Err(sql::start(&args.arguments, &[])),
        Command::Sql(args) if !connection::endpoints().is_empty() => {
            // `althing-sql` reads the variable itself.
            return Err(match args.cluster {
                Some(_) => Error::Connected("leave out --cluster"),
                None => sql::start(&args.arguments, &[]),
            });
        }
        Command::Apply { .. }
        | Command::Get { .. }
        | Command::Status { .. }
        | Command::Scale { .. }
        | Command::Why { .. }
        | Command::Connect { .. }
        | Command::Delete { .. }
        | Command::Kv(_)
        | Command::Sql(_)
        | Command::Down => {}
        #[cfg(feature = "kubernetes")]
        Command::Maintenance(_) => {}
    }
    let facts = facts(&place, plugin);
    // `down` always concerns this machine.
    let target = match (&command, target::choose(&place, &facts)) {
        (Command::Down, _) => Target::Local(facts.dir.clone()),
        (_, target) => target?,
    };
    match target {
        Target::Local(dir) if matches!(command, Command::Down) && !facts.supervisor => {
            let ended = supervisor::end_left_running(&dir).await?;
            if ended.is_empty() {
                return Err(no_supervisor(dir, false));
            }
            print_lines(&[format!(
                "no supervisor ran; stopped its members: {}; their data stay",
                ended.join(", ")
            )])
        }
        Target::Local(dir) if !facts.supervisor => {
            let guessed = facts.kubeconfig && !place.local && place.dir.is_none();
            Err(no_supervisor(dir, guessed))
        }
        Target::Local(dir) => Supervised::new(dir, place.namespace.as_deref())?.run(command).await,
        Target::Kube { .. } if matches!(command, Command::Kv(_)) => Err(Error::KeysInKubernetes),
        Target::Kube { .. } if matches!(command, Command::Sql(_)) => Err(Error::SqlInKubernetes),
        Target::Kube { context } => in_kubernetes(context.as_deref(), place.namespace.as_deref(), command).await,
    }
}

/// The namespace that is meant on this machine, with its clusters and layouts.
pub(crate) async fn on_this_machine(
    place: &Place,
    plugin: bool,
) -> Result<(String, Vec<RaftCluster>, Vec<ShardLayout>), Error> {
    if plugin || place.kube || place.context.is_some() {
        return Err(Error::DataInKubernetes);
    }
    let dir = place.dir.clone().unwrap_or_else(default_dir);
    if !supervisor::is_supervised(&dir) {
        return Err(no_supervisor(dir, false));
    }
    let supervised = Supervised::new(dir, place.namespace.as_deref())?;
    let (clusters, layouts) = supervised.declared().await?;
    Ok((supervised.namespace, clusters, layouts))
}

/// The API server, if the clusters of Kubernetes are meant.
#[cfg(all(feature = "backup", feature = "kubernetes"))]
pub(crate) async fn kubernetes_if_meant(place: &Place, plugin: bool) -> Result<Option<Kubernetes>, Error> {
    match target::choose(place, &facts(place, plugin)) {
        Ok(Target::Kube { context }) => {
            let kubernetes = Kubernetes::connect(context.as_deref(), place.namespace.as_deref()).await?;
            Ok(Some(kubernetes))
        }
        // Without either, the message about this machine says what to start.
        Ok(Target::Local(_)) | Err(_) => Ok(None),
    }
}

/// Kubernetes sets this variable in every container.
fn is_in_pod() -> bool {
    std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}

fn has_kubeconfig() -> bool {
    let named = std::env::var_os("KUBECONFIG").is_some_and(|value| !value.is_empty());
    let home = std::env::var_os("HOME").is_some_and(|home| PathBuf::from(home).join(".kube/config").is_file());
    is_in_pod() || named || home
}

async fn start(place: &Place, up: &Up) -> Result<(), Error> {
    if place.kube || place.context.is_some() {
        return Err(Error::UpInKubernetes);
    }
    let namespace = place.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
    let mut all: Vec<Object> = Vec::new();
    let mut complaints = Vec::new();
    for path in &up.files {
        match manifest::parse(&path.display().to_string(), &read(path)?, namespace) {
            Ok(objects) => all.extend(objects),
            Err(found) => complaints.extend(found),
        }
    }
    if !complaints.is_empty() {
        return Err(Error::Manifest { complaints });
    }
    let dir = place.dir.clone().unwrap_or_else(default_dir);
    supervisor::up(
        &dir,
        up,
        all,
        Ui::new(paint(), std::io::stdout().is_terminal(), own_name()),
    )
    .await
}

fn read(path: &Path) -> Result<String, Error> {
    let mut text = String::new();
    let read = if path == Path::new("-") {
        std::io::stdin().lock().take(MAX_FILE).read_to_string(&mut text)
    } else {
        std::fs::File::open(path).and_then(|file| file.take(MAX_FILE).read_to_string(&mut text))
    };
    read.map_err(Error::file("read", path))?;
    Ok(text)
}

fn complete(shell: clap_complete::Shell) -> Result<(), Error> {
    // Writes into memory first, because the generator panics if the reader closes the pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "althing", &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// `cargo althing` builds this program without the client for Kubernetes.
#[cfg(not(feature = "kubernetes"))]
async fn in_kubernetes(_: Option<&str>, _: Option<&str>, _: Command) -> Result<(), Error> {
    Err(Error::WithoutKubernetes)
}

#[cfg(feature = "kubernetes")]
async fn in_kubernetes(context: Option<&str>, namespace: Option<&str>, command: Command) -> Result<(), Error> {
    let kubernetes = Kubernetes::connect(context, namespace).await?;
    match command {
        Command::Apply { files, filename } => {
            for path in files.into_iter().chain(filename) {
                print_lines(&kubernetes.apply(&path.display().to_string(), &read(&path)?).await?)?;
            }
            Ok(())
        }
        Command::Get {
            kind,
            name,
            output,
            all_namespaces,
        } => {
            let namespace = (!all_namespaces).then(|| kubernetes.namespace().to_owned());
            let all = kubernetes.objects(all_namespaces).await?;
            show(&Wanted { kind, name, namespace }, output, all, kubernetes.place())
        }
        Command::Status { name, output, watch } => {
            show_status(async || kubernetes.cluster(&name).await, Host::Node, output, watch).await
        }
        Command::Scale { name, to } => {
            let line = match to.of(&name)? {
                Scale::Members(name, size) => kubernetes.scale(true, name, size).await?,
                Scale::Shards(name, size) => kubernetes.scale(false, name, size).await?,
            };
            print_lines(&[line])
        }
        Command::Why { name, unusual } => {
            let name = match name {
                Some(name) => name,
                None => {
                    let (clusters, _) = kubernetes.objects(false).await?;
                    only_cluster(&clusters, kubernetes.namespace(), kubernetes.place())?.name_any()
                }
            };
            let all = kubernetes.objects(false).await?;
            let (cluster, layouts, tenant) = match explained(&name, all, kubernetes.namespace(), kubernetes.place()) {
                Ok(found) => found,
                Err(unknown) => return print_lines(&kubernetes.why_pool_or_claim(&name).await?.ok_or(unknown)?),
            };
            let lines = kubernetes.why(&cluster, &layouts, tenant.as_ref()).await?;
            if let Some(since) = unusual.since {
                return maintenance::explain(since, &unusual, &kubernetes, &cluster, lines).await;
            }
            show_why(&name, &lines)
        }
        Command::Connect { name, keyspace, files } => {
            let (cluster, layouts) = kubernetes.cluster(&name).await?;
            let keyspace = connect::keyspace_of((&name, keyspace.as_deref()), &cluster, &layouts);
            let layout = connect::layout_of(&cluster, &layouts, keyspace)?;
            let service = match layout.filter(|layout| layout.spec.service.is_some()) {
                Some(layout) => Some(kubernetes.keyspace_service(layout).await?),
                None => None,
            };
            let route = connect::ServiceRoute::to(&cluster, layout, service.as_ref())?;
            let secret = match connect::secret(&cluster, layout)? {
                Some(secret) => Some(kubernetes.secret(&secret).await?),
                None => None,
            };
            let folder = files.unwrap_or_else(|| match layout {
                Some(layout) => certificates_dir(layout),
                None => certificates_dir(&cluster),
            });
            let told = connect::in_kubernetes(&cluster, &route, secret.as_ref(), &folder, is_in_pod())?;
            if !is_in_pod() {
                // Not on standard output, which a shell evaluates.
                let (namespace, forward) = (kubernetes.namespace(), route.forward());
                eprintln!("keep this running meanwhile: kubectl port-forward --namespace {namespace} {forward}");
            }
            print(&told)
        }
        Command::Delete { kind, name } => {
            let (kind, name) = deleted(&kind, name.as_deref())?;
            print_lines(&[kubernetes.delete(kind == DeleteKind::Cluster, name).await?])
        }
        Command::Maintenance(command) => maintenance::run(*command, &kubernetes).await,
        Command::Kv(_) => Err(Error::KeysInKubernetes),
        Command::Sql(_) => Err(Error::SqlInKubernetes),
        #[cfg(feature = "backup")]
        Command::Data(_) => Ok(()),
        Command::Up(_) | Command::Down | Command::Completion { .. } | Command::Version => Ok(()),
    }
}

/// Where `connect` writes the certificate for a cluster, or for the keyspace of a layout. Objects of one name in several
/// Kubernetes have different uids.
#[cfg(feature = "kubernetes")]
fn certificates_dir(object: &impl ResourceExt) -> PathBuf {
    let uid = object.uid().unwrap_or_default();
    state_dir("althing-certificates").join(format!("{}-{uid}", object.name_any()))
}

/// A supervisor and a namespace.
struct Supervised {
    client: Client,
    dir: PathBuf,
    namespace: String,
}

/// `guessed`: no flag says that this machine is meant, and there is a Kubernetes too.
fn no_supervisor(dir: PathBuf, guessed: bool) -> Error {
    Error::NoSupervisor {
        has_clusters: supervisor::has_clusters(&dir),
        running: supervisor::running_alone(&dir),
        dir,
        guessed,
    }
}

impl Supervised {
    fn new(dir: PathBuf, namespace: Option<&str>) -> Result<Supervised, Error> {
        Ok(Supervised {
            client: Client::new(&Layout::new(&dir).socket())?,
            dir,
            namespace: namespace.unwrap_or(DEFAULT_NAMESPACE).to_owned(),
        })
    }

    async fn run(&self, command: Command) -> Result<(), Error> {
        match command {
            Command::Apply { files, filename } => {
                for path in files.into_iter().chain(filename) {
                    self.apply(path.display().to_string(), read(&path)?).await?;
                }
                Ok(())
            }
            Command::Get {
                kind,
                name,
                output,
                all_namespaces,
            } => {
                let namespace = (!all_namespaces).then(|| self.namespace.clone());
                let all = self.objects().await?;
                show(
                    &Wanted { kind, name, namespace },
                    output,
                    (all.clusters, all.layouts),
                    ON_THIS_MACHINE,
                )
            }
            Command::Status { name, output, watch } => {
                show_status(async || self.cluster_of(&name).await, Host::Address, output, watch).await
            }
            Command::Scale { name, to } => self.scale(to.of(&name)?).await,
            Command::Why {
                name,
                #[cfg(feature = "kubernetes")]
                unusual,
            } => {
                let name = match name {
                    Some(name) => name,
                    None => only_cluster(&self.declared().await?.0, &self.namespace, ON_THIS_MACHINE)?.name_any(),
                };
                let (declared, layouts, tenant) =
                    explained(&name, self.declared().await?, &self.namespace, ON_THIS_MACHINE)?;
                let cluster = declared.name_any();
                let lines = if let Some(layout) = &tenant {
                    tenant::why(
                        &declared,
                        layout,
                        &TenantOrders::default(),
                        k8s_openapi::jiff::Timestamp::now(),
                    )
                } else {
                    let lines = self.client.why(&self.key(&cluster)).await;
                    let mut lines = self.found("RaftCluster", &cluster, lines)?.lines;
                    lines.extend(layouts.iter().flat_map(suggested_splits));
                    lines
                };
                #[cfg(feature = "kubernetes")]
                if let Some(since) = unusual.since {
                    return maintenance::explain_here(since, &unusual, &declared, lines).await;
                }
                show_why(&name, &lines)
            }
            Command::Connect {
                name,
                keyspace,
                files: _,
            } => {
                let (cluster, layouts) = self.cluster_of(&name).await?;
                let keyspace = connect::keyspace_of((&name, keyspace.as_deref()), &cluster, &layouts);
                let layout = connect::layout_of(&cluster, &layouts, keyspace)?;
                print(&connect::on_this_machine(&cluster, layout)?)
            }
            Command::Delete { kind, name } => {
                let (kind, name) = deleted(&kind, name.as_deref())?;
                let (what, outcome) = match kind {
                    DeleteKind::Cluster => ("RaftCluster", self.client.delete_cluster(&self.key(name)).await),
                    DeleteKind::Layout => ("ShardLayout", self.client.delete_layout(&self.key(name)).await),
                };
                print_lines(&self.found(what, name, outcome)?.lines)
            }
            Command::Kv(args) => {
                let (clusters, layouts) = self.declared().await?;
                let server = kv::Server::of(&args, &self.namespace, &clusters, &layouts)?;
                kv::run(&server.with(args.credentials), args.output, args.action).await
            }
            Command::Sql(args) => {
                let (clusters, layouts) = self.declared().await?;
                let cluster = args.cluster.as_deref();
                let server = kv::Server::choose(cluster, None, &self.namespace, &clusters, &layouts)?;
                Err(sql::start(&args.arguments, &server.addresses))
            }
            #[cfg(feature = "kubernetes")]
            Command::Maintenance(command) => {
                let name = command.of_members().ok_or_else(maintenance::only_in_kubernetes)?;
                let name = name.to_owned();
                maintenance::run_here(*command, async || self.cluster_of(&name).await).await
            }
            Command::Down => self.down().await,
            #[cfg(feature = "backup")]
            Command::Data(_) => Ok(()),
            Command::Up(_) | Command::Completion { .. } | Command::Version => Ok(()),
        }
    }

    /// Returns after the supervisor has ended, so that the next command finds its folder free.
    async fn down(&self) -> Result<(), Error> {
        print_lines(&self.found("supervisor", "", self.client.down().await)?.lines)?;
        let deadline = Instant::now() + supervisor::LONGEST_END;
        while supervisor::is_supervised(&self.dir) {
            if Instant::now() >= deadline {
                return Err(Error::Supervisor(format!(
                    "the supervisor has not ended within {} s\n  look at its terminal; a second Ctrl-C there kills the members",
                    supervisor::LONGEST_END.as_secs()
                )));
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    fn key(&self, name: &str) -> ClusterKey {
        ClusterKey::new(&self.namespace, name)
    }

    fn found<T>(&self, kind: &'static str, name: &str, outcome: Result<T, Refusal>) -> Result<T, Error> {
        outcome.map_err(|refusal| match refusal {
            Refusal::NotFound => not_found(kind, &self.namespace, name, ON_THIS_MACHINE),
            Refusal::Error(error) => error,
        })
    }

    async fn objects(&self) -> Result<Objects, Error> {
        self.found("object", "", self.client.objects().await)
    }

    /// The objects of the namespace.
    async fn declared(&self) -> Result<(Vec<RaftCluster>, Vec<ShardLayout>), Error> {
        let all = self.objects().await?;
        let here = Wanted {
            kind: Kind::All,
            name: None,
            namespace: Some(self.namespace.clone()),
        };
        Ok(here.of(all.clusters, all.layouts))
    }

    /// The cluster that a command is about, with its layouts.
    async fn cluster_of(&self, name: &str) -> Result<(RaftCluster, Vec<ShardLayout>), Error> {
        let (clusters, layouts) = self.declared().await?;
        cluster_of(name, &clusters, layouts, &self.namespace, ON_THIS_MACHINE)
    }

    async fn cluster(&self, name: &str) -> Result<RaftCluster, Error> {
        let all = self.objects().await?.clusters;
        let wanted = Wanted {
            kind: Kind::Clusters,
            name: Some(name.to_owned()),
            namespace: Some(self.namespace.clone()),
        };
        let found = wanted.of(all, Vec::new()).0.pop();
        found.ok_or_else(|| not_found("RaftCluster", &self.namespace, name, ON_THIS_MACHINE))
    }

    async fn apply(&self, file: String, text: String) -> Result<(), Error> {
        let request = ApplyRequest {
            file,
            namespace: self.namespace.clone(),
            text,
        };
        print_lines(&self.found("object", "", self.client.apply(&request).await)?.lines)
    }

    /// Local objects have no scale subresource, so this applies the object with the new size, with all rules.
    async fn scale(&self, to: Scale<'_>) -> Result<(), Error> {
        let text = match to {
            Scale::Members(name, members) => {
                let mut cluster = self.cluster(name).await?;
                cluster.spec.members = members;
                serde_json::to_string(&RaftCluster {
                    status: None,
                    ..cluster
                })
            }
            Scale::Shards(name, shards) => {
                let all = self.objects().await?.layouts;
                let wanted = Wanted {
                    kind: Kind::Layouts,
                    name: Some(name.to_owned()),
                    namespace: Some(self.namespace.clone()),
                };
                let found = wanted.of(Vec::new(), all).1.pop();
                let mut layout =
                    found.ok_or_else(|| not_found("ShardLayout", &self.namespace, name, ON_THIS_MACHINE))?;
                layout.spec.shards = shards;
                serde_json::to_string(&ShardLayout { status: None, ..layout })
            }
        };
        let text = text.map_err(|error| Error::Supervisor(error.to_string()))?;
        self.apply("scale".to_owned(), text).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_begins_with_kubectl_makes_it_a_plugin() {
        for (program, plugin) in [
            ("/usr/bin/kubectl-althing", true),
            ("kubectl-althing.exe", true),
            ("kubectl_althing", true),
            ("target/debug/althing", false),
        ] {
            assert_eq!(called_as_plugin(Some(Path::new(program))), plugin, "{program}");
        }
        assert!(!called_as_plugin(None));
    }
}
