//! Communication between members when machines are lost, stand still or move, or when peers send nonsense.

use crate::support::lost::lose;
use crate::support::{CLUSTER, Node, eventually, leader, leader_of, shard, three};
use althing_admin::UpdateMemberRequest;
use althing_api::pb::etcdserverpb::MemberUpdateRequest;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_raft::entry::{Entry, Payload};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::message::{Body, Message};
use althing_shard::frame::{Frame, Hello, HelloReply, PROTOCOL_VERSION, Purpose};
use bytes::Bytes;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// Far above the few seconds that this takes on a busy machine, and far below the quarter of an hour after which
/// kernels give up a connection.
const SECONDS: Duration = Duration::from_secs(30);

fn others<'a>(nodes: &'a [Node], name: &str) -> Vec<&'a Node> {
    nodes.iter().filter(|node| node.name != name).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to attach filters to the sockets of members"]
async fn a_member_whose_machine_was_lost_serves_and_votes_within_seconds_of_its_return() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let leads = leader(&all).await.name.clone();
    let at = nodes.iter().position(|node| node.name != leads).unwrap();
    let mut victim = nodes.remove(at);
    lose(&mut victim, &nodes.iter().collect::<Vec<_>>());
    let survivor = nodes.iter().find(|node| node.name == leads).unwrap();
    survivor.put("k", "v").await.unwrap();

    let begun = Instant::now();
    victim.run();
    victim.ready().await;
    assert_eq!(victim.get("k").await.unwrap().as_deref(), Some("v"));
    assert!(begun.elapsed() < SECONDS, "{:?}", begun.elapsed());

    // Now its vote is needed.
    let begun = Instant::now();
    let at = nodes.iter().position(|node| node.name == leads).unwrap();
    assert!(nodes.remove(at).terminate().success());
    leader(&[&nodes[0], &victim]).await.put("k", "w").await.unwrap();
    assert!(begun.elapsed() < SECONDS, "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stood_still_does_not_tell_new_members_that_they_were_removed() {
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let old = leader_of(&all, 0).await;
    old.signal(Signal::STOP);
    let rest = others(&nodes, &old.name);
    let new = Node::start("orders-3");
    leader_of(&rest, 0).await.add(&new).await;
    old.signal(Signal::CONT);
    eventually("the old leader follows, and the new member still serves", || async {
        let status = old.status().await;
        let members = old.admin().members().await.map_err(|error| error.to_string())?.members;
        let knows = members.len() == 4;
        if shard(&status, 0).role == "Leader" || !knows {
            return Err(format!("{status:?}"));
        }
        let status = new.status().await;
        if status.ready {
            Ok(())
        } else {
            Err(status.not_ready_reason)
        }
    })
    .await;
    let log = std::fs::read_to_string(new.log_path()).unwrap();
    assert!(!log.contains("was removed from its cluster"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_move_are_found_by_each_other_and_by_clients() {
    let mut nodes = three().await;
    for node in &mut nodes[1..] {
        assert!(node.terminate().success());
        node.move_away();
    }
    nodes[1..].iter_mut().for_each(Node::run);
    let clients: Vec<_> = nodes
        .iter()
        .map(|node| format!("http://{}", node.client_address()))
        .collect();
    for node in &nodes {
        eventually("the new addresses are known", || async {
            let members = node.admin().members().await.map_err(|error| error.to_string())?.members;
            let known = |url: &String| members.iter().any(|member| member.client_urls.contains(url));
            if clients.iter().all(known) {
                Ok(())
            } else {
                Err(format!("{members:?}"))
            }
        })
        .await;
    }
    // The member that did not move is not needed to find the others.
    let first = nodes.remove(0);
    drop(first);
    leader(&[&nodes[0], &nodes[1]]).await.put("k", "v").await.unwrap();

    // If all members move at once, their new addresses must be given to them.
    nodes.iter_mut().for_each(|node| {
        node.kill();
        node.move_away();
    });
    let known = nodes.iter().map(Node::peer_addr).collect::<Vec<_>>().join(",");
    for node in &mut nodes {
        node.require(&["--initial-peers", &known]);
        node.run();
    }
    leader(&[&nodes[0], &nodes[1]]).await.put("k", "w").await.unwrap();
}

/// Waits until a node lists a member at an address.
async fn lists(node: &Node, member: &str, address: &str) {
    eventually("the address is listed", || async {
        let members = node.admin().members().await.map_err(|error| error.to_string())?.members;
        let there = |listed: &althing_admin::Member| listed.id == member && listed.peer_address == address;
        if members.iter().any(there) {
            Ok(())
        } else {
            Err(format!("{members:?}"))
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_says_where_a_member_is_reached_that_cannot_say_it_itself() {
    let mut nodes = three().await;
    let leads = leader_of(&nodes.iter().collect::<Vec<_>>(), 0).await.name.clone();
    let at = nodes.iter().position(|node| node.name != leads).unwrap();
    let mut silent = nodes.remove(at);
    let id = silent.status().await.member_id;
    silent.kill();
    let rest: Vec<_> = nodes.iter().collect();

    // `PUT /v1/members/{id}`, at the leader.
    silent.move_away();
    let update = UpdateMemberRequest {
        peer_address: Some(silent.peer_addr()),
        client_urls: Some(vec![format!("http://{}", silent.client_address())]),
        expected_config_index: None,
    };
    eventually("the leader writes it down", || async {
        let leader = leader_of(&rest, 0).await;
        let updated = leader.admin().update_member(&id, &update).await;
        updated.map(drop).map_err(|error| error.to_string())
    })
    .await;
    for node in &rest {
        lists(node, &id, &silent.peer_addr()).await;
    }

    // `etcdctl member update`, at any member.
    silent.move_away();
    let other = others(&nodes, &leads)[0];
    let update = MemberUpdateRequest {
        id: id.parse::<MemberId>().unwrap().0,
        peer_ur_ls: vec![format!("http://{}", silent.peer_addr())],
    };
    eventually("the member writes it down", || async {
        let updated = ClusterClient::new(other.channel()).member_update(update.clone()).await;
        updated.map(drop).map_err(|error| error.to_string())
    })
    .await;
    for node in &rest {
        lists(node, &id, &silent.peer_addr()).await;
    }
    let nowhere = MemberUpdateRequest {
        peer_ur_ls: vec!["http://0.0.0.0:2380".to_owned()],
        ..update
    };
    let refused = ClusterClient::new(other.channel()).member_update(nowhere).await;
    let refused = refused.unwrap_err();
    assert!(refused.message().contains("all addresses"), "{refused}");
    silent.run();
    silent.ready().await;
}

/// Sends a message in a member's name, as any program can that reaches the port. Returns when the connection has ended.
async fn say(to: &Node, hello: &Hello, message: &Message) {
    let mut socket = TcpStream::connect(to.peer_addr()).await.unwrap();
    althing_node::transport::frame_io::write_frame(&mut socket, &Frame::Hello(hello.clone()))
        .await
        .unwrap();
    let (reply, _) = althing_node::transport::frame_io::read_frame(&mut socket)
        .await
        .unwrap();
    assert_eq!(reply, Frame::HelloReply(HelloReply::Accepted));
    let frame = Frame::Messages(vec![message.clone()]);
    althing_node::transport::frame_io::write_frame(&mut socket, &frame)
        .await
        .unwrap();
    let ended = tokio::time::timeout(SECONDS, althing_node::transport::frame_io::read_frame(&mut socket)).await;
    assert!(ended.expect("the connection ends").is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_frame_of_nonsense_ends_its_connection_and_no_member() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let leads = leader(&all).await;
    let from: MemberId = leads.status().await.member_id.parse().unwrap();
    // Members refuse a second stream in the name of one that speaks.
    leads.signal(Signal::STOP);
    for victim in others(&nodes, &leads.name) {
        let status = victim.status().await;
        let to: MemberId = status.member_id.parse().unwrap();
        let group = shard(&status, 1);
        let hello = Hello {
            version: PROTOCOL_VERSION,
            cluster: u64::from_str_radix(CLUSTER, 16).unwrap(),
            from,
            to,
            address: leads.peer_addr(),
            purpose: Purpose::Messages,
        };
        let last = LogPosition {
            term: Term(group.term),
            index: Index(group.applied_index),
        };
        let entry = Entry {
            term: last.term,
            index: last.index.next(),
            payload: Payload::Command(Bytes::from_static(b"\x09 is no version")),
        };
        let message = Message {
            group: GroupId::FIRST_SHARD,
            from,
            to,
            term: last.term,
            body: Body::Append {
                prev: last,
                commit: entry.index,
                entries: vec![entry],
            },
        };
        say(victim, &hello, &message).await;
    }
    leads.signal(Signal::CONT);
    // The leader's connections to them have ended too, so another one may be elected meanwhile.
    eventually("a put is taken", || async {
        let put = leads.put("k", "v").await;
        put.map_err(|status| status.to_string())
    })
    .await;
    for node in &mut nodes {
        assert!(!node.has_ended(), "{}", node.name);
        assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"));
    }
}
