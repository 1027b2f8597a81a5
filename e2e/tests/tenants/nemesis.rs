//! Causes a step's fault at its moment, on a thread of its own.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use crate::bed::api::{RESTORE, items};
use crate::bed::{OPERATOR, Site, member_name};
use crate::step::{Action, Fault, Moment, Step};
use crate::tenant::service_of;

pub(crate) const IN_FREEZE: &str = "fault during a freeze";
const POLL: Duration = Duration::from_millis(20);
/// For how long a cut may hold an action up: from about an election to beyond the longest freeze.
const CUT_SECONDS: std::ops::Range<u64> = 3..26;

pub(crate) struct Nemesis {
    /// Dropped when the action has ended.
    acting: Sender<()>,
    thread: JoinHandle<Vec<String>>,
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
            let has_come = is_outage || await_moment(&site, step, moment, &ended);
            let has_hit = match fault {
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
                Fault::KillFollower => site.running_follower().is_some_and(|pod| site.kill(&pod)),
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
                    let restore = site
                        .api
                        .get(RESTORE, &order)
                        .filter(|_| goes_on(&ended, Duration::ZERO));
                    restore.inspect(|restore| site.api.delete(restore)).is_some()
                }
            };
            let is_in_freeze = has_come && matches!(moment, Moment::Freeze);
            let events = [format!("{fault:?}")]
                .into_iter()
                .chain(is_in_freeze.then(|| IN_FREEZE.to_owned()));
            events.filter(|_| has_hit).collect()
        });
        Some(Self { acting, thread })
    }

    /// Ends the fault, and returns what to count: nothing if it has missed.
    pub(crate) fn end(self) -> Vec<String> {
        drop(self.acting);
        self.thread.join().unwrap()
    }
}

fn goes_on(ended: &Receiver<()>, time: Duration) -> bool {
    ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
}

/// Returns whether it has come before the end of the action.
fn await_moment(site: &Site, step: Step, moment: Moment, ended: &Receiver<()>) -> bool {
    let id = site.keyspace_id(step.name);
    while step.action.has_job() && site.running_job().is_none() && goes_on(ended, POLL) {}
    let began = Instant::now();
    let mut versions = Vec::new();
    let mut has_come = || match moment {
        Moment::Millis(millis) => began.elapsed() >= Duration::from_millis(millis),
        Moment::Freeze => site.ask("/v1/conditions").is_some_and(|all| {
            items(&all["keyspaces"][step.name])
                .iter()
                .any(|one| one["kind"] == "Frozen")
        }),
        Moment::Swap => site.keyspace_id(step.name) > id,
        Moment::MapChanges(changes) => {
            versions.extend(map_version(site));
            versions.dedup();
            versions.len() > changes as usize
        }
    };
    while !has_come() {
        if !goes_on(ended, POLL) {
            return false;
        }
    }
    true
}

/// Members of the earlier release tell no version, so their keyspaces' states stand for it.
fn map_version(site: &Site) -> Option<Value> {
    site.ask("/v1/tenants").map(|list| list["version"].clone()).or_else(|| {
        let list = site.ask("/v1/keyspaces")?;
        Some(
            items(&list["keyspaces"])
                .iter()
                .map(|one| json!([one["id"], one["state"]]))
                .collect(),
        )
    })
}
