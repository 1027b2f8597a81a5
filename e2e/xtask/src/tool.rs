//! Where Cargo builds, and the tools that checks run, in the cache.

use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::command::{self, run_inherited};
use althing_harness::prebuilt::{self, Prebuilt};
use althing_harness::{Error, Result, host, paths};

/// A binary from conda-forge. Without micromamba, the same version is built from source.
struct Tool {
    prebuilt: Prebuilt,
    source: ToolSource,
}

enum ToolSource {
    /// The crate of the tool's name.
    Crate,
    GoPackage(&'static str),
    /// Not built: the user installs the distribution's package.
    System,
}

static TOOLS: [Tool; 5] = [
    Tool {
        prebuilt: Prebuilt::conda("shellcheck", "0.11.0", &["shellcheck"], &["bin/shellcheck"]),
        source: ToolSource::System,
    },
    Tool {
        prebuilt: Prebuilt::conda("cargo-nextest", "0.9.132", &["cargo-nextest"], &["bin/cargo-nextest"]),
        source: ToolSource::Crate,
    },
    Tool {
        prebuilt: Prebuilt::conda("cargo-deny", "0.19.0", &["cargo-deny"], &["bin/cargo-deny"]),
        source: ToolSource::Crate,
    },
    Tool {
        prebuilt: Prebuilt::conda("mdbook", "0.5.2", &["mdbook"], &["bin/mdbook"]),
        source: ToolSource::Crate,
    },
    Tool {
        prebuilt: Prebuilt::conda("actionlint", "1.7.12", &["actionlint"], &["bin/actionlint"]),
        source: ToolSource::GoPackage("github.com/rhysd/actionlint/cmd/actionlint"),
    },
];

/// Cargo's target folder.
pub(crate) fn target_folder() -> PathBuf {
    let given = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    paths::checkout().join(given)
}

/// The checks of cargo-deny that need no database.
pub(crate) const OFFLINE_CHECKS: [&str; 3] = ["bans", "licenses", "sources"];

/// A command that checks the dependencies of a workspace, with the cargo-deny that `deny.toml` is written for.
pub(crate) fn deny(workspace: &Path, checks: &[&str]) -> Result<Command> {
    let mut command = Command::new(path("cargo-deny")?);
    command
        .args(["--locked", "check", "--hide-inclusion-graph"])
        .args(checks)
        .current_dir(workspace);
    Ok(command)
}

/// The binary of `promtool` or one of [`TOOLS`]. Installs nothing.
///
/// # Errors
/// It is not set up.
pub(crate) fn path(name: &str) -> Result<PathBuf> {
    if name == "promtool" {
        return prebuilt::PROMETHEUS.path(name);
    }
    let tool = TOOLS.iter().find(|tool| tool.prebuilt.name == name);
    tool.unwrap_or_else(|| panic!("invariant: `{name}` is one of TOOLS"))
        .path()
}

/// Downloads the prebuilt tools, the test bed's too, and builds those of [`TOOLS`] that are missing then.
pub(crate) fn install() -> Result<()> {
    prebuilt::install_for_bed(&TOOLS.each_ref().map(|tool| &tool.prebuilt))?;
    TOOLS
        .iter()
        .filter(|tool| tool.path().is_err())
        .try_for_each(Tool::build)
}

impl Tool {
    fn path(&self) -> Result<PathBuf> {
        let name = self.prebuilt.name;
        let built = self.build_root()?.join("bin").join(name);
        let found = self.prebuilt.path(name).ok().or(built.exists().then_some(built));
        found.ok_or_else(|| host::not_set_up(name))
    }

    fn build_root(&self) -> Result<PathBuf> {
        if matches!(self.source, ToolSource::System) {
            return Ok("/usr".into());
        }
        let Prebuilt { name, version, .. } = self.prebuilt;
        Ok(paths::cache()?.join(format!("tools/{name}-{version}")))
    }

    fn build(&self) -> Result<()> {
        let Prebuilt { name, version, .. } = self.prebuilt;
        let root = self.build_root()?;
        eprintln!("  … building {name} {version}; with micromamba it would be downloaded");
        match self.source {
            ToolSource::System => Err(Error::refused(
                format!("{name} has no source build"),
                format!("install micromamba, or the package {name}"),
            )),
            ToolSource::GoPackage(package) => run_inherited(
                command::go()
                    .args(["install", &format!("{package}@v{version}")])
                    .env("GOBIN", root.join("bin")),
            ),
            ToolSource::Crate => {
                let install = |lock: &[&str]| {
                    let mut install = command::cargo();
                    // Unoptimised: it runs for seconds, and takes minutes more to build optimised.
                    install.args(["install", name, "--version", version, "--debug", "--quiet"]);
                    install.args(lock).arg("--root").arg(&root);
                    // `--debug` is about optimisation. What only a debugger reads would be most of the program.
                    install.env("CARGO_PROFILE_DEV_DEBUG", "0");
                    run_inherited(install.current_dir(paths::checkout()))
                };
                // A mirror of crates.io may lack the newest versions, which the program's lock file may ask for.
                install(&["--locked"]).or_else(|_| install(&[]))
            }
        }
    }
}
