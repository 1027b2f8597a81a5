//! The decision: may this user make this request? The rules are those of etcd 3.7, `server/etcdserver/apply/auth.go`.

use crate::covered::Access;
use crate::state::{AuthState, Permits};
use althing_kv::AccessError;
use althing_kv::ops::{Command, Delete, KeyRange, LeaseId, Op, Put, Txn};
use bytes::Bytes;
use std::collections::BTreeSet;

/// The user that a client has shown to be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Name of the user.
    pub user: String,
    /// The auth revision of the password that the client logged in with. `None`: it has shown a certificate instead.
    pub since: Option<u64>,
}

/// What a client asks for. Every call of the API is one of these.
#[derive(Clone, Copy, Debug)]
pub enum Request<'a> {
    /// Any call that needs no permission, only a user: to grant a lease, or to see the members, the status and alarms.
    Enter,
    /// To read or watch keys.
    Read(&'a KeyRange),
    /// To run a transaction that only reads.
    ReadTxn(&'a Txn),
    /// To change keys or history. Of the leases that [`leases_of`] names, those are given that the user may change
    /// ([`Request::ChangeLease`]).
    Execute(&'a Command, &'a BTreeSet<LeaseId>),
    /// To revoke or renew a lease with these keys.
    ChangeLease(&'a [Bytes]),
    /// To see these keys, because a lease has them.
    SeeKeys(&'a [Bytes]),
    /// To see a user's roles.
    SeeUser(&'a str),
    /// To see a role's permissions.
    SeeRole(&'a str),
    /// To change or see users and roles, to change members, and all maintenance that changes or reads everything.
    Administer,
}

/// The leases that a command attaches to keys. A user may only use one whose keys the user may write, because the keys
/// go with the lease.
#[must_use]
pub fn leases_of(command: &Command) -> BTreeSet<LeaseId> {
    fn of_put(put: &Put) -> Option<LeaseId> {
        put.lease.filter(|lease| *lease != 0).map(LeaseId)
    }
    fn of_txn(txn: &Txn, leases: &mut BTreeSet<LeaseId>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => leases.extend(of_put(put)),
                Op::Txn(nested) => of_txn(nested, leases),
                Op::Range(_) | Op::Delete(_) | Op::Lease(_) => {}
            }
        }
    }
    let mut leases = BTreeSet::new();
    match command {
        Command::Put(put) => leases.extend(of_put(put)),
        Command::Txn(txn) => of_txn(txn, &mut leases),
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => {}
    }
    leases
}

impl AuthState {
    /// Decides about a request. `None`: the client has not logged in.
    ///
    /// # Errors
    /// Why not, in etcd's words.
    pub fn may(&self, identity: Option<&Identity>, request: Request<'_>) -> Result<(), AccessError> {
        if !self.enabled {
            return Ok(());
        }
        let identity = identity.ok_or(AccessError::NoUser)?;
        // As in etcd, the tokens of a user go with the user.
        let unknown = identity
            .since
            .map_or(AccessError::Denied, |_| AccessError::InvalidToken);
        let user = self.users.get(&identity.user).ok_or(unknown)?;
        if identity.since.is_some_and(|since| since != user.since) {
            return Err(AccessError::InvalidToken);
        }
        let permits = self.permits.get(&identity.user).ok_or(AccessError::Denied)?;
        let allowed = user.is_root()
            || match request {
                Request::Enter => true,
                Request::Read(keys) => permits.of(Access::Read).covers(keys),
                Request::ReadTxn(txn) => permits.txn(txn, &BTreeSet::new()),
                Request::Execute(command, leases) => permits.command(command, leases),
                Request::ChangeLease(keys) => permits.all(Access::Write, keys),
                Request::SeeKeys(keys) => permits.all(Access::Read, keys),
                Request::SeeUser(name) => name == identity.user,
                Request::SeeRole(name) => user.roles.contains(name),
                Request::Administer => false,
            };
        if allowed { Ok(()) } else { Err(AccessError::Denied) }
    }
}

impl Permits {
    fn all(&self, access: Access, keys: &[Bytes]) -> bool {
        keys.iter().all(|key| self.of(access).has(key))
    }

    fn command(&self, command: &Command, leases: &BTreeSet<LeaseId>) -> bool {
        match command {
            Command::Put(put) => self.put(put, leases),
            Command::Delete(delete) => self.delete(delete),
            Command::Txn(txn) => self.txn(txn, leases),
            // Clients have no commands about shards.
            Command::Compact(_) | Command::Shard(_) => false,
        }
    }

    fn put(&self, put: &Put, leases: &BTreeSet<LeaseId>) -> bool {
        let lease = put.lease.filter(|lease| *lease != 0).map(LeaseId);
        self.of(Access::Write).has(&put.key)
            && (!put.prev_kv || self.of(Access::Read).has(&put.key))
            && lease.is_none_or(|lease| leases.contains(&lease))
    }

    fn delete(&self, delete: &Delete) -> bool {
        self.of(Access::Write).covers(&delete.keys) && (!delete.prev_kv || self.of(Access::Read).covers(&delete.keys))
    }

    /// Both branches count, whichever of them runs: otherwise a client could find out about keys by which one does.
    fn txn(&self, txn: &Txn, leases: &BTreeSet<LeaseId>) -> bool {
        let read = self.of(Access::Read);
        txn.compares.iter().all(|compare| read.covers(&compare.keys))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                Op::Range(range) => read.covers(&range.keys),
                Op::Put(put) => self.put(put, leases),
                Op::Delete(delete) => self.delete(delete),
                Op::Txn(nested) => self.txn(nested, leases),
                // Clients have no operations on leases in transactions.
                Op::Lease(_) => false,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AuthCommand, Grant, PermittedKeys, ROOT};
    use althing_kv::ops::{Compare, CompareOp, CompareTarget, Range, Revision};
    use proptest::prelude::*;

    const KEYS: [&[u8]; 4] = [b"a", b"b", b"c", b"d"];
    const LEASE: LeaseId = LeaseId(7);

    fn key() -> impl Strategy<Value = Bytes> {
        prop::sample::select(KEYS.to_vec()).prop_map(Bytes::from_static)
    }

    fn keys() -> impl Strategy<Value = KeyRange> {
        prop_oneof![
            key().prop_map(KeyRange::Single),
            (key(), key()).prop_map(|(start, end)| KeyRange::Between(start, end)),
        ]
    }

    fn put() -> impl Strategy<Value = Put> {
        (
            key(),
            any::<bool>(),
            prop::sample::select(vec![None, Some(0), Some(LEASE.0)]),
        )
            .prop_map(|(key, prev_kv, lease)| Put {
                key,
                value: None,
                lease,
                prev_kv,
            })
    }

    fn delete() -> impl Strategy<Value = Delete> {
        (keys(), any::<bool>()).prop_map(|(keys, prev_kv)| Delete { keys, prev_kv })
    }

    /// Transactions with others inside, down to three levels.
    fn txn() -> impl Strategy<Value = Txn> {
        let op = prop_oneof![
            keys().prop_map(|keys| Op::Range(Range::of(keys))),
            put().prop_map(Op::Put),
            delete().prop_map(Op::Delete),
        ];
        let op = op.prop_recursive(3, 8, 2, |inner| {
            let ops = prop::collection::vec(inner, 0..3);
            (compares(), ops.clone(), ops).prop_map(|(compares, success, failure)| {
                Op::Txn(Txn {
                    compares,
                    success,
                    failure,
                })
            })
        });
        let ops = prop::collection::vec(op, 0..3);
        (compares(), ops.clone(), ops).prop_map(|(compares, success, failure)| Txn {
            compares,
            success,
            failure,
        })
    }

    fn compares() -> impl Strategy<Value = Vec<Compare>> {
        let compare = keys().prop_map(|keys| Compare {
            keys,
            op: CompareOp::Equal,
            target: CompareTarget::Version(0),
        });
        prop::collection::vec(compare, 0..2)
    }

    /// What a user may do with each key: to read it, and to write it.
    type Model = [(bool, bool); 4];

    /// Grants each key by itself.
    fn state(model: &Model) -> AuthState {
        let role = || "r".to_owned();
        let mut state = AuthState::default();
        let mut change = |command| {
            if let Some(next) = state.after(&command).unwrap() {
                state = next;
            }
        };
        for user in [ROOT, "u"] {
            let (name, password) = (user.to_owned(), None);
            change(AuthCommand::AddUser { name, password });
        }
        change(AuthCommand::AddRole { name: role() });
        for (user, role) in [(ROOT, ROOT), ("u", "r")] {
            let (user, role) = (user.to_owned(), role.to_owned());
            change(AuthCommand::GrantRole { user, role });
        }
        for (key, rights) in KEYS.into_iter().zip(model) {
            let grant = match rights {
                (true, true) => Grant::ReadWrite,
                (true, false) => Grant::Read,
                (false, true) => Grant::Write,
                (false, false) => continue,
            };
            // Up to the next letter, so that neighbours make a range.
            let keys = PermittedKeys {
                key: Bytes::from_static(key),
                range_end: Bytes::from(vec![key[0] + 1]),
            };
            change(AuthCommand::GrantPermission {
                role: role(),
                keys,
                grant,
            });
        }
        let secret = Bytes::from_static(b"secret");
        change(AuthCommand::Enable { secret });
        state
    }

    /// Single keys that a request reads, and those that it writes. An empty range counts as its first key.
    #[derive(Default)]
    struct Uses {
        read: BTreeSet<Bytes>,
        written: BTreeSet<Bytes>,
    }

    fn each(keys: &KeyRange) -> Vec<Bytes> {
        let first = match keys {
            KeyRange::Single(key) | KeyRange::From(key) | KeyRange::Between(key, _) => key.clone(),
            KeyRange::Part { start, .. } => start.clone(),
        };
        let within = KEYS
            .into_iter()
            .filter(|key| keys.contains(key))
            .map(Bytes::from_static);
        within.chain([first]).collect()
    }

    fn uses(op: &Op, leased: &[Bytes], uses_of: &mut Uses) {
        match op {
            Op::Range(range) => uses_of.read.extend(each(&range.keys)),
            Op::Put(put) => {
                uses_of.written.insert(put.key.clone());
                if put.prev_kv {
                    uses_of.read.insert(put.key.clone());
                }
                if put.lease == Some(LEASE.0) {
                    uses_of.written.extend(leased.iter().cloned());
                }
            }
            Op::Delete(delete) => {
                uses_of.written.extend(each(&delete.keys));
                if delete.prev_kv {
                    uses_of.read.extend(each(&delete.keys));
                }
            }
            Op::Txn(txn) => {
                let compared = txn.compares.iter().flat_map(|compare| each(&compare.keys));
                uses_of.read.extend(compared);
                for op in txn.success.iter().chain(&txn.failure) {
                    uses(op, leased, uses_of);
                }
            }
            Op::Lease(_) => unreachable!("no test makes one"),
        }
    }

    fn may(state: &AuthState, user: &str, request: Request<'_>) -> Result<(), AccessError> {
        let user = user.to_owned();
        state.may(Some(&Identity { user, since: None }), request)
    }

    proptest! {
        #[test]
        fn a_transaction_is_allowed_if_each_key_in_it_is(
            model in any::<Model>(),
            txn in txn(),
            leased in prop::collection::vec(key(), 0..3),
        ) {
            let state = state(&model);
            let mut used = Uses::default();
            uses(&Op::Txn(txn.clone()), &leased, &mut used);
            let right = |key: &Bytes| {
                let at = KEYS.iter().position(|known| key == known).unwrap();
                model[at]
            };
            let allowed = used.read.iter().all(|key| right(key).0) && used.written.iter().all(|key| right(key).1);
            let command = Command::Txn(txn);
            let mut leases = leases_of(&command);
            leases.retain(|_| may(&state, "u", Request::ChangeLease(&leased)).is_ok());
            let request = Request::Execute(&command, &leases);
            prop_assert_eq!(may(&state, "u", request), if allowed { Ok(()) } else { Err(AccessError::Denied) });
            prop_assert_eq!(may(&state, ROOT, request), Ok(()));
            prop_assert_eq!(may(&state, "other", request), Err(AccessError::Denied));
            prop_assert_eq!(state.may(None, request), Err(AccessError::NoUser));
        }
    }

    #[test]
    fn a_range_without_an_end_needs_a_permission_without_an_end() {
        let state = state(&[(true, true); 4]);
        let from = KeyRange::From(Bytes::from_static(b"a"));
        assert_eq!(may(&state, "u", Request::Read(&from)), Err(AccessError::Denied));
        let between = KeyRange::Between(Bytes::from_static(b"a"), Bytes::from_static(b"e"));
        assert_eq!(may(&state, "u", Request::Read(&between)), Ok(()));
    }

    #[test]
    fn a_lease_that_the_user_may_not_change_gets_no_key_either() {
        let state = state(&[(true, true); 4]);
        let put = Command::Put(Put {
            key: Bytes::from_static(b"a"),
            value: None,
            lease: Some(LEASE.0),
            prev_kv: false,
        });
        let may = |leases: &BTreeSet<LeaseId>| may(&state, "u", Request::Execute(&put, leases));
        assert_eq!(may(&BTreeSet::new()), Err(AccessError::Denied));
        assert_eq!(may(&BTreeSet::from([LEASE])), Ok(()));
    }

    #[test]
    fn only_root_administers_and_others_see_themselves() {
        let state = state(&[(true, true); 4]);
        let compact = Command::Compact(Revision(1));
        let none = BTreeSet::new();
        for (request, allowed) in [
            (Request::Administer, false),
            (Request::Execute(&compact, &none), false),
            (Request::SeeUser(ROOT), false),
            (Request::SeeRole(ROOT), false),
            (Request::SeeUser("u"), true),
            (Request::SeeRole("r"), true),
            (Request::Enter, true),
        ] {
            assert_eq!(may(&state, "u", request).is_ok(), allowed, "{request:?}");
            assert_eq!(may(&state, ROOT, request), Ok(()), "{request:?}");
            assert_eq!(state.may(None, request), Err(AccessError::NoUser), "{request:?}");
        }
    }

    #[test]
    fn a_token_ends_with_its_password_and_with_its_user() {
        let before = state(&[(true, true); 4]);
        let since = Some(before.users()["u"].since);
        let identity = Identity {
            user: "u".to_owned(),
            since,
        };
        assert_eq!(before.may(Some(&identity), Request::Enter), Ok(()));
        let (name, password) = ("u".to_owned(), "hash".to_owned());
        let after = before.after(&AuthCommand::SetPassword { name, password });
        let after = after.unwrap().unwrap();
        let name = "u".to_owned();
        let deleted = before.after(&AuthCommand::DeleteUser { name }).unwrap().unwrap();
        for state in [after, deleted] {
            assert_eq!(
                state.may(Some(&identity), Request::Enter),
                Err(AccessError::InvalidToken)
            );
        }
    }
}
