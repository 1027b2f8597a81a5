//! Encodes and decodes answers between members; large ones on other threads than those that serve sockets.

use althing_api::keyspace::KeyspaceError;
use althing_routing::message::{ShardMessageError, ShardResponse};
use bytes::Bytes;
use tokio::sync::Semaphore;

/// Answers of more bytes are encoded and decoded where no socket waits: some hundred microseconds for each MiB.
const LARGE_BYTES: usize = 256 << 10;
/// Large answers that are encoded at a time. Each takes a thread, for which the allocator keeps memory that no budget counts.
const ENCODINGS_MAX: usize = 2;
static ENCODINGS: Semaphore = Semaphore::const_new(ENCODINGS_MAX);

/// Encodes an answer.
pub(crate) async fn encode(response: ShardResponse) -> Bytes {
    let large = match &response {
        ShardResponse::Answer(answer) => answer.result.as_ref().is_ok_and(|result| result.bytes() > LARGE_BYTES),
        ShardResponse::Watch(response) => response.bytes() > LARGE_BYTES,
        ShardResponse::Failure(_)
        | ShardResponse::Stamp(_)
        | ShardResponse::Newest(..)
        | ShardResponse::Lease(_)
        | ShardResponse::Batch(_)
        | ShardResponse::Hash(_)
        | ShardResponse::Control(_) => false,
    };
    if large {
        let _turn = ENCODINGS.acquire().await;
        // A command may have been applied, so the caller must not repeat it.
        let encoded = tokio::task::spawn_blocking(move || response.encode()).await;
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
    if len > LARGE_BYTES {
        let decoded = tokio::task::spawn_blocking(move || ShardResponse::decode(bytes)).await;
        return decoded.unwrap_or(Err(ShardMessageError::Short(len)));
    }
    ShardResponse::decode(bytes)
}
