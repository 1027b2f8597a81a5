//! Clients of many keyspaces beside the workload of `default`. Each creates a keyspace, reaches it by its port or its host name at
//! any member, and may drop it for another one. Each value carries its keyspace's name.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use althing_admin::client::AdminClient;
use althing_admin::{KeyspaceRequest, Partitioning};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse, ResponseHeader};
use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use super::member::Member;
use crate::error::{Error, Result};

/// Time between two rounds of a client, each a put and a range.
const PERIOD: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit until every member serves every keyspace after the faults.
const LAST_LIMIT: Duration = Duration::from_secs(90);
/// Every fourth client drops its keyspace after so many rounds.
const ROUNDS_BEFORE_DROP: usize = 12;
const FIRST_PORT: u16 = 4_000;
/// The keys of all tenants begin so, and no key of the workload does.
const PREFIX: &str = "tenant/";

type Outcome<T> = std::result::Result<T, String>;

struct Members {
    admins: Vec<AdminClient>,
    client_urls: Vec<String>,
    stop: AtomicBool,
}

/// The running thread.
pub(super) struct TenantClients {
    members: Arc<Members>,
    thread: JoinHandle<Outcome<usize>>,
}

impl TenantClients {
    pub(super) fn start(members: &[Member], count: u16) -> Result<Self> {
        let admins = members.iter().map(|member| AdminClient::new(&member.admin_url()));
        let members = Arc::new(Members {
            admins: admins
                .collect::<std::result::Result<_, _>>()
                .map_err(|error| Error::refused(error.to_string(), "see the log of the node"))?,
            client_urls: members.iter().map(Member::client_url).collect(),
            stop: AtomicBool::new(false),
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::io("start", "a runtime for tenants"))?;
        let shared = Arc::clone(&members);
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                let written = join_all((0..count).map(|number| shared.run(number))).await;
                let written = written.into_iter().sum::<Outcome<usize>>()?;
                shared.check_default().await.map(|()| written)
            })
        });
        Ok(Self { members, thread })
    }

    /// To be called when all members serve. Returns the number of acknowledged puts, or the first violation.
    pub(super) fn finish(self) -> Outcome<usize> {
        self.members.stop.store(true, Ordering::Release);
        let ended = self.thread.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

async fn all_keys(channel: &Channel) -> Option<RangeResponse> {
    let request = RangeRequest {
        key: PREFIX.into(),
        range_end: PREFIX.replace('/', "0").into(),
        ..RangeRequest::default()
    };
    let response = timeout(REQUEST_TIMEOUT, KvClient::new(channel.clone()).range(request)).await;
    Some(response.ok()?.ok()?.into_inner())
}

/// What the client of one keyspace knows.
struct TenantClient {
    name: String,
    wanted: KeyspaceRequest,
    /// One for each member.
    channels: Vec<Channel>,
    exists: bool,
    acknowledged: BTreeSet<Bytes>,
    revision: i64,
    term: u64,
}

impl TenantClient {
    fn saw(&mut self, header: Option<ResponseHeader>) -> Outcome<u64> {
        let header = header.unwrap_or_default();
        if header.revision < self.revision {
            return Err(format!(
                "{}: revision {} follows {}",
                self.name, header.revision, self.revision
            ));
        }
        (self.revision, self.term) = (header.revision, self.term.max(header.raft_term));
        Ok(header.raft_term)
    }

    async fn create(&mut self, admins: &[AdminClient]) {
        for admin in admins {
            if !self.exists {
                let made = timeout(REQUEST_TIMEOUT, admin.put_keyspace(&self.name, &self.wanted)).await;
                self.exists = matches!(made, Ok(Ok(_)));
            }
        }
    }

    async fn put(&mut self, member: usize, round: usize) -> Outcome<()> {
        let key = Bytes::from(format!("{PREFIX}{}/{round}", round % 2));
        let request = PutRequest {
            key: key.clone(),
            value: self.name.clone().into(),
            ..PutRequest::default()
        };
        let mut kv = KvClient::new(self.channels[member].clone());
        if let Ok(Ok(response)) = timeout(REQUEST_TIMEOUT, kv.put(request)).await {
            self.acknowledged.insert(key);
            self.saw(response.into_inner().header)?;
        }
        Ok(())
    }

    /// Returns the term of the response, if there is one.
    async fn read(&mut self, member: usize) -> Outcome<Option<u64>> {
        let Some(found) = all_keys(&self.channels[member]).await else {
            return Ok(None);
        };
        if let Some(kv) = found.kvs.iter().find(|kv| kv.value != self.name) {
            return Err(format!("{} has a key of {:?} at member {member}", self.name, kv.value));
        }
        let keys: BTreeSet<Bytes> = found.kvs.into_iter().map(|kv| kv.key).collect();
        if let Some(lost) = self.acknowledged.difference(&keys).next() {
            return Err(format!("{} has lost {lost:?} at member {member}", self.name));
        }
        self.saw(found.header).map(Some)
    }
}

impl Members {
    fn channel(url: &str, host: &str) -> Outcome<Channel> {
        let endpoint = Endpoint::from_shared(url.to_owned()).map_err(|error| error.to_string())?;
        let origin = format!("http://{host}")
            .parse()
            .map_err(|_| format!("{host} is no host name"))?;
        Ok(endpoint.origin(origin).connect_lazy())
    }

    /// Keyspaces that are dropped have no port: a member that has missed the drop would serve the old one there.
    fn client(&self, number: u16, generation: usize) -> Outcome<TenantClient> {
        let name = format!("t{number}-{generation}");
        let port = (number % 4 == 1).then_some(FIRST_PORT + number);
        let shards = 1 + u32::from(number % 6 == 2);
        let channel = |url: &String| match (port, url.rsplit_once(':')) {
            (Some(port), Some((host, _))) => Self::channel(&format!("{host}:{port}"), "any"),
            (None, _) | (_, None) => Self::channel(url, &name),
        };
        Ok(TenantClient {
            channels: self.client_urls.iter().map(channel).collect::<Outcome<_>>()?,
            name,
            wanted: KeyspaceRequest {
                shards,
                replicas: [None, Some(3), Some(1), Some(3), None][usize::from(number % 5)],
                partitioning: (shards > 1).then(|| Partitioning::Range {
                    split_keys: vec![format!("{PREFIX}1")],
                }),
                port,
                ..KeyspaceRequest::default()
            },
            exists: false,
            acknowledged: BTreeSet::new(),
            revision: 0,
            term: 0,
        })
    }

    async fn run(&self, number: u16) -> Outcome<usize> {
        let (mut client, mut written, count) = (self.client(number, 0)?, 0, self.admins.len());
        let mut round = 0;
        while !self.stop.load(Ordering::Acquire) {
            round += 1;
            sleep(PERIOD).await;
            client.create(&self.admins).await;
            if !client.exists {
                continue;
            }
            let member = (usize::from(number) + round) % count;
            client.put(member, round).await?;
            client.read((member + 1) % count).await?;
            if number % 4 == 3 && round % ROUNDS_BEFORE_DROP == 0 {
                written += client.acknowledged.len();
                join_all(
                    self.admins
                        .iter()
                        .map(|admin| timeout(REQUEST_TIMEOUT, admin.drop_keyspace(&client.name))),
                )
                .await;
                // It must not end up in `default`.
                client.put(member, round + 1).await?;
                client = self.client(number, round)?;
            }
        }
        let end = Instant::now() + LAST_LIMIT;
        for member in (0..count).chain(0..count) {
            while !client.exists || client.read(member).await?.is_none_or(|term| term < client.term) {
                if Instant::now() > end {
                    return Err(format!(
                        "member {member} does not serve {} in term {}",
                        client.name, client.term
                    ));
                }
                sleep(PERIOD).await;
                client.create(&self.admins).await;
            }
        }
        Ok(written + client.acknowledged.len())
    }

    async fn check_default(&self) -> Outcome<()> {
        let (channel, end) = (
            Self::channel(&self.client_urls[0], "127.0.0.1")?,
            Instant::now() + LAST_LIMIT,
        );
        while Instant::now() < end {
            match all_keys(&channel).await.map(|found| found.kvs.into_iter().next()) {
                Some(Some(kv)) => return Err(format!("a put of {:?} has reached the default keyspace", kv.value)),
                Some(None) => return Ok(()),
                None => sleep(PERIOD).await,
            }
        }
        Err("the default keyspace cannot be read".to_owned())
    }
}
