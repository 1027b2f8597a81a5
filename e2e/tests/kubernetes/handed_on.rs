//! Scenarios of faults hand a healthy cluster on to each other, because a new one takes longer than most faults.

use std::collections::BTreeSet;

use althing_harness::testbed::Testbed;
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator};
use crate::shared_state::SharedValue;

const MEMBERS: u32 = 3;

/// Name and number of shards of the cluster that the last scenario has handed on.
const HANDED_ON: SharedValue = SharedValue("handed-on");

/// Number of clusters that [`Cluster::take_over`] has made. Each has a new name, because a failed scenario leaves its
/// cluster as it is.
const MADE: SharedValue = SharedValue("made");

impl<'a> Cluster<'a> {
    /// The cluster of three members that the last scenario has handed on, or a new one.
    pub(crate) fn take_over(testbed: &'a Testbed, shards: u32) -> Self {
        let cluster = match take_handed_on(testbed) {
            // One shard can be split for this scenario.
            Some((name, found)) if found == 1 || found == shards => {
                println!("{name}: healthy since the scenario before");
                Self {
                    shards: found,
                    ..Self::named(testbed, &name)
                }
            }
            unsuitable => {
                if let Some((name, _)) = unsuitable {
                    Self::named(testbed, &name).delete();
                }
                install_operator(testbed, &[]);
                let number = MADE.get(testbed).as_u64().unwrap_or_default() + 1;
                MADE.set(testbed, &json!(number));
                Self::create(testbed, &format!("faults-{number}"), MEMBERS)
            }
        };
        if cluster.shards == shards {
            cluster
        } else {
            cluster.split(shards)
        }
    }

    /// Waits until the cluster is healthy, with each member on a node of its own, and leaves it to the next scenario.
    pub(crate) fn hand_on(self) {
        let seconds = self.status()["spec"]["replaceLostMembersAfterSeconds"].as_u64();
        let seconds = seconds.expect("the field has a default");
        // The present status may be older than the fault's end, and name a former leader. The status that has this edit's
        // generation is not.
        self.edit(&json!({"replaceLostMembersAfterSeconds": seconds + 1}));
        self.wait_ready(MEMBERS, CHANGE_LIMIT);
        self.wait_shards();
        let node = |pod: String| self.testbed.node_of(&self.namespace, &pod).unwrap();
        let nodes = BTreeSet::from(self.three().map(node));
        assert_eq!(nodes.len(), 3, "the loss of one of {nodes:?} would cost the quorum");
        HANDED_ON.set(self.testbed, &json!([self.name, self.shards]));
    }
}

fn take_handed_on(testbed: &Testbed) -> Option<(String, u32)> {
    serde_json::from_value(HANDED_ON.take(testbed)).unwrap()
}

/// Deletes the cluster that was handed on, if there is one. Call this before a scenario makes its own.
pub(crate) fn delete_handed_on(testbed: &Testbed) {
    if let Some((name, _)) = take_handed_on(testbed) {
        Cluster::named(testbed, &name).delete();
    }
}
