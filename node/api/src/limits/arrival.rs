//! Gives tonic only whole, unpacked messages that have their [`RequestReservation`]. `unary.rs` reads those of its own calls.

use crate::limits::request_memory::{ARRIVAL_TIMEOUT, RequestReservation, SMALL_MESSAGE_BYTES, decoded_bytes};
use crate::unary::{PREFIX_BYTES, in_time};
use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use futures::stream::{self, Fuse, Stream, StreamExt};
use parking_lot::Mutex;
use std::io::Read;
use std::sync::Arc;
use tonic::Status;

/// tonic's limit for services that set none.
const DEFAULT_BYTES_MAX: usize = 4 << 20;

/// The messages of one call.
pub(crate) struct Arrivals {
    body: Fuse<BodyDataStream>,
    /// What is left of the last frame.
    rest: Bytes,
    method: &'static str,
    is_gzip: bool,
    bytes_max: usize,
    /// The call keeps it after the body has ended.
    room: Arc<Mutex<RequestReservation>>,
}

impl Arrivals {
    pub(crate) fn new(
        body: Body,
        method: &'static str,
        is_gzip: bool,
        bytes_max: usize,
        room: Arc<Mutex<RequestReservation>>,
    ) -> Self {
        Self {
            body: body.into_data_stream().fuse(),
            rest: Bytes::new(),
            method,
            is_gzip,
            bytes_max: bytes_max.max(DEFAULT_BYTES_MAX),
            room,
        }
    }

    /// Each with its prefix.
    pub(crate) fn messages(self) -> impl Stream<Item = Result<Bytes, Status>> {
        let next = |mut arrivals: Self| async move {
            let message = arrivals.next().await?;
            Ok((!message.is_empty()).then(|| (message.into(), arrivals)))
        };
        stream::try_unfold(self, next)
    }

    fn grow(&self, bytes: usize) -> Result<(), Status> {
        self.room.lock().grow(bytes)
    }

    /// Empty at the end. Of one that is cut off or too long, tonic gets enough to refuse it.
    async fn next(&mut self) -> Result<Vec<u8>, Status> {
        let mut message = Vec::new();
        self.fill(&mut message, PREFIX_BYTES).await?;
        let length = message.get(1..PREFIX_BYTES).map(|mut length| length.get_u32() as usize);
        let Some(length) = length.filter(|length| *length <= self.bytes_max) else {
            return Ok(message);
        };
        self.grow(length)?;
        message.reserve_exact(length);
        let timeout = (length > SMALL_MESSAGE_BYTES).then_some(ARRIVAL_TIMEOUT);
        in_time(Ok(timeout), self.fill(&mut message, PREFIX_BYTES + length)).await?;
        if self.is_gzip && message[0] == 1 {
            message = Box::pin(self.unpack(&message[PREFIX_BYTES..])).await?;
        }
        self.grow(decoded_bytes(self.method, &message[PREFIX_BYTES..]))?;
        Ok(message)
    }

    /// Reads until the message has this length, or the body ends.
    async fn fill(&mut self, message: &mut Vec<u8>, length: usize) -> Result<(), Status> {
        while message.len() < length {
            if self.rest.is_empty() {
                let Some(data) = self.body.next().await else { break };
                self.rest = data.map_err(|error| Status::from_error(error.into_inner()))?;
            }
            message.extend_from_slice(&self.rest.split_to(self.rest.len().min(length - message.len())));
        }
        Ok(())
    }

    async fn unpack(&mut self, packed: &[u8]) -> Result<Vec<u8>, Status> {
        let (mut message, mut decoder) = (vec![0; PREFIX_BYTES], GzDecoder::new(packed));
        // In pieces, so that a message without room costs little time, and other tasks go on between them.
        while message.len() - PREFIX_BYTES <= self.bytes_max {
            match decoder
                .by_ref()
                .take(SMALL_MESSAGE_BYTES as u64)
                .read_to_end(&mut message)
            {
                Ok(0) => break,
                Ok(_) => {
                    self.grow(message.len())?;
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    return Err(Status::internal(format!(
                        "grpc: failed to decompress the message: {error}"
                    )));
                }
            }
        }
        let length = u32::try_from(message.len() - PREFIX_BYTES).unwrap_or(u32::MAX);
        message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::TryStreamExt;

    #[tokio::test]
    async fn messages_are_whole_however_the_body_is_cut() {
        let messages: [&[u8]; 3] = [b"\0\0\0\0\x02ab", b"\0\0\0\0\0", b"\0\0\0\x01\0cut off"];
        let body = messages.concat();
        for piece in 1..=body.len() {
            let pieces = Vec::from_iter(body.chunks(piece).map(|data| Ok::<_, Status>(data.to_vec())));
            let room = Arc::new(Mutex::new(RequestReservation::of_stream(None)));
            let arrivals = Arrivals::new(Body::from_stream(stream::iter(pieces)), "other", false, 0, room);
            assert_eq!(arrivals.messages().try_collect::<Vec<_>>().await.unwrap(), messages);
        }
    }
}
