//! A save is reported only if the location, read after it, has no other home for its tenant. A forced promotion changes that record
//! before it lists the backups, so it gets every save that was reported.

use std::convert::Infallible;
use std::time::Duration;

use althing_backup::homes::HomeRecords;
use althing_backup::storage::Storage;
use tokio::time::Instant;

use super::follower::note_fault;
use super::follower_status::FollowerStatus;
use super::now;

/// All saves of this time share one reading.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
/// How soon an idle cluster hears of a new standby.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

pub(super) fn promoted_away(keyspace: &str) -> String {
    format!("keyspace {keyspace} was promoted to another site, so what this cluster saves of it does not count")
}

/// `every` is the time between two segments.
pub(super) async fn confirm_regularly(storage: &Storage, status: &FollowerStatus, every: Duration) -> Infallible {
    let (mut records, mut last) = (HomeRecords::new(storage), (Default::default(), Instant::now()));
    loop {
        tokio::time::sleep(CONFIRMATION_INTERVAL.min(every / 4)).await;
        let times = status.state().saved_times();
        if times == last.0 && last.1.elapsed() < IDLE_INTERVAL {
            continue;
        }
        match records.read().await {
            Ok(homes) => {
                let mut state = status.state();
                let cluster = state.cluster.clone();
                state.confirm(times.clone(), now(), |keyspace| homes.has_lost(&cluster, keyspace));
                state.has_standby = homes.has_standby(now());
                last = (times, Instant::now());
            }
            Err(error) => {
                note_fault(status, &error.into());
                tokio::time::sleep(every).await;
            }
        }
    }
}
