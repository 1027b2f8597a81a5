//! The users of a keyspace, as backups keep them.

use althing_bolt::database::Database;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Cursor};

/// The bucket and the row that say whether clients have to log in.
const STATUS: &str = "auth";
const ENABLED: &[u8] = b"authEnabled";

/// Users and roles, with the hashes of passwords: a database file of etcd with the buckets for them alone, or nothing if
/// there are no users. Members write and read the file. Backups pass it on, and compare it: the same users have the same
/// bytes.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Users(pub Bytes);

/// Whether keys needed a login at their source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoginNeed {
    /// They did not.
    Open,
    /// They did, and the users come along.
    WithUsers,
    /// They did, or nothing says that they did not, and the users stay behind.
    WithoutUsers,
}

impl LoginNeed {
    /// That of keys with these users; `None`: they are unknown.
    #[must_use]
    pub fn of(users: Option<&Users>) -> Self {
        match users.map(Users::needs_login) {
            Some(false) => Self::Open,
            Some(true) => Self::WithUsers,
            None => Self::WithoutUsers,
        }
    }
}

impl Users {
    /// Stands in a backup for users that its login may not read. It outdates those from before authentication was enabled.
    /// It enables authentication without a user root, so no release loads it into an open keyspace.
    pub(crate) fn withheld() -> Self {
        let status = BTreeMap::from([(ENABLED.to_vec(), vec![1])]);
        let [users, roles] = ["authUsers", "authRoles"].map(|name| (name, BTreeMap::new()));
        Self(althing_bolt::file([(STATUS, status), users, roles]).into())
    }

    /// Whether their clients have to log in. In doubt they do.
    pub(crate) fn needs_login(&self) -> bool {
        !self.0.is_empty() && self.is_enabled().unwrap_or(true)
    }

    fn is_enabled(&self) -> io::Result<bool> {
        let mut database = Database::open(Cursor::new(&self.0[..]))?;
        if let Some(mut rows) = database.bucket(STATUS)? {
            while let Some((key, value)) = database.next_row(&mut rows)? {
                if key == ENABLED {
                    return Ok(value != [0]);
                }
            }
        }
        Ok(false)
    }
}

impl fmt::Debug for Users {
    /// Shows no hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Users({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_count_as_open_only_if_their_users_say_so() {
        let file = |enabled: Option<u8>| {
            let status = BTreeMap::from_iter(enabled.map(|enabled| (ENABLED.to_vec(), vec![enabled])));
            Some(Users(althing_bolt::file([(STATUS, status)]).into()))
        };
        for (users, expected) in [
            (Some(Users::default()), LoginNeed::Open),
            (file(None), LoginNeed::Open),
            (file(Some(0)), LoginNeed::Open),
            (file(Some(1)), LoginNeed::WithUsers),
            (Some(Users("damaged".into())), LoginNeed::WithUsers),
            (None, LoginNeed::WithoutUsers),
        ] {
            assert_eq!(LoginNeed::of(users.as_ref()), expected, "{users:?}");
        }
    }
}
