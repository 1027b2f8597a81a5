//! Has a running etcd refuse writes to the keys that an import takes.
//!
//! A whole etcd gets the alarm `CORRUPT`; `NOSPACE` would let deletions pass. In a shared etcd, the roles lose their right to write
//! under the prefix. Both go through etcd's log, so a linearizable read afterwards sees every acknowledged write.

use super::Source;
use super::calls::Calls;
use super::etcd::EtcdSource;
use super::prefix::{KeyPrefix, RangeOverlap};
use crate::BackupError;
use althing_admin::text::shell_word;
use althing_proto::authpb::Permission;
use althing_proto::authpb::permission::Type;
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest,
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

/// The alarm names no real member, so that lifting it never ends one that etcd has raised.
const ALARM_MEMBER: u64 = u64::from_be_bytes(*b"\0althing");
/// etcd does not look at the permissions of this role.
const ROOT_ROLE: &str = "root";
const ROLES_AT_ONCE: usize = 32;

/// Why an etcd is not fenced, or stays fenced.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FenceError {
    /// A fence would not hold, or would stop others too.
    #[error("the etcd cannot be fenced: {0}")]
    Unfit(String),
    /// A call has failed.
    #[error(transparent)]
    Call(#[from] BackupError),
}

#[derive(Clone, PartialEq, Debug)]
enum FenceStep {
    Alarm,
    /// A role, and its permission before the fence.
    ReadOnly(String, Permission),
}

/// What a fence changes, so that another process can lift it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FenceRecord {
    alarm: bool,
    /// Role, type, key and range end.
    permissions: Vec<(String, i32, Bytes, Bytes)>,
}

/// The changes that stop an etcd's writes. Raising and lifting can be repeated.
#[derive(Clone, Debug)]
pub struct EtcdFence {
    calls: Calls,
    steps: Vec<FenceStep>,
}

fn role_steps(prefix: &KeyPrefix, permissions: Vec<(String, Permission)>) -> Result<Vec<FenceStep>, String> {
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
                steps.extend(writes.then_some(FenceStep::ReadOnly(role, permission)));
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
        let mut fence = Self {
            calls: source.calls.clone(),
            steps: Vec::new(),
        };
        let permissions = fence.calls.patiently(|| fence.permissions()).await;
        let permissions = permissions.map_err(|status| fence.failed(&status))?;
        let unfit = |why: &str| FenceError::Unfit(why.to_owned());
        if head.keyspace_id.is_some() {
            return Err(unfit("it is a keyspace of Althing; stop its clients instead"));
        }
        if source.is_shared() {
            let permissions =
                permissions.ok_or_else(|| unfit("its authentication is off, so only all its keys can be"))?;
            fence.steps = role_steps(&fence.calls.prefix, permissions).map_err(FenceError::Unfit)?;
        } else if head.revision.0 <= 1 {
            return Err(unfit("it never had a key; check the address"));
        } else {
            let alarms = fence.calls.patiently(|| fence.alarm(AlarmAction::Get)).await;
            let alarms = alarms.map_err(|status| fence.failed(&status))?;
            fence.steps.extend(
                alarms
                    .iter()
                    .all(|alarm| alarm.member_id != ALARM_MEMBER)
                    .then_some(FenceStep::Alarm),
            );
        }
        Ok(fence)
    }

    /// To be saved before [`Self::raise`].
    #[must_use]
    pub fn record(&self) -> FenceRecord {
        let mut record = FenceRecord::default();
        for step in self.steps.clone() {
            match step {
                FenceStep::Alarm => record.alarm = true,
                FenceStep::ReadOnly(
                    role,
                    Permission {
                        perm_type,
                        key,
                        range_end,
                    },
                ) => record.permissions.push((role, perm_type, key, range_end)),
            }
        }
        record
    }

    /// The fence that was recorded for this source.
    #[must_use]
    pub fn recorded(source: &EtcdSource, record: FenceRecord) -> Self {
        let roles = record.permissions.into_iter().map(|(role, perm_type, key, range_end)| {
            FenceStep::ReadOnly(
                role,
                Permission {
                    perm_type,
                    key,
                    range_end,
                },
            )
        });
        Self {
            calls: source.calls.clone(),
            steps: roles.chain(record.alarm.then_some(FenceStep::Alarm)).collect(),
        }
    }

    /// Whether the etcd was fenced before, so that this changes nothing.
    #[must_use]
    pub fn is_redundant(&self) -> bool {
        self.steps.is_empty()
    }

    /// Whether the roles that it has changed still cannot write.
    ///
    /// # Errors
    /// If the etcd refuses.
    pub async fn holds(&self) -> Result<bool, FenceError> {
        let roles = Vec::from_iter(self.steps.iter().filter_map(|step| match step {
            FenceStep::Alarm => None,
            FenceStep::ReadOnly(role, _) => Some(role.clone()),
        }));
        let permissions = self.calls.patiently(|| self.permissions_of(roles.clone())).await;
        Ok(permissions
            .map_err(|status| self.failed(&status))?
            .iter()
            .all(|(_, permission)| {
                permission.perm_type() == Type::Read
                    || self.calls.prefix.overlap(&permission.key, &permission.range_end) == RangeOverlap::Outside
            }))
    }

    /// The commands by which a person lifts it. None if the etcd was fenced before.
    #[must_use]
    pub fn undo_commands(&self) -> Vec<String> {
        let command = |step: &FenceStep| match step {
            FenceStep::Alarm => format!(
                "etcdctl alarm disarm  # it ends all alarms, so first look into any that is not of member {ALARM_MEMBER}"
            ),
            FenceStep::ReadOnly(role, permission) => {
                let access = permission.perm_type().as_str_name().to_lowercase();
                let words = [
                    role.as_bytes(),
                    access.as_bytes(),
                    &permission.key,
                    &permission.range_end,
                ];
                let words = Vec::from_iter(words.into_iter().filter(|word| !word.is_empty()).map(shell_word));
                format!("etcdctl role grant-permission {}", words.join(" "))
            }
        };
        self.steps.iter().map(command).collect()
    }

    /// Stops the writes.
    ///
    /// # Errors
    /// If the etcd refuses. Some of them may be stopped then.
    pub async fn raise(&self) -> Result<(), FenceError> {
        self.set(true).await
    }

    /// Undoes [`Self::raise`].
    ///
    /// # Errors
    /// The same.
    pub async fn lift(&self) -> Result<(), FenceError> {
        self.set(false).await
    }

    async fn set(&self, is_raised: bool) -> Result<(), FenceError> {
        for step in &self.steps {
            let done = self.calls.patiently(|| self.take(step, is_raised)).await;
            done.map_err(|status| self.failed(&status))?;
        }
        Ok(())
    }

    async fn take(&self, step: &FenceStep, is_raised: bool) -> Result<(), Status> {
        let FenceStep::ReadOnly(role, mut permission) = step.clone() else {
            return self
                .alarm(if is_raised {
                    AlarmAction::Activate
                } else {
                    AlarmAction::Deactivate
                })
                .await
                .map(drop);
        };
        let mut client = AuthClient::new(self.calls.channel.clone());
        if is_raised && permission.perm_type() == Type::Write {
            let Permission { key, range_end, .. } = permission;
            let request = self
                .calls
                .request(AuthRoleRevokePermissionRequest { role, key, range_end });
            return match client.role_revoke_permission(request).await {
                // An earlier try has done it.
                Err(status) if status.code() == Code::FailedPrecondition => Ok(()),
                revoked => revoked.map(drop),
            };
        }
        if is_raised {
            permission.set_perm_type(Type::Read);
        }
        let request = AuthRoleGrantPermissionRequest {
            name: role,
            perm: Some(permission),
        };
        client
            .role_grant_permission(self.calls.request(request))
            .await
            .map(drop)
    }

    async fn alarm(&self, action: AlarmAction) -> Result<Vec<AlarmMember>, Status> {
        let request = AlarmRequest {
            action: action.into(),
            member_id: ALARM_MEMBER,
            alarm: AlarmType::Corrupt.into(),
        };
        let mut client = MaintenanceClient::new(self.calls.channel.clone());
        Ok(client.alarm(self.calls.request(request)).await?.into_inner().alarms)
    }

    /// Those of all roles; `None` if authentication is off.
    async fn permissions(&self) -> Result<Option<Vec<(String, Permission)>>, Status> {
        let mut client = AuthClient::new(self.calls.channel.clone());
        if !client
            .auth_status(self.calls.request(AuthStatusRequest {}))
            .await?
            .into_inner()
            .enabled
        {
            return Ok(None);
        }
        let roles = client
            .role_list(self.calls.request(AuthRoleListRequest {}))
            .await?
            .into_inner()
            .roles;
        self.permissions_of(roles).await.map(Some)
    }

    async fn permissions_of(&self, mut roles: Vec<String>) -> Result<Vec<(String, Permission)>, Status> {
        roles.retain(|role| role != ROOT_ROLE);
        let of_role = |role: String| async move {
            let request = self.calls.request(AuthRoleGetRequest { role: role.clone() });
            match AuthClient::new(self.calls.channel.clone()).role_get(request).await {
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
            role_steps(&KeyPrefix("/a/".into()), permissions.iter().copied().cloned().collect())
                .map(|steps| steps.len())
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
