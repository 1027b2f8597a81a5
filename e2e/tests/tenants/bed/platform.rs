//! What all sequences of a run share: the binaries, and a kube-apiserver with the CRDs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{env, fs};

use althing_harness::apiserver::client::{Client, TOKEN};
use althing_harness::apiserver::server::{Files, Server};
use althing_harness::binaries::{Binaries, OWN_PROFILE, build_cli, build_node, build_operator};
use althing_harness::command::run;
use althing_harness::single::Member;
use althing_harness::system::System;
use althing_harness::{paths, releases};
use serde_json::json;
use tokio::runtime::{Handle, Runtime};

use super::network;

/// The latest release.
const EARLIER_RELEASE: &str = "90313641";
const DEFINITIONS: &str = "charts/althing/definitions";
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 6443);
const FLAGS: [&str; 2] = [
    // Each needs a controller.
    "--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection",
    "--enable-priority-and-fairness=false",
];

#[derive(Clone)]
pub(crate) struct Release {
    pub(crate) version: String,
    pub(super) node: PathBuf,
    pub(super) cli: PathBuf,
    pub(super) operator: PathBuf,
}

impl Release {
    fn of(binaries: [althing_harness::Result<PathBuf>; 3]) -> Self {
        let [node, cli, operator] = binaries.map(Result::unwrap);
        let printed = run(Command::new(&operator).arg("--version")).unwrap();
        Self {
            version: printed.split_whitespace().nth(1).unwrap().to_owned(),
            node,
            cli,
            operator,
        }
    }
}

pub(crate) struct Platform {
    pub(crate) current: Release,
    pub(crate) earlier: Option<Release>,
    pub(crate) folder: PathBuf,
    pub(super) kubeconfig: PathBuf,
    pub(super) client: Client,
    pub(super) runtime: Handle,
    pub(super) is_kill_due: AtomicBool,
    pub(super) api_restarts: AtomicUsize,
}

impl Platform {
    /// Installs a release's CRDs for all sequences.
    pub(crate) fn install_definitions(&self, release: &Release) {
        let crds = if release.version == self.current.version {
            paths::checkout().join(env::var_os("ALTHING_MODEL_CRDS").unwrap_or(DEFINITIONS.into()))
        } else {
            let (file, mut git) = (self.folder.join("earlier-crds.yaml"), Command::new("git"));
            git.current_dir(paths::checkout());
            let manifest = run(git.args(["show", &format!("{EARLIER_RELEASE}:manifests/install.yaml")])).unwrap();
            let is_definition = |document: &&str| document.contains("\nkind: CustomResourceDefinition\n");
            let definitions = Vec::from_iter(manifest.split("\n---\n").filter(is_definition));
            fs::write(&file, definitions.join("\n---\n")).unwrap();
            file
        };
        let verbs: [&[&str]; 2] = [
            &["apply", "--server-side", "--validate=false"],
            &["wait", "--for=condition=Established"],
        ];
        for verb in verbs {
            let mut kubectl = Command::new(Binaries::installed("kubernetes").unwrap().path("kubectl"));
            kubectl
                .env_clear()
                .env("HOME", &self.folder)
                .env("KUBECONFIG", &self.kubeconfig);
            run(kubectl.args(verb).arg("--filename").arg(&crds)).unwrap();
        }
    }

    pub(super) fn release_of(&self, image: &str) -> &Release {
        let mut all = std::iter::once(&self.current).chain(&self.earlier);
        all.find(|release| image.ends_with(&format!(":{}", release.version)))
            .expect(image)
    }
}

/// Ends with the thread that has started it.
pub(crate) struct ApiServer {
    pub(crate) platform: Arc<Platform>,
    server: Option<Server>,
    files: Files,
    store: Member,
    runtime: Runtime,
}

impl ApiServer {
    /// Also isolates this thread's network.
    pub(crate) fn start(folder: &Path, with_earlier_release: bool) -> Self {
        let current = Release::of([build_node(OWN_PROFILE), build_cli(), build_operator()]);
        let names = ["althing-node", "althing", "althing-operator"];
        let earlier =
            with_earlier_release.then(|| Release::of(names.map(|name| releases::binary(EARLIER_RELEASE, name))));
        let kubernetes = Binaries::installed("kubernetes").unwrap();
        network::isolate(folder);
        let runtime = Runtime::new().unwrap();
        let store = Member::start(System::Etcd, &Binaries::installed("etcd").unwrap().path("etcd")).unwrap();
        let flags = FLAGS.map(str::to_owned).into();
        let files = Files::create_with(folder, kubernetes.path("kube-apiserver"), "", flags).unwrap();
        let server = Server::start_at(ADDRESS, &files, &[store.endpoint()], &runtime).unwrap();

        let kubeconfig = files.path("kubeconfig");
        let cluster = json!({"server": server.client.url(), "certificate-authority": files.path("ca.crt")});
        let settings = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        });
        fs::write(&kubeconfig, settings.to_string()).unwrap();
        let platform = Arc::new(Platform {
            current,
            earlier,
            folder: folder.to_owned(),
            kubeconfig,
            client: server.client.clone(),
            runtime: runtime.handle().clone(),
            is_kill_due: AtomicBool::new(false),
            api_restarts: AtomicUsize::new(0),
        });
        platform.install_definitions(&platform.current);
        Self {
            platform,
            server: Some(server),
            files,
            store,
            runtime,
        }
    }

    /// Kills it and starts another, if a sequence has asked for that.
    pub(crate) fn restart_if_due(&mut self) {
        if self.platform.is_kill_due.swap(false, Ordering::Relaxed) {
            drop(self.server.take());
            self.server =
                Some(Server::start_at(ADDRESS, &self.files, &[self.store.endpoint()], &self.runtime).unwrap());
            self.platform.api_restarts.fetch_add(1, Ordering::Relaxed);
        }
    }
}
