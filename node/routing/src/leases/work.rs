//! What a lessor's task begins and does not wait for.

use crate::leases::lessors::{LessorInput, Lessors, Told};
use crate::leases::renewals::Renewals;
use crate::platform::{GroupRequest, Platform};
use crate::queue::Queue;
use crate::replicas::encoding::encoded;
use crate::rpc::retry::RetryState;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, Term};
use althing_shard::route::lease_txn;
use althing_store::ops::{Command, Delete, KeyRange, LeaseId, LeaseOp, LessorId};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// Longest time in which all shards of an expired lease must be ready to revoke it. Meanwhile the lease is locked at its
/// home, so that no new lessor can take over and the home cannot be split. A shard that answers at all takes milliseconds.
const EXPIRE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two attempts to find out what became of a grant.
const SETTLE_PAUSE: Duration = Duration::from_millis(100);

/// One piece of work.
pub(crate) enum LeaseWork<P: Platform> {
    /// Serves the requests to a lessor.
    Lessor {
        lessors: Arc<Lessors<P>>,
        home: GroupId,
        inputs: Arc<Queue<LessorInput>>,
    },
    /// Grants a lease.
    Grant {
        post: Post<P>,
        lease: LeaseId,
        ttl: i64,
        told: Told<CommandResult>,
    },
    /// Revokes an expired lease.
    Expire { post: Post<P>, lease: LeaseId },
    /// Finds out whether this member still leads the home.
    Confirm { post: Post<P> },
    /// Sends renewals to a home.
    Renew { renewals: Arc<Renewals<P>>, home: GroupId },
}

impl<P: Platform> LeaseWork<P> {
    pub(crate) async fn run(self) {
        match self {
            Self::Lessor { lessors, home, inputs } => lessors.serve(home, &inputs).await,
            Self::Grant { post, lease, ttl, told } => post.grant(lease, ttl, told).await,
            Self::Expire { post, lease } => post.expire(lease).await,
            Self::Confirm { post } => post.confirm().await,
            Self::Renew { renewals, home } => renewals.send_all(home).await,
        }
    }
}

/// The lessor that has begun a piece of work.
#[derive(Clone)]
pub(crate) struct Post<P: Platform> {
    pub(crate) lessors: Arc<Lessors<P>>,
    pub(crate) home: GroupId,
    pub(crate) term: Term,
    pub(crate) inputs: Arc<Queue<LessorInput>>,
}

/// What the lessor hears when the work ends, also if it panics: it would wait for ever.
struct Report {
    to: Arc<Queue<LessorInput>>,
    input: Option<LessorInput>,
}

impl Drop for Report {
    fn drop(&mut self) {
        if let Some(input) = self.input.take() {
            self.to.push(input);
        }
    }
}

/// Whether a command that failed so may be in the log.
fn is_unknown(failure: &KeyspaceError) -> bool {
    match failure {
        KeyspaceError::LeaderChanged
        | KeyspaceError::Timeout
        | KeyspaceError::Stopped
        | KeyspaceError::BadTransferee => true,
        KeyspaceError::Op(_)
        | KeyspaceError::Access(_)
        | KeyspaceError::NoLeader
        | KeyspaceError::NotLeader
        | KeyspaceError::TooManyRequests
        | KeyspaceError::TooLarge
        | KeyspaceError::TooManyShards { .. }
        | KeyspaceError::MemoryLimit { .. }
        | KeyspaceError::BeyondGrant { .. }
        | KeyspaceError::Learner => false,
    }
}

impl<P: Platform> Post<P> {
    pub(crate) fn begin(&self, work: LeaseWork<P>) {
        self.lessors.platform.spawn(Task(Work::Lease(work)));
    }

    fn report(&self, input: LessorInput) -> Report {
        Report {
            to: Arc::clone(&self.inputs),
            input: Some(input),
        }
    }

    fn lessor(&self) -> LessorId {
        LessorId(self.term.0)
    }

    fn still_leads(&self) -> bool {
        self.lessors.local.led_term(self.home) == Ok(self.term)
    }

    async fn grant(&self, lease: LeaseId, ttl: i64, told: Told<CommandResult>) {
        let term = self.term;
        let mut report = self.report(LessorInput::Granted { term, lease, new: true });
        let retry = RetryState::until(self.lessors.platform.deadline());
        let txn = lease_txn(LeaseOp::Grant { lease, ttl });
        let mut answer = self.lessors.run_at(self.home, txn, &retry).await;
        let unknown = answer.as_ref().is_err_and(is_unknown);
        if answer.is_err() && !unknown {
            report.input = Some(LessorInput::Granted {
                term,
                lease,
                new: false,
            });
        }
        // This member may have sent it to another leader, whose lessor does not know the lease.
        let store = self.lessors.local.store(self.home);
        if answer.is_ok() && store.map(|store| store.lessor()) != Ok(self.lessor()) {
            answer = Err(KeyspaceError::LeaderChanged);
        }
        // The client may be gone.
        let _ = told.send(answer);
        if unknown {
            self.settle().await;
        }
    }

    /// Waits until everything that this leader has proposed is applied or never will be: until a later entry is applied.
    async fn settle(&self) {
        let nothing = Command::Delete(Delete {
            keys: KeyRange::Between(Bytes::new(), Bytes::new()),
            prev_kv: false,
        });
        let command = encoded(&nothing);
        while self.still_leads() && self.lessors.local.execute(self.home, command.clone()).await.is_err() {
            self.lessors.platform.sleep(SETTLE_PAUSE).await;
        }
    }

    async fn expire(&self, lease: LeaseId) {
        let term = self.term;
        let _report = self.report(LessorInput::Revoked { term, lease });
        let end = self.lessors.platform.now().after(EXPIRE_TIMEOUT);
        let revoked = self.lessors.revoke(self.home, lease, Some(self.lessor()), end).await;
        if let Err(failure) = revoked {
            tracing::debug!(%lease, %failure, "the revocation of an expired lease failed");
        }
    }

    async fn confirm(&self) {
        let term = self.term;
        let mut report = self.report(LessorInput::Confirmed { term, leads: false });
        let round = self.lessors.platform.ask(self.home, GroupRequest::Confirm).await;
        let leads = round.is_ok() && self.still_leads();
        report.input = Some(LessorInput::Confirmed { term, leads });
    }
}
