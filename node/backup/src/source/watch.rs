//! The changes of a keyspace, by one watch of all its keys.

use super::calls::Calls;
use super::etcd::{LEASES_AT_ONCE, row};
use super::retry::RetryState;
use super::{ChangeStream, Changes, ENDED_TTL};
use crate::{BackupError, Change, LeaseId, LeaseRow, LoadBatch, Revision};
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{
    StatusRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use althing_proto::mvccpb::event::EventType;
use async_trait::async_trait;
use futures::channel::mpsc;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;
use tonic::{Code, Status, Streaming};

/// How long a watch may be silent before the import asks the server for its progress. Ending an import takes as long.
const QUIET: Duration = Duration::from_millis(500);
/// The same for a caller in a hurry.
const QUIET_HURRIED: Duration = Duration::from_millis(20);
/// Requests on their way: one that creates the watch, and questions that the server has not taken yet.
const REQUESTS_MAX: usize = 4;
/// Leases that are remembered as asked for. With more, all are asked for again: a watch may go on for months.
const LEASES_KNOWN_MAX: usize = 100_000;

/// The streams of a watch.
struct Open {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// Whether the server may be asked for its progress.
    tells_progress: bool,
}

/// A watch of all keys that begins again where it was when its server is lost.
pub(super) struct Watching {
    calls: Calls,
    open: Option<Open>,
    /// The caller has everything up to here.
    through: Revision,
    /// Changes that the caller does not have yet.
    pending: Vec<Change>,
    /// How many of them are to be given next, and up to which revision they have everything.
    ready: Option<(usize, Revision)>,
    /// Leases that the next changes need.
    leases: Vec<LeaseRow>,
    known: BTreeSet<LeaseId>,
    /// The number of the server that was asked last.
    server: usize,
    retry: RetryState,
    quiet: Duration,
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest {
        request_union: Some(union),
    }
}

/// Whether a server of this version sends the changes first when it is asked for its progress. An etcd before 3.4.25 or 3.5.8
/// may answer before it has sent them (etcd's issue 15220), and they would be missing if the watch broke off in between. The
/// progress that a server sends without a question comes in order in all versions.
fn answers_in_order(version: &str) -> bool {
    let numbers = version
        .split(['.', '-', '+'])
        .map_while(|number| number.parse::<u32>().ok());
    match numbers.collect::<Vec<_>>().as_slice() {
        [3, 4, patch, ..] => *patch >= 25,
        [3, 5, patch, ..] => *patch >= 8,
        [major, minor, ..] => (*major, *minor) > (3, 5),
        [] | [_] => false,
    }
}

impl Watching {
    pub(super) fn new(calls: Calls, after: Revision) -> Self {
        Self {
            calls,
            open: None,
            through: after,
            pending: Vec::new(),
            ready: None,
            leases: Vec::new(),
            known: BTreeSet::new(),
            server: 0,
            retry: RetryState::default(),
            quiet: QUIET,
        }
    }

    async fn open(&self) -> Result<Open, Status> {
        let create = WatchCreateRequest {
            key: self.calls.prefix.start(),
            range_end: self.calls.prefix.end(),
            start_revision: self.through.0 + 1,
            progress_notify: true,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        // The server may have forgotten it since, and refuses a watch for good then.
        self.calls.log_in().await?;
        // Each time: the etcd may be upgraded while it is followed.
        let tells_progress = self.tells_progress().await?;
        let (mut requests, sent) = mpsc::channel(REQUESTS_MAX);
        let sending = requests.try_send(request(RequestUnion::CreateRequest(create)));
        sending.map_err(|_| Status::internal("the request for a watch was not sent"))?;
        let client = WatchClient::new(self.calls.channel());
        let answer = client
            .max_decoding_message_size(usize::MAX)
            .watch(self.calls.request(sent))
            .await?;
        Ok(Open {
            requests,
            responses: answer.into_inner(),
            tells_progress,
        })
    }

    async fn tells_progress(&self) -> Result<bool, Status> {
        let mut client = MaintenanceClient::new(self.calls.channel());
        match client.status(self.calls.request(StatusRequest {})).await {
            Ok(status) => Ok(answers_in_order(&status.into_inner().version)),
            Err(status) if !self.calls.retry_time(&status).is_zero() => Err(status),
            // Only releases that answer in order tell their status to root alone.
            Err(status) if status.code() == Code::PermissionDenied => Ok(true),
            // A server that does not tell its version may have any.
            Err(_) => Ok(false),
        }
    }

    /// Begins to watch after the last change that the caller has.
    pub(super) async fn begin(&mut self) -> Result<(), BackupError> {
        self.pending.clear();
        loop {
            self.server = self.calls.servers.number();
            match self.open().await {
                Ok(open) => {
                    self.open = Some(open);
                    return Ok(());
                }
                Err(status) => self.lose(status).await?,
            }
        }
    }

    /// Waits until the watch may be opened again; an error if it has failed for too long, or will fail alike.
    async fn lose(&mut self, status: Status) -> Result<(), BackupError> {
        self.open = None;
        let recovered = self.calls.recover(status, self.server, &mut self.retry).await;
        recovered.map_err(|status| self.calls.failed(&status))
    }

    fn take(&mut self, response: WatchResponse) -> Result<(), BackupError> {
        if response.canceled {
            self.open = None;
            return Err(BackupError::Compacted { after: self.through });
        }
        if response.created {
            // Its revision is the present one, and says nothing of the changes that were sent.
            return Ok(());
        }
        self.retry = RetryState::default();
        if response.events.is_empty() {
            let revision = response.header.map_or(0, |header| header.revision);
            // Between the pieces of a transaction it says nothing of the rest.
            if self.pending.is_empty() {
                self.ready = Some((0, self.through.max(Revision(revision))));
            }
            return Ok(());
        }
        for event in response.events {
            let Some(kv) = event.kv else { continue };
            self.pending.push(if event.r#type == EventType::Delete as i32 {
                Change::Delete {
                    revision: Revision(kv.mod_revision),
                    key: kv.key,
                }
            } else {
                Change::Put(row(kv))
            });
        }
        if let Some(last) = self.pending.last().map(Change::revision) {
            // The rest of the last revision may be in the next response. Not the header's revision: an etcd sends its present
            // one while the watch is still behind.
            self.ready = if response.fragment {
                let whole = self.pending.partition_point(|change| change.revision() < last);
                (whole > 0).then_some((whole, Revision(last.0 - 1)))
            } else {
                Some((self.pending.len(), last))
            };
        }
        Ok(())
    }

    /// Leases of the next changes that were not asked for yet.
    fn unknown_leases(&self, count: usize) -> BTreeSet<LeaseId> {
        let leases = self.pending[..count].iter().filter_map(|change| match change {
            Change::Put(kv) if kv.lease != 0 => Some(LeaseId(kv.lease)),
            Change::Put(_) | Change::Delete { .. } => None,
        });
        leases.filter(|lease| !self.known.contains(lease)).collect()
    }

    /// Asks for the leases of the next changes. What was found stays if the future is dropped.
    async fn find_leases(&mut self, count: usize) -> Result<(), BackupError> {
        let unknown: Vec<LeaseId> = self.unknown_leases(count).into_iter().collect();
        for some in unknown.chunks(LEASES_AT_ONCE) {
            let asked: Vec<_> = some.iter().map(|lease| self.calls.time_to_live(*lease)).collect();
            let found = try_join_all(asked).await;
            let found = found.map_err(|status| self.calls.failed(&status))?;
            for (lease, found) in some.iter().copied().zip(found) {
                self.leases.push(found.unwrap_or(LeaseRow { lease, ttl: ENDED_TTL }));
                self.known.insert(lease);
            }
        }
        Ok(())
    }
}

#[async_trait]
impl ChangeStream for Watching {
    async fn next(&mut self) -> Result<Changes, BackupError> {
        loop {
            if let Some((count, through)) = self.ready {
                self.find_leases(count).await?;
                self.ready = None;
                self.through = through;
                if self.known.len() > LEASES_KNOWN_MAX {
                    self.known.clear();
                }
                let batch = LoadBatch {
                    leases: mem::take(&mut self.leases),
                    changes: self.pending.drain(..count).collect(),
                };
                return Ok(Changes { batch, through });
            }
            // A member that is cut off keeps its watches open, and says for ever that nothing has changed.
            let is_current = self.server == self.calls.servers.number();
            let Some(open) = self.open.as_mut().filter(|_| is_current) else {
                self.open = None;
                self.begin().await?;
                continue;
            };
            match tokio::time::timeout(self.quiet, open.responses.message()).await {
                // Every change of a key has an event, so the changes say how far it is.
                Err(_) if !open.tells_progress => self.retry = RetryState::default(),
                Err(_) => {
                    let question = request(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                    // If there is no room, earlier questions are still on their way.
                    drop(open.requests.try_send(question));
                }
                Ok(Ok(Some(response))) if response.canceled && response.compact_revision <= 0 => {
                    self.lose(Status::aborted(response.cancel_reason)).await?;
                }
                Ok(Ok(Some(response))) => self.take(response)?,
                Ok(Ok(None)) => self.lose(Status::unavailable("the server has ended the watch")).await?,
                Ok(Err(status)) => self.lose(status).await?,
            }
        }
    }

    fn hurry(&mut self) {
        self.quiet = QUIET_HURRIED;
    }

    fn repeat_leases(&mut self) {
        self.known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_proto::etcdserverpb::ResponseHeader;
    use althing_proto::mvccpb::{Event, KeyValue};

    fn watching() -> Watching {
        let channel = tonic::transport::Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let calls = Calls::new(channel, "here".to_owned());
        Watching::new(calls, Revision(5))
    }

    fn response(header: i64, changes: &[i64], fragment: bool) -> WatchResponse {
        let event = |revision: &i64| Event {
            kv: Some(KeyValue {
                key: "k".into(),
                mod_revision: *revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        WatchResponse {
            header: Some(ResponseHeader {
                revision: header,
                ..ResponseHeader::default()
            }),
            events: changes.iter().map(event).collect(),
            fragment,
            ..WatchResponse::default()
        }
    }

    #[test]
    fn an_etcd_is_asked_for_progress_only_if_its_answer_comes_after_the_changes() {
        for (version, in_order) in [
            ("3.3.27", false),
            ("3.4.24", false),
            ("3.4.25", true),
            ("3.5.7", false),
            ("3.5.8", true),
            ("3.5.21+k3s1", true),
            ("3.6.0-rc.3", true),
            ("3.7.3", true),
            ("4.0.0", true),
            ("3.5", false),
            ("", false),
        ] {
            assert_eq!(answers_in_order(version), in_order, "{version}");
        }
    }

    async fn given(watching: &mut Watching) -> (usize, Revision) {
        let changes = watching.next().await.unwrap();
        (changes.batch.changes.len(), changes.through)
    }

    #[tokio::test]
    async fn a_transaction_is_given_whole_although_it_comes_in_pieces() {
        let mut watching = watching();
        watching.take(response(9, &[6, 7, 7], true)).unwrap();
        assert_eq!(given(&mut watching).await, (1, Revision(6)));
        watching.take(response(9, &[7], true)).unwrap();
        watching.take(response(9, &[], false)).unwrap();
        assert_eq!(watching.ready, None, "more of revision 7 may come");
        watching.take(response(9, &[7, 8], false)).unwrap();
        assert_eq!(given(&mut watching).await, (5, Revision(8)));
    }

    #[tokio::test]
    async fn only_progress_says_more_than_the_changes_do() {
        let mut watching = watching();
        watching
            .take(WatchResponse {
                created: true,
                ..response(9, &[], false)
            })
            .unwrap();
        assert_eq!(watching.ready, None);
        watching.take(response(9, &[], false)).unwrap();
        assert_eq!(given(&mut watching).await, (0, Revision(9)));
        let compacted = WatchResponse {
            canceled: true,
            compact_revision: 20,
            ..WatchResponse::default()
        };
        let error = watching.take(compacted).unwrap_err();
        assert_eq!(error, BackupError::Compacted { after: Revision(9) });
    }
}
