//! Clusters that share a location.

use althing_harness::command::wait_until;

use crate::backups::{date, manifests};
use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT, TIMEOUT};
use crate::loads::{Cli, blue, create_blue, names};
use crate::locations::{beside, follow_slowly, interrupt, successor, whole_second};

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_save_their_own_default_and_their_own_tenant_of_one_name() {
    let fleet = [Cluster::bootstrap(&Build::Current), successor()];
    for (cluster, key) in fleet.iter().zip(["one", "other"]) {
        create_blue(cluster, key).await;
    }
    let mut histories = Vec::new();
    for round in ["a", "b"] {
        histories.clear();
        for (cluster, key) in fleet.iter().zip(["one", "other"]) {
            let cli = beside(cluster, &fleet[0]);
            cluster
                .client(0, DEFAULT)
                .put(&format!("{key}/{round}"), "")
                .await
                .unwrap();
            cli.succeeds("backup all --keep=1 --writer=daily");
            assert!(cli.report()["conflict"].is_null(), "{}", cli.report());
            histories.push(cli.report()["history"].as_str().unwrap().to_owned());
        }
    }
    for (cluster, history) in fleet.iter().zip(histories) {
        let restored = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c3");
        let cli = beside(&restored, &fleet[0]);
        cli.is_refused("restore all", "--history");
        cli.succeeds(&format!("restore all --history={history}"));
        for keyspace in [DEFAULT, "blue"] {
            let [saved, found] = [cluster, &restored].map(|cluster| cluster.client(0, keyspace));
            assert_eq!(names(&found).await, names(&saved).await);
        }
        assert_eq!(blue(&restored)["uid"], blue(cluster)["uid"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_moves_there_and_back_is_restored_to_each_of_its_writes() {
    let fleet = [Cluster::bootstrap(&Build::Current), successor()];
    let [first, second] = &fleet;
    create_blue(first, "a").await;
    let followers = [(first, 2), (second, 1)].map(|(cluster, count)| follow_slowly(beside(cluster, first), count));
    let mut points = Vec::new();
    for (key, home, next) in [("b", 0, Some(1)), ("c", 1, Some(0)), ("d", 0, None)] {
        let client = fleet[home].client(0, "blue");
        let revision = client.put(key, "").await.unwrap();
        points.push((format!("--revision={revision}"), names(&client).await));
        let Some(next) = next else { break };
        // For the follower to read it.
        whole_second();
        let (endpoint, admin) = (fleet[home].client_address(0), fleet[home].admin_address(0));
        let line = format!("migrate --keyspace=blue --from={endpoint} --from-admin=http://{admin}");
        Cli::of(&fleet[next]).succeeds(&line);
        let segment = wait_until("the last segment is written", TIMEOUT, || {
            let mut saved = manifests(&first.directory().join("all/blue")).into_iter();
            let segment = saved.find(|saved| saved["content"]["changes"]["through"] == revision);
            segment.ok_or_else(String::new)
        });
        let marks = segment.unwrap()["marks"].take();
        let time = marks.as_array().unwrap().last().unwrap()["time"].as_u64().unwrap();
        points.push((format!("--time={}", date(time)), points.last().unwrap().1.clone()));
        followers[next].1(2);
        followers[home].1(1);
    }
    points.push((format!("--time={}", whole_second()), "a b c d".to_owned()));
    for (follower, _) in followers {
        assert!(interrupt(follower, "INT"));
    }
    for (number, (point, keys)) in points.iter().enumerate() {
        // The source cannot read the users of a tenant that has left.
        let line = format!("restore all --name=blue --keyspace=copy-{number} {point} --no-login-needed");
        Cli::of(first).succeeds(&line);
        assert_eq!(
            names(&first.client(0, &format!("copy-{number}"))).await,
            *keys,
            "{point}"
        );
    }
}
