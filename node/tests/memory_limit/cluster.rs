//! Members with a memory limit: by a setting, or in a cgroup each.

use crate::support::{Node, balanced, binary, eventually, leader_of};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const CGROUP_BYTES: u64 = 512 << 20;
const SETTING_BYTES: u64 = 256 << 20;

/// A memory cgroup without swap, of version 1 or 2.
pub(crate) struct Cgroup(PathBuf);

impl Cgroup {
    pub(crate) fn new() -> Self {
        Self::with_limit(CGROUP_BYTES)
    }

    /// The same command, run in this group.
    pub(crate) fn enter(&self, command: &Command) -> Command {
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec "$@""#])
            .arg(&self.0)
            .arg(command.get_program())
            .args(command.get_args());
        shell
            .env_clear()
            .envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shell
    }

    pub(crate) fn with_limit(bytes: u64) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!(
            "althing-test-{}-{}",
            std::process::id(),
            COUNT.fetch_add(1, Ordering::Relaxed)
        );
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let (parent, limit, swap) = match own.lines().find_map(|line| line.split_once(":memory:/")) {
            Some((_, own)) => (
                Path::new("/sys/fs/cgroup/memory").join(own),
                "memory.limit_in_bytes",
                "memory.swappiness",
            ),
            // In version 2, a group with processes has no children with limits.
            None => ("/sys/fs/cgroup".into(), "memory.max", "memory.swap.max"),
        };
        let group = Self(parent.join(name));
        fs::create_dir(&group.0).unwrap();
        fs::write(group.0.join(limit), bytes.to_string()).unwrap();
        if group.0.join(swap).exists() {
            fs::write(group.0.join(swap), "0").unwrap();
        }
        group
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("{} is left: {error}", self.0.display());
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scale {
    /// Small loads, and a limit of 256 MiB by a setting.
    Quick,
    /// Cgroups of 512 MiB.
    Full,
}

impl Scale {
    pub(super) fn of<T>(self, quick: T, full: T) -> T {
        if self == Self::Quick { quick } else { full }
    }
}

pub(super) struct LimitedCluster {
    pub(super) nodes: Vec<Node>,
    /// After the nodes, so that they are empty when they are dropped.
    cgroups: Vec<Cgroup>,
    scale: Scale,
}

impl LimitedCluster {
    pub(super) async fn start(scale: Scale, members: usize) -> Self {
        Self::start_with(scale, members, &binary()).await
    }

    pub(super) async fn start_with(scale: Scale, members: usize, binary: &OsString) -> Self {
        let limit = SETTING_BYTES.to_string();
        let flags = scale.of(["--memory-limit-bytes", &limit], ["--wal-segment-bytes", "67108864"]);
        let node = |number| Node::prepare(&format!("a-{number}"), tempfile::tempdir().unwrap(), &flags);
        let mut cluster = Self {
            nodes: (0..members).map(node).collect(),
            cgroups: (0..scale.of(0, members)).map(|_| Cgroup::new()).collect(),
            scale,
        };
        cluster.restart(binary);
        let nodes: Vec<_> = cluster.nodes.iter().collect();
        nodes[0].bootstrap().await;
        for next in 1..members {
            leader_of(&nodes[..next], 0).await.add(nodes[next]).await;
        }
        balanced(&nodes).await;
        cluster
    }

    pub(super) fn restart(&mut self, binary: &OsString) {
        self.nodes.iter_mut().for_each(Node::kill);
        for (number, node) in self.nodes.iter_mut().enumerate() {
            let mut command = Command::new(binary);
            command.env_clear().args(node.command().get_args());
            if let Some(cgroup) = self.cgroups.get(number) {
                command = cgroup.enter(&command);
            }
            node.run_command(&mut command);
        }
    }

    /// Runs a load. Meanwhile each small request at the first member must succeed.
    pub(super) async fn beside_small_requests<T>(&self, load: impl Future<Output = T>) -> T {
        let (node, mut slowest) = (&self.nodes[0], Duration::ZERO);
        let probes = async {
            loop {
                let began = Instant::now();
                node.fill("small", "v").await;
                assert_eq!(node.get("small").await.unwrap().as_deref(), Some("v"));
                slowest = slowest.max(began.elapsed());
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let result = tokio::select! {
            result = load => result,
            () = probes => unreachable!("the probes never end"),
        };
        println!("slowest small put and get: {slowest:?}");
        result
    }

    /// All members run, have stayed within their limit, and have got their whole budget back.
    pub(super) async fn check(&mut self, load: &str) {
        for node in &mut self.nodes {
            assert!(!node.has_ended(), "{load}: {} was killed", node.name);
            let status = fs::read_to_string(format!("/proc/{}/status", node.pid().as_raw_pid())).unwrap();
            let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
            let peak = peak.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10;
            println!("{load}: {} has a peak of {} MiB", node.name, peak >> 20);
            assert!(
                peak < self.scale.of(SETTING_BYTES, CGROUP_BYTES),
                "{load}: {} MiB",
                peak >> 20
            );
            eventually("the budget is free", || async {
                let (metrics, name) = (
                    node.metrics().await,
                    r#"althing_memory_budget_used_ratio{part="responses"} "#,
                );
                let used = metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap();
                (used == "0.0").then_some(()).ok_or(used.to_owned())
            })
            .await;
        }
    }
}
