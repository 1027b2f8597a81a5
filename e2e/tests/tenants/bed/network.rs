//! Network namespaces: one for the whole run, which reaches nothing else, and one for each member.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};

use althing_harness::background::{Background, bound};
use althing_harness::command::run;

use crate::eventually;

struct Namespace(Background);

impl Namespace {
    fn new(folder: &Path) -> Self {
        let mut holder = bound();
        holder.args(["unshare", "--net", "sleep", "infinity"]);
        let namespace = Self(Background::start(&mut holder, &folder.join("network.log")).unwrap());
        let own = fs::read_link("/proc/thread-self/ns/net").unwrap();
        eventually("there is a network namespace", || {
            let theirs = fs::read_link(namespace.path()).expect("a network namespace needs root");
            (theirs != own).then_some(()).ok_or_else(String::new)
        });
        namespace.shell("ip link set lo up");
        namespace
    }

    fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.0.id())
    }

    fn shell(&self, script: &str) {
        run(Command::new("nsenter")
            .arg(format!("--net={}", self.path()))
            .args(["sh", "-ec", script]))
        .unwrap();
    }
}

/// Moves this thread, and all that it starts from now on, into a new namespace.
pub(super) fn isolate(folder: &Path) {
    let namespace = Namespace::new(folder);
    rustix::thread::move_into_link_name_space(File::open(namespace.path()).unwrap().as_fd(), None).unwrap();
}

/// The members of one cluster, on a bridge. The operator, Jobs and clients reach all of them at all times.
pub(crate) struct Network {
    subnet: u16,
    /// One for each member, and the last for all Jobs.
    hosts: Vec<Namespace>,
}

impl Network {
    pub(super) fn new(members: usize, folder: &Path) -> Self {
        // Services have 10.0.0.0/16.
        static SUBNETS: AtomicU16 = AtomicU16::new(256);
        let subnet = SUBNETS.fetch_add(1, Ordering::Relaxed);
        let network = Self {
            subnet,
            hosts: (0..=members).map(|_| Namespace::new(folder)).collect(),
        };
        let shell = |script: String| run(Command::new("sh").args(["-ec", &script])).unwrap();
        shell(format!(
            "ip link add name br{subnet} up type bridge; ip address add {}/24 dev br{subnet}",
            network.gateway()
        ));
        for (ordinal, member) in network.hosts.iter().enumerate() {
            shell(format!(
                "ip link add name v{subnet}-{ordinal} master br{subnet} up type veth peer name eth0 netns {}",
                member.0.id()
            ));
            member.shell(&format!(
                "ip address add {}/24 dev eth0; ip link set eth0 up",
                network.address(ordinal)
            ));
        }
        network
    }

    pub(crate) fn ordinals(&self) -> std::ops::Range<usize> {
        0..self.jobs()
    }

    pub(crate) fn jobs(&self) -> usize {
        self.hosts.len() - 1
    }

    pub(crate) fn gateway(&self) -> Ipv4Addr {
        let [high, low] = self.subnet.to_be_bytes();
        Ipv4Addr::new(10, high, low, 1)
    }

    pub(crate) fn address(&self, ordinal: usize) -> Ipv4Addr {
        (u32::from(self.gateway()) + 9 + u32::try_from(ordinal).unwrap()).into()
    }

    /// Begins a command that resolves names by the file `hosts`; the caller adds the binary.
    pub(super) fn command(&self, host: Option<usize>, hosts: &Path) -> Command {
        const SCRIPT: &str = r#"mount --bind "$0" /etc/hosts; mount --bind /dev/null /etc/resolv.conf; exec "$@""#;
        let mut command = bound();
        // The API server comes first. When it starves, all operators lose their leases, and their restarts keep it starved.
        command.args(["nice", "-n", "6"]);
        if let Some(ordinal) = host {
            command
                .arg("nsenter")
                .arg(format!("--net={}", self.hosts[ordinal].path()));
        }
        command.args(["unshare", "--mount", "sh", "-ec", SCRIPT]).arg(hosts);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        command
    }

    pub(crate) fn cut_off(&self, minority: &[usize]) {
        let others = self.ordinals().filter(|ordinal| !minority.contains(ordinal));
        let others: Vec<String> = others.map(|ordinal| self.address(ordinal).to_string()).collect();
        let rule = format!(
            "iptables -w -A INPUT -s {} -p tcp -j REJECT --reject-with tcp-reset",
            others.join(",")
        );
        minority.iter().for_each(|ordinal| self.hosts[*ordinal].shell(&rule));
    }

    /// Keeps an address from some ports of these hosts.
    pub(crate) fn refuse(&self, hosts: &[usize], from: Ipv4Addr, ports: &str) {
        let rule = format!("iptables -w -A INPUT -s {from} -p tcp --dport {ports} -j REJECT --reject-with tcp-reset");
        hosts.iter().for_each(|host| self.hosts[*host].shell(&rule));
    }

    pub(crate) fn heal(&self, minority: &[usize]) {
        minority
            .iter()
            .for_each(|ordinal| self.hosts[*ordinal].shell("iptables -w -F INPUT"));
    }
}
