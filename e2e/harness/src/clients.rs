//! Clients of etcd that others wrote, each with a program that uses it (`e2e/clients`).
//!
//! What the programs need comes from the registries of their languages, in versions that their folders pin. It is built
//! into a cache outside the checkout.

use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use crate::binaries::{fill, fingerprint, go_build, lock_cache};
use crate::command::{self, run};
use crate::error::{Error, Result};
use crate::prebuilt::OLD_ETCDCTL;
use crate::progress::Step;
use crate::{host, npm, paths};

/// A program that runs for this many seconds hangs. The longest, `edge`, costs an unoptimised member up to 30 s of CPU time.
const LIMIT: &str = "300";

/// A program that uses a client.
#[derive(Debug)]
pub struct Client {
    /// Its folder below `e2e/clients`.
    pub name: &'static str,
    /// Fetches and builds what the program needs. The arguments are its sources and a folder for the result.
    build: fn(&Path, &Path) -> Result<()>,
    /// How to start it. The arguments are the same folders.
    start: fn(&Path, &Path) -> Start,
}

/// How a program is started.
struct Start {
    /// The command line before the endpoint.
    words: Vec<PathBuf>,
    /// A variable of the environment that lists folders, and one that it must have.
    finds: Option<(&'static str, PathBuf)>,
}

impl Start {
    /// A program that finds by itself what it needs.
    fn alone(program: PathBuf) -> Self {
        Self {
            words: vec![program],
            finds: None,
        }
    }
}

/// All programs.
pub static CLIENTS: [Client; 7] = [
    Client {
        name: "curl",
        build: |_, _| Ok(()),
        start: |source, _| Start::alone(source.join("client.sh")),
    },
    Client {
        // Ours: it is in `playground/edge` and needs nothing else.
        name: "edge",
        build: |_, _| run(Command::new("node").arg("--version")).map(drop),
        start: |source, _| Start {
            words: vec!["node".into(), source.join("client.mjs")],
            finds: None,
        },
    },
    Client {
        name: "etcdctl-3.4",
        build: |source, into| match OLD_ETCDCTL.path("etcdctl") {
            Ok(prebuilt) => std::fs::hard_link(&prebuilt, into.join("etcdctl")).map_err(Error::io("link", &prebuilt)),
            Err(_) => go(source, into, "go.etcd.io/etcd/etcdctl"),
        },
        start: |source, built| Start {
            words: vec![source.join("client.sh")],
            finds: Some(("PATH", built.to_owned())),
        },
    },
    Client {
        name: "go",
        build: |source, into| go(source, into, "."),
        start: |_, built| Start::alone(built.join("go")),
    },
    Client {
        name: "node",
        build: npm::install,
        start: |source, built| Start {
            words: vec!["node".into(), source.join("client.js")],
            finds: Some(("NODE_PATH", built.join("node_modules"))),
        },
    },
    Client {
        name: "python",
        build: pip,
        start: |source, built| Start {
            words: vec!["python3".into(), source.join("client.py")],
            finds: Some(("PYTHONPATH", built.to_owned())),
        },
    },
    Client {
        name: "rust",
        build: |source, into| {
            // The crate's build calls it, and its error would not say that it has to be installed.
            run(Command::new("protoc").arg("--version"))?;
            let target = into.join("target");
            let mut build = command::cargo();
            build
                .args(["build", "--quiet", "--locked"])
                .arg("--target-dir")
                .arg(&target);
            run(build.current_dir(source))?;
            // Without what only a next build would need.
            let built = target.join("debug/client");
            std::fs::rename(&built, into.join("client")).map_err(Error::io("rename", &built))?;
            std::fs::remove_dir_all(&target).map_err(Error::io("remove", &target))
        },
        start: |_, built| Start::alone(built.join("client")),
    },
];

/// Installs the packages of Python that `requirements.txt` of a folder lists into another folder.
pub(crate) fn pip(source: &Path, into: &Path) -> Result<()> {
    let install = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check"];
    let mut pip = Command::new("python3");
    pip.args(install).arg("--target").arg(into);
    run(pip.arg("--requirement").arg(source.join("requirements.txt"))).map(drop)
}

/// Builds a program of a Go module.
fn go(source: &Path, into: &Path, package: &str) -> Result<()> {
    let mut build = go_build();
    build
        .arg("-o")
        // With the slash, Go takes it for a folder.
        .arg(into.join(""))
        .arg(package)
        .current_dir(source);
    run(&mut build).map(drop)
}

/// Fetches and builds what the programs need and the cache lacks. Returns those whose tools this machine does not
/// have, each with the reason.
///
/// # Errors
/// A registry cannot be reached, or a build fails.
pub fn build() -> Result<Vec<String>> {
    let (cache, _lock) = lock_cache()?;
    let mut left = Vec::new();
    for client in &CLIENTS {
        let (source, folder) = client.folders(&cache)?;
        if !folder.exists() {
            left.push((client, source, folder));
        }
    }
    if left.is_empty() {
        return Ok(Vec::new());
    }
    let names: Vec<&str> = left.iter().map(|(client, _, _)| client.name).collect();
    let step = Step::begin(format!("building the clients for {}", names.join(", ")));
    // All at once: some wait for a registry while others compile.
    let built: Vec<Result<()>> = thread::scope(|scope| {
        let building: Vec<_> = left
            .iter()
            .map(|(client, source, folder)| scope.spawn(move || fill(folder, |into| (client.build)(source, into))))
            .collect();
        building
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });
    let mut missing = Vec::new();
    for (name, built) in names.iter().zip(built) {
        match built {
            Ok(()) => {}
            Err(Error::Start { program, .. }) => {
                missing.push(format!("{name} (`{program}` is not installed)"));
            }
            Err(error) => return Err(error),
        }
    }
    step.done();
    Ok(missing)
}

impl Client {
    /// The folders of its sources and of what was built from them.
    fn folders(&self, cache: &Path) -> Result<(PathBuf, PathBuf)> {
        let source = paths::checkout().join("e2e/clients").join(self.name);
        let folder = cache.join(format!("client-{}-{}", self.name, fingerprint(&source, "")?));
        Ok((source, folder))
    }

    /// As [`Client::command`], for a test.
    ///
    /// # Errors
    /// The client is not set up.
    pub fn required_command(&self, endpoint: &str) -> Result<Command> {
        let command = self.command(endpoint)?;
        command.ok_or_else(|| host::not_set_up(&format!("the client {}", self.name)))
    }

    /// The command that uses the client with one endpoint (`HOST:PORT`). `None` if [`build`] has not built it.
    ///
    /// # Errors
    /// Its sources cannot be read.
    pub fn command(&self, endpoint: &str) -> Result<Option<Command>> {
        let (source, built) = self.folders(&paths::cache()?.join("bin"))?;
        if !built.exists() {
            return Ok(None);
        }
        let Start { words, finds } = (self.start)(&source, &built);
        let mut command = Command::new("timeout");
        command.arg(LIMIT).args(words).arg(endpoint);
        if let Some((name, folder)) = finds {
            // Before what the variable has, because programs look for others in `PATH`.
            let mut folders = vec![folder];
            folders.extend(std::env::var_os(name).iter().flat_map(std::env::split_paths));
            let joined = std::env::join_paths(folders);
            command.env(
                name,
                joined.map_err(|error| Error::refused(error.to_string(), "set ALTHING_CACHE"))?,
            );
        }
        Ok(Some(command))
    }
}
