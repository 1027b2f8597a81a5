//! Client of the HTTP admin API of members on this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_admin::client::{AdminClient, AdminError};
use althing_admin::conditions::{Conditions, MemberCondition};
use althing_admin::tenants::TenantList;
use althing_admin::{LayoutStatus, MemberList, NodeStatus};
use parking_lot::Mutex;

use super::action::Ask;

/// Clients by URL, so that connections stay open between two rounds. There is at most one for each member's ports, and
/// `hub::MAX_CLUSTERS` bounds the members.
#[derive(Debug, Default)]
pub(crate) struct Asker {
    clients: Mutex<BTreeMap<String, AdminClient>>,
}

impl Asker {
    fn client(&self, admin_url: &str) -> Result<AdminClient, AdminError> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(admin_url) {
            return Ok(client.clone());
        }
        let client = AdminClient::new(admin_url)?;
        clients.insert(admin_url.to_owned(), client.clone());
        Ok(client)
    }

    /// Reads a member's status; `None` if it does not answer in time, or the answer cannot be parsed.
    pub(crate) async fn status(&self, admin_url: &str, within: Duration) -> Option<NodeStatus> {
        let client = self.client(admin_url).ok()?;
        tokio::time::timeout(within, client.status()).await.ok()?.ok()
    }

    /// Reads the list of members as this member knows it.
    pub(crate) async fn members(&self, admin_url: &str, within: Duration) -> Option<MemberList> {
        let client = self.client(admin_url).ok()?;
        tokio::time::timeout(within, client.members()).await.ok()?.ok()
    }

    /// Reads the shard map as this member has applied it.
    pub(crate) async fn layout(&self, admin_url: &str) -> Result<LayoutStatus, AdminError> {
        self.client(admin_url)?.layout().await
    }

    /// Reads the shard map, and then the tenants and the conditions of keyspaces, from the leader.
    pub(crate) async fn tenants(&self, admin_url: &str) -> Result<(LayoutStatus, TenantList, Conditions), AdminError> {
        let client = self.client(admin_url)?;
        Ok((
            client.layout().await?,
            client.tenants().await?,
            client.conditions().await?,
        ))
    }

    /// Reads a member's own conditions; `None` if it is silent.
    pub(crate) async fn member_conditions(&self, admin_url: &str, within: Duration) -> Option<Vec<MemberCondition>> {
        let client = self.client(admin_url).ok()?;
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
        let client = self.client(admin_url)?;
        match ask {
            Ask::Bootstrap(request) => client.bootstrap(&request).await,
            Ask::AddLearner(request) => client.add_learner(&request).await.map(drop),
            Ask::Promote(id, guard) => client.promote(&id, &guard).await.map(drop),
            Ask::Remove(id, guard) => client.remove(&id, &guard).await.map(drop),
            Ask::TransferLeader(shard, request) => client.transfer_leader(shard, &request).await.map(drop),
            Ask::Drain(id) => client.drain(&id).await.map(drop),
            Ask::Undrain(id) => client.undrain(&id).await.map(drop),
            Ask::PutKeyspace(name, request) => client.put_keyspace(&name, &request).await.map(drop),
            Ask::DropKeyspace(name) => client.drop_keyspace(&name).await.map(drop),
            Ask::Tenant(step) => match step.grace_seconds {
                Some(grace) => client.delete_tenant(&step.uid, grace).await.map(drop),
                None => client.undelete_tenant(&step.uid).await.map(drop),
            },
        }
    }
}
