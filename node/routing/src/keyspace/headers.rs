//! The revisions that the headers of answers show.

use super::KeyspaceRouter;
use crate::platform::Platform;
use crate::queue::within;
use althing_shard::route::home_of_leases;
use althing_store::ops::Revision;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Maintenance calls must be answered without a quorum too.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The newest revision that a client of this member was told.
#[derive(Debug, Default)]
pub(super) struct Answered(AtomicI64);

impl Answered {
    fn newest(&self) -> Revision {
        Revision(self.0.load(Ordering::Relaxed))
    }

    fn tell(&self, revision: Revision) {
        // Most requests change nothing, and threads need not wait for each other then.
        if revision > self.newest() {
            self.0.fetch_max(revision.0, Ordering::Relaxed);
        }
    }

    /// The newest of this revision and all that clients were told. They are told this one, too.
    fn or_newer(&self, revision: Revision) -> Revision {
        self.tell(revision);
        self.newest()
    }
}

impl<P: Platform> KeyspaceRouter<P> {
    /// The newest revision that this member has, has heard of, or has answered, without a message. For headers of answers
    /// that are not about keys: clients must not see revisions go back.
    #[must_use]
    pub fn present_revision(&self) -> Revision {
        let table = self.table().ok();
        let sequencer = table.as_ref().and_then(|table| table.sequencer.as_ref());
        let known = self.cross_shard.newest.known(sequencer);
        let store = table.and_then(|table| self.local.store(home_of_leases(&table).group).ok());
        // The replica may leave this member before the next answer.
        self.answered
            .or_newer(store.map_or(known, |store| known.max(store.current_revision())))
    }

    /// Brings [`KeyspaceRouter::present_revision`] up to date at a member that has no replica to take it from.
    pub async fn refresh_revision(&self) {
        if self
            .table()
            .is_ok_and(|table| self.watches.replica(home_of_leases(&table).group).is_none())
        {
            let present = within(self.watches.ask_present(self.id), self.platform.sleep(REFRESH_TIMEOUT));
            self.answered.tell(present.await.flatten().unwrap_or_default());
        }
    }

    /// Notes the revision of an answer about keys.
    pub(super) fn answer<T>(&self, (revision, result): (Revision, T)) -> (Revision, T) {
        self.answered.tell(revision);
        (revision, result)
    }

    /// The revision for an answer of the leases' home, which may have seen fewer revisions than other shards.
    /// `before` is the present revision from before the request: a later one may be that of another write.
    pub(super) fn answer_of_home(&self, revision: Revision, before: Revision) -> Revision {
        self.answered.tell(revision);
        revision.max(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_do_not_go_back_when_the_replica_that_they_were_from_leaves_the_member() {
        let answered = Answered::default();
        answered.tell(Revision(7));
        assert_eq!(answered.or_newer(Revision(12)), Revision(12), "of a replica");
        assert_eq!(answered.or_newer(Revision(0)), Revision(12), "without it");
    }
}
