//! Asks the members what changed, as `althing why` does.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_admin::client::{AdminClient, AdminError};
use althing_harness::chaos::cluster::Cluster;
use althing_harness::error::Result;
use althing_insight::{Silence, Told, Windows, Witness};
use futures::future::join_all;

use super::super::load;
use super::plan::Request;
use super::requests;

/// What is needed to reach the members while faults have the cluster itself.
pub(super) struct Members {
    /// Their names, and the URLs of their admin APIs.
    admins: Vec<(String, String)>,
    /// Their addresses for clients.
    clients: Vec<String>,
}

impl Members {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let members = cluster.members.iter();
        Self {
            admins: members
                .clone()
                .map(|member| (member.name.clone(), member.admin_url()))
                .collect(),
            clients: members.map(|member| member.client_addr().to_string()).collect(),
        }
    }

    pub(super) fn name(&self, member: usize) -> &str {
        &self.admins[member].0
    }

    /// Writes what lists find.
    pub(super) fn fill(&self) -> Result<()> {
        requests::fill(&self.clients)
    }

    /// Sends these requests for so long; without any, only waits.
    pub(super) fn burden(&self, requests: Option<(Request, u32)>, length: Duration) -> Result<()> {
        match requests {
            Some((request, per_second)) => requests::send(&self.clients, request, per_second, length),
            None => {
                std::thread::sleep(length);
                Ok(())
            }
        }
    }

    /// What the members say of these times.
    pub(super) fn witnesses(&self, windows: &Windows) -> Result<Vec<Witness>> {
        let asked = self.admins.iter().map(|(name, url)| ask(name, url, windows));
        Ok(load::runtime()?.block_on(join_all(asked)))
    }
}

async fn ask(name: &str, url: &str, windows: &Windows) -> Witness {
    let [now, before] = windows.queries();
    let told = async {
        let admin = AdminClient::new(url)?;
        let before = admin.history(&before).await?;
        let asked = wall_millis();
        let now = admin.history(&now).await?;
        Ok::<_, AdminError>(Told::new(now, before, asked..=wall_millis()))
    };
    Witness {
        name: name.to_owned(),
        told: told.await.map_err(|error| Silence {
            reason: error.to_string(),
            is_lost: true,
        }),
    }
}

fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
