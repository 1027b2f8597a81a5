//! After `althing connect`, with a real member.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::local::{Harness, yaml};

#[test]
fn commands_follow_the_keyspace_that_the_shell_is_connected_to_or_refuse() {
    const PORT: u16 = 23_379;
    let mut harness = Harness::new();
    let tenant = "---\n{apiVersion: althing.dev/v1alpha1, kind: ShardLayout, metadata: {name: blue}, spec: {clusterRef: {name: t}, keyspace: blue, port: 23479}}\n";
    harness.up(PORT, Some(&(yaml(1) + tenant)));
    harness.ready_with(1);
    harness.comes_to_print(&["get", "keyspaces", "blue"], "AsDeclared");
    let folder = tempfile::tempdir().unwrap();
    let connected = |variables: &str, line: &str| {
        let command = harness.command(&Vec::from_iter(line.split(' ')));
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", r#"eval "$0"; exec "$@""#, variables]);
        shell.arg(command.get_program()).args(command.get_args());
        shell.current_dir(folder.path()).env("XDG_STATE_HOME", folder.path());
        let output = shell.output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        output
            .status
            .success()
            .then(|| text(output.stdout))
            .ok_or_else(|| text(output.stderr))
    };
    let run = |line: &str| connected("unset ETCDCTL_ENDPOINTS", line);
    run("kv put owner default").unwrap();
    let variables = run("connect t --keyspace blue").unwrap();
    let blue = |line: &str| connected(&variables, line);

    blue("kv put owner blue").unwrap();
    assert_eq!(run("kv --keyspace blue get owner").unwrap(), "blue\n");
    assert!(blue("export saved.db").unwrap().starts_with("blue is saved"));
    blue("backup backups").unwrap();
    assert!(blue("backup backups --check").unwrap().contains("blue"));
    run("restore backups --name blue --keyspace copy").unwrap();
    for load in ["restore backups", "import saved.db"] {
        assert!(blue(load).unwrap_err().contains("has had keys"), "{load}");
    }
    blue("kv --cluster t del --prefix o").unwrap();
    assert!(
        run("kv --keyspace blue get owner")
            .unwrap_err()
            .contains("there is no key")
    );
    assert_eq!(blue("kv --keyspace default get owner").unwrap(), "default\n");

    let elsewhere = "export ETCDCTL_ENDPOINTS=unix:///althing-connect-failed";
    for line in [
        "kv del owner",
        "export other.db",
        "backup backups",
        "restore backups",
        "import saved.db",
        "sql --cluster t x",
    ] {
        assert!(
            connected(elsewhere, line).unwrap_err().contains("ETCDCTL_ENDPOINTS"),
            "{line}"
        );
    }
    assert!(
        blue("restore backups --admin http://127.0.0.1:23381")
            .unwrap_err()
            .contains("--keyspace")
    );

    let unnamed = run("backup by-port --endpoint 127.0.0.1:23479").unwrap_err();
    assert!(
        unnamed.contains("--admin") && unnamed.contains("--keyspace"),
        "{unnamed}"
    );
    for flags in [" --keyspace default", " --all-keyspaces --admin http://127.0.0.1:23381"] {
        let refused = run(&format!("backup by-port --endpoint 127.0.0.1:23479{flags}")).unwrap_err();
        assert!(refused.contains("this address means \"blue\""), "{flags}: {refused}");
    }
    run("backup by-port --endpoint 127.0.0.1:23479 --keyspace blue").unwrap();
    assert_eq!(run("kv get owner").unwrap(), "default\n");
}
