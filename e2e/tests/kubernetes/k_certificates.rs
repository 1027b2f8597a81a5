//! One authority follows another while clients write, each time over a new connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use althing_harness::command::{run, wait_until};
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, pod_uids, testbed, with_files};

/// `spec.tls.clientsFollowSeconds`. The operator looks at a settled cluster every ten seconds, so the clients' time has
/// ended at its next look.
const CLIENTS_FOLLOW: u32 = 9;
/// How often clients look for new files: many times in the time that they have. On busy cores a look and a write take
/// seconds.
const CLIENTS_LOOK: Duration = Duration::from_secs(1);
const CLIENTS: usize = 3;

/// Ends the clients, also if the scenario fails meanwhile.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes until the end, and returns how often. No member may refuse the client's certificate, nor show one that the
/// client refuses.
fn write(cluster: &Cluster<'_>, key: &str, endpoint: &str, ends: &AtomicBool) -> usize {
    // The clock is read first: files are as old as the beginning of a look.
    let (mut looked, mut files) = (Instant::now(), cluster.client_files());
    let mut writes = 0;
    while !ends.load(Ordering::Relaxed) {
        if looked.elapsed() > CLIENTS_LOOK {
            (looked, files) = (Instant::now(), cluster.client_files());
        }
        let mut etcdctl = with_files(cluster.testbed.etcdctl(endpoint).unwrap(), &files);
        match run(etcdctl.args(["put", key, "v"])) {
            Ok(_) => writes += 1,
            Err(error) => {
                let error = error.to_string();
                // Both ends say so. A handshake may also fail because a busy machine took too long for it.
                let is_refusal = ["x509", "tls:"].iter().any(|word| error.contains(word));
                assert!(!is_refusal, "{key}: {error}");
                println!("{key}: {error}");
            }
        }
    }
    writes
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn an_authority_follows_another_under_load_and_no_connection_is_refused() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let tls = format!("  tls: {{clientsFollowSeconds: {CLIENTS_FOLLOW}}}\n");
    let cluster = Cluster::declare(&testbed, "certified", 3, &tls);
    cluster.wait_ready(3, CHANGE_LIMIT);
    let cluster = cluster.with_tls();
    let (before, endpoint) = (pod_uids(&cluster), cluster.endpoint());
    let authorities = || std::fs::read_to_string(cluster.client_files().path().join("ca.crt")).unwrap();
    let old = authorities();

    let (begun, ends) = (Instant::now(), AtomicBool::new(false));
    let writes: Vec<usize> = thread::scope(|scope| {
        let _end = End(&ends);
        let (cluster, endpoint, ends) = (&cluster, endpoint.as_str(), &ends);
        let clients = 0..CLIENTS;
        let clients: Vec<_> = clients
            .map(|client| scope.spawn(move || write(cluster, &format!("client-{client}"), endpoint, ends)))
            .collect();
        cluster.edit(&json!({"tls": {"authorityRenewedAt": "now"}}));
        // kubelets carry new files to the members twice, and each time that takes up to half a minute.
        wait_until("clients trust the new authority alone", CHANGE_LIMIT * 2, || {
            let now = authorities();
            let count = now.matches("BEGIN CERTIFICATE").count();
            if count == 1 && now != old {
                Ok(())
            } else {
                Err(format!(
                    "{count} authorities; {:?}",
                    cluster.condition("CertificatesValid")
                ))
            }
        })
        .unwrap();
        // `cluster` has the files of the beginning.
        wait_until(
            "members refuse certificates of the old one",
            CHANGE_LIMIT,
            || match run(cluster.client().args(["put", "old", "v"])) {
                Ok(_) => Err("a member accepts it".to_owned()),
                Err(_) => Ok(()),
            },
        )
        .unwrap();
        ends.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    println!(
        "another authority after {:.1} s, with {writes:?} writes",
        begun.elapsed().as_secs_f64()
    );
    assert!(writes.iter().all(|writes| *writes > 10), "{writes:?}");
    assert_eq!(pod_uids(&cluster), before, "no pod was replaced");
    cluster.delete();
}
