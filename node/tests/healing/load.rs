//! Clients at every member, whose history is checked for linearizability.

use crate::support::random::Random;
use crate::support::{Node, eventually};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest};
use althing_lincheck::{ClientId, Op, Outcome, Recorder, Reply, Seen, lin};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::transport::Channel;

const PERIOD: Duration = Duration::from_millis(40);
const REQUESTS_MAX: u64 = 10_000;

pub(super) struct RecordedLoad {
    recorder: Arc<Mutex<Recorder>>,
    clients: JoinSet<()>,
    began: Instant,
}

fn nanoseconds(since: Instant) -> u64 {
    since.elapsed().as_nanos().try_into().unwrap()
}

async fn execute(kv: &mut KvClient<Channel>, op: &Op) -> tonic::Result<Reply> {
    let key = op.key().to_owned().into();
    if let Op::Put { value, .. } = op {
        let value = value.clone().into();
        let response = kv
            .put(PutRequest {
                key,
                value,
                ..PutRequest::default()
            })
            .await?;
        let revision = response.into_inner().header.unwrap().revision;
        return Ok(Reply::Put { revision });
    }
    let response = kv
        .range(RangeRequest {
            key,
            ..RangeRequest::default()
        })
        .await?
        .into_inner();
    let seen = response.kvs.first().map(|kv| Seen {
        value: String::from_utf8(kv.value.to_vec()).unwrap(),
        mod_revision: kv.mod_revision,
        version: kv.version,
    });
    let revision = response.header.unwrap().revision;
    Ok(Reply::Get { revision, seen })
}

impl RecordedLoad {
    /// On keys of its own, in both shards.
    pub(super) async fn start(nodes: &[Node], round: u64) -> Self {
        let (recorder, began) = (Arc::<Mutex<Recorder>>::default(), Instant::now());
        let mut clients = JoinSet::new();
        for (node, client) in nodes.iter().zip(0_u32..) {
            let (mut kv, recorder) = (node.kv().await, Arc::clone(&recorder));
            let mut random = Random(round << 8 | u64::from(client));
            clients.spawn(async move {
                // After a failure it reads until the member serves: each write of unknown outcome widens the checker's search.
                let mut served = false;
                for number in 0..REQUESTS_MAX {
                    let key = format!("{}/{round}", ["b", "c", "x", "y"][random.index(4)]);
                    let value = format!("{client}-{number}");
                    let op = if served && random.below(2) == 0 {
                        Op::Put { key, value }
                    } else {
                        Op::Get { key }
                    };
                    let call = recorder.lock().invoke(ClientId(client), op.clone(), nanoseconds(began));
                    let result = execute(&mut kv, &op).await;
                    served = result.is_ok();
                    let outcome = match result {
                        Ok(reply) => Outcome::Ok { reply },
                        Err(status) => Outcome::Unknown {
                            error: status.to_string(),
                        },
                    };
                    recorder.lock().complete(call, outcome, nanoseconds(began));
                    tokio::time::sleep(PERIOD).await;
                }
            });
        }
        Self {
            recorder,
            clients,
            began,
        }
    }

    /// Waits until each client has written again.
    pub(super) async fn wait_for_writes(&self) {
        let before = self.recorder.lock().completed().len();
        for client in (0..).map(ClientId).take(self.clients.len()) {
            eventually("every member takes writes", || async {
                let recorder = self.recorder.lock();
                let own = recorder.completed()[before..]
                    .iter()
                    .filter(|event| event.client == client);
                let writes = own.filter(|event| event.reply().is_some_and(Reply::wrote)).count();
                (writes >= 3).then_some(()).ok_or(format!("{client} has {writes}"))
            })
            .await;
        }
    }

    pub(super) async fn assert_linearizable(mut self) {
        self.clients.shutdown().await;
        let history = std::mem::take(&mut *self.recorder.lock()).finish(nanoseconds(self.began));
        let verdict = lin::check(
            &history,
            lin::Options {
                revisions_of_shards: true,
                ..lin::Options::default()
            },
        );
        assert!(verdict.passed(), "{verdict:?}");
    }
}
