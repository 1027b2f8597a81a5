//! Builds the cache for the edge (`playground/edge`) as a WASI component, and tries the cache with three members.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::binaries::{cached, fingerprint_of};
use crate::browser::run_script;
use crate::clients::pip;
use crate::command::{run, run_inherited};
use crate::error::{Error, Result};
use crate::script_cluster::with_cluster;
use crate::{npm, paths};

/// What the component is made of, below `playground/edge`.
const SOURCES: [&str; 7] = [
    "cache.js",
    "state.js",
    "wasi/build.js",
    "wasi/cache.wit",
    "wasi/component.js",
    "wasi/package-lock.json",
    "wasi/platform.js",
];

fn folder() -> PathBuf {
    paths::checkout().join("playground/edge")
}

/// The file of the component. It is built if the cache lacks it.
///
/// # Errors
/// The packages for the build cannot be fetched, or the build fails.
pub fn component() -> Result<PathBuf> {
    let fingerprint = fingerprint_of(&SOURCES.map(|name| folder().join(name)), "")?;
    let built = cached(&format!("edge-{fingerprint}"), "building the component", |into| {
        // Node.js looks for packages beside a script, and they do not belong into the checkout.
        let copy = into.join("sources");
        let wasi = copy.join("wasi");
        fs::create_dir_all(&wasi).map_err(Error::io("create", &wasi))?;
        for name in SOURCES {
            fs::copy(folder().join(name), copy.join(name)).map_err(Error::io("copy", name))?;
        }
        npm::install(&folder().join("wasi"), &wasi)?;
        run(Command::new("node")
            .arg(wasi.join("build.js"))
            .arg(into.join("cache.wasm")))?;
        fs::remove_dir_all(&copy).map_err(Error::io("remove", &copy))
    })?;
    Ok(built.join("cache.wasm"))
}

/// Uses the cache with three members of this program: in their admin page, and by its examples. Prints what the cache saves.
///
/// # Errors
/// Packages cannot be fetched, the members do not start, or the cache says something that was not true.
pub fn try_out(program: &Path, component: &Path) -> Result<()> {
    let examples = folder().join("examples");
    let name = format!("wasmtime-{}", fingerprint_of(&[examples.join("requirements.txt")], "")?);
    let wasmtime = cached(&name, "fetching wasmtime", |into| pip(&examples, into))?;
    let pictures = paths::cache()?.join("pictures");
    with_cluster(program, |members| {
        run_script("browser/admin-keys.mjs", &pictures, &[OsStr::new(members)])?;
        let mut node = Command::new("node");
        node.arg(paths::checkout().join("e2e/edge/examples.mjs"))
            .arg(members)
            .arg(component)
            .env("PYTHONPATH", wasmtime);
        run_inherited(&mut node)
    })
}
