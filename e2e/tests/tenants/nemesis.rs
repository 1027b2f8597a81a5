//! Causes a step's fault at its moment, on a thread of its own.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rand::Rng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use crate::bed::api::{RESTORE, items};
use crate::bed::{OPERATOR, Site, member_name};
use crate::step::{Action, Fault, Moment, Step};
use crate::tenant::service_of;

const POLL: Duration = Duration::from_millis(25);
/// For how long a cut may hold an action up: from about an election to beyond the longest freeze.
const CUT_SECONDS: std::ops::Range<u64> = 3..26;

pub(crate) struct Nemesis {
    /// Dropped when the action has ended.
    acting: Sender<()>,
    thread: JoinHandle<bool>,
}

impl Nemesis {
    /// `order` names the step's `RaftRestore`.
    pub(crate) fn start(site: &Arc<Site>, step: Step, order: String, random: &mut StdRng) -> Option<Self> {
        let (fault, moment) = step.fault?;
        let member = random.random_range(site.network.ordinals());
        let cut = Duration::from_secs(random.random_range(CUT_SECONDS));
        let mut holders = site.endpoints(&service_of(step.name));
        holders.sort_by_key(|holder| *holder < member);
        holders.truncate(site.network.ordinals().len() / 2);
        let (site, (acting, ended)) = (site.clone(), mpsc::channel());
        let thread = thread::spawn(move || {
            // Writes go on for as long as their cut, so it has no moment and no limit.
            let is_outage = (step.action, fault) == (Action::Write, Fault::CutOff);
            if !is_outage {
                await_moment(&site, step.action, moment, &ended);
            }
            match fault {
                Fault::KillMember => site.kill(&member_name(member)),
                Fault::KillAllMembers => {
                    site.network
                        .ordinals()
                        .filter(|one| site.kill(&member_name(*one)))
                        .count()
                        > 0
                }
                Fault::KillOperator => site.kill(OPERATOR),
                Fault::KillJob => site.running_job().is_some_and(|pod| site.kill(&pod)),
                Fault::KillApiServer => {
                    site.kill_api_server();
                    true
                }
                Fault::CutOff => {
                    let is_in_time = goes_on(&ended, Duration::ZERO);
                    site.network.cut_off(&holders);
                    while goes_on(&ended, cut) && is_outage {}
                    site.network.heal(&holders);
                    is_in_time && !holders.is_empty()
                }
                Fault::Cancel => {
                    let restore = site.running_job().and_then(|_| site.api.get(RESTORE, &order));
                    restore.inspect(|restore| site.api.delete(restore)).is_some()
                }
            }
        });
        Some(Self { acting, thread })
    }

    /// Ends the fault, and returns whether it has hit anything.
    pub(crate) fn end(self) -> bool {
        drop(self.acting);
        self.thread.join().unwrap()
    }
}

fn goes_on(ended: &Receiver<()>, time: Duration) -> bool {
    ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
}

fn await_moment(site: &Site, action: Action, moment: Moment, ended: &Receiver<()>) {
    while action.has_job() && site.running_job().is_none() && goes_on(ended, POLL) {}
    let began = Instant::now();
    let mut versions = Vec::new();
    let mut has_come = || match moment {
        Moment::Millis(millis) => began.elapsed() >= Duration::from_millis(millis),
        Moment::MapChanges(changes) => {
            versions.extend(map_version(site));
            versions.dedup();
            versions.len() > changes as usize
        }
    };
    while !has_come() && goes_on(ended, POLL) {}
}

/// Members of the earlier release tell no version, so their keyspaces' states stand for it.
fn map_version(site: &Site) -> Option<Value> {
    let get = |path| serde_json::from_str::<Value>(&site.admin(0, path).ok()?).ok();
    get("/v1/tenants").map(|list| list["version"].clone()).or_else(|| {
        let list = get("/v1/keyspaces")?;
        Some(
            items(&list["keyspaces"])
                .iter()
                .map(|one| json!([one["id"], one["state"]]))
                .collect(),
        )
    })
}
