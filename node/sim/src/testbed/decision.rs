//! The decisions of a run, as data: its faults and the clients' operations. A run can be repeated from such a list
//! without drawing again. And a list can be shortened, which a seed cannot.

use super::Fault;
use super::conditions::{Conditions, MS};
use crate::cross_shard::RequestChoice;
use crate::history::Op;
use crate::shards::checker::Ask;
use crate::world::scenario::ShardSetup;
use serde::{Deserialize, Serialize};

/// A fault and its time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) at_ns: u64,
    #[serde(flatten)]
    pub(crate) fault: Fault,
}

/// An operation that a client begins at this time, or as soon as its previous one has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Planned<O = Op> {
    pub(crate) at_ns: u64,
    pub(crate) client: usize,
    pub(crate) machine: usize,
    pub(crate) op: O,
}

/// The decisions of a run so far.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) faults: Vec<Decision>,
    pub(crate) operations: Vec<Planned>,
    pub(crate) choices: Vec<Planned<RequestChoice>>,
    pub(crate) requests: Vec<Planned<Ask>>,
    /// Simulated time that the run has reached.
    pub(crate) now: u64,
}

/// Time between the last decision of a shortened run and the repair of everything.
const SETTLE: u64 = 2_000 * MS;

/// A run as data. Everything else (delays, jitter, what a crash leaves on a disk) still follows from the seed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// What the case is about.
    pub note: String,
    /// The rule that must be broken for this case to fail; a case without one must always pass.
    pub mutant: Option<String>,
    /// Determines everything that is not a decision.
    pub seed: u64,
    pub(crate) conditions: Conditions,
    pub(crate) faults: Vec<Decision>,
    pub(crate) operations: Vec<Planned>,
    /// `None` in a run of one group.
    #[serde(default)]
    pub(crate) shards: Option<ShardSetup>,
    /// The operations of a run with shards.
    #[serde(default)]
    pub(crate) requests: Vec<Planned<Ask>>,
    /// The operations of a cross-shard workload.
    #[serde(default)]
    pub(crate) choices: Vec<Planned<RequestChoice>>,
}

impl Case {
    /// Simplifications of the conditions that shrinking tries.
    pub(crate) const SIMPLER: [fn(&mut Self); 12] = [
        |case| case.shards.iter_mut().for_each(|setup| setup.watchers = 0),
        |case| case.shards.iter_mut().for_each(|setup| setup.lease_holders = 0),
        |case| case.shards.iter_mut().for_each(|setup| setup.user_admins = 0),
        |case| case.shards.iter_mut().for_each(|setup| setup.loads = false),
        |case| case.conditions.net_loss = 0,
        |case| case.conditions.net_duplicate = 0,
        |case| case.conditions.net_spike = 0,
        |case| case.conditions.clock_drift_ppm = 0,
        |case| {
            // With shards there are no spare machines for the faults to name.
            if case.shards.is_none() {
                case.conditions.members = case.conditions.members.min(3);
            }
        },
        |case| case.conditions.clients = case.conditions.clients.min(1),
        |case| case.conditions.born_together = true,
        // Repairs everything soon after the last decision.
        |case| {
            let faults = case.faults.iter().map(|fault| fault.at_ns);
            let last = faults
                .chain(case.operations.iter().map(|operation| operation.at_ns))
                .chain(case.requests.iter().map(|request| request.at_ns))
                .chain(case.choices.iter().map(|choice| choice.at_ns))
                .max();
            case.conditions.chaos_time = case.conditions.chaos_time.min(last.unwrap_or(0) + SETTLE);
        },
    ];

    /// Number of faults.
    #[must_use]
    pub fn faults(&self) -> usize {
        self.faults.len()
    }

    /// Number of operations.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations.len() + self.requests.len() + self.choices.len()
    }

    /// Encodes it as a file with one line per decision, so that differences between two cases are readable.
    ///
    /// # Panics
    /// Never: a case is plain data.
    #[must_use]
    pub fn to_json(&self) -> String {
        let plain = |value: Result<String, serde_json::Error>| value.expect("invariant: a case is plain data");
        let list = |lines: Vec<String>| {
            if lines.is_empty() {
                "[]".to_owned()
            } else {
                format!("[\n    {}\n  ]", lines.join(",\n    "))
            }
        };
        let faults = self.faults.iter().map(|fault| plain(serde_json::to_string(fault)));
        let operations = self.operations.iter().map(|op| plain(serde_json::to_string(op)));
        let shards = self.shards.as_ref().map(|setup| {
            let choices = self.choices.iter().map(|choice| plain(serde_json::to_string(choice)));
            let requests = self
                .requests
                .iter()
                .map(|request| plain(serde_json::to_string(request)));
            format!(
                ",\n  \"shards\": {},\n  \"requests\": {},\n  \"choices\": {}",
                plain(serde_json::to_string(setup)),
                list(requests.collect()),
                list(choices.collect())
            )
        });
        format!(
            "{{\n  \"note\": {},\n  \"mutant\": {},\n  \"seed\": {},\n  \"conditions\": {},\n  \"faults\": {},\n  \"operations\": {}{}\n}}\n",
            plain(serde_json::to_string(&self.note)),
            plain(serde_json::to_string(&self.mutant)),
            self.seed,
            plain(serde_json::to_string(&self.conditions)),
            list(faults.collect()),
            list(operations.collect()),
            shards.unwrap_or_default(),
        )
    }

    /// Reads what [`Self::to_json`] wrote.
    ///
    /// # Errors
    /// If the text is no case; the error says where.
    pub fn from_json(text: &str) -> Result<Self, crate::SimError> {
        serde_json::from_str(text).map_err(crate::SimError::Case)
    }
}
