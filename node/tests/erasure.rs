//! A purge leaves no byte of a tenant's keys, values and roles in any file of any member.

use crate::keyspaces::{channel, get, put};
use crate::many_tenants::{create_as, replicated};
use crate::support::{Node, cluster_of, eventually, leader_of};
use althing_admin::tenants::PurgedTenant;
use althing_admin::{KeyspaceRequest, Partitioning};
use althing_api::pb::etcdserverpb::AuthRoleAddRequest;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use std::path::Path;
use std::process::Command;

const SECRET: &str = "CUSTOMER-SECRET";

fn files_with_secret(dir: &Path) -> Vec<String> {
    let found = Command::new("grep").args(["-rlaF", SECRET]).arg(dir).output().unwrap();
    String::from_utf8(found.stdout)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

fn value(text: &str, number: usize) -> String {
    text.repeat(1 + number * 37 % 400)
}

pub(crate) async fn purged(nodes: &[&Node], is_reached: impl Fn(&PurgedTenant) -> bool) {
    eventually("the list shows the erasure", || async {
        let listed = leader_of(nodes, 0)
            .await
            .admin()
            .tenants()
            .await
            .map_err(|error| error.to_string())?;
        listed
            .purged
            .iter()
            .any(&is_reached)
            .then_some(())
            .ok_or(format!("{:?}", listed.purged))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_former_holders_and_a_member_that_was_down_erase_a_purged_tenant_and_its_neighbour_stays_whole() {
    let mut nodes = cluster_of(4).await;
    let split = |replicas| KeyspaceRequest {
        shards: 2,
        partitioning: Some(Partitioning::Range {
            split_keys: vec![format!("{SECRET}/5")],
        }),
        ..replicated(replicas)
    };
    create_as(&nodes, "leaves", &split(4)).await;
    create_as(&nodes, "stays", &replicated(3)).await;
    let (leaves, stays) = (
        channel(&nodes[0], 2379, "leaves").await,
        channel(&nodes[0], 2379, "stays").await,
    );
    for number in 0..100 {
        put(&leaves, &format!("{SECRET}/{}", number % 60), &value(SECRET, number)).await;
        put(&stays, &number.to_string(), &value("a neighbour", number)).await;
    }
    let admin = leader_of(&Vec::from_iter(&nodes), 0).await.admin();
    admin.put_keyspace("leaves", &split(3)).await.unwrap();
    eventually("each of its three groups has left a member", || async {
        let statuses = futures::future::join_all(nodes.iter().map(Node::status)).await;
        let shards = statuses.iter().flat_map(|status| &status.shards);
        let replicas = shards
            .filter(|shard| shard.keyspace.as_deref() == Some("leaves"))
            .count();
        (replicas == 9).then_some(()).ok_or(replicas.to_string())
    })
    .await;
    let uid = admin.tenants().await.unwrap().named("leaves").unwrap().uid.clone();
    for node in &nodes {
        assert!(!files_with_secret(&node.data_dir()).is_empty());
    }
    let quarantine = nodes[1].data_dir().join("state/quarantine-1");
    std::fs::create_dir(&quarantine).unwrap();
    std::fs::write(quarantine.join("db"), SECRET).unwrap();

    nodes[3].kill();
    let running = Vec::from_iter(&nodes[..3]);
    eventually("it is purged", || async {
        let deleted = leader_of(&running, 0).await.admin().delete_tenant(&uid, 0).await;
        deleted.map_err(|error| error.to_string())
    })
    .await;
    purged(&running, |tenant| {
        tenant.uid == uid && tenant.name == "leaves" && tenant.unerased > 0
    })
    .await;
    for node in running {
        eventually("its store is erased", || async {
            let found = files_with_secret(&node.data_dir().join("state"));
            found.is_empty().then_some(()).ok_or(format!("{found:?}"))
        })
        .await;
    }
    purged(&Vec::from_iter(&nodes[..3]), |tenant| {
        tenant.waits_for.contains(&nodes[3].name)
    })
    .await;
    nodes[3].run();
    purged(&Vec::from_iter(&nodes), |tenant| tenant.erased_at.is_some()).await;
    for node in &mut nodes {
        assert_eq!(files_with_secret(&node.data_dir()), [""; 0]);
        node.kill();
    }
    nodes.iter_mut().for_each(Node::run);
    for node in &nodes {
        node.ready().await;
        let stays = channel(node, 2379, "stays").await;
        for number in 0..100 {
            assert_eq!(
                get(&stays, &number.to_string()).await,
                Some(value("a neighbour", number))
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_that_is_dropped_by_its_name_is_erased_with_the_names_of_its_roles() {
    let nodes = cluster_of(1).await;
    let request = KeyspaceRequest {
        shards: 3,
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["a".to_owned(), "b".to_owned()],
        }),
        ..replicated(1)
    };
    create_as(&nodes, "leaves", &request).await;
    let leaves = channel(&nodes[0], 2379, "leaves").await;
    put(&leaves, SECRET, SECRET).await;
    let name = format!("{SECRET}-admins");
    AuthClient::new(leaves)
        .role_add(AuthRoleAddRequest { name })
        .await
        .unwrap();
    nodes[0].admin().drop_keyspace("leaves").await.unwrap();
    purged(&[&nodes[0]], |tenant| tenant.erased_at.is_some()).await;
    assert_eq!(files_with_secret(&nodes[0].data_dir()), [""; 0]);
}
