//! The state as rows: JSON objects under readable keys, each with the number of its format. Unknown fields are ignored,
//! and unknown formats refused.

use crate::covered::{Grant, PermittedKeys};
use crate::hex;
use crate::state::{AuthState, Role, User};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The row that every change writes. A change compares and swaps it, so of two writers with the same state only one
/// succeeds.
pub const STATUS: &str = "status";
const USERS: &str = "users/";
const ROLES: &str = "roles/";

/// The format of rows that this version writes.
pub const FORMAT: u32 = 1;

/// What an entry of the log has for a row beside its name and its value: the rest of the key, lengths and flags.
const ROW_OVERHEAD_BYTES: usize = 40;
/// Bytes of a bcrypt hash.
const HASH_BYTES: usize = 60;
/// Digits of an auth revision that no keyspace reaches by changes. Each restore takes it some millions ahead.
const REVISION_DIGITS: usize = 10;

/// Why the rows are no state.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RowError {
    /// A row does not parse.
    #[error("the auth row {key:?} is damaged: {what}")]
    Damaged {
        /// Its key.
        key: String,
        /// What is wrong.
        what: String,
    },
    /// A row comes from a later version.
    #[error("the auth row {key:?} has format {found}, and this version knows {FORMAT}; upgrade this member")]
    Format {
        /// Its key.
        key: String,
        /// Its format.
        found: u32,
    },
}

#[derive(Serialize, Deserialize)]
struct StatusRow {
    format: u32,
    enabled: bool,
    revision: u64,
    changes: u64,
    #[serde(with = "hex::text")]
    secret: Bytes,
}

#[derive(Serialize, Deserialize)]
struct UserRow {
    format: u32,
    password: Option<String>,
    roles: BTreeSet<String>,
    since: u64,
}

#[derive(Serialize, Deserialize)]
struct RoleRow {
    format: u32,
    permissions: Vec<PermissionRow>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PermissionRow {
    #[serde(with = "hex::text")]
    key: Bytes,
    #[serde(with = "hex::text")]
    range_end: Bytes,
    grant: Grant,
}

#[derive(Deserialize)]
struct Probe {
    format: u32,
}

fn encode<T: Serialize>(row: &T) -> Bytes {
    Bytes::from(serde_json::to_vec(row).expect("invariant: texts, numbers and lists always serialise"))
}

fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, RowError> {
    let damaged = |error: serde_json::Error| RowError::Damaged {
        key: key.to_owned(),
        what: error.to_string(),
    };
    let Probe { format } = serde_json::from_slice(value).map_err(damaged)?;
    if format != FORMAT {
        let key = key.to_owned();
        return Err(RowError::Format { key, found: format });
    }
    serde_json::from_slice(value).map_err(damaged)
}

impl AuthState {
    /// Reads all rows, in any order. Rows under keys that this version does not know are ignored. Without rows there are
    /// no users, and authentication is off.
    ///
    /// # Errors
    /// If a row is damaged or of another format.
    pub fn load<K: AsRef<str>, V: AsRef<[u8]>>(rows: impl IntoIterator<Item = (K, V)>) -> Result<Self, RowError> {
        let mut state = Self::default();
        for (key, value) in rows {
            let (key, value) = (key.as_ref(), value.as_ref());
            if key == STATUS {
                let row: StatusRow = decode(key, value)?;
                state.enabled = row.enabled;
                state.revision = row.revision;
                state.changes = row.changes;
                state.secret = row.secret;
            } else if let Some(name) = key.strip_prefix(USERS) {
                let row: UserRow = decode(key, value)?;
                let user = User {
                    password: row.password,
                    roles: row.roles,
                    since: row.since,
                };
                state.users.insert(name.to_owned(), user);
            } else if let Some(name) = key.strip_prefix(ROLES) {
                let row: RoleRow = decode(key, value)?;
                let permission = |row: PermissionRow| {
                    let (key, range_end) = (row.key, row.range_end);
                    (PermittedKeys { key, range_end }, row.grant)
                };
                let permissions = row.permissions.into_iter().map(permission).collect();
                state.roles.insert(name.to_owned(), Role { permissions });
            }
        }
        Ok(state.index())
    }

    /// All rows, as [`AuthState::load`] reads them.
    #[must_use]
    pub fn rows(&self) -> BTreeMap<String, Bytes> {
        let status = encode(&StatusRow {
            format: FORMAT,
            enabled: self.enabled,
            revision: self.revision,
            changes: self.changes,
            secret: self.secret.clone(),
        });
        let user = |(name, user): (&String, &User)| {
            let row = encode(&UserRow {
                format: FORMAT,
                password: user.password.clone(),
                roles: user.roles.clone(),
                since: user.since,
            });
            (format!("{USERS}{name}"), row)
        };
        let role = |(name, role): (&String, &Role)| {
            let permission = |(keys, grant): (&PermittedKeys, &Grant)| PermissionRow {
                key: keys.key.clone(),
                range_end: keys.range_end.clone(),
                grant: *grant,
            };
            let row = encode(&RoleRow {
                format: FORMAT,
                permissions: role.permissions.iter().map(permission).collect(),
            });
            (format!("{ROLES}{name}"), row)
        };
        let mut rows = BTreeMap::from([(STATUS.to_owned(), status)]);
        rows.extend(self.users.iter().map(user));
        rows.extend(self.roles.iter().map(role));
        rows
    }

    /// Bytes of an entry of the log that writes all rows. A new password makes a user's row longer, whatever the size of the
    /// others, and a restore makes all of them longer. So each counts with the length that it may get.
    pub(crate) fn entry_bytes(&self) -> usize {
        let bytes = |(key, row): (&String, &Bytes)| ROW_OVERHEAD_BYTES + key.len() + row.len();
        let growth = |user: &User| {
            let hash = user.password.as_ref().map_or(HASH_BYTES, String::len);
            let digits = user.since.to_string().len();
            HASH_BYTES.saturating_sub(hash) + REVISION_DIGITS.saturating_sub(digits)
        };
        let written: usize = self.rows().iter().map(bytes).sum();
        written + self.users.values().map(growth).sum::<usize>()
    }

    /// Bytes by which the same entry grows if it also deletes the users and roles that the next state does not have.
    pub(crate) fn deletion_bytes(&self, next: &Self) -> usize {
        let users = self.users.keys().filter(|name| !next.users.contains_key(*name));
        let roles = self.roles.keys().filter(|name| !next.roles.contains_key(*name));
        let bytes = |name: &String| ROW_OVERHEAD_BYTES + USERS.len() + name.len();
        users.chain(roles).map(bytes).sum()
    }

    /// The rows to write (`Some`) and to delete (`None`) for the next state. After a change [`STATUS`] is among them.
    #[must_use]
    pub fn difference(&self, next: &Self) -> BTreeMap<String, Option<Bytes>> {
        let (before, after) = (self.rows(), next.rows());
        let gone = before.keys().filter(|key| !after.contains_key(*key));
        let mut changed: BTreeMap<String, Option<Bytes>> = gone.map(|key| (key.clone(), None)).collect();
        for (key, row) in after {
            if self.changes == 0 || before.get(&key) != Some(&row) {
                changed.insert(key, Some(row));
            }
        }
        changed
    }
}
