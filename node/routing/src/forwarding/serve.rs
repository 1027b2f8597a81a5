//! Answers a batch at its shard's leader.

use super::message::{BatchKind, RequestBatch};
use crate::local::{executed, refused};
use crate::message::{ReadTerms, ShardResponse};
use crate::platform::Platform;
use crate::request_layer::RequestLayer;
use crate::tenants::memory::UNCOUNTED_BYTES;
use althing_raft::ids::GroupId;
use althing_store::ops::{KeyRange, OpResult, Range};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use futures::future::join_all;
use std::time::Duration;

impl<P: Platform> RequestLayer<P> {
    pub(crate) async fn answer_batch(
        &self,
        group: GroupId,
        batch: RequestBatch,
    ) -> Result<Vec<ShardResponse>, KeyspaceError> {
        self.local.led_term(group)?;
        match batch.kind {
            BatchKind::Writes => {
                let execute = |command| self.execute(group, command, Duration::ZERO);
                Ok(join_all(batch.items.into_iter().map(execute)).await)
            }
            BatchKind::Reads => self.read_keys(group, batch.items).await,
        }
    }

    async fn read_keys(&self, group: GroupId, keys: Vec<Bytes>) -> Result<Vec<ShardResponse>, KeyspaceError> {
        let upto = self.settled_reads.upto(group, &[self.platform.me()]).await?;
        let upto = upto.ok_or(KeyspaceError::NotLeader)?;
        let terms = ReadTerms {
            settled: true,
            ..ReadTerms::default()
        };
        // The caller's memory budget does not count a batch. What exceeds this is asked for again, alone.
        let mut room = Some(keys.len() * UNCOUNTED_BYTES as usize);
        let mut responses = Vec::with_capacity(keys.len());
        let count = keys.len();
        for key in keys {
            let found = self
                .local
                .range_applied(group, terms, &Range::of(KeyRange::Single(key)))
                .await;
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
        responses.resize(count, ShardResponse::Failure(KeyspaceError::TooLarge));
        Ok(responses)
    }
}
