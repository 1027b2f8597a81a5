//! A Kubernetes moves from etcd to Althing and back, by the steps of docs/migrate/etcd.md, while its clients go on.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use althing_harness::binaries::{Binaries, build_cli};
use althing_harness::command::run;
use althing_harness::control_plane::ControlPlane;
use althing_harness::single::Member;
use althing_harness::system::System;
use serde_json::Value;

use crate::etcdctl::{Running, lines};
use crate::snapshot::{PRESENT, Tools};

/// Longest wait for a line of `althing`. One comes within seconds on an idle machine.
const LIMIT: Duration = Duration::from_secs(120);
/// What `althing import --follow` says when the old etcd may lose its clients.
const MAY_SWITCH: &str = "press Enter";
/// Objects that clients create in each stage, so that there is something to lose.
const OBJECTS: usize = 30;

/// The command line `althing`, with a folder for what it notes.
struct Althing<'a> {
    program: PathBuf,
    folder: &'a Path,
}

impl Althing<'_> {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(args).args(["--output", "json"]);
        command.current_dir(self.folder).env("XDG_STATE_HOME", self.folder);
        command
    }
}

/// A running `althing import --follow`.
pub(super) struct Import {
    process: Running,
    keyboard: ChildStdin,
    result: ChildStdout,
    lines: Receiver<String>,
}

impl Import {
    /// Waits until all keys are there and changes follow.
    fn begin(althing: &Althing<'_>, from: &Member, to: &Member) -> Self {
        let (etcd, clients, admin) = (from.endpoint(), to.endpoint(), to.admin_url());
        Self::of(althing.command(&["import", &etcd, "--follow", "--endpoint", &clients, "--admin", &admin]))
    }

    pub(super) fn of(mut command: Command) -> Self {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let import = Self {
            lines: lines(process.stderr.take().unwrap()),
            keyboard: process.stdin.take().unwrap(),
            result: process.stdout.take().unwrap(),
            process: Running(process),
        };
        assert!(import.may_switch(), "the import has ended");
        import
    }

    /// Waits until it asks for the switch. `false`: it has ended.
    fn may_switch(&self) -> bool {
        loop {
            match self.lines.recv_timeout(LIMIT) {
                Ok(line) => {
                    println!("import: {line}");
                    if line.contains(MAY_SWITCH) {
                        return true;
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return false,
                Err(RecvTimeoutError::Timeout) => panic!("the import says nothing"),
            }
        }
    }

    /// Returns whether it asks again.
    pub(super) fn press_enter(&mut self) -> bool {
        self.keyboard.write_all(b"\n").unwrap();
        self.may_switch()
    }

    /// Waits until it fails by itself, and returns what it has said.
    pub(super) fn failure(self) -> String {
        std::iter::from_fn(|| self.lines.recv_timeout(LIMIT).ok()).collect()
    }

    /// Presses Enter, after which it fails. Returns what it has said, and its result if it has one.
    pub(super) fn refused_switch(&mut self) -> String {
        self.keyboard.write_all(b"\n").unwrap();
        let mut said = String::from_iter(std::iter::from_fn(|| self.lines.recv_timeout(LIMIT).ok()));
        self.result.read_to_string(&mut said).unwrap();
        assert!(!self.process.0.wait().unwrap().success(), "{said}");
        said
    }

    /// Switches, once nothing writes to the etcd any more. Returns the result.
    pub(super) fn switch(mut self) -> Value {
        // The etcd may still have been busy with a write when its clients had ended.
        while self.press_enter() {}
        let mut result = String::new();
        self.result.read_to_string(&mut result).unwrap();
        assert!(self.process.0.wait().unwrap().success());
        serde_json::from_str(&result).unwrap()
    }
}

#[test]
#[ignore = "needs etcd and kube-apiserver: cargo xtask setup"]
fn a_kube_apiserver_moves_to_althing_and_back_and_no_object_is_lost_and_no_informer_misled() {
    let tools = Tools::find();
    let kubernetes = Binaries::installed("kubernetes").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let program = build_cli().unwrap();
    let althing = Althing {
        program,
        folder: folder.path(),
    };
    let old = Member::start(System::Etcd, &tools.etcd).unwrap();
    let apiserver = kubernetes.path("kube-apiserver");
    let mut control_plane = ControlPlane::start(apiserver, folder.path(), &old).unwrap();
    control_plane.wait_for_objects(OBJECTS).unwrap();

    let new = Member::start_own().unwrap();
    let import = Import::begin(&althing, &old, &new);
    control_plane.wait_for_objects(OBJECTS).unwrap();
    control_plane.stop();
    let imported = import.switch();
    println!("{imported}");
    let keys = tools.keys(&new, PRESENT);
    assert!(keys == tools.keys(&old, PRESENT), "both have the same keys");
    assert_eq!(imported["compared"], keys.as_array().unwrap().len());
    drop(old);
    control_plane.start_with(&new).unwrap();
    control_plane.wait_for_objects(OBJECTS).unwrap();
    let checked = control_plane.check().unwrap();
    println!("{checked:?}");
    assert_eq!(checked.lists_from_store, 1, "watches go on where they were");

    control_plane.wait_for_objects(OBJECTS).unwrap();
    control_plane.stop();
    let exported = run(&mut althing.command(&["export", "etcd.db", "--endpoint", &new.endpoint()])).unwrap();
    println!("{exported}");
    let data = format!("--data-dir={}", folder.path().join("etcd-data").display());
    tools.etcdutl(&["restore", &data], &folder.path().join("etcd.db"));
    let back = Member::start_with(System::Etcd, &tools.etcd, &[data]).unwrap();
    assert!(
        tools.keys(&back, PRESENT) == tools.keys(&new, PRESENT),
        "both have the same keys"
    );
    drop(new);
    control_plane.start_with(&back).unwrap();
    control_plane.wait_for_objects(OBJECTS).unwrap();
    println!("{:?}", control_plane.check().unwrap());
}
