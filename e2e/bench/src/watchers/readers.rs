//! The watchers: most read what comes, the others open a stream and do not read it.

use std::sync::Arc;
use std::time::Duration;

use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use futures::future::try_join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::super::load::{Clock, connect, failed, stamp, watch};
use super::plan::{self, Shape};

/// Time for the last events of a measurement to arrive: much more than etcd needs for watchers that fell behind.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(10);

/// What the watchers that read have seen since the beginning of a measurement.
#[derive(Debug, Default)]
struct Arrivals {
    /// That beginning. Events of earlier puts do not count.
    since: Duration,
    /// Time from the beginning of each put until its event arrived.
    delays: Vec<Duration>,
    /// Why a stream has ended.
    end: Option<String>,
}

impl Arrivals {
    fn arrive(&mut self, now: Duration, response: &WatchResponse) {
        let since = self.since;
        let values = response
            .events
            .iter()
            .filter_map(|event| Some(&event.kv.as_ref()?.value));
        let puts = values.filter_map(|value| stamp(value)).filter(|put| *put >= since);
        self.delays.extend(puts.map(|put| now.saturating_sub(put)));
    }
}

/// Open watches. They end when this is dropped.
pub(super) struct Watching {
    clock: Clock,
    arrivals: Arc<Mutex<Arrivals>>,
    /// Open, and never read.
    _stuck: Vec<Streaming<WatchResponse>>,
    /// Runs the others, in one thread. The last field, because the streams use it.
    _runtime: Runtime,
}

impl Watching {
    /// Opens all streams, and returns when every watch is created.
    pub(super) fn start(addresses: &[String], shape: Shape, with_stuck: bool, clock: Clock) -> Result<Self> {
        // Not the thread that puts, which would delay events.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(Error::io("start", "a runtime for the watchers"))?;
        let open_both = |connection: usize| async move {
            let channel = connect(&addresses[connection % addresses.len()]).await?;
            let mut client = WatchClient::new(channel);
            let read = open(&mut client, &shape.keys_of_readers(connection)).await?;
            let stuck = if with_stuck {
                open(&mut client, &shape.keys_of_stuck(connection)).await?
            } else {
                None
            };
            Ok::<_, Status>((read, stuck))
        };
        let streams = runtime.block_on(try_join_all((0..shape.connections).map(open_both)));
        let (read, stuck): (Vec<_>, Vec<_>) = streams.map_err(failed("creating watches"))?.into_iter().unzip();
        let arrivals = Arc::new(Mutex::new(Arrivals::default()));
        for responses in read.into_iter().flatten() {
            runtime.spawn(receive(responses, Arc::clone(&arrivals), clock));
        }
        Ok(Self {
            clock,
            arrivals,
            _stuck: stuck.into_iter().flatten().collect(),
            _runtime: runtime,
        })
    }

    /// Begins a measurement.
    pub(super) fn begin(&self) {
        let mut arrivals = locked(&self.arrivals);
        arrivals.since = self.clock.now();
        arrivals.delays.clear();
    }

    /// The delays of the events since then. Waits for `expected` events, but not for long: what is missing is a result
    /// too.
    ///
    /// # Errors
    /// A stream has ended.
    pub(super) fn delays(&self, expected: usize) -> Result<Vec<Duration>> {
        let all_arrived = || match locked(&self.arrivals).delays.len() {
            arrived if arrived >= expected => Ok(()),
            arrived => Err(format!("{arrived} of {expected}")),
        };
        drop(wait_until("all events have arrived", ARRIVAL_LIMIT, all_arrived));
        let mut arrivals = locked(&self.arrivals);
        match arrivals.end.take() {
            Some(end) => Err(Error::refused(format!("a watch has ended: {end}"), "run it again")),
            None => Ok(std::mem::take(&mut arrivals.delays)),
        }
    }
}

/// A poisoned lock is fine: no panic can leave the arrivals in an inconsistent state.
fn locked(arrivals: &Mutex<Arrivals>) -> MutexGuard<'_, Arrivals> {
    arrivals.lock()
}

/// Opens a stream with a watch on each of these keys; `None` without keys.
async fn open(
    client: &mut WatchClient<Channel>,
    keys: &[usize],
) -> std::result::Result<Option<Streaming<WatchResponse>>, Status> {
    if keys.is_empty() {
        return Ok(None);
    }
    let create = |key: &usize| WatchCreateRequest {
        key: plan::key(*key).into(),
        ..WatchCreateRequest::default()
    };
    watch(client, keys.iter().map(create).collect()).await.map(Some)
}

/// Takes what comes until the stream ends.
async fn receive(mut responses: Streaming<WatchResponse>, arrivals: Arc<Mutex<Arrivals>>, clock: Clock) {
    let end = loop {
        match responses.message().await {
            Ok(Some(response)) if response.canceled => break response.cancel_reason,
            Ok(Some(response)) => locked(&arrivals).arrive(clock.now(), &response),
            Ok(None) => break "the member has ended the stream".to_owned(),
            Err(status) => break status.to_string(),
        }
    };
    locked(&arrivals).end = Some(end);
}

#[cfg(test)]
mod tests {
    use althing_proto::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn events_of_puts_before_the_measurement_do_not_count() {
        let event = |put: u64| Event {
            kv: Some(KeyValue {
                value: (put * 1_000_000).to_be_bytes().to_vec().into(),
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let response = WatchResponse {
            events: vec![event(9), event(10), event(12)],
            ..WatchResponse::default()
        };
        let mut arrivals = Arrivals {
            since: Duration::from_millis(10),
            ..Arrivals::default()
        };
        arrivals.arrive(Duration::from_millis(15), &response);
        assert_eq!(arrivals.delays, [5, 3].map(Duration::from_millis));
    }
}
