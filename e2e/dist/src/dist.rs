//! `cargo xtask dist`: makes all files of a release. docs/internals/releasing.md lists them.
//!
//! The files contain no time but that of the commit, and no folder of the machine that builds them.

mod sbom;
mod target;
mod version;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::command::{self, run as run_program};
use althing_harness::{Error, Result, image, paths};
use clap::Args;
use serde_json::Value;

use crate::manifests;
use target::Target;

/// Where the images are, in all files of the checkout.
const REGISTRY: &str = "localhost";

/// What `cargo xtask dist` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Folder for the files, which must be empty; target/dist/VERSION if not given
    #[arg(long)]
    out: Option<PathBuf>,
    /// What to build for, separated by commas; all that this machine has a C compiler for if not given
    #[arg(long, value_delimiter = ',')]
    target: Vec<Target>,
    /// Where the images will be, such as registry.example.com/team; chart and manifests refer to it
    #[arg(long, default_value = REGISTRY)]
    registry: String,
    /// Cargo profile of the programs; `image` builds faster, and the programs are slower
    #[arg(long, default_value = image::RELEASE_PROFILE)]
    profile: String,
}

/// What is released.
struct Release {
    version: String,
    /// The commit's id.
    commit: String,
    /// When the commit was made: in RFC 3339, and in seconds since 1970.
    time: String,
    seconds: String,
}

/// Programs for one target.
struct Programs {
    target: Target,
    /// The folder that has them.
    folder: PathBuf,
}

/// Makes the release.
///
/// # Errors
/// A generated file is not up to date, a compiler is missing, or something does not build.
pub(crate) fn run(options: &Options) -> Result<()> {
    let targets = target::choose(&options.target)?;
    manifests::check()?;
    let release = Release::of_checkout()?;
    let out = match &options.out {
        Some(folder) => empty(folder)?,
        None => fresh(&paths::checkout().join("target/dist").join(&release.version))?,
    };
    let stage = fresh(&paths::cache()?.join("dist"))?;
    let mut built = Vec::new();
    for target in &targets {
        built.push(build(*target, &options.profile)?);
    }
    for programs in &built {
        pack_programs(&release, programs, &stage, &out)?;
    }
    write_images(&release, &built, &options.registry, &out)?;
    for chart in [manifests::CHART, manifests::STANDALONE] {
        pack_chart(chart, &release, &options.registry, &stage, &out)?;
    }
    copy_manifests(&release, &options.registry, &stage, &out)?;
    list_packages(&release, &targets, &out)?;
    fs::remove_dir_all(&stage).map_err(Error::io("remove", &stage))?;
    let sums = write_checksums(&out)?;
    println!("{sums}\nAlthing {} is in {}", release.version, out.display());
    Ok(())
}

impl Release {
    fn of_checkout() -> Result<Self> {
        let commit = git(&["rev-parse", "HEAD"])?;
        let of_git = version::Commit {
            id: &commit,
            tags: &git(&["tag", "--points-at", "HEAD"])?,
            is_changed: !git(&["status", "--porcelain"])?.is_empty(),
        };
        Ok(Self {
            version: version::version(env!("CARGO_PKG_VERSION"), of_git),
            time: git(&["show", "--no-patch", "--format=%cI", "HEAD"])?,
            seconds: git(&["show", "--no-patch", "--format=%ct", "HEAD"])?,
            commit,
        })
    }
}

/// Builds the programs, static and without symbols.
fn build(target: Target, profile: &str) -> Result<Programs> {
    let folder = image::compile_release(target.triple(), profile, &target.environment())?;
    Ok(Programs { target, folder })
}

/// Packs the programs for use without containers.
fn pack_programs(release: &Release, programs: &Programs, stage: &Path, out: &Path) -> Result<()> {
    let name = format!("althing-{}-linux-{}", release.version, programs.target.architecture());
    let folder = stage.join(&name);
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    for program in image::PROGRAMS {
        copy(&programs.folder.join(program), &folder.join(program))?;
    }
    copy(&paths::checkout().join("LICENSE"), &folder.join("LICENSE"))?;
    // At the path that the README and the quickstarts name.
    let samples = Path::new("manifests/samples");
    fs::create_dir_all(folder.join(samples)).map_err(Error::io("create", &folder))?;
    let quickstart = samples.join("quickstart.yaml");
    copy(&paths::checkout().join(&quickstart), &folder.join(&quickstart))?;
    // The name by which kubectl finds its plugin.
    let plugin = folder.join("kubectl-althing");
    symlink("althing", &plugin).map_err(Error::io("create", &plugin))?;
    pack(release, stage, &name, &out.join(format!("{name}.tar.gz")))
}

/// Packs a folder of `stage`. The same files give the same archive.
fn pack(release: &Release, stage: &Path, folder: &str, archive: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--format=ustar",
        "--sort=name",
        "--numeric-owner",
        "--owner=0",
    ])
    .args(["--group=0", "--mode=u=rwX,go=rX", "--use-compress-program=gzip -n9"])
    .arg(format!("--mtime=@{}", release.seconds))
    .arg("--file")
    .arg(archive)
    .arg("--directory")
    .arg(stage)
    .arg(folder);
    run_program(&mut tar).map(drop)
}

/// Writes each image once, for all architectures.
fn write_images(release: &Release, built: &[Programs], registry: &str, out: &Path) -> Result<()> {
    for title in image::TITLES {
        let platforms: Vec<image::Image> = built
            .iter()
            .map(|programs| {
                let mut image = title.image(programs.folder.join(title.package), registry);
                let labels = [("version", &release.version), ("revision", &release.commit)];
                let labels = labels.map(|(label, value)| (format!("org.opencontainers.image.{label}"), value.clone()));
                image.labels.extend(labels);
                image
            })
            .collect();
        let archive = out.join(format!("{}-{}.oci.tar", title.name, release.version));
        title.write(&platforms, &archive)?;
    }
    Ok(())
}

fn pack_chart(chart: &str, release: &Release, registry: &str, stage: &Path, out: &Path) -> Result<()> {
    let chart = copy_folder(chart, stage)?;
    refer_to(registry, &chart.join("values.yaml"))?;
    let helm = Binaries::build_family("helm")?.path("helm");
    let mut package = Command::new(helm);
    package
        .arg("package")
        .arg(chart)
        .args(["--version", &release.version, "--destination"])
        .arg(out)
        .env("SOURCE_DATE_EPOCH", &release.seconds);
    run_program(&mut package).map(drop)
}

/// Copies what installs the operator without Helm: a file for kubectl, which is also a base for kustomize, and the
/// bundle for OLM.
fn copy_manifests(release: &Release, registry: &str, stage: &Path, out: &Path) -> Result<()> {
    let install = out.join("install.yaml");
    copy(&paths::checkout().join(manifests::INSTALL), &install)?;
    refer_to(registry, &install)?;
    let base = "kustomization.yaml";
    copy(&paths::checkout().join("manifests").join(base), &out.join(base))?;
    let bundle = copy_folder(manifests::BUNDLE, stage)?;
    refer_to(registry, &bundle.join(manifests::SERVICE_VERSION))?;
    let archive = format!("althing-{}-olm.tar.gz", release.version);
    pack(release, stage, "olm", &out.join(archive))
}

/// Lists the packages that the programs are made of.
fn list_packages(release: &Release, targets: &[Target], out: &Path) -> Result<()> {
    let mut metadata = command::cargo();
    metadata
        .args(["metadata", "--locked", "--format-version=1"])
        .args(targets.iter().flat_map(|target| ["--filter-platform", target.triple()]))
        .current_dir(paths::checkout());
    let metadata: Value = serde_json::from_str(&run_program(&mut metadata)?).map_err(|source| Error::Json {
        what: "the output of `cargo metadata`".to_owned(),
        source,
    })?;
    let compiler = run_program(Command::new("rustc").arg("--version").current_dir(paths::checkout()))?;
    let about = sbom::About {
        version: &release.version,
        time: &release.time,
        // `rustc 1.95.0 (59807616e 2026-04-14)`
        rust: compiler.split_whitespace().nth(1).unwrap_or("unknown"),
    };
    let path = out.join(format!("althing-{}.cdx.json", release.version));
    let bill = sbom::bill(&metadata, &image::PROGRAMS, about);
    fs::write(&path, format!("{bill:#}\n")).map_err(Error::io("write", &path))
}

/// Writes `SHA256SUMS`, which `sha256sum --check` reads.
fn write_checksums(out: &Path) -> Result<String> {
    let mut names = Vec::new();
    for entry in fs::read_dir(out).map_err(Error::io("list", out))? {
        names.push(entry.map_err(Error::io("list", out))?.file_name());
    }
    names.sort();
    let sums = run_program(Command::new("sha256sum").args(names).current_dir(out))?;
    let path = out.join("SHA256SUMS");
    fs::write(&path, &sums).map_err(Error::io("write", &path))?;
    Ok(sums)
}

/// Makes a folder, or takes an empty one: what is in it would get into the release.
fn empty(folder: &Path) -> Result<PathBuf> {
    fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
    let mut entries = fs::read_dir(folder).map_err(Error::io("list", folder))?;
    if entries.next().is_some() {
        return Err(Error::refused(
            format!("{} is not empty", folder.display()),
            "empty it, or name another folder",
        ));
    }
    // Absolute, because some programs that get it run in other folders.
    folder.canonicalize().map_err(Error::io("find", folder))
}

/// Makes a folder of ours anew.
fn fresh(folder: &Path) -> Result<PathBuf> {
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(Error::io("remove", folder))?;
    }
    empty(folder)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to).map(drop).map_err(Error::io("copy", from))
}

/// Copies a folder of the checkout into `stage`, under its own name.
fn copy_folder(folder: &str, stage: &Path) -> Result<PathBuf> {
    let source = paths::checkout().join(folder);
    run_program(Command::new("cp").arg("-R").arg(&source).arg(stage))?;
    Ok(stage.join(source.file_name().unwrap_or_default()))
}

/// Replaces the registry of our images in a file.
fn refer_to(registry: &str, file: &Path) -> Result<()> {
    let text = fs::read_to_string(file).map_err(Error::io("read", file))?;
    let text = text.replace(&format!("{REGISTRY}/althing"), &format!("{registry}/althing"));
    fs::write(file, text).map_err(Error::io("write", file))
}

fn git(args: &[&str]) -> Result<String> {
    let printed = run_program(Command::new("git").args(args).current_dir(paths::checkout()))?;
    Ok(printed.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_that_others_build_are_compiled_by_the_same_rust() {
        let read = |name: &str| fs::read_to_string(paths::checkout().join(name)).unwrap();
        let containerfile = read("Containerfile");
        let version = containerfile
            .lines()
            .find_map(|line| line.strip_prefix("ARG RUST="))
            .unwrap();
        let toolchain = read("rust-toolchain.toml");
        assert!(
            toolchain.contains(&format!("channel = \"{version}\"")),
            "{version}: {toolchain}"
        );
    }

    #[test]
    fn only_references_to_our_images_change_with_the_registry() {
        let values = paths::checkout().join(manifests::CHART).join("values.yaml");
        let copied = std::env::temp_dir().join(format!("althing-values-{}.yaml", std::process::id()));
        copy(&values, &copied).unwrap();
        refer_to("registry.example.com/team", &copied).unwrap();
        let text = fs::read_to_string(&copied).unwrap();
        fs::remove_file(&copied).unwrap();
        for title in ["althing-operator", "althing-node", "althing"] {
            let line = format!("  repository: registry.example.com/team/{title}");
            assert!(text.lines().any(|present| present == line), "{title}: {text}");
        }
    }
}
