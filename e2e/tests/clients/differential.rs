//! etcd and Althing answer alike: programs that were worth keeping, some random ones, and requests in JSON.
//! `cargo xtask differential` searches longer.

use std::fs;
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::differential::Pair;
use althing_harness::differential::text::Program;
use althing_harness::paths::checkout;
use althing_harness::single::Member;
use althing_harness::system::System;
use serde_json::Value;

/// An etcd and a member of Althing.
fn members() -> [Member; 2] {
    let etcd = Binaries::installed("etcd").unwrap();
    let etcd = Member::start(System::Etcd, &etcd.path("etcd")).unwrap();
    [etcd, Member::start_own().unwrap()]
}

/// Runs random programs. `cargo xtask test` names the seed.
fn search(shards: u32, operations: u64) {
    let [etcd, althing] = members();
    let mut pair = Pair::new(etcd, althing, shards).unwrap();
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let report = pair.search(seed, operations, 1, &|line| println!("{line}")).unwrap();
    assert!(report.found.is_empty(), "{report}");
    println!("{report}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_programs_have_the_same_answers() {
    let [etcd, althing] = members();
    let mut pair = Pair::new(etcd, althing, 1).unwrap();
    for entry in fs::read_dir(checkout().join("e2e/differential")).unwrap() {
        let path = entry.unwrap().path();
        let program: Program = fs::read_to_string(&path).unwrap().parse().unwrap();
        let outcome = pair.run(&program.0).unwrap();
        assert!(
            outcome.difference.is_none(),
            "{}: {:#?}",
            path.display(),
            outcome.difference
        );
    }
}

// Some seconds each, so that they find what a change breaks. New differences are searched for with other seeds.

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn random_programs_have_the_same_answers() {
    search(1, 2000);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn random_programs_have_the_same_answers_from_a_keyspace_of_several_shards() {
    search(4, 600);
}

/// Requests in the order in which they are sent, with their paths below `/v3/`.
const REQUESTS: [(&str, &str); 15] = [
    ("kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    // URL-safe and without padding, in camel case, with a number as text and a field that does not exist.
    (
        "kv/put",
        r#"{"key":"-_8","value":"MQ","prevKv":true,"lease":"0","new":[{}]}"#,
    ),
    (
        "kv/range",
        r#"{"key":"AA==","range_end":"AA","sort_order":"DESCEND","sortTarget":3,"limit":"1"}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"CREATE","create_revision":"0"}],
            "success":[{"request_put":{"key":"Zm9v","value":"Mg=="}}],
            "failure":[{"request_range":{"key":"Zm9v"}}]}"#,
    ),
    ("kv/deleterange", r#"{"key":"Zm9v","prev_kv":true}"#),
    ("kv/compaction", r#"{"revision":3,"physical":true}"#),
    ("kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("kv/range", r#"{"key":"Zm9v","revision":"200"}"#),
    ("kv/range", "{}"),
    ("lease/grant", r#"{"TTL":60,"ID":"7"}"#),
    ("kv/put", r#"{"key":"Zm9v","lease":"7"}"#),
    ("lease/timetolive", r#"{"ID":"7","keys":true}"#),
    ("lease/keepalive", r#"{"ID":"7"}{"ID":"8"}"#),
    ("lease/revoke", r#"{"ID":"7"}"#),
    ("lease/revoke", r#"{"ID":"7"}"#),
];

/// What an answer says, but for members and clocks. Of an error, Althing also has the fields of earlier versions.
fn comparable(mut answer: Value) -> Value {
    if let Some(fields) = answer.as_object_mut() {
        for name in ["cluster_id", "member_id", "raft_term", "TTL", "error", "details"] {
            fields.remove(name);
        }
        for field in fields.values_mut() {
            *field = comparable(field.take());
        }
    }
    answer
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn curl_gets_the_same_answers_in_json() {
    let members = members();
    for (path, body) in REQUESTS {
        let [etcd, althing] = members.each_ref().map(|member| {
            let url = format!("{}/v3/{path}", member.url());
            // The HTTP status follows on a line of its own.
            let args = [
                "--silent",
                "--show-error",
                "--max-time",
                "20",
                "--write-out",
                "\n%{http_code}",
            ];
            let answer = run(Command::new("curl").args(args).args([url.as_str(), "--data", body])).unwrap();
            let lines = answer.lines().filter(|line| !line.is_empty());
            lines
                .map(|line| comparable(serde_json::from_str(line).unwrap()))
                .collect::<Vec<_>>()
        });
        assert_eq!(althing, etcd, "{path} {body}");
    }
}
