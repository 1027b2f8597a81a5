//! `etcdserverpb.Auth`: users, roles, and what they may do.

use crate::auth::access::{Gate, token};
use crate::auth::audit::{AuditRecord, calls};
use crate::auth::logins::{Login, changed, given_hash, new_secret, undecided};
use crate::connection::virtual_hosts::ClientAddress;
use crate::errors::{auth_refused, status_of};
use crate::keyspace::{AuthCommand, AuthError, AuthState, Consistency, Keyspace};
use crate::limits::unsent::ResponseCopies;
use crate::pb::authpb;
use crate::pb::authpb::permission::Type;
use crate::pb::etcdserverpb as pb;
use crate::render;
use althing_auth::{Grant, PermittedKeys, ROOT, Request as Asked};
use bytes::Bytes;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The Auth service of one keyspace's client port.
pub(crate) struct AuthService {
    gate: Gate,
}

impl AuthService {
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate }
    }

    fn audit<M>(&self, request: &Request<M>, action: &'static str) -> AuditRecord {
        calls::change_of_users(&self.gate, request, action)
    }

    /// Makes a change, if the client may. Returns the header of the answer.
    async fn change<M>(
        &self,
        record: AuditRecord,
        request: Request<M>,
        command: impl FnOnce(M) -> AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let work = async {
            let (keyspace, request) = self.gate.admit(request)?;
            change(&*keyspace, command(request)).await
        };
        record.around(work).await
    }

    async fn add_user(&self, request: Request<pb::AuthUserAddRequest>) -> Result<Option<pb::ResponseHeader>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let add = |password| AuthCommand::AddUser {
            name: request.name.clone(),
            password,
        };
        check_change(&*keyspace, &add(None)).await?;
        let password = if request.options.is_some_and(|options| options.no_password) {
            None
        } else {
            Some(self.gate.logins().hash(request.password).await?)
        };
        change(&*keyspace, add(password)).await
    }

    async fn change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let set = |password| AuthCommand::SetPassword {
            name: request.name.clone(),
            password,
        };
        check_change(&*keyspace, &set(String::new())).await?;
        let password = if request.password.is_empty() {
            given_hash(&request.hashed_password)?
        } else {
            self.gate.logins().hash(request.password).await?
        };
        change(&*keyspace, set(password)).await
    }

    async fn grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        // Before the client hears what is wrong with the permission.
        see(&*keyspace, Asked::Administer).await?;
        let permission = request.perm;
        let permission = permission.ok_or_else(|| Status::invalid_argument("etcdserver: permission not given"))?;
        let command = AuthCommand::GrantPermission {
            role: request.name,
            grant: grant_of(&permission).map_err(auth_refused)?,
            keys: PermittedKeys {
                key: permission.key,
                range_end: permission.range_end,
            },
        };
        change(&*keyspace, command).await
    }
}

async fn change(keyspace: &dyn Keyspace, command: AuthCommand) -> Result<Option<pb::ResponseHeader>, Status> {
    // The keyspace that the client got knows the client.
    changed(keyspace.change_users(None, command).await)?;
    Ok(header(keyspace))
}

fn header(keyspace: &dyn Keyspace) -> Option<pb::ResponseHeader> {
    Some(render::header(keyspace.header()))
}

async fn users(keyspace: &dyn Keyspace) -> Result<Arc<AuthState>, Status> {
    let users = keyspace.users(Consistency::Linearizable).await;
    users.map_err(|error| status_of(&error))
}

/// The users, for a client that may see this much of them.
async fn see(keyspace: &dyn Keyspace, asked: Asked<'_>) -> Result<Arc<AuthState>, Status> {
    let users = keyspace.users_for(asked).await;
    users.map_err(|error| status_of(&error))
}

/// Refuses a change that would be refused later anyway, before it costs the time of a hash.
async fn check_change(keyspace: &dyn Keyspace, command: &AuthCommand) -> Result<(), Status> {
    let auth = see(keyspace, Asked::Administer).await?;
    auth.after(command).map(|_| ()).map_err(auth_refused)
}

pub(super) fn grant_of(permission: &authpb::Permission) -> Result<Grant, AuthError> {
    match Type::try_from(permission.perm_type) {
        Ok(Type::Read) => Ok(Grant::Read),
        Ok(Type::Write) => Ok(Grant::Write),
        Ok(Type::Readwrite) => Ok(Grant::ReadWrite),
        Err(_) => Err(AuthError::Invalid),
    }
}

pub(super) fn permission((keys, grant): (&PermittedKeys, &Grant)) -> authpb::Permission {
    let kind = match grant {
        Grant::Read => Type::Read,
        Grant::Write => Type::Write,
        Grant::ReadWrite => Type::Readwrite,
    };
    authpb::Permission {
        perm_type: kind.into(),
        key: keys.key.clone(),
        range_end: keys.range_end.clone(),
    }
}

#[tonic::async_trait]
impl pb::auth_server::Auth for AuthService {
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let secret = new_secret()?;
        let record = self.audit(&request, "auth.enable");
        let header = self.change(record, request, |_| AuthCommand::Enable { secret }).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let record = self.audit(&request, "auth.disable");
        let header = self.change(record, request, |_| AuthCommand::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    /// As in etcd 3.7, without a login: clients find out whether they need one.
    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let (keyspace, _) = self.gate.admit_stranger(request)?;
        let auth = users(&*keyspace).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: header(&*keyspace),
            enabled: auth.enabled(),
            auth_revision: auth.revision(),
        }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let token = token(request.metadata()).map(str::to_owned);
        let address = request.extensions().get::<ClientAddress>().map(|address| address.0);
        let record = calls::login(&self.gate, &request);
        let (keyspace, request) = self.gate.admit_stranger(request).map_err(undecided)?;
        let auth = users(&*keyspace).await.map_err(undecided)?;
        // A name that is no user may be a password in the wrong field.
        let user = auth.users().contains_key(&request.name).then(|| request.name.clone());
        let login = Login {
            name: request.name,
            password: request.password,
            token,
            address,
        };
        let token = self.gate.logins().log_in(login, &auth).await;
        if let Err(refusal) = &token
            && auth.enabled()
        {
            record.refuse(user, refusal);
        }
        let token = token?;
        Ok(Response::new(pb::AuthenticateResponse {
            header: header(&*keyspace),
            token,
        }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let record = self.audit(&request, "user.add").about(&request.get_ref().name);
        let header = record.around(self.add_user(request)).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, request) = self.gate.admit(request)?;
        let auth = see(&*keyspace, Asked::SeeUser(&request.name)).await?;
        let user = auth.users().get(&request.name);
        let user = user.ok_or_else(|| auth_refused(AuthError::UserNotFound))?;
        copies.reserve_names(&user.roles).await?;
        Ok(Response::new(pb::AuthUserGetResponse {
            header: header(&*keyspace),
            roles: user.roles.iter().cloned().collect(),
        }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, _) = self.gate.admit(request)?;
        let auth = see(&*keyspace, Asked::Administer).await?;
        copies.reserve_names(auth.users().keys()).await?;
        Ok(Response::new(pb::AuthUserListResponse {
            header: header(&*keyspace),
            users: auth.users().keys().cloned().collect(),
        }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let delete = |request: pb::AuthUserDeleteRequest| AuthCommand::DeleteUser { name: request.name };
        let record = self.audit(&request, "user.delete").about(&request.get_ref().name);
        let header = self.change(record, request, delete).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let record = self.audit(&request, "user.password").about(&request.get_ref().name);
        let header = record.around(self.change_password(request)).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let grant = |request: pb::AuthUserGrantRoleRequest| AuthCommand::GrantRole {
            user: request.user,
            role: request.role,
        };
        let pb::AuthUserGrantRoleRequest { user, role } = request.get_ref();
        let record = self
            .audit(&request, "user.grant")
            .about(format_args!("user {user:?} role {role:?}"));
        let header = self.change(record, request, grant).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let revoke = |request: pb::AuthUserRevokeRoleRequest| AuthCommand::RevokeRole {
            user: request.name,
            role: request.role,
        };
        let pb::AuthUserRevokeRoleRequest { name, role } = request.get_ref();
        let record = self
            .audit(&request, "user.revoke")
            .about(format_args!("user {name:?} role {role:?}"));
        let header = self.change(record, request, revoke).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let add = |request: pb::AuthRoleAddRequest| AuthCommand::AddRole { name: request.name };
        let record = self.audit(&request, "role.add").about(&request.get_ref().name);
        let header = self.change(record, request, add).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    /// The role root has no permissions of its own: it may do everything, and etcd shows that as one permission.
    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, request) = self.gate.admit(request)?;
        let auth = see(&*keyspace, Asked::SeeRole(&request.role)).await?;
        let role = auth.roles().get(&request.role);
        let role = role.ok_or_else(|| auth_refused(AuthError::RoleNotFound))?;
        let everything = authpb::Permission {
            perm_type: Type::Readwrite.into(),
            key: Bytes::new(),
            range_end: Bytes::from_static(b"\0"),
        };
        let perm = if request.role == ROOT {
            vec![everything]
        } else {
            role.permissions.iter().map(permission).collect()
        };
        let response = pb::AuthRoleGetResponse {
            header: header(&*keyspace),
            perm,
        };
        copies.cover(response).await.map(Response::new)
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, _) = self.gate.admit(request)?;
        let auth = see(&*keyspace, Asked::Administer).await?;
        copies.reserve_names(auth.roles().keys()).await?;
        Ok(Response::new(pb::AuthRoleListResponse {
            header: header(&*keyspace),
            roles: auth.roles().keys().cloned().collect(),
        }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let delete = |request: pb::AuthRoleDeleteRequest| AuthCommand::DeleteRole { name: request.role };
        let record = self.audit(&request, "role.delete").about(&request.get_ref().role);
        let header = self.change(record, request, delete).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request.get_ref();
        let granted = perm.as_ref().map_or_else(String::new, |perm| {
            format!(
                "{} {}",
                perm.perm_type().as_str_name(),
                calls::keys(&perm.key, &perm.range_end)
            )
        });
        let record = self
            .audit(&request, "role.grant")
            .about(format_args!("role {name:?} {granted}"));
        let header = record.around(self.grant_permission(request)).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let revoke = |request: pb::AuthRoleRevokePermissionRequest| AuthCommand::RevokePermission {
            role: request.role,
            keys: PermittedKeys {
                key: request.key,
                range_end: request.range_end,
            },
        };
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request.get_ref();
        let keys = calls::keys(key, range_end);
        let record = self
            .audit(&request, "role.revoke")
            .about(format_args!("role {role:?} {keys}"));
        let header = self.change(record, request, revoke).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
