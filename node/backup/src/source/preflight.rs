//! Finds out within seconds whether a server can be imported, before anything is loaded.

use super::calls::Calls;
use super::etcd::EtcdSource;
use super::watch::Watching;
use super::{ChangeStream, Head, Source};
use crate::{BackupError, Revision};
use althing_proto::etcdserverpb::LeaseTimeToLiveRequest;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Longer than an election.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
const UNUSED_SUFFIX: &[u8] = b"\0althing-probe\0";

async fn probe_watch(source: &EtcdSource, calls: Calls) -> Result<(), BackupError> {
    let from = calls.address().to_owned();
    let probe = async {
        // From the last change, unless that is compacted: an old etcd reports progress only after an event.
        let mut back = 1;
        loop {
            let mut watch = Watching::new(calls.clone(), Revision(source.head().await?.revision.0 - back));
            watch.hurry();
            match watch.next().await {
                Err(BackupError::Compacted { .. }) => back = 0,
                outcome => return outcome.map(drop),
            }
        }
    };
    match timeout(PROBE_TIMEOUT, probe).await {
        Ok(outcome) => outcome,
        Err(_) => Err(BackupError::Read {
            from,
            why: "its watches report no progress. If it is a proxy, name a member of the etcd, and the proxy's namespace in --prefix. \
                  An etcd before 3.4.25 or 3.5.8 is imported only whole and without a fence, after a write of any key".to_owned(),
        }),
    }
}

impl EtcdSource {
    /// As [`Source::head`], for the start of an import.
    ///
    /// # Errors
    /// Also if the server is a learner or has no leases, its watches do not say how far they are, or no key has the prefix.
    pub async fn preflight(&self) -> Result<Head, BackupError> {
        let refusal = |why: &str| {
            Err(BackupError::Read {
                from: self.calls.address().to_owned(),
                why: why.to_owned(),
            })
        };
        let of_leases = self.refusal_of_leases().await;
        let says = |words: &str| {
            of_leases
                .as_ref()
                .is_some_and(|status| status.message().contains(words))
        };
        if says("not supported for learner") {
            return refusal(
                "it is a learner, which serves no copy; name a voting member, as `etcdctl member list` shows them",
            );
        }
        if says("not supported") || of_leases.is_some_and(|status| status.code() == Code::Unimplemented) {
            return refusal(
                "it cannot tell its leases, so it is no etcd but an emulation, such as kine; copy its objects through the Kubernetes API instead",
            );
        }
        let head = self.head().await?;
        if self.is_shared() {
            if self.page(Revision(0), None).await?.rows.is_empty() {
                return refusal(&format!(
                    "no key begins with \"{}\"; check the prefix",
                    self.calls.prefix.0.escape_ascii()
                ));
            }
            self.check_progress().await?;
        } else {
            probe_watch(self, self.calls.clone()).await?;
        }
        Ok(head)
    }

    /// Fails unless a watch without events reports its progress. etcd's proxy does not, and may hide other tenants.
    pub(super) async fn check_progress(&self) -> Result<(), BackupError> {
        if self.reports_progress.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut calls = self.calls.clone();
        calls.prefix.0 = [&calls.prefix.0[..], UNUSED_SUFFIX].concat().into();
        probe_watch(self, calls).await?;
        self.reports_progress.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Asks once: passing failures are left to the calls that follow, which are repeated.
    async fn refusal_of_leases(&self) -> Option<Status> {
        let mut client = LeaseClient::new(self.calls.channel());
        let asked = client.lease_time_to_live(self.calls.request(LeaseTimeToLiveRequest { id: 1, keys: false }));
        timeout(PROBE_TIMEOUT, asked).await.ok().and_then(Result::err)
    }
}
