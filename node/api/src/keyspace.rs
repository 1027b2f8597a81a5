//! What the gRPC services need from a keyspace, without wire formats or consensus.

pub use althing_auth::{AuthCommand, AuthError, AuthState, Identity, ROOT};
use althing_kv::ops::{Command, KeyRange, LeaseId, OpResult, Range, RangeResult, Revision, Txn};
use althing_kv::watch::{WatchId, WatchSpec, WatchUpdate};
pub use althing_kv::{HashQuery, HistoryHash, KeyspaceError};
use async_trait::async_trait;
use bytes::Bytes;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

/// Whether a read must see every acknowledged write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consistency {
    /// It must, which needs the leader or a lease.
    Linearizable,
    /// The member answers from its applied state, without leader or quorum.
    Serializable,
}

/// The header of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Id of the cluster.
    pub cluster_id: u64,
    /// Id of the member that answers.
    pub member_id: u64,
    /// The member's current revision; for a write, the revision of the write.
    pub revision: Revision,
    /// Term of the member's Raft group.
    pub raft_term: u64,
}

/// A condition that etcd has an alarm for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alarm {
    /// The member is short of disk space or memory, or the keyspace has used up its quota: writes are refused.
    NoSpace,
    /// The member's state does not match its log.
    Corrupt,
}

/// Answer to `Maintenance.Status`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// Bytes of the state store on disk.
    pub db_size: i64,
    /// Bytes in use.
    pub db_size_in_use: i64,
    /// Limit of the keyspace's size in bytes.
    pub db_size_quota: i64,
    /// Leader's member id, 0 if unknown.
    pub leader: u64,
    /// Commit index.
    pub raft_index: u64,
    /// Term.
    pub raft_term: u64,
    /// Applied index.
    pub raft_applied_index: u64,
    /// Warnings for an operator, as text.
    pub errors: Vec<String>,
    /// Whether this member is a learner.
    pub is_learner: bool,
}

/// One member, as `Cluster.MemberList` lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberEntry {
    /// Member id.
    pub id: u64,
    /// The member's name.
    pub name: String,
    /// Peer URLs.
    pub peer_urls: Vec<String>,
    /// Client URLs; clients that sync their endpoints connect to these.
    pub client_urls: Vec<String>,
    /// Whether it is a learner.
    pub is_learner: bool,
}

/// Outcome of a request to change a member's peer URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberMove {
    /// The membership has the new URL.
    Done,
    /// There is no such member.
    NoMember,
    /// Other members could not connect to this URL; says why.
    BadUrl(String),
    /// Another member has this URL.
    UrlTaken,
}

/// A change of the members that a client asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Takes in the member that will listen for peers at this URL.
    Add {
        /// Its peer URL.
        peer_url: String,
        /// Whether it gets a vote as soon as it has caught up.
        votes: bool,
    },
    /// Removes a member.
    Remove(u64),
    /// Gives a learner its vote.
    Promote(u64),
}

/// Why the members stay as they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberRefusal {
    /// An operator decides about them.
    Operated,
    /// There is no such member.
    NoMember,
    /// Other members could not connect to this URL; says why.
    BadUrl(String),
    /// Another member has this URL.
    UrlTaken,
    /// Too many members were added that have not started.
    TooManyAwaited,
    /// The member has a vote.
    NotLearner,
    /// The learner has not caught up, or has not started.
    Behind,
    /// No voter would be left.
    LastVoter,
    /// The connected voters would be no quorum afterwards.
    Unhealthy,
}

/// Metrics in the text format of a scraper.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetricsPage {
    /// HTTP content type of the text.
    pub content_type: &'static str,
    /// The metrics.
    pub text: String,
}

/// Says whether a temporary file may grow.
pub trait Room: Send + Sync + 'static {
    /// Whether the volume has room for some MiB more, and for the writes of clients besides.
    fn is_left(&self) -> bool;

    /// Whether the file has to go, because clients' writes are refused for want of room.
    fn is_needed(&self) -> bool {
        false
    }
}

/// A temporary file on the member's volume, for an answer that does not fit into memory. Its room is free again once this
/// is dropped.
pub struct Scratch {
    /// The file, which is empty.
    pub file: File,
    /// To be asked before more is written.
    pub room: Box<dyn Room>,
}

/// What is left of a lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimeToLive {
    /// Seconds until it expires; `None` if there is no such lease.
    pub left: Option<i64>,
    /// Seconds that it was granted.
    pub granted: i64,
    /// Its keys, if they were asked for.
    pub keys: Vec<Bytes>,
}

/// `etcdserverpb.KV`.
#[async_trait]
pub trait Kv: Send + Sync + 'static {
    /// Reads a range.
    async fn range(&self, range: Range, consistency: Consistency) -> Result<(Header, RangeResult), KeyspaceError>;

    /// Executes a transaction that only reads.
    async fn read_txn(&self, txn: Txn, consistency: Consistency) -> Result<(Header, OpResult), KeyspaceError>;

    /// Replicates a command; returns when this member has applied it.
    async fn execute(&self, command: Command) -> Result<(Header, OpResult), KeyspaceError>;
}

/// `etcdserverpb.Watch`.
pub trait Watch: Send + Sync + 'static {
    /// Begins a client's stream of watches.
    fn watch(&self) -> Box<dyn WatchStream>;
}

/// The watches of one client stream. They end when this is dropped.
#[async_trait]
pub trait WatchStream: Send {
    /// Refuses a watch of keys that the client may not read. Then the caller can say why, which [`WatchStream::create`]
    /// cannot.
    async fn permit(&mut self, _keys: &KeyRange) -> Result<(), KeyspaceError> {
        Ok(())
    }

    /// Lets the watches that come from now on begin in history that clients have compacted and the keyspace retains.
    fn read_retained(&mut self) {}

    /// Exempts its watches from the keyspace's limits. To be called before the first one.
    fn count_for_platform(&mut self) {}

    /// Takes a place for a new watch, which the caller creates at once. Says how long the next one of the stream has to wait
    /// then. `None`: the keyspace has as many watches as it may have.
    fn admit(&mut self) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    /// Begins a watch. The caller has made sure that the id is free and that the range is not empty.
    fn create(&mut self, id: WatchId, spec: WatchSpec);

    /// Ends a watch: nothing of it comes any more. `false` if there is none with this id.
    fn cancel(&mut self, id: WatchId) -> bool;

    /// Has [`WatchUpdate::Progress`] without an id come once everything up to some revision was sent to all watches of
    /// the stream, after what is already on its way to them. If some of them always have changes, one with its id may come
    /// for each watch instead.
    fn request_progress(&mut self);

    /// Has the next progress notification come now for all watches that want them, and returns those.
    fn notify_progress(&mut self) -> Vec<WatchId> {
        Vec::new()
    }

    /// Whether the leaders of all parts of the keyspace are known that these watches read.
    fn has_leader(&self) -> bool;

    /// What to send next. Nothing is lost if the future is dropped before it ends. Waits for ever without watches.
    async fn next(&mut self) -> WatchUpdate;
}

/// `etcdserverpb.Lease`.
#[async_trait]
pub trait Lease: Send + Sync + 'static {
    /// Grants a lease, with an id of the member's choice if `None`. Returns its id, and its seconds to live, which may
    /// be more than were asked for.
    async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Header, LeaseId, i64), KeyspaceError>;

    /// Revokes a lease and deletes its keys.
    async fn revoke(&self, lease: LeaseId) -> Result<Header, KeyspaceError>;

    /// Renews a lease. Returns its seconds to live; `None` if there is no such lease.
    async fn keep_alive(&self, lease: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError>;

    /// Says how long a lease has left, and which keys it has.
    async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Header, TimeToLive), KeyspaceError>;

    /// All leases, the one that expires first at the beginning.
    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError>;

    /// The leases with their granted seconds, for a snapshot without a quorum. Fails unless this member has a consistent
    /// copy of the whole keyspace.
    async fn local_leases(&self) -> Result<Vec<(LeaseId, i64)>, KeyspaceError> {
        Err(KeyspaceError::NoLeader)
    }
}

/// `etcdserverpb.Cluster`.
#[async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// The members of the cluster.
    async fn members(&self, consistency: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError>;

    /// Changes a member's peer URL.
    async fn move_member(&self, _member: u64, _peer_url: String) -> Result<MemberMove, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    /// Changes the members. Returns the id of the one that is meant.
    async fn change_members(&self, _change: MemberChange) -> Result<Result<u64, MemberRefusal>, KeyspaceError> {
        Ok(Err(MemberRefusal::Operated))
    }
}

/// `etcdserverpb.Maintenance`.
#[async_trait]
pub trait Maintenance: Send + Sync + 'static {
    /// The member's status.
    async fn status(&self) -> Result<(Header, Status), KeyspaceError>;

    /// Transfers leadership to a member. Fails with [`KeyspaceError::NotLeader`] unless this member leads.
    async fn move_leader(&self, target: u64) -> Result<Header, KeyspaceError>;

    /// Returns the space of deleted data to the volume. Reads and writes continue meanwhile.
    async fn defragment(&self) -> Result<Header, KeyspaceError>;

    /// Hashes the keyspace's history as this member has it. Members agree on it unless their states differ.
    async fn hash(&self, _query: HashQuery) -> Result<(Header, HistoryHash), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    /// Gives a temporary file, once few others are in use.
    async fn scratch(&self) -> Result<Scratch, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    /// This member's alarms. An alarm ends when its cause is gone.
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// Those of them that fail the probes. A member that lacks single values must keep its clients.
    fn health_alarms(&self) -> Vec<Alarm> {
        self.alarms()
    }

    /// The member's metrics; `None` if it exports none.
    async fn metrics(&self) -> Option<MetricsPage> {
        None
    }
}

/// `etcdserverpb.Auth`. By default there are no users, and clients need not log in.
#[async_trait]
pub trait Auth: Send + Sync + 'static {
    /// The users as this member knows them; `None` if clients need not log in. It is called for every request.
    fn guard(&self) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        Ok(None)
    }

    /// Whether this member cannot have missed an `auth enable`. If it can, [`Auth::guard`] may lack the users, and only
    /// [`Auth::users`] has them all. Look here first: the member may hear of them in between.
    fn knows_users(&self) -> bool {
        true
    }

    /// Whether the group that holds the users has a leader. Shards may serve without it.
    fn can_confirm_users(&self) -> bool {
        true
    }

    /// The users. Linearizable: with every change that was acknowledged before this was called. Serializable: as this
    /// member knows them, without other members unless it has just started.
    async fn users(&self, _consistency: Consistency) -> Result<Arc<AuthState>, KeyspaceError> {
        Ok(Arc::default())
    }

    /// Returns the users to a client that may do this, with every change that was acknowledged before. The returned users
    /// decide about it: a moment earlier there may have been none, and then everything was permitted.
    ///
    /// This default is that of a keyspace which does not know its clients. `crate::auth::access` hands it only requests of clients
    /// that need not log in. If they have to by now, it refuses, and the client asks again.
    async fn users_for(&self, _asked: althing_auth::Request<'_>) -> Result<Arc<AuthState>, KeyspaceError> {
        let users = self.users(Consistency::Linearizable).await?;
        if users.enabled() {
            return Err(althing_auth::AccessError::OldRevision.into());
        }
        Ok(users)
    }

    /// Changes the users, if they permit it to `by` at that moment; `None`: a client that has not logged in. Returns when
    /// the change is in force at every member.
    async fn change_users(
        &self,
        _by: Option<&Identity>,
        _command: AuthCommand,
    ) -> Result<Result<(), AuthError>, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    /// Refuses a client that may not do this, for calls that ask the keyspace for nothing else. What serves all clients
    /// refuses none: `crate::auth::access` gives each client a keyspace that does.
    async fn check(&self, _asked: althing_auth::Request<'_>, _consistency: Consistency) -> Result<(), KeyspaceError> {
        Ok(())
    }

    /// The user that a client's certificate names here, by its common name; `None` if it names none, or one of another
    /// keyspace. A certificate that names another keyspace ([`crate::user_and_keyspace`]) opens nothing here, with or without
    /// users.
    fn user_of<'n>(&self, common_name: &'n str) -> Option<&'n str> {
        Some(common_name)
    }

    /// Whether a certificate that names this UID may open the keyspace.
    fn has_tenant(&self, _uid: &str) -> bool {
        true
    }

    /// Whether the keyspace's settings let such a client in. It is asked for every request, and for every event of a watch.
    fn admits(&self, _credential: crate::ClusterCredential) -> bool {
        true
    }

    /// Whether the user that it names is logged in by the certificate alone. If not, a certificate only limits the keyspace.
    fn certificates_log_in(&self) -> bool {
        true
    }
}

/// What the clients of a keyspace may take of this member. By default there is no limit. It is called for every request.
pub trait Admission: Send + Sync + 'static {
    /// A request comes. Says how long it has to wait, before anything is done for it.
    ///
    /// # Errors
    /// `TooManyRequests` if that would take too long.
    fn admit(&self) -> Result<Duration, KeyspaceError> {
        Ok(Duration::ZERO)
    }

    /// A request comes without which a client would lose its leases, its watches or its login. Says how long it has to wait,
    /// which is never long.
    fn admit_vital(&self) -> Duration {
        Duration::ZERO
    }

    /// A request that was refused turns out to check whether the keyspace is healthy.
    ///
    /// # Errors
    /// `TooManyRequests` if there are too many of these, too.
    fn admit_health(&self) -> Result<(), KeyspaceError> {
        Ok(())
    }

    /// A request that was refused turns out to be a heartbeat of Kubernetes. Says how long it has to wait; `None`: it stays refused.
    fn admit_heartbeat(&self) -> Option<Duration> {
        None
    }

    /// The same for a small conditional write.
    fn admit_update(&self) -> Option<Duration> {
        None
    }

    /// Whether requests or bytes have a limit at all.
    fn is_limited(&self) -> bool {
        false
    }

    /// A piece of a request or an answer passes. Says how long `more` of it has to wait, if there is more.
    fn transfer(&self, _bytes: usize, _more: bool) -> Duration {
        Duration::ZERO
    }

    /// A connection to the shared port sends its first request, to this keyspace. It counts until the hold is dropped. `None`:
    /// the keyspace has used up its share of the member's connections.
    fn connect(&self) -> Option<MemoryHold> {
        Some(Box::new(()))
    }

    /// The same for a stream, and the keyspace's share of the memory for watches.
    fn open_stream(&self) -> Option<MemoryHold> {
        Some(Box::new(()))
    }

    /// What admits a request with this token in the keyspace's place; `None` unless the token is the platform's.
    fn for_platform(&self, _token: &[u8]) -> Option<Arc<dyn Admission>> {
        None
    }

    /// Where the memory of responses is counted, if it is.
    fn memory(&self) -> Option<&Arc<dyn ResponseMemory>> {
        None
    }
}

/// Bytes of a [`ResponseMemory`], until this is dropped.
pub type MemoryHold = Box<dyn Send + Sync>;

/// A member's budget for responses. The keyspace counts what it returns, and the API the copies that it makes.
#[async_trait]
pub trait ResponseMemory: Send + Sync + 'static {
    /// Counts bytes that cannot wait.
    fn charge(&self, bytes: usize) -> MemoryHold;

    /// Waits for room for copies of a response.
    ///
    /// # Errors
    /// `MemoryLimit` if there is none in time.
    async fn reserve(&self, bytes: usize) -> Result<MemoryHold, KeyspaceError>;

    /// Room for a large request, if the keyspace's share has some now. To wait would only leave it in the buffers of HTTP/2.
    fn receive(&self, bytes: usize) -> Option<MemoryHold>;

    /// The same for a call and its small message. Large requests take none of this room.
    fn hold_call(&self, _bytes: usize) -> Option<MemoryHold> {
        Some(Box::new(()))
    }

    /// The same for the keys of a watch.
    fn hold_watch_keys(&self, _bytes: usize) -> Option<MemoryHold> {
        Some(Box::new(()))
    }

    /// Whether streams must pause.
    fn is_overdrawn(&self) -> bool;

    /// Whether a request or a stream waits for memory.
    fn is_contended(&self) -> bool;
}

/// One keyspace, as its client port uses it. Shared as an `Arc`. The implementation limits the time of every call.
pub trait Keyspace: Kv + Watch + Lease + Cluster + Maintenance + Auth + Admission {
    /// The header of an answer given now, without a check that it is current.
    fn header(&self) -> Header;

    /// Whether this member can answer linearizable requests of this keyspace; for the health service.
    fn serving(&self) -> bool;

    /// Whether the leader of any part of the keyspace is known. Clients that send the metadata `hasleader` fail at once if
    /// not.
    fn has_leader(&self) -> bool {
        self.serving()
    }

    /// Whether [`Self::has_leader`] and each [`WatchStream::has_leader`] surely hold. While not, the streams look for themselves.
    fn has_all_leaders(&self) -> bool {
        false
    }

    /// Whether this member serves no client, because its data is damaged or not checked yet.
    fn withholds_data(&self) -> bool {
        false
    }

    /// Whether the reason for that is a takeover of etcd's data.
    fn awaits_takeover(&self) -> bool {
        false
    }

    /// Whether this member is a learner.
    fn is_learner(&self) -> bool {
        false
    }

    /// What tells it from all other keyspaces of its cluster, also from earlier ones of its name. By default it has
    /// no id.
    fn id(&self) -> Option<u32> {
        None
    }

    /// The UID of its tenant, if it has one.
    fn tenant_uid(&self) -> Option<String> {
        None
    }

    /// The revision at which its tenant has arrived, if a move from another cluster has made it.
    fn moved_in(&self) -> Option<i64> {
        None
    }
}
