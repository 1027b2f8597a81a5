//! Whole keyspaces are written and loaded by the commands of docs/operate/backup.md, with a real member.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::local::{Harness, yaml};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

const PORT: u16 = 29_379;

/// Runs a command, and returns what it prints or complains.
fn run(harness: &Harness, folder: &std::path::Path, line: &str) -> Result<String, String> {
    let args: Vec<&str> = line.split(' ').collect();
    let mut command = harness.command(&args);
    // Its notes about interrupted loads.
    command.current_dir(folder).env("XDG_STATE_HOME", folder);
    let output = command.output().unwrap();
    println!("{line}: {output:?}");
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

#[test]
fn a_keyspace_is_backed_up_restored_exported_and_imported() {
    let mut harness = Harness::new();
    harness.up(PORT, Some(&yaml(1)));
    harness.ready_with(1);
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| run(&harness, folder.path(), line);

    // Revisions 2 to 5.
    for line in ["kv put a 1", "kv put a 2", "kv put b 1", "kv del b"] {
        run(line).unwrap();
    }
    let said = run("backup backups").unwrap();
    assert!(said.contains("at revision 5"), "{said}");
    run("kv put c 3").unwrap();
    let said = run("backup backups --changes").unwrap();
    assert!(said.contains("at revision 6"), "{said}");
    let listed = run("backup backups --list").unwrap();
    assert!(listed.contains("all keys") && listed.contains("6-6"), "{listed}");
    let said = run("backup backups --check").unwrap();
    assert!(said.contains("can be restored at revision 6"), "{said}");

    let said = run("restore backups --name default --keyspace again --revision 5").unwrap();
    assert!(said.contains("again has the keys of default at revision 5"), "{said}");
    run("backup backups --keyspace again").unwrap();
    assert!(run("backup backups --keyspace typo").unwrap_err().contains("typo"));
    assert!(run("restore backups").unwrap_err().contains("has keys"));
    assert!(
        run("restore backups --revision 5")
            .unwrap_err()
            .contains("name one with --keyspace")
    );
    let refused = run("restore backups --keyspace default").unwrap_err();
    assert!(refused.contains("\"default\" cannot be loaded"), "{refused}");

    // As a frozen member, it accepts connections and never responds.
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("--endpoint {},127.0.0.1:{PORT}", frozen.local_addr().unwrap());
    for line in ["kv get c", "export other.db", "backup other --keyspace default"] {
        run(&format!("{line} {endpoints}")).unwrap();
    }

    let said = run("export etcd.db").unwrap();
    assert!(said.contains("etcdutl snapshot restore etcd.db"), "{said}");
    // A snapshot ends one revision after its keys.
    let said = run("import etcd.db --keyspace moved").unwrap();
    assert!(said.contains("goes on from its revision 7"), "{said}");

    let said = run(&format!("import 127.0.0.1:{PORT} --keyspace live --clients-stopped")).unwrap();
    assert!(said.contains("2 keys are the same in both"), "{said}");

    // The storage cannot list a file of this name, and so cannot delete its backup.
    let keep = "backup backups --keyspace default --keep 1 --output json";
    let fulls = || {
        let entries = std::fs::read_dir(folder.path().join("backups/default/full")).unwrap();
        BTreeSet::from_iter(entries.map(|entry| entry.unwrap().path()))
    };
    run(keep).unwrap();
    assert_eq!(fulls().len(), 2, "the single backup stays");
    std::fs::write(fulls().last().unwrap().join("\n"), "").unwrap();
    run("kv put d 4").unwrap();
    let said = run(keep).unwrap();
    assert!(said.contains("deleteFailed"), "{said}");
    run("backup backups --check").unwrap();
}

#[test]
fn all_keyspaces_come_back_also_after_an_interruption_and_a_copy_displaces_none() {
    let folder = tempfile::tempdir().unwrap();
    let start = |port| {
        let mut harness = Harness::new();
        harness.up(port, Some(&yaml(1)));
        harness.ready_with(1);
        harness
    };
    let (old, new) = (start(30_379), start(31_379));
    let run = |harness, line: &str| run(harness, folder.path(), line);
    let refuses = |harness, line: &str, says: &str| {
        let refusal = run(harness, line).unwrap_err();
        assert!(refusal.contains(says), "{line}: {refusal}");
    };
    for line in [
        "kv put a 1",
        "backup one --keyspace default",
        "restore one --name default --keyspace blue",
        "restore one --name default --keyspace red",
    ] {
        run(&old, line).unwrap();
    }
    assert!(
        run(&old, "backup all --all-keyspaces")
            .unwrap()
            .starts_with("3 keyspaces")
    );
    refuses(&old, "restore all --all-keyspaces", "has keys");
    refuses(&new, "backup all --keyspace default", "backups of another cluster");
    refuses(&new, "restore one --all-keyspaces", "no backup of all keyspaces");
    refuses(
        &new,
        "restore all --all-keyspaces --time 2001-01-01T00:00:00Z",
        "up to that time",
    );

    let entries = |path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let mut objects = entries(folder.path().join("all/red/full")).flat_map(entries);
    let rows = objects.find(|path| path.ends_with("00000000.rows")).unwrap();
    let intact = std::fs::read(&rows).unwrap();
    std::fs::write(&rows, "damaged").unwrap();
    refuses(&new, "backup all --all-keyspaces --check", "is damaged");
    refuses(
        &new,
        "restore all --time 2999-01-01T00:00:00Z",
        "all keyspaces were saved are 20",
    );
    let restore = "restore all";
    refuses(&new, restore, "1 of 3 keyspaces are not restored");
    assert!(run(&new, "kv get a").unwrap().contains('1'));
    refuses(&new, restore, "is damaged");
    std::fs::write(&rows, intact).unwrap();
    run(&new, restore).unwrap();
    let saved: serde_json::Value = serde_json::from_str(&run(&new, "backup all --output json").unwrap()).unwrap();
    let check = format!("backup all --check --history {}", saved["history"].as_str().unwrap());
    let checked = run(&new, &check).unwrap();
    assert_eq!(checked.matches(": 1 keys").count(), 3, "{checked}");

    // The source goes on. Backups have their times in seconds.
    #[expect(clippy::disallowed_methods, reason = "the programs read the real clock")]
    std::thread::sleep(std::time::Duration::from_secs(1));
    run(&old, "kv put b 2").unwrap();
    let report = |harness| {
        let report = run(harness, "backup all --all-keyspaces --keep 1 --output json").unwrap();
        serde_json::from_str::<serde_json::Value>(&report).unwrap()
    };
    let (of_old, of_new) = (report(&old), report(&new));
    let source = of_old["history"].as_str().unwrap();
    assert!(of_old["conflict"].is_string() && of_new["conflict"].as_str().unwrap().contains(source));
    refuses(&new, "backup all --all-keyspaces --check", source);
    let checked = run(&new, &format!("backup all --all-keyspaces --check --history {source}")).unwrap();
    assert_eq!(checked.matches(": 2 keys").count(), 1, "{checked}");
    refuses(
        &new,
        &format!("backup all --delete-history {source}"),
        "stop its backups first",
    );
    let own = run(&old, "restore all --name default --keyspace own").unwrap();
    assert!(own.contains(source), "{own}");
}

#[test]
fn a_keyspace_is_rolled_back_in_place_only_after_it_is_saved_and_that_can_be_undone() {
    let mut harness = Harness::new();
    let layout = "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {name: blue}\nspec: {clusterRef: {name: t}, keyspace: blue, deletionPolicy: Delete, deletionGraceSeconds: 0}\n";
    harness.up(32_379, Some(&format!("{}\n---\n{layout}", yaml(1))));
    harness.ready_with(1);
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| run(&harness, folder.path(), line);
    let blue = |line: &str| run(&format!("{line} --keyspace blue"));
    let restore = |more: &str| run(&format!("restore all --keyspace blue {more}"));
    let value = || blue("kv get k").unwrap();
    harness.comes_to_print(&["get", "keyspaces", "blue"], "AsDeclared");
    blue("kv put k good").unwrap();
    blue("backup all").unwrap();
    blue("kv put k mistake").unwrap();
    for (flags, says) in [
        ("--replace before --time 2001-01-01T00:00:00Z", "2001"),
        ("--replace blue", "nothing was changed"),
        ("--replace default", "nothing was changed"),
    ] {
        let refusal = restore(flags).unwrap_err();
        assert!(refusal.contains(says), "{flags}: {refusal}");
        assert!(value().contains("mistake"));
    }
    let report = restore("--replace before --output json").unwrap();
    let revision = serde_json::from_str::<serde_json::Value>(&report).unwrap()["revision"].to_string();
    assert!((10..=14).contains(&revision.len()), "Lua rounds {revision}");
    assert!(value().contains("good"));
    assert!(restore("--replace before").unwrap_err().contains("earlier rollback"));

    // Its backups go on in the same location.
    blue("kv put k later").unwrap();
    blue("backup all").unwrap();
    restore("--name before --replace second").unwrap();
    assert!(value().contains("mistake"));
    restore("--replace third").unwrap();
    assert!(value().contains("later"));

    // A writer runs through the rollback, until its first failure. Whatever was acknowledged is saved, or came after the rollback.
    // The first write comes before it, because the freeze may overtake the writer.
    blue("kv put w/0 written").unwrap();
    let is_over = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let write = |number: &usize| blue(&format!("kv put w/{number} written")).is_ok();
            (1..)
                .take_while(|number| !is_over.load(Ordering::Relaxed) && write(number))
                .count()
        });
        let restored = restore("--replace fourth");
        is_over.store(true, Ordering::Relaxed);
        restored.unwrap();
        1 + writer.join().unwrap()
    });
    let written = || blue("kv get w/ --prefix").unwrap().matches("written").count();
    let since = written();
    restore("--name fourth --replace fifth").unwrap();
    assert!(written() + since >= acknowledged, "{acknowledged}");

    // The saved copies are not for the name's next tenant.
    run("delete shardlayout blue").unwrap();
    harness.comes_to_print(&["tenants", "t"], "Eras");
    std::fs::write(folder.path().join("blue.yaml"), layout).unwrap();
    run("apply blue.yaml").unwrap();
    harness.comes_to_print(&["get", "keyspaces", "blue"], "AsDeclared");
    for flags in ["--name before", "--name before --replace sixth"] {
        let refusal = restore(flags).unwrap_err();
        assert!(refusal.contains("which is purged"), "{flags}: {refusal}");
    }
}

#[test]
fn a_backup_that_names_no_keyspace_saves_all_and_a_saved_range_is_loaded_with_its_leases() {
    const PORT: u16 = 24_379;
    let mut harness = Harness::new();
    let tenant = "---\n{apiVersion: althing.dev/v1alpha1, kind: ShardLayout, metadata: {name: blue}, spec: {clusterRef: {name: t}, keyspace: blue}}\n";
    harness.up(PORT, Some(&(yaml(1) + tenant)));
    harness.ready_with(1);
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| run(&harness, folder.path(), line);
    harness.comes_to_print(&["get", "keyspaces", "blue"], "AsDeclared");
    run("kv --keyspace blue put other 1").unwrap();
    assert!(run("backup backups").unwrap().starts_with("2 keyspaces"));
    for line in ["backup backups --check", "backup backups --list"] {
        let said = run(line).unwrap();
        assert!(said.contains("blue") && said.contains("default"), "{said}");
    }

    // A file is in the way of the tenant's first backup.
    let obstacle = folder.path().join("partial/blue");
    std::fs::create_dir(folder.path().join("partial")).unwrap();
    std::fs::write(&obstacle, "").unwrap();
    assert!(run("backup partial").unwrap_err().contains("keyspace blue"));
    std::fs::remove_file(obstacle).unwrap();
    assert!(run("backup partial --check").unwrap_err().contains("keyspace blue"));
    run("backup partial").unwrap();
    run("backup partial --check").unwrap();

    // "empty" without a value, and "lock" with a lease that no double holds.
    let saved =
        r#"{"header":{},"kvs":[{"key":"ZW1wdHk="},{"key":"bG9jaw==","value":"bWU=","lease":7587897362541234567}]}"#;
    std::fs::write(folder.path().join("copy.json"), saved).unwrap();
    std::fs::write(folder.path().join("other.json"), "{}").unwrap();
    assert!(run("kv load other.json").unwrap_err().contains("etcdctl get"));
    let endless = run("kv load copy.json --lease-ttl=99999999999999").unwrap_err();
    assert!(endless.contains("--lease-ttl"), "{endless}");
    let refused = run("kv --keyspace blue load copy.json").unwrap_err();
    assert!(refused.contains("has other data, such as \"other\""), "{refused}");
    for _ in 0..2 {
        assert_eq!(
            run("kv load copy.json --lease-ttl 600").unwrap(),
            "2 keys and 1 leases are loaded\n"
        );
    }
    assert_eq!(run("kv get empty").unwrap().trim(), "");
    let lock = run("kv get lock -o json").unwrap();
    assert!(lock.contains("694da072e664c987"), "{lock}");

    for failing in ["connect t --keyspace green", "connect t --keyspac blue"] {
        let printed = harness
            .command(&Vec::from_iter(failing.split(' ')))
            .output()
            .unwrap()
            .stdout;
        let script = r#"ETCDCTL_ENDPOINTS=former; eval "$0" || echo "$ETCDCTL_ENDPOINTS""#;
        let mut shell = std::process::Command::new("sh");
        let selected = shell
            .args(["-c", script, &String::from_utf8(printed).unwrap()])
            .output()
            .unwrap();
        assert_eq!(selected.stdout, b"unix:///althing-connect-failed\n", "{failing}");
    }
}
