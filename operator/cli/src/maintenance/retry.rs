//! `althing retry-shard`: the holders of a suspended shard try its entry again. It may end their processes, so a holder is asked
//! only when the one before has succeeded.

use std::collections::BTreeSet;

use althing_admin::client::AdminError;
use althing_admin::conditions::MemberConditionKind;
use althing_crds::RaftCluster;

use super::args::RetryShard;
use super::members::{Members, Purpose, Where};
use crate::error::Error;
use crate::show::print_lines;

pub(super) async fn run(args: &RetryShard, place: Where<'_>, cluster: &RaftCluster) -> Result<(), Error> {
    let RetryShard {
        cluster: name,
        shard,
        member: only,
    } = args;
    let members = Members::find(place, cluster, Purpose::Change).await?;
    let (statuses, mut voters) = (members.statuses().await, BTreeSet::new());
    for (member, status) in statuses
        .iter()
        .filter(|(member, _)| only.as_ref().is_none_or(|only| *only == member.name))
    {
        let Some(replica) = status.shards.iter().find(|replica| replica.id == *shard) else {
            continue;
        };
        voters.extend(&replica.voters);
        let stop = |why: String| {
            Error::Maintenance(format!(
                "{}: {why}\n  no further member was asked; if the cause is not shard {shard}, ask each with --member",
                member.name
            ))
        };
        let retried = member.admin.retry_shard(*shard).await.map_err(AdminError::cause);
        let mut conditions = retried.map_err(stop)?.member.into_iter();
        if let Some(suspended) = conditions.find(|condition| condition.kind == MemberConditionKind::ShardSuspended) {
            return Err(stop(suspended.message));
        }
        print_lines(&[format!("{}: shard {shard} runs at {}", place.place(), member.name)])?;
    }
    if voters.is_empty() {
        return Err(Error::Maintenance(format!(
            "no such member answers and holds shard {shard}\n  `althing status {name}` names suspended shards"
        )));
    }
    let is_silent = |id: &&String| only.is_none() && statuses.iter().all(|(_, status)| status.member_id != **id);
    match voters.into_iter().find(is_silent) {
        Some(id) => Err(Error::Maintenance(format!(
            "member {id} holds shard {shard} too, and does not answer\n  run it again when that is back"
        ))),
        None => Ok(()),
    }
}
