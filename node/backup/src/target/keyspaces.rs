//! What a backup or restore of all keyspaces asks the admin API.

use super::members::{Members, describe};
use crate::BackupError;
use crate::source::Head;
use althing_admin::load::{RootToken, TOKEN_PATH};
use althing_admin::tenants::{LIST_PATH, PLATFORM_TOKEN_PATH, PlatformToken, TenantList};
use althing_admin::{KeyspaceStatus, LayoutStatus, ProblemReason, paths};
use bytes::Bytes;
use http::Method;
use std::collections::BTreeMap;
use tonic::Status;

impl Members {
    /// The keyspaces by the newest shard map. A member knows keys and revisions only of its own replicas, so each shard has the
    /// highest that any member reports.
    ///
    /// # Errors
    /// If no member has a shard map.
    pub async fn keyspaces(&self) -> Result<Vec<KeyspaceStatus>, BackupError> {
        let responses = self.all(paths::LAYOUT).await;
        let layouts = responses.iter().filter_map(|json| serde_json::from_slice(json).ok());
        let layouts: Vec<LayoutStatus> = layouts.collect();
        let mut highest: BTreeMap<u64, (u64, i64)> = BTreeMap::new();
        let all = layouts.iter().flat_map(|layout| &layout.keyspaces);
        for shard in all.flat_map(|keyspace| &keyspace.shards) {
            let known = highest.entry(shard.id).or_default();
            *known = (known.0.max(shard.keys), known.1.max(shard.revision));
        }
        let newest = layouts.into_iter().max_by_key(|layout| layout.version);
        let Some(LayoutStatus { mut keyspaces, .. }) = newest.filter(|layout| layout.version > 0) else {
            return Err(BackupError::Read {
                from: "the admin ports".to_owned(),
                why: "no member lists the keyspaces; check --admin and the certificates".to_owned(),
            });
        };
        for shard in keyspaces.iter_mut().flat_map(|keyspace| &mut keyspace.shards) {
            (shard.keys, shard.revision) = highest[&shard.id];
        }
        Ok(keyspaces)
    }

    /// `None` if no member gives one.
    pub(crate) async fn platform_token(&self) -> Option<String> {
        let json = self.fastest(&Method::POST, PLATFORM_TOKEN_PATH).await?;
        Some(serde_json::from_slice::<PlatformToken>(&json).ok()?.token)
    }

    /// The UID of a keyspace's tenant, if any member answers.
    pub async fn tenant_of(&self, head: &Head) -> Option<String> {
        let list: TenantList =
            serde_json::from_slice(&self.fastest(&Method::GET, &format!("{LIST_PATH}?ordersOf=")).await?).ok()?;
        let mut tenants = list.tenants.into_iter();
        let found = tenants.find(|tenant| list.cluster == head.cluster && Some(tenant.keyspace_id) == head.keyspace_id);
        found.map(|tenant| tenant.uid)
    }

    /// A token of the keyspace's user `root`; `None` while authentication is off.
    pub(crate) async fn root_token(&self, keyspace: &str) -> Result<Option<String>, Status> {
        let path = TOKEN_PATH.replace("{name}", keyspace);
        let response = self.first(&Method::POST, &path, &Bytes::new()).await;
        let json = response.map_err(|refusal| match refusal.reason() {
            Some(ProblemReason::Forbidden) => Status::unauthenticated(describe(refusal)),
            Some(_) | None => Status::unavailable(describe(refusal)),
        })?;
        let parsed = serde_json::from_slice::<RootToken>(&json);
        Ok(parsed.map_err(|error| Status::internal(error.to_string()))?.token)
    }
}
