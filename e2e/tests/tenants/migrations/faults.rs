//! The fault of one move.

use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::Value;

use super::NAME;
use crate::LIMIT;
use crate::bed::{OPERATOR, Site};

/// From about an election to beyond the longest freeze.
const CUT_SECONDS: std::ops::Range<u64> = 2..14;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum MoveStep {
    Staged,
    Following,
    Frozen,
    Prepared,
    HandedOver,
    Swapped,
}

pub(super) const STEPS: [MoveStep; 6] = {
    use MoveStep::*;
    [Staged, Following, Frozen, Prepared, HandedOver, Swapped]
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultKind {
    KillMover,
    KillOperator,
    KillLeader,
    KillCluster,
    CutMover,
    CutOperator,
    CutLeader,
    Cancel,
    KillMoverAndCancel,
}

pub(super) const FAULTS: [FaultKind; 9] = {
    use FaultKind::*;
    [
        KillMover,
        KillOperator,
        KillLeader,
        KillCluster,
        CutMover,
        CutOperator,
        CutLeader,
        Cancel,
        KillMoverAndCancel,
    ]
};

#[derive(Debug)]
pub(super) struct MoveFault {
    pub(super) kind: FaultKind,
    step: MoveStep,
    /// Which cluster it hits.
    side: usize,
    cut: Duration,
}

/// What the leader of these hosts says, which becomes the first of them.
pub(super) fn ask(site: &Site, hosts: &mut [usize]) -> Value {
    let state = site
        .admin(hosts[0], &format!("/v1/keyspaces/{NAME}/migration"))
        .inspect_err(|_| hosts.rotate_left(1));
    state
        .ok()
        .and_then(|state| serde_json::from_str(&state).ok())
        .unwrap_or_default()
}

impl MoveFault {
    pub(super) fn draw(random: &mut StdRng) -> Self {
        Self {
            kind: FAULTS[random.random_range(0..FAULTS.len())],
            step: STEPS[random.random_range(0..STEPS.len())],
            side: random.random_range(0..2),
            cut: Duration::from_secs(random.random_range(CUT_SECONDS)),
        }
    }

    pub(super) fn cancels(&self) -> bool {
        matches!(self.kind, FaultKind::Cancel | FaultKind::KillMoverAndCancel)
    }

    /// Returns the step that was seen last: the drawn one, or a later one.
    pub(super) fn cause(&self, site: &Site, from: usize, migration: &Value) -> MoveStep {
        let (mut hosts, began) = ([0, 1].map(|side| site.hosts_of(side)), Instant::now());
        let step = loop {
            let [source, target] = [from, 1 - from].map(|side| ask(site, &mut hosts[side]));
            let (departure, load) = (&source["departure"]["phase"], &target["load"]);
            let signs = [
                load.is_object(),
                load["progress"]["phase"] == "Following",
                departure == "Frozen",
                load["note"].is_string(),
                departure == "HandedOver",
                target["tenant"]["phase"] == "Live",
            ];
            match signs.iter().rposition(|holds| *holds).map(|at| STEPS[at]) {
                Some(step) if step >= self.step => break step,
                Some(step) if step >= MoveStep::Frozen => {}
                Some(_) if load["switch"].is_object() => sleep(Duration::from_millis(15)),
                Some(_) | None => sleep(Duration::from_millis(80)),
            }
            assert!(began.elapsed() < LIMIT, "{self:?} waits in vain: {source} {target}");
        };
        let (hosts, network) = (&hosts[self.side], &site.network);
        let kill = |hosts: &[usize]| hosts.iter().for_each(|host| assert!(site.kill(&site.member(*host).1)));
        match self.kind {
            FaultKind::KillMover | FaultKind::KillMoverAndCancel => drop(site.running_job().map(|pod| site.kill(&pod))),
            FaultKind::KillOperator => assert!(site.kill(OPERATOR)),
            FaultKind::KillLeader => kill(&hosts[..1]),
            FaultKind::KillCluster => kill(hosts),
            FaultKind::CutMover => network.refuse(hosts, network.address(network.jobs()), "2379:2381"),
            FaultKind::CutOperator => network.refuse(hosts, network.gateway(), "2381"),
            FaultKind::CutLeader => network.cut_off(&hosts[..1]),
            FaultKind::Cancel => {}
        }
        if self.cancels() {
            site.api.delete(migration);
        } else if matches!(
            self.kind,
            FaultKind::CutMover | FaultKind::CutOperator | FaultKind::CutLeader
        ) {
            sleep(self.cut);
            network.heal(hosts);
        }
        step
    }
}
