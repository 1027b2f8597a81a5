//! The users in a database file of etcd: how they get into one, and out of it again.

use super::rows::{Bucket, Rows, named, number};
use crate::auth::logins::{HASH_COST_MAX, is_usable, new_secret, random};
use crate::errors::auth_refused;
use crate::keyspace::{AuthCommand, AuthError, AuthState};
use crate::pb::authpb;
use crate::services::auth::{grant_of, permission};
use althing_auth::{PermittedKeys, Role, SavedUsers, User};
use althing_bolt::database::Database;
use bytes::Bytes;
use prost::Message;
use std::io::Cursor;
use tonic::Status;

const STATUS: &str = "auth";
const USERS: &str = "authUsers";
const ROLES: &str = "authRoles";
/// Only in a move: since when each user has its password.
const LOGINS: &str = "althingLogins";
/// Rows of [`STATUS`]. The secret is there only beside [`LOGINS`].
const SECRET: &str = "althingSecret";
const ENABLED: &str = "authEnabled";
const REVISION: &str = "authRevision";

/// Most bytes of the users' rows, and of the roles' rows: a keyspace has fewer ([`AuthError::TooMany`]). Decoded, hostile rows
/// take some forty times as many.
const ROWS_BYTES_MAX: usize = 4 << 20;
/// How far the auth revision jumps ahead at a restore: farther than by all changes that the saved keyspace has had since.
const REVISION_JUMP: u64 = 1 << 20;

/// `authpb.User`.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct UserRow {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<authpb::UserAddOptions>,
}

/// `authpb.Role`.
#[derive(Clone, PartialEq, Message)]
struct RoleRow {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<authpb::Permission>,
}

fn user((name, user): (&String, &User)) -> (Vec<u8>, Vec<u8>) {
    let row = UserRow {
        name: name.clone(),
        // Hashed as in etcd.
        password: user.password.clone().unwrap_or_default(),
        roles: user.roles.iter().cloned().collect(),
        options: Some(authpb::UserAddOptions {
            no_password: user.password.is_none(),
        }),
    };
    (name.as_bytes().to_vec(), row.encode_to_vec())
}

fn role((name, role): (&String, &Role)) -> (Vec<u8>, Vec<u8>) {
    let row = RoleRow {
        name: name.clone(),
        permissions: role.permissions.iter().map(permission).collect(),
    };
    (name.as_bytes().to_vec(), row.encode_to_vec())
}

/// Makes the buckets with users, roles, and whether clients have to log in.
pub(super) fn buckets(auth: &AuthState) -> [Bucket; 3] {
    let status = named([
        (ENABLED, vec![u8::from(auth.enabled())]),
        (REVISION, number(auth.revision())),
    ]);
    [
        (STATUS, status),
        (USERS, auth.users().iter().map(user).collect()),
        (ROLES, auth.roles().iter().map(role).collect()),
    ]
}

/// Makes a file with these buckets alone. The same users make the same bytes.
pub(super) fn file(auth: &AuthState) -> Bytes {
    althing_bolt::file(buckets(auth)).into()
}

/// The same with what keeps all tokens valid where the file is restored. Whoever has it can log in as any user.
pub(super) fn file_with_logins(auth: &AuthState) -> Bytes {
    let [(_, mut status), users, roles] = buckets(auth);
    status.insert(SECRET.into(), auth.secret().to_vec());
    let since = |(name, user): (&String, &User)| (name.as_bytes().to_vec(), number(user.since));
    let logins = auth.users().iter().map(since).collect();
    althing_bolt::file([(STATUS, status), users, roles, (LOGINS, logins)]).into()
}

fn damaged(what: impl ToString) -> Status {
    Status::invalid_argument(format!("the saved users are damaged: {}", what.to_string()))
}

fn rows(database: &mut Database<Cursor<&[u8]>>, name: &str) -> Result<Rows, Status> {
    let bucket = database.bucket(name).map_err(damaged)?;
    let mut bucket = bucket.ok_or_else(|| damaged(format!("there is no bucket {name}")))?;
    let (mut rows, mut bytes) = (Rows::new(), 0);
    while let Some((key, value)) = database.next_row(&mut bucket).map_err(damaged)? {
        bytes += key.len() + value.len();
        if bytes > ROWS_BYTES_MAX {
            return Err(auth_refused(AuthError::TooMany));
        }
        rows.insert(key, value);
    }
    Ok(rows)
}

/// Refuses a row that is not where etcd and Althing have it: two rows could have the same name.
fn check_name(name: &str, key: &[u8]) -> Result<(), Status> {
    if name.as_bytes() == key {
        Ok(())
    } else {
        Err(damaged("a row has the name of another one"))
    }
}

fn restored_user(row: UserRow) -> Result<(String, User), Status> {
    let UserRow {
        name,
        password,
        roles,
        options,
    } = row;
    let has_password = !options.is_some_and(|options| options.no_password);
    if has_password && !password.is_empty() && !is_usable(&password) {
        return Err(Status::invalid_argument(format!(
            "no login of user {name:?} can be checked: the hash of a password must be bcrypt's, with a cost of at most \
             {HASH_COST_MAX}; give the user another password where the users come from"
        )));
    }
    let user = User {
        password: has_password.then_some(password),
        roles: roles.into_iter().collect(),
        since: 0,
    };
    Ok((name, user))
}

fn restored_role(row: RoleRow) -> Result<(String, Role), Status> {
    let permissions = row.permissions.into_iter().map(|permission| {
        let grant = grant_of(&permission).map_err(damaged)?;
        let (key, range_end) = (permission.key, permission.range_end);
        Ok::<_, Status>((PermittedKeys { key, range_end }, grant))
    });
    let permissions = permissions.collect::<Result<_, Status>>()?;
    Ok((row.name, Role { permissions }))
}

/// Reads the users in a database file of etcd, and makes the change that gives them to a keyspace.
///
/// # Errors
/// If the file is damaged, or a password has a hash that no login can be checked with.
pub fn restored_users(file: &[u8]) -> Result<AuthCommand, Status> {
    let mut database = Database::open(Cursor::new(file)).map_err(damaged)?;
    let status = rows(&mut database, STATUS)?;
    let enabled = match status.get(ENABLED.as_bytes()).map(Vec::as_slice) {
        // An etcd writes the row when it switches authentication on for the first time.
        None | Some([0]) => false,
        Some([1]) => true,
        Some(_) => return Err(damaged("they do not say whether clients have to log in")),
    };
    let revision = match status.get(REVISION.as_bytes()).map(|revision| revision.first_chunk()) {
        None => 0,
        Some(Some(revision)) => u64::from_be_bytes(*revision),
        Some(None) => return Err(damaged("the auth revision is cut short")),
    };
    // A second restore of the same backup must not get the revisions that the first one has had.
    let [low, middle, high] = random::<3>()?;
    let jump = REVISION_JUMP + u64::from(u32::from_le_bytes([low, middle, high, 0]));
    let mut saved = SavedUsers {
        enabled,
        revision: revision.saturating_add(jump),
        ..SavedUsers::default()
    };
    for (key, value) in rows(&mut database, USERS)? {
        let row = UserRow::decode(&value[..]).map_err(damaged)?;
        let (name, user) = restored_user(row)?;
        check_name(&name, &key)?;
        saved.users.insert(name, user);
    }
    for (key, value) in rows(&mut database, ROLES)? {
        let row = RoleRow::decode(&value[..]).map_err(damaged)?;
        let (name, role) = restored_role(row)?;
        check_name(&name, &key)?;
        saved.roles.insert(name, role);
    }
    let Some(secret) = status.get(SECRET.as_bytes()).filter(|secret| !secret.is_empty()) else {
        let secret = new_secret()?;
        return Ok(AuthCommand::Restore { saved, secret });
    };
    let logins = rows(&mut database, LOGINS)?;
    for (name, user) in &mut saved.users {
        let since = logins.get(name.as_bytes()).and_then(|since| since.first_chunk());
        user.since = u64::from_be_bytes(*since.ok_or_else(|| damaged("a user lacks the revision of its password"))?);
    }
    // The restore counts as one change.
    saved.revision = revision.saturating_sub(1);
    let secret = Bytes::copy_from_slice(secret);
    Ok(AuthCommand::Restore { saved, secret })
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_auth::{Grant, ROOT};

    /// The bcrypt hash of `secret`, at the lowest cost.
    const HASH: &str = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";

    fn changed(state: &AuthState, command: &AuthCommand) -> AuthState {
        state.after(command).unwrap().unwrap()
    }

    /// root with this hash, `app` with a certificate, and a role that may read some keys.
    fn users(hash: &str) -> AuthState {
        let name = str::to_owned;
        let keys = PermittedKeys {
            key: Bytes::from_static(b"/a\0\xff"),
            range_end: Bytes::from_static(b"/b"),
        };
        let commands = [
            AuthCommand::AddUser {
                name: name(ROOT),
                password: Some(name(hash)),
            },
            AuthCommand::AddUser {
                name: name("app"),
                password: None,
            },
            AuthCommand::AddRole { name: name("reader") },
            AuthCommand::GrantPermission {
                role: name("reader"),
                keys,
                grant: Grant::Read,
            },
            AuthCommand::GrantRole {
                user: name("app"),
                role: name("reader"),
            },
            AuthCommand::GrantRole {
                user: name(ROOT),
                role: name(ROOT),
            },
            AuthCommand::Enable {
                secret: Bytes::from_static(b"secret"),
            },
        ];
        commands
            .iter()
            .fold(AuthState::default(), |state, command| changed(&state, command))
    }

    #[test]
    fn users_come_back_from_a_file_with_roles_and_passwords() {
        let before = users(HASH);
        let after = changed(&AuthState::default(), &restored_users(&file(&before)).unwrap());
        assert!(after.enabled());
        assert_ne!(after.secret(), before.secret(), "simple tokens of then are void");
        // Those in the form of JWT are void, too, also if the saved keyspace has had more changes after its backup.
        assert!(after.revision() > before.revision() + REVISION_JUMP);
        assert_eq!(after.roles(), before.roles());
        assert!(after.users().keys().eq(before.users().keys()));
        for (name, user) in after.users() {
            let before = &before.users()[name];
            assert!(user.password == before.password && user.roles == before.roles, "{name}");
        }
        assert_eq!(file(&before), file(&before.clone()));
    }

    #[test]
    fn only_the_file_of_a_move_keeps_tokens_valid() {
        let before = users(HASH);
        let after = changed(
            &AuthState::default(),
            &restored_users(&file_with_logins(&before)).unwrap(),
        );
        assert_eq!(
            (after.secret(), after.revision(), after.users()),
            (before.secret(), before.revision(), before.users())
        );
        let has_secret = |file: Bytes| file.windows(before.secret().len()).any(|part| part == before.secret());
        assert!(has_secret(file_with_logins(&before)) && !has_secret(file(&before)));
    }

    /// A file with these rows about authentication and users, and without roles.
    fn file_of(status: &[(&str, &[u8])], users: &[(&str, UserRow)]) -> Vec<u8> {
        let row = |key: &str, value: &[u8]| (key.as_bytes().to_vec(), value.to_vec());
        let status = status.iter().map(|(key, value)| row(key, value)).collect();
        let users = users.iter().map(|(key, user)| row(key, &user.encode_to_vec()));
        althing_bolt::file([(STATUS, status), (USERS, users.collect()), (ROLES, Rows::new())])
    }

    #[test]
    fn a_file_with_rows_that_no_etcd_writes_is_refused() {
        let row = |name: &str| UserRow {
            name: name.to_owned(),
            ..UserRow::default()
        };
        let off: (&str, &[u8]) = (ENABLED, &[0]);
        assert!(restored_users(&file_of(&[off], &[("a", row("a"))])).is_ok());
        for (damage, file) in [
            ("one name twice", file_of(&[off], &[("a", row("a")), ("b", row("a"))])),
            ("no name", file_of(&[off], &[("a", row(""))])),
            ("neither on nor off", file_of(&[(ENABLED, &[2])], &[])),
            ("half a revision", file_of(&[(REVISION, &[0; 4])], &[])),
        ] {
            let refusal = restored_users(&file).unwrap_err();
            assert!(refusal.message().starts_with("the saved users are damaged"), "{damage}");
        }
        let roles = vec!["r".repeat(1_000); 5_000];
        let large = UserRow { roles, ..row("a") };
        let refusal = restored_users(&file_of(&[off], &[("a", large)])).unwrap_err();
        assert_eq!(refusal.message(), AuthError::TooMany.to_string());
    }

    #[test]
    fn as_many_users_as_a_keyspace_may_have_come_back_however_long_their_names_are() {
        let long = (0..1_590).map(|number| (format!("{number:01024}"), User::default()));
        let saved = SavedUsers {
            users: long.collect(),
            ..SavedUsers::default()
        };
        let secret = Bytes::new();
        let full = changed(&AuthState::default(), &AuthCommand::Restore { saved, secret });
        let file = file(&full);
        // `USERS_BYTES_MAX` of `althing-admin`.
        assert!(file.len() < 16 << 20, "{}", file.len());
        let again = changed(&AuthState::default(), &restored_users(&file).unwrap());
        assert!(again.users().keys().eq(full.users().keys()));
    }

    #[test]
    fn a_keyspace_without_users_gives_none() {
        let none = restored_users(&file(&AuthState::default())).unwrap();
        assert_eq!(AuthState::default().after(&none), Ok(None));
    }

    #[test]
    fn a_hash_that_takes_days_to_check_is_refused_and_not_shown() {
        let slow = HASH.replace("$04$", "$31$");
        let refusal = restored_users(&file(&users(&slow))).unwrap_err();
        assert!(refusal.message().contains("\"root\""), "{refusal}");
        assert!(!refusal.message().contains("$31$"), "{refusal}");
    }

    #[test]
    fn a_file_that_was_cut_short_or_is_another_one_is_refused() {
        let file = file(&users(HASH));
        for damaged in [&file[..file.len() / 2], &file[..1], b"", b"users"] {
            let refusal = restored_users(damaged).unwrap_err();
            assert!(
                refusal.message().starts_with("the saved users are damaged"),
                "{refusal}"
            );
        }
    }
}
