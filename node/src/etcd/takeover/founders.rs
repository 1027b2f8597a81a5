//! What the members of a takeover agree on: that the data fits all of them, and whose is the newest.

use super::limits::TakeoverLimits;
use super::refuse;
use super::waiting::{Attempt, LoadElsewhere, persist};
use crate::diagnostics::descriptions::{Question, Unsaid};
use crate::node::Node;
use crate::platform::Scheduler;
use crate::service::takeover_gate::{TakeoverCheck, TakeoverOffer, TakeoverStatus};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::member_info::MemberInfo;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// Their names by id. After a restore, the absent members are not among them.
async fn founders(node: &Node, scheduler: &Scheduler) -> Attempt<BTreeMap<MemberId, String>> {
    // After a linearizable read the list has all of them.
    scheduler.state().await?;
    let listed = node.layer.local.store(GroupId::META)?.members().into_iter();
    let infos = listed.map(|(member, info)| (member, MemberInfo::decode(&info)));
    let present = infos.filter(|(member, info)| !info.is_awaited(*member));
    Ok(present.map(|(member, info)| (member, info.name)).collect())
}

/// Ends when every member has found the data of every member within its limits: any of them may be the one that loads.
pub(super) async fn agree_on_limits(
    node: &Node,
    scheduler: &Scheduler,
    limits: &TakeoverLimits,
    dir: &Path,
) -> io::Result<()> {
    persist(dir, || async {
        let (mut unknown, mut undecided) = (Vec::new(), Vec::new());
        for (member, name) in founders(node, scheduler).await? {
            let (needs, has_passed) = match Question::TakeoverCheck.ask(&node.layer.platform, member).await {
                Ok(TakeoverCheck { needs, has_passed }) => (needs, has_passed),
                Err(Unsaid::OtherRelease) => continue,
                Err(Unsaid::Silent(_)) => (None, false),
            };
            match needs.map(|needs| limits.check(&needs)) {
                Some(Err(exceeded)) => return Ok(refuse(format!("{name} has more data than fits here: {exceeded}"))),
                None if !has_passed => unknown.push(name),
                Some(Ok(())) if !has_passed && member != node.member.node.me => undecided.push(name),
                Some(Ok(())) | None => {}
            }
        }
        if unknown.is_empty() {
            node.member.takeover.pass();
        }
        unknown.append(&mut undecided);
        if unknown.is_empty() {
            return Ok(Ok(()));
        }
        Err(format!(
            "{} must run, and find the data within its limits; see its log",
            unknown.join(", ")
        )
        .into())
    })
    .await
}

/// The member that loads; `None` if two members have different keys after the same entry.
fn newest(offers: &BTreeMap<MemberId, TakeoverOffer>) -> Option<MemberId> {
    let agree = offers.values().all(|one| {
        offers
            .values()
            .all(|other| one.position != other.position || one == other)
    });
    let (member, _) = offers.iter().max_by_key(|(member, offer)| (offer.position, **member))?;
    agree.then_some(*member)
}

/// Whether this member has to load; `false` once another one has.
pub(super) async fn is_chosen(node: &Node, scheduler: &Scheduler) -> Attempt<io::Result<bool>> {
    let names = founders(node, scheduler).await?;
    let (mut offers, mut missing) = (BTreeMap::new(), Vec::new());
    for (member, name) in &names {
        match Question::Takeover.ask(&node.layer.platform, *member).await {
            Ok(TakeoverStatus::Done) => return Ok(Ok(false)),
            Ok(TakeoverStatus::Offers(offer)) => offers.extend([(*member, offer)]),
            Ok(TakeoverStatus::Preparing) | Err(_) => missing.push(name.as_str()),
        }
    }
    if !missing.is_empty() {
        return Err(format!("{} may have newer data, and must run", missing.join(", ")).into());
    }
    match newest(&offers) {
        Some(member) if member == node.member.node.me => Ok(Ok(true)),
        Some(member) => Err(LoadElsewhere(names[&member].clone()).into()),
        None => Ok(refuse(
            "the members have different keys at the same Raft index; empty all data directories, and restore one snapshot for all",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_term_beats_a_longer_log_and_equal_logs_must_have_equal_keys() {
        let of = |offers: [((u64, u64), u32); 3]| {
            let offers = offers.map(|(position, checksum)| TakeoverOffer {
                position,
                revision: 7,
                checksum,
            });
            newest(&(1..).map(MemberId).zip(offers).collect())
        };
        assert_eq!(of([((2, 90), 1), ((3, 51), 2), ((3, 50), 3)]), Some(MemberId(2)));
        assert_eq!(of([((1, 3), 1), ((1, 3), 1), ((1, 3), 2)]), None);
    }
}
