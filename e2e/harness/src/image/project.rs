//! Makes container images of the project's own programs: static ones for people, and those of the tests for test beds.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::oci::{ImageTools, NO_TOOLS, write_with_tools};
use super::{Image, Start};
use crate::binaries::etcd_tools;
use crate::command::{self, run, run_inherited};
use crate::error::{Error, Result};
use crate::host::{self, IMAGE_TARGET};
use crate::paths;
use crate::progress::Step;

/// The cargo profile of images: optimised, and built within minutes.
const PROFILE: &str = "image";

/// The cargo profile of releases.
pub const RELEASE_PROFILE: &str = "dist";

/// The packages that become images. Each has a program of the same name.
pub const PROGRAMS: [&str; 3] = ["althing", "althing-node", "althing-operator"];

/// The names under which the node's program is a member in place of etcd's.
const ETCD: &[&str] = &["etcd", "althing-etcd"];

/// All images, in the order of [`PROGRAMS`]. Both images of the node have the same first layer.
pub const TITLES: [Title; 4] = [
    Title {
        name: "althing",
        package: "althing",
        names: &[],
        start: Start::Program,
        tools: NO_TOOLS,
    },
    Title {
        name: "althing-node",
        package: "althing-node",
        names: ETCD,
        start: Start::Program,
        tools: NO_TOOLS,
    },
    Title {
        name: "althing-etcd",
        package: "althing-node",
        names: ETCD,
        start: Start::Named("etcd"),
        tools: etcd_tools,
    },
    Title {
        name: "althing-operator",
        package: "althing-operator",
        names: &[],
        start: Start::Program,
        tools: NO_TOOLS,
    },
];

/// What the image of a program is called, and how it starts.
#[derive(Debug, Clone, Copy)]
pub struct Title {
    /// The last part of its reference.
    pub name: &'static str,
    /// The package with the program, which has the same name.
    pub package: &'static str,
    names: &'static [&'static str],
    start: Start,
    tools: ImageTools,
}

impl Title {
    /// The image of `program`, as a registry has it.
    pub fn image(&self, program: PathBuf, registry: &str) -> Image {
        let version = env!("CARGO_PKG_VERSION");
        let labels = [("title", self.name), ("version", version), ("licenses", "Apache-2.0")];
        Image {
            name: format!("{registry}/{}:{version}", self.name),
            program,
            names: self.names,
            libraries: Vec::new(),
            start: self.start,
            labels: labels
                .map(|(label, value)| (format!("org.opencontainers.image.{label}"), value.to_owned()))
                .into(),
        }
    }

    /// Writes its images for some architectures as one archive, with the tools that belong into it.
    ///
    /// # Errors
    /// As [`super::write`], or a tool cannot be built.
    pub fn write(&self, platforms: &[Image], archive: &Path) -> Result<()> {
        write_with_tools(platforms, self.tools, archive)
    }

    /// Writes the image of a binary of this machine into a directory, with the libraries that it needs.
    ///
    /// # Errors
    /// As [`Title::write`].
    pub fn write_local(&self, program: PathBuf, directory: &Path) -> Result<Built> {
        let image = Image {
            libraries: libraries(&program)?,
            ..self.image(program, "localhost")
        };
        let (name, archive) = (image.name.clone(), directory.join(format!("{}.tar", self.name)));
        self.write(&[image], &archive)?;
        Ok(Built { name, archive })
    }
}

/// The image of a package.
#[derive(Debug, Clone)]
pub struct Built {
    /// Reference, such as `localhost/althing-node:0.1.0`.
    pub name: String,
    /// Archive for `ctr images import`.
    pub archive: PathBuf,
}

/// Not the developer's own target folder, so that neither build discards the other's files.
///
/// # Errors
/// There is no folder for the cache.
pub fn target_folder() -> Result<PathBuf> {
    Ok(paths::cache()?.join("target"))
}

/// The program of a package in the images that were made last.
///
/// # Errors
/// There is no folder for the cache.
pub fn program(package: &str) -> Result<PathBuf> {
    Ok(folder()?.join("programs").join(package))
}

fn folder() -> Result<PathBuf> {
    Ok(paths::cache()?.join("images"))
}

/// Builds static binaries of `packages` for a Rust target, and returns the folder that has them. `more` adds to Cargo's
/// arguments and variables.
///
/// # Errors
/// The Rust target cannot be installed, or the build fails.
pub fn compile(packages: &[&str], target: &str, profile: &str, more: impl FnOnce(&mut Command)) -> Result<PathBuf> {
    let checkout = paths::checkout();
    host::install_target(checkout, target)?;
    let step = Step::begin(format!("building {} for {target}", packages.join(", ")));
    let folder = target_folder()?;
    let mut cargo = command::cargo();
    cargo
        .args(["build", "--locked", "--quiet", "--profile", profile, "--target", target])
        .args(packages.iter().flat_map(|package| ["--package", package]))
        .env("CARGO_TARGET_DIR", &folder)
        .current_dir(checkout);
    more(&mut cargo);
    run_inherited(&mut cargo)?;
    step.done();
    Ok(folder.join(target).join(profile))
}

/// As [`compile`], for all binaries of a release: they name no directory of this machine. `variables` are for Cargo.
///
/// # Errors
/// As [`compile`].
pub fn compile_release(target: &str, profile: &str, variables: &[(String, &str)]) -> Result<PathBuf> {
    let flags = without_folders(&target_folder()?);
    compile(&PROGRAMS, target, profile, |cargo| {
        cargo
            .env("CARGO_ENCODED_RUSTFLAGS", flags)
            .envs(variables.iter().cloned());
    })
}

/// Flags by which rustc replaces folders of this machine, which messages of panics would otherwise contain.
fn without_folders(target_folder: &Path) -> String {
    let home = env::var_os("HOME").map(|home| Path::new(&home).join(".cargo"));
    let cargo = env::var_os("CARGO_HOME").map(PathBuf::from).or(home);
    let folders = [
        (cargo.as_deref(), "/cargo"),
        (Some(paths::checkout()), "/althing"),
        (Some(target_folder), "/target"),
    ];
    let flags = folders
        .iter()
        .filter_map(|(folder, name)| folder.map(|folder| format!("--remap-path-prefix={}={name}", folder.display())));
    // The separator that Cargo expects in this variable: folders may have spaces.
    flags.collect::<Vec<_>>().join("\x1f")
}

/// Builds static binaries, and writes images of them.
///
/// # Errors
/// The Rust target cannot be installed, or a build fails.
pub fn build() -> Result<Vec<Built>> {
    of_static(&compile(&PROGRAMS, IMAGE_TARGET, PROFILE, |_| {})?)
}

/// Writes images of the very binaries that `cargo xtask dist` releases for this machine's CPU. Both share one build.
///
/// # Errors
/// As [`build`].
pub fn of_release() -> Result<Vec<Built>> {
    of_static(&compile_release(IMAGE_TARGET, RELEASE_PROFILE, &[])?)
}

fn of_static(programs: &Path) -> Result<Vec<Built>> {
    write_all(|package, copy| {
        let built = programs.join(package);
        fs::copy(&built, copy).map(drop).map_err(Error::io("copy", &built))
    })
}

/// Writes images of programs that are built already, for tests: the system's libraries are in them, so they need no build of
/// their own. `programs` is the folder that has them.
///
/// # Errors
/// A program is missing, or an image cannot be written.
pub fn of_tests(programs: &Path) -> Result<Vec<Built>> {
    write_all(|package, copy| {
        // Symbols are two thirds of a program, and every node of a bed unpacks them.
        let strip = run(Command::new("strip").arg("-o").arg(copy).arg(programs.join(package)));
        strip.map(drop)
    })
}

/// Writes the images of [`TITLES`]. `provide` writes the program of a package to a path.
fn write_all(provide: impl Fn(&str, &Path) -> Result<()>) -> Result<Vec<Built>> {
    let folder = folder()?;
    let programs = folder.join("programs");
    fs::create_dir_all(&programs).map_err(Error::io("create", &programs))?;
    for package in PROGRAMS {
        provide(package, &program(package)?)?;
    }
    TITLES
        .iter()
        .map(|title| title.write_local(program(title.package)?, &folder))
        .collect()
}

/// The files that the loader maps for a program, and the loader itself; none for a static program.
fn libraries(program: &Path) -> Result<Vec<PathBuf>> {
    let listed = run(Command::new("ldd").arg(program))?;
    Ok(files(&listed))
}

/// The files in the output of `ldd`. What the kernel provides has no path.
fn files(listed: &str) -> Vec<PathBuf> {
    let named = |line: &str| {
        line.split_whitespace()
            .find(|word| word.starts_with('/'))
            .map(PathBuf::from)
    };
    listed.lines().filter_map(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loader_and_each_library_are_files_of_the_image() {
        let listed = "\tlinux-vdso.so.1 (0x00007f1c13b54000)
\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f1c10e1e000)
\t/lib64/ld-linux-x86-64.so.2 (0x00007f1c13b56000)
";
        let expected = ["/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2"];
        assert_eq!(files(listed), expected.map(PathBuf::from));
        assert!(files("\tstatically linked\n").is_empty());
    }
}
