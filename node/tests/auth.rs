//! Users and permissions on real processes: what is changed at one member is in force at all others.

use crate::support::{Node, eventually, three};
use althing_api::pb::authpb::Permission;
use althing_api::pb::authpb::permission::Type;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthUserAddRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthenticateRequest, PutRequest,
    RangeRequest,
};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

fn auth(node: &Node) -> AuthClient<Channel> {
    AuthClient::new(node.channel())
}

pub(crate) fn with<M>(token: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

pub(crate) async fn log_in(node: &Node, name: &str) -> String {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: "secret".to_owned(),
    };
    auth(node).authenticate(request).await.unwrap().into_inner().token
}

async fn put(node: &Node, token: &str, key: &'static str) -> Result<(), Status> {
    let request = PutRequest {
        key: key.into(),
        ..PutRequest::default()
    };
    node.kv().await.put(with(token, request)).await.map(|_| ())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_users_is_in_force_at_every_member_once_it_is_answered() {
    let mut nodes = three().await;
    for name in ["root", "app"] {
        let (user, role) = (name.to_owned(), name.to_owned());
        let request = AuthUserAddRequest {
            name: name.to_owned(),
            password: "secret".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth(&nodes[0]).user_add(request).await.unwrap();
        let name = name.to_owned();
        auth(&nodes[1]).role_add(AuthRoleAddRequest { name }).await.unwrap();
        let request = AuthUserGrantRoleRequest { user, role };
        auth(&nodes[2]).user_grant_role(request).await.unwrap();
    }
    let permission = Permission {
        perm_type: Type::Readwrite.into(),
        key: "a".into(),
        range_end: "b".into(),
    };
    let request = AuthRoleGrantPermissionRequest {
        name: "app".to_owned(),
        perm: Some(permission),
    };
    auth(&nodes[0]).role_grant_permission(request).await.unwrap();
    auth(&nodes[1]).auth_enable(AuthEnableRequest {}).await.unwrap();
    for node in &nodes {
        let refusal = node.put("a", "no user").await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: user name is empty", "{}", node.name);
    }

    // A token is valid at all members.
    let (root, app) = (log_in(&nodes[1], "root").await, log_in(&nodes[2], "app").await);
    for node in &nodes {
        put(node, &app, "a").await.unwrap();
        assert_eq!(put(node, &app, "x").await.unwrap_err().code(), Code::PermissionDenied);
        put(node, &root, "x").await.unwrap();
    }

    // Also for those that a member remembers from before.
    let (name, role) = ("app".to_owned(), "app".to_owned());
    let revoke = with(&root, AuthUserRevokeRoleRequest { name, role });
    auth(&nodes[0]).user_revoke_role(revoke).await.unwrap();
    for node in &nodes {
        let refusal = put(node, &app, "a").await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied, "{}", node.name);
    }

    // A member that was down when authentication was switched on lets no client in without a user, not even once.
    auth(&nodes[0])
        .auth_disable(with(&root, AuthDisableRequest {}))
        .await
        .unwrap();
    nodes[2].kill();
    eventually("authentication is on again", || async {
        match auth(&nodes[0]).auth_enable(AuthEnableRequest {}).await {
            Ok(_) => Ok(()),
            // An earlier try has done it.
            Err(status) if status.code() == Code::InvalidArgument => Ok(()),
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    nodes[2].run();
    eventually("the member knows its users", || async {
        match nodes[2].put("a", "no user").await {
            Ok(revision) => panic!("a key was put without a user, at revision {revision}"),
            Err(status) if status.code() == Code::InvalidArgument => Ok(()),
            // Its port is not open yet, or the meta group does not answer it.
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    nodes[2].ready().await;
    let root = log_in(&nodes[0], "root").await;
    put(&nodes[2], &root, "x").await.unwrap();
}

/// Reads without other members and without a user. Says whether the member knows that there are users.
async fn guards(node: &Node) -> bool {
    let request = RangeRequest {
        key: "a".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    eventually(&format!("{} answers", node.name), || async {
        match node.kv().await.range(request.clone()).await {
            Ok(_) => Ok(false),
            Err(status) if status.message() == "etcdserver: user name is empty" => Ok(true),
            Err(status) => Err(status.to_string()),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_before_the_others_knows_that_there_are_users() {
    let mut nodes = three().await;
    let name = || "root".to_owned();
    let request = AuthUserAddRequest {
        name: name(),
        password: "secret".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth(&nodes[0]).user_add(request).await.unwrap();
    let (user, role) = (name(), name());
    let request = AuthUserGrantRoleRequest { user, role };
    auth(&nodes[0]).user_grant_role(request).await.unwrap();
    auth(&nodes[0]).auth_enable(AuthEnableRequest {}).await.unwrap();
    // Before the state store has made it durable.
    nodes.iter_mut().for_each(Node::kill);
    let mut certain = 0;
    for node in &mut nodes {
        node.run();
        certain += usize::from(guards(node).await);
        node.kill();
    }
    // The third one may have been behind.
    assert!(certain >= 2, "{certain} of three");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_of_users_all_take_effect_and_name_a_missing_leader() {
    let mut nodes = three().await;
    let add_roles = async |node: &Node, numbers: std::ops::Range<u32>| {
        let add = async |number| {
            auth(node)
                .role_add(AuthRoleAddRequest {
                    name: format!("role-{number}"),
                })
                .await
        };
        let results = futures::future::join_all(numbers.map(&add)).await;
        Vec::from_iter(
            results
                .into_iter()
                .filter_map(|result| Some(result.err()?.message().to_owned())),
        )
    };
    // More than a change may lose races.
    assert_eq!(add_roles(&nodes[0], 0..25).await, [""; 0]);
    let listed = auth(&nodes[1]).role_list(AuthRoleListRequest {}).await.unwrap();
    assert_eq!(listed.into_inner().roles.len(), 25);

    nodes[1..].iter_mut().for_each(Node::kill);
    eventually("each change names the cause", || async {
        let errors = add_roles(&nodes[0], 25..28).await;
        (errors == ["etcdserver: no leader"; 3])
            .then_some(())
            .ok_or(format!("{errors:?}"))
    })
    .await;
}
