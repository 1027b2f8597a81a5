//! Encodes and decodes answers between members; large ones on other threads than those that serve sockets.

use althing_api::keyspace::KeyspaceError;
use althing_routing::rpc::message::{ShardMessageError, ShardResponse};
use althing_store::answer::encoded_bytes;
use bytes::{Bytes, BytesMut};

/// Answers of more bytes are encoded where no socket waits: some hundred microseconds for each MiB.
const LARGE_BYTES: usize = 256 << 10;
/// The same for decoding, which copies no values.
const LARGE_DECODED_BYTES: usize = 4 << 20;
/// For what precedes a result.
const HEAD_BYTES: usize = 64;

/// About the bytes of an answer with keys; 0 for others.
pub(crate) fn encoded_size(response: &ShardResponse) -> usize {
    match response {
        ShardResponse::Answer(answer) => answer.result.as_ref().map_or(0, encoded_bytes),
        ShardResponse::Watch(response) => response.bytes(),
        ShardResponse::Batch(responses) => responses.iter().map(encoded_size).sum(),
        ShardResponse::Failure(_)
        | ShardResponse::Stamp(_)
        | ShardResponse::Newest(..)
        | ShardResponse::Lease(_)
        | ShardResponse::Hash(_)
        | ShardResponse::Control(_) => 0,
    }
}

/// Encodes an answer.
pub(crate) async fn encode(response: ShardResponse) -> Bytes {
    let bytes = encoded_size(&response);
    if bytes > LARGE_BYTES {
        // On this thread, so that it reuses the last one's memory. mimalloc keeps freed blocks for a second, and gives other threads others.
        let buffer = BytesMut::with_capacity(HEAD_BYTES + bytes);
        // A command may have been applied, so the caller must not repeat it.
        let encoded = tokio::task::spawn_blocking(move || response.encode_in(buffer)).await;
        return encoded.unwrap_or_else(|_| ShardResponse::Failure(KeyspaceError::Timeout).encode());
    }
    response.encode()
}

/// Decodes an answer.
///
/// # Errors
/// As of [`ShardResponse::decode`].
pub(crate) async fn decode(bytes: Bytes) -> Result<ShardResponse, ShardMessageError> {
    let len = bytes.len();
    if len > LARGE_DECODED_BYTES {
        let decoded = tokio::task::spawn_blocking(move || ShardResponse::decode(bytes)).await;
        return decoded.unwrap_or(Err(ShardMessageError::Short(len)));
    }
    ShardResponse::decode(bytes)
}
