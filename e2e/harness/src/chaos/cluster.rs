//! A cluster of real processes on addresses of its own: creates it, finds its leader, and compares what its members
//! hold.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use althing_admin::NodeStatus;
use althing_admin::client::AdminClient;
use althing_launcher::ClusterAdmin;
use althing_proto::etcdserverpb::RangeRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::mvccpb::KeyValue;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::clock::SkewedClock;
use super::fault::{MemberIndex, Target};
use super::hang::Hanging;
use super::member::{Common, Member};
use super::plan::Abilities;
use super::proxy::{Addresses, Network};
use super::volume::{VOLUME_BYTES, Volumes};
use crate::command::wait_until;
use crate::error::{Error, Result};

/// Number of members: with fewer no member may fail.
pub const MEMBERS: RangeInclusive<usize> = 3..=9;

/// Time limit of a status request. Stopped members never answer.
const LOOK_LIMIT: Duration = Duration::from_millis(500);
/// Time limit until all members serve again at the end. The machine may be busy with builds.
const PATIENCE: Duration = Duration::from_secs(90);
/// The first shard of the clients' keyspace. After splits it is the leftmost one.
const FIRST_SHARD: u64 = 1;
/// The cluster's id. There is no other cluster on these addresses.
const CLUSTER: &str = "00000000000000c1";

/// A running cluster.
#[derive(Debug)]
pub struct Cluster {
    pub members: Vec<Member>,
    pub network: Network,
    pub(super) common: Common,
    admins: Vec<AdminClient>,
    /// The last field, because the others use it and must be dropped first.
    runtime: Runtime,
}

impl Cluster {
    /// Starts `count` members and forms a cluster of them. `folder` receives all their files, and `flags` are given to
    /// each member.
    pub fn start(program: &Path, flags: &[String], count: usize, folder: &Path, abilities: Abilities) -> Result<Self> {
        Self::start_on(VOLUME_BYTES, program, flags, count, folder, abilities)
    }

    /// The same with volumes of another size, if each member has one of its own.
    pub fn start_on(
        volume_bytes: u64,
        program: &Path,
        flags: &[String],
        count: usize,
        folder: &Path,
        abilities: Abilities,
    ) -> Result<Self> {
        if !MEMBERS.contains(&count) {
            return Err(Error::refused(
                format!("a chaos cluster cannot have {count} members"),
                format!("choose from {} to {}", MEMBERS.start(), MEMBERS.end()),
            ));
        }
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(Error::io("start", "a runtime for the cluster's network"))?;
        let members = addresses(count)?
            .into_iter()
            .enumerate()
            .map(|(number, (host, proxies))| {
                let name = format!("chaos-{number}");
                Member::new(name.clone(), host, proxies, folder.join(name))
            })
            .collect::<Result<Vec<_>>>()?;
        let ways: Vec<Addresses> = members.iter().map(Member::addresses).collect();
        let network = Network::start(runtime.handle(), &ways)?;
        let folders: Vec<PathBuf> = members.iter().map(Member::volume).collect();
        let common = Common {
            program: program.to_owned(),
            volumes: abilities
                .volumes
                .then(|| Volumes::mount(&folders, volume_bytes))
                .transpose()?,
            clock: abilities.clocks.then(|| SkewedClock::compile(folder)).transpose()?,
            hanging: abilities.clocks.then(|| Hanging::compile(folder)).transpose()?,
            few_files: abilities.few_files,
            flags: flags.to_vec(),
        };
        let admins = members
            .iter()
            .map(|member| AdminClient::new(&member.admin_url()))
            .collect::<std::result::Result<_, _>>()
            .map_err(|error| Error::refused(error.to_string(), "see the log of the node"))?;
        let mut cluster = Self {
            members,
            network,
            common,
            admins,
            runtime,
        };
        for member in &mut cluster.members {
            member.start(&cluster.common)?;
        }
        let formed = ClusterAdmin::new(cluster.members.iter().map(Member::admin_addr)).form(CLUSTER);
        formed.map_err(|why| Error::refused(why, "see the members' logs"))?;
        Ok(cluster)
    }

    fn look(&self, member: MemberIndex) -> Option<NodeStatus> {
        if !self.members[member.0].is_running() {
            return None;
        }
        let status = self
            .runtime
            .block_on(async { timeout(LOOK_LIMIT, self.admins[member.0].status()).await });
        status.ok()?.ok()
    }

    fn serves(&self, member: MemberIndex) -> std::result::Result<(), String> {
        let name = &self.members[member.0].name;
        match self.look(member) {
            Some(status) if status.ready => Ok(()),
            Some(status) => Err(format!("{name}: {}", status.not_ready_reason)),
            None => Err(format!("{name} does not answer")),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = MemberIndex> + use<> {
        (0..self.members.len()).map(MemberIndex)
    }

    /// The member that leads the first shard of the clients' keyspace in the newest term, among those that answer.
    pub fn leader(&self) -> Option<MemberIndex> {
        self.leader_of(FIRST_SHARD)
    }

    fn leader_of(&self, group: u64) -> Option<MemberIndex> {
        self.all()
            .filter_map(|member| {
                let status = self.look(member)?;
                let shard = status
                    .shards
                    .iter()
                    .find(|shard| shard.id == group && shard.role == "Leader")?;
                Some((shard.term, member))
            })
            .max()
            .map(|(_, member)| member)
    }

    /// The member that has this role now.
    pub(crate) fn resolve(&self, target: Target) -> MemberIndex {
        let leader = self.leader().unwrap_or(MemberIndex(0));
        match target {
            Target::Leader => leader,
            Target::Follower(number) => MemberIndex((leader.0 + 1 + number) % self.members.len()),
        }
    }

    /// Starts a member unless it is running.
    pub fn start_member(&mut self, member: MemberIndex) -> Result<()> {
        self.members[member.0].start(&self.common)
    }

    /// Waits until every member serves, and compares all their data at one revision. Members that end are not restarted
    /// any more; `now` is recorded as the time of their exit.
    ///
    /// # Errors
    /// A member does not serve again, or holds different data.
    pub(crate) fn agree(&mut self, now: Duration) -> std::result::Result<i64, String> {
        self.all_serve(now)?;
        self.runtime.block_on(self.same())
    }

    /// Waits until every member serves.
    ///
    /// # Errors
    /// A member does not serve again.
    pub(crate) fn all_serve(&mut self, now: Duration) -> std::result::Result<(), String> {
        for member in self.all() {
            let serves = wait_until("every member serves again", PATIENCE, || {
                let state = &mut self.members[member.0];
                let ended = state.has_ended(now).map_err(|error| error.to_string())?;
                if ended || !state.is_running() {
                    return Ok(false);
                }
                self.serves(member).map(|()| true)
            });
            if !serves.map_err(|error| error.to_string())? {
                return Err(format!("{} has ended", self.members[member.0].name));
            }
        }
        Ok(())
    }

    async fn same(&self) -> std::result::Result<i64, String> {
        let (revision, all) = range(&self.members[0].client_url(), Look::Newest).await?;
        for member in &self.members {
            let (_, its) = range(&member.client_url(), Look::At(revision)).await?;
            compare(&all, &its).map_err(|difference| {
                format!(
                    "{} and {} differ at revision {revision}: {difference}",
                    self.members[0].name, member.name
                )
            })?;
        }
        Ok(revision)
    }

    /// As [`Cluster::agree`], for several shards. Their revisions differ, so this compares the newest data of every
    /// member. Call it only without writes under way.
    ///
    /// # Errors
    /// The members do not come to hold the same data.
    pub(crate) fn agree_at_last(&self) -> std::result::Result<i64, String> {
        let agree = wait_until("all members hold the same", PATIENCE, || {
            self.runtime.block_on(async {
                let (revision, all) = range(&self.members[0].client_url(), Look::Newest).await?;
                for member in &self.members {
                    let (_, its) = range(&member.client_url(), Look::Own).await?;
                    compare(&all, &its).map_err(|difference| format!("{}: {difference}", member.name))?;
                }
                Ok(revision)
            })
        });
        agree.map_err(|error| error.to_string())
    }

    /// The URLs of all members' admin APIs.
    pub fn admin_urls(&self) -> Vec<String> {
        self.members.iter().map(Member::admin_url).collect()
    }
}

/// Which data to read.
#[derive(Debug, Clone, Copy)]
enum Look {
    /// The newest data, linearizable.
    Newest,
    /// The data at a revision, from the member's own state.
    At(i64),
    /// The newest data in the member's own state.
    Own,
}

/// Reads all keys from a member.
async fn range(url: &str, look: Look) -> std::result::Result<(i64, Vec<KeyValue>), String> {
    let deadline = Instant::now() + PATIENCE;
    let endpoint = Endpoint::from_shared(url.to_owned()).map_err(|error| error.to_string())?;
    // A start and an end of one zero byte select every key in etcd.
    let everything = bytes::Bytes::from_static(b"\0");
    let request = RangeRequest {
        key: everything.clone(),
        range_end: everything,
        revision: match look {
            Look::At(revision) => revision,
            Look::Newest | Look::Own => 0,
        },
        serializable: match look {
            Look::Newest => false,
            Look::At(_) | Look::Own => true,
        },
        ..RangeRequest::default()
    };
    loop {
        let mut client = KvClient::new(endpoint.connect_lazy()).max_decoding_message_size(usize::MAX);
        match timeout(PATIENCE, client.range(request.clone())).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                return Ok((answer.header.unwrap_or_default().revision, answer.kvs));
            }
            // For example, the member has not reached the revision yet.
            Ok(Err(status)) if Instant::now() >= deadline => return Err(format!("{url}: {status}")),
            Err(_) => return Err(format!("{url}: no answer")),
            Ok(Err(_)) => tokio::time::sleep(LOOK_LIMIT).await,
        }
    }
}

fn compare(one: &[KeyValue], other: &[KeyValue]) -> std::result::Result<(), String> {
    let show = |kv: Option<&KeyValue>| {
        kv.map_or_else(
            || "nothing".to_owned(),
            |kv| {
                format!(
                    "{} at {} (created {}, version {}, {} bytes)",
                    String::from_utf8_lossy(&kv.key),
                    kv.mod_revision,
                    kv.create_revision,
                    kv.version,
                    kv.value.len()
                )
            },
        )
    };
    match (0..one.len().max(other.len())).find(|at| one.get(*at) != other.get(*at)) {
        None => Ok(()),
        Some(at) => Err(format!("{} and {}", show(one.get(at)), show(other.get(at)))),
    }
}

/// Addresses for the members of one cluster and their proxies, which no other cluster uses: all of 127.0.0.0/8 is
/// loopback, so ports can be fixed.
pub(super) fn addresses(count: usize) -> Result<Vec<(Ipv4Addr, [Ipv4Addr; 2])>> {
    let host = || althing_launcher::reserve_host().map_err(Error::io("reserve", "a loopback address"));
    (0..count).map(|_| Ok((host()?, [host()?, host()?]))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_members_and_no_two_clusters_share_an_address() {
        let mut all: Vec<_> = (0..3)
            .flat_map(|_| addresses(*MEMBERS.end()).unwrap())
            .flat_map(|(host, proxies)| [host, proxies[0], proxies[1]])
            .collect();
        let count = all.len();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), count);
    }

    #[test]
    fn a_difference_is_named() {
        let kv = |key: &str, mod_revision| KeyValue {
            key: key.to_owned().into(),
            mod_revision,
            ..KeyValue::default()
        };
        assert_eq!(compare(&[kv("a", 1)], &[kv("a", 1)]), Ok(()));
        assert_eq!(
            compare(&[kv("a", 1), kv("b", 2)], &[kv("a", 1)]).unwrap_err(),
            "b at 2 (created 0, version 0, 0 bytes) and nothing"
        );
    }
}
