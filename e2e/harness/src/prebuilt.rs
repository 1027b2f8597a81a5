//! Unpacks third-party binaries from conda-forge and Debian into the cache.
//!
//! No package is installed on the system. So none starts a service, as Debian's Prometheus would, or replaces a part of Docker, as
//! its containerd and runc would.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::binaries::{fill, lock_cache};
use crate::command::run;
use crate::error::{Error, Result};
use crate::progress::Step;
use crate::{host, paths};

/// In place of a version: the one that the host's distribution has. For tools that have no source build to fall back on.
const DISTRIBUTION_VERSION: &str = "distribution";

/// Binaries of one project, and the packages that hold them.
#[derive(Debug)]
pub struct Prebuilt {
    /// Names its directory in the cache.
    pub name: &'static str,
    /// The upstream version, without a package revision.
    pub version: &'static str,
    registry: Registry,
    packages: &'static [&'static str],
    /// Paths of the binaries in the packages.
    files: &'static [&'static str],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Registry {
    CondaForge,
    Debian,
}

pub(crate) const KUBERNETES: Prebuilt = Prebuilt::conda(
    "kubernetes",
    "1.34.3",
    &["kubernetes-server", "kubernetes-node", "kubernetes-client"],
    &[
        "bin/kube-apiserver",
        "bin/kube-controller-manager",
        "bin/kube-scheduler",
        "bin/kubelet",
        "bin/kube-proxy",
        "bin/kubectl",
    ],
);
/// kubeadm, with the API server and the client of its own version.
pub const KUBEADM: Prebuilt = Prebuilt::conda(
    "kubeadm",
    KUBERNETES.version,
    KUBERNETES.packages,
    &["bin/kubeadm", "bin/kube-apiserver", "bin/kubectl"],
);
pub(crate) const HELM: Prebuilt = Prebuilt::conda("helm", "4.2.0", &["kubernetes-helm"], &["bin/helm"]);
/// Statically linked, as its image requires.
pub(crate) const COREDNS: Prebuilt = Prebuilt::conda("coredns", "1.8.4", &["coredns"], &["bin/coredns"]);
pub(crate) const OLD_ETCDCTL: Prebuilt = Prebuilt::conda("etcdctl", "3.4.16", &["etcd"], &["bin/etcdctl"]);
/// A real S3 server.
pub const MINIO: Prebuilt = Prebuilt::conda("minio", "2025.01.20.14.49.07", &["minio-server"], &["bin/minio"]);
pub(crate) const CONTAINERD: Prebuilt = Prebuilt::debian(
    "containerd",
    "1.6.20",
    &["containerd"],
    &["usr/bin/containerd", "usr/bin/containerd-shim-runc-v2", "usr/bin/ctr"],
);
pub(crate) const RUNC: Prebuilt = Prebuilt::debian("runc", DISTRIBUTION_VERSION, &["runc"], &["usr/sbin/runc"]);
pub(crate) const CNI_PLUGINS: Prebuilt = Prebuilt::debian(
    "cni",
    DISTRIBUTION_VERSION,
    &["containernetworking-plugins"],
    &[
        "usr/lib/cni/bridge",
        "usr/lib/cni/host-local",
        "usr/lib/cni/loopback",
        "usr/lib/cni/portmap",
    ],
);
/// `prometheus` and `promtool`, which is a package of its own after Debian 12.
pub const PROMETHEUS: Prebuilt = Prebuilt::debian(
    "prometheus",
    DISTRIBUTION_VERSION,
    &["prometheus", "promtool"],
    &["usr/bin/prometheus", "usr/bin/promtool"],
);

/// Those that a source build can replace.
const REPLACEABLE: [&Prebuilt; 4] = [&KUBERNETES, &HELM, &COREDNS, &CONTAINERD];
const REQUIRED: [&Prebuilt; 3] = [&RUNC, &CNI_PLUGINS, &PROMETHEUS];

impl Prebuilt {
    /// `files` of conda-forge's `packages`. They may need no shared library but the system's.
    pub const fn conda(
        name: &'static str,
        version: &'static str,
        packages: &'static [&'static str],
        files: &'static [&'static str],
    ) -> Self {
        Self {
            name,
            version,
            registry: Registry::CondaForge,
            packages,
            files,
        }
    }

    const fn debian(
        name: &'static str,
        version: &'static str,
        packages: &'static [&'static str],
        files: &'static [&'static str],
    ) -> Self {
        Self {
            name,
            version,
            registry: Registry::Debian,
            packages,
            files,
        }
    }

    /// The path of one of its binaries.
    ///
    /// # Errors
    /// It is not set up.
    pub fn path(&self, binary: &str) -> Result<PathBuf> {
        let path = self.directory()?.join(binary);
        path.exists().then_some(path).ok_or_else(|| host::not_set_up(binary))
    }

    /// The directory of its binaries.
    pub(crate) fn installed(&self) -> Result<PathBuf> {
        if !self.is_installed() {
            return Err(host::not_set_up(self.name));
        }
        self.directory()
    }

    /// Whether it is used in place of the source build. Any task may fetch from conda-forge, but only the set-up uses apt.
    pub(crate) fn replaces_source(&self) -> Result<bool> {
        Ok(!source_is_chosen()? && (self.is_installed() || self.registry == Registry::CondaForge && has_conda()))
    }

    /// As [`Prebuilt::installed`], but first fetches what is missing from conda-forge.
    pub(crate) fn fetched(&self) -> Result<PathBuf> {
        unpack_missing(&[self], Registry::CondaForge)?;
        self.installed()
    }

    pub(crate) fn binaries(&self) -> impl Iterator<Item = &'static str> {
        self.files.iter().filter_map(|file| file.rsplit('/').next())
    }

    pub(crate) fn directory(&self) -> Result<PathBuf> {
        Ok(paths::cache()?.join(format!("bin/{}-{}-prebuilt", self.name, self.version)))
    }

    fn is_installed(&self) -> bool {
        self.directory()
            .is_ok_and(|directory| self.binaries().all(|binary| directory.join(binary).exists()))
    }

    /// Moves its binaries from unpacked packages into the cache.
    fn take_from(&self, root: &Path) -> Result<()> {
        fill(&self.directory()?, |into| {
            self.files.iter().zip(self.binaries()).try_for_each(|(file, binary)| {
                let unpacked = fs::canonicalize(root.join(file)).map_err(Error::io("find the unpacked", file))?;
                fs::hard_link(&unpacked, into.join(binary)).map_err(Error::io("link", &unpacked))
            })
        })
    }
}

/// Unpacks the harness's tools and `more`, as far as this host can get them. The others are left to their source builds.
///
/// # Errors
/// A download fails, or a tool without a source build is not available.
pub fn install(more: &[&Prebuilt]) -> Result<()> {
    let replaceable: &[&Prebuilt] = if source_is_chosen()? { &[] } else { &[&OLD_ETCDCTL] };
    install_for_bed(&[replaceable, &[&MINIO, &KUBEADM], more].concat())
}

/// As [`install`], with only those of the harness's tools that every test bed needs.
///
/// # Errors
/// As [`install`].
pub fn install_for_bed(more: &[&Prebuilt]) -> Result<()> {
    let replaceable: &[&Prebuilt] = if source_is_chosen()? { &[] } else { &REPLACEABLE };
    let wanted = [&REQUIRED, replaceable, more].concat();
    if has_conda() {
        unpack_missing(&wanted, Registry::CondaForge)?;
    }
    unpack_missing(&wanted, Registry::Debian)?;
    match REQUIRED.iter().find(|tool| !tool.is_installed()) {
        None => Ok(()),
        Some(tool) => Err(Error::refused(
            format!("apt has no package {}", tool.packages[0]),
            "check its sources, and run `apt-get update`",
        )),
    }
}

/// Whether `ALTHING_TOOLS=source` asks for the source builds, which are newer.
fn source_is_chosen() -> Result<bool> {
    means_source(&std::env::var_os("ALTHING_TOOLS").unwrap_or_default().to_string_lossy())
}

fn means_source(setting: &str) -> Result<bool> {
    match setting {
        "" | "prebuilt" => Ok(false),
        "source" => Ok(true),
        other => Err(Error::refused(
            format!("ALTHING_TOOLS is `{other}`"),
            "set it to `prebuilt` or `source`",
        )),
    }
}

/// The pinned versions are those of conda-forge's `linux-64`.
pub(crate) fn has_conda() -> bool {
    cfg!(all(target_os = "linux", target_arch = "x86_64")) && host::is_on_path("micromamba")
}

/// A command that creates an environment at `prefix`. The caller adds the packages.
pub(crate) fn conda_create(prefix: &Path) -> Command {
    let mut create = Command::new("micromamba");
    create
        .args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel=conda-forge",
        ])
        .arg("--prefix")
        .arg(prefix)
        .env("MAMBA_REGISTER_ENVS", "false");
    create
}

fn unpack_missing(tools: &[&Prebuilt], registry: Registry) -> Result<()> {
    let mut missing = tools.to_vec();
    missing.retain(|tool| tool.registry == registry && !tool.is_installed());
    if missing.is_empty() {
        return Ok(());
    }
    let (cache, _lock) = lock_cache()?;
    // The process that held the lock may have unpacked them, and be using them.
    missing.retain(|tool| !tool.is_installed());
    if missing.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = missing.iter().map(|tool| tool.name).collect();
    let step = Step::begin(format!("downloading {}", names.join(", ")));
    let scratch = cache.join(".unpacking");
    if scratch.exists() {
        fs::remove_dir_all(&scratch).map_err(Error::io("remove", &scratch))?;
    }
    fs::create_dir(&scratch).map_err(Error::io("create", &scratch))?;
    match registry {
        Registry::CondaForge => unpack_conda(&missing, &scratch)?,
        Registry::Debian => unpack_debian(&missing, &scratch)?,
    }
    fs::remove_dir_all(&scratch).map_err(Error::io("remove", &scratch))?;
    step.done();
    Ok(())
}

/// All in one call, because each call reads the channel's whole index.
fn unpack_conda(tools: &[&Prebuilt], scratch: &Path) -> Result<()> {
    let root = scratch.join("root");
    let mut create = conda_create(&root);
    create.arg("--no-deps").env("CONDA_PKGS_DIRS", scratch.join("packages"));
    for tool in tools {
        create.args(tool.packages.iter().map(|name| format!("{name}=={}", tool.version)));
    }
    run(&mut create)?;
    tools.iter().try_for_each(|tool| tool.take_from(&root))
}

fn unpack_debian(tools: &[&Prebuilt], scratch: &Path) -> Result<()> {
    host::update_package_lists()?;
    for tool in tools {
        let listed = run(Command::new("apt-cache").arg("madison").args(tool.packages))?;
        let offered = tool
            .packages
            .iter()
            .filter_map(|name| offer(&listed, name, tool.version));
        let offered: Vec<String> = offered.collect();
        if offered.is_empty() {
            eprintln!("    apt does not offer {} {}", tool.name, tool.version);
            continue;
        }
        let (archives, root) = (scratch.join(tool.name), scratch.join("root"));
        fs::create_dir(&archives).map_err(Error::io("create", &archives))?;
        run(host::apt().arg("download").args(offered).current_dir(&archives))?;
        for archive in fs::read_dir(&archives).map_err(Error::io("list", &archives))? {
            let archive = archive.map_err(Error::io("list", &archives))?.path();
            run(Command::new("dpkg-deb").arg("--extract").arg(archive).arg(&root))?;
        }
        tool.take_from(&root)?;
    }
    Ok(())
}

/// `PACKAGE=VERSION` of the newest revision of an upstream version, from the output of `apt-cache madison`. The revision is not
/// pinned, because Debian removes it with the next security update.
fn offer(listed: &str, package: &str, upstream: &str) -> Option<String> {
    listed.lines().find_map(|line| {
        let mut columns = line.split('|').map(str::trim);
        let (name, version) = (columns.next()?, columns.next()?);
        let fits = upstream == DISTRIBUTION_VERSION || version.split(['~', '+', '-']).next() == Some(upstream);
        (name == package && fits).then(|| format!("{name}={version}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debian_package_is_taken_in_any_revision_of_its_pinned_version_only() {
        let listed = "  runc | 1.2.0-1 | backports\n  runc | 1.1.15+ds1-2 | updates\n  runc | 1.1.15+ds1-1 | main\n";
        assert_eq!(offer(listed, "runc", "1.1.15").unwrap(), "runc=1.1.15+ds1-2");
        assert_eq!(offer(listed, "runc", DISTRIBUTION_VERSION).unwrap(), "runc=1.2.0-1");
        assert_eq!(offer(listed, "runc", "1.1.1"), None);
        assert_eq!(offer(listed, "promtool", DISTRIBUTION_VERSION), None);
    }

    #[test]
    fn a_misspelt_choice_of_tools_is_refused() {
        assert!(means_source("source").unwrap());
        assert!(!means_source("").unwrap() && !means_source("prebuilt").unwrap());
        let error = means_source("sources").unwrap_err().to_string();
        assert!(error.contains("`prebuilt` or `source`"), "{error}");
    }
}
