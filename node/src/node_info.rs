//! Which member this node is, in which cluster, and where others reach it.

use althing_raft::ids::MemberId;
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::frame::{PREVIOUS_PROTOCOL_VERSION, PROTOCOL_VERSION};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

/// Which member this node is, in which cluster, and where others reach it. Only cluster and protocol change, once each.
pub(crate) struct NodeInfo {
    /// This member.
    pub(crate) me: MemberId,
    /// Its name and addresses, as the other members store them.
    pub(crate) advertised: MemberInfo,
    /// Where it runs: zone, machine, and whatever else replicas are spread over.
    pub(crate) labels: BTreeMap<String, String>,
    /// URL of its admin API.
    pub(crate) admin_url: String,
    /// 0 while there is none (etcd's word for it).
    cluster: AtomicU64,
    protocol: AtomicU16,
}

impl NodeInfo {
    /// A member that belongs to no cluster yet.
    #[must_use]
    pub(crate) fn new(
        me: MemberId,
        advertised: MemberInfo,
        labels: BTreeMap<String, String>,
        admin_url: String,
    ) -> Self {
        Self {
            me,
            advertised,
            labels,
            admin_url,
            cluster: AtomicU64::new(0),
            protocol: AtomicU16::new(PREVIOUS_PROTOCOL_VERSION),
        }
    }

    /// The cluster, if there is one.
    #[must_use]
    pub(crate) fn cluster(&self) -> Option<u64> {
        Some(self.cluster.load(Ordering::Acquire)).filter(|cluster| *cluster != 0)
    }

    /// The version that this member speaks, and the oldest that it accepts from members.
    #[must_use]
    pub(crate) fn protocol(&self) -> u16 {
        self.protocol.load(Ordering::Acquire)
    }

    /// The cluster's level has risen, as the volume, the map or a peer says.
    pub(crate) fn require_current_protocol(&self) {
        self.protocol.store(PROTOCOL_VERSION, Ordering::Release);
    }

    pub(crate) fn set_cluster(&self, cluster: u64) {
        self.cluster.store(cluster, Ordering::Release);
    }
}
