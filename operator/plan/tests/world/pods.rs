//! Pods and volumes of the model cluster, and what must never happen to a copy of the data.

use std::collections::BTreeMap;

use althing_plan::model::{Consensus, MemberId, Ordinal, Report, Slot, Volume, Workload};

use super::{Disk, MISSING_IMAGE, NO_NODE, PATIENCE, World, is_mistake};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pod {
    pub(crate) hash: String,
    /// No node takes it.
    pub(crate) pending: bool,
    /// With `pending`: its volume is on a node that is cordoned.
    pub(crate) is_pinned: bool,
    /// Its process ends again and again. A new pod's does not.
    pub(crate) failing: bool,
    /// It is being stopped, and its node does not confirm that it has.
    pub(crate) terminating: bool,
}

impl Pod {
    /// Whether its process runs.
    pub(crate) fn started(&self) -> bool {
        self.holds_volume() && !self.failing
    }

    /// Whether it has started on a node, and keeps its volume from being deleted.
    pub(super) fn holds_volume(&self) -> bool {
        !self.pending && !is_mistake(&self.hash)
    }
}

impl World {
    /// What the operator sees of a member.
    pub(super) fn slot(&self, ordinal: Ordinal, consensus: Option<&Consensus>) -> Slot {
        let disk = self.disks.get(&ordinal);
        let pod = self.pods.get(&ordinal);
        let report = disk.filter(|_| self.runs(ordinal)).map(|disk| Report {
            member_id: disk.member.clone(),
            cluster_id: disk.cluster.clone(),
            ready: consensus.is_some_and(|c| c.is_promoted(&disk.member) && !self.behind.contains_key(&disk.member)),
            not_ready_reason: "it has no vote".into(),
            writes_refused: disk.full.then(|| "0 MiB are free".to_owned()),
            full_in_seconds: disk.full_within_hours.map(|hours| hours * 3600),
            peer_address: format!("x-{ordinal}:2380"),
            client_urls: vec![format!("http://x-{ordinal}:2379")],
            version: "0.1.0".into(),
            oldest_reader: None,
        });
        Slot {
            volume: match disk {
                None => Volume::Absent,
                Some(disk) if disk.unusable => Volume::Unusable {
                    reason: "its log is damaged".into(),
                },
                Some(disk) if disk.lost => Volume::Lost {
                    reason: "its node was deleted".into(),
                },
                Some(disk) if disk.terminating => Volume::Terminating,
                // A list by label misses the claim. The operator asks for the claim of a silent member by its name.
                Some(_) if report.is_some() && self.trouble.unlabelled.contains(&ordinal) => Volume::Absent,
                Some(_) => Volume::Present,
            },
            stand_in: disk.is_some_and(|disk| disk.stand_in),
            workload: match pod {
                None => Workload::Absent,
                Some(_) if disk.is_some_and(|disk| disk.unusable) => Workload::Failed {
                    reason: "CrashLoopBackOff".into(),
                    message: "its process ended with code 65".into(),
                },
                Some(pod) if pod.terminating => Workload::Terminating,
                Some(pod) if pod.hash == MISSING_IMAGE => Workload::Pending {
                    reason: "ErrImagePull".into(),
                    message: "the image was not found".into(),
                },
                Some(_) if disk.is_some_and(|disk| !disk.claim.is_bound()) => Workload::Pending {
                    reason: "Unschedulable".into(),
                    message: "pod has unbound immediate PersistentVolumeClaims".into(),
                },
                Some(pod) if pod.pending && pod.is_pinned => Workload::Pending {
                    reason: "Unschedulable".into(),
                    message: "2 node(s) had volume node affinity conflict".into(),
                },
                Some(pod) if pod.pending || pod.hash == NO_NODE || disk.is_none_or(|disk| disk.lost) => {
                    Workload::Pending {
                        reason: "Unschedulable".into(),
                        message: "0/3 nodes are available".into(),
                    }
                }
                Some(pod) if pod.failing => Workload::Failed {
                    reason: "CrashLoopBackOff".into(),
                    message: "its process ended with code 1".into(),
                },
                Some(_) => Workload::Running,
            },
            workload_hash: pod.map(|pod| pod.hash.clone()),
            changed: Vec::new(),
            report,
            host: pod.map(|_| format!("n{}", disk.and_then(|disk| disk.claim.node).unwrap_or(ordinal))),
            labels: BTreeMap::new(),
            lost_node: self.lost_node(ordinal),
        }
    }

    pub(super) fn start(&mut self, ordinal: Ordinal, hash: String) {
        self.pods.entry(ordinal).or_insert(Pod {
            hash,
            pending: false,
            is_pinned: false,
            failing: false,
            terminating: false,
        });
    }

    pub(super) fn stop(&mut self, ordinal: Ordinal) {
        assert!(
            !self.is_doomed_copy(ordinal),
            "stopping {ordinal} deletes the data of a member of the configuration"
        );
        let was_quorum = self.config.as_ref().is_some_and(|config| self.has_quorum(config));
        let only_voter = self.config.as_ref().is_some_and(|config| config.voters.len() == 1);
        let healthy = self.shards.as_ref().map(|shards| shards.healthy(&self.alive()));
        let gone = self
            .disks
            .get(&ordinal)
            .is_none_or(|disk| disk.terminating || disk.lost);
        match self.pods.get_mut(&ordinal) {
            Some(pod) if self.disks.get(&ordinal).is_some_and(|disk| disk.away.is_some()) => pod.terminating = true,
            _ => drop(self.pods.remove(&ordinal)),
        }
        if self.desired.members == 0 {
            // Stopping all members was declared.
            return;
        }
        if let (Some(shards), Some(before), false) = (&self.shards, healthy, gone) {
            let after = shards.healthy(&self.alive());
            assert_eq!(
                before, after,
                "stopping {ordinal} takes a shard's quorum away: {shards:?}"
            );
        }
        if was_quorum && !only_voter {
            let config = self.config.as_ref().expect("it was there");
            assert!(self.has_quorum(config), "stopping {ordinal} takes the quorum away");
        }
    }

    pub(super) fn delete_volume(&mut self, ordinal: Ordinal) {
        if let Some(disk) = self.disks.get(&ordinal) {
            assert!(
                !self.in_configuration(&disk.member),
                "the volume of a member of the configuration is never deleted"
            );
            assert!(
                disk.cluster.is_none() || self.config.is_some(),
                "data that no cluster is known to have is never deleted"
            );
            let is_lost = disk.lost || disk.terminating || disk.away.is_some_and(|away| away >= PATIENCE);
            assert!(
                !self.desired.keep_volumes || disk.cluster.is_none() || disk.stand_in || is_lost,
                "volumes that shall be kept are kept"
            );
        }
        if let Some(disk) = self.disks.get_mut(&ordinal) {
            if self.pods.contains_key(&ordinal) {
                disk.terminating = true;
            } else {
                self.disks.remove(&ordinal);
            }
        }
    }

    /// Whether this declared voter runs with its data.
    pub(super) fn is_declared_copy(&self, member: &MemberId) -> bool {
        let votes = self
            .config
            .as_ref()
            .is_some_and(|config| config.voters.contains(member));
        let disk = self.disks.iter().find(|(_, disk)| disk.member == *member);
        votes && disk.is_some_and(|(ordinal, _)| ordinal.0 < self.desired.members && self.runs(*ordinal))
    }

    /// Whether the data of a voter that runs would go with its pod.
    pub(super) fn is_doomed_copy(&self, ordinal: Ordinal) -> bool {
        let disk = self.disks.get(&ordinal).filter(|disk| disk.terminating);
        let votes = |disk: &Disk| {
            let config = self.config.as_ref();
            config.is_some_and(|config| config.voters.contains(&disk.member))
        };
        self.runs(ordinal) && disk.is_some_and(votes)
    }

    /// Whether a member has its data, or will have them when it runs again.
    pub(crate) fn has_data(&self, member: &MemberId) -> bool {
        let disk = self.disks.iter().find(|(_, disk)| disk.member == *member);
        disk.is_some_and(|(ordinal, disk)| {
            let held = disk.away.is_none() && self.pods.get(ordinal).is_some_and(Pod::holds_volume);
            !disk.lost && (!disk.terminating || held)
        })
    }

    /// The number of voters with data.
    pub(crate) fn copies(&self) -> usize {
        let config = self.config.as_ref().expect("a cluster");
        config.voters.iter().filter(|voter| self.has_data(voter)).count()
    }

    /// Whether this voter is beyond the declared number, and has its data.
    pub(super) fn is_further_copy(&self, member: &MemberId) -> bool {
        let config = self.config.as_ref();
        let disk = self.disks.iter().find(|(_, disk)| disk.member == *member);
        config.is_some_and(|config| config.voters.contains(member))
            && disk.is_some_and(|(ordinal, disk)| ordinal.0 >= self.desired.members && disk.away.is_none())
            && self.has_data(member)
    }

    /// A declared copy of the data leaves the configuration only if as many others run as declared.
    pub(super) fn assert_spared(&self, member: &MemberId) {
        let config = self.config.as_ref().expect("it was changed");
        let alive = self.active_voters(config);
        assert!(
            alive >= self.desired.members as usize,
            "{member} still has its data, and {alive} others run"
        );
    }

    /// A further copy leaves only if as many are left as declared.
    pub(super) fn assert_copies(&self, member: &MemberId) {
        // Until a member has run on a new volume, nothing tells that it is not the old one.
        let config = self.config.as_ref().expect("it was changed");
        let unnoticed = self.disks.iter().filter(|(ordinal, disk)| {
            let mut named = config.names.iter().filter(|(_, name)| **name == ordinal.member("x"));
            !self.runs(**ordinal) && disk.claim.is_bound() && named.any(|(id, _)| *id != disk.member)
        });
        let copies = self.copies() + unnoticed.count();
        assert!(
            copies >= self.desired.members as usize,
            "{member} has its data, and {copies} others do: {:?}",
            self.config
        );
    }

    /// A copy of the data moves to other members only if they can hold as many replicas as before.
    pub(super) fn assert_places(&self, member: &MemberId) {
        let (Some(config), Some(shards)) = (&self.config, &self.shards) else {
            return;
        };
        let alive = self.alive();
        let places = config
            .voters
            .intersection(&alive)
            .filter(|id| !shards.draining.contains(*id));
        let (places, wanted) = (places.count(), shards.replicas.min(self.desired.members as usize));
        assert!(
            places >= wanted,
            "{member} still has its data, and {places} members are left for {wanted} replicas"
        );
    }
}
