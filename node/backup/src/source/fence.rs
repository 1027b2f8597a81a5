//! Has a running etcd refuse writes to the keys that an import takes.
//!
//! A whole etcd gets the alarm `CORRUPT`; `NOSPACE` would let deletions pass. In a shared etcd, the roles lose their right to write
//! under the prefix. Both go through etcd's log, so a linearizable read afterwards sees every acknowledged write.
//!
//! Several commands can rely on one fence. Each leaves a claim in the etcd: an alarm of its own, or a role without users that may
//! read the prefix. It lifts only what no other claim covers.
//!
//! etcd has no transactions over roles. So a command that lifts first adds a role that says so, and then looks for claims; one that
//! raises first adds its claim, and then waits for such roles to go. At least one of the two sees the other.

use super::Source;
use super::calls::Calls;
use super::etcd::EtcdSource;
use super::prefix::{KeyPrefix, RangeOverlap};
use crate::BackupError;
use crate::work::backup::random;
use althing_admin::text::shell_word;
use althing_proto::authpb::Permission;
use althing_proto::authpb::permission::Type;
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest, AuthStatusRequest,
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// An alarm names no real member, so that lifting it never ends one that etcd has raised. A claim replaces the last three bytes.
const ALARM_MEMBER: u64 = u64::from_be_bytes(*b"\0althing");
const CLAIM_MASK: u64 = 0xff_ffff;
const CLAIM_ROLE_PREFIX: &str = "althing-fence-";
const LIFTING_ROLE_PREFIX: &str = "althing-unfence-";
const LIFTING_POLL: Duration = Duration::from_millis(100);
/// A lift is a few calls, so one that takes longer has probably been killed.
const LIFTING_POLLS_MAX: u32 = 50;
/// etcd does not look at the permissions of this role.
const ROOT_ROLE: &str = "root";
const ROLES_AT_ONCE: usize = 32;

/// Why an etcd is not fenced, or stays fenced.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    /// A fence would not hold, or would stop others too.
    #[error("the etcd cannot be fenced: {0}")]
    Unfit(String),
    /// A call has failed.
    #[error(transparent)]
    Call(#[from] BackupError),
}

/// A role, and one of its permissions.
type RolePermission = (String, Permission);

/// What a fence changes, so that another process can lift it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FenceRecord {
    alarm: bool,
    /// Absent in the records of earlier builds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    claim: Option<u64>,
    /// Role, type, key and range end.
    permissions: Vec<(String, i32, Bytes, Bytes)>,
}

/// The changes that stop an etcd's writes. Raising and lifting can be repeated.
#[derive(Clone, Debug)]
pub struct EtcdFence {
    calls: Calls,
    record: FenceRecord,
    is_redundant: bool,
}

impl FenceRecord {
    fn alarm_member(&self) -> Option<u64> {
        let member = self
            .claim
            .map_or(ALARM_MEMBER, |claim| ALARM_MEMBER & !CLAIM_MASK | claim);
        self.alarm.then_some(member)
    }

    fn claim_role(&self) -> Option<String> {
        let claim = self.claim.filter(|_| !self.alarm)?;
        Some(format!("{CLAIM_ROLE_PREFIX}{claim:06x}"))
    }

    fn lifting_role(&self) -> String {
        format!("{LIFTING_ROLE_PREFIX}{:06x}", self.claim.unwrap_or_default())
    }

    /// The permissions before the fence.
    fn writers(&self) -> impl Iterator<Item = RolePermission> {
        self.permissions
            .iter()
            .cloned()
            .map(|(role, perm_type, key, range_end)| {
                (
                    role,
                    Permission {
                        perm_type,
                        key,
                        range_end,
                    },
                )
            })
    }
}

/// Whether the alarm of this member is a fence.
pub(super) fn is_fence_alarm(member: u64) -> bool {
    member | CLAIM_MASK == ALARM_MEMBER | CLAIM_MASK
}

/// etcd refuses a change of roles that an earlier try has made.
fn repeatable<T>(response: Result<T, Status>) -> Result<(), Status> {
    match response {
        Err(status) if status.code() == Code::FailedPrecondition => Ok(()),
        response => response.map(drop),
    }
}

/// `roles` are of commands that may be under way, or have been killed.
fn left_behind(roles: &[RolePermission], what: &str) -> Option<FenceError> {
    let commands = Vec::from_iter(
        roles
            .iter()
            .map(|(role, _)| format!("\n    etcdctl role delete {role}")),
    );
    (!commands.is_empty()).then(|| FenceError::Unfit(format!("{what}, run{}", commands.concat())))
}

/// Whether the fence of a claim's role ends if this permission is granted.
fn covers((_, claim): &RolePermission, (_, permission): &RolePermission) -> bool {
    KeyPrefix(claim.key.clone()).overlap(&permission.key, &permission.range_end) != RangeOverlap::Outside
}

/// The permissions to write under the prefix.
fn writers(prefix: &KeyPrefix, permissions: Vec<RolePermission>) -> Result<Vec<RolePermission>, String> {
    let (mut steps, mut has_role) = (Vec::new(), false);
    for (role, permission) in permissions {
        let writes = permission.perm_type() != Type::Read;
        match prefix.overlap(&permission.key, &permission.range_end) {
            RangeOverlap::Across if writes => {
                return Err(format!(
                    "one permission of the role {role} writes both under the prefix and outside it; split that one"
                ));
            }
            RangeOverlap::Inside => {
                has_role = true;
                steps.extend(writes.then_some((role, permission)));
            }
            RangeOverlap::Across | RangeOverlap::Outside => {}
        }
    }
    has_role
        .then_some(steps)
        .ok_or_else(|| "no role is confined to the prefix, and users with the role root cannot be stopped".to_owned())
}

impl EtcdFence {
    /// Finds out what the keys of this source need, and changes nothing. Its login must have the role root.
    ///
    /// # Errors
    /// If no fence would hold, or only one that stops other tenants too.
    pub async fn plan(source: &EtcdSource) -> Result<Self, FenceError> {
        let head = source.head().await?;
        source.check_progress().await?;
        let mut fence = Self::recorded(source, FenceRecord::default());
        fence.record.claim = Some(u64::from_be_bytes(random()?) & CLAIM_MASK);
        let permissions = fence.call(|| fence.permissions()).await?;
        let unfit = |why: &str| FenceError::Unfit(why.to_owned());
        if head.keyspace_id.is_some() {
            return Err(unfit("it is a keyspace of Althing; stop its clients instead"));
        }
        if source.is_shared() {
            let permissions =
                permissions.ok_or_else(|| unfit("its authentication is off, so only all its keys can be"))?;
            let (mut claims, others): (Vec<_>, _) = permissions
                .into_iter()
                .partition(|(role, _)| role.starts_with(CLAIM_ROLE_PREFIX) || role.starts_with(LIFTING_ROLE_PREFIX));
            let writers = writers(&fence.calls.prefix, others).map_err(FenceError::Unfit)?;
            // A neighbour may have its role before its first key.
            let prefix = &fence.calls.prefix;
            let neighbour = writers.iter().find(|(_, writer)| prefix.is_neighbours(&writer.key));
            if let Some((role, _)) = neighbour.filter(|_| !source.owns_prefix) {
                return Err(unfit(&prefix.takes_neighbour(&format!("keys of the role {role}"))));
            }
            // Such a claim would keep this fence from being lifted. Its command may be about to rely on it.
            claims.retain(|claim| writers.iter().any(|writer| covers(claim, writer)));
            let what = "the prefix takes writes, but another command has begun to raise or lift a fence there; if none runs any more";
            left_behind(&claims, what).map_or(Ok(()), Err)?;
            fence.is_redundant = writers.is_empty();
            let row = |(role, old): RolePermission| (role, old.perm_type, old.key, old.range_end);
            fence.record.permissions = writers.into_iter().map(row).collect();
        } else if head.revision.0 <= 1 {
            return Err(unfit("it never had a key; check the address"));
        } else {
            (fence.record.alarm, fence.is_redundant) = (true, !fence.alarms().await?.is_empty());
        }
        Ok(fence)
    }

    /// To be saved before [`Self::raise`].
    #[must_use]
    pub fn record(&self) -> FenceRecord {
        self.record.clone()
    }

    /// The fence that was recorded for this source.
    #[must_use]
    pub fn recorded(source: &EtcdSource, record: FenceRecord) -> Self {
        Self {
            calls: source.calls.clone(),
            is_redundant: !record.alarm && record.permissions.is_empty(),
            record,
        }
    }

    /// Whether the etcd was fenced before, so that this only adds its claim.
    #[must_use]
    pub fn is_redundant(&self) -> bool {
        self.is_redundant
    }

    /// Whether the roles that it has changed still cannot write; if it has changed none, whether no role can.
    ///
    /// # Errors
    /// If the etcd refuses.
    pub async fn holds(&self) -> Result<bool, FenceError> {
        let roles = Vec::from_iter(self.record.writers().map(|(role, _)| role));
        let permissions = if roles.is_empty() && self.record.claim_role().is_some() {
            self.call(|| self.permissions()).await?.unwrap_or_default()
        } else {
            self.call(|| self.permissions_of(roles.clone())).await?
        };
        Ok(permissions.iter().all(|(_, permission)| {
            permission.perm_type() == Type::Read
                || self.calls.prefix.overlap(&permission.key, &permission.range_end) == RangeOverlap::Outside
        }))
    }

    /// The commands by which a person lifts it. None if the etcd was fenced before.
    #[must_use]
    pub fn undo_commands(&self) -> Vec<String> {
        if self.is_redundant {
            return Vec::new();
        }
        let disarm = self.record.alarm_member().map(|member| {
            format!("etcdctl alarm disarm  # it ends all alarms, so first look into any that is not of member {member}")
        });
        let grants = self.record.writers().map(|(role, permission)| {
            let access = permission.perm_type().as_str_name().to_lowercase();
            let words = [
                role.as_bytes(),
                access.as_bytes(),
                &permission.key,
                &permission.range_end,
            ];
            let words = Vec::from_iter(words.into_iter().filter(|word| !word.is_empty()).map(shell_word));
            format!("etcdctl role grant-permission {}", words.join(" "))
        });
        let delete = self
            .record
            .claim_role()
            .map(|role| format!("etcdctl role delete {role}"));
        grants.chain(delete).chain(disarm).collect()
    }

    /// Stops the writes.
    ///
    /// # Errors
    /// If the etcd refuses, or another command does not finish lifting a fence. Some of them may be stopped then.
    pub async fn raise(&self) -> Result<(), FenceError> {
        if let Some(member) = self.record.alarm_member() {
            self.call(|| self.alarm(AlarmAction::Activate, member)).await?;
        }
        if let Some(role) = self.record.claim_role() {
            self.mark_prefix(&role).await?;
            self.await_lifts().await?;
        }
        for writer in self.record.writers() {
            self.call(|| self.make_read_only(writer.clone())).await?;
        }
        Ok(())
    }

    /// Undoes [`Self::raise`], but for what another command relies on.
    ///
    /// # Errors
    /// The same.
    pub async fn lift(&self) -> Result<(), FenceError> {
        if let Some(member) = self.record.alarm_member() {
            self.call(|| self.alarm(AlarmAction::Deactivate, member)).await?;
        }
        let lifting = (!self.record.permissions.is_empty()).then(|| self.record.lifting_role());
        if let Some(role) = &lifting {
            self.mark_prefix(role).await?;
        }
        if let Some(role) = self.record.claim_role() {
            self.call(|| self.delete_role(role.clone())).await?;
        }
        for writer in self.unclaimed_writers().await? {
            self.call(|| self.grant(writer.clone())).await?;
        }
        if let Some(role) = &lifting {
            self.call(|| self.delete_role(role.clone())).await?;
        }
        Ok(())
    }

    /// Adds a role without users that may read the prefix.
    async fn mark_prefix(&self, role: &str) -> Result<(), FenceError> {
        let permission = Permission {
            perm_type: Type::Read.into(),
            key: self.calls.prefix.start(),
            range_end: self.calls.prefix.end(),
        };
        self.call(|| self.add_role(role.to_owned())).await?;
        self.call(|| self.grant((role.to_owned(), permission.clone()))).await
    }

    /// The permissions of the roles whose names begin so.
    async fn marks(&self, kind: &str) -> Result<Vec<RolePermission>, FenceError> {
        let mut roles = self.call(|| self.roles()).await?;
        roles.retain(|role| role.starts_with(kind));
        self.call(|| self.permissions_of(roles.clone())).await
    }

    /// Waits for the commands that may have looked for claims before this one's was there.
    async fn await_lifts(&self) -> Result<(), FenceError> {
        let what =
            "another command has begun to lift a fence of the prefix; run that one again, or if it is gone for good";
        let mut polls = 0;
        loop {
            let mut lifts = self.marks(LIFTING_ROLE_PREFIX).await?;
            lifts.retain(|(_, mark)| self.calls.prefix.overlap(&mark.key, &mark.range_end) != RangeOverlap::Outside);
            match left_behind(&lifts, what) {
                None => return Ok(()),
                Some(error) if polls >= LIFTING_POLLS_MAX => return Err(error),
                Some(_) => polls += 1,
            }
            tokio::time::sleep(LIFTING_POLL).await;
        }
    }

    async fn call<T, F: Future<Output = Result<T, Status>>>(&self, call: impl Fn() -> F) -> Result<T, FenceError> {
        self.calls.patiently(call).await.map_err(|status| self.failed(&status))
    }

    /// Its permissions that no other claim covers.
    async fn unclaimed_writers(&self) -> Result<Vec<RolePermission>, FenceError> {
        if self.record.permissions.is_empty() {
            return Ok(Vec::new());
        }
        let (mut claims, own) = (self.marks(CLAIM_ROLE_PREFIX).await?, self.record.claim_role());
        claims.retain(|(role, _)| Some(role) != own.as_ref());
        let is_unclaimed = |writer: &RolePermission| !claims.iter().any(|claim| covers(claim, writer));
        Ok(self.record.writers().filter(is_unclaimed).collect())
    }

    fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.calls.channel())
    }

    async fn add_role(&self, name: String) -> Result<(), Status> {
        repeatable(
            self.auth()
                .role_add(self.calls.request(AuthRoleAddRequest { name }))
                .await,
        )
    }

    async fn delete_role(&self, role: String) -> Result<(), Status> {
        repeatable(
            self.auth()
                .role_delete(self.calls.request(AuthRoleDeleteRequest { role }))
                .await,
        )
    }

    async fn grant(&self, (name, permission): RolePermission) -> Result<(), Status> {
        let request = self.calls.request(AuthRoleGrantPermissionRequest {
            name,
            perm: Some(permission),
        });
        self.auth().role_grant_permission(request).await.map(drop)
    }

    async fn make_read_only(&self, (role, mut permission): RolePermission) -> Result<(), Status> {
        if permission.perm_type() == Type::Write {
            let Permission { key, range_end, .. } = permission;
            let request = self
                .calls
                .request(AuthRoleRevokePermissionRequest { role, key, range_end });
            return repeatable(self.auth().role_revoke_permission(request).await);
        }
        permission.set_perm_type(Type::Read);
        self.grant((role, permission)).await
    }

    /// The members in the alarms of fences.
    async fn alarms(&self) -> Result<Vec<u64>, FenceError> {
        let mut members = self.call(|| self.alarm(AlarmAction::Get, ALARM_MEMBER)).await?;
        members.retain(|member| is_fence_alarm(*member));
        Ok(members)
    }

    /// Returns the members in the response's alarms.
    async fn alarm(&self, action: AlarmAction, member_id: u64) -> Result<Vec<u64>, Status> {
        let request = AlarmRequest {
            action: action.into(),
            member_id,
            alarm: AlarmType::Corrupt.into(),
        };
        let mut client = MaintenanceClient::new(self.calls.channel());
        let alarms = client.alarm(self.calls.request(request)).await?.into_inner().alarms;
        Ok(alarms.iter().map(|alarm| alarm.member_id).collect())
    }

    async fn roles(&self) -> Result<Vec<String>, Status> {
        let request = self.calls.request(AuthRoleListRequest {});
        Ok(self.auth().role_list(request).await?.into_inner().roles)
    }

    /// Those of all roles; `None` if authentication is off.
    async fn permissions(&self) -> Result<Option<Vec<RolePermission>>, Status> {
        let request = self.calls.request(AuthStatusRequest {});
        if !self.auth().auth_status(request).await?.into_inner().enabled {
            return Ok(None);
        }
        self.permissions_of(self.roles().await?).await.map(Some)
    }

    async fn permissions_of(&self, mut roles: Vec<String>) -> Result<Vec<RolePermission>, Status> {
        roles.retain(|role| role != ROOT_ROLE);
        let of_role = |role: String| async move {
            let request = self.calls.request(AuthRoleGetRequest { role: role.clone() });
            match self.auth().role_get(request).await {
                // It was deleted meanwhile.
                Err(status) if status.code() == Code::FailedPrecondition => Ok(Vec::new()),
                found => Ok(Vec::from_iter(std::iter::repeat(role).zip(found?.into_inner().perm))),
            }
        };
        stream::iter(roles)
            .map(of_role)
            .buffered(ROLES_AT_ONCE)
            .try_concat()
            .await
    }

    fn failed(&self, status: &Status) -> FenceError {
        if status.message().contains("permission denied") {
            FenceError::Unfit("that needs a login with the role root".to_owned())
        } else {
            self.calls.failed(status).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_without_a_claim_names_the_alarm_of_earlier_builds() {
        let record: FenceRecord = serde_json::from_str(r#"{"alarm": true, "permissions": []}"#).unwrap();
        assert_eq!(
            (record.alarm_member(), record.claim_role()),
            (Some(27_422_319_964_679_783), None)
        );
    }

    #[test]
    fn only_permissions_to_write_under_the_prefix_change() {
        let permission = |role: &str, access: Type, key: &'static str, end: &'static str| {
            (
                role.to_owned(),
                Permission {
                    perm_type: access.into(),
                    key: key.into(),
                    range_end: end.into(),
                },
            )
        };
        let steps = |permissions: &[&(String, Permission)]| {
            writers(&KeyPrefix("/a/".into()), permissions.iter().copied().cloned().collect()).map(|steps| steps.len())
        };
        let (own, other) = (
            permission("a", Type::Readwrite, "/a/", "/a0"),
            permission("b", Type::Readwrite, "/b/", "/b0"),
        );
        assert_eq!(
            steps(&[&own, &other, &permission("audit", Type::Read, "/", "0")]),
            Ok(1)
        );
        assert_eq!(steps(&[&permission("a", Type::Read, "/a/", "/a0")]), Ok(0));
        assert!(
            steps(&[&own, &permission("ops", Type::Write, "/", "0")])
                .unwrap_err()
                .contains("role ops")
        );
        assert!(steps(&[&other]).unwrap_err().contains("no role"));
    }
}
