//! Kamaji keeps the control planes of its tenants in one etcd, as a user and a role each. Its program has a certificate of the user root,
//! and each control plane one of its own user.

use super::alone;
use super::pki::{Authority, Client, write};
use super::tenants::{declare, opens};
use althing_api::pb::authpb::permission::Type;
use althing_api::pb::authpb::{Permission, UserAddOptions};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthStatusRequest, AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest,
    DeleteRangeRequest, PutRequest,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The tenant's control plane: its user and its role have the same name.
const NAME: &str = "tenants_orders";
/// Its keys begin with this.
const PREFIX: &str = "/tenants_orders/";
/// The first key behind those.
const BEHIND_PREFIX: &str = "/tenants_orders0";

async fn add_user(auth: &mut AuthClient<Channel>, name: &str) {
    let request = AuthUserAddRequest {
        name: name.to_owned(),
        // Kamaji gives one, and says that it does not count.
        password: "ignored".to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(request).await.unwrap();
}

async fn grant_role(auth: &mut AuthClient<Channel>, name: &str) {
    let (user, role) = (name.to_owned(), name.to_owned());
    auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
        .await
        .unwrap();
}

/// The roles of the tenant's user.
async fn roles(auth: &mut AuthClient<Channel>) -> Result<Vec<String>, Status> {
    let name = NAME.to_owned();
    let found = auth.user_get(AuthUserGetRequest { name }).await?;
    Ok(found.into_inner().roles)
}

/// The permissions of the tenant's role.
async fn permissions(auth: &mut AuthClient<Channel>) -> Result<Vec<Permission>, Status> {
    let role = NAME.to_owned();
    let found = auth.role_get(AuthRoleGetRequest { role }).await?;
    Ok(found.into_inner().perm)
}

async fn put(kv: &mut KvClient<Channel>, key: &'static str) -> Result<(), Code> {
    let request = PutRequest {
        key: key.into(),
        ..PutRequest::default()
    };
    kv.put(request).await.map(drop).map_err(|status| status.code())
}

#[tokio::test(flavor = "multi_thread")]
async fn kamaji_makes_a_place_for_a_control_plane_and_takes_it_away_again() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    let connect = async |user: &str| {
        let own = ours.client_named(user);
        Client::new(&[&ours], Some(&own)).channel(&member.host).await.unwrap()
    };
    replay(connect("root").await, connect(NAME).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_datastore_for_each_keyspace_kamajis_ca_opens_no_other() {
    let (ours, signer) = (Authority::new("ours"), Authority::new("blue clients"));
    let member = alone(&ours).await;
    let operator = Client::new(&[&ours], Some(&ours.member(&member.host)));
    let blue = serde_json::json!({"shards": 1, "port": 2479, "clientAuthorities": signer.pem()});
    declare(&member, &operator, "blue", &blue.to_string()).await;
    declare(&member, &operator, "green", r#"{"shards":1,"port":2579}"#).await;
    let client = |user: &str| Client::new(&[&signer, &ours], Some(&signer.client_named(user)));
    opens(&member, &client(NAME), 2479).await;
    opens(&member, &operator, 2579).await;
    for (user, port) in [
        ("root", 2379),
        ("root@green", 2379),
        ("root", 2579),
        ("root@green", 2579),
    ] {
        let written = async { write(&client(user).channel_at(&member.host, port).await?).await };
        assert!(written.await.is_err(), "{user} at {port}");
    }
    let impostor = Client::new(&[&ours], Some(&signer.member(&member.host)));
    assert_eq!(impostor.ask_admin(&member.host, "GET", "/v1/status").await, "");
    let connect = async |user| client(user).channel_at(&member.host, 2479).await.unwrap();
    replay(connect("root@blue").await, connect(NAME).await).await;
}

async fn replay(kamaji: Channel, tenant: Channel) {
    let (mut auth, mut tenant) = (AuthClient::new(kamaji.clone()), KvClient::new(tenant));
    add_user(&mut auth, "root").await;
    grant_role(&mut auth, "root").await;
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();

    // From here on, the calls are those of Kamaji's `internal/datastore/etcd.go`, in the order of its reconciler.
    let status = auth.auth_status(AuthStatusRequest {}).await.unwrap();
    assert!(status.into_inner().enabled);
    let missing = roles(&mut auth).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "etcdserver: user name not found");
    assert_eq!((missing.code(), missing.message()), expected);
    add_user(&mut auth, NAME).await;
    let missing = permissions(&mut auth).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "etcdserver: role name not found");
    assert_eq!((missing.code(), missing.message()), expected);
    let name = NAME.to_owned();
    auth.role_add(AuthRoleAddRequest { name }).await.unwrap();
    let permission = Permission {
        perm_type: Type::Readwrite.into(),
        key: PREFIX.into(),
        range_end: BEHIND_PREFIX.into(),
    };
    let grant = AuthRoleGrantPermissionRequest {
        name: NAME.to_owned(),
        perm: Some(permission.clone()),
    };
    auth.role_grant_permission(grant).await.unwrap();
    grant_role(&mut auth, NAME).await;

    // The control plane uses it.
    put(&mut tenant, "/tenants_orders/registry/pods/a").await.unwrap();
    put(&mut tenant, "/tenants_orders/registry/pods/b").await.unwrap();
    assert_eq!(put(&mut tenant, "/another").await, Err(Code::PermissionDenied));

    // Kamaji looks whether all is there, and later deletes it.
    assert_eq!(permissions(&mut auth).await.unwrap(), [permission]);
    assert_eq!(roles(&mut auth).await.unwrap(), [NAME]);
    let role = NAME.to_owned();
    auth.role_delete(AuthRoleDeleteRequest { role }).await.unwrap();
    let everything = DeleteRangeRequest {
        key: PREFIX.into(),
        range_end: BEHIND_PREFIX.into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = KvClient::new(kamaji).delete_range(everything).await.unwrap();
    assert_eq!(deleted.into_inner().deleted, 2);
    assert_eq!(roles(&mut auth).await.unwrap(), [""; 0]);
    let name = NAME.to_owned();
    auth.user_delete(AuthUserDeleteRequest { name }).await.unwrap();
    let refused = put(&mut tenant, "/tenants_orders/registry/pods/a").await;
    assert_eq!(refused, Err(Code::PermissionDenied));
}

#[tokio::test(flavor = "multi_thread")]
async fn with_peer_names_a_tenants_certificate_for_clients_and_servers_does_not_open_the_admin_api() {
    const WARNING: &str = "clients and members share a CA";
    let ours = Authority::new("ours");
    let mut member = alone(&ours).await;
    member.says(WARNING).await;
    let tenant = Client::new(&[&ours], Some(&ours.member("tenant")));
    let response = tenant.ask_admin(&member.host, "GET", "/v1/status").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");

    member.terminate();
    member.flags = vec!["--peer-cert-allowed-hostname", member.host.clone().leak()].leak();
    member.run(&format!("{}={}", member.name, member.peer_url()));
    member.serves().await;
    tenant.write(&member.host).await.unwrap();
    assert_eq!(tenant.ask_admin(&member.host, "PUT", "/v1/keyspaces/x").await, "");
    assert_eq!(member.log().matches(WARNING).count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_client_cert_auth_a_certificate_opens_the_connection_and_is_no_login() {
    let ours = Authority::new("ours");
    let mut member = alone(&ours).await;
    let root = Client::new(&[&ours], Some(&ours.client_named("root")));
    let channel = root.channel(&member.host).await.unwrap();
    let mut auth = AuthClient::new(channel.clone());
    add_user(&mut auth, "root").await;
    grant_role(&mut auth, "root").await;
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    put(&mut KvClient::new(channel), "/k").await.unwrap();

    member.terminate();
    member.flags = &["--client-cert-auth=false"];
    member.run(&format!("{}={}", member.name, member.peer_url()));
    member.serves().await;
    let channel = root.channel(&member.host).await.unwrap();
    let refused = roles(&mut AuthClient::new(channel.clone())).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    assert_eq!(put(&mut KvClient::new(channel), "/k").await, Err(Code::InvalidArgument));
}
