//! The changes of keys between two revisions, by a watch that ends there.

use super::{Cluster, entry, request_of};
use crate::error::Error;
use crate::filter::Position;
use crate::store::{Entry, Pages, Piece, Read, Span};
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use althing_proto::mvccpb::Event;
use althing_proto::mvccpb::event::EventType;
use futures::channel::mpsc;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Status, Streaming};

/// How long a watch may be silent before it is asked how far it is: the end of the history may have none of its keys.
const QUIET: Duration = Duration::from_millis(100);
/// Requests on their way: one that creates the watch, and questions that the store has not taken yet.
const REQUESTS_MAX: usize = 4;

/// What a watch says.
enum News {
    Changes(Vec<Event>),
    /// There are no more.
    End,
    /// The store has changes only from this revision on.
    Compacted(i64),
}

/// A watch of some keys from one revision to another.
struct Watch {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// The revision from which on changes were asked for.
    start: i64,
    /// The revision from which on they are still to come.
    first: i64,
    last: i64,
    /// Whether the rest of the last revision is still to come.
    in_pieces: bool,
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(union),
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

impl Watch {
    async fn next(&mut self) -> Result<News, Status> {
        while self.first <= self.last || self.in_pieces {
            let Ok(answer) = timeout(QUIET, self.responses.message()).await else {
                let question = request(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                // If there is no room, earlier questions are still on their way.
                drop(self.requests.try_send(question));
                continue;
            };
            let response = answer.transpose();
            let response = response.unwrap_or_else(|| Err(Status::unavailable("the member has ended the watch")));
            if let Some(news) = self.take(response?)? {
                return Ok(news);
            }
        }
        Ok(News::End)
    }

    /// What a response says, if it says anything.
    fn take(&mut self, response: WatchResponse) -> Result<Option<News>, Status> {
        if response.canceled {
            return if response.compact_revision > 0 {
                Ok(Some(News::Compacted(response.compact_revision)))
            } else {
                Err(Status::aborted(response.cancel_reason))
            };
        }
        let Some(newest) = response.events.last().map(revision) else {
            let revision = response.header.map_or(0, |header| header.revision);
            // A new watch names the present revision, and has sent nothing yet. Between the pieces of a revision it does not
            // say that the rest has come.
            if !response.created && !self.in_pieces {
                self.first = self.first.max(revision.next());
            }
            return Ok(None);
        };
        self.first = newest.next();
        self.in_pieces = response.fragment && newest <= self.last;
        let mut events = response.events;
        events.retain(|event| revision(event) <= self.last);
        Ok(Some(News::Changes(events)))
    }
}

impl Cluster {
    async fn watch(&self, piece: &Piece, first: i64, last: i64) -> Result<Watch, Error> {
        // It logs the user in again if the member has forgotten the login. A watch would just be cancelled.
        self.newest(piece.member, &piece.keys.start).await?;
        let range = request_of(&piece.keys);
        let create = WatchCreateRequest {
            key: range.key,
            range_end: range.range_end,
            start_revision: first,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        let (mut requests, sent) = mpsc::channel(REQUESTS_MAX);
        drop(requests.try_send(request(RequestUnion::CreateRequest(create))));
        // A single revision may have more than the four MiB that clients take otherwise.
        let client = WatchClient::new(self.members[piece.member].channel.clone());
        let mut client = client.max_decoding_message_size(usize::MAX);
        let answer = client.watch(self.request(sent)).await;
        Ok(Watch {
            requests,
            responses: answer
                .map_err(|status| self.failed(piece.member, &status))?
                .into_inner(),
            start: first,
            first,
            last,
            in_pieces: false,
        })
    }

    pub(in crate::store) fn changes(self: &Arc<Self>, pieces: &[Piece], span: Span) -> Pages<Entry> {
        let history = History {
            cluster: Arc::clone(self),
            span,
            rest: pieces.iter().cloned().collect(),
            watch: None,
        };
        history.pages()
    }
}

fn change(event: Event) -> Option<Entry> {
    let kv = event.kv?;
    Some(if event.r#type == EventType::Delete as i32 {
        Entry::deleted(kv.key, kv.mod_revision)
    } else {
        entry(kv)
    })
}

/// A read of the history, one watch after the other.
struct History {
    cluster: Arc<Cluster>,
    span: Span,
    rest: VecDeque<Piece>,
    /// The watch of the first piece.
    watch: Option<Watch>,
}

impl Read for History {
    type Row = Entry;

    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let Span { first, last } = self.span;
        while let Some(piece) = self.rest.front() {
            let mut watch = match self.watch.take() {
                Some(watch) => watch,
                None => self.cluster.watch(piece, first.unwrap_or(i64::FIRST), last).await?,
            };
            let news = watch.next().await;
            match news.map_err(|status| self.cluster.failed(piece.member, &status))? {
                News::Changes(events) => {
                    self.watch = Some(watch);
                    self.cluster.pace.after(events.len()).await;
                    return Ok(Some(events.into_iter().filter_map(change).collect()));
                }
                News::End => drop(self.rest.pop_front()),
                // A question that names no beginning is about what there is. The shards that have the keys may differ in that.
                News::Compacted(oldest) if first.is_none() && watch.first == watch.start => {
                    self.watch = Some(self.cluster.watch(piece, oldest, last).await?);
                }
                News::Compacted(oldest) => return Err(Error::Compacted { oldest }),
            }
        }
        Ok(None)
    }
}
