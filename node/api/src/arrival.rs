//! Bounds the memory of large requests that are still arriving, as JSON or through tonic. `unary.rs` does so for its own calls.

use crate::errors::{deadline_passed, status_of};
use crate::keyspace::{Admission, KeyspaceError, MemoryHold, ResponseMemory};
use crate::unary::{ARRIVAL_TIMEOUT, COUNTED_REQUEST_BYTES, PREFIX_BYTES};
use axum::body::Body;
use futures::{StreamExt, stream};
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::Sleep;
use tonic::Status;

/// The room of the one message that is arriving in a request's body.
pub(crate) struct ArrivalRoom {
    memory: Option<Arc<dyn ResponseMemory>>,
    holds: Vec<MemoryHold>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl ArrivalRoom {
    pub(crate) fn new(admission: &dyn Admission) -> Self {
        Self {
            memory: admission.memory().cloned(),
            holds: Vec::new(),
            deadline: None,
        }
    }

    /// Waits for more of a message of which so many bytes are here.
    ///
    /// # Errors
    /// If there is no room for them, or they have had it for too long.
    pub(crate) async fn wait<T>(&mut self, arrived: usize, more: impl Future<Output = T>) -> Result<T, Status> {
        let pieces = arrived / COUNTED_REQUEST_BYTES;
        if pieces < self.holds.len() {
            self.holds.truncate(pieces);
            self.deadline = None;
        }
        let Some(memory) = self.memory.as_ref().filter(|_| pieces > 0) else {
            return Ok(more.await);
        };
        while self.holds.len() < pieces {
            let hold = memory.receive(COUNTED_REQUEST_BYTES);
            self.holds
                .push(hold.ok_or_else(|| status_of(&KeyspaceError::TooManyRequests))?);
        }
        let deadline = self
            .deadline
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(ARRIVAL_TIMEOUT)));
        tokio::select! {
            biased;
            more = more => Ok(more),
            () = deadline => Err(deadline_passed()),
        }
    }
}

/// Follows the length prefixes in a body of gRPC.
#[derive(Default)]
struct MessagePosition {
    /// Bytes of the incomplete message, with its prefix.
    arrived: usize,
    /// Its length as far as the prefix has arrived; then what is missing of it.
    missing: u32,
}

impl MessagePosition {
    fn advance(&mut self, mut data: &[u8]) {
        while let Some(&byte) = data.first() {
            let mut taken = 1;
            if self.arrived < PREFIX_BYTES {
                // The fifth byte shifts the flag of compression out.
                self.missing = self.missing << 8 | u32::from(byte);
            } else {
                taken = self.missing.min(u32::try_from(data.len()).unwrap_or(u32::MAX));
                self.missing -= taken;
            }
            data = &data[taken as usize..];
            self.arrived += taken as usize;
            if self.arrived >= PREFIX_BYTES && self.missing == 0 {
                self.arrived = 0;
            }
        }
    }
}

/// A body of gRPC that ends with an error when a message finds no room.
pub(crate) fn bounded(body: Body, room: ArrivalRoom) -> Body {
    let start = (body.into_data_stream(), room, MessagePosition::default());
    Body::from_stream(stream::try_unfold(
        start,
        |(mut body, mut room, mut position)| async move {
            let Some(data) = room.wait(position.arrived, body.next()).await? else {
                return Ok::<_, Status>(None);
            };
            let data = data.map_err(|error| Status::from_error(error.into_inner()))?;
            position.advance(&data);
            Ok(Some((data, (body, room, position))))
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_incomplete_message_counts_however_the_body_is_cut() {
        let body = b"\x01\0\0\0\x02ab\0\0\0\0\0\0\0\0\x01\0abc";
        for piece in 1..=body.len() {
            let mut position = MessagePosition::default();
            body.chunks(piece).for_each(|data| position.advance(data));
            assert_eq!((position.arrived, position.missing), (8, 253));
        }
    }
}
