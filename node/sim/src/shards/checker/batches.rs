//! The truth about batches of transactions, of which one entry creates several revisions.

use super::{Checker, Moment, Store, keys_of, text};
use althing_raft::ids::GroupId;
use althing_store::ops::{Command, Decision, Op, OpResult, Revision, ShardCommand, ShardResult, Txn, TxnId};
use althing_store::{ApplyItem, CommandResult};
use std::collections::BTreeMap;

pub(super) type PreparedBatches = BTreeMap<(GroupId, TxnId), Txn>;

impl Checker {
    /// As [`Checker::applied`], for the entries of batches.
    pub(crate) fn batch_applied(
        &mut self,
        group: GroupId,
        store: &Store,
        item: &ApplyItem,
        result: &CommandResult,
        now: Moment,
    ) -> Option<String> {
        let ApplyItem::Command {
            command: Command::Shard(command),
            ..
        } = item
        else {
            return None;
        };
        if let ShardCommand::Prepare { txn, part, .. } = command
            && let [Op::Txn(_), ..] = part.success[..]
        {
            self.batches.insert((group, *txn), part.clone());
        }
        let (
            ShardCommand::Finish {
                txn,
                decision: Decision::CommitBatch { revision, branches },
            },
            Ok(OpResult::Shard(ShardResult::Finished(Some(_)))),
        ) = (command, &result.result)
        else {
            return None;
        };
        if keys_of(store, Some(revision.0 - 1)).is_some() {
            let mut revisions = (revision.0..).take(branches.len());
            return revisions.find_map(|revision| self.applied(group, &[store], Revision(revision), None, now));
        }
        // It was finished after a compaction, so only the log tells what each revision changed. Clients' transactions only put.
        for ((op, succeeded), revision) in self.batches[&(group, *txn)]
            .success
            .iter()
            .zip(branches)
            .zip(revision.0..)
        {
            let (Op::Txn(txn), true) = (op, succeeded) else {
                continue;
            };
            for op in &txn.success {
                if let Op::Put(put) = op
                    && put.key.starts_with(b"k")
                {
                    self.truth
                        .entry(revision)
                        .or_default()
                        .insert(text(&put.key), put.value.as_ref().map(text));
                }
            }
        }
        None
    }
}
