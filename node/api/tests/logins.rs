//! How clients show which user they are: by password, token and certificate.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::support::start;
use crate::support::users::{DENIED, Guarded, NO_USER, get, guarded, log_in, put, with};
use althing_api::keyspace::Auth;
use althing_api::pb::authpb::permission::Type;
use althing_api::pb::authpb::{Permission, UserAddOptions};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGetRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, LeaseGrantRequest,
};
use althing_api::{LoginSettings, RootUser};
use futures::future::join_all;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

#[tokio::test]
async fn a_client_sets_up_users_as_etcdctl_does_and_logs_in() {
    let server = start().await;
    let mut auth = AuthClient::new(server.channel.clone());
    let enabled = auth.auth_enable(AuthEnableRequest {}).await.unwrap_err();
    assert_eq!(enabled.message(), "etcdserver: root user does not exist");
    for (name, no_password) in [("root", false), ("certified", true)] {
        let request = AuthUserAddRequest {
            name: name.to_owned(),
            password: "secret".to_owned(),
            options: Some(UserAddOptions { no_password }),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(request).await.unwrap();
    }
    let (user, role) = ("root".to_owned(), "root".to_owned());
    let request = AuthUserGrantRoleRequest { user, role };
    auth.user_grant_role(request).await.unwrap();
    let name = "app".to_owned();
    auth.role_add(AuthRoleAddRequest { name }).await.unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    let status = auth.auth_status(AuthStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.enabled, status.auth_revision), (true, 5));

    let failed = "etcdserver: authentication failed, invalid user ID or password";
    for (name, password, text) in [
        ("root", "wrong", failed),
        ("nobody", "secret", failed),
        (
            "certified",
            "secret",
            "auth: authentication failed, password was given for no password user",
        ),
    ] {
        let refusal = log_in(&server, name, password).await.unwrap_err();
        assert_eq!(refusal.message(), text, "{name}");
    }
    let root = log_in(&server, "root", "secret").await.unwrap();
    let permission = Permission {
        perm_type: Type::Read.into(),
        key: "a".into(),
        range_end: "b".into(),
    };
    let request = AuthRoleGrantPermissionRequest {
        name: "app".to_owned(),
        perm: Some(permission.clone()),
    };
    auth.role_grant_permission(with(&root, request)).await.unwrap();
    let role = "app".to_owned();
    let shown = auth.role_get(with(&root, AuthRoleGetRequest { role })).await.unwrap();
    assert_eq!(shown.into_inner().perm, [permission]);
    let name = "root".to_owned();
    let shown = auth.user_get(with(&root, AuthUserGetRequest { name })).await.unwrap();
    assert_eq!(shown.into_inner().roles, ["root"]);

    // A new password ends the tokens of the old one.
    let request = AuthUserChangePasswordRequest {
        name: "root".to_owned(),
        password: "other".to_owned(),
        ..AuthUserChangePasswordRequest::default()
    };
    auth.user_change_password(with(&root, request)).await.unwrap();
    let mut kv = KvClient::new(server.channel.clone());
    let refusal = kv.range(with(&root, get("a", ""))).await.unwrap_err();
    let expected = (Code::Unauthenticated, "etcdserver: invalid auth token");
    assert_eq!((refusal.code(), refusal.message()), expected);
    log_in(&server, "root", "other").await.unwrap();
}

#[tokio::test]
async fn over_http_the_token_is_in_the_header_authorization() {
    let Guarded { server, app, .. } = guarded().await;
    let mut kv = KvClient::new(server.channel.clone());
    for token in [app.clone(), format!("Bearer {app}")] {
        let mut request = Request::new(get("a", ""));
        request.metadata_mut().insert("authorization", token.parse().unwrap());
        kv.range(request).await.unwrap();
    }
}

#[tokio::test]
async fn a_certificate_names_the_user_of_requests_without_a_token() {
    let Guarded { server, root, .. } = guarded().await;
    let mut kv = KvClient::new(server.channel.clone());
    assert_eq!(kv.put(put("a")).await.unwrap_err().message(), NO_USER);
    server.certificate.verified(Some("app@orders"), None);
    kv.put(put("a")).await.unwrap();
    assert_eq!(kv.put(put("x")).await.unwrap_err().message(), DENIED);
    kv.put(with(&root, put("x"))).await.unwrap();
    // A call that does not take the fast path.
    let grant = LeaseGrantRequest { id: 7, ttl: 60 };
    LeaseClient::new(server.channel.clone())
        .lease_grant(grant)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_certificate_for_another_keyspace_names_no_user() {
    for (common_name, refusal) in [("root", NO_USER), ("root@events", DENIED)] {
        let Guarded { server, .. } = guarded().await;
        server.certificate.verified(Some(common_name), None);
        let mut kv = KvClient::new(server.channel.clone());
        assert_eq!(kv.put(put("a")).await.unwrap_err().message(), refusal, "{common_name}");
    }
}

#[tokio::test]
async fn wrong_passwords_slow_down_the_client_that_guesses_and_no_other() {
    let Guarded { server, app, .. } = guarded().await;
    let guesses = join_all((0..200).map(|_| log_in(&server, "app", "wrong"))).await;
    let refused = |code| {
        guesses
            .iter()
            .filter(|guess| guess.as_ref().unwrap_err().code() == code)
            .count()
    };
    // Ten, and those that were hashed at the same time as the tenth.
    let (tried, later) = (refused(Code::InvalidArgument), refused(Code::Unavailable));
    assert!(tried >= 10 && later >= 100, "{tried} were tried, {later} were not");

    let request = AuthenticateRequest {
        name: "app".to_owned(),
        password: "secret".to_owned(),
    };
    // A client that has logged in before sends its last token.
    let mut auth = AuthClient::new(server.channel.clone());
    auth.authenticate(with(&app, request.clone())).await.unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", server.address)).unwrap();
    let elsewhere = endpoint.local_address(Some([127, 0, 0, 2].into())).connect().await;
    let mut auth = AuthClient::new(elsewhere.unwrap());
    auth.authenticate(request).await.unwrap();
    log_in(&server, "root", "secret").await.unwrap();
}

#[tokio::test]
async fn a_password_that_is_not_given_opens_no_account() {
    let Guarded { server, root, .. } = guarded().await;
    let mut auth = AuthClient::new(server.channel.clone());
    // That of `secret`, in base64.
    let hash = "JDJiJDA0JGFiY2RlZmdoaWprbG1ub3BxcnN0dXUycjlPZkpuZkNzZG5lQVhBR0huUzRVcEZGUDhXSXJX";
    for (password, hashed_password, opens) in [("", "", None), ("", hash, Some("secret")), ("new", hash, Some("new"))] {
        let request = AuthUserChangePasswordRequest {
            name: "app".to_owned(),
            password: password.to_owned(),
            hashed_password: hashed_password.to_owned(),
        };
        auth.user_change_password(with(&root, request)).await.unwrap();
        for tried in ["", "secret", "new"] {
            let opened = log_in(&server, "app", tried).await.is_ok();
            assert_eq!(
                opened,
                opens == Some(tried),
                "{password:?} {hashed_password:?} {tried:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_cluster_that_is_given_roots_password_has_all_clients_log_in() {
    let server = start().await;
    let root_user = || {
        RootUser::new(LoginSettings {
            hash_cost: 4,
            ..LoginSettings::default()
        })
    };
    // Three members begin at the same time.
    let members = [root_user(), root_user(), root_user()];
    for secured in join_all(members.iter().map(|member| member.secure(&*server.keyspace, "secret"))).await {
        secured.unwrap();
    }
    let mut kv = KvClient::new(server.channel.clone());
    assert_eq!(kv.put(put("k")).await.unwrap_err().message(), NO_USER);
    let token = log_in(&server, "root", "secret").await.unwrap();
    kv.put(with(&token, put("k"))).await.unwrap();

    let changes = server.keyspace.guard().unwrap().unwrap().changes();
    members[0].secure(&*server.keyspace, "secret").await.unwrap();
    assert_eq!(server.keyspace.guard().unwrap().unwrap().changes(), changes);
    members[0].secure(&*server.keyspace, "another").await.unwrap();
    log_in(&server, "root", "another").await.unwrap();
    assert!(log_in(&server, "root", "secret").await.is_err());
}
