//! Tests of the Watch and Lease services: what a client hears, over a keyspace that does what each test says.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod scripted;

use althing_api::errors::WatchRefusal;
use althing_api::parse;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::watch_create_request::FilterType;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    WatchCreateRequest, WatchProgressRequest,
};
use althing_store::ops::{KeyRange, Revision};
use althing_store::watch::{Event, SharedEvent, WatchEnd, WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc::unbounded;
use scripted::{Asked, PRESENT, SOON, STUCK, Server, kv, put};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::{Code, Request, Status};

#[test]
fn a_watch_is_parsed_as_etcd_understands_it() {
    let parsed = |key: &'static str, range_end: &'static str, start_revision, filters: &[FilterType]| {
        parse::watch(WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision,
            filters: filters.iter().copied().map(i32::from).collect(),
            ..WatchCreateRequest::default()
        })
    };
    let spec = |keys, start: Option<i64>, puts, deletes| {
        Ok(WatchSpec {
            keys,
            start: start.map(Revision),
            prev_kv: false,
            puts,
            deletes,
            progress_notify: false,
        })
    };
    let single = |key: &'static str| KeyRange::Single(key.into());
    let from = |key: &'static str| KeyRange::From(key.into());
    for (key, range_end, start, filters, expected) in [
        ("a", "", 0, &[][..], spec(single("a"), None, true, true)),
        ("", "", 7, &[], spec(single("\0"), Some(7), true, true)),
        ("a", "\0", 0, &[], spec(from("a"), None, true, true)),
        ("", "\0", 0, &[], spec(from("\0"), None, true, true)),
        (
            "a",
            "b",
            0,
            &[],
            spec(KeyRange::Between("a".into(), "b".into()), None, true, true),
        ),
        ("a", "", 0, &[FilterType::Noput], spec(single("a"), None, false, true)),
        (
            "a",
            "",
            0,
            &[FilterType::Nodelete],
            spec(single("a"), None, true, false),
        ),
        ("b", "a", 0, &[], Err(WatchRefusal::EmptyRange)),
        ("a", "a", 0, &[], Err(WatchRefusal::EmptyRange)),
        // It is refused for its revision first.
        ("b", "a", -1, &[], Err(WatchRefusal::NegativeRevision)),
    ] {
        assert_eq!(
            parsed(key, range_end, start, filters),
            expected,
            "{key:?} {range_end:?} {start}"
        );
    }
}

#[tokio::test]
async fn watches_get_etcds_ids_and_refusals_have_its_reasons() {
    let server = Server::start().await;
    let mut client = server.watch().await;
    for (key, id) in [("a", 0), ("b", 2), ("c", 2), ("d", 0), ("e", 0)] {
        client.create(key, id);
    }
    for (range_end, start_revision) in [("a", 0), ("", -1)] {
        client.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "b".into(),
            range_end: range_end.into(),
            start_revision,
            ..WatchCreateRequest::default()
        }));
    }
    assert_eq!(
        client.hears(7).await,
        [
            "0 at 5 created",
            "2 at 5 created",
            "-1 at 5 created canceled: mvcc: duplicate watch ID provided on the WatchStream",
            "1 at 5 created",
            "3 at 5 created",
            "-1 at 5 created canceled: mvcc: watcher range is empty",
            "-1 at 5 created canceled: etcdserver: mvcc: required revision has been compacted",
        ]
    );
}

#[tokio::test]
async fn watches_are_announced_in_the_order_of_the_requests() {
    let mut server = Server::start().await;
    server.keyspace.held.store(true, Ordering::SeqCst);
    let mut client = server.watch().await;
    client.create("a", 8);
    client.create("b", 8);
    client.create("c", 9);
    client.create("d", 10);
    client.cancel(9);
    // The keyspace has heard of all of them, and has said nothing yet.
    for id in [8, 9, 10] {
        assert!(matches!(server.asked().await, Asked::Create(WatchId(asked), _) if asked == id));
    }
    assert_eq!(server.asked().await, Asked::Cancel(WatchId(9)));
    for id in [8, 10] {
        server.says(WatchUpdate::Created {
            id: WatchId(id),
            revision: Revision(6),
        });
    }
    assert_eq!(
        client.hears(5).await,
        [
            "8 at 6 created",
            "-1 at 5 created canceled: mvcc: duplicate watch ID provided on the WatchStream",
            "9 at 5 created",
            "9 at 5 canceled",
            "10 at 6 created",
        ]
    );
}

#[tokio::test]
async fn watches_share_events_and_each_has_its_options() {
    let server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.send(RequestUnion::CreateRequest(WatchCreateRequest {
        key: "a".into(),
        prev_kv: true,
        ..WatchCreateRequest::default()
    }));
    client.hears(2).await;
    let events = [
        Event {
            kv: kv("a", "2", 6),
            deleted: false,
            prev_kv: Some(kv("a", "1", 4)),
        },
        Event {
            kv: kv("a", "", 7),
            deleted: true,
            prev_kv: Some(kv("a", "2", 6)),
        },
    ]
    .map(|event| Arc::new(SharedEvent::new(event)));
    for id in [0, 1, 0] {
        server.events(id, 9, &events);
    }
    assert_eq!(
        client.hears(3).await,
        [
            "0 at 9, Put a=2@6, Delete a=@7",
            "1 at 9, Put a=2@6 after a=1@4, Delete a=@7 after a=2@6",
            "0 at 9, Put a=2@6, Delete a=@7",
        ]
    );
}

#[tokio::test]
async fn progress_is_told_for_one_watch_or_for_the_stream() {
    let mut server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    assert!(matches!(server.asked().await, Asked::Create(..)));
    assert_eq!(server.asked().await, Asked::Progress);
    for id in [Some(WatchId(0)), None] {
        let revision = Revision(9);
        server.says(WatchUpdate::Progress { id, revision });
    }
    assert_eq!(client.hears(3).await, ["0 at 5 created", "0 at 9", "-1 at 9"]);
}

#[tokio::test]
async fn a_watch_ends_when_the_client_says_so_or_when_its_next_revision_is_compacted() {
    let server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.create("b", 0);
    assert_eq!(client.hears(2).await, ["0 at 5 created", "1 at 5 created"]);
    // There is no watch 5, so there is no answer.
    client.cancel(5);
    client.cancel(0);
    assert_eq!(client.hears(1).await, ["0 at 5 canceled"]);
    // A change that was on its way to the first one does not reach the client.
    server.events(0, 6, &[put("a", "1", 6)]);
    server.says(WatchUpdate::Ended {
        id: WatchId(1),
        end: WatchEnd::Compacted(Revision(4)),
        revision: PRESENT,
    });
    assert_eq!(client.hears(1).await, ["1 at 0 canceled compacted 4"]);
    // etcd's client for Go cancels it again, and waits for the answer.
    client.cancel(1);
    client.create("c", 1);
    assert_eq!(client.hears(2).await, ["1 at 5 canceled", "1 at 5 created"]);
}

#[tokio::test]
async fn large_responses_are_split_for_clients_that_want_this() {
    let server = Server::start().await;
    let mut client = server.watch().await;
    for fragment in [false, true] {
        client.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: "a".into(),
            fragment,
            ..WatchCreateRequest::default()
        }));
    }
    client.hears(2).await;
    // Two of them fit into 2 MiB, the limit of a message that the member reads, and three do not.
    let events: Vec<_> = (6..11)
        .map(|revision| put("a", vec![b'x'; 700 << 10], revision))
        .collect();
    server.events(0, 10, &events);
    server.events(1, 10, &events);
    server.events(1, 11, &[put("a", vec![b'x'; 3 << 20], 11)]);
    let mut heard = Vec::new();
    for _ in 0..5 {
        let response = client.message().await.unwrap().unwrap();
        assert_eq!(
            response.header.unwrap().revision,
            if heard.len() == 4 { 11 } else { 10 }
        );
        heard.push((response.watch_id, response.events.len(), response.fragment));
    }
    let expected = [(0, 5, false), (1, 2, true), (1, 2, true), (1, 1, false), (1, 1, false)];
    assert_eq!(heard, expected);
}

#[tokio::test]
async fn a_client_that_does_not_read_leaves_its_events_in_the_keyspace() {
    const UPDATES: usize = 400;
    let server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.hears(1).await;
    let value = Bytes::from(vec![b'x'; 64 << 10]);
    for revision in (0..).take(UPDATES) {
        server.events(0, revision, &[put("a", value.clone(), revision)]);
    }
    // The client's window takes some MiB. What is more stays where it is, however long one waits.
    let taken = || server.keyspace.taken.load(Ordering::SeqCst);
    let begun = async {
        while taken() < 10 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(SOON, begun).await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(taken() < UPDATES / 2, "{} of {UPDATES} were taken", taken());
    for revision in (0..).take(UPDATES) {
        let response = client.message().await.unwrap().unwrap();
        assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
    }
}

#[tokio::test]
async fn watches_go_on_when_the_client_has_sent_its_last_request() {
    let server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.requests.close_channel();
    client.hears(1).await;
    server.events(0, 6, &[put("a", "1", 6)]);
    assert_eq!(client.hears(1).await, ["0 at 6, Put a=1@6"]);
}

fn require_leader<T>(request: &mut Request<T>) {
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
}

#[tokio::test]
async fn streams_that_require_a_leader_end_when_there_is_none_for_long() {
    let server = Server::start().await;
    let mut other = server.watch().await;
    let mut client = server.watch_with(require_leader).await.unwrap();
    let (_renewals, sent) = unbounded::<LeaseKeepAliveRequest>();
    let mut request = Request::new(sent);
    require_leader(&mut request);
    let mut leases = LeaseClient::new(server.channel.clone());
    let mut renewed = leases.lease_keep_alive(request).await.unwrap().into_inner();
    server.keyspace.led.store(false, Ordering::SeqCst);

    let no_leader = (Code::Unavailable, "etcdserver: no leader".to_owned());
    let refused = server.watch_with(require_leader).await.err().unwrap();
    assert_eq!((refused.code(), refused.message().to_owned()), no_leader);
    assert_eq!(client.end().await, no_leader);
    let ended = tokio::time::timeout(SOON, renewed.message())
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(ended.message(), no_leader.1);
    // It requires none, and stays.
    other.create("a", 0);
    assert_eq!(other.hears(1).await, ["0 at 5 created"]);
}

#[tokio::test]
async fn a_watch_that_comes_during_an_election_waits_for_its_end() {
    let server = Server::start().await;
    server.keyspace.led.store(false, Ordering::SeqCst);
    let elect = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        server.keyspace.led.store(true, Ordering::SeqCst);
    };
    let mut client = tokio::join!(server.watch_with(require_leader), elect).0.unwrap();
    client.create("a", 0);
    assert_eq!(client.hears(1).await, ["0 at 5 created"]);
}

#[tokio::test]
async fn a_part_of_the_keyspace_without_a_leader_ends_only_the_streams_that_watch_it() {
    let server = Server::start().await;
    let mut client = server.watch_with(require_leader).await.unwrap();
    let (renewals, sent) = unbounded();
    let mut request = Request::new(sent);
    require_leader(&mut request);
    let mut leases = LeaseClient::new(server.channel.clone());
    let mut renewed = leases.lease_keep_alive(request).await.unwrap().into_inner();
    server.keyspace.watched_led.store(false, Ordering::SeqCst);
    assert_eq!(
        client.end().await,
        (Code::Unavailable, "etcdserver: no leader".to_owned())
    );
    // This stream began at the same time.
    renewals.unbounded_send(LeaseKeepAliveRequest { id: 1 }).unwrap();
    let answer = tokio::time::timeout(SOON, renewed.message()).await.unwrap();
    assert_eq!(answer.unwrap().unwrap().id, 1);
}

#[tokio::test]
async fn streams_end_when_the_member_stops_so_that_clients_go_to_another_one() {
    let stopped = (Code::Unavailable, "etcdserver: server stopped".to_owned());
    let mut server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.hears(1).await;
    server.open = None;
    assert_eq!(client.end().await, stopped);

    let server = Server::start().await;
    let mut client = server.watch().await;
    client.create("a", 0);
    client.hears(1).await;
    server.says(WatchUpdate::Ended {
        id: WatchId(0),
        end: WatchEnd::Stopped,
        revision: PRESENT,
    });
    assert_eq!(client.end().await, stopped);
}

#[tokio::test]
async fn a_lease_that_is_being_revoked_does_not_hold_up_the_renewals_of_others() {
    let server = Server::start().await;
    let mut leases = LeaseClient::new(server.channel.clone());
    // The client may have more to renew later.
    let requests = futures::stream::iter([STUCK.0, 1, 2]).chain(futures::stream::pending());
    let requests = requests.map(|id| LeaseKeepAliveRequest { id });
    let mut answers = leases.lease_keep_alive(requests).await.unwrap().into_inner();
    let mut renewed = BTreeSet::new();
    while renewed.len() < 2 {
        let answer = tokio::time::timeout(SOON, answers.message()).await.unwrap();
        renewed.insert(answer.unwrap().unwrap().id);
    }
    assert_eq!(renewed, BTreeSet::from([1, 2]));
}

/// The outcome of a call about leases as text.
fn outcome<T>(outcome: Result<tonic::Response<T>, Status>, told: impl FnOnce(T) -> String) -> String {
    match outcome {
        Ok(answer) => told(answer.into_inner()),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

#[tokio::test]
async fn leases_are_granted_shown_and_revoked_in_etcds_words() {
    let server = Server::start().await;
    let mut leases = LeaseClient::new(server.channel.clone());
    for (id, ttl, expected) in [
        (0, 60, "lease 77 lives 60 s"),
        (8, -1, "lease 8 lives 2 s"),
        (8, 60, "FailedPrecondition: etcdserver: lease already exists"),
        (9, 9_000_000_000, "lease 9 lives 9000000000 s"),
        (10, 9_000_000_001, "OutOfRange: etcdserver: too large lease TTL"),
    ] {
        let granted = leases.lease_grant(LeaseGrantRequest { ttl, id }).await;
        let told = outcome(granted, |granted| {
            assert_eq!(granted.header.unwrap().revision, PRESENT.0);
            format!("lease {} lives {} s", granted.id, granted.ttl)
        });
        assert_eq!(told, expected, "{id} {ttl}");
    }
    for (id, keys, expected) in [
        (77, true, "59 of 60 s, 1 keys"),
        (77, false, "59 of 60 s, 0 keys"),
        (5, true, "-1 of 0 s, 0 keys"),
    ] {
        let asked = leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys }).await;
        let told = outcome(asked, |told| {
            assert_eq!(told.id, id);
            format!("{} of {} s, {} keys", told.ttl, told.granted_ttl, told.keys.len())
        });
        assert_eq!(told, expected, "{id} {keys}");
    }
    for (id, expected) in [(8, "revoked"), (8, "NotFound: etcdserver: requested lease not found")] {
        let revoked = leases.lease_revoke(LeaseRevokeRequest { id }).await;
        assert_eq!(outcome(revoked, |_| "revoked".to_owned()), expected);
    }
    let listed = leases.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [9, 77]);
}

#[tokio::test]
async fn every_renewal_is_answered_and_an_unknown_lease_is_no_error() {
    let server = Server::start().await;
    let mut leases = LeaseClient::new(server.channel.clone());
    leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 1 }).await.unwrap();
    let ids: Vec<i64> = (0..3000).map(|number| number % 3).collect();
    let requests = futures::stream::iter(ids.clone()).map(|id| LeaseKeepAliveRequest { id });
    let answers = leases.lease_keep_alive(requests).await.unwrap().into_inner();
    let answers = answers.map(|answer| answer.unwrap());
    let mut answers: Vec<_> = answers.map(|answer| (answer.id, answer.ttl)).collect().await;
    let mut expected: Vec<_> = ids.iter().map(|id| (*id, if *id == 1 { 60 } else { 0 })).collect();
    answers.sort_unstable();
    expected.sort_unstable();
    assert_eq!(answers, expected);

    // The client does not take the error for a renewal, and tries another member.
    server.keyspace.led.store(false, Ordering::SeqCst);
    let requests = futures::stream::iter([LeaseKeepAliveRequest { id: 1 }]);
    let mut answers = leases.lease_keep_alive(requests).await.unwrap().into_inner();
    let status = answers.message().await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: request timed out")
    );
}
