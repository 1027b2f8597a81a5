//! Notices that another etcd answers at the address of the one that is followed.

use std::time::Duration;

use althing_backup::Source;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::work::witness::Witness;

use super::super::failure::Failure;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The etcd as it was when its keys had been read.
pub(super) struct SourceIdentity<'a> {
    pub(super) source: &'a EtcdSource,
    pub(super) cluster: String,
    pub(super) witness: Option<Witness>,
    pub(super) through: i64,
    /// How to begin anew.
    pub(super) advice: &'a str,
}

impl SourceIdentity<'_> {
    pub(super) async fn check(&self) -> Result<(), Failure> {
        let mut is_other = self.source.head().await?.cluster != self.cluster;
        if let Some(witness) = self.witness.as_ref().filter(|_| !is_other) {
            is_other = witness.contradicts(self.source, self.through).await?;
        }
        if is_other {
            return Err(Failure::new(format!(
                "another etcd answers at this address than the one that the import has read\n  check the address, and {}",
                self.advice
            )));
        }
        Ok(())
    }

    pub(super) async fn until_lost(&self) -> Failure {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(failure) = self.check().await {
                return failure;
            }
        }
    }
}
