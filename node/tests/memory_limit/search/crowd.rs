//! The other tenants of a cluster. They are quiet most of the time, and their watchers read all.

use super::draw::{BIG, Call, Draw, big};
use super::{Burst, MEMBERS};
use crate::keyspaces::channel;
use crate::many_tenants::{create_all, replicated, tenant};
use crate::support::Node;
use crate::support::requests::changes_of;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchRequest};
use prost::Message;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;

/// Tenants that stir in one run.
const ACTIVE_MAX: usize = 40;
const READERS_MAX: usize = 16;
const VALUE_BYTES_MAX: usize = 1_000_000;

pub(super) struct Crowd {
    tenants: usize,
    /// The next one to stir.
    next: usize,
    _watchers: JoinSet<()>,
}

impl Crowd {
    /// The first tenants get a watcher at each member, as from a kube-apiserver. One of the members lacks their shard.
    pub(super) async fn draw(nodes: &[Node], draw: &mut Draw, tenants_max: usize) -> Self {
        let tenants = draw.size(tenants_max);
        let (watched, mut watchers) = (draw.size(tenants).max(tenants.min(ACTIVE_MAX)), JoinSet::new());
        println!("{tenants} other tenants, {watched} of them with watchers");
        create_all(nodes, (0..tenants).map(tenant), &replicated(3)).await;
        for (name, node) in (0..watched).flat_map(|number| nodes.iter().map(move |node| (tenant(number), node))) {
            let request = WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
                    prev_kv: true,
                    ..changes_of(BIG, "", 0)
                })),
            };
            let mut client = WatchClient::new(channel(node, 2379, &name).await).max_decoding_message_size(usize::MAX);
            let requests = tokio_stream::once(request).chain(tokio_stream::pending());
            let mut responses = client.watch(requests).await.unwrap().into_inner();
            assert!(responses.message().await.unwrap().unwrap().created);
            watchers.spawn(async move { while responses.next().await.is_some() {} });
        }
        Self {
            tenants,
            next: 0,
            _watchers: watchers,
        }
    }

    /// The next tenants, and what they send at the same time: each puts a value twice, and then many clients read it.
    pub(super) fn stir(&mut self, draw: &mut Draw) -> (Vec<String>, [Burst; 3]) {
        let count = draw.size(ACTIVE_MAX.min(self.tenants));
        let names = Vec::from_iter((self.next..self.next + count).map(|number| tenant(number % self.tenants)));
        self.next += count;
        let put = big(draw.size(VALUE_BYTES_MAX)).encode_to_vec();
        let range = RangeRequest {
            key: BIG.into(),
            ..RangeRequest::default()
        };
        let (readers, member) = (draw.size(READERS_MAX), draw.0.index(MEMBERS));
        let burst = |kind, path, message: Vec<u8>, clients| Burst {
            kind,
            calls: vec![Call::Grpc(path, vec![message.into()], 1)],
            clients,
            is_gzip: false,
            member,
        };
        let put = || burst("puts of many tenants", "/etcdserverpb.KV/Put", put.clone(), 1);
        let read = burst(
            "ranges of many tenants",
            "/etcdserverpb.KV/Range",
            range.encode_to_vec(),
            readers,
        );
        (names, [put(), put(), read])
    }
}
