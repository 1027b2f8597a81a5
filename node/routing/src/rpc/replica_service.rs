//! Carries out the scheduler's commands to this member about its replicas.

use crate::health::{VitalsQuery, relay};
use crate::keyspace::access_floor::{AccessFloor, FloorQuery};
use crate::keyspace::quota::SizesQuery;
use crate::platform::{Env, GroupRequest, Platform};
use crate::queue::within;
use crate::replicas::encoding;
use crate::replicas::lifecycle::{self, LifecycleError};
use crate::request_layer::RequestLayer;
use crate::rpc::replica_command::{ReplicaCommand, ReplicaReport, StepDto, source, spec_of};
use crate::rpc::replica_query::ReplicaQuery;
use crate::scheduler::LOOK_TIMEOUT;
use crate::scheduler::report::Reporter;
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId};
use althing_shard::Event;
use althing_shard::load::RequestReservoir;
use althing_store::ops::{Revision, TxnId};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a command for a busy replica waits before it is refused. If it were refused at once, the scheduler would
/// repeat it at once, for as long as the disk hangs.
const BUSY_WAIT: Duration = Duration::from_secs(1);

/// Carries out commands. They may wait for the disk, so they belong where no socket is served.
pub struct ReplicaService<P> {
    layer: Arc<RequestLayer<P>>,
    reporter: Reporter<P>,
    busy: BusyReplicas,
    requests: Option<Arc<Mutex<RequestReservoir>>>,
}

/// Groups whose replica comes, goes or is made durable here.
#[derive(Default)]
struct BusyReplicas(Mutex<BTreeSet<GroupId>>);

/// A group's replica is busy for as long as this lives. The scheduler repeats its commands every few seconds, and a
/// disk may keep the first one waiting for hours: the others must not gather behind it.
struct Busy<'a> {
    groups: &'a Mutex<BTreeSet<GroupId>>,
    group: GroupId,
}

impl BusyReplicas {
    async fn keep(&self, env: &impl Env, group: u64) -> Result<Busy<'_>, String> {
        let group = GroupId(group);
        if let Some(busy) = self.try_keep(group) {
            return Ok(busy);
        }
        env.sleep(BUSY_WAIT).await;
        self.try_keep(group)
            .ok_or_else(|| format!("the replica of group {group} is busy with what was asked before"))
    }

    fn try_keep(&self, group: GroupId) -> Option<Busy<'_>> {
        let groups = &self.0;
        if !groups.lock().insert(group) {
            return None;
        }
        Some(Busy { groups, group })
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        let mut groups = self.groups.lock();
        groups.remove(&self.group);
    }
}

impl<P: Platform> ReplicaService<P> {
    /// The service of a member.
    #[must_use]
    pub fn new(layer: Arc<RequestLayer<P>>) -> Self {
        Self {
            reporter: Reporter::new(layer.platform.clone()),
            layer,
            busy: BusyReplicas::default(),
            requests: None,
        }
    }

    /// Reports the load too, from the requests that are offered to this reservoir.
    #[must_use]
    pub fn with_load(mut self, requests: Arc<Mutex<RequestReservoir>>) -> Self {
        self.requests = Some(requests);
        self
    }

    /// Carries out a command in its JSON form. Returns the report in the same form.
    pub async fn answer(&self, json: &Bytes) -> Bytes {
        let platform = &self.layer.platform;
        let report = match serde_json::from_slice(json) {
            Ok(command) => self.carry_out(command).await.unwrap_or_else(ReplicaReport::No),
            Err(error) => {
                if let Ok(query) = serde_json::from_slice::<SizesQuery>(json) {
                    return query.answer(platform);
                }
                if let Ok(query) = serde_json::from_slice::<ReplicaQuery>(json) {
                    return query.answer(platform);
                }
                if let Ok(query) = serde_json::from_slice::<VitalsQuery>(json) {
                    return query.answer(platform).unwrap_or_default();
                }
                if let Ok(query) = serde_json::from_slice::<FloorQuery>(json) {
                    return encoding::json(&query.answer(platform).await);
                }
                if let Some(response) = relay::answer(platform, json.clone()).await {
                    return response;
                }
                ReplicaReport::No(format!("not understood: {error}"))
            }
        };
        encoding::json(&report)
    }

    async fn carry_out(&self, command: ReplicaCommand) -> Result<ReplicaReport, String> {
        let platform = &self.layer.platform;
        match command {
            ReplicaCommand::Observe { known } => {
                // The scheduler waits no longer, and asks for another report soon.
                let view = within(self.reporter.view(&known), platform.sleep(LOOK_TIMEOUT)).await;
                let mut view = view.ok_or_else(|| "this member takes too long to look at its groups".to_owned())?;
                view.load = self.requests.as_ref().map(|requests| {
                    let map = self.layer.shard_maps.current();
                    let mut requests = requests.lock();
                    requests.take(&map.state, platform.now())
                });
                view.capacity = platform.capacity();
                return Ok(ReplicaReport::View(Box::new(view)));
            }
            ReplicaCommand::Open { group } => {
                let _busy = self.busy.keep(platform, group).await?;
                self.open(GroupId(group)).await?;
            }
            ReplicaCommand::Create {
                group,
                shard_range,
                sequenced,
            } => {
                let _busy = self.busy.keep(platform, group).await?;
                let (shard_range, source) = (shard_range.into(), source(sequenced));
                let created = lifecycle::create(platform, GroupId(group), shard_range, source).await;
                created.map_err(text)?;
            }
            ReplicaCommand::Close {
                group,
                incarnation,
                last,
            } => {
                let _busy = self.busy.keep(platform, group).await?;
                let ends_at = last.map(LogPosition::from);
                let closed = lifecycle::close(platform, GroupId(group), incarnation, ends_at).await;
                closed.map_err(text)?;
            }
            ReplicaCommand::Configure {
                group,
                step,
                expected,
                context,
            } => {
                if matches!(step, StepDto::AddLearner(_)) {
                    let _busy = self.busy.keep(platform, group).await?;
                    // The log may have to be truncated first: it must not hold what a newcomer cannot apply.
                    let group = GroupId(group);
                    let position = platform.checkpoint(group).await.map_err(text)?.position;
                    platform.tell(Event::Checkpointed { group, position });
                }
                let configure = GroupRequest::Configure {
                    step: step.into(),
                    context: self.with_floor(GroupId(group), context.into(), Index(expected))?,
                    expected: Index(expected),
                };
                self.ask(group, configure).await?;
            }
            ReplicaCommand::Transfer { group, to } => {
                let to = to.map(MemberId);
                self.ask(group, GroupRequest::Transfer { to }).await?;
            }
            ReplicaCommand::Reads { group, spec } => {
                self.ask(group, GroupRequest::SetReads { spec: spec_of(spec) }).await?;
            }
            ReplicaCommand::IsOver { nonce, number } => {
                let member = platform.me();
                if self.layer.cross_shard.runs(TxnId { member, nonce, number }) {
                    return Err("it is under way".to_owned());
                }
            }
            ReplicaCommand::ConfirmSealed { group, at } => {
                let _busy = self.busy.keep(platform, group).await?;
                self.confirm(GroupId(group), at.into()).await?;
            }
            ReplicaCommand::StartSequencer { group, above } => {
                let started = self.layer.sequencers.start(GroupId(group), Revision(above)).await;
                started.map_err(|error| error.to_string())?;
            }
        }
        Ok(ReplicaReport::Done)
    }

    /// A new entry of a shard's member table inherits the [`AccessFloor`].
    fn with_floor(&self, group: GroupId, context: Bytes, expected: Index) -> Result<Bytes, String> {
        let store = self
            .layer
            .platform
            .store(group)
            .filter(|store| store.applied().config.index >= expected);
        let store = store.ok_or_else(|| format!("group {group} has not come to entry {expected} yet"))?;
        let floor = AccessFloor::of_shard::<P>(&store);
        Ok(if context.is_empty() || floor == AccessFloor::default() {
            context
        } else {
            floor.written_into(&context)
        })
    }

    async fn open(&self, group: GroupId) -> Result<(), String> {
        let mut map = self.layer.shard_maps.latest().map_err(|error| error.to_string())?;
        if !map.state.shards.contains_key(&group) {
            map = self.layer.shard_maps.fresh().await;
        }
        // Its votes here may be forgotten, once the map has done with the group.
        if map.state.is_forgotten(group) {
            return Err(format!("the map has done with shard {group}"));
        }
        let shard = map.state.shards.get(&group);
        let is_split_off = shard
            .ok_or_else(|| format!("this member's map lacks shard {group}"))?
            .parent
            .is_some();
        drop(map);
        lifecycle::open_replica(&self.layer.platform, group, is_split_off)
            .await
            .map_err(text)
    }

    async fn ask(&self, group: u64, request: GroupRequest) -> Result<(), String> {
        let asked = self.layer.platform.ask(GroupId(group), request).await;
        asked.map(|_| ()).map_err(|error| error.to_string())
    }

    /// Makes a group durable, if it is there already. The scheduler asks again, and sees the result.
    async fn confirm(&self, group: GroupId, at: LogPosition) -> Result<(), String> {
        let store = self.layer.local.store(group).map_err(|error| error.to_string())?;
        if store.applied().position.index < at.index {
            return Err(format!("group {group} has not come to entry {} yet", at.index));
        }
        let covered = self.layer.platform.checkpoint(group).await.map_err(text)?;
        self.layer.platform.set_durable(group, covered.position);
        Ok(())
    }
}

/// Errors are for people; the scheduler sees the result in the next report.
fn text(error: LifecycleError) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::Now;
    use futures::executor::block_on;
    use futures::future::join;

    /// Time stands still, so that every wait is over at once.
    struct NoTime;

    impl Env for NoTime {
        fn now(&self) -> Now {
            Now(0)
        }

        /// Lets another future of the same task go on first.
        async fn sleep(&self, _wait: Duration) {
            let mut yielded = false;
            std::future::poll_fn(|context| {
                if std::mem::replace(&mut yielded, true) {
                    return std::task::Poll::Ready(());
                }
                context.waker().wake_by_ref();
                std::task::Poll::Pending
            })
            .await;
        }

        fn wall_seconds(&self) -> u64 {
            0
        }
    }

    #[test]
    fn a_command_for_a_busy_replica_waits_for_a_moment_and_is_refused_if_it_still_is() {
        let replicas = BusyReplicas::default();
        let first = block_on(replicas.keep(&NoTime, 7)).unwrap();
        assert!(block_on(replicas.keep(&NoTime, 8)).is_ok(), "another group's");
        assert!(block_on(replicas.keep(&NoTime, 7)).is_err());
        let (kept, ()) = block_on(join(replicas.keep(&NoTime, 7), async { drop(first) }));
        assert!(kept.is_ok());
    }
}
