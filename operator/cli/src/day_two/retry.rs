//! `althing retry-shard`: the holders of a suspended shard try its entry again.

use std::collections::BTreeSet;

use althing_crds::RaftCluster;

use super::args::RetryShard;
use super::members::{Members, Purpose, Where};
use crate::error::Error;
use crate::show::print_lines;

pub(super) async fn run(args: &RetryShard, place: Where<'_>, cluster: &RaftCluster) -> Result<(), Error> {
    let RetryShard { cluster: name, shard } = args;
    let members = Members::find(place, cluster, Purpose::Change).await?;
    let statuses = members.statuses().await;
    let (mut retried, mut failures, mut silent) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (member, status) in &statuses {
        let Some(replica) = status.shards.iter().find(|replica| replica.id == *shard) else {
            continue;
        };
        silent.extend(&replica.voters);
        match member.retry(*shard).await {
            Ok(()) => retried.push(member.name.as_str()),
            Err(why) => failures.push(format!("{}: {why}", member.name)),
        }
    }
    silent.retain(|id| statuses.iter().all(|(_, status)| status.member_id != **id));
    failures.extend(silent.iter().map(|id| format!("member {id} does not answer")));
    if !retried.is_empty() {
        let (place, retried) = (place.place(), retried.join(", "));
        print_lines(&[format!(
            "{place}: shard {shard} is tried again at {retried}; `althing why {name}` says whether it is still suspended"
        )])?;
    } else if failures.is_empty() {
        return Err(Error::DayTwo(format!(
            "no member that answers holds shard {shard}\n  `althing why {name}` names suspended shards"
        )));
    }
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::DayTwo(format!(
        "shard {shard} was not tried again everywhere: {}\n  the command is safe to repeat",
        failures.join("; ")
    )))
}
