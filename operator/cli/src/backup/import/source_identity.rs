//! Notices that another etcd answers at the address of the one that is followed.

use std::time::Duration;

use althing_backup::Source;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::work::witness::Witness;

use super::super::failure::Failure;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The etcd as it was when its keys had been read.
pub(in crate::backup) struct SourceIdentity<'a> {
    pub(in crate::backup) source: &'a EtcdSource,
    pub(in crate::backup) cluster: String,
    pub(in crate::backup) witness: Option<Witness>,
    pub(in crate::backup) through: i64,
    /// How to begin anew.
    pub(in crate::backup) advice: &'a str,
}

impl SourceIdentity<'_> {
    pub(in crate::backup) async fn check(&self) -> Result<(), Failure> {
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

    pub(in crate::backup) async fn until_lost(&self) -> Failure {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(failure) = self.check().await {
                return failure;
            }
        }
    }
}
