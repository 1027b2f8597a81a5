//! Short runs of real processes under faults, and proof that the checker finds errors.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use althing_harness::binaries::{OWN_PROFILE, build_node};
use althing_harness::chaos::fault::{Cut, Fault, Planned, Target};
use althing_harness::chaos::plan::{Abilities, FaultPlan};
use althing_harness::chaos::{Options, Report, abilities, run, run_with_tenants};
use althing_harness::workload::Reads;
use parking_lot::{Mutex, MutexGuard};

/// Lets one cluster run at a time, so that elections are not delayed by another cluster's use of the processor.
fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock()
}

fn program() -> PathBuf {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(|| build_node(OWN_PROFILE).unwrap());
    BUILT.clone()
}

/// With fewer, the same seed would draw other faults.
fn all_abilities() -> Abilities {
    let abilities = abilities();
    assert!(
        abilities.volumes && abilities.clocks,
        "needs root and a C compiler: {abilities:?}"
    );
    abilities
}

fn drawn(members: usize, seconds: u64, seed: u64) -> Report {
    let _alone = alone();
    let options = Options::drawn(program(), members, Duration::from_secs(seconds), seed, all_abilities());
    let report = run(&options, &|line| println!("{line}")).unwrap();
    println!("{report}");
    report
}

/// A run with one fault.
fn only(members: usize, fault: Fault, begun: u64, ended: u64, reads: Reads) -> Report {
    let _alone = alone();
    let seconds = Duration::from_secs;
    let needed = Abilities {
        clocks: matches!(fault, Fault::DiskHang(_)),
        ..Abilities::default()
    };
    let options = Options {
        program: program(),
        flags: Vec::new(),
        members,
        plan: FaultPlan {
            faults: vec![Planned {
                at: seconds(begun),
                until: seconds(ended),
                fault,
            }],
            layouts: Vec::new(),
            end: seconds(ended + 3),
        },
        seed: None,
        shards: None,
        abilities: needed,
        reads,
        period: None,
    };
    let report = run(&options, &|line| println!("{line}")).unwrap();
    println!("{report}");
    report
}

fn clear_away(folder: &Path) {
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
#[ignore = "needs root, to mount volumes that can fill up"]
fn three_members_stay_linearizable_and_lose_nothing_under_faults() {
    let report = drawn(3, 25, 0xa17_0003);
    assert_eq!(report.failures(), [""; 0], "{report}");
}

#[test]
#[ignore = "needs root, to mount volumes that can fill up"]
fn five_members_stay_linearizable_and_lose_nothing_under_faults() {
    let report = drawn(5, 20, 0xa17_0005);
    assert_eq!(report.failures(), [""; 0], "{report}");
}

#[test]
#[ignore = "needs root, to mount volumes that can fill up"]
fn shards_that_are_cut_and_joined_under_faults_stay_linearizable_and_lose_nothing() {
    let _alone = alone();
    let options = Options::drawn(program(), 3, Duration::from_secs(35), 0xa17_0008, all_abilities()).with_shards(8);
    let report = run(&options, &|line| println!("{line}")).unwrap();
    println!("{report}");
    assert_eq!(report.failures(), [""; 0], "{report}");
}

#[test]
#[ignore = "needs root, to mount volumes that can fill up"]
fn two_dozen_tenants_keep_their_own_keys_and_terms_under_faults() {
    let _alone = alone();
    let options = Options::drawn(program(), 5, Duration::from_secs(35), 0xa17_0024, all_abilities());
    let report = run_with_tenants(&options, 24, &|line| println!("{line}")).unwrap();
    println!("{report}");
    assert_eq!(report.failures(), [""; 0], "{report}");
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_long_before_it_answers() {
    // The disk hangs for longer than the report lets writes wait.
    let report = only(3, Fault::DiskHang(Target::Leader), 2, 15, Reads::Linearizable);
    assert_eq!(report.failures(), [""; 0], "{report}");
}

#[test]
fn a_majority_of_volumes_that_lost_what_was_synced_is_found_out() {
    let report = only(3, Fault::RollBack, 2, 6, Reads::Linearizable);
    assert!(!report.summary.verdict().passed(), "{report}");
    clear_away(&report.folder);
}

#[test]
fn old_answers_of_an_isolated_member_are_found_out() {
    let fault = Fault::Isolate {
        target: Target::Follower(0),
        cut: Cut::Hold,
    };
    let report = only(3, fault.clone(), 2, 6, Reads::Serializable);
    assert!(!report.summary.verdict().passed(), "{report}");
    clear_away(&report.folder);
    // The same fault with linearizable reads causes no error.
    let report = only(3, fault, 2, 6, Reads::Linearizable);
    assert_eq!(report.failures(), [""; 0], "{report}");
}
