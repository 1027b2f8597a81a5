//! Chooses the member with etcd's newest data, and has it load the default keyspace.

use super::database::EtcdDatabase;
use super::refuse;
use super::source::EtcdData;
use crate::diagnostics::descriptions::Question;
use crate::node::Node;
use crate::platform::Scheduler;
use crate::platform::member::Member;
use crate::service::quota::spec_of;
use crate::service::takeover_gate::{TakeoverOffer, TakeoverStatus};
use althing_api::keyspace::{Identity, ROOT};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::member_info::MemberInfo;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::KeyspaceSpec;
use althing_shard::route::ReadConsistency;
use althing_shard::scheduler::Limits;
use althing_store::KeyspaceError;
use althing_store::load::{BATCH_BYTES, revision_after};
use althing_store::ops::{KeyRange, OpError, Range, Revision};
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::task::block_in_place;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

type Attempt<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Repeats a step for as long as the process runs: members may be down for any time. Logs each new obstacle.
async fn persist<T, F: Future<Output = Attempt<T>>>(step: impl Fn() -> F) -> T {
    let mut told = String::new();
    loop {
        let reason = match step().await {
            Ok(done) => return done,
            Err(error) => error.to_string(),
        };
        if reason != told {
            tracing::info!(reason, "the takeover of etcd's data waits");
            told = reason;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// The member that loads; `None` if two members have different keys after the same entry.
fn newest(offers: &BTreeMap<MemberId, TakeoverOffer>) -> Option<MemberId> {
    let agree = offers.values().all(|one| {
        offers
            .values()
            .all(|other| one.position != other.position || one == other)
    });
    let (member, _) = offers.iter().max_by_key(|(member, offer)| (offer.position, **member))?;
    agree.then_some(*member)
}

/// Whether this member has to load; `false` once another one has.
async fn is_chosen(node: &Node, scheduler: &Scheduler) -> Attempt<io::Result<bool>> {
    // After a linearizable read the list has all founders.
    scheduler.state().await?;
    let (mut offers, mut missing) = (BTreeMap::new(), Vec::new());
    for (member, info) in node.layer.local.store(GroupId::META)?.members() {
        match Question::Takeover.ask(&node.layer.platform, member).await {
            Ok(TakeoverStatus::Done) => return Ok(Ok(false)),
            Ok(TakeoverStatus::Offers(offer)) => offers.extend([(member, offer)]),
            Ok(TakeoverStatus::Preparing) | Err(_) => missing.push(MemberInfo::decode(&info).name),
        }
    }
    if !missing.is_empty() {
        return Err(format!("{} may have newer data", missing.join(", ")).into());
    }
    match newest(&offers) {
        Some(member) if member == node.member.node.me => Ok(Ok(true)),
        Some(member) => Err(format!("member {member} has the newest data, and loads it").into()),
        None => Ok(refuse(
            "the members have different keys at the same Raft index; empty all data directories, and restore one snapshot for all",
        )),
    }
}

/// Ends when the keyspace has etcd's data, and this member knows its users.
pub(super) async fn complete(node: &Node, data: &EtcdData) -> io::Result<()> {
    let router = KeyspaceRouter::new(KeyspaceId::DEFAULT, &node.layer);
    let scheduler = Scheduler::new(&node.layer, Limits::PRODUCTION);
    let loads = persist(|| is_chosen(node, &scheduler)).await?;
    if loads && persist(|| begin(node, &router, &scheduler)).await {
        load(node, &router, &scheduler, data).await?;
    }
    let (Revision(revision), _) = persist(|| async {
        router.users().await?;
        Ok(router
            .range(Range::of(KeyRange::Single("\0".into())), ReadConsistency::Linearizable)
            .await?)
    })
    .await;
    if loads && revision < data.offer.revision {
        return refuse("something else has written to the keyspace, through the admin port");
    }
    Ok(())
}

/// Closes the keyspace for the load; `false` if an earlier process has ended that.
async fn begin(node: &Node, router: &KeyspaceRouter<Member>, scheduler: &Scheduler) -> Attempt<bool> {
    let state = scheduler.state().await?;
    let record = state
        .keyspaces
        .get(&KeyspaceId::DEFAULT)
        .ok_or("there is no shard map yet")?;
    if !record.loading {
        match router.begin_load().await {
            Err(KeyspaceError::Op(OpError::NotLoading)) => return Ok(false),
            begun => begun?,
        };
        let spec = KeyspaceSpec {
            loading: true,
            ..spec_of(record)
        };
        scheduler
            .change(state.put_keyspace(&record.name, &spec)?, state.version)
            .await?;
    }
    let shard_map = node.layer.shard_maps.fresh().await;
    shard_map
        .table(KeyspaceId::DEFAULT)
        .filter(|table| table.loading)
        .ok_or("the shard map is not current")?;
    Ok(true)
}

async fn load(node: &Node, router: &KeyspaceRouter<Member>, scheduler: &Scheduler, data: &EtcdData) -> io::Result<()> {
    tracing::info!("this member loads etcd's data");
    let rows = data.rows();
    let users = block_in_place(|| EtcdDatabase::open(&rows.file)?.users())?;
    let root = Identity {
        user: ROOT.to_owned(),
        since: None,
    };
    let restored = persist(|| async { Ok(router.change_users(Some(&root), &users).await?) }).await;
    restored.or_else(|refusal| refuse(refusal.to_string()))?;
    let mut batches = block_in_place(|| rows.batches())?;
    while let Some(batch) = block_in_place(|| batches.next()) {
        for part in batch?.split(BATCH_BYTES) {
            let loaded = persist(|| async {
                if let Some(why) = node.member.volume.writes_refused() {
                    return Err(why.into());
                }
                if let Some(why) = node.member.memory_limit.writes_refused() {
                    return Err(why.into());
                }
                match router.load(&part).await {
                    // An earlier process has loaded everything, and has not recorded that in the shard map.
                    Ok(()) | Err(KeyspaceError::Op(OpError::NotLoading)) => Ok(Ok(())),
                    Err(error @ (KeyspaceError::TooLarge | KeyspaceError::Op(OpError::Stale))) => {
                        Ok(refuse(format!("a key cannot be loaded: {error}")))
                    }
                    Err(error) => Err(error.into()),
                }
            });
            loaded.await?;
        }
    }
    let (mut revision, mut compacted) = (Revision(data.offer.revision), Revision(data.compacted));
    let members = node
        .member
        .stores
        .get(GroupId::META)
        .map_or(0, |meta| meta.members().len());
    // `--force-new-cluster`: the members that are left out may have had later revisions.
    if members < data.members.len() {
        revision = revision_after(revision, crate::clock::wall_time());
        compacted = revision;
    }
    persist(|| async { Ok(router.end_load(scheduler, revision, compacted).await?) }).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_term_beats_a_longer_log_and_equal_logs_must_have_equal_keys() {
        let of = |offers: [((u64, u64), u32); 3]| {
            let offers = offers.map(|(position, checksum)| TakeoverOffer {
                position,
                revision: 7,
                checksum,
            });
            newest(&(1..).map(MemberId).zip(offers).collect())
        };
        assert_eq!(of([((2, 90), 1), ((3, 51), 2), ((3, 50), 3)]), Some(MemberId(2)));
        assert_eq!(of([((1, 3), 1), ((1, 3), 1), ((1, 3), 2)]), None);
    }
}
