//! Tests of `KV.RangeStream`: its chunks together are the answer of `Range`.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::support::{Running, start};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use althing_api::pb::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RangeResponse};
use tonic::{Code, Status};

/// Three of these do not fit into one chunk.
const VALUE_BYTES: usize = 400 * 1024;

async fn put(server: &Running, key: &str, value: impl Into<bytes::Bytes>) {
    let mut kv = KvClient::new(server.channel.clone());
    let request = PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..PutRequest::default()
    };
    kv.put(request).await.unwrap();
}

/// A server with large keys, the last of which has the present revision.
async fn filled(keys: impl IntoIterator<Item = String>) -> Running {
    let server = start().await;
    for key in keys {
        put(&server, &key, vec![b'x'; VALUE_BYTES]).await;
    }
    server
}

/// As `filled`, with five keys. The present revision is 6.
async fn small() -> Running {
    filled(["a", "b", "c", "d", "e"].map(str::to_owned)).await
}

fn all() -> RangeRequest {
    RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    }
}

/// Reads the chunks; does something after the first one.
async fn chunks(
    server: &Running,
    request: RangeRequest,
    between: impl Future<Output = ()>,
) -> Result<Vec<RangeResponse>, Status> {
    let mut kv = KvClient::new(server.channel.clone());
    let mut stream = kv.range_stream(request).await?.into_inner();
    let first = stream.message().await?.unwrap();
    between.await;
    let mut chunks = vec![first.range_response.unwrap()];
    while let Some(chunk) = stream.message().await? {
        chunks.push(chunk.range_response.unwrap());
    }
    Ok(chunks)
}

/// Number of keys of each chunk, and what the last one says: revision, count, and whether there are more keys.
fn shape(chunks: &[RangeResponse]) -> (Vec<usize>, i64, i64, bool) {
    let (last, others) = chunks.split_last().unwrap();
    for chunk in others {
        assert!(chunk.header.is_none() && chunk.count == 0 && !chunk.more);
    }
    let keys = chunks.iter().map(|chunk| chunk.kvs.len()).collect();
    (keys, last.header.unwrap().revision, last.count, last.more)
}

#[tokio::test]
async fn chunks_are_of_one_revision_and_together_the_answer_of_a_range() {
    let server = small().await;
    for serializable in [false, true] {
        let changes = async {
            put(&server, "e", "new").await;
            put(&server, "f", "new").await;
        };
        let request = RangeRequest {
            serializable,
            revision: if serializable { 6 } else { 0 },
            ..all()
        };
        let chunks = chunks(&server, request, changes).await.unwrap();
        let (keys, revision, count, more) = shape(&chunks);
        assert_eq!((keys, count, more), (vec![2, 2, 1], 5, false));
        // The header has the revision that was present at the beginning.
        assert_eq!(revision, if serializable { 8 } else { 6 });
        let mut kv = KvClient::new(server.channel.clone()).max_decoding_message_size(usize::MAX);
        let range = RangeRequest { revision: 6, ..all() };
        let range = kv.range(range).await.unwrap().into_inner();
        let kvs: Vec<_> = chunks.into_iter().flat_map(|chunk| chunk.kvs).collect();
        assert!(kvs == range.kvs);
    }
}

#[tokio::test]
async fn a_limit_a_key_and_a_count_are_as_in_a_range() {
    let server = small().await;
    let shape_of = async |request| shape(&chunks(&server, request, async {}).await.unwrap());
    let limited = |limit| RangeRequest { limit, ..all() };
    assert_eq!(shape_of(limited(3)).await, (vec![2, 1], 6, 5, true));
    assert_eq!(shape_of(limited(2)).await, (vec![2], 6, 5, true));
    assert_eq!(shape_of(limited(5)).await, (vec![2, 2, 1], 6, 5, false));
    let between = RangeRequest {
        key: "b".into(),
        range_end: "e".into(),
        ..all()
    };
    assert_eq!(shape_of(between).await, (vec![2, 1], 6, 3, false));
    let one = |key: &'static str| RangeRequest {
        key: key.into(),
        ..RangeRequest::default()
    };
    assert_eq!(shape_of(one("c")).await, (vec![1], 6, 1, false));
    assert_eq!(shape_of(one("x")).await, (vec![0], 6, 0, false));
    let count = RangeRequest {
        count_only: true,
        limit: 1,
        ..all()
    };
    assert_eq!(shape_of(count).await, (vec![0], 6, 5, false));
    let serializable = RangeRequest {
        serializable: true,
        keys_only: true,
        ..all()
    };
    assert_eq!(shape_of(serializable).await, (vec![2, 2, 1], 6, 5, false));
}

#[tokio::test]
async fn what_needs_all_keys_at_once_is_unimplemented_as_in_etcd() {
    let server = start().await;
    let refusal = async |request| {
        let status = chunks(&server, request, async {}).await.unwrap_err();
        (status.code(), status.message().to_owned())
    };
    let sorted = |target: SortTarget, order: SortOrder| RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        ..all()
    };
    let orders = (
        Code::Unimplemented,
        "RangeStream does not support custom sort orders".to_owned(),
    );
    assert_eq!(refusal(sorted(SortTarget::Key, SortOrder::Descend)).await, orders);
    assert_eq!(refusal(sorted(SortTarget::Mod, SortOrder::Ascend)).await, orders);
    for fine in [
        sorted(SortTarget::Key, SortOrder::Ascend),
        sorted(SortTarget::Value, SortOrder::None),
    ] {
        chunks(&server, fine, async {}).await.unwrap();
    }
    let filtered = RangeRequest {
        max_create_revision: 3,
        ..all()
    };
    let filters = (
        Code::Unimplemented,
        "RangeStream does not support revision filters".to_owned(),
    );
    assert_eq!(refusal(filtered).await, filters);
    let no_key = (Code::InvalidArgument, "etcdserver: key is not provided".to_owned());
    assert_eq!(refusal(RangeRequest::default()).await, no_key);
}

#[tokio::test]
async fn a_compaction_in_the_middle_ends_the_stream_with_etcds_error() {
    // Far more than what is on its way to a client that has read one chunk.
    const KEYS: usize = 60;
    let server = filled((0..KEYS).map(|key| format!("k{key:02}"))).await;
    let compact = async {
        put(&server, "k00", "new").await;
        let mut kv = KvClient::new(server.channel.clone());
        let revision = i64::try_from(KEYS).unwrap() + 2;
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        kv.compact(request).await.unwrap();
    };
    let status = chunks(&server, all(), compact).await.unwrap_err();
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    assert_eq!((status.code(), status.message()), (Code::OutOfRange, compacted));
}

#[tokio::test]
async fn each_chunk_is_sorted_by_itself_and_no_key_is_missed_or_repeated() {
    let server = filled(["e", "d", "c", "b", "a"].map(str::to_owned)).await;
    let request = RangeRequest {
        sort_target: SortTarget::Mod.into(),
        ..all()
    };
    let chunks = chunks(&server, request, async {}).await.unwrap();
    let keys: Vec<_> = chunks
        .into_iter()
        .flat_map(|chunk| chunk.kvs)
        .map(|kv| kv.key)
        .collect();
    assert_eq!(keys, ["b", "a", "d", "c", "e"]);
}
