//! What is done with keyspaces: back up, restore, import, compare. Each piece of work reads from one place and writes to
//! another, says how far it is, and can be repeated after an interruption.

pub mod backup;
pub mod compare;
pub mod fingerprint;
pub mod import;
pub mod restore;
mod survivors;
#[cfg(test)]
mod tests;

use crate::source::{ChangeStream, Changes, ENDED_TTL};
use crate::{BATCH_BYTES, BackupError, Change, LeaseId, LeaseRow, LoadBatch, Revision, Row, Target, Users};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a member may have nothing newer than a revision, although its keyspace has: longer than an election and a restart.
/// One that is cut off from the others keeps its connections, and says forever that nothing has changed.
const BEHIND_MAX: Duration = Duration::from_secs(120);

/// How far a piece of work is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Keys and changes that are done.
    pub changes: u64,
    /// About their bytes.
    pub bytes: u64,
    /// The newest revision that is done completely.
    pub through: Revision,
}

/// Which clients a keyspace serves after it was loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Clients {
    /// Those that log in.
    Users,
    /// All, as before: the saved keyspace had no users, or its authentication was off.
    All,
    /// All, because the users did not come along. Nothing says whether there were any.
    Unchecked,
}

/// Is told how far the work is, after each batch.
pub type Report<'a> = &'a (dyn Fn(Progress) + Send + Sync);

impl Progress {
    fn add(&mut self, batch: &LoadBatch) {
        self.changes += batch.changes.len() as u64;
        self.bytes += batch.bytes() as u64;
    }
}

/// Leases that are in a batch already.
#[derive(Default)]
struct Leases(BTreeSet<LeaseId>);

impl Leases {
    /// Leases that were not in a batch before.
    fn new_ones(&mut self, leases: Vec<LeaseRow>) -> Vec<LeaseRow> {
        leases.into_iter().filter(|row| self.0.insert(row.lease)).collect()
    }

    /// A batch of keys, with the leases that have ended since the others were asked for.
    fn batch(&mut self, rows: Vec<Row>) -> LoadBatch {
        let mut leases = Vec::new();
        for lease in rows.iter().map(|row| LeaseId(row.lease)) {
            if lease != LeaseId(0) && self.0.insert(lease) {
                leases.push(LeaseRow { lease, ttl: ENDED_TTL });
            }
        }
        LoadBatch {
            leases,
            changes: rows.into_iter().map(Change::Put).collect(),
        }
    }
}

/// The next changes of a keyspace that has more than `through`.
async fn newer(
    changes: &mut dyn ChangeStream,
    through: Revision,
    behind_max: Duration,
) -> Result<Changes, BackupError> {
    let news = async {
        loop {
            let next = changes.next().await?;
            if next.through > through || !next.batch.is_empty() {
                return Ok::<_, BackupError>(next);
            }
        }
    };
    let in_time = tokio::time::timeout(behind_max, news).await;
    in_time.unwrap_or_else(|_| {
        Err(BackupError::Read {
            from: "this member".to_owned(),
            why: format!(
                "there is more after revision {through}, and it has had nothing new for {behind_max:?}; it may be cut off from \
                 the others, so name another one. If it is an etcd before 3.4.25 or 3.5.8, write any key there, and try again"
            ),
        })
    })
}

/// Loads the users, if they are known.
async fn load_users(target: &dyn Target, users: Option<&Users>) -> Result<Clients, BackupError> {
    // If they are not known, the keyspace still says whether its clients log in already.
    let log_in = target.users(users.unwrap_or(&Users::default())).await?;
    Ok(match (log_in, users) {
        (true, _) => Clients::Users,
        (false, Some(_)) => Clients::All,
        (false, None) => Clients::Unchecked,
    })
}

/// Loads a batch of any size.
async fn load(target: &dyn Target, batch: LoadBatch, progress: &mut Progress) -> Result<(), BackupError> {
    for piece in batch.split(BATCH_BYTES) {
        target.load(&piece).await?;
        progress.add(&piece);
    }
    Ok(())
}
