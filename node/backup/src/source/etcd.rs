//! Reads a keyspace of Althing or a real etcd, by etcd's API.

use super::calls::{Calls, Credentials, Login, despite_limits, refusal};
use super::prefix::KeyPrefix;
use super::servers::{Server, Servers};
use super::watch::Watching;
use super::{ChangeStream, Head, Page, Source};
use crate::target::members::Members;
use crate::work::{Progress, Report};
use crate::{BATCH_BYTES, BackupError, Change, LeaseId, LeaseRow, LoginNeed, Revision, Row, Users};
use althing_admin::load::USERS_BYTES_MAX;
use althing_admin::tenants::{parse_state_id, state_id};
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{
    AuthStatusRequest, AuthUserListRequest, LeaseLeasesRequest, RangeRequest, RangeResponse, SnapshotRequest,
    StatusRequest,
};
use althing_proto::metadata::{KEYSPACE_ID, LOST_KEY, MOVED_IN, PART, TENANT, USERS, WITH_LOGINS};
use althing_proto::mvccpb::KeyValue;
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Stands for the smallest key, and as the end of a range for "all keys".
pub(super) const ZERO: Bytes = Bytes::from_static(b"\0");
/// Keys of a page from an etcd that has no streams of keys (before 3.7). It makes the whole page in memory, and values may
/// have 1.5 MiB. Kubernetes reads as many at a time.
const PAGE_KEYS: i64 = 500;
/// Leases whose times to live are asked for at once: enough that their number decides, and not the way to the server.
pub(super) const LEASES_AT_ONCE: usize = 64;

/// A keyspace behind etcd's API.
#[derive(Clone, Debug)]
pub struct EtcdSource {
    pub(super) calls: Calls,
    /// Whether the server has shown that it knows no streams of keys.
    lacks_streams: Arc<AtomicBool>,
    /// Whether the server has shown that it sends no parts of snapshots.
    lacks_parts: Arc<AtomicBool>,
    /// Whether the server has shown that watches without events report their progress.
    pub(super) reports_progress: Arc<AtomicBool>,
    /// Whether keys that look like a neighbour's are its own.
    pub(super) owns_prefix: bool,
    /// The keys that were left out; `None`: a lost value fails the read.
    lost_keys: Option<Arc<Mutex<BTreeSet<Bytes>>>>,
    /// The only tenant that may answer.
    tenant: Option<String>,
    /// The only keyspace that may answer.
    keyspace_id: Option<u32>,
}

impl EtcdSource {
    /// Reads through a connection, with TLS if the server has it. `address` is the server's, for errors.
    #[must_use]
    pub fn new(channel: Channel, address: String) -> Self {
        Self {
            calls: Calls::new(channel, address),
            lacks_streams: Arc::default(),
            lacks_parts: Arc::default(),
            reports_progress: Arc::default(),
            owns_prefix: false,
            lost_keys: None,
            tenant: None,
            keyspace_id: None,
        }
    }

    /// Goes on with one of these other members whenever the present one fails. Each has its address.
    #[must_use]
    pub fn with_other_members(mut self, others: Vec<(String, Channel)>) -> Self {
        let others = others.into_iter().map(|(address, channel)| Server { address, channel });
        self.calls.servers = Arc::new(Servers::new(self.calls.servers.current().clone(), others));
        self
    }

    /// Goes on with another member at once if only that does a linearizable read.
    pub async fn choose_member(&self) {
        self.calls.choose().await;
    }

    /// Leaves out keys whose values the server has lost, and lists them in [`Source::lost_keys`].
    #[must_use]
    pub fn without_lost_values(self) -> Self {
        Self {
            lost_keys: Some(Arc::default()),
            ..self
        }
    }

    /// Reads only the keys with this prefix and their leases, and no users. The login needs no other permission.
    /// `is_owned`: all of them are meant, even if the prefix ends inside a name.
    #[must_use]
    pub fn with_prefix(mut self, prefix: Bytes, is_owned: bool) -> Self {
        (self.calls.prefix, self.owns_prefix) = (KeyPrefix(prefix), is_owned);
        self
    }

    /// Reads the same keys as another source.
    #[must_use]
    pub fn with_prefix_of(self, other: &Self) -> Self {
        self.with_prefix(other.calls.prefix.0.clone(), other.owns_prefix)
    }

    /// The address of the member that is read now.
    #[must_use]
    pub fn address(&self) -> &str {
        self.calls.address()
    }

    /// Reads this keyspace of Althing or none: without it, an address that means no keyspace by name means the default one.
    ///
    /// # Errors
    /// If no keyspace can have the name.
    pub fn of_keyspace(mut self, name: &str) -> Result<Self, BackupError> {
        let name = name.parse::<AsciiMetadataValue>().map_err(|_| BackupError::Read {
            from: self.calls.address().to_owned(),
            why: format!("{name:?} is no name of a keyspace"),
        })?;
        self.calls.keyspace = Some(name);
        Ok(self)
    }

    /// Reads outside the keyspace's limits from now on, if these members give a token for that.
    pub async fn exempt(&mut self, members: &Members) {
        self.calls.platform_token = members.platform_token().await.and_then(|token| token.parse().ok());
        if let Some(token) = &mut self.calls.platform_token {
            token.set_sensitive(true);
        }
    }

    /// Returns the head and the tenant's UID, which an etcd lacks. From now on, [`Source::head`] fails if another tenant answers.
    ///
    /// # Errors
    /// If the keyspace cannot be read.
    pub async fn pin_tenant(&mut self) -> Result<(Head, Option<String>), BackupError> {
        let (head, tenant) = self.identify().await?;
        self.tenant.clone_from(&tenant);
        Ok((head, tenant))
    }

    /// From now on, [`Source::head`] also fails after a rollback, which keeps the tenant and replaces this keyspace.
    pub fn pin_keyspace(&mut self, head: &Head) {
        self.keyspace_id = head.keyspace_id;
    }

    /// Whether the server knows UIDs.
    pub async fn tells_tenant(&self) -> bool {
        self.ids().await.is_ok_and(|(_, tenant)| tenant.is_some())
    }

    /// The revision at which the tenant has arrived, if this keyspace was made by a move from another cluster.
    ///
    /// # Errors
    /// If the keyspace does not tell its status.
    pub async fn moved_in(&self) -> Result<Option<Revision>, BackupError> {
        let status = self.calls.patiently(|| self.status_metadata()).await;
        let metadata = status.map_err(|status| self.calls.failed(&status))?;
        let revision = metadata.get(MOVED_IN).and_then(|text| text.to_str().ok()?.parse().ok());
        Ok(revision.map(Revision))
    }

    /// The id of the keyspace that answers, if it tells that at the first try.
    pub async fn answering_keyspace(&self) -> Option<u32> {
        self.ids().await.ok()?.0
    }

    /// Whether a change is known to delete a key with a lease, as that lease's expiry does.
    pub async fn is_expiry(&self, change: &Change) -> bool {
        let Change::Delete { key, revision } = change else {
            return false;
        };
        matches!(self.row(key.clone(), Revision(revision.0 - 1)).await, Ok(Some(row)) if row.lease != 0)
    }

    /// Reads as a user from now on, for a server that has users.
    ///
    /// # Errors
    /// If the server refuses the user.
    pub async fn with_user(self, name: String, password: String) -> Result<Self, BackupError> {
        self.with_login(Credentials::Password { name, password }).await
    }

    /// Reads as `root` from now on, with tokens from the admin API of these members.
    ///
    /// # Errors
    /// If the keyspace has users, and the members give no token.
    pub async fn with_admin(self, members: Members, keyspace: String) -> Result<Self, BackupError> {
        let members = Box::new(members);
        self.with_login(Credentials::Admin { members, keyspace }).await
    }

    async fn with_login(mut self, credentials: Credentials) -> Result<Self, BackupError> {
        self.calls.login = Some(Arc::new(Login::new(credentials)));
        let logged_in = despite_limits(|| self.calls.log_in()).await;
        logged_in.map_err(|status| self.calls.failed(&status))?;
        Ok(self)
    }

    fn kv(&self) -> KvClient<Channel> {
        // A single key may have more than the four MiB that clients take otherwise.
        KvClient::new(self.calls.channel()).max_decoding_message_size(usize::MAX)
    }

    pub(super) async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        let call = || async {
            let answer = self.kv().range(self.calls.request(request.clone())).await?;
            Ok::<_, Status>(answer.into_inner())
        };
        self.calls.patiently(call).await
    }

    async fn first_rows(&self, request: RangeRequest) -> Result<Page, Status> {
        if !self.lacks_streams.load(Ordering::Relaxed) {
            match self.chunks(&request).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    self.lacks_streams.store(true, Ordering::Relaxed)
                }
                page => return page,
            }
        }
        let answer = self
            .range(&RangeRequest {
                limit: PAGE_KEYS,
                ..request
            })
            .await?;
        Ok(Page {
            rows: answer.kvs.into_iter().map(row).collect(),
            more: answer.more,
        })
    }

    /// The first chunks of a range, which a member sends without holding all of it in memory.
    async fn chunks(&self, request: &RangeRequest) -> Result<Page, Status> {
        let call = || async {
            let answer = self.kv().range_stream(self.calls.request(request.clone())).await?;
            let mut chunks = answer.into_inner();
            let (mut page, mut bytes) = (Page::default(), 0);
            while bytes < BATCH_BYTES {
                let Some(chunk) = chunks.message().await? else {
                    return Ok(page);
                };
                let found = chunk.range_response.unwrap_or_default().kvs;
                bytes += found.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
                page.rows.extend(found.into_iter().map(row));
            }
            page.more = true;
            Ok::<_, Status>(page)
        };
        self.calls.patiently(call).await
    }

    /// Asks for the users as Althing gives them; `None`: the server is an etcd.
    async fn given_users(&self, with_logins: bool) -> Result<Option<Users>, Status> {
        let call = || async {
            let mut request = self.calls.request(SnapshotRequest {});
            let part = AsciiMetadataValue::from_static(USERS);
            request.metadata_mut().insert(PART, part);
            if with_logins {
                request
                    .metadata_mut()
                    .insert(WITH_LOGINS, AsciiMetadataValue::from_static("true"));
            }
            let client = MaintenanceClient::new(self.calls.channel());
            let answer = client.max_decoding_message_size(usize::MAX).snapshot(request).await?;
            if answer.metadata().get(PART).is_none() {
                return Ok(None);
            }
            let (mut pieces, mut file) = (answer.into_inner(), BytesMut::new());
            while let Some(piece) = pieces.message().await? {
                file.extend_from_slice(&piece.blob);
                if file.len() > USERS_BYTES_MAX {
                    return Err(Status::out_of_range("there are more users than a keyspace takes"));
                }
            }
            Ok::<_, Status>(Some(Users(file.freeze())))
        };
        self.calls.patiently(call).await
    }

    async fn status_metadata(&self) -> Result<MetadataMap, Status> {
        let mut client = MaintenanceClient::new(self.calls.channel());
        match client.status(self.calls.request(StatusRequest {})).await {
            // Althing tells each user its status. An etcd may tell only root, and a proxy may lack the call.
            Err(status) if [Code::PermissionDenied, Code::Unimplemented].contains(&status.code()) => {
                Ok(MetadataMap::new())
            }
            response => Ok(response?.into_parts().0),
        }
    }

    /// Asks for the id of the keyspace and the UID of its tenant. An etcd has neither.
    async fn ids(&self) -> Result<(Option<u32>, Option<String>), Status> {
        let metadata = self.status_metadata().await?;
        let text = |name: &str| metadata.get(name)?.to_str().ok();
        let tenant = text(TENANT).filter(|uid| parse_state_id(uid).is_some());
        Ok((
            text(KEYSPACE_ID).and_then(|id| id.parse().ok()),
            tenant.map(str::to_owned),
        ))
    }

    async fn identify(&self) -> Result<(Head, Option<String>), BackupError> {
        // Before the revision: if the keyspace is replaced in between, the next head has another id, and shows it.
        let ids = self.calls.patiently(|| self.ids()).await;
        let (keyspace_id, tenant) = ids.map_err(|status| self.calls.failed(&status))?;
        let mut request = self.calls.revision_read();
        if keyspace_id.is_some() {
            // Althing may answer with the revision of the keys that are read.
            (request.range_end, request.limit) = (self.calls.prefix.end(), 1);
        }
        let answer = self.range(&request).await;
        let answer = answer.map_err(|status| self.calls.failed(&status))?;
        let header = answer.header.ok_or_else(|| BackupError::Read {
            from: self.calls.address().to_owned(),
            why: "the answer has no header; is it an etcd?".to_owned(),
        })?;
        self.calls.servers.cluster.get_or_init(|| header.cluster_id);
        let cluster = format!("{:016x}", header.cluster_id);
        let tenant = tenant.or_else(|| Some(state_id(&cluster, keyspace_id?)));
        Ok((
            Head {
                cluster,
                keyspace_id,
                revision: Revision(header.revision),
            },
            tenant,
        ))
    }

    async fn all_leases(&self) -> Result<BTreeSet<LeaseId>, BackupError> {
        let call = || async {
            let mut client = LeaseClient::new(self.calls.channel()).max_decoding_message_size(usize::MAX);
            let mut request = self.calls.request(LeaseLeasesRequest {});
            // A member that is cut off would list its own copy.
            request
                .metadata_mut()
                .insert("hasleader", AsciiMetadataValue::from_static("true"));
            let answer = client.lease_leases(request).await?;
            Ok::<_, Status>(answer.into_inner().leases)
        };
        let listed = self.calls.patiently(call).await;
        let listed = listed.map_err(|status| self.calls.failed(&status))?;
        Ok(listed.into_iter().map(|lease| LeaseId(lease.id)).collect())
    }

    /// Reads all keys: nothing else tells whose a lease is.
    async fn leases_of_keys(&self) -> Result<BTreeSet<LeaseId>, BackupError> {
        let (mut leases, mut last) = (BTreeSet::new(), None);
        loop {
            let mut page = self.page(Revision(0), last.as_ref()).await?;
            leases.extend(
                page.rows
                    .iter()
                    .filter(|row| row.lease != 0)
                    .map(|row| LeaseId(row.lease)),
            );
            if !page.more {
                return Ok(leases);
            }
            last = page.rows.pop().map(|row| row.key).or(last);
        }
    }

    /// Whether its authentication is on.
    async fn needs_login(&self) -> Result<bool, Status> {
        let call = || async {
            let mut client = AuthClient::new(self.calls.channel());
            let answer = client.auth_status(self.calls.request(AuthStatusRequest {})).await?;
            Ok::<_, Status>(answer.into_inner().enabled)
        };
        let asked = match self.calls.patiently(call).await {
            // etcd 3.4 does not tell, so any user counts.
            Err(status) if status.code() == Code::Unimplemented => self.has_users().await,
            asked => asked,
        };
        match asked {
            // etcd 3.5 tells only root.
            Err(status) if status.message().contains("permission denied") => Ok(true),
            asked => asked,
        }
    }

    /// Whether an etcd has users.
    async fn has_users(&self) -> Result<bool, Status> {
        let call = || async {
            let mut client = AuthClient::new(self.calls.channel());
            let answer = client.user_list(self.calls.request(AuthUserListRequest {})).await?;
            Ok::<_, Status>(!answer.into_inner().users.is_empty())
        };
        self.calls.patiently(call).await
    }

    /// Writes a snapshot of etcd, as `etcdctl snapshot save` does, with its checksum at the end.
    ///
    /// # Errors
    /// If it breaks off, or the file cannot be written.
    pub async fn save(&self, file: &mut (dyn Write + Send), report: Report<'_>) -> Result<Progress, BackupError> {
        let failed = |status: Status| self.calls.failed(&status);
        let request = self.calls.request(SnapshotRequest {});
        let client = MaintenanceClient::new(self.calls.channel());
        let answer = client.max_decoding_message_size(usize::MAX).snapshot(request).await;
        let mut pieces = answer.map_err(failed)?.into_inner();
        let mut progress = Progress::default();
        while let Some(piece) = pieces.message().await.map_err(failed)? {
            let written = file.write_all(&piece.blob);
            written.map_err(|error| BackupError::Storage {
                object: "the snapshot".to_owned(),
                why: error.to_string(),
            })?;
            progress.bytes += piece.blob.len() as u64;
            let revision = piece.header.map_or(0, |header| header.revision);
            progress.through = progress.through.max(Revision(revision));
            report(progress);
        }
        Ok(progress)
    }
}

/// A key as batches have it.
pub(super) fn row(kv: KeyValue) -> Row {
    Row {
        key: kv.key,
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

#[async_trait]
impl Source for EtcdSource {
    async fn head(&self) -> Result<Head, BackupError> {
        let (head, tenant) = self.identify().await?;
        let ids = self.keyspace_id.zip(head.keyspace_id);
        if (self.tenant.is_some() && self.tenant != tenant) || ids.is_some_and(|(pinned, present)| pinned != present) {
            return Err(BackupError::Read {
                from: self.calls.address().to_owned(),
                why: "another keyspace has taken its place; run the command again".to_owned(),
            });
        }
        Ok(head)
    }

    fn is_shared(&self) -> bool {
        !self.calls.prefix.0.is_empty()
    }

    async fn leases(&self) -> Result<Vec<LeaseRow>, BackupError> {
        self.live_leases(&self.lease_ids().await?).await
    }

    async fn lease_ids(&self) -> Result<BTreeSet<LeaseId>, BackupError> {
        if self.is_shared() {
            self.leases_of_keys().await
        } else {
            self.all_leases().await
        }
    }

    async fn live_leases(&self, ids: &BTreeSet<LeaseId>) -> Result<Vec<LeaseRow>, BackupError> {
        let calls = self.calls.clone();
        let asked = stream::iter(ids.clone()).map(move |lease| {
            let calls = calls.clone();
            async move { calls.time_to_live(lease).await }
        });
        let found: Result<Vec<Option<LeaseRow>>, Status> = asked.buffered(LEASES_AT_ONCE).try_collect().await;
        let found = found.map_err(|status| self.calls.failed(&status))?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn page(&self, at: Revision, after: Option<&Bytes>) -> Result<Page, BackupError> {
        let next = |key: &Bytes| Bytes::from([&key[..], b"\0"].concat());
        let mut request = RangeRequest {
            key: after.map_or_else(|| self.calls.prefix.start(), next),
            range_end: self.calls.prefix.end(),
            revision: at.0,
            ..RangeRequest::default()
        };
        // The request ends before this key.
        let mut lost: Option<Bytes> = None;
        loop {
            let page = if lost.as_ref() == Some(&request.key) {
                Ok(Page::default())
            } else {
                self.first_rows(request.clone()).await
            };
            match (page, lost.take(), &self.lost_keys) {
                (Ok(page), Some(key), Some(keys)) if page.rows.is_empty() => {
                    (request.key, request.range_end) = (next(&key), self.calls.prefix.end());
                    keys.lock().insert(key);
                }
                (Ok(page), key, _) => {
                    return Ok(Page {
                        more: page.more || key.is_some(),
                        ..page
                    });
                }
                (Err(status), _, keys) => {
                    let key = status.metadata().get_bin(LOST_KEY).and_then(|key| key.to_bytes().ok());
                    let is_inside =
                        |key: &Bytes| request.key <= *key && (request.range_end == ZERO || *key < request.range_end);
                    let key = key.filter(|key| keys.is_some() && is_inside(key));
                    request.range_end = key.ok_or_else(|| refusal(&self.calls, &status, at))?;
                    lost = Some(request.range_end.clone());
                }
            }
        }
    }

    async fn row(&self, key: Bytes, at: Revision) -> Result<Option<Row>, BackupError> {
        let answer = self
            .range(&RangeRequest {
                key,
                revision: at.0,
                ..RangeRequest::default()
            })
            .await;
        Ok(answer
            .map_err(|status| refusal(&self.calls, &status, at))?
            .kvs
            .pop()
            .map(row))
    }

    fn lost_keys(&self) -> Vec<Bytes> {
        let keys = self.lost_keys.iter();
        keys.flat_map(|keys| keys.lock().clone()).collect()
    }

    async fn changes(&self, after: Revision) -> Result<Box<dyn ChangeStream>, BackupError> {
        let mut changes = Watching::new(self.calls.clone(), after);
        changes.begin().await?;
        Ok(Box::new(changes))
    }

    async fn users(&self) -> Result<Option<Users>, BackupError> {
        if self.is_shared() {
            return Ok(None);
        }
        let read = async {
            if !self.lacks_parts.load(Ordering::Relaxed) {
                let given = self.given_users(false).await?;
                if given.is_some() {
                    return Ok(given);
                }
                self.lacks_parts.store(true, Ordering::Relaxed);
            }
            Ok::<_, Status>((!self.has_users().await?).then(Users::default))
        };
        match read.await {
            // A user without the role root may still save all keys.
            Err(status) if status.code() == Code::PermissionDenied => Ok(None),
            read => read.map_err(|status| self.calls.failed(&status)),
        }
    }

    async fn users_with_logins(&self) -> Result<Option<Users>, BackupError> {
        self.given_users(true)
            .await
            .map_err(|status| self.calls.failed(&status))
    }

    async fn login_need(&self) -> Result<LoginNeed, BackupError> {
        if !self.needs_login().await.map_err(|status| self.calls.failed(&status))? {
            return Ok(LoginNeed::Open);
        }
        Ok(LoginNeed::of(self.users().await?.as_ref()))
    }
}
