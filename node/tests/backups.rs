//! A keyspace moves between real members, with all that belongs to its keys.

use crate::support::{Node, eventually};
use althing_admin::KeyspaceRequest;
use althing_admin::staging::{FreezeRequest, LoadPhase, StageRequest};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, LeaseGrantRequest, LeaseTimeToLiveRequest,
    PutRequest,
};
use althing_backup::catalog::Point;
use althing_backup::manifest::Writer;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::storage::Storage;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::members::Members;
use althing_backup::target::stage::Stage;
use althing_backup::tls::Tls;
use althing_backup::work::backup::Backups;
use althing_backup::work::compare::compare;
use althing_backup::work::import::Import;
use althing_backup::work::restore::{REVISION_JUMP, Restore};
use althing_backup::work::{Clients, Progress};
use althing_backup::{BackupError, Revision, Source};

const LEASE: i64 = 77;

fn quietly(_: Progress) {}

fn source(node: &Node) -> EtcdSource {
    EtcdSource::new(node.channel(), node.client_address())
}

async fn stage(node: &Node, needs_login: bool) -> Stage {
    let stage = Stage::new(AdminTarget {
        members: Members::new(vec![node.admin_url()], &Tls::default()).unwrap(),
        keyspace: "default".to_owned(),
    });
    let request = StageRequest {
        keyspace: "default".to_owned(),
        key: "k".to_owned(),
        replaces: Some(1),
        needs_login,
        ..StageRequest::default()
    };
    stage.open(&request).await.unwrap();
    stage
}

async fn start(name: &str) -> Node {
    let node = Node::start(name);
    node.bootstrap().await;
    node
}

async fn swap(stage: &Stage) -> Result<Option<Revision>, BackupError> {
    stage.freeze(FreezeRequest::default()).await?;
    stage.swap(Revision(0)).await
}

/// A member with a key that has a lease, one that was changed, and one that was deleted.
async fn written() -> Node {
    let node = start("old-0").await;
    let grant = LeaseGrantRequest { id: LEASE, ttl: 600 };
    LeaseClient::new(node.channel()).lease_grant(grant).await.unwrap();
    let leased = PutRequest {
        key: "leased".into(),
        value: "1".into(),
        lease: LEASE,
        ..PutRequest::default()
    };
    node.kv().await.put(leased).await.unwrap();
    for value in ["1", "2", "3"] {
        node.put("changed", value).await.unwrap();
    }
    node.put("deleted", "1").await.unwrap();
    node.delete("deleted").await.unwrap();
    node
}

/// Has all clients log in, as the user root.
async fn guard(node: &Node, password: &str) {
    let (name, mut auth) = ("root".to_owned(), AuthClient::new(node.channel()));
    let add = AuthUserAddRequest {
        name: name.clone(),
        password: password.to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(add).await.unwrap();
    let (user, role) = (name.clone(), name);
    let grant = AuthUserGrantRoleRequest { user, role };
    auth.user_grant_role(grant).await.unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_with_a_user_logs_in_once_that_is_needed() {
    let node = written().await;
    let source = source_as_root(&node, "secret").await.unwrap();
    guard(&node, "secret").await;
    let revision = source.head().await.unwrap().revision;
    assert!(!source.page(revision, None).await.unwrap().rows.is_empty());
    assert!(source.users().await.unwrap().is_some());
}

async fn source_as_root(node: &Node, password: &str) -> Result<EtcdSource, BackupError> {
    source(node).with_user("root".to_owned(), password.to_owned()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_brings_revisions_versions_and_leases_and_revisions_go_on() {
    let (old, new) = (written().await, start("new-0").await);
    let (source, target) = (source(&old), stage(&new, false).await);
    let mut import = Import::begin(&source, &target, None, &quietly, &|_| {}).await.unwrap();
    import.keys().await.unwrap();
    // While it follows.
    let late = old.put("late", "1").await.unwrap();
    assert!(import.is_quiet_for(std::time::Duration::ZERO).await.unwrap());
    let revision = import.finish().await.unwrap().revision;
    assert_eq!(revision.0, late);

    swap(&target).await.unwrap();
    let found = compare(&source, &self::source(&new), revision, &quietly).await.unwrap();
    assert_eq!((found.same, found.different), (3, 0), "{:?}", found.examples);
    assert_eq!(new.put("next", "1").await.unwrap(), late + 1);
    let asked = LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let lease = LeaseClient::new(new.channel()).lease_time_to_live(asked).await.unwrap();
    let lease = lease.into_inner();
    assert_eq!((lease.granted_ttl, lease.keys), (600, vec!["leased".into()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_keyspace_has_its_keys_and_later_revisions_than_ever_before() {
    let (old, new) = (written().await, start("new-0").await);
    let folder = tempfile::tempdir().unwrap();
    let storage = Storage::open(folder.path().to_str().unwrap()).unwrap();
    let old_source = source(&old);
    let backups = Backups {
        source: &old_source,
        storage: &storage,
        keyspace: "default",
        tenant: None,
        writer: &Writer::new(None, None),
        key: None,
        now: &|| 1_000,
        report: &quietly,
    };
    let mut stored = backups.stored().await.unwrap();
    backups.full(&mut stored).await.unwrap();
    let last = old.put("changed", "4").await.unwrap();
    assert_eq!(backups.changes(&mut stored).await.unwrap().0, last);

    let restore = Restore {
        storage: &storage,
        keyspace: "default",
        keys: &[],
        prefix: Default::default(),
        report: &quietly,
        note: &|_| {},
    };
    let target = stage(&new, false).await;
    let (restored, _) = restore
        .run(Point::Latest, None, &target, Default::default())
        .await
        .unwrap();
    swap(&target).await.unwrap();
    assert!(restored.revision.0 > last + REVISION_JUMP);
    assert_eq!(new.get("changed").await.unwrap().as_deref(), Some("4"));
    assert_eq!(new.get("deleted").await.unwrap(), None);
    let rows = source(&new).page(restored.revision, None).await.unwrap().rows;
    assert_eq!(rows, old_source.page(restored.through, None).await.unwrap().rows);
    assert!(new.put("next", "1").await.unwrap() > restored.revision.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_keyspace_lets_no_client_in_without_the_password_that_it_had() {
    let (old, new) = (written().await, start("new-0").await);
    guard(&old, "secret").await;
    let old_source = source_as_root(&old, "secret").await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let storage = Storage::open(folder.path().to_str().unwrap()).unwrap();
    let backups = Backups {
        source: &old_source,
        storage: &storage,
        keyspace: "default",
        tenant: None,
        writer: &Writer::new(None, None),
        key: None,
        now: &|| 1_000,
        report: &quietly,
    };
    backups.full(&mut backups.stored().await.unwrap()).await.unwrap();
    let restore = Restore {
        storage: &storage,
        keyspace: "default",
        keys: &[],
        prefix: Default::default(),
        report: &quietly,
        note: &|_| {},
    };
    let target = stage(&new, false).await;
    let (restored, _) = restore
        .run(Point::Latest, None, &target, Default::default())
        .await
        .unwrap();
    assert_eq!(restored.clients, Clients::Users);

    swap(&target).await.unwrap();
    let refused = new.put("changed", "4").await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: user name is empty");
    assert!(source_as_root(&new, "another").await.is_err());
    let new_source = source_as_root(&new, "secret").await.unwrap();
    let rows = new_source.page(restored.revision, None).await.unwrap().rows;
    assert_eq!(rows, old_source.page(restored.through, None).await.unwrap().rows);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_does_not_open_a_keyspace_to_everybody_if_its_keys_needed_a_login() {
    let (old, new) = (written().await, start("new-0").await);
    let target = stage(&new, true).await;
    let source = source(&old);
    let mut import = Import::begin(&source, &target, None, &quietly, &|_| {}).await.unwrap();
    import.keys().await.unwrap();
    assert!(import.is_quiet_for(std::time::Duration::ZERO).await.unwrap());
    import.finish().await.unwrap();
    let refusal = swap(&target).await.unwrap_err().to_string();
    assert!(refusal.contains("needs neither a login"), "{refusal}");
    assert_eq!(target.cancel().await.unwrap(), LoadPhase::Cancelled);
    assert_eq!(new.get("changed").await.unwrap_or_default(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_tells_a_backup_the_id_of_each_keyspace_also_if_clients_have_to_log_in() {
    let node = start("old-0").await;
    let request = KeyspaceRequest {
        shards: 1,
        ..KeyspaceRequest::default()
    };
    node.admin().put_keyspace("orders", &request).await.unwrap();
    let endpoint = node.endpoint().origin("http://orders".parse().unwrap());
    let orders = EtcdSource::new(endpoint.connect_lazy(), node.client_address());
    let orders = orders.of_keyspace("orders").unwrap();
    let head = eventually("the keyspace serves", || async {
        orders.head().await.map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(head.keyspace_id, Some(2));

    guard(&node, "secret").await;
    let guarded = source_as_root(&node, "secret").await.unwrap();
    assert_eq!(guarded.head().await.unwrap().keyspace_id, Some(1));
}
