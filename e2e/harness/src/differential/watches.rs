//! The watches of a program at one server.
//!
//! What a watch has told when is a matter of time. So nothing is compared before the server says that all changes were
//! told, for which its clients can ask ("progress").

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use althing_proto::mvccpb::Event;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::answer::Answer;

/// Time between two questions for progress. etcd does not answer as long as a watch is behind, and lets those catch up
/// ten times a second.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(25);

/// Requests of a stream that wait to be sent. They leave at once.
const REQUESTS_MAX: usize = 16;

/// All watches of a program.
#[derive(Default)]
pub(super) struct Watches {
    /// The stream that they share.
    shared: Option<Stream>,
    /// A watch that begins at a revision to come has its own: etcd tells no progress on its stream until then.
    later: Vec<Stream>,
}

/// Watches on one stream.
struct Stream {
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// The first revision of its watches, if that was still to come.
    start: i64,
    /// Ids of its watches.
    live: BTreeSet<i64>,
    /// Those of them that the server has ended, and that were cancelled for that reason.
    ended: BTreeSet<i64>,
    /// What each watch has told since the last comparison, in one response.
    told: BTreeMap<i64, WatchResponse>,
}

impl Watches {
    /// Creates a watch. `newest` is the newest revision.
    pub(super) async fn create(
        &mut self,
        client: &mut WatchClient<Channel>,
        request: WatchCreateRequest,
        newest: i64,
    ) -> Result<Answer, Status> {
        if request.start_revision > newest {
            let (stream, answer) = Stream::open(client, request).await?;
            self.later.push(stream);
            return Ok(answer);
        }
        if let Some(stream) = &mut self.shared {
            stream.send(RequestUnion::CreateRequest(request)).await?;
            return stream.created().await;
        }
        let (stream, answer) = Stream::open(client, request).await?;
        self.shared = Some(stream);
        Ok(answer)
    }

    /// Cancels a watch of the shared stream.
    pub(super) async fn cancel(&mut self, request: WatchCancelRequest) -> Result<Answer, Status> {
        match &mut self.shared {
            Some(stream) => stream.cancel(request).await,
            None => Ok(Answer::Nothing),
        }
    }

    /// Waits until all changes up to `newest` were told, and returns what is new since the last time.
    pub(super) async fn events(&mut self, newest: i64) -> Result<Answer, Status> {
        let mut told = Vec::new();
        for stream in self.shared.iter_mut().chain(&mut self.later) {
            stream.catch_up(newest).await?;
            told.extend(std::mem::take(&mut stream.told).into_values());
        }
        Ok(Answer::Events(told))
    }
}

impl Stream {
    /// Opens a stream with a first watch.
    async fn open(client: &mut WatchClient<Channel>, request: WatchCreateRequest) -> Result<(Self, Answer), Status> {
        let start = request.start_revision;
        let (requests, sent) = channel(REQUESTS_MAX);
        // Before the call, because etcd begins its answer with the first response.
        send(&requests, RequestUnion::CreateRequest(request)).await?;
        let mut stream = Self {
            requests,
            responses: client.watch(ReceiverStream::new(sent)).await?.into_inner(),
            start,
            live: BTreeSet::new(),
            ended: BTreeSet::new(),
            told: BTreeMap::new(),
        };
        let answer = stream.created().await?;
        Ok((stream, answer))
    }

    async fn send(&self, request: RequestUnion) -> Result<(), Status> {
        send(&self.requests, request).await
    }

    async fn next(&mut self) -> Result<WatchResponse, Status> {
        let response = self.responses.message().await?;
        response.ok_or_else(|| Status::internal("the stream of watches ended"))
    }

    /// Waits for the answer to a creation.
    async fn created(&mut self) -> Result<Answer, Status> {
        loop {
            let response = self.next().await?;
            if response.created {
                if !response.canceled {
                    self.live.insert(response.watch_id);
                }
                return Ok(Answer::Watch(response));
            }
            self.take(response).await?;
        }
    }

    /// Cancels a watch. A server says nothing of watches that do not exist.
    async fn cancel(&mut self, request: WatchCancelRequest) -> Result<Answer, Status> {
        let exists = self.live.contains(&request.watch_id);
        self.send(RequestUnion::CancelRequest(request)).await?;
        if !exists {
            return Ok(Answer::Nothing);
        }
        loop {
            let response = self.next().await?;
            if response.canceled && response.watch_id == request.watch_id {
                self.live.remove(&response.watch_id);
                return Ok(Answer::Watch(response));
            }
            self.take(response).await?;
        }
    }

    /// Reads until all changes up to `newest` were told.
    async fn catch_up(&mut self, newest: i64) -> Result<(), Status> {
        if self.start > newest {
            return Ok(());
        }
        let mut current = false;
        while !(self.live.is_empty() || current && self.ended.is_empty()) {
            if !current {
                let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
                self.send(request).await?;
            }
            let Ok(response) = timeout(PROGRESS_INTERVAL, self.next()).await else {
                continue;
            };
            let response = response?;
            let revision = response.header.map_or(0, |header| header.revision);
            let progress = !response.canceled && response.events.is_empty();
            // Only this id speaks for all watches of the stream.
            current |= progress && response.watch_id == -1 && revision >= newest;
            self.take(response).await?;
        }
        Ok(())
    }

    /// Adds a response to what its watch has told.
    async fn take(&mut self, response: WatchResponse) -> Result<(), Status> {
        let id = response.watch_id;
        if response.canceled && self.ended.remove(&id) {
            // The answer to the cancellation below.
            self.live.remove(&id);
            return Ok(());
        }
        if response.events.is_empty() && !response.canceled {
            return Ok(());
        }
        if response.canceled {
            // A watch that was compacted away keeps its id until its client cancels it, and holds up the progress of
            // its stream.
            self.ended.insert(id);
            self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: id }))
                .await?;
        }
        let told = self.told.entry(id).or_default();
        told.watch_id = id;
        // All changes of a revision come together. A difference shows if they do not.
        told.fragment |=
            revision(told.events.last()).is_some_and(|last| revision(response.events.first()) == Some(last));
        told.events.extend(response.events);
        told.canceled |= response.canceled;
        told.compact_revision = told.compact_revision.max(response.compact_revision);
        told.cancel_reason.push_str(&response.cancel_reason);
        Ok(())
    }
}

async fn send(requests: &Sender<WatchRequest>, request: RequestUnion) -> Result<(), Status> {
    let request_union = Some(request);
    let sent = requests.send(WatchRequest { request_union }).await;
    sent.map_err(|_| Status::internal("the stream of watches takes no more requests"))
}

fn revision(event: Option<&Event>) -> Option<i64> {
    Some(event?.kv.as_ref()?.mod_revision)
}
