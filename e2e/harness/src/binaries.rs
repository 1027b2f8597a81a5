//! Provides the third-party programs, in a cache outside the checkout. They are [`prebuilt`] where a package can be had. Otherwise,
//! and with `ALTHING_TOOLS=source`, they are built from pinned Go modules (`e2e/cluster/*/go.mod`), which are newer.
//!
//! There is one module per family of tools, because the versions of their dependencies conflict. A family is rebuilt
//! only when its module, its linker flags or its sources change.
//!
//! Go's cache serves two families with a package only if all that the package uses has the same versions in both. So families
//! that have many packages in common require the same versions. A test says which families these are.
//!
//! Our own member is built by Cargo ([`build_node`]).

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{FlockOperation, flock};
use sha2::{Digest, Sha256};

use crate::command::{cargo, describe, go, run, tail};
use crate::error::{Error, Result};
use crate::prebuilt::{self, Prebuilt};
use crate::progress::Step;
use crate::{host, paths};

/// A Go package with a program.
#[derive(Debug)]
pub struct Program {
    /// Import path, or `.` for the module itself.
    package: &'static str,
    /// The file name that `go build` gives the program: the import path's last element that is not a version.
    built_as: &'static str,
    /// The file name in the cache.
    name: &'static str,
}

/// Programs built from one Go module.
#[derive(Debug)]
pub struct Family {
    /// The module's folder below `e2e/cluster`.
    pub name: &'static str,
    /// The version that go.mod pins; part of the cache folder's name.
    pub version: &'static str,
    /// Linker flags that set the version, as upstream's own build does.
    link: &'static str,
    /// Go's build tags, separated by commas.
    tags: &'static str,
    programs: &'static [Program],
    prebuilt: Option<&'static Prebuilt>,
}

const fn program(package: &'static str, name: &'static str) -> Program {
    Program {
        package,
        built_as: name,
        name,
    }
}

/// The family that only benchmarks use.
const BENCHMARK: &str = "benchmark";
/// The family that only a long test uses.
const ENVTEST: &str = "envtest";

const ETCD_SERVER: Program = Program {
    package: "go.etcd.io/etcd/server/v3",
    built_as: "server",
    name: "etcd",
};
const ETCDUTL: Program = program("go.etcd.io/etcd/etcdutl/v3", "etcdutl");

/// Earlier releases of etcd, whose data directories a long test takes over.
pub const OLDER_ETCDS: [Family; 2] = [
    Family {
        name: "etcd-3.5",
        version: "3.5.16",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[ETCD_SERVER, ETCDUTL],
    },
    Family {
        name: "etcd-3.6",
        version: "3.6.8",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[ETCD_SERVER, ETCDUTL],
    },
];

/// What receives OTLP in the long checks.
pub const OTLP_RECEIVERS: &[Family] = &[
    Family {
        name: "collector",
        version: "0.166.0",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[program(".", "collector")],
    },
    // Prometheus 3.16, without the clients of clouds for service discovery.
    Family {
        name: "prometheus",
        version: "0.316.0",
        prebuilt: None,
        link: "",
        tags: "remove_all_sd",
        programs: &[program("github.com/prometheus/prometheus/cmd/prometheus", "prometheus")],
    },
];

fn all_families() -> impl Iterator<Item = &'static Family> {
    FAMILIES.iter().chain(&OLDER_ETCDS).chain(OTLP_RECEIVERS)
}

/// All third-party programs that the bed and the benchmarks use.
pub const FAMILIES: [Family; 9] = [
    Family {
        name: "kubernetes",
        version: "1.36.3",
        prebuilt: Some(&prebuilt::KUBERNETES),
        link: "-X k8s.io/component-base/version.gitVersion=v1.36.3 -X k8s.io/component-base/version.gitMajor=1 \
               -X k8s.io/component-base/version.gitMinor=36",
        tags: "",
        programs: &[
            program("k8s.io/kubernetes/cmd/kube-apiserver", "kube-apiserver"),
            program(
                "k8s.io/kubernetes/cmd/kube-controller-manager",
                "kube-controller-manager",
            ),
            program("k8s.io/kubernetes/cmd/kube-scheduler", "kube-scheduler"),
            program("k8s.io/kubernetes/cmd/kubelet", "kubelet"),
            program("k8s.io/kubernetes/cmd/kube-proxy", "kube-proxy"),
            program("k8s.io/kubernetes/cmd/kubectl", "kubectl"),
        ],
    },
    Family {
        name: "containerd",
        version: "2.4.2",
        prebuilt: Some(&prebuilt::CONTAINERD),
        link: "-X github.com/containerd/containerd/v2/version.Version=v2.4.2",
        tags: "",
        programs: &[
            program("github.com/containerd/containerd/v2/cmd/containerd", "containerd"),
            program(
                "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
                "containerd-shim-runc-v2",
            ),
            program("github.com/containerd/containerd/v2/cmd/ctr", "ctr"),
        ],
    },
    Family {
        name: "etcd",
        version: "3.7.3",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[ETCD_SERVER, program("go.etcd.io/etcd/etcdctl/v3", "etcdctl"), ETCDUTL],
    },
    // etcd's own load generator. It is in the repository's root module, which is released later than the server.
    Family {
        name: BENCHMARK,
        version: "3.6.8",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[program("go.etcd.io/etcd/v3/tools/benchmark", "benchmark")],
    },
    Family {
        name: "coredns",
        version: "1.15.0",
        prebuilt: Some(&prebuilt::COREDNS),
        link: "",
        tags: "",
        programs: &[program(".", "coredns")],
    },
    Family {
        name: "helm",
        version: "4.3.1",
        prebuilt: Some(&prebuilt::HELM),
        link: "-X helm.sh/helm/v4/internal/version.version=v4.3.1",
        tags: "",
        programs: &[program("helm.sh/helm/v4/cmd/helm", "helm")],
    },
    Family {
        name: "provisioner",
        version: "1",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[program(".", "provisioner")],
    },
    Family {
        name: "pause",
        version: "1",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[program(".", "pause")],
    },
    Family {
        name: ENVTEST,
        version: "1",
        prebuilt: None,
        link: "",
        tags: "",
        programs: &[program(".", "envtest")],
    },
];

/// The built programs.
#[derive(Debug, Clone)]
pub struct Binaries {
    folders: Vec<PathBuf>,
}

impl Binaries {
    /// Builds the programs of the bed that are not in the cache. Benchmarks build what only they use.
    ///
    /// # Errors
    /// The set-up has not run, a download or a build fails. A failed build leaves nothing in the cache.
    pub fn build() -> Result<Self> {
        let runc = prebuilt::RUNC.installed()?;
        let mut binaries = Self::build_some(
            FAMILIES
                .iter()
                .filter(|family| ![BENCHMARK, ENVTEST].contains(&family.name)),
        )?;
        binaries.folders.push(runc);
        Ok(binaries)
    }

    /// As [`Binaries::build`], for one family.
    ///
    /// # Errors
    /// As [`Binaries::build`].
    pub fn build_family(name: &str) -> Result<Self> {
        Self::build_some(all_families().filter(|family| family.name == name))
    }

    /// The programs of one family, if an earlier call has built them.
    ///
    /// # Errors
    /// The sources of the family cannot be read.
    pub fn already_built(name: &str) -> Result<Option<Self>> {
        let cache = paths::cache()?.join("bin");
        let sources = paths::checkout().join("e2e/cluster");
        let mut folders = Vec::new();
        for family in all_families().filter(|family| family.name == name) {
            let folder = family.folder(&sources.join(family.name), &cache)?;
            if !family.is_built(&folder) {
                return Ok(None);
            }
            folders.push(folder);
        }
        Ok(Some(Self { folders }))
    }

    /// The programs of one family, for a test, which must not spend its time on a build.
    ///
    /// # Errors
    /// They are not set up.
    pub fn installed(name: &str) -> Result<Self> {
        Self::already_built(name)?.ok_or_else(|| host::not_set_up(name))
    }

    /// The version of a family that is in use: the package's, or that of the source build.
    ///
    /// # Panics
    /// There is no such family; names are constants of this crate.
    pub fn version(name: &str) -> &'static str {
        let family = FAMILIES.iter().find(|family| family.name == name);
        family.map_or_else(
            || panic!("invariant: there is no family `{name}` of parts"),
            |family| {
                family
                    .package()
                    .ok()
                    .flatten()
                    .map_or(family.version, |package| package.version)
            },
        )
    }

    fn build_some(families: impl Iterator<Item = &'static Family>) -> Result<Self> {
        let sources = paths::checkout().join("e2e/cluster");
        let folders = families.map(|family| family.ensure(&sources)).collect::<Result<_>>()?;
        Ok(Self { folders })
    }

    /// The path of the program `name`.
    ///
    /// # Panics
    /// No family has such a program; names are constants of this crate.
    pub fn path(&self, name: &str) -> PathBuf {
        let candidate = self
            .folders
            .iter()
            .map(|folder| folder.join(name))
            .find(|path| path.exists());
        candidate.unwrap_or_else(|| panic!("invariant: no family of parts holds a program `{name}`"))
    }

    /// A `PATH` with the folders of the programs before `rest`.
    pub fn search_path(&self, rest: &str) -> String {
        let own = self.folders.iter().map(|folder| folder.to_string_lossy().into_owned());
        own.chain(std::iter::once(rest.to_owned()))
            .collect::<Vec<_>>()
            .join(":")
    }
}

impl Family {
    /// The package that is used in place of the source build.
    fn package(&self) -> Result<Option<&'static Prebuilt>> {
        match self.prebuilt {
            Some(package) if package.replaces_source()? => Ok(Some(package)),
            _ => Ok(None),
        }
    }

    fn ensure(&self, sources: &Path) -> Result<PathBuf> {
        if let Some(package) = self.package()? {
            return package.fetched();
        }
        let (cache, _lock) = lock_cache()?;
        let source = sources.join(self.name);
        let folder = self.folder(&source, &cache)?;
        if self.is_built(&folder) {
            return Ok(folder);
        }
        fill(&folder, |partial| {
            self.compile(&source, partial)?;
            for program in self.programs {
                let from = partial.join(program.built_as);
                fs::rename(&from, partial.join(program.name)).map_err(Error::io("rename", &from))?;
            }
            Ok(())
        })?;
        Ok(folder)
    }

    /// Where its programs are in the cache, once they are built.
    fn folder(&self, source: &Path, cache: &Path) -> Result<PathBuf> {
        if let Some(package) = self.package()? {
            return package.directory();
        }
        let fingerprint = fingerprint(source, &[self.link, self.tags].concat())?;
        Ok(cache.join(format!("{}-{}-{fingerprint}", self.name, self.version)))
    }

    fn is_built(&self, folder: &Path) -> bool {
        self.programs.iter().all(|program| folder.join(program.name).exists())
    }

    fn compile(&self, source: &Path, into: &Path) -> Result<()> {
        let names: Vec<&str> = self.programs.iter().map(|program| program.name).collect();
        let step = Step::begin(format!(
            "building {} {} ({})",
            self.name,
            self.version,
            names.join(", ")
        ));
        let mut command = go_build();
        command
            .args(["-v", "-tags", self.tags])
            .arg(format!("-ldflags=-s -w {}", self.link))
            .arg("-o")
            .arg(format!("{}/", into.display()))
            .args(self.programs.iter().map(|program| program.package))
            .current_dir(source)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|source| Error::Start {
            program: "go".to_owned(),
            source,
            hint: "install Go 1.27 or newer",
        })?;
        let stderr = child.stderr.take().expect("invariant: stderr was piped above");
        let printed = follow(&step, stderr);
        let status = child.wait().map_err(Error::io("wait for go in", source))?;
        if !status.success() {
            return Err(Error::Command {
                command: describe(&command),
                status: status.to_string(),
                output: printed,
            });
        }
        step.done();
        Ok(())
    }
}

/// A command that builds packages of a Go module, without what a debugger reads.
pub(crate) fn go_build() -> Command {
    let mut build = go();
    build.args(["build", "-trimpath", "-mod=readonly", "-buildvcs=false"]);
    build.arg("-gcflags=all=-dwarf=false");
    build
}

/// etcd's clients for an architecture, by its name in Go and in images.
pub(crate) fn etcd_tools(architecture: &str) -> Result<Vec<PathBuf>> {
    const TOOLS: [&str; 2] = ["etcdctl", "etcdutl"];
    if matches!(
        (std::env::consts::ARCH, architecture),
        ("x86_64", "amd64") | ("aarch64", "arm64")
    ) {
        let built = Binaries::build_family("etcd")?;
        return Ok(TOOLS.map(|tool| built.path(tool)).into());
    }
    let source = paths::checkout().join("e2e/cluster/etcd");
    let name = format!("etcd-tools-{architecture}-{}", fingerprint(&source, "")?);
    let directory = cached(&name, &format!("building etcd's tools for {architecture}"), |into| {
        let mut build = go_build();
        build.args(["-ldflags=-s -w", "-o"]).arg(into);
        build.args(TOOLS.map(|tool| format!("go.etcd.io/etcd/{tool}/v3")));
        run(build.env("GOARCH", architecture).current_dir(&source)).map(drop)
    })?;
    Ok(TOOLS.map(|tool| directory.join(tool)).into())
}

/// The root module of etcd's repository, in Go's cache.
///
/// # Errors
/// It is not there, and cannot be downloaded.
pub fn etcd_source() -> Result<PathBuf> {
    let pinned_by = paths::checkout().join("e2e/cluster").join(BENCHMARK);
    let ask = |arguments: &[&str]| run(go().args(arguments).arg("go.etcd.io/etcd/v3").current_dir(&pinned_by));
    ask(&["mod", "download"])?;
    Ok(ask(&["list", "-m", "-f", "{{.Dir}}"])?.trim().into())
}

/// The cargo profile of this code. Programs of ours that are built in it share its compiled crates.
pub const OWN_PROFILE: &str = if cfg!(debug_assertions) { "dev" } else { "release" };

/// The program named by `ALTHING_NODE_BINARY`; without it, builds the program in this cargo profile, as `cargo build`
/// does at the workspace's root.
///
/// # Errors
/// The build fails.
pub fn build_node(profile: &str) -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("ALTHING_NODE_BINARY") {
        return Ok(program.into());
    }
    build_own("althing-node", profile)
}

/// Our command line `althing`: the program beside the node that `ALTHING_NODE_BINARY` names, if there is one. Otherwise builds it
/// in [`OWN_PROFILE`].
///
/// # Errors
/// The build fails.
pub fn build_cli() -> Result<PathBuf> {
    beside_node("althing")
}

/// As [`build_cli`], for the operator.
pub fn build_operator() -> Result<PathBuf> {
    beside_node("althing-operator")
}

fn beside_node(name: &str) -> Result<PathBuf> {
    let node = std::env::var_os("ALTHING_NODE_BINARY").map(PathBuf::from);
    let beside = node.map(|node| node.with_file_name(name));
    match beside.filter(|program| program.exists()) {
        Some(program) => Ok(program),
        None => build_own(name, OWN_PROFILE),
    }
}

fn build_own(program: &str, profile: &str) -> Result<PathBuf> {
    let mut build = cargo();
    // Without `--package`: the CLI builds the node like this for local clusters, so both get the same program, without
    // features that only tests enable.
    build
        .args(["build", "--locked", "--bin", program, "--profile", profile])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(paths::checkout())
        .stderr(Stdio::inherit());
    let messages = run(&mut build)?;
    find_program(&messages, program, "bin").ok_or_else(|| {
        Error::refused(
            format!("cargo did not say where {program} is"),
            "see what it printed above",
        )
    })
}

/// Finds the executable of a target of this kind among cargo's messages, which are one JSON document per line.
pub fn find_program(messages: &str, target: &str, kind: &str) -> Option<PathBuf> {
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|message| message["reason"] == "compiler-artifact" && message["target"]["name"] == target)
        .filter(|message| message["target"]["kind"][0] == kind)
        // The unit tests of a program are an executable of its target too.
        .filter(|message| kind != "bin" || message["profile"]["test"] == false)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
}

/// Makes the folder of built programs, and locks it. Two runs at the same time must not build the same program twice:
/// the second one waits, and finds it built.
pub(crate) fn lock_cache() -> Result<(PathBuf, File)> {
    let cache = paths::cache()?.join("bin");
    fs::create_dir_all(&cache).map_err(Error::io("create", &cache))?;
    let lock_path = cache.join(".lock");
    let lock = File::create(&lock_path).map_err(Error::io("create", &lock_path))?;
    flock(&lock, FlockOperation::LockExclusive).map_err(|errno| Error::io("lock", &lock_path)(errno.into()))?;
    Ok((cache, lock))
}

/// The folder of the cache with this name. If it is missing, `build` fills it, while the user reads what is `doing`.
pub(crate) fn cached(name: &str, doing: &str, build: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let (cache, _lock) = lock_cache()?;
    let folder = cache.join(name);
    if !folder.exists() {
        let step = Step::begin(doing.to_owned());
        fill(&folder, build)?;
        step.done();
    }
    Ok(folder)
}

/// Makes a folder of the cache, which `build` fills under another name. A failure leaves nothing in the cache.
pub(crate) fn fill(folder: &Path, build: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let partial = folder.with_file_name(format!(".{name}-{}", std::process::id()));
    fs::create_dir_all(&partial).map_err(Error::io("create", &partial))?;
    let filled = build(&partial).and_then(|()| {
        if folder.exists() {
            fs::remove_dir_all(folder).map_err(Error::io("remove", folder))?;
        }
        fs::rename(&partial, folder).map_err(Error::io("rename", &partial))
    });
    if filled.is_err() {
        // Best effort: the error is reported, and no other process uses a folder of this name.
        drop(fs::remove_dir_all(&partial));
    }
    filled
}

/// Twelve hex digits that change with every input of a build: the files of a folder, and its settings.
pub(crate) fn fingerprint(source: &Path, settings: &str) -> Result<String> {
    let mut files: Vec<PathBuf> = fs::read_dir(source)
        .map_err(Error::io("list", source))?
        .map(|entry| entry.map(|entry| entry.path()).map_err(Error::io("list", source)))
        .collect::<Result<_>>()?;
    files.sort();
    fingerprint_of(&files, settings)
}

/// The same for some files.
pub(crate) fn fingerprint_of(files: &[PathBuf], settings: &str) -> Result<String> {
    let mut hash = Sha256::new();
    hash.update(settings);
    for file in files {
        hash.update(file.file_name().unwrap_or_default().as_encoded_bytes());
        hash.update(fs::read(file).map_err(Error::io("read", file))?);
    }
    Ok(hash
        .finalize()
        .iter()
        .take(6)
        .map(|byte| format!("{byte:02x}"))
        .collect())
}

/// Shows the build's output line by line, and returns the end of it.
fn follow(step: &Step, stderr: impl Read) -> String {
    const KEPT: usize = 4000;
    let mut printed = String::new();
    for line in BufReader::new(stderr).lines().map_while(std::io::Result::ok) {
        step.note(line.clone());
        printed = format!("{}{line}\n", tail(&printed, KEPT));
    }
    printed
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Families that have most of their packages in common.
    const ALIKE: [&[&str]; 3] = [
        &["provisioner", ENVTEST],
        &["kubernetes", "provisioner"],
        &["containerd", "coredns", "helm"],
    ];

    /// The modules that a family requires, with their versions.
    fn required(family: &str) -> Vec<(String, String)> {
        let path = paths::checkout().join("e2e/cluster").join(family).join("go.mod");
        let module = fs::read_to_string(&path).unwrap();
        let blocks = module.split("require (\n").skip(1);
        let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != ")"));
        let pairs = lines.filter_map(|line| line.trim().split_once(' '));
        pairs
            .map(|(name, rest)| (name.to_owned(), rest.trim_end_matches(" // indirect").to_owned()))
            .collect()
    }

    #[test]
    fn families_that_are_alike_require_the_same_versions_so_that_packages_are_compiled_once() {
        for families in ALIKE {
            let mut first: BTreeMap<String, String> = BTreeMap::new();
            for family in families {
                for (module, version) in required(family) {
                    let before = first.entry(module.clone()).or_insert_with(|| version.clone());
                    assert_eq!(
                        *before, version,
                        "{family} and another of {families:?} differ in {module}: raise the lower version with `go get`"
                    );
                }
                assert!(!first.is_empty(), "{family} requires nothing");
            }
        }
    }

    #[test]
    fn a_test_program_is_found_among_cargos_messages_by_name_and_kind() {
        let messages = r#"
            {"reason":"compiler-artifact","target":{"name":"bed","kind":["lib"]},"executable":null}
            not json
            {"reason":"compiler-artifact","target":{"name":"bed","kind":["test"]},"profile":{"test":true},"executable":"/t/bed-1"}
            {"reason":"compiler-artifact","target":{"name":"node","kind":["bin"]},"profile":{"test":true},"executable":"/t/node-1"}
            {"reason":"compiler-artifact","target":{"name":"node","kind":["bin"]},"profile":{"test":false},"executable":"/t/node"}
            {"reason":"compiler-artifact","target":{"name":"work","kind":["example"]},"profile":{"test":true},"executable":"/t/work-1"}
        "#;
        assert_eq!(find_program(messages, "bed", "test"), Some(PathBuf::from("/t/bed-1")));
        assert_eq!(find_program(messages, "node", "bin"), Some(PathBuf::from("/t/node")));
        assert_eq!(
            find_program(messages, "work", "example"),
            Some(PathBuf::from("/t/work-1"))
        );
        assert_eq!(find_program(messages, "kubernetes", "test"), None);
    }

    #[test]
    fn every_family_pins_the_version_that_its_cache_folder_is_named_after() {
        for family in all_families().filter(|family| family.programs[0].package != ".") {
            let path = paths::checkout().join("e2e/cluster").join(family.name).join("go.mod");
            let module = fs::read_to_string(&path).unwrap();
            assert!(
                module
                    .lines()
                    .any(|line| line.contains(&format!(" v{}", family.version)) && !line.contains("=>")),
                "{} does not require v{}",
                path.display(),
                family.version
            );
        }
    }

    #[test]
    fn a_package_has_the_same_programs_as_the_source_build_that_it_replaces() {
        for (family, package) in FAMILIES.iter().filter_map(|family| Some((family, family.prebuilt?))) {
            let built = family.programs.iter().map(|program| program.name);
            assert!(package.binaries().eq(built), "{}", family.name);
        }
    }

    #[test]
    fn a_program_is_found_by_the_name_that_go_gives_it() {
        for program in FAMILIES
            .iter()
            .flat_map(|family| family.programs)
            .filter(|program| program.package != ".")
        {
            let mut elements = program
                .package
                .rsplit('/')
                .filter(|element| *element != "v3" && *element != "v4");
            assert_eq!(elements.next(), Some(program.built_as), "{}", program.package);
        }
    }
}
