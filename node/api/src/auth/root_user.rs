//! The user root of a cluster that no person sets up: its members add the user and switch authentication on.

use crate::auth::audit::{AuditOutcome, calls};
use crate::auth::logins::{LoginSettings, Logins, later, new_secret};
use crate::errors::status_of;
use crate::keyspace::{AuthCommand, AuthState, Consistency, Identity, Keyspace};
use althing_auth::ROOT;
use tonic::Status;

/// Changes that one call makes at most. Four are needed, and nine members may make them at the same time.
const CHANGES_MAX: usize = 36;

/// What a keyspace lacks first, so that root logs in with the wanted password, and all clients must log in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Missing {
    User,
    Password,
    Role,
    Authentication,
}

/// `right`: a hash of the wanted password.
fn missing(users: &AuthState, right: Option<&str>) -> Option<Missing> {
    let Some(root) = users.users().get(ROOT) else {
        return Some(Missing::User);
    };
    // A user without a password logs in with a certificate, and etcd gives it none later.
    let has_another = root.password.as_deref().is_some_and(|hash| Some(hash) != right);
    if has_another {
        Some(Missing::Password)
    } else if !root.is_root() {
        Some(Missing::Role)
    } else if !users.enabled() {
        Some(Missing::Authentication)
    } else {
        None
    }
}

/// Looks after the user root of a keyspace.
pub struct RootUser {
    logins: Logins,
}

impl RootUser {
    /// The settings are those of all logins.
    #[must_use]
    pub fn new(settings: LoginSettings) -> Self {
        Self {
            logins: Logins::new(settings),
        }
    }

    /// Gives the user this password, and has all clients log in. What is so already stays, and all members may do it at the same time.
    ///
    /// # Errors
    /// If the keyspace cannot be changed now. Another call goes on where this one ended.
    pub async fn secure(&self, keyspace: &dyn Keyspace, password: &str) -> Result<(), Status> {
        let by = Identity {
            user: ROOT.to_owned(),
            since: None,
        };
        let mut right: Option<String> = None;
        for _ in 0..CHANGES_MAX {
            let users = keyspace.users(Consistency::Linearizable).await;
            let users = users.map_err(|error| status_of(&error))?;
            let present = users.users().get(ROOT).and_then(|root| root.password.clone());
            if let Some(hash) = present
                && right.as_ref() != Some(&hash)
                && self.logins.is_hash_of(hash.clone(), password.to_owned()).await?
            {
                right = Some(hash);
            }
            let name = ROOT.to_owned();
            let command = match missing(&users, right.as_deref()) {
                None => return Ok(()),
                Some(Missing::User) => AuthCommand::AddUser {
                    name,
                    password: Some(self.logins.hash(password.to_owned()).await?),
                },
                Some(Missing::Password) => AuthCommand::SetPassword {
                    name,
                    password: self.logins.hash(password.to_owned()).await?,
                },
                Some(Missing::Role) => AuthCommand::GrantRole {
                    user: name,
                    role: ROOT.to_owned(),
                },
                Some(Missing::Authentication) => AuthCommand::Enable { secret: new_secret()? },
            };
            let record = calls::change_of_root(self.logins.keyspace(), &command);
            let changed = keyspace.change_users(Some(&by), command).await;
            if let Err(refusal) = changed.map_err(|error| status_of(&error))? {
                // Another member may have been faster. The next look shows it.
                tracing::debug!(%refusal, "the user root stays as it is");
                record.discard();
            } else {
                record.end(AuditOutcome::Ok, None);
            }
        }
        Err(later("the users change all the time"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn each_change_leaves_less_that_is_missing() {
        let name = || ROOT.to_owned();
        let hash = |hash: &str| hash.to_owned();
        let mut users = AuthState::default();
        for (expected, command) in [
            (
                Missing::User,
                AuthCommand::AddUser {
                    name: name(),
                    password: Some(hash("other")),
                },
            ),
            (
                Missing::Password,
                AuthCommand::SetPassword {
                    name: name(),
                    password: hash("right"),
                },
            ),
            (
                Missing::Role,
                AuthCommand::GrantRole {
                    user: name(),
                    role: name(),
                },
            ),
            (
                Missing::Authentication,
                AuthCommand::Enable {
                    secret: Bytes::from_static(b"secret"),
                },
            ),
        ] {
            assert_eq!(missing(&users, Some("right")), Some(expected));
            users = users.after(&command).unwrap().unwrap();
        }
        assert_eq!(missing(&users, Some("right")), None);
        assert_eq!(missing(&users, Some("new")), Some(Missing::Password));
    }

    #[test]
    fn a_user_with_a_certificate_instead_of_a_password_stays_as_it_is() {
        let (name, password) = (ROOT.to_owned(), None);
        let added = AuthState::default().after(&AuthCommand::AddUser { name, password });
        assert_eq!(missing(&added.unwrap().unwrap(), None), Some(Missing::Role));
    }
}
