//! Tools of Kubernetes that start etcd themselves.

use std::env;

use althing_harness::binaries::{Binaries, build_cli};
use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::prebuilt::KUBEADM;
use althing_harness::system::System;
use althing_launcher::bound;

use crate::server::{binary, tool};

#[test]
#[ignore = "needs Kubernetes, and builds controller-runtime"]
fn long_envtest_runs_a_controller() {
    let (dir, kubernetes) = (tempfile::tempdir().unwrap(), Binaries::installed("kubernetes").unwrap());
    let mut test = bound();
    test.arg(Binaries::build_family("envtest").unwrap().path("envtest"))
        .env("TEST_ASSET_ETCD", binary(System::Althing, dir.path()))
        .env("TEST_ASSET_KUBE_APISERVER", kubernetes.path("kube-apiserver"))
        .env("TEST_ASSET_KUBECTL", kubernetes.path("kubectl"))
        .env("ALTHING_VOLUME_RESERVE_BYTES", "1048576");
    println!("{}", run(&mut test).unwrap());
}

fn survives_an_upgrade(recipe: &str) {
    let dir = tempfile::tempdir().unwrap();
    let binaries = [
        KUBEADM.path("kubeadm").unwrap(),
        tool("etcd"),
        binary(System::Althing, dir.path()),
        build_cli().unwrap(),
    ];
    let mut path = binaries.map(|binary| binary.parent().unwrap().to_owned()).to_vec();
    path.extend(env::split_paths("/usr/sbin:/usr/bin:/sbin:/bin"));
    let mut bash = bound();
    bash.arg("bash")
        .arg(checkout().join("e2e/tests/drop_in/kubeadm.sh"))
        .arg(recipe);
    if let Err(error) = run(bash.env("PATH", env::join_paths(path).unwrap()).current_dir(&dir)) {
        panic!("{error}");
    }
}

#[test]
#[ignore = "needs root, kubeadm, and some minutes"]
fn long_a_swapped_static_pod_survives_kubeadm_upgrade() {
    survives_an_upgrade("in_place");
}

#[test]
#[ignore = "needs root, kubeadm, and a minute"]
fn long_a_move_to_external_members_survives_kubeadm_upgrade() {
    survives_an_upgrade("external");
}
