//! The errors that a person sees: what failed, where, and what to do next.

use std::io;
use std::path::PathBuf;

/// An error of the program, with the next step.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// There is neither a supervisor nor a kubeconfig.
    #[error(
        "there is nothing to talk to: no supervisor runs on {}, and there is no kubeconfig\n  \
         start clusters here with `althing up manifests/samples/quickstart.yaml`, name a folder with --dir, or point KUBECONFIG at a Kubernetes",
        dir.display()
    )]
    NoTarget {
        /// The folder without a supervisor.
        dir: PathBuf,
    },
    /// A local command finds no supervisor.
    #[error(
        "no supervisor runs on {}{}{}", dir.display(), match (running.as_slice(), *.has_clusters) {
            ([], true) => {
                "\n  start it in another terminal with `althing up` (the folder's clusters and their data are still there)".to_owned()
            }
            ([], false) => "\n  start it in another terminal with `althing up` FILE".to_owned(),
            (running, _) => format!(
                ", but its members do: {}\n  `althing up` takes them over, `althing down` stops them", running.join(", ")
            ),
        }, if *.guessed { "\n  or is a cluster in Kubernetes meant? Then add --kube, or --context NAME" } else { "" }
    )]
    NoSupervisor {
        /// The folder.
        dir: PathBuf,
        /// Whether the folder has clusters that `up` would continue.
        has_clusters: bool,
        /// Members that an earlier supervisor left running.
        running: Vec<String>,
        /// Whether no flag names this machine, and there is a kubeconfig too.
        guessed: bool,
    },
    /// The folder is a copy of another one whose members run.
    #[error(
        "{member} of {} runs already, at {url}{}: one of the two folders is a copy of the other, and a member must not run twice\n  \
         stop the other one (`althing --dir OTHER down`), then start this one",
        dir.display(), holder.as_ref().map(|holder| format!(", as {holder}")).unwrap_or_default()
    )]
    Copy {
        member: String,
        /// The process of the running member, if the system tells.
        holder: Option<String>,
        /// The URL of the running member.
        url: String,
        /// The refused folder.
        dir: PathBuf,
    },
    /// Running members keep their ports, so `--first-port` cannot move them.
    #[error(
        "{} still run, and another --first-port moves them\n  stop them with `althing down`, then start the folder with the new port",
        members.join(", ")
    )]
    MoveRunning {
        /// The members, with their pids.
        members: Vec<String>,
    },
    /// The folder has a supervisor already.
    #[error(
        "a supervisor already runs on {}{}\n  change its clusters with `althing apply -f FILE`, stop it with `althing down`, or use another --dir",
        dir.display(), pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    AlreadySupervised {
        /// The folder.
        dir: PathBuf,
        /// The pid of that supervisor, if it could be read.
        pid: Option<u32>,
    },
    /// There is neither a file nor a cluster in the folder.
    #[error(
        "there is nothing to run: no file was given and {} holds no cluster\n  try `althing up manifests/samples/quickstart.yaml`", dir.display()
    )]
    NothingToRun {
        /// The folder.
        dir: PathBuf,
    },
    /// A file or folder could not be read or written.
    #[error("cannot {what} {}: {source}", path.display())]
    File {
        /// The action, such as "read" or "write".
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A file of the supervisor cannot be parsed.
    #[error("{} is damaged: {message}\n  move it away to start afresh; what is lost: {lost}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parser's message.
        message: String,
        /// What is lost if a person removes the file.
        lost: &'static str,
    },
    /// The YAML is refused; each complaint has its own line.
    #[error("{}", complaints.join("\n"))]
    Manifest {
        /// Each complaint names its file, document and field.
        complaints: Vec<String>,
    },
    /// The path of the control socket is longer than the system allows.
    #[error(
        "the path of the control socket is too long for this system ({} bytes, at most {max}): {}\n  use a shorter --dir",
        path.as_os_str().len(), path.display()
    )]
    SocketPath {
        path: PathBuf,
        /// The limit in bytes.
        max: usize,
    },
    /// The node program was not found.
    #[error("{0}")]
    NodeBinary(String),
    /// The supervisor refused the request, or did not answer.
    #[error("{0}")]
    Supervisor(String),
    /// A member refused the request, or did not answer.
    #[error(transparent)]
    Node(#[from] althing_admin::client::AdminError),
    /// Kubernetes refused the request, or did not answer.
    #[error("{place}: {what}: {message}{hint}")]
    Kube {
        /// The API server, such as "in Kubernetes, context prod".
        place: String,
        /// The attempted action.
        what: String,
        /// The API server's message.
        message: String,
        /// The next step.
        hint: &'static str,
    },
    /// The kubeconfig cannot be used.
    #[error(
        "cannot use the kubeconfig: {0}\n  check KUBECONFIG and --context (`kubectl config get-contexts` lists them)"
    )]
    Kubeconfig(String),
    /// The command is for Kubernetes, and this build has no client for it.
    #[cfg(not(feature = "kubernetes"))]
    #[error(
        "`cargo althing` has no client for Kubernetes\n  for clusters there: cargo install --locked --path operator/cli, then `althing`\n  for clusters on this machine, start them first: cargo althing up FILE"
    )]
    WithoutKubernetes,
    /// The size does not fit the named object.
    #[error("{0}\n  write `scale raftcluster/NAME --members N` or `scale shardlayout/NAME --shards N`")]
    ScaleKind(String),
    /// `delete` was not told what to delete.
    #[error("{0}\n  write `delete raftcluster/NAME` or `delete shardlayout/NAME`")]
    DeleteKind(String),
    /// `up` was called for Kubernetes.
    #[error(
        "`up` runs clusters on this machine\n  for Kubernetes: althing --kube apply -f FILE, with the operator installed (helm install althing charts/althing)"
    )]
    UpInKubernetes,
    /// The object does not exist.
    #[error(
        "there is no {kind} {namespace}/{name} {place}\n  `althing get -A` lists what is there; -n names another namespace"
    )]
    NotFound {
        /// RaftCluster or ShardLayout.
        kind: &'static str,
        namespace: String,
        name: String,
        /// "on this machine", "in Kubernetes, context prod".
        place: String,
    },
    /// A layout names a cluster that does not exist.
    #[error(
        "ShardLayout {namespace}/{layout} exists {place}, but its RaftCluster {cluster} does not, so its tenant is down\n  \
         apply that RaftCluster: it takes over the volumes that it has left. If they are gone, restore its backups"
    )]
    LayoutWithoutCluster {
        namespace: String,
        layout: String,
        cluster: String,
        place: String,
    },
    /// `kv` was called for Kubernetes, where only pods reach the members.
    #[error(
        "`kv` reaches clusters on this machine, and addresses\n  \
         start a cluster here with `althing up FILE`; for one in Kubernetes, evaluate what `althing connect NAME` prints, \
         and call `kv` without --cluster, --keyspace, --namespace and --context"
    )]
    KeysInKubernetes,
    /// The command cannot follow `connect`; the text says what to do.
    #[error(
        "this shell is connected to a keyspace by ETCDCTL_ENDPOINTS, and the command might reach another\n  \
         {0}; or unset the variable"
    )]
    Connected(&'static str),
    /// `sql` was called for Kubernetes, where only pods reach the members.
    #[error(
        "`sql` finds the members of clusters on this machine only\n  \
         for a cluster in Kubernetes: eval \"$(althing connect NAME)\", then the same command again"
    )]
    SqlInKubernetes,
    /// The program that answers questions in SQL was not found.
    #[error(
        "found no althing-sql: neither beside this program nor in PATH\n  \
         it is a program of its own; install it from the project's checkout: cargo install --locked --path sql"
    )]
    NoSqlProgram,
    /// The operator has no certificate for clients of this cluster.
    #[error(
        "clients of {0} have certificates from elsewhere, because its spec.tls.mode is Provided\n  \
         set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to the files that you have"
    )]
    ProvidedCertificates(String),
    /// A Secret is not complete yet.
    #[error(
        "Secret {secret} has no {entry}\n  cert-manager or the operator may not have finished it yet; `althing why NAME` says more"
    )]
    NoEntry {
        secret: String,
        /// The missing entry.
        entry: &'static str,
    },
    /// A command does not know which cluster is meant.
    #[error(
        "namespace {namespace} has several clusters: {}\n  name one of them: `--cluster NAME`, or `althing why NAME`",
        clusters.join(", ")
    )]
    WhichCluster {
        namespace: String,
        /// Their names.
        clusters: Vec<String>,
    },
    /// The cluster does not serve the keyspace.
    #[error(
        "{cluster} has no keyspace {keyspace}\n  `althing get keyspaces` lists the layouts, and `althing why` says what one waits for (docs/operate/layouts.md)"
    )]
    NoKeyspace { cluster: String, keyspace: String },
    /// Nothing but a host name leads to the keyspace, and no port that could be forwarded.
    #[error(
        "keyspace {keyspace} of {cluster} has neither a Service nor a port of its own\n  set spec.service or spec.port of ShardLayout {layout}"
    )]
    NoKeyspacePort {
        cluster: String,
        keyspace: String,
        /// The layout that declares the keyspace.
        layout: String,
    },
    /// No member of the cluster runs.
    #[error("no member of {0} runs\n  `althing why {0}` says why")]
    NoMember(String),
    /// No member accepts a connection.
    #[error("{0}\n  `althing get -A` says which clusters run here")]
    Unreachable(#[from] althing_proto::connect::Unreachable),
    /// A member refused a request for keys.
    #[error("{message}{hint}")]
    Refused {
        /// The member's message.
        message: String,
        /// The next step.
        hint: &'static str,
    },
    /// The key does not exist.
    #[error("there is no key {0:?}\n  `althing kv get --prefix ''` lists all keys")]
    NoKey(String),
    /// A member ended a watch.
    #[error("the watch has ended: {0}")]
    WatchEnded(String),
    /// No free ports were found.
    #[error(
        "found no three free ports in a row for {member} from {first} on\n  stop what occupies them, or start the search elsewhere with --first-port"
    )]
    NoPorts {
        /// The member without ports.
        member: String,
        /// The first port of the search.
        first: u16,
    },
    /// The supervisor has as many clusters as it can run.
    #[error(
        "one supervisor runs at most {max} clusters; this would be one more\n  use another --dir for it, or delete one"
    )]
    TooManyClusters {
        /// The most clusters of one supervisor.
        max: usize,
    },
    /// Backups cannot be listed, or an export has failed.
    #[cfg(feature = "backup")]
    #[error(transparent)]
    Backup(#[from] althing_backup::BackupError),
    /// A transfer has failed.
    #[cfg(feature = "backup")]
    #[error(transparent)]
    Transfer(#[from] althing_transfer::TransferError),
    /// It was not told enough, or has found something wrong.
    #[cfg(feature = "backup")]
    #[error("{0}")]
    Data(String),
    /// It was called for Kubernetes, where only pods reach the members.
    #[error(
        "this command finds the members of clusters on this machine only\n  \
         for a cluster in Kubernetes, name them with --endpoint, and to load keys also with --admin (docs/operate/backup.md)"
    )]
    DataInKubernetes,
    /// What people do with a running cluster cannot be done; the text says why, and what to do.
    #[cfg(feature = "kubernetes")]
    #[error("{0}")]
    Maintenance(String),
    /// Standard output cannot be written.
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

impl Error {
    /// Wraps a file error, with its path.
    pub(crate) fn file(what: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
        let path = path.into();
        move |source| Error::File { what, path, source }
    }
}
