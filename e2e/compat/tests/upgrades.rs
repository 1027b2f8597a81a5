//! Clusters of released binaries are upgraded to this build.

use std::time::Duration;

use althing_admin::volume::EXIT_OTHER_RELEASE;
use althing_admin::{Formats, NodeStatus};
use althing_harness::command::wait_until;
use althing_harness::workload::{Attach, Plan, Workload};
use serde_json::json;

use crate::build::{Build, NODE};
use crate::cluster::{Cluster, DEFAULT, FIRST_MEMBER, TIMEOUT};
use crate::keyspace::SPLIT_KEY;
use crate::records::LATEST_RELEASE;
use crate::users::ROOT;

const MEMBERS: usize = 3;
const SHARDS: u32 = 4;
/// Acknowledged writes with each mix of builds.
const WRITES_PER_STEP: usize = 200;
/// A keyspace with authentication, beside the one under load.
const TENANT: &str = "tenant";
const CONTENDED: &str = "contended";
/// With store format 6, and with format 4.
const OUTDATED_RELEASES: [&str; 2] = ["d7ef0d03", "b916ebcb"];
const RELEASE_WITHOUT_SHARD_MAP: &str = "90c2a615";

/// Every member has clients of its own, at a rate that unoptimised members keep up with.
pub(crate) fn plan(cluster: &Cluster) -> Plan {
    Plan {
        attach: Attach::Stay,
        period: Duration::from_millis(250),
        request_timeout: Duration::from_secs(10),
        ..Plan::spread(cluster.endpoints())
    }
}

pub(crate) fn assert_sound(workload: Workload) {
    let summary = workload.stop().unwrap();
    println!("{summary}");
    summary.assert_sound();
}

/// As the operator reads them.
fn formats(cluster: &Cluster, member: usize) -> Formats {
    let status: NodeStatus = serde_json::from_value(cluster.get(member, "/v1/status")).unwrap();
    status.formats.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the git history, from which it builds a release"]
async fn long_a_released_cluster_is_upgraded_member_by_member_under_load() {
    let release = Build::Release(LATEST_RELEASE.to_owned());
    // Not while the clients run: this may build it.
    Build::Current.binary(NODE);
    let mut cluster = Cluster::bootstrap(&release);
    for keyspace in [TENANT, CONTENDED] {
        cluster.put_keyspace(keyspace, &json!({"shards": 1}));
        cluster.split(keyspace, &[SPLIT_KEY]);
    }
    cluster.split(DEFAULT, &plan(&cluster).split_keys(SHARDS));
    let tenant = cluster.client(0, TENANT);
    tenant.write_round(1).await;
    tenant.write_lease(1).await;
    tenant.write_users().await;
    let contents = tenant.contents().await;
    tenant.enable_auth().await;
    for _ in 1..MEMBERS {
        cluster.add_voter(&release);
    }
    cluster.wait_for_layout(MEMBERS);
    let (shards, released) = (cluster.shards(), formats(&cluster, 0));

    let workload = Workload::start(plan(&cluster)).unwrap();
    let load = || workload.wait_for_writes(WRITES_PER_STEP, TIMEOUT).unwrap();
    let replace = |cluster: &mut Cluster, member, build| {
        cluster.stop(member);
        // Now every write needs both other members, whichever builds they run.
        load();
        cluster.start(member, build);
        cluster.wait_until_ready(member);
        load();
    };
    load();
    replace(&mut cluster, 0, &Build::Current);
    println!("rolling the canary back");
    assert_eq!(formats(&cluster, 0).oldest_reader, "0.1.1");
    replace(&mut cluster, 0, &release);
    assert_eq!(formats(&cluster, 0), released);
    for member in 0..MEMBERS {
        replace(&mut cluster, member, &Build::Current);
        cluster.client(0, CONTENDED).write_contended().await;
    }
    for member in 0..MEMBERS {
        wait_until("the volume has recorded the cluster's level", TIMEOUT, || {
            let identity = cluster.identity(member);
            (identity["formatVersion"] == 2)
                .then_some(())
                .ok_or(identity.to_string())
        })
        .unwrap();
    }
    let current = formats(&cluster, 0);
    assert_eq!(current.oldest_reader, "0.2.0");
    cluster.stop(0);
    assert_eq!(cluster.refusal(0, &release), Some(EXIT_OTHER_RELEASE.into()));
    cluster.start(0, &Build::Current);
    cluster.wait_until_ready(0);

    println!("adding a member of the release");
    cluster.start(MEMBERS, &release);
    cluster.add_learner(MEMBERS);
    load();
    assert_eq!(cluster.identity(MEMBERS)["clusterId"], json!(null));
    assert_eq!(cluster.get(0, "/v1/tenants")["isUpgraded"], true);
    cluster.stop(MEMBERS);
    cluster.start(MEMBERS, &Build::Current);
    cluster.join(MEMBERS);
    assert_sound(workload);

    assert_eq!(cluster.shards(), shards);
    for member in 0..MEMBERS {
        assert_eq!(formats(&cluster, member), current);
        assert_eq!(
            cluster.client(member, TENANT).login(ROOT).await.contents().await,
            contents
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the git history, from which it builds a release"]
async fn long_a_member_stops_beside_an_outdated_release_whose_cluster_opens_once_all_have_stopped() {
    for commit in OUTDATED_RELEASES {
        let release = Build::Release(commit.to_owned());
        let mut cluster = Cluster::bootstrap(&release);
        for _ in 1..MEMBERS {
            cluster.add_voter(&release);
        }
        cluster.wait_for_layout(MEMBERS);
        cluster.client(0, DEFAULT).write_round(1).await;
        cluster.stop(0);
        assert_eq!(cluster.refusal(0, &Build::Current), Some(EXIT_OTHER_RELEASE.into()));
        let log = althing_launcher::log::read(&cluster.directory().join(FIRST_MEMBER).with_extension("log"));
        assert!(log.contains("Upgrade all members to 0.1.1 first"), "{log}");

        let revision = cluster.client(1, DEFAULT).write_round(2).await.pop().unwrap();
        let keys = cluster.client(1, DEFAULT).keys(revision).await;
        (1..MEMBERS).for_each(|member| cluster.stop(member));
        (0..MEMBERS).for_each(|member| cluster.start(member, &Build::Current));
        for member in 0..MEMBERS {
            cluster.wait_until_ready(member);
            assert_eq!(cluster.client(member, DEFAULT).keys(revision).await, keys);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the git history, from which it builds a release"]
async fn long_a_cluster_without_a_shard_map_migrates_with_a_member_that_missed_a_membership_change() {
    const STALE: usize = 2;
    let release = Build::Release(RELEASE_WITHOUT_SHARD_MAP.to_owned());
    let mut cluster = Cluster::bootstrap(&release);
    for _ in 1..MEMBERS {
        cluster.add_voter(&release);
    }
    cluster.client(STALE, DEFAULT).write_round(1).await;
    cluster.stop(STALE);
    cluster.add_voter(&release);
    let revision = cluster.client(0, DEFAULT).write_round(2).await.pop().unwrap();
    let keys = cluster.client(0, DEFAULT).keys(revision).await;

    let all = [STALE, 0, 1, 3];
    for member in all {
        cluster.stop(member);
    }
    for member in all {
        cluster.start(member, &Build::Current);
    }
    for member in all {
        cluster.wait_until_ready(member);
        assert_eq!(cluster.client(member, DEFAULT).keys(revision).await, keys);
        assert_eq!(
            cluster.get(member, "/v1/members")["members"].as_array().unwrap().len(),
            all.len()
        );
    }
    let workload = Workload::start(plan(&cluster)).unwrap();
    cluster.split(DEFAULT, &plan(&cluster).split_keys(2));
    workload.wait_for_writes(WRITES_PER_STEP, TIMEOUT).unwrap();
    assert_sound(workload);
}
