//! Fills the quota or the volume of real members until they refuse writes, and compares that time with what they forecast.
//!
//! A client adds keys, overwrites others, and compacts the history, as Kubernetes does. So the level is a saw-tooth curve. The
//! figures are the member's own, from `/v1/status`. Forecasts need hours, so each member's clock runs too fast
//! (`chaos::hurried`), and all times here are those of that clock.
//!
//! [`plan`] and [`report`] are pure; this module uses the machine.

pub mod plan;
pub mod report;

use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_admin::client::AdminClient;
use althing_admin::{BootstrapRequest, KeyspaceRequest};
use althing_harness::chaos::hurried::Hurried;
use althing_harness::chaos::plan::Abilities;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{CompactionRequest, PutRequest, RequestOp, TxnRequest};
use futures::future::try_join_all;
use tonic::Code;

use super::load::{self, Clock, failed};
use super::report::Place;
use super::{Folder, place};
use plan::{CASES, Case, Limit, QUOTA_BYTES, VOLUME_BYTES};
use report::{Line, Look, Report, Setting};

/// What a second of the machine is for the members. With more, their requests would time out between two turns on a processor.
const SECOND: Duration = Duration::from_secs(200);
/// Minutes after which a run is given up: some times what it should take.
const MINUTES_MAX: u32 = 3 * 24 * 60;
/// Minutes between two looks at the forecasts.
const LOOK_MINUTES: u32 = 5;
/// Time limit until a member serves. The machine may be busy with builds.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The keyspace of clients that name none.
const KEYSPACE: &str = "default";

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed of what clients write.
    pub seed: u64,
    /// What this machine can do.
    pub abilities: Abilities,
    /// Path of our members' program.
    pub node: PathBuf,
}

/// Runs all cases side by side.
///
/// # Errors
/// The machine cannot give members a volume and a clock, or a member does not start or never refuses writes.
pub fn forecast(options: &Options) -> Result<Report> {
    if !(options.abilities.volumes && options.abilities.clocks) {
        return Err(Error::refused(
            "this machine cannot give members a volume and a clock of their own",
            "run it as root and with a C compiler, on Linux for x86-64",
        ));
    }
    let folder = Folder::create()?;
    let step = Step::begin(format!("filling {} members", CASES.len()));
    let runtime = load::runtime()?;
    let mut runs = Vec::new();
    for (number, case) in (0..).zip(CASES) {
        let run = Run::start(case, &options.node, &folder.0.join(number.to_string()))?;
        wait_until("a member serves", START_LIMIT, || runtime.block_on(run.declare()))?;
        runs.push((run, Rng::split(options.seed, "forecast", number)));
    }
    let filled = runs.into_iter().map(|(run, rng)| run.fill(rng, &step));
    let lines = runtime.block_on(try_join_all(filled))?;
    step.done();
    let setting = Setting {
        place: Place {
            members: 1,
            ..place("tmpfs".to_owned())
        },
        seed: options.seed,
        clock_times: SECOND.as_secs(),
    };
    Ok(Report::new(setting, lines))
}

/// A member that is filled.
struct Run {
    case: Case,
    hurried: Hurried,
    admin: AdminClient,
}

impl Run {
    fn start(case: Case, node: &Path, folder: &Path) -> Result<Self> {
        let hurried = Hurried::start(node, folder, VOLUME_BYTES, SECOND)?;
        let admin = AdminClient::new(&hurried.member.admin_url());
        let admin = admin.map_err(|error| Error::refused(error.to_string(), "run it again"))?;
        Ok(Self { case, hurried, admin })
    }

    /// Makes a cluster of the member, and gives its keyspace the quota.
    async fn declare(&self) -> std::result::Result<(), String> {
        let cluster_id = "00000000000000f1".to_owned();
        // Refused from the second attempt on. The keyspace shows whether it has worked.
        drop(self.admin.bootstrap(&BootstrapRequest { cluster_id }).await);
        let keyspace = KeyspaceRequest {
            shards: 1,
            quota_bytes: (self.case.limit == Limit::Quota).then_some(QUOTA_BYTES),
            ..KeyspaceRequest::default()
        };
        let declared = self.admin.put_keyspace(KEYSPACE, &keyspace).await;
        declared.map(drop).map_err(|error| error.to_string())
    }

    /// Writes at a constant rate until the member refuses for want of space, and ends the member.
    async fn fill(self, mut rng: Rng, step: &Step) -> Result<Line> {
        let channel = load::connect(&self.hurried.member.client_addr().to_string()).await;
        let mut kv = KvClient::new(channel.map_err(failed("connecting"))?);
        let (clock, mut looks, mut revision) = (Clock::start(), Vec::new(), 0);
        let now = || clock.now().mul_f64(SECOND.as_secs_f64()).as_secs();
        let in_a_minute = self.case.limit.transactions();
        let each = Duration::from_secs(60).div_f64(SECOND.as_secs_f64()) / in_a_minute;
        for number in 0..MINUTES_MAX * in_a_minute {
            clock.reach(each * number).await;
            match kv.txn(puts(plan::writes(number, &mut rng))).await {
                Ok(answer) => revision = answer.into_inner().header.map_or(revision, |header| header.revision),
                Err(status) if status.code() == Code::ResourceExhausted && status.message().contains("space") => {
                    return Ok(Line::new(self.case, &looks, now()));
                }
                // The member's patience is short by the machine's clock. It carries the writes out all the same.
                Err(_) if self.admin.status().await.is_ok() => {}
                Err(_) => return Err(self.hurried.member.died()),
            }
            if number % (self.case.compaction_minutes * in_a_minute) == 0 {
                let physical = false;
                drop(kv.compact(CompactionRequest { revision, physical }).await);
            }
            if number % (LOOK_MINUTES * in_a_minute) == 0
                && let Ok(status) = self.admin.status().await
            {
                step.progress(format!("hour {}", now() / 3600));
                let is_meant = |keyspace: &str| keyspace.is_empty() == (self.case.limit == Limit::Volume);
                let mut forecasts = status.storage.forecasts.into_iter();
                looks.push(Look {
                    at: now(),
                    forecast: forecasts.find(|forecast| is_meant(&forecast.keyspace)),
                });
            }
        }
        Err(Error::refused(
            format!("a member takes writes after {} hours of its clock", MINUTES_MAX / 60),
            "look whether quotas and full volumes still refuse writes",
        ))
    }
}

/// One transaction that writes these keys, with values of these sizes.
fn puts(writes: Vec<(String, usize)>) -> TxnRequest {
    let put = |(key, bytes): (String, usize)| RequestOp {
        request: Some(Request::RequestPut(PutRequest {
            key: key.into(),
            value: vec![b'.'; bytes].into(),
            ..PutRequest::default()
        })),
    };
    TxnRequest {
        success: writes.into_iter().map(put).collect(),
        ..TxnRequest::default()
    }
}
