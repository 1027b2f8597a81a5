//! A process on a copy of a member's volume does not harm the original.

use crate::bad_volumes::copy_all;
use crate::support::{Node, eventually, leader_of, logs, three};

async fn put(node: &Node, key: &str) {
    eventually("a put is taken", || async {
        node.put(key, "v").await.map_err(|status| status.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_original_goes_on_whether_its_copy_starts_beside_it_or_while_it_is_down() {
    let mut nodes = three().await;
    let mut original = nodes.pop().unwrap();
    assert!(original.terminate().success());
    let mut copies = [(); 3].map(|()| {
        let copy = Node::prepare(&original.name, tempfile::tempdir().unwrap(), &[]);
        copy_all(&original.data_dir(), &copy.data_dir());
        copy
    });
    original.run();
    original.ready().await;
    for number in 0..20 {
        put(&original, &format!("k{number}")).await;
    }

    copies[1].require(&["--advertise-peer", &original.peer_addr()]);
    let addresses = [copies[0].peer_addr(), original.peer_addr()];
    for (copy, address) in copies.iter_mut().zip(addresses) {
        copy.run();
        assert_eq!(copy.exit_code().await, Some(1));
        let both = format!("already runs at {}, so this process at {address}", original.peer_addr());
        logs::has(&copy.log_path(), &both).await;
        put(&original, "beside").await;
    }
    for node in &nodes {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        assert!(!log.contains("has lost entries"), "{log}");
    }

    assert!(original.terminate().success());
    copies[2].run();
    assert_eq!(copies[2].exit_code().await, Some(65));
    put(&nodes[0], "meanwhile").await;
    original.run();
    original.ready().await;
    assert_eq!(original.get("meanwhile").await.unwrap().as_deref(), Some("v"));

    // The leader that judged the copy stays, and needs the original for its quorum.
    let leads = leader_of(&[&nodes[0], &nodes[1], &original], 1).await.name.clone();
    let other = nodes.iter_mut().find(|node| node.name != leads).unwrap();
    other.kill();
    put(&original, "after").await;
}
