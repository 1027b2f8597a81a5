//! What the test bed needs from its host: root rights, Debian packages, a Rust target.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::command::run;
use crate::error::{Error, Result};
use crate::progress::Step;

/// A Debian package, and a file that exists if it is installed.
struct Package {
    proof: &'static str,
    name: &'static str,
}

/// runc and the CNI plugins run pods. kubelet, kube-proxy, CNI and the bed call the others. `musl-tools` compiles the C
/// code in our images (ring), `prometheus` evaluates the chart's queries, `lua5.4` the health check for Argo CD,
/// `protobuf-compiler` is for a client that tests use, and `valgrind` counts instructions.
const PACKAGES: [Package; 12] = [
    Package {
        proof: "/usr/sbin/runc",
        name: "runc",
    },
    Package {
        proof: "/usr/lib/cni/bridge",
        name: "containernetworking-plugins",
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
        proof: "/usr/bin/musl-gcc",
        name: "musl-tools",
    },
    Package {
        proof: PROMETHEUS,
        name: "prometheus",
    },
    Package {
        proof: "/usr/bin/lua5.4",
        name: "lua5.4",
    },
    Package {
        proof: "/usr/bin/protoc",
        name: "protobuf-compiler",
    },
    VALGRIND,
];

/// Where Debian installs Prometheus.
pub(crate) const PROMETHEUS: &str = "/usr/bin/prometheus";

/// Counts the instructions of fixed work.
const VALGRIND: Package = Package {
    proof: "/usr/bin/valgrind",
    name: "valgrind",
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

/// Installs the Debian packages that are missing.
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

fn install(packages: &[Package]) -> Result<()> {
    let missing: Vec<&str> = packages
        .iter()
        .filter(|package| !Path::new(package.proof).exists())
        .map(|package| package.name)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    if !is_root() || !Path::new("/usr/bin/apt-get").exists() {
        return Err(Error::refused(
            format!("these Debian packages are missing: {}", missing.join(" ")),
            "install them (on other systems, the packages that hold the same programs)",
        ));
    }
    let step = Step::begin(format!("apt-get install {}", missing.join(" ")));
    run(apt().arg("update"))?;
    // Without recommended packages: prometheus would install and start exporters that the bed does not need.
    run(apt().args(["install", "-y", "--no-install-recommends"]).args(&missing))?;
    step.done();
    Ok(())
}

fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.arg("-qq").env("DEBIAN_FRONTEND", "noninteractive");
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
