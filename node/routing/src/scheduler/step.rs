//! Carries out the scheduler's steps at the members that they concern.

use crate::platform::Rpc;
use crate::replicas::encoding::encoded;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::replica_command::{ReplicaCommand, ReplicaReport, send_command};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::scheduler::Action;
use althing_store::ops::{Command, ShardCommand};
use std::time::Duration;

/// Has a member carry out an action. Not for changes of the shard map, which the scheduler writes itself.
///
/// # Errors
/// Why it was not done, or that its outcome is unknown.
pub(crate) async fn carry_out(rpc: &impl Rpc, action: Action, timeout: Duration) -> Result<(), String> {
    let Some((member, command)) = ReplicaCommand::of(&action) else {
        return match action {
            Action::Command { leader, group, command } => propose(rpc, leader, group, command, timeout).await,
            Action::Change(_)
            | Action::Open { .. }
            | Action::Create { .. }
            | Action::Close { .. }
            | Action::Configure { .. }
            | Action::Transfer { .. }
            | Action::Reads { .. }
            | Action::ConfirmSealed { .. }
            | Action::StartSequencer { .. } => Err("no member carries this out".to_owned()),
        };
    };
    match send_command(rpc, member, &command, timeout).await {
        Ok(ReplicaReport::Done) => Ok(()),
        Ok(ReplicaReport::No(why)) | Err(why) => Err(why),
        Ok(ReplicaReport::View(_)) => Err("an answer to something else".to_owned()),
    }
}

async fn propose(
    rpc: &impl Rpc,
    leader: MemberId,
    group: GroupId,
    command: ShardCommand,
    timeout: Duration,
) -> Result<(), String> {
    let request = ShardRequest::Execute {
        group,
        command: encoded(&Command::Shard(command)),
        wait: Duration::ZERO,
    };
    match rpc.call(leader, request, timeout).await {
        Ok(ShardResponse::Answer(answer)) => answer.result.map(|_| ()).map_err(|error| error.to_string()),
        Ok(ShardResponse::Failure(failure)) => Err(failure.to_string()),
        Ok(
            ShardResponse::Stamp(_)
            | ShardResponse::Control(_)
            | ShardResponse::Newest(..)
            | ShardResponse::Lease(_)
            | ShardResponse::Watch(_)
            | ShardResponse::Batch(_)
            | ShardResponse::Hash(_),
        ) => Err("an answer to something else".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
