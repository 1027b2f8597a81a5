//! Whose turn it is among keyspaces that share something.

use crate::map::KeyspaceId;
use crate::tenancy::WEIGHT_MAX;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Items that wait for something that keyspaces share, in the order in which they came for each keyspace. The next one is
/// of the keyspace that has used least so far, by its weight. (Schedulers of processors and networks call this start-time
/// fair queueing.)
#[derive(Debug)]
pub struct FairQueue<T> {
    accounts: BTreeMap<KeyspaceId, Account<T>>,
    /// The accounts with items, by what they have used.
    line: BTreeSet<(u128, KeyspaceId)>,
    /// The number of accounts at which the idle ones are dropped.
    prune_at: usize,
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
            line: BTreeSet::new(),
            prune_at: 0,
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
        let account = self.account(keyspace);
        account.waiting.push_back(item);
        if account.waiting.len() == 1 {
            let used = account.used;
            self.line.insert((used, keyspace));
        }
        self.len += 1;
    }

    /// An item comes back that could not use its turn.
    pub fn push_front(&mut self, keyspace: KeyspaceId, item: T) {
        self.push(keyspace, item);
        self.account(keyspace).waiting.rotate_right(1);
    }

    /// The next item of a keyspace that `may` have its turn now. To be followed by [`FairQueue::charge`].
    pub fn pop(&mut self, may: impl Fn(KeyspaceId) -> bool) -> Option<(KeyspaceId, T)> {
        let (used, keyspace) = *self.line.iter().find(|(_, keyspace)| may(*keyspace))?;
        let account = self.accounts.get_mut(&keyspace)?;
        let item = account.waiting.pop_front()?;
        if account.waiting.is_empty() {
            self.line.remove(&(used, keyspace));
        }
        self.front = self.front.max(account.used);
        self.len -= 1;
        Some((keyspace, item))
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
        let account = self.account(keyspace);
        let before = account.used;
        account.used += share;
        if self.line.remove(&(before, keyspace)) {
            self.line.insert((before + share, keyspace));
        }
    }

    fn account(&mut self, keyspace: KeyspaceId) -> &mut Account<T> {
        let front = self.front;
        if self.accounts.len() >= self.prune_at {
            // Some keyspaces may be gone, and one that has nothing here begins at the front in any case.
            self.accounts
                .retain(|_, account| !account.waiting.is_empty() || account.used > front);
            self.prune_at = 2 * (self.accounts.len() + 1);
        }
        let account = self.accounts.entry(keyspace).or_insert_with(|| Account {
            used: front,
            waiting: VecDeque::new(),
        });
        if account.waiting.is_empty() {
            account.used = account.used.max(front);
        }
        account
    }
}
