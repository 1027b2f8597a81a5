//! Notices that another etcd answers at the address of the one that is followed.

use std::time::Duration;

use althing_backup::Source;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::work::fingerprint::SourceFingerprint;

use crate::error::TransferError;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The etcd as it was when its keys had been read.
pub(crate) struct SourceIdentity<'a> {
    pub(crate) source: &'a EtcdSource,
    pub(crate) cluster: String,
    pub(crate) fingerprint: Option<SourceFingerprint>,
    pub(crate) through: i64,
}

impl SourceIdentity<'_> {
    pub(crate) async fn check(&self) -> Result<(), TransferError> {
        let mut is_other = self.source.head().await?.cluster != self.cluster;
        if let Some(fingerprint) = self.fingerprint.as_ref().filter(|_| !is_other) {
            is_other = fingerprint.contradicts(self.source, self.through).await?;
        }
        if is_other {
            return Err(TransferError::new(
                "another etcd answers at this address than the one that the import has read\n  check the address, and run the command again: it begins anew",
            ));
        }
        Ok(())
    }

    pub(crate) async fn until_lost(&self) -> TransferError {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(failure) = self.check().await {
                return failure;
            }
        }
    }
}
