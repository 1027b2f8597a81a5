//! Client of the HTTP admin API of members on this machine.

use std::time::Duration;

use althing_admin::client::{AdminConnector, AdminError};
use althing_admin::conditions::{Conditions, MemberCondition};
use althing_admin::migration::DepartureAction;
use althing_admin::tenants::TenantList;
use althing_admin::{LayoutStatus, MemberList, NodeStatus};
use althing_plan::layout::tenant::TenantAction;

use super::action::Ask;

/// Keeps connections open between two rounds.
#[derive(Debug)]
pub(crate) struct Asker(AdminConnector);

impl Default for Asker {
    fn default() -> Self {
        Self(AdminConnector::new(|builder| builder).expect("invariant: only certificates can be unusable"))
    }
}

impl Asker {
    /// Reads a member's status; `None` if it does not answer in time, or the answer cannot be parsed.
    pub(crate) async fn status(&self, admin_url: &str, within: Duration) -> Option<NodeStatus> {
        let client = self.0.at(admin_url);
        tokio::time::timeout(within, client.status()).await.ok()?.ok()
    }

    /// Reads the list of members as this member knows it.
    pub(crate) async fn members(&self, admin_url: &str, within: Duration) -> Option<MemberList> {
        let client = self.0.at(admin_url);
        tokio::time::timeout(within, client.members()).await.ok()?.ok()
    }

    /// Reads the shard map as this member has applied it.
    pub(crate) async fn layout(&self, admin_url: &str) -> Result<LayoutStatus, AdminError> {
        self.0.at(admin_url).layout().await
    }

    /// Reads the shard map, and then the tenants and the conditions of keyspaces, from the leader.
    pub(crate) async fn tenants(&self, admin_url: &str) -> Result<(LayoutStatus, TenantList, Conditions), AdminError> {
        let client = self.0.at(admin_url);
        Ok((
            client.layout().await?,
            client.tenants().await?,
            client.conditions().await?,
        ))
    }

    /// Reads a member's own conditions; `None` if it is silent.
    pub(crate) async fn member_conditions(&self, admin_url: &str, within: Duration) -> Option<Vec<MemberCondition>> {
        let client = self.0.at(admin_url);
        Some(
            tokio::time::timeout(within, client.conditions())
                .await
                .ok()?
                .ok()?
                .member,
        )
    }

    /// Requests a change. Each request names the expected state, so a lost answer does no harm.
    pub(crate) async fn ask(&self, admin_url: &str, ask: Ask) -> Result<(), AdminError> {
        let client = self.0.at(admin_url);
        match ask {
            Ask::Bootstrap(request) => client.bootstrap(&request).await,
            Ask::AddLearner(request) => client.add_learner(&request).await,
            Ask::Promote(id, guard) => client.promote(&id, &guard).await,
            Ask::Remove(id, guard) => client.remove(&id, &guard).await,
            Ask::TransferLeader(shard, request) => client.transfer_leader(shard, &request).await.map(drop),
            Ask::Drain(id) => client.drain(&id).await.map(drop),
            Ask::Undrain(id) => client.undrain(&id).await.map(drop),
            Ask::PutKeyspace(name, request) => client.put_keyspace(&name, &request).await.map(drop),
            Ask::DropKeyspace(name) => client.drop_keyspace(&name).await,
            Ask::Tenant(step) => match &step.action {
                TenantAction::Delete(grace) => client.delete_tenant(&step.uid, *grace).await,
                TenantAction::Undelete => client.undelete_tenant(&step.uid).await,
                TenantAction::Forget { keyspace, operation } => client
                    .depart(keyspace, &DepartureAction::Forget(*operation))
                    .await
                    .map(drop),
            },
        }
    }
}
