//! Clients of Postgres ask `althing-sql` about the keyspace of a kube-apiserver.

use althing_harness::binaries::{Binaries, OWN_PROFILE, build_cli, build_node};
use althing_harness::sql::{Programs, check};

#[test]
#[ignore = "needs althing-sql: cargo xtask sql"]
fn clients_of_postgres_find_out_what_happened_in_an_incident() {
    let programs = Programs {
        sql: std::env::var_os("ALTHING_SQL_BINARY").unwrap().into(),
        node: build_node(OWN_PROFILE).unwrap(),
        cli: build_cli().unwrap(),
        apiserver: Binaries::installed("kubernetes").unwrap().path("kube-apiserver"),
        etcdctl: Binaries::installed("etcd").unwrap().path("etcdctl"),
    };
    let folder = tempfile::tempdir().unwrap();
    if let Err(error) = check(&programs, folder.path()) {
        panic!("{error}");
    }
}
