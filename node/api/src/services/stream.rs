//! Streams of answers. A client keeps them open as long as it wants, unless this member has to end them.

use super::leader_monitor::LEADER_INTERVAL;
use crate::auth::access::Gate;
use crate::connection::open_connections::ConnectionControl;
use crate::errors::status_of;
use crate::keyspace::{Keyspace, KeyspaceError};
use futures::future::{BoxFuture, FutureExt, pending};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Status};

/// Looks in a row without a leader after which a call ends.
const LEADERLESS_MAX: u32 = 3;

/// Answers to a client, until a status ends them.
pub(crate) type Answers<T> = BoxStream<'static, Result<T, Status>>;

/// An extension of requests: becomes true when their connection is about to close.
#[derive(Clone)]
pub(crate) struct Closing(pub(crate) watch::Receiver<bool>, pub(crate) Arc<ConnectionControl>);

/// The status that this member ends a request's stream with, once it has to.
pub(super) fn end_of<M>(gate: &Gate, request: &Request<M>) -> BoxFuture<'static, Status> {
    let (closed, mut leader) = (closed(request), gate.leader_watch(request));
    let gate = gate.clone();
    async move {
        let leaderless = async {
            loop {
                leader.due().await;
                if leader.is_missed(gate.has_leader()) {
                    return status_of(&KeyspaceError::NoLeader);
                }
            }
        };
        tokio::select! {
            status = closed => status,
            status = leaderless => status,
        }
    }
    .boxed()
}

/// The same for a stream that needs no leader. Its connection is not movable.
pub(super) fn closed<M>(request: &Request<M>) -> BoxFuture<'static, Status> {
    let closing = request.extensions().get::<Closing>().cloned();
    when_closing(closing.inspect(|closing| closing.1.note_stream(false)))
}

pub(super) fn when_closing(closing: Option<Closing>) -> BoxFuture<'static, Status> {
    async move {
        let Some(Closing(mut closing, _)) = closing else {
            return pending().await;
        };
        // A dropped sender means the same.
        let _ = closing.wait_for(|closing| *closing).await;
        status_of(&KeyspaceError::Stopped)
    }
    .boxed()
}

/// Runs a call that needs a leader. `None` if there is none for longer than an election takes.
pub(super) async fn unless_leaderless<T>(keyspace: &dyn Keyspace, call: impl Future<Output = T>) -> Option<T> {
    let leaderless = async {
        let mut missed = u32::from(!keyspace.has_leader());
        while missed < LEADERLESS_MAX {
            tokio::time::sleep(LEADER_INTERVAL).await;
            missed = if keyspace.has_leader() { 0 } else { missed + 1 };
        }
    };
    tokio::select! {
        biased;
        outcome = call => Some(outcome),
        () = leaderless => None,
    }
}

/// Passes answers on until they end, or until `end` says that they must.
pub(crate) fn until<T: Send + 'static>(
    answers: impl Stream<Item = Result<T, Status>> + Send + 'static,
    end: BoxFuture<'static, Status>,
) -> Answers<T> {
    stream::unfold(Some((answers.boxed(), end)), |state| async move {
        let (mut answers, mut end) = state?;
        tokio::select! {
            status = &mut end => Some((Err(status), None)),
            answer = answers.next() => Some((answer?, Some((answers, end)))),
        }
    })
    // The gateway takes the first answer apart from the others, so it asks again if there is none.
    .fuse()
    .boxed()
}

/// Prepares answers one ahead of the client. If it takes none for `patience`, what they are made of is dropped, and it gets `late`
/// once it reads on. Answers to a client that does not read are not polled, so only a task of its own finds that out.
pub(super) fn ahead<T: Send + 'static>(mut answers: Answers<T>, patience: Duration, late: Status) -> Answers<T> {
    let (ready, taken) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(answer) = answers.next().await {
            // The client may have gone, too.
            if ready.send_timeout(Some(answer), patience).await.is_err() {
                return;
            }
        }
        drop(answers);
        // The end costs nothing to keep.
        let _ = ready.send(None).await;
    });
    stream::unfold(Some((taken, late)), |state| async move {
        let (mut taken, late) = state?;
        match taken.recv().await {
            Some(Some(answer)) => Some((answer, Some((taken, late)))),
            Some(None) => None,
            None => Some((Err(late), None)),
        }
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream::TryStreamExt;
    use tokio::sync::oneshot;
    use tonic::Code;

    #[tokio::test]
    async fn a_client_that_takes_no_answer_holds_nothing_and_hears_of_it_when_it_reads_on() {
        let (held, dropped) = oneshot::channel::<()>();
        let numbers = stream::iter(1..=5).map(move |number| {
            assert!(!held.is_closed());
            Ok(number)
        });
        let late = Status::deadline_exceeded("too late");
        let mut answers = ahead(numbers.boxed(), Duration::from_millis(1), late);
        assert!(dropped.await.is_err(), "nobody sends anything");
        assert_eq!(answers.next().await.unwrap().unwrap(), 1);
        let end = answers.next().await.unwrap().unwrap_err();
        assert_eq!(end.code(), Code::DeadlineExceeded);
        assert!(answers.next().await.is_none());
    }

    #[tokio::test]
    async fn a_client_that_reads_gets_all_answers_and_their_end() {
        let numbers = stream::iter(1..=5).map(Ok).boxed();
        let answers = ahead(numbers, Duration::from_secs(60), Status::deadline_exceeded("too late"));
        let all: Vec<i32> = answers.try_collect().await.unwrap();
        assert_eq!(all, [1, 2, 3, 4, 5]);
    }
}
