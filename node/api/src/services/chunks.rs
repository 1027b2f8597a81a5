//! The answer of `KV.RangeStream`: a range in chunks, so that no side needs memory for all of it.

use super::lost_values::status_with_key;
use super::stream::Answers;
use crate::keyspace::{Consistency, Header, Keyspace, KeyspaceError};
use crate::pb::etcdserverpb as pb;
use crate::render;
use althing_kv::ops::{KeyRange, KeyValue, Range, RangeResult, Revision, SortTarget};
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use std::sync::Arc;

/// Bytes of a chunk, unless a single key has more. Each chunk costs a read; above this size the read costs less than the
/// transfer.
const CHUNK_BYTES: u64 = 1 << 20;
/// Keys of a chunk, about, if they are small. They are listed under the store's lock, and encoded on the thread of the event loop.
/// Puts wait for both.
const CHUNK_KEYS: u64 = 1_000;
/// The least that a chunk may have: no key takes less than a thousandth of this.
const CHUNK_BYTES_MIN: u64 = 32 << 10;

/// Bytes of the next chunk, after one of at most so many bytes had so many keys. A limit of keys would be simpler, but then
/// all shards would be asked for each chunk.
fn next_bytes(bytes: u64, keys: usize) -> u64 {
    (bytes * CHUNK_KEYS / keys.max(1) as u64).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES)
}

/// What is left of a range.
pub(super) struct Chunks {
    keyspace: Arc<dyn Keyspace>,
    range: Range,
    /// As in etcd, each chunk is sorted by itself.
    sort_target: Option<SortTarget>,
    consistency: Consistency,
    /// The header of the first read, which the answer ends with.
    header: Option<Header>,
    /// Keys sent.
    sent: i64,
}

/// The keys of a range that follow one of its keys.
fn after(keys: &KeyRange, key: &Bytes) -> KeyRange {
    let next = Bytes::from([&key[..], b"\0"].concat());
    match keys {
        KeyRange::Between(_, end) => KeyRange::Between(next, end.clone()),
        KeyRange::From(_) => KeyRange::From(next),
        KeyRange::Single(_) | KeyRange::Part { .. } => {
            unreachable!("invariant: one key is one chunk, and clients do not name shards")
        }
    }
}

fn sort(kvs: &mut [KeyValue], target: Option<SortTarget>) {
    match target {
        None | Some(SortTarget::Key) => {}
        Some(SortTarget::Version) => kvs.sort_by_key(|kv| kv.version),
        Some(SortTarget::Create) => kvs.sort_by_key(|kv| kv.create_revision),
        Some(SortTarget::Mod) => kvs.sort_by_key(|kv| kv.mod_revision),
        Some(SortTarget::Value) => kvs.sort_by(|one, other| one.value.cmp(&other.value)),
    }
}

impl Chunks {
    pub(super) fn new(keyspace: &Arc<dyn Keyspace>, range: Range, consistency: Consistency) -> Self {
        // Chunks of a serializable read may come from replicas that are not equally far, so all of them read at what
        // this member knows. Otherwise the first chunk finds the revision.
        let present = match consistency {
            Consistency::Serializable => Some(keyspace.header().revision).filter(|revision| *revision > Revision(0)),
            Consistency::Linearizable => None,
        };
        Self {
            keyspace: Arc::clone(keyspace),
            sort_target: range.sort.map(|(target, _)| target),
            range: Range {
                sort: None,
                revision: range.revision.or(present),
                bytes_max: Some(CHUNK_BYTES),
                ..range
            },
            consistency,
            header: None,
            sent: 0,
        }
    }

    pub(super) fn answers(self) -> Answers<pb::RangeStreamResponse> {
        stream::unfold(Some(self), |chunks| async move {
            let mut chunks = chunks?;
            match chunks.next().await {
                Ok(chunk) => {
                    let last = chunk.header.is_some();
                    let range_response = Some(chunk);
                    let chunk = pb::RangeStreamResponse { range_response };
                    Some((Ok(chunk), (!last).then_some(chunks)))
                }
                Err(error) => {
                    let asked = (chunks.range.keys, chunks.range.revision);
                    Some((Err(status_with_key(&*chunks.keyspace, &error, asked).await), None))
                }
            }
        })
        .boxed()
    }

    /// The next chunk. The last one has a header.
    pub(super) async fn next(&mut self) -> Result<pb::RangeResponse, KeyspaceError> {
        let (header, mut found) = self.keyspace.range(self.range.clone(), self.consistency).await?;
        let header = *self.header.get_or_insert(header);
        self.range.revision = self.range.revision.or(Some(header.revision));
        if self.range.count_only {
            return Ok(render::range(render::header(header), found));
        }
        self.sent += i64::try_from(found.kvs.len()).unwrap_or(i64::MAX);
        if let Some(limit) = &mut self.range.limit {
            *limit = limit.saturating_sub(found.kvs.len() as u64);
        }
        let last = found.kvs.last().filter(|_| found.more);
        let rest = last.map(|last| after(&self.range.keys, &last.key));
        sort(&mut found.kvs, self.sort_target);
        let mut count = self.sent;
        match rest {
            Some(rest) if self.range.limit != Some(0) => {
                self.range.keys = rest;
                self.range.bytes_max = self.range.bytes_max.map(|bytes| next_bytes(bytes, found.kvs.len()));
                return Ok(pb::RangeResponse {
                    header: None,
                    more: false,
                    ..render::range(pb::ResponseHeader::default(), found)
                });
            }
            Some(rest) => count += self.count(rest).await?,
            None => {}
        }
        Ok(render::range(render::header(header), RangeResult { count, ..found }))
    }

    /// Counts the keys that the limit leaves out.
    async fn count(&self, keys: KeyRange) -> Result<i64, KeyspaceError> {
        let range = Range {
            revision: self.range.revision,
            retained: self.range.retained,
            count_only: true,
            ..Range::of(keys)
        };
        let (_, found) = self.keyspace.range(range, self.consistency).await?;
        Ok(found.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_shrink_for_small_keys_and_grow_again_for_large_ones() {
        for (bytes, keys, next) in [
            (CHUNK_BYTES, 16_000, 64 << 10),
            (CHUNK_BYTES, 100_000, CHUNK_BYTES_MIN),
            (64 << 10, 1_000, 64 << 10),
            (64 << 10, 1, CHUNK_BYTES),
        ] {
            assert_eq!(next_bytes(bytes, keys), next, "{bytes} {keys}");
        }
    }
}
