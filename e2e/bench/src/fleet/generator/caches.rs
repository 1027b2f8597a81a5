//! The tenants' watch caches, each with a connection, and the bulk requests on these connections.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::error::Error;
use std::rc::Rc;
use std::time::{Duration, Instant};

use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use futures::channel::mpsc;
use futures::future::{join_all, try_join_all};
use futures::{StreamExt, stream};
use tokio::task::spawn_local;
use tokio::time::sleep;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::super::plan::{
    APISERVERS, FLOODED_RESOURCES, FLOODING_TENANT, Options, PAGE_OBJECTS, RESOURCES, key_range, random_value,
};
use super::super::protocol::Tally;
use super::connection::{BACKOFF, Dialer, REQUEST_LIMIT, call, range, root_cause, with_retries, within};
use super::{Outcome, POLL, SEED};
use crate::kubernetes::revision;

/// Few, so that the set-up is no storm.
const HANDSHAKES_UNDER_WAY: usize = 32;
/// Before a watch resumes, and after a failed request of a flood. The longest backoff of a watch in etcd's client.
const SHORT_BACKOFF: Duration = Duration::from_millis(100);
const FLOOD_CLIENTS: usize = 8;
const FLOOD_VALUE_BYTES: usize = 1 << 20;
/// Ends a flood at 1.5 GiB, so that fast members do not fill the disk.
const FLOOD_PUTS_PER_CLIENT_MAX: usize = 192;

#[derive(Default)]
struct WatchState {
    /// 0: the present.
    next_revision: i64,
    is_open: bool,
}

pub(super) struct Caches {
    options: Options,
    dialer: Dialer,
    /// By tenant, then by resource and apiserver.
    channels: RefCell<Vec<Vec<Channel>>>,
    closed_watches: Cell<usize>,
    tally: RefCell<Tally>,
}

impl Caches {
    pub(super) fn new(options: Options, dialer: Dialer) -> Self {
        let channels = RefCell::new(vec![Vec::new(); options.tenants]);
        Self {
            options,
            dialer,
            channels,
            closed_watches: Cell::new(0),
            tally: RefCell::default(),
        }
    }

    pub(super) fn tally(&self) -> Tally {
        self.tally.take()
    }

    pub(super) async fn grow_to(self: &Rc<Self>, connections: usize) -> Outcome<()> {
        for tenant in 0..self.options.tenants {
            let present = self.channels.borrow()[tenant].len();
            for number in present..connections {
                let channel = self.dialer.channel(tenant, number)?;
                self.channels.borrow_mut()[tenant].push(channel.clone());
                self.closed_watches.update(|closed| closed + 1);
                spawn_local(self.clone().watch_forever(channel, number / APISERVERS));
                self.await_watches(HANDSHAKES_UNDER_WAY).await;
            }
        }
        self.await_watches(0).await;
        Ok(())
    }

    pub(super) async fn await_watches(&self, closed_max: usize) {
        while self.closed_watches.get() > closed_max {
            sleep(POLL).await;
        }
    }

    async fn watch_forever(self: Rc<Self>, channel: Channel, resource: usize) {
        let mut state = WatchState::default();
        loop {
            let Err(status) = self.watch(&channel, resource, &mut state).await;
            let was_open = usize::from(std::mem::take(&mut state.is_open));
            self.closed_watches.update(|closed| closed + was_open);
            if is_resumable(&status) {
                self.tally.borrow_mut().resumed_watches += was_open;
                sleep(SHORT_BACKOFF).await;
                continue;
            }
            self.tally.borrow_mut().ended_watches += 1;
            self.tally.borrow_mut().note_error("watch", status.message());
            state.next_revision = loop {
                sleep(BACKOFF).await;
                if let Ok(listed) = self.list(&channel, resource).await {
                    break listed + 1;
                }
            };
        }
    }

    async fn watch(&self, channel: &Channel, resource: usize, state: &mut WatchState) -> Outcome<Infallible> {
        let (key, range_end) = key_range(resource);
        let request_union = Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key,
            range_end,
            start_revision: state.next_revision,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        }));
        // A stream of requests that outlived the watch would hold a draining connection open.
        let (_until_return, later) = mpsc::channel(0);
        let mut request = Request::new(stream::iter([WatchRequest { request_union }]).chain(later));
        request
            .metadata_mut()
            .insert("hasleader", MetadataValue::from_static("true"));
        let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
        let mut responses = within(REQUEST_LIMIT, client.watch(request)).await?.into_inner();
        while let Some(response) = responses.message().await? {
            if response.canceled {
                let is_compacted = response.compact_revision > 0;
                return Err(Status::aborted(if is_compacted {
                    "compacted"
                } else {
                    &response.cancel_reason
                }));
            }
            if !std::mem::replace(&mut state.is_open, true) {
                self.closed_watches.update(|closed| closed - 1);
            }
            if !response.created || state.next_revision == 0 {
                let last = response.events.last().and_then(|event| event.kv.as_ref());
                state.next_revision = last.map_or(revision(response.header), |kv| kv.mod_revision) + 1;
            }
        }
        Err(Status::aborted("the stream ended without an error"))
    }

    fn channel(&self, tenant: usize, number: usize) -> Channel {
        self.channels.borrow()[tenant][number].clone()
    }

    fn count<T>(&self, what: &str, outcome: Outcome<T>) -> Outcome<T> {
        self.tally
            .borrow_mut()
            .count_request(what, outcome.as_ref().err().map(root_cause).as_deref());
        outcome
    }

    /// Returns the revision of the list.
    async fn list(&self, channel: &Channel, resource: usize) -> Outcome<i64> {
        let (key, range_end) = key_range(resource);
        let request = RangeRequest {
            key,
            range_end,
            limit: PAGE_OBJECTS,
            ..RangeRequest::default()
        };
        let expected = RESOURCES
            .get(resource)
            .map_or(0, |known| known.objects(self.options.size_percent));
        let listed = range(channel, request)
            .await
            .and_then(|page| match page.kvs.len() as u64 {
                found if found == expected => Ok(revision(page.header)),
                found => Err(Status::data_loss(format!("{found} of {expected} objects"))),
            });
        self.count("list", listed)
    }

    pub(super) async fn storm(&self) -> Outcome<()> {
        let lists = (0..self.options.tenants * RESOURCES.len()).map(|list| {
            let (tenant, resource) = (list / RESOURCES.len(), list % RESOURCES.len());
            with_retries(async move || self.list(&self.channel(tenant, resource * APISERVERS), resource).await)
        });
        try_join_all(lists).await.map(drop)
    }

    pub(super) async fn flood_lists(&self) {
        let list = async |client: usize| {
            let resource = client % FLOODED_RESOURCES;
            self.list(&self.channel(FLOODING_TENANT, resource * APISERVERS), resource)
                .await
        };
        self.flood(usize::MAX, list).await;
    }

    pub(super) async fn flood_values(&self) {
        let value = random_value(&mut Rng::new(SEED), FLOOD_VALUE_BYTES);
        let put = async |client: usize| {
            let request = PutRequest {
                key: format!("large-{client}").into(),
                value: value.clone(),
                ..PutRequest::default()
            };
            let channel = self.channel(FLOODING_TENANT, client);
            self.count(
                "large put",
                call(&channel, async |mut kv| kv.put(request.clone()).await).await,
            )
        };
        self.flood(FLOOD_PUTS_PER_CLIENT_MAX, put).await;
    }

    async fn flood<T>(&self, served_per_client_max: usize, send: impl AsyncFn(usize) -> Outcome<T>) {
        let (begun, send) = (Instant::now(), &send);
        let clients = (0..FLOOD_CLIENTS).map(|client| async move {
            let mut served = 0;
            while served < served_per_client_max && begun.elapsed().as_secs_f64() < self.options.seconds {
                match send(client).await {
                    Ok(_) => served += 1,
                    Err(_) => sleep(SHORT_BACKOFF).await,
                }
            }
        });
        join_all(clients).await;
    }
}

/// Whether etcd's client resumes the watch by itself. Only a transport's error has a source.
fn is_resumable(status: &Status) -> bool {
    let is_transient = matches!(status.code(), Code::Unavailable | Code::Internal);
    status.source().is_some() || (is_transient && status.message() != "etcdserver: no leader")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_survives_a_lost_connection_but_no_cancellation_and_no_lost_leader() {
        assert!(is_resumable(&Status::from_error("connection reset".into())));
        assert!(is_resumable(&Status::unavailable("etcdserver: server stopped")));
        assert!(!is_resumable(&Status::unavailable("etcdserver: no leader")));
        assert!(!is_resumable(&Status::aborted("compacted")));
    }
}
