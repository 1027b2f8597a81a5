//! The commands of manifests that were written for etcd's image, with the files of `althing-etcd` as their root.

use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::binaries::{OWN_PROFILE, build_node};
use althing_harness::command::run;
use althing_harness::image::TITLES;
use althing_launcher::{Process, bound};
use serde_json::Value;

use crate::server::Server;

/// Unpacks the image into `root`, and returns its setting of `PATH`.
fn unpack(root: &Path) -> String {
    let dir = tempfile::tempdir().unwrap();
    let untar =
        |archive: &Path, into: &Path| run(Command::new("tar").arg("-xf").arg(archive).current_dir(into)).unwrap();
    let title = TITLES.iter().find(|title| title.name == "althing-etcd").unwrap();
    let image = title.write_local(build_node(OWN_PROFILE).unwrap(), dir.path()).unwrap();
    untar(&image.archive, dir.path());
    let blob = |descriptor: &Value| {
        dir.path()
            .join("blobs")
            .join(descriptor["digest"].as_str().unwrap().replace(':', "/"))
    };
    let read = |path| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap();
    let manifest = read(blob(&read(dir.path().join("index.json"))["manifests"][0]));
    for layer in manifest["layers"].as_array().unwrap() {
        untar(&blob(layer), root);
    }
    read(blob(&manifest["config"]))["config"]["Env"][0]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn the_image_serves_exec_probes_and_snapshot_jobs() {
    let mut server = Server::new();
    let (root, client, peer) = (server.dir.path().to_owned(), server.url(2379), server.url(2380));
    let path = unpack(&root);
    fs::create_dir(root.join("proc")).unwrap();
    let inside = |line: &str| {
        let mut command = bound();
        command.args([
            "env",
            "-i",
            &path,
            "ALTHING_VOLUME_RESERVE_BYTES=1048576",
            &format!("ETCDCTL_ENDPOINTS={client}"),
        ]);
        command.args([
            "ETCDCTL_DIAL_TIMEOUT=60s",
            "ETCDCTL_COMMAND_TIMEOUT=60s",
            "unshare",
            "--mount-proc",
            "--root",
        ]);
        command.arg(&root).args(line.split(' '));
        command
    };
    let exec = |line| run(&mut inside(line)).unwrap();
    let mut start = |data: &str| {
        let urls = format!("--listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer}");
        let mut etcd = inside(&format!(
            "etcd --data-dir {data} {urls} --initial-advertise-peer-urls {peer}"
        ));
        server.process = None;
        server.process = Some(Process::start(&mut etcd, &root.join("log")).unwrap());
        assert!(server.serves());
    };
    start("/var/lib/etcd");
    exec("etcdctl endpoint health");
    exec("etcdctl put key value");
    exec("/usr/local/bin/etcdctl snapshot save /tmp/backup.db");
    exec("etcdutl snapshot status /tmp/backup.db");
    exec("etcdutl snapshot restore /tmp/backup.db --data-dir /var/lib/restored");
    start("/var/lib/restored");
    assert_eq!(exec("etcdctl get key --print-value-only").trim(), "value");
}
