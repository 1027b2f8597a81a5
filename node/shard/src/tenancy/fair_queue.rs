//! Whose turn it is among keyspaces that share something.

use crate::map::KeyspaceId;
use crate::tenancy::WEIGHT_MAX;
use std::collections::{BTreeMap, VecDeque};

/// Items that wait for something that keyspaces share, in the order in which they came for each keyspace. The next one is
/// of the keyspace that has used least so far, by its weight. (Schedulers of processors and networks call this start-time
/// fair queueing.)
#[derive(Debug)]
pub struct FairQueue<T> {
    accounts: BTreeMap<KeyspaceId, Account<T>>,
    /// What the keyspace of the last turn had used before it. Others do not begin below it: having asked for nothing
    /// earns no turns.
    front: u128,
    len: usize,
}

#[derive(Debug)]
struct Account<T> {
    used: u128,
    waiting: VecDeque<T>,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            accounts: BTreeMap::new(),
            front: 0,
            len: 0,
        }
    }
}

impl<T> FairQueue<T> {
    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// How many items wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// How many items of a keyspace wait.
    #[must_use]
    pub fn len_of(&self, keyspace: KeyspaceId) -> usize {
        self.accounts.get(&keyspace).map_or(0, |account| account.waiting.len())
    }

    /// An item comes.
    pub fn push(&mut self, keyspace: KeyspaceId, item: T) {
        let front = self.front;
        let account = self.account(keyspace);
        if account.waiting.is_empty() {
            account.used = account.used.max(front);
        }
        account.waiting.push_back(item);
        self.len += 1;
    }

    /// An item comes back that could not use its turn.
    pub fn push_front(&mut self, keyspace: KeyspaceId, item: T) {
        self.push(keyspace, item);
        self.account(keyspace).waiting.rotate_right(1);
    }

    /// The next item of a keyspace that `may` have its turn now. To be followed by [`FairQueue::charge`]. It looks at each
    /// keyspace, and there are at most some hundred.
    pub fn pop(&mut self, may: impl Fn(KeyspaceId) -> bool) -> Option<(KeyspaceId, T)> {
        let accounts = self.accounts.iter_mut();
        let waiting = accounts.filter(|(keyspace, account)| !account.waiting.is_empty() && may(**keyspace));
        let (keyspace, account) = waiting.min_by_key(|(_, account)| account.used)?;
        let item = account.waiting.pop_front()?;
        self.front = self.front.max(account.used);
        self.len -= 1;
        Some((*keyspace, item))
    }

    /// A keyspace has used something. What that is measured in does not matter, if it is always the same. What is used while
    /// nothing waits costs no keyspace a turn, and is forgotten.
    pub fn charge(&mut self, keyspace: KeyspaceId, weight: u32, amount: u64) {
        if self.is_empty() {
            self.accounts.clear();
            self.front = 0;
            return;
        }
        // Of whole numbers, so that the largest weight still counts.
        let share = u128::from(amount) * u128::from(WEIGHT_MAX) / u128::from(weight.max(1));
        self.account(keyspace).used += share;
    }

    fn account(&mut self, keyspace: KeyspaceId) -> &mut Account<T> {
        let front = self.front;
        if !self.accounts.contains_key(&keyspace) {
            // Some keyspaces may be gone, and one that has nothing here begins at the front in any case.
            self.accounts
                .retain(|_, account| !account.waiting.is_empty() || account.used > front);
        }
        self.accounts.entry(keyspace).or_insert_with(|| Account {
            used: front,
            waiting: VecDeque::new(),
        })
    }
}
