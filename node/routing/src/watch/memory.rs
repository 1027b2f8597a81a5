//! Keeps the events that are read for watches within the member's memory.
//!
//! A feed leaves a large revision out: it ends, and the next one begins behind that revision. So each watch reads its own keys of
//! it from history, with a reservation. A watch ends if they can never fit, because a client must get a revision whole.

use super::Watches;
use super::feed::TURN;
use crate::limits::tenants::memory::{MemoryUse, Reservation};
use crate::platform::{ChangesAnswer, Platform, Store};
use althing_raft::ids::GroupId;
use althing_shard::watch::{Most, event_bytes};
use althing_store::ops::Revision;
use althing_store::{ChangeQuery, ChangesEnd, KeyspaceError, StoreError};
use std::sync::Arc;

/// Memory of a revision that is read before it is counted: a value of etcd's largest size and the one before it.
pub(super) const REVISION_BYTES_MAX: usize = 4 << 20;
/// An event and its encoding.
const EVENT_COPIES: u64 = 2;
/// What a watch takes in its turn while memory is scarce. A client that does not read keeps about two turns.
const SHORT_TURN: Most = Most {
    events: 64,
    bytes: 16 << 10,
};

fn attach(memory: Reservation, found: &mut ChangesAnswer) {
    if let Ok(changes) = found {
        memory.attach(changes.events.iter_mut().map(|event| &mut event.kv.key));
    }
}

/// Whether a watch can never get the memory that was refused, beside the bytes of events that it has from other shards.
pub(super) fn never_fits(refusal: &KeyspaceError, waiting: usize) -> bool {
    // One copy more, because reservations are estimates from above.
    let held_mib = (waiting as u64 * (EVENT_COPIES + 1)) >> 20;
    matches!(refusal, KeyspaceError::MemoryLimit { needed_mib, budget_mib } if held_mib + u64::from(*needed_mib) > u64::from(*budget_mib))
}

impl<P: Platform> Watches<P> {
    /// What a watch takes in its turn now.
    pub(super) fn turn(&self) -> Most {
        if self.platform.tenants().memory().is_crowded() {
            SHORT_TURN
        } else {
            TURN
        }
    }

    /// Notes a revision that feeds must begin behind.
    pub(super) fn leave_out(&self, group: GroupId, revision: Revision) {
        let mut left_out = self.left_out.lock();
        left_out.retain(|group, _| self.platform.store(*group).is_some());
        let last = left_out.entry(group).or_default();
        *last = revision.max(*last);
    }

    pub(super) fn last_left_out(&self, group: GroupId) -> Option<Revision> {
        self.left_out.lock().get(&group).copied()
    }

    /// Reserves memory for events; `None` if they can never fit.
    async fn reserve(&self, group: GroupId, bytes: u64) -> Result<Option<Reservation>, KeyspaceError> {
        let tenants = self.platform.tenants();
        let account = tenants.account(group, MemoryUse::Watch);
        match tenants
            .memory()
            .reserve(&self.platform, account, EVENT_COPIES * bytes)
            .await
        {
            Err(refusal) if never_fits(&refusal, 0) => {
                tracing::warn!(%group, %refusal, "a watch is cancelled: one revision does not fit into memory");
                Ok(None)
            }
            reserved => reserved.map(Some),
        }
    }

    /// Counts events that were read from history. Few such reads are under way at a time.
    pub(super) async fn counted(
        &self,
        group: GroupId,
        mut found: ChangesAnswer,
    ) -> Result<ChangesAnswer, KeyspaceError> {
        let events = found.as_ref().map_or(&[][..], |changes| &changes.events);
        let Some(last) = events.last() else { return Ok(found) };
        let bytes: usize = events.iter().map(event_bytes).sum();
        let Some(memory) = self.reserve(group, bytes as u64).await? else {
            return Ok(Err(ChangesEnd::TooLarge(last.kv.mod_revision)));
        };
        attach(memory, &mut found);
        Ok(found)
    }

    /// Reads a revision beyond [`REVISION_BYTES_MAX`], which is the next one of a query.
    pub(super) async fn read_large(
        &self,
        store: Arc<Store<P>>,
        query: ChangeQuery,
        revision: Revision,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        let measured = query.clone();
        let measure = move |store: &Store<P>| store.revision_bytes(&measured, revision);
        let bytes = self.platform.read_with(Arc::clone(&store), measure).await?;
        let Some(memory) = self.reserve(store.group(), bytes).await? else {
            return Ok(Ok(Err(ChangesEnd::TooLarge(revision))));
        };
        let read = move |store: &Store<P>| {
            let mut found = store.changes_within(&query, usize::try_from(bytes).unwrap_or(usize::MAX))?;
            attach(memory, &mut found);
            Ok(found)
        };
        self.platform.read_with(store, read).await
    }
}
