//! The scripts in `runbooks`. Those that pass with both servers do not know which one they have.

use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::system::System;
use althing_launcher::{bound, reserve_host};

use crate::server::{binary, tool};

fn passes_with_both(script: &str) {
    passes_with(&[System::Etcd, System::Althing], script);
}

fn passes_with(systems: &[System], script: &str) {
    for &system in systems {
        let dir = tempfile::tempdir().unwrap();
        let hosts = [(); 3].map(|()| reserve_host().unwrap().to_string());
        let mut bash = bound();
        bash.arg("bash")
            .arg(checkout().join("e2e/tests/drop_in/runbooks").join(script));
        bash.arg(binary(system, dir.path()))
            .arg(tool("etcdctl"))
            .arg(tool("etcdutl"))
            .args(hosts);
        if let Err(error) = run(bash.current_dir(dir.path())) {
            panic!("{system:?}: {error}");
        }
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_snapshot_is_restored_for_three_members_and_for_one() {
    passes_with_both("restore.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_member_with_newer_data_refuses_to_join_a_restored_majority() {
    passes_with(&[System::Althing], "partial-restore.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_survivor_saves_a_snapshot_and_forces_a_new_cluster() {
    passes_with_both("lost-quorum.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn members_are_replaced() {
    passes_with_both("replace-member.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn members_restart_without_their_bootstrap_flags() {
    passes_with_both("rolling-restart.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_cluster_moves_to_tls() {
    passes_with_both("move-to-tls.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_majority_begins_and_the_last_member_joins_once() {
    passes_with_both("majority.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_survivor_never_mixes_with_the_cluster_of_an_emptied_majority() {
    passes_with(&[System::Althing], "emptied-majority.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn peers_use_unix_sockets() {
    passes_with_both("unix-peers.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_put_succeeds_right_after_the_alarm_is_disarmed() {
    passes_with_both("no-space.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_forgotten_force_new_cluster_splits_nothing_and_serves_the_next_disaster() {
    passes_with(&[System::Althing], "forgotten-force.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_majority_that_returns_after_force_new_cluster_stays_fenced() {
    passes_with(&[System::Althing], "returned-majority.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_generated_peer_certificate_gets_no_root_token() {
    passes_with(&[System::Althing], "auto-tls-admin.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn peers_move_to_tls_and_none_is_cut_off() {
    passes_with(&[System::Althing], "peer-tls-in-rounds.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn bootstrap_flags_do_not_undo_a_member_update() {
    passes_with_both("member-update.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_user_is_added_at_the_first_start_and_a_learner_takes_no_writes() {
    passes_with_both("first-start.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_member_that_forces_a_new_cluster_at_each_loss_serves_or_exits_with_the_reason() {
    passes_with(&[System::Althing], "fencing.sh");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_start_is_refused_if_member_alone_was_deleted_or_copied() {
    passes_with(&[System::Althing], "member-directory.sh");
}
