//! A keyspace's leases, as its clients use them.

use super::KeyspaceRouter;
use crate::health::serves;
use crate::leases::message::{LeaseRequest, LeaseResponse, Renewal, TimeToLive};
use crate::platform::Platform;
use crate::queue::within;
use crate::replicas::encoding::encoded;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::retry::RetryState;
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use althing_raft::roster::Footprint;
use althing_shard::lessor::{TTL_MAX, TTL_MIN};
use althing_shard::map::RouteTable;
use althing_shard::route::{Attachment, Compaction, home_of_leases, lease_txn, leases_elsewhere};
use althing_store::KeyspaceError;
use althing_store::ops::{Command, LeaseId, LeaseOp, OpError, Revision, TxnId};
use std::collections::BTreeSet;

/// An id for a lease, made from an id that nothing else has had. Positive, as etcd's.
fn lease_id(unique: TxnId) -> LeaseId {
    // SplitMix64 spreads the numbers, so that those of two processes hardly ever meet. If they do, the next one is tried.
    let mut bits = (unique.member.0 ^ unique.nonce.rotate_left(32)).wrapping_add(unique.number);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^= bits >> 31;
    LeaseId(i64::try_from(bits >> 1).map_or(1, |id| id.max(1)))
}

impl<P: Platform> KeyspaceRouter<P> {
    /// Grants a lease, with an id of this member's choice if `None`. Says the revision of the answer's header, the id, and
    /// the seconds that the lease lives without a renewal: at least [`TTL_MIN`].
    ///
    /// # Errors
    /// `LeaseExists` if the id is in use; otherwise what to tell the client, after all tries.
    pub async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Revision, LeaseId, i64), KeyspaceError> {
        let ttl = ttl.clamp(TTL_MIN, TTL_MAX);
        let mut id = lease.unwrap_or_else(|| lease_id(self.cross_shard.next_id()));
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            if self.is_full() {
                return Err(OpError::NoSpace.into());
            }
            let before = self.present_revision();
            let granted = self
                .at_home(&table, LeaseRequest::Grant { lease: id, ttl }, &retry)
                .await;
            match granted {
                Ok(revision) => return Ok((self.answer_of_home(revision, before), id, ttl)),
                Err(KeyspaceError::Op(OpError::LeaseExists)) if lease.is_none() => {
                    id = lease_id(self.cross_shard.next_id());
                }
                Err(failure) => self.again(failure, &mut retry).await?,
            }
        }
    }

    /// Revokes a lease and deletes its keys. Says the revision of the answer's header.
    ///
    /// # Errors
    /// `LeaseNotFound` if there is no such lease; otherwise what to tell the client, after all tries.
    pub async fn revoke(&self, lease: LeaseId) -> Result<Revision, KeyspaceError> {
        if lease.0 == 0 {
            // No lease has this id, and the state machine locks it for the lessor.
            return Err(OpError::LeaseNotFound.into());
        }
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            let before = self.present_revision();
            let revoked = self.at_home(&table, LeaseRequest::Revoke { lease }, &retry).await;
            match revoked {
                Ok(revision) => {
                    self.follow(home_of_leases(&table).group, &retry).await;
                    return Ok(self.answer_of_home(revision, before));
                }
                Err(failure) => self.again(failure, &mut retry).await?,
            }
        }
    }

    /// Renews a lease. Says the revision of the answer's header, which is from before the renewal as in etcd, and the
    /// seconds that the lease lives from now on; `None` if there is no such lease.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn keep_alive(&self, lease: LeaseId) -> Result<(Revision, Option<i64>), KeyspaceError> {
        let wait = self.tenant.admit_vital(|| self.platform.now());
        if !wait.is_zero() {
            self.platform.sleep(wait).await;
        }
        let mut retry = self.retry_state();
        let revision = self.present_revision();
        loop {
            let table = self.served(&mut retry).await?;
            let renewed = self.renewals.renew(home_of_leases(&table), lease).await;
            let failure = match renewed {
                Ok(Renewal::Renewed(ttl)) => return Ok((revision, Some(ttl))),
                Ok(Renewal::NotFound) => return Ok((revision, None)),
                // The client must not hear that it is gone before it is.
                Ok(Renewal::Expired) => KeyspaceError::NoLeader,
                Err(failure) => failure,
            };
            self.again(failure, &mut retry).await?;
        }
    }

    /// Says how long a lease has left, and which keys it has if `keys` is set.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Revision, TimeToLive), KeyspaceError> {
        match self.ask_home(LeaseRequest::TimeToLive { lease, keys }).await? {
            LeaseResponse::TimeToLive(found) => Ok((self.present_revision(), found)),
            LeaseResponse::Renewed(_) | LeaseResponse::List(_) | LeaseResponse::Keys(_) => Err(KeyspaceError::Timeout),
        }
    }

    /// Lists all leases, the one that expires first at the beginning.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn leases(&self) -> Result<(Revision, Vec<LeaseId>), KeyspaceError> {
        match self.ask_home(LeaseRequest::List).await? {
            LeaseResponse::List(leases) => Ok((self.present_revision(), leases)),
            LeaseResponse::Renewed(_) | LeaseResponse::TimeToLive(_) | LeaseResponse::Keys(_) => {
                Err(KeyspaceError::Timeout)
            }
        }
    }

    /// Has the home's leader execute something. Says the revision of the answer's header.
    async fn at_home(
        &self,
        table: &RouteTable,
        request: LeaseRequest,
        retry: &RetryState,
    ) -> Result<Revision, KeyspaceError> {
        let home = home_of_leases(table);
        let ask = ShardRequest::Lease {
            group: home.group,
            request,
        };
        let answer = self.asked(home, &ask, retry).await?;
        answer.result?;
        Ok(answer.revision)
    }

    /// Asks the home's leader until it answers.
    async fn ask_home(&self, request: LeaseRequest) -> Result<LeaseResponse, KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            let home = home_of_leases(&table);
            let ask = ShardRequest::Lease {
                group: home.group,
                request: request.clone(),
            };
            let left = retry.left(self.platform.now());
            let answer = self.shard_client.ask(home.group, &home.replicas, &ask, left).await;
            let failure = match answer {
                Ok(ShardResponse::Lease(response)) => return Ok(response),
                Ok(_) => KeyspaceError::NoLeader,
                Err(failure) => failure,
            };
            self.again(failure, &mut retry).await?;
        }
    }

    /// Waits until this member has applied what the leader has: as in etcd, a client that reads here afterwards sees it,
    /// also if the read is serializable.
    async fn follow(&self, group: GroupId, retry: &RetryState) {
        if serves(&self.platform, group) && self.local.led_term(group).is_err() {
            let limit = self.platform.sleep(retry.left(self.platform.now()));
            // What the client asked for is done in any case.
            let _ = within(self.platform.catch_up(group, Footprint::All), limit).await;
        }
    }

    /// Attaches a command's leases to the shards of its keys, each once, because a shard did not know one of them. Says
    /// whether the command may succeed now. `asked`: the routes by which it went.
    ///
    /// # Errors
    /// What to tell the client if there is no time left.
    pub(super) async fn attach(
        &self,
        asked: &RouteTable,
        command: &Command,
        tried: &mut BTreeSet<Attachment>,
        retry: &mut RetryState,
    ) -> Result<bool, KeyspaceError> {
        let mut attached = false;
        loop {
            let table = self.served(retry).await?;
            let missing = leases_elsewhere(&table, command);
            let Some(next) = missing.into_iter().find(|needed| !tried.contains(needed)) else {
                break;
            };
            let attach = Command::Txn(lease_txn(LeaseOp::Attach {
                lease: next.lease,
                span: next.span.clone(),
            }));
            let mut compaction = Compaction::default();
            let done = self
                .execute_over(&table, &attach, encoded(&attach), &mut compaction, retry)
                .await;
            match done {
                Ok(_) => attached = true,
                // The command may name several leases, and need only one of them.
                Err(KeyspaceError::Op(OpError::LeaseNotFound)) => {}
                Err(failure) => {
                    let failure = match failure {
                        // It may be attached twice.
                        KeyspaceError::Timeout | KeyspaceError::LeaderChanged => KeyspaceError::NoLeader,
                        KeyspaceError::Op(_)
                        | KeyspaceError::Access(_)
                        | KeyspaceError::NoLeader
                        | KeyspaceError::TooManyRequests
                        | KeyspaceError::TooLarge
                        | KeyspaceError::TooManyShards { .. }
                        | KeyspaceError::MemoryLimit { .. }
                        | KeyspaceError::BeyondGrant { .. }
                        | KeyspaceError::Stopped
                        | KeyspaceError::Learner
                        | KeyspaceError::NotLeader
                        | KeyspaceError::BadTransferee => failure,
                    };
                    self.again(failure, retry).await?;
                    continue;
                }
            }
            tried.insert(next);
        }
        // Only the home knows which leases exist. The shard that refused the command may have become part of it before
        // the lease was attached there.
        let needed = leases_elsewhere(asked, command);
        let moved = !attached && !needed.is_subset(tried) && !Mutant::LeaseLostInMerge.active();
        if moved {
            self.again(OpError::WrongShard.into(), retry).await?;
        }
        Ok(attached || moved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::MemberId;

    #[test]
    fn leases_of_two_processes_have_different_positive_ids() {
        let id = |nonce, number| {
            lease_id(TxnId {
                member: MemberId(7),
                nonce,
                number,
            })
        };
        let ids: BTreeSet<LeaseId> = (1..=3)
            .flat_map(|nonce| (1..=1_000).map(move |number| id(nonce, number)))
            .collect();
        assert_eq!(ids.len(), 3_000);
        assert!(ids.iter().all(|id| id.0 > 0));
    }
}
