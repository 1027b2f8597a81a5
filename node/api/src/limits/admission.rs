//! Where a request enters: it waits or is refused if its keyspace is at a limit. One that waits is read meanwhile, because
//! nothing counts the buffers of HTTP/2.

use crate::errors::status_of;
use crate::keyspace::Admission;
use crate::limits::exemptions;
use crate::limits::response_permit::ResponsePermit;
use crate::limits::unsent::{EncodedHold, ResponseCopies, UNCOUNTED_BYTES, UnsentPieces, guarded};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Sleep;
use tonic::Status;

/// Longest piece of an answer that is sent at once. Large answers go out in such pieces, so that
/// they share the rate with others of the keyspace.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// Longest time that a piece waits before it looks whether the keyspace has another limit by now.
const LOOK: Duration = Duration::from_secs(1);

/// Calls that are never refused because of a limit. Two are streams with all watches, or all leases, of a client: etcd's client
/// for Go gives up all of them if it cannot open the stream, or loses the leases meanwhile. What comes in these streams counts by
/// itself. With the third clients log in, before they open their watches again.
const VITAL: [&str; 3] = [
    "etcdserverpb.Watch/Watch",
    "etcdserverpb.Lease/LeaseKeepAlive",
    "etcdserverpb.Auth/Authenticate",
];

/// An extension of requests that have been let in, or that cost the keyspace nothing.
#[derive(Clone, Copy)]
pub(crate) struct Entered;

/// An extension of the platform's requests, with what admits them.
#[derive(Clone)]
pub(crate) struct PlatformRequest(pub(crate) Arc<dyn Admission>);

/// For requests of clients that have not logged in, although they must: they take nothing of what the keyspace may take. They
/// are refused anyway.
pub(crate) struct AnonymousRequests;

impl Admission for AnonymousRequests {}

/// Refuses a stream or a connection. etcd's clients take any other code for final, and give up their watches and leases.
pub(crate) fn beyond_share(what: &str) -> Status {
    Status::unavailable(format!(
        "etcdserver: too many requests: this keyspace has used up its share of the member's {what}"
    ))
}

pub(crate) async fn pause(wait: Duration) {
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
}

/// How long a request has to wait for its turn.
///
/// # Errors
/// etcd's `too many requests`, if that would be too long. Nothing was done for the request then.
pub(crate) fn turn(admission: &dyn Admission) -> Result<Duration, Status> {
    admission.admit().map_err(|error| status_of(&error))
}

/// The same for a call of this method, as metrics name it. What is no method of etcd is always let in: it finds out whether the
/// member serves, and not how much its clients ask for.
///
/// # Errors
/// As of [`turn`].
pub(crate) fn turn_of(admission: &dyn Admission, method: &str) -> Result<Duration, Status> {
    if VITAL.contains(&method) {
        Ok(admission.admit_vital())
    } else if method.starts_with("grpc.") || method == "other" {
        Ok(Duration::ZERO)
    } else {
        turn(admission).or_else(|refused| exemptions::call(method, admission).ok_or(refused))
    }
}

/// The body of a request or an answer. Its bytes count for the keyspace, and pass at the rate that it may have: between the
/// pieces of something large the body waits. What is small passes at once, because it may be a renewal, an event that a watch
/// waits for, or the end of an answer. Later requests of the keyspace pay for it.
pub struct Metered<B> {
    body: B,
    admission: Arc<dyn Admission>,
    /// What has yet to pass of the last frame.
    rest: Bytes,
    pause: Option<Pause>,
    /// Lets small requests go ahead of the next piece.
    bulk_turn: Option<oneshot::Receiver<()>>,
    /// Those of a response's connection.
    pub(crate) unsent: Option<Arc<UnsentPieces>>,
    _copies: Option<ResponseCopies>,
    pub(crate) encoded: Option<EncodedHold>,
    pub(crate) place: Option<ResponsePermit>,
    /// Whether frames are lines of JSON, which some clients expect in one chunk each. Only a rate limit divides them.
    has_lines: bool,
}

/// Time until the next piece may pass.
struct Pause {
    sleep: Pin<Box<Sleep>>,
    /// What is left when the sleep ends.
    left: Duration,
}

impl Pause {
    fn of(wait: Duration) -> Option<Self> {
        let now = wait.min(LOOK);
        (!wait.is_zero()).then(|| Self {
            sleep: Box::pin(tokio::time::sleep(now)),
            left: wait - now,
        })
    }
}

impl<B> Metered<B> {
    pub(crate) fn new(body: B, admission: Arc<dyn Admission>) -> Self {
        Self {
            body,
            admission,
            rest: Bytes::new(),
            pause: None,
            bulk_turn: None,
            unsent: None,
            _copies: None,
            encoded: None,
            place: None,
            has_lines: false,
        }
    }

    pub(crate) fn with_copies(self, copies: Option<ResponseCopies>) -> Self {
        Self {
            _copies: copies,
            ..self
        }
    }

    pub(crate) fn with_place(self, place: Option<ResponsePermit>) -> Self {
        Self { place, ..self }
    }

    pub(crate) fn with_lines(self, has_lines: bool) -> Self {
        Self { has_lines, ..self }
    }

    /// Counts a frame of a response until all its pieces are written.
    fn counted(&self, frame: Bytes) -> Bytes {
        if frame.len() > UNCOUNTED_BYTES
            && self.unsent.is_some()
            && let Some(memory) = self.admission.memory()
        {
            let hold = memory.charge(frame.len());
            return guarded(frame, hold);
        }
        frame
    }

    fn piece(&mut self) -> Frame<Bytes> {
        let is_counted = self.rest.len() > UNCOUNTED_BYTES;
        // The last piece keeps the whole frame in memory, so it is never too small to be counted.
        let length = match self.rest.len().checked_sub(PIECE_BYTES) {
            Some(_) if self.has_lines && !self.admission.is_limited() => self.rest.len(),
            Some(1..=UNCOUNTED_BYTES) => PIECE_BYTES - UNCOUNTED_BYTES,
            Some(_) => PIECE_BYTES,
            None => self.rest.len(),
        };
        let mut piece = self.rest.split_to(length);
        if is_counted && let (Some(unsent), Some(memory)) = (&self.unsent, self.admission.memory()) {
            piece = unsent.add(piece, memory);
        }
        if let Some(place) = &self.place {
            piece = place.attach(piece);
        }
        let more = !self.rest.is_empty();
        let wait = self.admission.transfer(piece.len(), more);
        self.pause = if more { Pause::of(wait) } else { None };
        if more && let Some(unsent) = &self.unsent {
            self.bulk_turn = unsent.scheduler.bulk_turn();
        }
        Frame::data(piece)
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Metered<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        while let Some(pause) = &mut this.pause {
            ready!(pause.sleep.as_mut().poll(context));
            let mut left = pause.left;
            if !left.is_zero() {
                // A higher limit shortens it.
                left = left.min(this.admission.transfer(0, true));
            }
            this.pause = Pause::of(left);
        }
        if let Some(turn) = &mut this.bulk_turn {
            // A dropped sender means the same.
            let _ = ready!(Pin::new(turn).poll(context));
            this.bulk_turn = None;
        }
        if let Some(place) = &this.place {
            ready!(place.poll_room(context));
        }
        if !this.rest.is_empty() {
            return Poll::Ready(Some(Ok(this.piece())));
        }
        let Some(frame) = ready!(Pin::new(&mut this.body).poll_frame(context)) else {
            return Poll::Ready(None);
        };
        Poll::Ready(Some(frame.map(|frame| match frame.into_data() {
            Ok(data) => {
                this.rest = this.counted(data);
                this.encoded = None;
                this.piece()
            }
            Err(trailers) => trailers,
        })))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    /// It is asked for before the first frame.
    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unary::Answer;
    use parking_lot::Mutex;
    use std::future::poll_fn;
    use std::task::Waker;

    /// Writes down what passes, and has what follows wait for a moment.
    #[derive(Default)]
    struct Slow(Mutex<Vec<usize>>);

    impl Admission for Slow {
        fn is_limited(&self) -> bool {
            true
        }

        fn transfer(&self, bytes: usize, _: bool) -> Duration {
            self.0.lock().push(bytes);
            Duration::from_millis(1)
        }
    }

    /// The keyspace owes an hour.
    struct Owing;

    impl Admission for Owing {
        fn is_limited(&self) -> bool {
            true
        }

        fn transfer(&self, _: usize, _: bool) -> Duration {
            Duration::from_secs(3_600)
        }
    }

    #[tokio::test]
    async fn a_renewal_an_event_and_the_end_of_an_answer_do_not_wait_for_what_the_keyspace_owes() {
        let mut context = Context::from_waker(Waker::noop());
        for (bytes, passes) in [(100, true), (PIECE_BYTES, true), (PIECE_BYTES + 1, false)] {
            let message = Bytes::from(vec![7; bytes]);
            // The message, the trailers, and the end.
            let mut body = Metered::new(Answer::Message(Some(message), true), Arc::new(Owing));
            let passed = (0..3).all(|_| Pin::new(&mut body).poll_frame(&mut context).is_ready());
            assert_eq!(passed, passes, "{bytes}");
        }
    }

    #[tokio::test]
    async fn a_large_answer_passes_in_pieces_and_arrives_whole() {
        let slow = Arc::new(Slow::default());
        let sent: Vec<u8> = (0..600_000_u32).map(|number| number.to_le_bytes()[0]).collect();
        let mut body = Metered::new(axum::body::Body::from(sent.clone()), Arc::<Slow>::clone(&slow));
        assert_eq!(body.size_hint().exact(), Some(600_000));
        let mut arrived = Vec::new();
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            assert!(!arrived.is_empty() || !body.is_end_stream());
            arrived.extend_from_slice(&frame.unwrap().into_data().unwrap());
        }
        assert!(arrived == sent && body.is_end_stream());
        assert_eq!(*slow.0.lock(), [PIECE_BYTES, PIECE_BYTES, 600_000 - 2 * PIECE_BYTES]);
    }
}
