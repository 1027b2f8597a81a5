//! What a tenant keeps when it moves, or comes back from its deletion.

use crate::keyspaces::{asked, becomes, channel, put};
use crate::many_tenants::create_as;
use crate::staged_loads::{call, send};
use crate::support::{CLUSTER, Node, cluster_of, eventually};
use althing_admin::staging::{FreezeRequest, StageRequest};
use althing_admin::{Compaction, HistoryPolicy, KeyspaceRequest, KeyspaceState};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest, LeaseGrantRequest,
    LeaseTimeToLiveRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::members::Members;
use althing_backup::target::stage::Stage;
use althing_backup::tls::Tls;
use althing_backup::{Revision, Source, Target};
use futures::{StreamExt, stream};
use serde_json::json;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Request};

const PORT: u16 = 4001;

fn layout() -> KeyspaceRequest {
    KeyspaceRequest {
        port: Some(PORT),
        ..asked(1)
    }
}

async fn start(layout: &KeyspaceRequest) -> (Vec<Node>, Channel) {
    let nodes = cluster_of(1).await;
    create_as(&nodes, "blue", layout).await;
    becomes(&nodes[0], "blue", |blue| blue.state == KeyspaceState::Active).await;
    let blue = channel(&nodes[0], PORT, "any").await;
    put(&blue, "key", "value").await;
    (nodes, blue)
}

fn read_at(revision: i64) -> RangeRequest {
    RangeRequest {
        key: "key".into(),
        revision,
        ..RangeRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inherited_policy_outlasts_the_layouts_next_request_and_holds_without_one_of_the_cluster() {
    let inherited = Some(HistoryPolicy {
        compaction: Some(Compaction::Millis(1_000)),
        progress_interval_millis: Some(100),
    });
    let (nodes, blue) = start(&KeyspaceRequest {
        inherited_history: inherited,
        ..layout()
    })
    .await;
    let status = nodes[0].admin().put_keyspace("blue", &layout()).await.unwrap();
    assert_eq!(status.inherited_history, inherited);

    let create = WatchCreateRequest {
        key: "idle".into(),
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let requests = stream::iter([WatchRequest { request_union }]).chain(stream::pending());
    let responses = WatchClient::new(blue.clone()).watch(requests).await.unwrap();
    let created_and_progress = responses.into_inner().take(2).count();
    let responses = tokio::time::timeout(Duration::from_secs(60), created_and_progress).await;
    assert_eq!(responses, Ok(2), "the member's interval is ten minutes");

    put(&blue, "key", "next").await;
    eventually("its history is compacted", || async {
        match KvClient::new(blue.clone()).range(read_at(2)).await {
            Err(status) if status.code() == Code::OutOfRange => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undone_deletion_renews_leases() {
    let (nodes, blue) = start(&layout()).await;
    let grant = LeaseGrantRequest { id: 7, ttl: 600 };
    LeaseClient::new(blue.clone()).lease_grant(grant).await.unwrap();
    let left = || async {
        let asked = LeaseTimeToLiveRequest { id: 7, keys: false };
        let found = LeaseClient::new(blue.clone()).lease_time_to_live(asked).await;
        found
            .map(|found| found.into_inner().ttl)
            .map_err(|status| status.to_string())
    };
    let before = left().await.unwrap();
    let deletion = |method| format!("{method} tenants/{CLUSTER}-2/deletion");
    call(&nodes, &deletion("PUT"), json!({"graceSeconds": 600}), 200).await;
    let closed_for = 5;
    tokio::time::sleep(Duration::from_secs(closed_for)).await;
    call(&nodes, &deletion("DELETE"), json!({}), 200).await;
    let after = eventually("it serves again", left).await;
    assert!(after > before - closed_for.cast_signed(), "{before} {after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_outlives_a_move_and_only_the_platform_gets_its_secret() {
    let ((old, blue), new) = (start(&layout()).await, cluster_of(1).await);
    let (mut auth, root, password) = (
        AuthClient::new(blue.clone()),
        || "root".to_owned(),
        || "dummy".to_owned(),
    );
    let user = AuthUserAddRequest {
        name: root(),
        password: password(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.unwrap();
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await.unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    let login = AuthenticateRequest {
        name: root(),
        password: password(),
    };
    let token = auth.authenticate(login).await.unwrap().into_inner().token;

    let members = |nodes: &[Node]| Members::new(vec![nodes[0].admin_url()], &Tls::default()).unwrap();
    let source = EtcdSource::new(blue, "blue".to_owned());
    let mut source = source.with_user(root(), password()).await.unwrap();
    let saved = source.users().await.unwrap();
    assert_eq!(source.users_with_logins().await.unwrap(), saved, "to the tenant's root");
    eventually("it has a platform token", || async {
        let (status, _) = send(&old, "POST platform-token", "".into()).await;
        (status == 200).then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
    source.exempt(&members(&old)).await;
    assert_eq!(source.users().await.unwrap(), saved, "to a backup");

    let stage = Stage::new(AdminTarget {
        members: members(&new),
        keyspace: "blue".to_owned(),
    });
    let request = StageRequest {
        keyspace: "blue".to_owned(),
        key: "k".to_owned(),
        layout: Some(layout()),
        ..StageRequest::default()
    };
    stage.open(&request).await.unwrap();
    let users = source.users_with_logins().await.unwrap().unwrap();
    assert!(stage.users(&users).await.unwrap());
    stage.finish(Revision(9), Revision(9), &[]).await.unwrap();
    stage.freeze(FreezeRequest::default()).await.unwrap();
    stage.swap(Revision(0)).await.unwrap();
    let moved = channel(&new[0], PORT, "any").await;
    eventually("the token counts", || async {
        let mut read = Request::new(read_at(0));
        read.metadata_mut().insert("token", token.parse().unwrap());
        let found = KvClient::new(moved.clone()).range(read).await;
        found.map_err(|status| status.to_string())
    })
    .await;
}
