//! Makes the users and roles of a keyspace those of `spec.auth`, through etcd's JSON API. Passwords are in no log or error.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::client::AdminConnector;
use althing_crds::{KeyAccess, KeyspaceAuth, PrefixPermission};
use data_encoding::BASE64;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::context::Context;
use crate::error::Error;

const ROOT: &str = "root";
/// The entry of a user's Secret, as in Kubernetes' type `basic-auth`.
const ENTRY_PASSWORD: &str = "password";

/// The passwords of the declared users. Without `Debug`.
pub(super) struct Passwords {
    by_user: BTreeMap<String, String>,
    /// Changes with each of their Secrets.
    pub(super) versions: String,
}

/// Reads the users' Secrets. The inner error says what is wrong with one.
pub(super) async fn passwords(
    context: &Context,
    namespace: &str,
    auth: &KeyspaceAuth,
) -> Result<Result<Passwords, String>, Error> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let (mut by_user, mut versions) = (BTreeMap::new(), String::new());
    for user in &auth.users {
        let name = &user.password_secret_name;
        let found = secrets.get_opt(name).await;
        let found = found
            .map_err(Error::kube(format!("read Secret {name}")))?
            .unwrap_or_default();
        let password = found
            .data
            .as_ref()
            .and_then(|data| String::from_utf8(data.get(ENTRY_PASSWORD)?.0.clone()).ok());
        let Some(password) = password.filter(|password| !password.is_empty()) else {
            return Ok(Err(format!(
                "user {} needs a Secret {name} with the entry {ENTRY_PASSWORD}",
                user.name
            )));
        };
        by_user.insert(user.name.clone(), password);
        versions += &format!("{} {:?} {:?} ", user.name, found.uid(), found.resource_version());
    }
    Ok(Ok(Passwords { by_user, versions }))
}

/// Keys are in base64.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Deserialize)]
#[serde(default)]
struct Permission {
    key: String,
    #[serde(alias = "rangeEnd")]
    range_end: String,
    /// Absent for `READ`.
    #[serde(rename = "permType")]
    access: Option<String>,
}

impl Permission {
    fn of(declared: &PrefixPermission) -> Self {
        let (mut key, mut end) = (declared.prefix.as_bytes().to_vec(), declared.prefix.as_bytes().to_vec());
        match end.last_mut() {
            // No byte of UTF-8 is 255.
            Some(last) => *last += 1,
            None => (key, end) = (vec![0], vec![0]),
        }
        let access = match declared.access {
            KeyAccess::Read => None,
            KeyAccess::Write => Some("WRITE"),
            KeyAccess::ReadWrite => Some("READWRITE"),
        };
        Self {
            key: BASE64.encode(&key),
            range_end: BASE64.encode(&end),
            access: access.map(str::to_owned),
        }
    }
}

/// The fields of all responses that are read.
#[derive(Default, Deserialize)]
#[serde(default)]
struct AuthResponse {
    enabled: bool,
    users: BTreeSet<String>,
    roles: BTreeSet<String>,
    perm: BTreeSet<Permission>,
}

#[derive(Default)]
struct PresentUsers {
    is_enabled: bool,
    /// With their roles.
    users: BTreeMap<String, BTreeSet<String>>,
    roles: BTreeMap<String, BTreeSet<Permission>>,
}

/// The requests that make the present users the declared ones, each with its path. Nothing is revoked before its replacement is
/// granted, and authentication is enabled last. Pure.
fn changes(
    declared: &KeyspaceAuth,
    present: &PresentUsers,
    passwords: &Passwords,
    sets_passwords: bool,
) -> Vec<(&'static str, Value)> {
    let (mut requests, mut removals) = (Vec::new(), Vec::new());
    let roles = declared.roles.iter();
    let mut roles: BTreeMap<&str, BTreeSet<Permission>> = roles
        .map(|role| {
            (
                role.name.as_str(),
                role.permissions.iter().map(Permission::of).collect(),
            )
        })
        .collect();
    roles.insert(ROOT, present.roles.get(ROOT).cloned().unwrap_or_default());
    for (name, wanted) in &roles {
        let had = present.roles.get(*name).cloned().unwrap_or_else(|| {
            requests.push(("role/add", json!({"name": name})));
            BTreeSet::new()
        });
        for new in wanted.difference(&had) {
            let access = new.access.as_deref().unwrap_or("READ");
            let perm = json!({"permType": access, "key": new.key, "range_end": new.range_end});
            requests.push(("role/grant", json!({"name": name, "perm": perm})));
        }
        // A grant replaces the permission for the same keys.
        let stays = |old: &Permission| {
            wanted
                .iter()
                .any(|new| (&new.key, &new.range_end) == (&old.key, &old.range_end))
        };
        for old in had.iter().filter(|old| !stays(old)) {
            removals.push((
                "role/revoke",
                json!({"role": name, "key": old.key, "range_end": old.range_end}),
            ));
        }
    }
    let users = declared.users.iter();
    let mut users: BTreeMap<&str, BTreeSet<String>> = users
        .map(|user| (user.name.as_str(), user.roles.iter().cloned().collect()))
        .collect();
    users.insert(ROOT, BTreeSet::from([ROOT.to_owned()]));
    for (name, wanted) in &users {
        let (had, password) = (present.users.get(*name), passwords.by_user.get(*name));
        match (had, password) {
            (None, None) => requests.push(("user/add", json!({"name": name, "options": {"no_password": true}}))),
            (None, Some(password)) => requests.push(("user/add", json!({"name": name, "password": password}))),
            (Some(_), Some(password)) if sets_passwords => {
                requests.push(("user/changepw", json!({"name": name, "password": password})));
            }
            (Some(_), Some(_) | None) => {}
        }
        let had = had.cloned().unwrap_or_default();
        requests.extend(
            wanted
                .difference(&had)
                .map(|role| ("user/grant", json!({"user": name, "role": role}))),
        );
        removals.extend(
            had.difference(wanted)
                .map(|role| ("user/revoke", json!({"name": name, "role": role}))),
        );
    }
    let other_users = present.users.keys().filter(|name| !users.contains_key(name.as_str()));
    removals.extend(other_users.map(|name| ("user/delete", json!({"name": name}))));
    let other_roles = present.roles.keys().filter(|name| !roles.contains_key(name.as_str()));
    removals.extend(other_roles.map(|name| ("role/delete", json!({"role": name}))));
    requests.append(&mut removals);
    requests.extend((!present.is_enabled).then(|| ("enable", json!({}))));
    requests
}

/// The users of a keyspace, at one member.
pub(super) struct KeyspaceUsers<'a> {
    pub(super) admin: &'a AdminConnector,
    /// The member's admin URL.
    pub(super) member: &'a str,
    pub(super) keyspace: &'a str,
}

impl KeyspaceUsers<'_> {
    async fn call<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T, Error> {
        let response = crate::admin::as_root(
            self.admin,
            self.member,
            self.keyspace,
            &format!("/v3/auth/{path}"),
            body,
        )
        .await;
        response.map_err(|source| Error::Node {
            doing: format!("keep the users of keyspace {}", self.keyspace),
            source,
        })
    }

    /// Deletes those of these users that exist.
    pub(super) async fn delete(&self, names: &[String]) -> Result<(), Error> {
        let present: AuthResponse = self.call("user/list", &json!({})).await?;
        for name in names.iter().filter(|name| present.users.contains(*name)) {
            self.call::<Value>("user/delete", &json!({"name": name})).await?;
        }
        Ok(())
    }

    /// `sets_passwords`: also of the users that exist. That ends their logins.
    pub(super) async fn keep(
        &self,
        declared: &KeyspaceAuth,
        passwords: &Passwords,
        sets_passwords: bool,
    ) -> Result<(), Error> {
        let read = async |path: &str, body: Value| self.call::<AuthResponse>(path, &body).await;
        let mut present = PresentUsers {
            is_enabled: read("status", json!({})).await?.enabled,
            ..PresentUsers::default()
        };
        for name in read("user/list", json!({})).await?.users {
            let roles = read("user/get", json!({"name": name})).await?.roles;
            present.users.insert(name, roles);
        }
        for name in read("role/list", json!({})).await?.roles {
            let permissions = read("role/get", json!({"role": name})).await?.perm;
            present.roles.insert(name, permissions);
        }
        for (path, body) in changes(declared, &present, passwords, sets_passwords) {
            self.call::<Value>(path, &body).await?;
            tracing::info!(
                keyspace = self.keyspace,
                request = path,
                "the keyspace's users have changed"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_complete_before_authentication_begins_and_undeclared_ones_go_last() {
        let declared: KeyspaceAuth = serde_json::from_value(json!({
            "users": [{"name": "app", "passwordSecretName": "app", "roles": ["writer"]}],
            "roles": [{"name": "writer", "permissions": [{"prefix": "/a", "access": "ReadWrite"}]}],
        }))
        .unwrap();
        let passwords = Passwords {
            by_user: [("app".to_owned(), "dummy".to_owned())].into(),
            versions: String::new(),
        };
        let paths = |present: &PresentUsers, sets_passwords| {
            let requests = changes(&declared, present, &passwords, sets_passwords);
            Vec::from_iter(requests.into_iter().map(|(path, _)| path)).join(" ")
        };
        assert_eq!(
            paths(&PresentUsers::default(), true),
            "role/add role/add role/grant user/add user/grant user/add user/grant enable"
        );
        let permission = Permission::of(&declared.roles[0].permissions[0]);
        assert_eq!(permission.range_end, BASE64.encode(b"/b"));
        let user = |name: &str, role: &str| (name.to_owned(), BTreeSet::from([role.to_owned()]));
        let mut present = PresentUsers {
            is_enabled: true,
            users: [user("root", "root"), user("app", "writer")].into(),
            roles: [
                ("root".to_owned(), [].into()),
                ("writer".to_owned(), [permission.clone()].into()),
            ]
            .into(),
        };
        assert_eq!(
            (paths(&present, false), paths(&present, true)),
            (String::new(), "user/changepw".to_owned())
        );
        let read_only = Permission {
            access: None,
            ..permission
        };
        present
            .roles
            .insert("writer".to_owned(), [read_only, Permission::default()].into());
        present.users.extend([user("guest", "writer")]);
        assert_eq!(paths(&present, false), "role/grant role/revoke user/delete");
    }
}
