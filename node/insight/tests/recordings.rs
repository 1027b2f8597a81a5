//! What real members said in runs of `cargo xtask bench why --recordings FOLDER`. The time before is cut to three minutes.

use althing_insight::{Cause, Windows, Witness, explain};

#[test]
fn the_known_cause_of_a_real_run_comes_first() {
    for (name, expected) in [
        ("quiet", None),
        ("slow-disk", Some((Cause::SlowDisk, "chaos-0 has a slow disk"))),
        ("slow-network", Some((Cause::Network, "the network of chaos-1 is slow"))),
        ("pause", Some((Cause::Pause, "chaos-1 was paused"))),
        // Each member gets a third of the puts.
        ("hot-key", Some((Cause::HotShard, "shard 3 takes 9"))),
        // Twenty lists a second, which is not unusual as a number of reads.
        (
            "list-storm",
            Some((Cause::ListStorm, "clients read much at once at chaos-0")),
        ),
    ] {
        let path = format!("{}/tests/recordings/{name}.json", env!("CARGO_MANIFEST_DIR"));
        let json = std::fs::read(path).unwrap();
        let (windows, witnesses): (Windows, Vec<Witness>) = serde_json::from_slice(&json).unwrap();
        let report = explain(&windows, &witnesses);
        assert_eq!(report.members, 3, "{name}");
        let is_right = match (report.findings.first(), expected) {
            (Some(first), Some((cause, title))) => first.cause == cause && first.title.starts_with(title),
            (first, expected) => first.is_none() && expected.is_none(),
        };
        assert!(is_right, "{name}: {:#?}", report.findings);
    }
}
