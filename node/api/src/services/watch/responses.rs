//! What a client hears about its watches, and in which order: etcd's rules, without IO.

use crate::errors::{WatchRefusal, status_of};
use crate::keyspace::{Header, KeyspaceError};
use crate::pb::etcdserverpb as pb;
use crate::{parse, render};
use althing_kv::ops::{KeyRange, OpError, Revision};
use althing_kv::watch::{Event, WatchEnd, WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use prost::Message;
use std::collections::{BTreeMap, VecDeque};

/// Most watches of one stream, also counting those that have ended and that the client has not cancelled. etcd has no
/// limit. A watch costs about a KiB, and a connection has as many streams as a stream has watches.
pub(crate) const WATCHES_MAX: usize = 65_536;

/// Requests to create a watch that wait for their answers. Beyond it the stream reads no requests, because a client
/// that sends invalid ones would fill the memory while a valid one waits.
const CREATIONS_MAX: usize = 4096;

/// Id in responses that are not about one watch.
const NO_WATCH: WatchId = WatchId(-1);

/// An `etcdserverpb.WatchResponse` whose events are encoded already: a message has the same wire format as its bytes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
    #[prost(int64, tag = "2")]
    watch_id: i64,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(int64, tag = "5")]
    compact_revision: i64,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(bool, tag = "7")]
    fragment: bool,
    #[prost(bytes = "bytes", repeated, tag = "11")]
    pub(super) events: Vec<Bytes>,
}

impl WatchResponse {
    fn new(header: Header, revision: Revision, id: WatchId) -> Self {
        Self {
            header: Some(render::header(Header { revision, ..header })),
            watch_id: id.0,
            ..Self::default()
        }
    }
}

/// What the keyspace has to do for a request.
#[derive(Debug)]
pub(super) enum Action {
    Create(WatchId, WatchSpec),
    Cancel(WatchId),
    RequestProgress,
}

/// The keys of a request that creates a watch.
pub(super) fn keys_of(request: &pb::WatchRequest) -> Option<KeyRange> {
    use pb::watch_request::RequestUnion;
    match &request.request_union {
        Some(RequestUnion::CreateRequest(request)) => Some(parse::watched(request)),
        Some(RequestUnion::CancelRequest(_) | RequestUnion::ProgressRequest(_)) | None => None,
    }
}

/// What a client wants of a watch and the keyspace need not know.
#[derive(Clone, Copy, Debug)]
struct Options {
    prev_kv: bool,
    fragment: bool,
}

/// The answer to a request that creates a watch. etcd's client for Go finds the request by the order of the answers.
#[derive(Debug)]
enum Creation {
    /// Waits until the keyspace says that the watch exists.
    Awaited(WatchId),
    /// Waits for earlier ones only.
    Answered(WatchResponse),
}

/// The responses of one stream.
#[derive(Debug)]
pub(super) struct Responses {
    /// Watches that the client has created and not cancelled.
    watches: BTreeMap<WatchId, Options>,
    /// The next id to choose for a client that does not.
    next: WatchId,
    creations: VecDeque<Creation>,
    ready: VecDeque<WatchResponse>,
    fragment_bytes: usize,
}

impl Responses {
    pub(super) fn new(fragment_bytes: usize) -> Self {
        Self {
            watches: BTreeMap::new(),
            next: WatchId(0),
            creations: VecDeque::new(),
            ready: VecDeque::new(),
            fragment_bytes,
        }
    }

    /// The next response, if there is one to send.
    pub(super) fn pop(&mut self) -> Option<WatchResponse> {
        if self.ready.is_empty() && self.creations.is_empty() {
            // Most streams are idle.
            (self.ready, self.creations) = Default::default();
        }
        self.ready.pop_front()
    }

    /// Number of watches that the client has created and not cancelled.
    pub(super) fn watch_count(&self) -> usize {
        self.watches.len()
    }

    /// Whether to read no more requests for now.
    pub(super) fn crowded(&self) -> bool {
        self.creations.len() >= CREATIONS_MAX
    }

    /// Takes a request of the client, which may be refused already. `header` is that of an answer given now.
    pub(super) fn request(
        &mut self,
        request: pb::WatchRequest,
        refusal: Option<WatchRefusal>,
        header: Header,
    ) -> Option<Action> {
        use pb::watch_request::RequestUnion;
        // Like etcd, it ignores requests of a kind that it does not know.
        match request.request_union? {
            RequestUnion::CreateRequest(request) => self.create(request, refusal, header),
            RequestUnion::CancelRequest(request) => self.cancel(WatchId(request.watch_id), header),
            RequestUnion::ProgressRequest(_) => Some(Action::RequestProgress),
        }
    }

    fn create(
        &mut self,
        request: pb::WatchCreateRequest,
        refusal: Option<WatchRefusal>,
        header: Header,
    ) -> Option<Action> {
        let asked = WatchId(request.watch_id);
        let options = Options {
            prev_kv: request.prev_kv,
            fragment: request.fragment,
        };
        let parsed = match refusal {
            // etcd looks at the start revision first.
            Some(refusal) if request.start_revision >= 0 => Err(refusal),
            Some(_) | None => parse::watch(request),
        };
        let parsed = parsed.and_then(|spec| Ok((self.choose_id(asked)?, spec)));
        let (creation, action) = match parsed {
            Ok((id, spec)) => {
                self.watches.insert(id, options);
                (Creation::Awaited(id), Some(Action::Create(id, spec)))
            }
            Err(refusal) => (Creation::Answered(refused(refusal, header)), None),
        };
        self.creations.push_back(creation);
        self.answer_creations();
        action
    }

    fn choose_id(&mut self, asked: WatchId) -> Result<WatchId, WatchRefusal> {
        if self.watches.len() >= WATCHES_MAX {
            return Err(WatchRefusal::TooManyWatches);
        }
        if asked != WatchId(0) {
            let taken = self.watches.contains_key(&asked);
            return if taken {
                Err(WatchRefusal::DuplicateId)
            } else {
                Ok(asked)
            };
        }
        while self.watches.contains_key(&self.next) {
            self.next.0 += 1;
        }
        let id = self.next;
        self.next.0 += 1;
        Ok(id)
    }

    fn cancel(&mut self, id: WatchId, header: Header) -> Option<Action> {
        // etcd does not answer if there is no such watch.
        self.watches.remove(&id)?;
        let canceled = WatchResponse {
            canceled: true,
            ..WatchResponse::new(header, header.revision, id)
        };
        match self.created(id, header, header.revision) {
            // The keyspace says nothing more of this watch, and the client first needs to hear that it was created.
            Some(at) => self.creations.insert(at + 1, Creation::Answered(canceled)),
            None => self.ready.push_back(canceled),
        }
        self.answer_creations();
        Some(Action::Cancel(id))
    }

    /// Refuses a watch that the keyspace does not take.
    pub(super) fn refuse(&mut self, id: WatchId, refusal: WatchRefusal, header: Header) {
        self.watches.remove(&id);
        if let Some(at) = self.awaited(id) {
            self.creations[at] = Creation::Answered(refused(refusal, header));
        }
        self.answer_creations();
    }

    /// The place of the request that creates a watch, if it still waits.
    fn awaited(&self, id: WatchId) -> Option<usize> {
        let waits = |creation: &Creation| matches!(creation, Creation::Awaited(watch) if *watch == id);
        self.creations.iter().position(waits)
    }

    /// Answers the request that created a watch, if it still waits. Returns its place.
    fn created(&mut self, id: WatchId, header: Header, revision: Revision) -> Option<usize> {
        let at = self.awaited(id)?;
        self.creations[at] = Creation::Answered(WatchResponse {
            created: true,
            ..WatchResponse::new(header, revision, id)
        });
        Some(at)
    }

    /// Sends the answers that no earlier one has to precede any more.
    fn answer_creations(&mut self) {
        let answered = |creation: &mut Creation| matches!(creation, Creation::Answered(_));
        while let Some(Creation::Answered(response)) = self.creations.pop_front_if(answered) {
            self.ready.push_back(response);
        }
    }

    /// Takes news of the keyspace. `header` is that of an answer given now; its revision does not matter.
    ///
    /// # Errors
    /// If the stream must end: the client continues its watches at another member. It would take a cancelled watch for
    /// ended.
    pub(super) fn update(&mut self, update: WatchUpdate, header: Header) -> Result<(), KeyspaceError> {
        match update {
            WatchUpdate::Created { id, revision } => {
                self.created(id, header, revision);
                self.answer_creations();
            }
            WatchUpdate::Events { id, events, revision } => {
                if let Some(Options { prev_kv, fragment }) = self.watches.get(&id).copied() {
                    let encode = |event: &Event| Bytes::from(render::event(event, prev_kv).encode_to_vec());
                    let events = events.iter().map(|event| event.encoded(prev_kv, encode).clone());
                    let response = WatchResponse {
                        events: events.collect(),
                        ..WatchResponse::new(header, revision, id)
                    };
                    if fragment {
                        split(response, self.fragment_bytes, &mut self.ready);
                    } else {
                        self.ready.push_back(response);
                    }
                }
            }
            WatchUpdate::Progress { id, revision } => {
                self.ready
                    .push_back(WatchResponse::new(header, revision, id.unwrap_or(NO_WATCH)));
            }
            // The watch keeps its id until the client cancels it too. As in etcd, the header has no revision.
            WatchUpdate::Ended {
                id,
                end: WatchEnd::Compacted(Revision(compact_revision)),
                revision: _,
            } => self.ready.push_back(WatchResponse {
                canceled: true,
                compact_revision,
                ..WatchResponse::new(header, Revision(0), id)
            }),
            // Clients know how to go on after a compaction: they list the keys again.
            WatchUpdate::Ended {
                id,
                end: WatchEnd::TooLarge(Revision(large)),
                revision: _,
            } => self.ready.push_back(WatchResponse {
                canceled: true,
                compact_revision: large + 1,
                cancel_reason: format!("etcdserver: the events of revision {large} exceed the member's memory limit"),
                ..WatchResponse::new(header, Revision(0), id)
            }),
            WatchUpdate::Ended {
                id,
                end: WatchEnd::Loading,
                revision: _,
            } => self.ready.push_back(WatchResponse {
                canceled: true,
                cancel_reason: status_of(&OpError::Loading.into()).message().to_owned(),
                ..WatchResponse::new(header, Revision(0), id)
            }),
            WatchUpdate::Ended {
                end: WatchEnd::Stopped, ..
            } => return Err(KeyspaceError::Stopped),
        }
        Ok(())
    }
}

/// The answer to a request for a watch that is not created.
fn refused(refusal: WatchRefusal, header: Header) -> WatchResponse {
    WatchResponse {
        created: true,
        canceled: true,
        cancel_reason: refusal.to_string(),
        ..WatchResponse::new(header, header.revision, NO_WATCH)
    }
}

/// Splits a response with several events if it has `bytes_max` bytes or more, at the same events as etcd.
fn split(mut response: WatchResponse, bytes_max: usize, ready: &mut VecDeque<WatchResponse>) {
    if response.encoded_len() < bytes_max || response.events.len() < 2 {
        ready.push_back(response);
        return;
    }
    let events = std::mem::take(&mut response.events);
    response.fragment = true;
    let empty_bytes = response.encoded_len();
    let (mut part, mut bytes) = (response.clone(), empty_bytes);
    for event in events {
        // Before the event are the field's number, in one byte, and the event's length.
        let more = 1 + prost::length_delimiter_len(event.len()) + event.len();
        if !part.events.is_empty() && bytes + more >= bytes_max {
            ready.push_back(std::mem::replace(&mut part, response.clone()));
            bytes = empty_bytes;
        }
        part.events.push(event);
        bytes += more;
    }
    part.fragment = false;
    ready.push_back(part);
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: Header = Header {
        cluster_id: 1,
        member_id: 2,
        revision: Revision(5),
        raft_term: 3,
    };

    /// Asks for a watch; whether the keyspace is to create it.
    fn create(responses: &mut Responses, start_revision: i64) -> bool {
        let request = pb::WatchCreateRequest {
            start_revision,
            ..pb::WatchCreateRequest::default()
        };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(request));
        let action = responses.request(pb::WatchRequest { request_union }, None, HEADER);
        action.is_some()
    }

    fn created(responses: &mut Responses, id: usize) {
        let id = WatchId(i64::try_from(id).unwrap());
        let revision = Revision(5);
        let taken = responses.update(WatchUpdate::Created { id, revision }, HEADER);
        taken.unwrap();
    }

    #[test]
    fn a_stream_has_a_limited_number_of_watches() {
        let mut responses = Responses::new(0);
        for id in 0..WATCHES_MAX {
            assert!(create(&mut responses, 0));
            created(&mut responses, id);
            assert!(responses.pop().unwrap().created);
        }
        assert!(!create(&mut responses, 0));
        let refusal = responses.pop().unwrap();
        assert!(refusal.canceled && refusal.cancel_reason.contains("at most 65536 watches"));
    }

    #[test]
    fn no_requests_are_read_while_many_wait_for_an_answer() {
        let mut responses = Responses::new(0);
        assert!(create(&mut responses, 0));
        for _ in 1..CREATIONS_MAX {
            assert!(!responses.crowded());
            create(&mut responses, -1);
        }
        assert!(responses.crowded() && responses.pop().is_none());
        created(&mut responses, 0);
        assert!(!responses.crowded());
        assert_eq!(responses.ready.len(), CREATIONS_MAX);
    }
}
