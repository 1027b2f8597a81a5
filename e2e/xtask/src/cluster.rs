//! `cargo xtask cluster`: a test bed for trying things out.

use std::process::ExitCode;

use althing_harness::binaries::Binaries;
use althing_harness::command::{run as run_program, run_inherited};
use althing_harness::progress::Step;
use althing_harness::testbed::{Lifetime, PodNetwork, Store, Testbed, TestbedName};
use althing_harness::{Error, Result, host, image};
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(crate) enum Task {
    /// Build what is missing, boot Kubernetes, and wait until it is ready.
    Up {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        storage: Storage,
        /// Give nodes, pods and Services only IPv6 addresses, in the domain corp.test.
        #[arg(long)]
        ipv6: bool,
    },
    /// End the cluster and delete its state.
    Down(Which),
    /// Open a shell, or run a command, in the cluster's network, with kubectl, helm, etcdctl and KUBECONFIG.
    Shell {
        #[command(flatten)]
        which: Which,
        /// Command to run instead of a shell.
        #[arg(trailing_var_arg = true)]
        command: Vec<String>,
    },
    /// Show the cluster's processes, nodes and pods.
    Status(Which),
}

#[derive(Args)]
pub(crate) struct Which {
    /// Name of the cluster.
    #[arg(long, default_value = "dev")]
    pub(crate) name: TestbedName,
}

// What the apiserver keeps its state in. Not a doc comment, which clap would take for that of the command.
#[derive(Args, Default)]
pub(crate) struct Storage {
    /// Where Kubernetes keeps its state: in etcd, or in three members of Althing.
    #[arg(long, value_name = "etcd|althing")]
    store: Option<Store>,
    /// Split the state in Althing by resource into this many shards, once Kubernetes runs.
    #[arg(long, value_name = "COUNT")]
    shards: Option<u32>,
}

impl Storage {
    pub(crate) fn etcd() -> Self {
        Self {
            store: Some(Store::Etcd),
            shards: None,
        }
    }

    /// The store that is asked for. Only Althing has shards, so they imply it.
    ///
    /// # Errors
    /// Shards of etcd are asked for.
    pub(crate) fn store(&self) -> Result<Option<Store>> {
        match (self.store, self.shards) {
            (Some(Store::Etcd), Some(_)) => Err(Error::refused(
                "etcd keeps its state in one piece",
                "leave out --shards, or add `--store althing`",
            )),
            (None, Some(_)) => Ok(Some(Store::Althing)),
            (store, _) => Ok(store),
        }
    }

    /// Splits the state of a new bed if that is asked for.
    ///
    /// # Errors
    /// The members do not do it in time.
    pub(crate) fn split(&self, testbed: &Testbed) -> Result<()> {
        let Some(shards) = self.shards else { return Ok(()) };
        let step = Step::begin(format!("{shards} shards"));
        testbed.split_store(shards)?;
        step.done();
        Ok(())
    }
}

pub(crate) fn run(task: Task) -> Result<ExitCode> {
    match task {
        Task::Up { which, storage, ipv6 } => up(&which.name, &storage, ipv6),
        Task::Down(which) => find(&which.name)?.down(),
        Task::Shell { which, command } => return shell(&find(&which.name)?, &command),
        Task::Status(which) => status(&find(&which.name)?),
    }
    .map(|()| ExitCode::SUCCESS)
}

fn up(name: &TestbedName, storage: &Storage, ipv6: bool) -> Result<()> {
    let store = storage.store()?.unwrap_or_default();
    host::require_root()?;
    host::require_packages()?;
    let binaries = Binaries::build()?;
    match store {
        Store::Etcd => {}
        // All images at once, as `cargo xtask images` builds them, so that none is built twice.
        Store::Althing => drop(image::build()?),
    }
    let network = if ipv6 { PodNetwork::Ipv6 } else { PodNetwork::Ipv4 };
    let testbed = Testbed::up_in(name, Lifetime::Kept, &binaries, store, network)?;
    storage.split(&testbed)?;
    println!(
        "{}",
        run_program(testbed.kubectl()?.args(["get", "nodes", "-o", "wide"]))?
    );
    println!(
        "`cargo xtask cluster shell` opens a shell in it; its state and logs are in {}",
        testbed.folder().display()
    );
    Ok(())
}

fn shell(testbed: &Testbed, command: &[String]) -> Result<ExitCode> {
    let mut shell = match command {
        [] => {
            println!(
                "kubectl, helm and etcdctl are those of cluster `{}`; leave with Ctrl-D",
                testbed.name()
            );
            testbed.command(std::env::var_os("SHELL").unwrap_or_else(|| "sh".into()))?
        }
        [program, args @ ..] => {
            let mut shell = testbed.command(program)?;
            shell.args(args);
            shell
        }
    };
    let status = shell.status().map_err(Error::io("run", "nsenter"))?;
    // The exit status of a command is passed on. That of an interactive shell is not, because it says nothing about
    // xtask.
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
    Ok(if command.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(code)
    })
}

fn status(testbed: &Testbed) -> Result<()> {
    for (machine, process, runs) in testbed.processes() {
        println!("{machine:8} {process:24} {}", if runs { "runs" } else { "ended" });
    }
    println!();
    run_inherited(
        testbed
            .kubectl()?
            .args(["get", "nodes,pods", "--all-namespaces", "-o", "wide"]),
    )
}

fn find(name: &TestbedName) -> Result<Testbed> {
    Testbed::find(name)?.ok_or_else(|| {
        Error::refused(
            format!("there is no cluster `{name}`"),
            format!("start it with `cargo xtask cluster up --name {name}`"),
        )
    })
}
