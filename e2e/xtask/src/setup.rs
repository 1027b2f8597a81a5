//! `cargo xtask setup`: installs what the checks need besides Rust and a C compiler. No other task changes the system.

use althing_harness::binaries::{Binaries, OLDER_ETCDS, OTLP_RECEIVERS, etcd_source};
use althing_harness::command::{self, run as run_program};
use althing_harness::{Error, Result, clients, host, npm, paths, prebuilt};

use crate::tool;

/// For static binaries and for the playground.
const RUST_TARGETS: [&str; 2] = [host::IMAGE_TARGET, "wasm32-unknown-unknown"];

/// The directories below `e2e` whose npm packages the landing set uses.
const NPM_LIBRARIES: [&str; 2] = ["lint", "schema"];

/// Hold the objects that the tests of SQL decode.
const KUBERNETES_MODULES: [&str; 2] = ["k8s.io/api", "k8s.io/apimachinery"];

/// Installs what is missing; with `landing`, only what the landing set uses. Needs root only if a system package is.
///
/// # Errors
/// A download or a build fails, or a package cannot be installed.
pub(crate) fn run(landing: bool) -> Result<()> {
    host::install_for_landing()?;
    tool::install()?;
    for library in NPM_LIBRARIES {
        npm::library(library)?;
    }
    Binaries::build()?;
    // The landing set has kept cases of the oldest one.
    for family in &OLDER_ETCDS[..if landing { 1 } else { OLDER_ETCDS.len() }] {
        Binaries::build_family(family.name)?;
    }
    if !landing {
        install_for_long_checks()?;
    }
    let versions = ["kubernetes", "containerd", "coredns", "helm", "etcd"];
    let versions = versions.map(|family| format!("{family} {}", Binaries::version(family)));
    println!("Set up in {}: {}", paths::cache()?.display(), versions.join(", "));
    Ok(())
}

/// The tutorial's test runs `go get` offline in a new module, which reads more of the module graph than any build.
fn download_go_client() -> Result<()> {
    let directory = tempfile::tempdir().map_err(Error::io("create a directory in", &std::env::temp_dir()))?;
    let client = format!("go.etcd.io/etcd/client/v3@v{}", Binaries::version("etcd"));
    for arguments in [&["mod", "init", "worker"][..], &["get", &client]] {
        run_program(command::go().args(arguments).current_dir(&directory))?;
    }
    Ok(())
}

fn install_for_long_checks() -> Result<()> {
    host::install_all()?;
    for target in RUST_TARGETS {
        host::install_target(paths::checkout(), target)?;
    }
    prebuilt::install(&[])?;
    npm::library("browser")?;
    npm::library("scenes")?;
    for family in OTLP_RECEIVERS {
        Binaries::build_family(family.name)?;
    }
    etcd_source()?;
    let mut download = command::go();
    download.args(["mod", "download"]).args(KUBERNETES_MODULES);
    run_program(download.current_dir(paths::checkout().join("e2e/cluster/kubernetes")))?;
    download_go_client()?;
    let missing = clients::build()?;
    if !missing.is_empty() {
        return Err(Error::refused(
            format!("these clients cannot be built: {}", missing.join(", ")),
            "put what they need on PATH",
        ));
    }
    Ok(())
}
