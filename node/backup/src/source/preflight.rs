//! Finds out within seconds whether a server can be imported, before anything is loaded.

use super::etcd::EtcdSource;
use super::watch::Watching;
use super::{ChangeStream, Head, Source};
use crate::{BackupError, Revision};
use althing_proto::etcdserverpb::LeaseTimeToLiveRequest;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

/// Longer than an election.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);

impl EtcdSource {
    /// As [`Source::head`], for the start of an import.
    ///
    /// # Errors
    /// Also if the server has no leases, its watches do not say how far they are, or no key has the prefix.
    pub async fn preflight(&self) -> Result<Head, BackupError> {
        let refusal = |why: &str| {
            Err(BackupError::Read {
                from: self.calls.address.clone(),
                why: why.to_owned(),
            })
        };
        if self.lacks_leases().await {
            return refusal(
                "it cannot tell its leases, so it is no etcd but an emulation, such as kine; copy its objects through the Kubernetes API instead",
            );
        }
        let head = self.head().await?;
        let mut watch = Watching::new(self.calls.clone(), Revision(head.revision.0.saturating_sub(1)));
        if self.is_shared() {
            if self.page(Revision(0), None).await?.rows.is_empty() {
                return refusal(&format!(
                    "no key begins with \"{}\"; check the prefix",
                    self.calls.prefix.0.escape_ascii()
                ));
            }
            if matches!(watch.tells_progress().await, Ok(false)) {
                return refusal("one prefix can be followed only from etcd 3.4.25 and 3.5.8 on; upgrade it first");
            }
        }
        watch.hurry();
        match timeout(PROBE_TIMEOUT, watch.next()).await {
            Ok(Ok(_) | Err(BackupError::Compacted { .. })) => Ok(head),
            Ok(Err(error)) => Err(error),
            Err(_) => refusal(
                "its watches do not say how far they are; name a member of the etcd instead of a proxy. If it is an etcd before \
                 3.4.25 or 3.5.8, write any key there, and try again",
            ),
        }
    }

    /// Other failures are left to the calls that follow, which are repeated.
    async fn lacks_leases(&self) -> bool {
        let mut client = LeaseClient::new(self.calls.channel.clone());
        let asked = client.lease_time_to_live(self.calls.request(LeaseTimeToLiveRequest { id: 1, keys: false }));
        let refusal = timeout(PROBE_TIMEOUT, asked).await.ok().and_then(Result::err);
        refusal.is_some_and(|status| status.code() == Code::Unimplemented || status.message().contains("not supported"))
    }
}
