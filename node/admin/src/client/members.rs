//! Calls about members and their replicas.

use super::{AdminClient, AdminError, NOTHING};
use crate::activity::Activity;
use crate::conditions::{self, Conditions};
use crate::disruption::{self, DisruptionReport};
use crate::history::{History, HistoryQuery};
use crate::memory::Memory;
use crate::overview::Overview;
use crate::recovery::{RecoveryAnswer, RecoveryRequest};
use crate::withdrawal::{self, WithdrawalOrder};
use crate::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, LabelsRequest, LayoutMember, MemberList, NodeStatus,
    ReadsRequest, ShardList, TransferLeaderRequest, UpdateMemberRequest, paths,
};
use reqwest::Method;
use serde::de::IgnoredAny;

impl AdminClient {
    /// The member's own status.
    pub async fn status(&self) -> Result<NodeStatus, AdminError> {
        self.get(paths::STATUS).await
    }

    /// The conditions of the member and of the keyspaces.
    pub async fn conditions(&self) -> Result<Conditions, AdminError> {
        self.list(conditions::PATH).await
    }

    /// What the member remembers of itself.
    pub async fn history(&self, query: &HistoryQuery) -> Result<History, AdminError> {
        self.get(&query.path()).await
    }

    /// What takes the member's memory.
    pub async fn memory(&self) -> Result<Memory, AdminError> {
        self.get(paths::MEMORY).await
    }

    /// All members and shards, as far as they answer.
    pub async fn overview(&self) -> Result<Overview, AdminError> {
        self.list(paths::OVERVIEW).await
    }

    /// What clients do at all members that answer.
    pub async fn activity(&self) -> Result<Activity, AdminError> {
        self.list(paths::ACTIVITY).await
    }

    /// The members, as this one has applied them.
    pub async fn members(&self) -> Result<MemberList, AdminError> {
        self.get(paths::MEMBERS).await
    }

    /// Whether any member may stop, or lose its volume.
    pub async fn disruption(&self, member: &str) -> Result<DisruptionReport, AdminError> {
        self.list(&disruption::PATH.replace("{id}", member)).await
    }

    /// The member's shards.
    pub async fn shards(&self) -> Result<ShardList, AdminError> {
        self.list(paths::SHARDS).await
    }

    /// Makes an empty node the first member of a new cluster.
    pub async fn bootstrap(&self, request: &BootstrapRequest) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(Method::POST, paths::BOOTSTRAP, Some(request))
            .await
            .map(drop)
    }

    /// Has one survivor of a lost quorum go on alone. Every survivor is asked, the chosen one last.
    pub async fn recover(&self, request: &RecoveryRequest) -> Result<RecoveryAnswer, AdminError> {
        self.change(Method::POST, paths::RECOVERY, Some(request)).await
    }

    /// At the leader: adds a learner.
    pub async fn add_learner(&self, request: &AddLearnerRequest) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(Method::POST, paths::MEMBERS, Some(request))
            .await
            .map(drop)
    }

    /// At the leader: changes a member's addresses.
    pub async fn update_member(&self, id: &str, request: &UpdateMemberRequest) -> Result<MemberList, AdminError> {
        self.change(Method::PUT, &paths::MEMBER.replace("{id}", id), Some(request))
            .await
    }

    /// At the leader: promotes a learner to voter.
    pub async fn promote(&self, id: &str, guard: &ConfigGuard) -> Result<(), AdminError> {
        self.change::<IgnoredAny>(Method::POST, &paths::PROMOTE.replace("{id}", id), Some(guard))
            .await
            .map(drop)
    }

    /// At the leader: removes another member.
    pub async fn remove(&self, id: &str, guard: &ConfigGuard) -> Result<(), AdminError> {
        let query = guard
            .expected_config_index
            .map(|index| format!("?expectedConfigIndex={index}"));
        let path = paths::MEMBER.replace("{id}", id) + &query.unwrap_or_default();
        self.change::<IgnoredAny>(Method::DELETE, &path, NOTHING)
            .await
            .map(drop)
    }

    /// At the leader: has a member's replicas moved to other members.
    pub async fn drain(&self, id: &str) -> Result<LayoutMember, AdminError> {
        self.change(Method::POST, &paths::DRAIN.replace("{id}", id), NOTHING)
            .await
    }

    /// At the leader: lets a member take replicas again.
    pub async fn undrain(&self, id: &str) -> Result<LayoutMember, AdminError> {
        self.change(Method::DELETE, &paths::DRAIN.replace("{id}", id), NOTHING)
            .await
    }

    /// At the leader: sets a member's labels, such as its zone.
    pub async fn set_labels(&self, id: &str, request: &LabelsRequest) -> Result<LayoutMember, AdminError> {
        self.change(Method::PUT, &paths::LABELS.replace("{id}", id), Some(request))
            .await
    }

    /// Gives the member its order to leave the Services, or ends that.
    pub async fn withdraw(&self, order: Option<&WithdrawalOrder>) -> Result<(), AdminError> {
        let method = if order.is_some() { Method::PUT } else { Method::DELETE };
        self.tell(method, withdrawal::PATH, order).await
    }

    /// At a shard's leader: transfers its leadership.
    pub async fn transfer_leader(&self, shard: u64, request: &TransferLeaderRequest) -> Result<ShardList, AdminError> {
        self.change(
            Method::POST,
            &paths::TRANSFER_LEADER.replace("{id}", &shard.to_string()),
            Some(request),
        )
        .await
    }

    /// Has the member try again to apply the entry at which it has suspended a shard.
    pub async fn retry_shard(&self, shard: u64) -> Result<Conditions, AdminError> {
        self.change(
            Method::POST,
            &conditions::RETRY_PATH.replace("{id}", &shard.to_string()),
            NOTHING,
        )
        .await
    }

    /// At a shard's leader: changes how it answers linearizable reads.
    pub async fn set_reads(&self, shard: u64, request: &ReadsRequest) -> Result<ShardList, AdminError> {
        self.change(
            Method::PUT,
            &paths::READS.replace("{id}", &shard.to_string()),
            Some(request),
        )
        .await
    }
}
