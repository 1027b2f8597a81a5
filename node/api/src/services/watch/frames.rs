//! Encodes the responses of a stream. tonic's encoder would keep a buffer as large as the largest one for as long as the stream
//! lasts, and would copy a large revision whole.

use super::responses::WatchResponse;
use crate::limits::admission::PIECE_BYTES;
use crate::services::stream::Answers;
use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use http::HeaderMap;
use http_body::{Body, Frame};
use prost::Message;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use tonic::Status;
use tonic::codec::{CompressionEncoding, EncodeBody};
use tonic_prost::ProstEncoder;

/// Responses that are ready together share a frame up to this size.
const SHARED_BYTES: usize = 8 << 10;
/// A compression flag and the message's length.
const PREFIX_BYTES: usize = 5;
/// Number of the field `WatchResponse.events`.
const EVENTS_FIELD: u32 = 11;

pub(super) struct WatchFrames {
    /// `None` after the last one.
    responses: Option<Answers<WatchResponse>>,
    compression: Option<CompressionEncoding>,
    /// What is left of the response that is being sent.
    events: std::vec::IntoIter<Bytes>,
    /// The trailers, until they are sent.
    end: Option<Status>,
}

impl WatchFrames {
    pub(super) fn new(responses: Answers<WatchResponse>, compression: Option<CompressionEncoding>) -> Self {
        Self {
            responses: Some(responses),
            compression,
            events: Vec::new().into_iter(),
            end: None,
        }
    }

    fn begin(
        &mut self,
        mut response: WatchResponse,
        out: &mut Vec<u8>,
        context: &mut Context<'_>,
    ) -> Result<(), Status> {
        if self.compression.is_some() {
            let (encoder, only) = (ProstEncoder::<WatchResponse>::default(), stream::iter([Ok(response)]));
            let mut body = pin!(EncodeBody::new_client(encoder, only, self.compression, None));
            while let Poll::Ready(Some(frame)) = body.as_mut().poll_frame(context) {
                out.put(frame?.into_data().unwrap_or_default());
            }
            return Ok(());
        }
        let len = response.encoded_len();
        let too_large = |_| Status::resource_exhausted("grpc: trying to send message larger than max");
        let announced = u32::try_from(len).map_err(too_large)?;
        self.events = std::mem::take(&mut response.events).into_iter();
        out.reserve(PREFIX_BYTES + len.min(2 * PIECE_BYTES));
        out.put_u8(0);
        out.put_u32(announced);
        response.encode_raw(out);
        Ok(())
    }
}

impl Body for WatchFrames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let (this, mut out) = (self.get_mut(), Vec::new());
        while out.len() <= PIECE_BYTES {
            if let Some(event) = this.events.next() {
                prost::encoding::bytes::encode(EVENTS_FIELD, &event, &mut out);
                continue;
            }
            this.events = Vec::new().into_iter();
            let responses = this.responses.as_mut().filter(|_| out.len() < SHARED_BYTES);
            let Some(Poll::Ready(next)) = responses.map(|responses| responses.poll_next_unpin(context)) else {
                break;
            };
            let next = next.unwrap_or_else(|| Err(Status::ok("")));
            if let Err(status) = next.and_then(|response| this.begin(response, &mut out, context)) {
                (this.responses, this.end) = (None, Some(status));
            }
        }
        if !out.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(out.into()))));
        }
        if this.responses.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(this.end.take().map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }))
    }
}
