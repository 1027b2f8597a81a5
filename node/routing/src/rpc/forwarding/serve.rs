//! Answers a batch at its shard's leader.

use super::message::{BatchKind, RequestBatch, decode_range};
use crate::limits::tenants::memory::{Reservation, UNCOUNTED_BYTES};
use crate::limits::write_admission::{WriteCost, copied_keys};
use crate::platform::Platform;
use crate::replicas::local::{executed, refused};
use crate::request_layer::RequestLayer;
use crate::rpc::message::{ReadTerms, ShardResponse};
use althing_raft::ids::GroupId;
use althing_store::codec::decode_command;
use althing_store::ops::{KeyRange, OpResult, Range};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use futures::future::join_all;

/// Nothing has happened, and the caller repeats the request outside of a batch.
const SEND_ALONE: ShardResponse = ShardResponse::Failure(KeyspaceError::TooLarge);
/// Bytes that the responses of even a short batch may have.
const RESPONSE_ROOM_MIN: usize = 64 << 10;

impl<P: Platform> RequestLayer<P> {
    pub(crate) async fn answer_batch(
        &self,
        group: GroupId,
        batch: RequestBatch,
    ) -> Result<Vec<ShardResponse>, KeyspaceError> {
        self.local.led_term(group)?;
        let items = batch.items.into_iter();
        let ranges = match batch.kind {
            BatchKind::Writes => return Ok(join_all(items.map(|command| self.write_small(group, command))).await),
            BatchKind::Reads => items.map(|key| Range::of(KeyRange::Single(key))).collect(),
            BatchKind::Ranges => items
                .map(decode_range)
                .collect::<Result<_, _>>()
                .map_err(|_| KeyspaceError::Stopped)?,
        };
        self.read_small(group, ranges).await
    }

    /// A command that would wait for the memory of its response must not hold up the others.
    async fn write_small(&self, group: GroupId, command: Bytes) -> ShardResponse {
        let (Ok(decoded), Ok(store)) = (decode_command(command.clone()), self.local.store(group)) else {
            return SEND_ALONE;
        };
        if store.single_keys_bytes(&decoded) > UNCOUNTED_BYTES || !copied_keys(&decoded).is_empty() {
            return SEND_ALONE;
        }
        let cost = WriteCost::of(&decoded, command.len());
        if let Err(refusal) = self.admission.admit(group, &decoded, command.len(), cost).await {
            return executed(Err(refusal));
        }
        let counted = |mut answer| {
            self.local
                .count_response(group, Reservation::default(), &mut answer)
                .map(|()| answer)
        };
        executed(self.local.execute(group, command).await.and_then(counted))
    }

    async fn read_small(&self, group: GroupId, ranges: Vec<Range>) -> Result<Vec<ShardResponse>, KeyspaceError> {
        let upto = self.settled_reads.upto(group, &[self.platform.me()]).await?;
        let upto = upto.ok_or(KeyspaceError::NotLeader)?;
        let terms = ReadTerms {
            settled: true,
            ..ReadTerms::default()
        };
        let (store, count) = (self.local.store(group)?, ranges.len());
        // The caller has reserved no memory for a batch.
        let mut room = Some((count * UNCOUNTED_BYTES as usize).max(RESPONSE_ROOM_MIN));
        let mut responses = Vec::with_capacity(count);
        for range in ranges {
            if !matches!(range.keys, KeyRange::Single(_)) && !store.is_small_range(&range) {
                responses.push(SEND_ALONE);
                continue;
            }
            let found = self.local.range_applied(group, terms, &range).await;
            let answer = found.map(|found| {
                found.map_or_else(refused, |(revision, found)| {
                    let found = OpResult::Range(found);
                    room = room.and_then(|room| room.checked_sub(found.bytes()));
                    CommandResult {
                        revision: revision.max(upto),
                        result: Ok(found),
                    }
                })
            });
            if room.is_none() {
                break;
            }
            responses.push(executed(answer));
        }
        responses.resize(count, SEND_ALONE);
        Ok(responses)
    }
}
