//! Users and roles that come back with a backup, or from another keyspace.

use crate::change::AuthError;
use crate::state::{AuthState, ROOT, Role, User};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The newest auth revision that a keyspace takes over: it needs more after it.
const REVISION_MAX: u64 = u64::MAX / 2;

/// Users and roles as a keyspace has had them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedUsers {
    /// Whether its clients had to log in.
    pub enabled: bool,
    /// The keyspace that gets them goes on after this auth revision. A token in the form of JWT counts for one revision, so this
    /// must be one that the saved keyspace never had, also not later, unless its logins are to go on.
    pub revision: u64,
    /// All users by name. One whose [`User::since`] is 0 gets a new one, so that no earlier token is valid.
    pub users: BTreeMap<String, User>,
    /// All roles by name.
    pub roles: BTreeMap<String, Role>,
}

/// Whether a user is the saved one, whenever the password was set.
fn is_same((name, user): (&String, &User), (other, saved): (&String, &User)) -> bool {
    name == other && user.password == saved.password && user.roles == saved.roles
}

impl AuthState {
    /// Takes over users and roles. Says whether anything changed, so that it can be repeated.
    ///
    /// While authentication is on, the present users and roles stay, and the saved ones only add to them: the password of
    /// root may be one that the settings of the members ask for. While it is off, every client may have added the present
    /// ones, and with them would get at what is restored.
    pub(crate) fn restore(&mut self, saved: &SavedUsers, secret: &Bytes) -> Result<bool, AuthError> {
        if self.has_all(saved) {
            return Ok(false);
        }
        if saved.users.contains_key("") {
            return Err(AuthError::UserEmpty);
        }
        if saved.roles.contains_key("") {
            return Err(AuthError::RoleEmpty);
        }
        self.revision = self.revision.max(saved.revision.min(REVISION_MAX));
        if !self.enabled {
            self.users.clear();
            self.roles.clear();
        }
        let since = self.revision + 1;
        for (name, user) in &saved.users {
            let restored = || {
                let mut user = user.clone();
                if user.since == 0 {
                    user.since = since;
                }
                // Otherwise the user would get a role of this name when a client adds one.
                user.roles.retain(|role| role == ROOT || saved.roles.contains_key(role));
                user
            };
            self.users.entry(name.clone()).or_insert_with(restored);
        }
        for (name, role) in &saved.roles {
            self.roles.entry(name.clone()).or_insert_with(|| role.clone());
        }
        if saved.enabled {
            self.enable(secret)?;
        }
        Ok(true)
    }

    /// Whether a restore has nothing to add, because there was nothing to save, or because it comes a second time.
    fn has_all(&self, saved: &SavedUsers) -> bool {
        if self.enabled {
            return saved.users.keys().all(|name| self.users.contains_key(name))
                && saved.roles.keys().all(|name| self.roles.contains_key(name));
        }
        let is_empty = saved.users.is_empty() && saved.roles.is_empty();
        let mut pairs = self.users.iter().zip(&saved.users);
        let is_there = self.roles == saved.roles
            && self.users.len() == saved.users.len()
            && pairs.all(|(user, saved)| is_same(user, saved));
        !saved.enabled && (is_empty || is_there)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AuthCommand;
    use crate::change::ENTRIES_MAX;

    fn user(password: &str, role: &str) -> User {
        User {
            password: Some(password.to_owned()),
            roles: [role.to_owned()].into(),
            since: 0,
        }
    }

    fn saved(enabled: bool) -> SavedUsers {
        let users = [(ROOT, user("old hash", ROOT)), ("app", user("app's hash", "app"))];
        let roles = [ROOT, "app"].map(|name| (name.to_owned(), Role::default()));
        SavedUsers {
            enabled,
            revision: 40,
            users: users.map(|(name, user)| (name.to_owned(), user)).into(),
            roles: roles.into(),
        }
    }

    fn restore(saved: SavedUsers) -> AuthCommand {
        let secret = Bytes::from_static(b"secret");
        AuthCommand::Restore { saved, secret }
    }

    /// A keyspace that a client or the settings have given a user root.
    fn with_root(password: &str) -> AuthState {
        let mut state = AuthState::default();
        state.users.insert(ROOT.to_owned(), user(password, ROOT));
        state.users.insert("other".to_owned(), user(password, ROOT));
        state
    }

    fn password(state: &AuthState, name: &str) -> Option<String> {
        state.users().get(name)?.password.clone()
    }

    #[test]
    fn clients_of_a_restored_keyspace_log_in_and_no_earlier_token_counts() {
        let state = AuthState::default().after(&restore(saved(true))).unwrap().unwrap();
        assert!(state.enabled());
        assert_eq!(password(&state, "app").as_deref(), Some("app's hash"));
        assert_eq!((state.revision(), state.users()["app"].since), (41, 41));
        assert_eq!(&state.secret()[..], b"secret");
        assert_eq!(state.after(&restore(saved(true))), Ok(None), "it may be repeated");
    }

    #[test]
    fn a_restore_that_comes_twice_changes_nothing_although_its_revision_is_another_one() {
        for enabled in [true, false] {
            let state = AuthState::default().after(&restore(saved(enabled))).unwrap().unwrap();
            let again = SavedUsers {
                revision: 50,
                ..saved(enabled)
            };
            assert_eq!(state.after(&restore(again)), Ok(None), "{enabled}");
        }
    }

    #[test]
    fn users_that_any_client_may_have_added_do_not_stay() {
        let state = with_root("a stranger's").after(&restore(saved(true))).unwrap().unwrap();
        assert_eq!(password(&state, ROOT).as_deref(), Some("old hash"));
        assert!(!state.users().contains_key("other"));
    }

    #[test]
    fn a_keyspace_whose_clients_log_in_keeps_its_users_and_stays_closed() {
        let secret = Bytes::from_static(b"first");
        let present = with_root("new hash").after(&AuthCommand::Enable { secret });
        let present = present.unwrap().unwrap();
        for enabled in [true, false] {
            let state = present.after(&restore(saved(enabled))).unwrap().unwrap();
            assert!(state.enabled());
            assert_eq!(&state.secret()[..], b"first");
            assert_eq!(password(&state, ROOT).as_deref(), Some("new hash"));
            assert_eq!(password(&state, "app").as_deref(), Some("app's hash"));
            assert!(state.users().contains_key("other"));
        }
        assert_eq!(present.after(&restore(SavedUsers::default())), Ok(None));
    }

    #[test]
    fn users_without_root_do_not_leave_a_keyspace_open_that_was_closed() {
        let mut saved = saved(true);
        saved.users.remove(ROOT);
        assert_eq!(AuthState::default().after(&restore(saved)), Err(AuthError::NoRootUser));
    }

    #[test]
    fn a_user_has_no_role_that_was_not_saved_and_names_are_not_empty() {
        let mut without = saved(true);
        without.roles.remove("app");
        let state = AuthState::default().after(&restore(without)).unwrap().unwrap();
        assert!(state.users()["app"].roles.is_empty() && state.users()[ROOT].is_root());

        let mut nameless = saved(true);
        nameless.users.insert(String::new(), User::default());
        assert_eq!(
            AuthState::default().after(&restore(nameless)),
            Err(AuthError::UserEmpty)
        );
        let mut nameless = saved(true);
        nameless.roles.insert(String::new(), Role::default());
        assert_eq!(
            AuthState::default().after(&restore(nameless)),
            Err(AuthError::RoleEmpty)
        );
    }

    #[test]
    fn an_entry_of_the_log_has_room_for_the_restored_users_and_for_the_names_of_those_before() {
        let mut many = saved(true);
        many.users
            .extend((0..5_000).map(|number| (number.to_string(), User::default())));
        assert!(AuthState::default().after(&restore(many.clone())).is_ok());
        let mut present = AuthState::default();
        let long = (0..1_500).map(|number| (format!("{number:01024}"), User::default()));
        present.users.extend(long);
        assert_eq!(present.after(&restore(many)), Err(AuthError::TooMany));
    }

    #[test]
    fn more_users_than_a_keyspace_may_have_are_refused() {
        let mut saved = saved(true);
        let many = (0..ENTRIES_MAX).map(|number| (number.to_string(), User::default()));
        saved.users.extend(many);
        assert_eq!(AuthState::default().after(&restore(saved)), Err(AuthError::TooMany));
    }

    #[test]
    fn no_log_shows_a_hash_or_a_secret() {
        let command = restore(saved(true));
        let state = AuthState::default().after(&command).unwrap().unwrap();
        let add = AuthCommand::AddUser {
            name: "app".to_owned(),
            password: Some("a hash".to_owned()),
        };
        let shown = format!("{command:?} {state:?} {add:?}");
        assert!(shown.contains("app") && !shown.contains("hash"), "{shown}");
        assert!(!shown.contains("secret"), "{shown}");
    }
}
