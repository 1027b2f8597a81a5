//! What tests need from their host: root rights, Debian packages, toolchains.
//!
//! Only `cargo xtask setup` installs on the system. Other tasks call a `require_` function.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::command::run;
use crate::error::{Error, Result};
use crate::prebuilt;
use crate::progress::Step;

/// A Debian package, and a file that exists if it is installed.
struct Package {
    proof: &'static str,
    name: &'static str,
}

/// kubelet, kube-proxy, CNI and the bed call most of them. `lua5.4` evaluates the health check for Argo CD, and tests
/// use `curl` and `jq`. A package with a service belongs in [`prebuilt`].
const PACKAGES: [Package; 8] = [
    Package {
        proof: "/usr/bin/jq",
        name: "jq",
    },
    Package {
        proof: "/usr/bin/curl",
        name: "curl",
    },
    Package {
        proof: "/usr/sbin/iptables",
        name: "iptables",
    },
    Package {
        proof: "/usr/sbin/ipset",
        name: "ipset",
    },
    Package {
        proof: "/usr/sbin/conntrack",
        name: "conntrack",
    },
    Package {
        proof: "/usr/bin/nsenter",
        name: "util-linux",
    },
    Package {
        proof: "/sbin/ip",
        name: "iproute2",
    },
    Package {
        proof: "/usr/bin/lua5.4",
        name: "lua5.4",
    },
];

/// Builds etcd's client for Rust.
const PROTOC: Package = Package {
    proof: "/usr/bin/protoc",
    name: "protobuf-compiler",
};

/// Compiles the C code in our static binaries (ring).
const MUSL: Package = Package {
    proof: "/usr/bin/musl-gcc",
    name: "musl-tools",
};

/// Installs the client for Python, unless the host has a Python with pip of its own.
const PIP: Package = Package {
    proof: "/usr/bin/pip3",
    name: "python3-pip",
};

/// A toolchain that is too old in Debian 12. It comes from conda-forge if the host has none.
struct Toolchain {
    binaries: &'static [&'static str],
    conda_package: &'static str,
    requirement: &'static str,
}

const TOOLCHAINS: [Toolchain; 2] = [
    Toolchain {
        binaries: &["go"],
        conda_package: "go-nocgo=1.27",
        requirement: "Go 1.27 or newer",
    },
    Toolchain {
        binaries: &["node", "npm"],
        conda_package: "nodejs=26",
        requirement: "Node.js 26 or newer",
    },
];

/// Toolchains go into its `lib/althing`, with links in its `bin`.
const LOCAL_PREFIX: &str = "/usr/local";

/// Counts the instructions of fixed work.
const VALGRIND: Package = Package {
    proof: "/usr/bin/valgrind",
    name: "valgrind",
};

/// Makes certificates and keys.
const OPENSSL: Package = Package {
    proof: "/usr/bin/openssl",
    name: "openssl",
};

/// Evaluates etcd's monitoring mixin.
const JSONNET: Package = Package {
    proof: "/usr/bin/jsonnet",
    name: "jsonnet",
};

/// Uses our pages, and draws pictures of the dashboards. Without recommended packages it has no font.
const BROWSER: [Package; 2] = [
    Package {
        proof: "/usr/bin/chromium",
        name: "chromium",
    },
    Package {
        proof: "/usr/share/fonts/truetype/liberation/LiberationSans-Regular.ttf",
        name: "fonts-liberation",
    },
];

/// Makes the pictures for the docs small.
const PNGQUANT: Package = Package {
    proof: "/usr/bin/pngquant",
    name: "pngquant",
};

/// The Rust target of the images: static, so that an image needs one file only.
pub const IMAGE_TARGET: &str = "x86_64-unknown-linux-musl";

/// Whether this process may create namespaces and mounts.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Gives this thread the lowest priority, and so all threads and processes that it starts.
pub fn take_lowest_priority() {
    // If the system refuses, the work only competes with other work.
    let _ = rustix::process::setpriority_process(None, 19);
}

/// Fails where the bed cannot run at all.
///
/// # Errors
/// [`Error::Refused`] unless this is root on Linux x86-64.
pub fn require_root() -> Result<()> {
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return Err(Error::refused(
            "the bed runs on Linux on x86-64 only",
            "use `althing up` for a local cluster",
        ));
    }
    if !is_root() {
        return Err(Error::refused(
            "the bed makes namespaces, mounts and cgroups, which only root may",
            "run this as root, or use `althing up` for a local cluster",
        ));
    }
    Ok(())
}

/// The error for something that `cargo xtask setup` would have installed.
pub fn not_set_up(what: &str) -> Error {
    Error::refused(format!("not set up: {what}"), "run `cargo xtask setup`")
}

/// Checks that the packages of the test bed are installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_packages() -> Result<()> {
    require(&PACKAGES)
}

/// Checks that the C compiler for static binaries is installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_musl() -> Result<()> {
    require(&[MUSL])
}

/// Checks that valgrind is installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_valgrind() -> Result<()> {
    require(&[VALGRIND])
}

/// Checks that Chromium and its font are installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_browser() -> Result<()> {
    require(&BROWSER)
}

/// Checks that pngquant is installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_pngquant() -> Result<()> {
    require(&[PNGQUANT])
}

/// Checks that psql and the drivers for Python and Java are installed.
///
/// # Errors
/// The set-up has not run.
pub fn require_sql_clients() -> Result<()> {
    require(&SQL_CLIENTS)
}

/// Installs all Debian packages and toolchains that are missing.
///
/// # Errors
/// As [`install_packages`], or a toolchain is missing and so is micromamba.
pub fn install_all() -> Result<()> {
    install_for_landing()?;
    install(&[MUSL, PROTOC, VALGRIND, JSONNET])?;
    install_browser()?;
    install_pngquant()?;
    install_sql_clients(true)?;
    if !is_on_path("pip3") {
        install(&[PIP])?;
    }
    Ok(())
}

/// Installs the Debian packages and toolchains that the checks of a landing use, if they are missing.
///
/// # Errors
/// As [`install_all`].
pub fn install_for_landing() -> Result<()> {
    install_packages()?;
    install(&[OPENSSL])?;
    TOOLCHAINS.iter().try_for_each(install_toolchain)
}

/// Installs the test bed's Debian packages that are missing.
///
/// # Errors
/// A package is missing and this is not root on a Debian-like system, or apt fails.
pub fn install_packages() -> Result<()> {
    install(&PACKAGES)
}

/// Installs valgrind if it is missing.
///
/// # Errors
/// As [`install_packages`].
pub fn install_valgrind() -> Result<()> {
    install(&[VALGRIND])
}

/// Whether valgrind is installed.
pub fn has_valgrind() -> bool {
    Path::new(VALGRIND.proof).exists()
}

/// Installs headless Chromium if it is missing.
///
/// # Errors
/// As [`install_packages`].
pub fn install_browser() -> Result<()> {
    install(&BROWSER)
}

/// Installs the program that makes pictures small, if it is missing.
///
/// # Errors
/// As [`install_packages`].
pub fn install_pngquant() -> Result<()> {
    install(&[PNGQUANT])
}

/// The file with Postgres' driver for Java.
pub(crate) const JDBC_DRIVER: &str = "/usr/share/java/postgresql.jar";

/// Clients of Postgres that ask `althing-sql`: psql and Python's, then Java's and what runs its source.
const SQL_CLIENTS: [Package; 4] = [
    Package {
        proof: "/usr/bin/psql",
        name: "postgresql-client",
    },
    Package {
        proof: "/usr/lib/python3/dist-packages/psycopg",
        name: "python3-psycopg",
    },
    Package {
        proof: JDBC_DRIVER,
        name: "libpostgresql-jdbc-java",
    },
    Package {
        proof: "/usr/bin/javac",
        name: "default-jdk-headless",
    },
];

/// Installs the clients of Postgres that are missing. Java takes 300 MB, and comes only with `jdbc`.
///
/// # Errors
/// As [`install_packages`].
pub fn install_sql_clients(jdbc: bool) -> Result<()> {
    install(if jdbc { &SQL_CLIENTS } else { &SQL_CLIENTS[..2] })
}

/// Whether Java and its driver for Postgres are installed.
pub fn has_jdbc() -> bool {
    SQL_CLIENTS[2..].iter().all(|package| Path::new(package.proof).exists())
}

fn missing(packages: &[Package]) -> Vec<&'static str> {
    let absent = packages.iter().filter(|package| !Path::new(package.proof).exists());
    absent.map(|package| package.name).collect()
}

fn require(packages: &[Package]) -> Result<()> {
    match missing(packages).as_slice() {
        [] => Ok(()),
        names => Err(not_set_up(&names.join(", "))),
    }
}

fn install(packages: &[Package]) -> Result<()> {
    let missing = missing(packages);
    if missing.is_empty() {
        return Ok(());
    }
    if !is_root() || !Path::new("/usr/bin/apt-get").exists() {
        return Err(Error::refused(
            format!("these Debian packages are missing: {}", missing.join(" ")),
            "run `cargo xtask setup` as root, or install them yourself",
        ));
    }
    let step = Step::begin(format!("apt-get install {}", missing.join(" ")));
    update_package_lists()?;
    run(apt().args(["install", "-y", "--no-install-recommends"]).args(&missing))?;
    step.done();
    Ok(())
}

/// Runs `apt-get update` once per process. Without root, the present lists have to do.
pub(crate) fn update_package_lists() -> Result<()> {
    static UPDATED: AtomicBool = AtomicBool::new(false);
    if !is_on_path("apt-get") {
        return Err(Error::refused("the set-up needs apt", "run it on Debian or Ubuntu"));
    }
    if is_root() && !UPDATED.swap(true, Ordering::Relaxed) {
        run(apt().arg("update"))?;
    }
    Ok(())
}

pub(crate) fn is_on_path(binary: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(binary).is_file())
}

fn install_toolchain(toolchain: &Toolchain) -> Result<()> {
    if toolchain.binaries.iter().all(|binary| is_on_path(binary)) {
        return Ok(());
    }
    if !is_root() || !prebuilt::has_conda() {
        return Err(Error::refused(
            format!("PATH must have {}", toolchain.binaries.join(" and ")),
            format!(
                "install {}, or run this as root with micromamba on PATH",
                toolchain.requirement
            ),
        ));
    }
    let step = Step::begin(format!("installing {} in {LOCAL_PREFIX}", toolchain.conda_package));
    let prefix = Path::new(LOCAL_PREFIX).join("lib/althing").join(toolchain.binaries[0]);
    run(prebuilt::conda_create(&prefix).arg(toolchain.conda_package))?;
    for binary in toolchain.binaries {
        let link = Path::new(LOCAL_PREFIX).join("bin").join(binary);
        std::os::unix::fs::symlink(prefix.join("bin").join(binary), &link).map_err(Error::io("create", &link))?;
    }
    step.done();
    Ok(())
}

pub(crate) fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.arg("-qq").env("DEBIAN_FRONTEND", "noninteractive");
    // With these, neither systemd nor SysV init starts the service of a dependency, such as Chromium's D-Bus.
    command.env("SYSTEMD_OFFLINE", "1").env("RUNLEVEL", "1");
    command
}

/// Installs a Rust target, such as that of the images, if it is missing.
///
/// # Errors
/// rustup is missing or fails.
pub fn install_target(checkout: &Path, target: &str) -> Result<()> {
    let listed = run(Command::new("rustup")
        .args(["target", "list", "--installed"])
        .current_dir(checkout))?;
    if listed.lines().collect::<BTreeSet<_>>().contains(target) {
        return Ok(());
    }
    let step = Step::begin(format!("rustup target add {target}"));
    run(Command::new("rustup")
        .args(["target", "add", target])
        .current_dir(checkout))?;
    step.done();
    Ok(())
}
