//! The keys of a cluster at one revision.
//!
//! They come by `KV.RangeStream`, which stops when the statement has enough. The answer to a range with a limit would have the
//! number of all further keys, and the member would count millions of them for each page.

use super::{Cluster, entry, request_of};
use crate::error::Error;
use crate::filter::{Interval, Key, Position};
use crate::store::{Entry, Pages, Piece, Read, Wanted};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use althing_proto::mvccpb::KeyValue;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

/// Keys of a page from an etcd without streams, which has them in memory at once: as many as Kubernetes reads at a time.
const PAGE_KEYS: i64 = 500;
/// The same without values.
const PAGE_NAMES: i64 = 10_000;

fn client(channel: Channel) -> KvClient<Channel> {
    // A single key may have more than the four MiB that clients take otherwise.
    KvClient::new(channel).max_decoding_message_size(usize::MAX)
}

impl Cluster {
    pub(super) async fn range(&self, member: usize, request: &RangeRequest) -> Result<RangeResponse, Error> {
        let call = |channel| async { Ok(client(channel).range(self.request(request.clone())).await?.into_inner()) };
        self.call(member, call).await
    }

    /// The newest revision, by a linearizable read of a key that the user may read. A serializable read of several shards would
    /// name the revision of the shard that was idle for the longest time.
    pub(in crate::store) async fn newest(&self, member: usize, key: &Key) -> Result<i64, Error> {
        let request = RangeRequest {
            serializable: false,
            count_only: true,
            ..request_of(&Interval::one(key.clone()))
        };
        let answer = self.range(member, &request).await?;
        Ok(answer.header.map_or(0, |header| header.revision))
    }

    pub(in crate::store) async fn first_key(
        &self,
        member: usize,
        keys: &Interval<Key>,
        revision: i64,
    ) -> Result<Option<Key>, Error> {
        let request = RangeRequest {
            revision,
            limit: 1,
            keys_only: true,
            ..request_of(keys)
        };
        let answer = self.range(member, &request).await?;
        Ok(answer.kvs.first().map(|kv| kv.key.to_vec()))
    }

    pub(in crate::store) fn entries(self: &Arc<Self>, pieces: &[Piece], wanted: Wanted) -> Pages<Entry> {
        let reading = Reading {
            cluster: Arc::clone(self),
            rest: pieces.iter().cloned().collect(),
            wanted,
            chunks: None,
        };
        reading.pages()
    }

    /// Begins a stream; `None`: the member has none.
    async fn stream(
        &self,
        member: usize,
        request: &RangeRequest,
    ) -> Result<Option<Streaming<RangeStreamResponse>>, Error> {
        if self.lacks_streams.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let call = |channel| async {
            match client(channel).range_stream(self.request(request.clone())).await {
                Ok(chunks) => Ok(Some(chunks.into_inner())),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => Err(status),
            }
        };
        let chunks = self.call(member, call).await?;
        self.lacks_streams.store(chunks.is_none(), Ordering::Relaxed);
        Ok(chunks)
    }
}

/// A read of pieces, one after the other.
struct Reading {
    cluster: Arc<Cluster>,
    rest: VecDeque<Piece>,
    wanted: Wanted,
    /// The stream of the first piece.
    chunks: Option<Streaming<RangeStreamResponse>>,
}

impl Reading {
    /// The next keys of a piece, and whether it may have more.
    async fn page(&mut self, piece: &Piece) -> Result<(Vec<KeyValue>, bool), Error> {
        let Wanted {
            revision,
            values,
            limit,
        } = self.wanted;
        let mut request = RangeRequest {
            revision,
            keys_only: !values,
            ..request_of(&piece.keys)
        };
        if self.chunks.is_none() {
            self.chunks = self.cluster.stream(piece.member, &request).await?;
        }
        if let Some(chunks) = &mut self.chunks {
            let chunk = chunks.message().await;
            let chunk = chunk.map_err(|status| self.cluster.failed(piece.member, &status))?;
            let chunk = chunk.and_then(|chunk| chunk.range_response);
            return Ok(chunk.map(|chunk| (chunk.kvs, true)).unwrap_or_default());
        }
        let page = if values { PAGE_KEYS } else { PAGE_NAMES };
        let limit = limit.and_then(|limit| i64::try_from(limit).ok());
        request.limit = limit.map_or(page, |limit| limit.clamp(1, page));
        let answer = self.cluster.range(piece.member, &request).await?;
        Ok((answer.kvs, answer.more))
    }
}

impl Read for Reading {
    type Row = Entry;

    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let Some(mut piece) = self.rest.pop_front() else {
            return Ok(None);
        };
        let (kvs, has_more) = self.page(&piece).await?;
        if let Some(last) = kvs.last() {
            piece.keys.start = last.key.to_vec().next();
        }
        if has_more {
            self.rest.push_front(piece);
        } else {
            self.chunks = None;
        }
        self.cluster.pace.after(kvs.len()).await;
        Ok(Some(kvs.into_iter().map(entry).collect()))
    }
}
