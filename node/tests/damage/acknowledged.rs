//! What a member has acknowledged, and whether it still serves that.

use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthUserListRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
};
use althing_api::pb::mvccpb::KeyValue;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The keys of each shard begin with one of these.
pub(super) const PREFIXES: [&str; 4] = ["a", "b", "c", "d"];

pub(super) type KeyValues = BTreeMap<Bytes, KeyValue>;

/// Made of the requests and their responses, never of reads.
#[derive(Clone, Default)]
pub(super) struct AcknowledgedData {
    pub(super) revision: i64,
    pub(super) keys: KeyValues,
    /// An earlier revision, with its keys.
    pub(super) past: (i64, KeyValues),
    pub(super) leases: BTreeSet<i64>,
    pub(super) users: BTreeSet<String>,
}

/// The worse one is the greater.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mismatch {
    Refused,
    Wrong(String),
}

impl From<Status> for Mismatch {
    fn from(status: Status) -> Self {
        // These say that a revision or a lease does not exist.
        if [Code::OutOfRange, Code::NotFound].contains(&status.code()) {
            Self::Wrong(status.message().to_owned())
        } else {
            Self::Refused
        }
    }
}

fn require(is_right: bool, what: &str) -> Result<(), Mismatch> {
    is_right.then_some(()).ok_or_else(|| Mismatch::Wrong(what.to_owned()))
}

async fn compare_keys(channel: &Channel, prefix: &str, revision: i64, keys: &KeyValues) -> Result<(), Mismatch> {
    let (key, range_end) = (Bytes::from(prefix.to_owned()), Bytes::from(format!("{prefix}~")));
    let expected = keys.range(key.clone()..range_end.clone()).map(|(_, kv)| kv);
    let request = RangeRequest {
        key,
        range_end,
        revision,
        ..RangeRequest::default()
    };
    let found = KvClient::new(channel.clone())
        .max_decoding_message_size(usize::MAX)
        .range(request)
        .await?
        .into_inner();
    require(found.kvs.iter().eq(expected), "keys")
}

impl AcknowledgedData {
    /// Asks for each part by itself, so that an error in one hides no wrong response in another.
    pub(super) async fn compare(&self, channel: &Channel) -> Result<(), Mismatch> {
        let [a, b, c, d] = PREFIXES.map(|prefix| self.compare_shard(channel, prefix));
        let parts: [_; 6] = tokio::join!(a, b, c, d, self.compare_leases(channel), self.compare_users(channel)).into();
        parts.into_iter().max().unwrap()
    }

    async fn compare_shard(&self, channel: &Channel, prefix: &str) -> Result<(), Mismatch> {
        compare_keys(channel, prefix, 0, &self.keys).await?;
        compare_keys(channel, prefix, self.past.0, &self.past.1).await?;
        let request = PutRequest {
            key: prefix.to_owned().into(),
            ..PutRequest::default()
        };
        let put = KvClient::new(channel.clone()).put(request).await?.into_inner();
        require(put.header.unwrap().revision > self.revision, "the next revision")
    }

    async fn compare_leases(&self, channel: &Channel) -> Result<(), Mismatch> {
        let mut client = LeaseClient::new(channel.clone());
        let listed = client.lease_leases(LeaseLeasesRequest {}).await?.into_inner().leases;
        require(self.leases == listed.iter().map(|lease| lease.id).collect(), "leases")?;
        let with_keys: BTreeSet<_> = self.keys.values().map(|kv| kv.lease).collect();
        for &id in self.leases.intersection(&with_keys) {
            let mut keys = client
                .lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true })
                .await?
                .into_inner()
                .keys;
            keys.sort();
            let expected = self.keys.values().filter(|kv| kv.lease == id).map(|kv| &kv.key);
            require(keys.iter().eq(expected), "the keys of a lease")?;
        }
        Ok(())
    }

    async fn compare_users(&self, channel: &Channel) -> Result<(), Mismatch> {
        let listed = AuthClient::new(channel.clone())
            .user_list(AuthUserListRequest {})
            .await?;
        require(self.users == listed.into_inner().users.into_iter().collect(), "users")
    }
}
