//! The messages of a gRPC response, still encoded, so that large ones are decoded on another thread. tonic's decoder would keep a
//! buffer as large as the largest one for as long as the stream lasts.

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::{self, BoxStream, StreamExt};
use http_body::Body as _;
use std::future::poll_fn;
use std::pin::Pin;
use tonic::body::Body;
use tonic::{Code, Status};

/// A compression flag and the message's length. The gateway asks for no compression.
const PREFIX_BYTES: usize = 5;

pub(super) fn of(body: Body) -> BoxStream<'static, Result<Bytes, Status>> {
    let next = |(mut body, mut buffer): (Body, BytesMut)| async move {
        loop {
            if let Some(message) = take(&mut buffer) {
                return Ok(Some((message, (body, buffer))));
            }
            let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context))
                .await
                .transpose()?
            else {
                return Ok(None);
            };
            if let Some(data) = frame.data_ref() {
                buffer.extend_from_slice(data);
            } else if let Some(status) = frame.trailers_ref().and_then(Status::from_header_map) {
                return if status.code() == Code::Ok {
                    Ok(None)
                } else {
                    Err(status)
                };
            }
        }
    };
    stream::try_unfold((body, BytesMut::new()), next).boxed()
}

fn take(buffer: &mut BytesMut) -> Option<Bytes> {
    let end = PREFIX_BYTES + buffer.get(1..PREFIX_BYTES)?.get_u32() as usize;
    let message = match buffer.len().checked_sub(end)? {
        0 => std::mem::take(buffer),
        _ => buffer.split_to(end),
    };
    Some(message.freeze().slice(PREFIX_BYTES..))
}
