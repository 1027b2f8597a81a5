//! Runs that a person follows, as `playground/` shows them.

use althing_sim::stage::{Stage, mutants};
use althing_sim::{Mutant, Profile, Run, run};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const SECOND: u64 = 1_000_000_000;
/// Longer than any of these tests: what is down stays down.
const FOR_EVER: u64 = 10_000 * SECOND;

fn open(script: &Value) -> Stage {
    Stage::open(&script.to_string()).expect("it is a script")
}

fn state(stage: &Stage) -> Value {
    serde_json::from_str(&stage.state()).expect("a state is JSON")
}

/// Goes on for so long.
fn pass(stage: &mut Stage, time: u64) {
    let now = state(stage)["now_ns"].as_u64().expect("a time is a number");
    stage.advance(now + time, u32::MAX);
}

fn crash(stage: &mut Stage, machine: u64) {
    let fault = json!({ "fault": "crash", "machine": machine, "down_ns": FOR_EVER });
    let act = json!({ "act": "strike", "fault": fault });
    stage.act(&act.to_string()).expect("a process can always end");
}

/// The replicas of all members that run.
fn replicas(state: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    let members = state["cluster"]["members"].as_array().into_iter().flatten();
    members.flat_map(|member| {
        let replicas = member["replicas"].as_array().into_iter().flatten();
        replicas.map(move |replica| (member, replica))
    })
}

/// The member that leads in the highest term.
fn leader(state: &Value) -> Option<u64> {
    let leading = replicas(state).filter(|(_, replica)| replica["role"] == "leader");
    let newest = leading.max_by_key(|(_, replica)| replica["term"].as_u64());
    newest.and_then(|(member, _)| member["number"].as_u64())
}

#[test]
fn a_stage_shows_the_run_that_the_simulator_makes_of_the_same_seed() {
    for profile in [Profile::Swarm, Profile::LeaseHeavy, Profile::Shards] {
        let whole = run(Run {
            seconds: Some(3),
            ..Run::of(profile, 0x5eed)
        });
        let mut stage = open(&json!({ "profile": profile.to_string(), "seed": "0x5eed", "seconds": 3 }));
        while stage.advance(u64::MAX, 10_000) {}
        let last = state(&stage);
        assert_eq!(last["trace_hash"], format!("{:#018x}", whole.trace_hash), "{profile}");
        assert_eq!(last["is_over"], true);
        assert_eq!(stage.violations(), json!(whole.violations).to_string());
        // They come from a repetition, which leads to the same end.
        assert!(stage.lines().len() > 100, "{}", stage.lines());
        assert_eq!(state(&stage), last);
    }
}

#[test]
fn after_a_crash_another_member_leads_and_going_back_revives_the_first() {
    let mut stage = open(&json!({ "scene": "group", "members": 5, "seed": "7" }));
    pass(&mut stage, 60 * SECOND);
    let before = state(&stage);
    let first = leader(&before).expect("one of five members leads after a minute");
    crash(&mut stage, first);
    pass(&mut stage, 60 * SECOND);
    let after = state(&stage);
    let second = leader(&after).expect("one of four members leads after another minute");
    assert_ne!(first, second);

    let event = |state: &Value| state["event"].as_u64().expect("events are counted");
    stage.seek(event(&before));
    assert_eq!(state(&stage), before);
    // What the person did is part of the run.
    stage.seek(event(&after));
    assert_eq!(state(&stage), after);
    stage.back();
    assert!(event(&state(&stage)) < event(&after));
    stage.step();
    assert_eq!(state(&stage)["trace_hash"], after["trace_hash"]);

    let mut again = Stage::open(&stage.script()).expect("a script can be read back");
    again.seek(event(&after));
    assert_eq!(state(&again), after);
}

#[test]
fn members_with_a_roster_lease_answer_reads_without_a_message() {
    let mut stage = open(&json!({ "scene": "leases", "seed": "7" }));
    pass(&mut stage, 120 * SECOND);
    let state = state(&stage);
    assert_eq!(replicas(&state).count(), 3);
    for (member, replica) in replicas(&state) {
        assert_eq!(replica["read_mode"], "RosterLease", "{member}");
        assert!(replica["reads"][0].as_u64() > Some(0), "{member}");
    }
}

#[test]
fn a_script_chooses_members_and_clients_within_what_a_page_can_show() {
    let count = |script: Value, of: &str| state(&open(&script))["cluster"][of].as_array().map(Vec::len);
    let script =
        |scene, members, clients| json!({ "scene": scene, "members": members, "clients": clients, "seed": "7" });
    assert_eq!(count(script("shards", 4, 1), "members"), Some(4));
    assert_eq!(count(script("shards", 1, 1), "members"), Some(3));
    assert_eq!(count(script("group", 99, 1), "members"), Some(5));
    // The person is a client too.
    assert_eq!(count(script("group", 3, 0), "clients"), Some(1));
    assert_eq!(count(script("group", 3, 99), "clients"), Some(9));
}

#[test]
fn a_person_asks_as_a_client_and_sees_the_entry_in_the_log() {
    let mut stage = open(&json!({ "scene": "group", "seed": "7" }));
    pass(&mut stage, 60 * SECOND);
    let op = json!({ "kind": "put", "key": "mine", "value": "here" });
    let act = json!({ "act": "ask", "machine": 1, "op": op });
    stage.act(&act.to_string()).expect("clients can always ask");
    pass(&mut stage, 3 * SECOND);
    let (asked, entries) = (state(&stage)["cluster"]["answers"].to_string(), stage.entries(1, 0));
    assert!(asked.contains("put mine here"), "{asked}");
    assert!(entries.contains("put mine here"), "{entries}");
}

#[test]
fn a_shard_splits_while_clients_write() {
    let mut stage = open(&json!({ "scene": "shard", "seed": "7" }));
    let shards = |state: &Value| {
        let with_keys = replicas(state).filter(|(_, replica)| !replica["keys"].is_null());
        let groups = with_keys.filter_map(|(_, replica)| replica["group"].as_u64());
        groups.collect::<BTreeSet<u64>>().len()
    };
    pass(&mut stage, 20 * SECOND);
    assert_eq!(shards(&state(&stage)), 1);
    let act = json!({ "act": "shards", "wanted": 3 });
    stage
        .act(&act.to_string())
        .expect("a keyspace can always have more shards");
    pass(&mut stage, 60 * SECOND);
    assert!(shards(&state(&stage)) > 1, "{}", stage.lines());
}

#[test]
fn another_member_ends_the_transaction_of_a_coordinator_that_died() {
    /// A transaction is prepared for some messages.
    const LOOK: u64 = SECOND / 50;
    let mut stage = open(&json!({ "scene": "shards", "seed": "7" }));
    let prepared = |state: &Value| {
        let all = replicas(state).flat_map(|(_, replica)| replica["prepared"].as_array().into_iter().flatten());
        all.map(|prepared| (prepared[0].to_string(), prepared[1].as_u64()))
            .collect::<Vec<_>>()
    };
    let found = (1..=120 * SECOND / LOOK).find_map(|look| {
        stage.advance(look * LOOK, u32::MAX);
        prepared(&state(&stage)).into_iter().next()
    });
    let (transaction, coordinator) = found.expect("clients write to several shards at once");
    crash(&mut stage, coordinator.expect("a member coordinates it"));
    pass(&mut stage, 60 * SECOND);
    let left = prepared(&state(&stage));
    assert!(left.iter().all(|(other, _)| *other != transaction), "{left:?}");
}

#[test]
fn a_link_says_all_that_determines_a_run() {
    let run = Run {
        mutant: Some("commit-earlier-term".parse().expect("there is such a mutant")),
        seconds: Some(9),
        ..Run::of(Profile::LeaseHeavy, 255)
    };
    let expected = "http://127.0.0.1:8380/#profile=lease-heavy&seed=0xff&mutant=commit-earlier-term&seconds=9";
    assert_eq!(run.link(), expected);
}

#[test]
fn a_link_with_impossible_acts_plays_without_them() {
    let act = |act: Value| (json!(0), act);
    let crash = |machine: u64, time: u64| {
        act(json!({ "act": "strike", "fault": { "fault": "crash", "machine": machine, "down_ns": time } }))
    };
    let drawn = json!({ "fault": "storm", "machine": 0, "times": 9, "every_ns": 1 });
    let acts = [
        crash(99, SECOND),
        crash(1, u64::MAX),
        act(json!({ "act": "start", "machine": 5 })),
        act(json!({ "act": "strike", "fault": drawn })),
        act(json!({ "act": "shards", "wanted": 0 })),
    ];
    let mut stage = open(&json!({ "scene": "group", "seed": "7", "acts": acts }));
    let mut untouched = open(&json!({ "scene": "group", "seed": "7" }));
    pass(&mut stage, 60 * SECOND);
    pass(&mut untouched, 60 * SECOND);
    assert_eq!(state(&stage), state(&untouched));
    assert!(leader(&state(&stage)).is_some());
}

#[test]
fn what_is_no_script_is_refused_with_a_reason() {
    let refused = |script: Value| Stage::open(&script.to_string()).err().map(|error| error.to_string());
    let table = [
        (json!({ "seed": "seven" }), "is no seed"),
        (json!({ "seed": "7", "profile": "stormy" }), "there is no profile"),
        (json!({ "seed": "7", "mutant": "nonsense" }), "there is no mutant"),
        (json!({ "seed": "7", "scene": "heaven" }), "is not understood"),
    ];
    for (script, expected) in table {
        let error = refused(script).unwrap_or_default();
        assert!(error.contains(expected), "{error}");
    }
    let mut stage = open(&json!({ "scene": "group", "seed": "7" }));
    assert!(stage.act(r#"{ "act": "shards", "wanted": 3 }"#).is_err());
    let listed: Vec<(String, String)> = serde_json::from_str(&mutants()).expect("they are JSON");
    assert_eq!(listed.len(), Mutant::all().count());
}
