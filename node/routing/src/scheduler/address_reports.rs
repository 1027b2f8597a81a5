//! The addresses that members report, and when the scheduler records them. Pure.

use crate::replicas::member_info::MemberInfo;
use althing_raft::ids::{MemberId, Now};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a member must report a new peer address. It may be an outdated copy of a volume, which exits at the first heartbeat
/// that it cannot follow. If it acknowledged the entry with its address before, the original would lack that entry.
const MOVE_CONFIRMATION_TIME: Duration = Duration::from_millis(1_500);

struct AddressReport {
    info: MemberInfo,
    first: Now,
    last: Now,
}

/// The latest report of each member.
#[derive(Default)]
pub(crate) struct AddressReports(BTreeMap<MemberId, AddressReport>);

impl AddressReports {
    pub(crate) fn insert(&mut self, member: MemberId, info: MemberInfo, now: Now) {
        let same = self.0.get(&member).filter(|earlier| earlier.info == info);
        let first = same.map_or(now, |earlier| earlier.first);
        self.0.insert(member, AddressReport { info, first, last: now });
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(&MemberId) -> bool) {
        self.0.retain(|member, _| is_member(member));
    }

    /// What replaces the member's `listed` row now, if anything.
    pub(crate) fn correction(&self, member: MemberId, listed: &MemberInfo, leader: MemberId) -> Option<MemberInfo> {
        let report = self.0.get(&member)?;
        let is_confirmed = member == leader
            || report.info.peer_address == listed.peer_address
            || report.last.since(report.first) >= MOVE_CONFIRMATION_TIME;
        listed.corrected(&report.info).filter(|_| is_confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: MemberId = MemberId(1);
    const LEADER: MemberId = MemberId(2);

    fn at(address: &str) -> MemberInfo {
        MemberInfo {
            name: "a".to_owned(),
            peer_address: address.to_owned(),
            ..MemberInfo::default()
        }
    }

    #[test]
    fn a_move_is_recorded_only_after_the_same_address_was_reported_for_a_while() {
        let (mut reports, mut now) = (AddressReports::default(), Now(0));
        for (address, expected) in [("copy:1", None), ("new:1", None), ("new:1", Some(at("new:1")))] {
            reports.insert(MEMBER, at(address), now);
            assert_eq!(reports.correction(MEMBER, &at("old:1"), LEADER), expected);
            now = now.after(MOVE_CONFIRMATION_TIME);
        }
    }

    #[test]
    fn client_urls_and_the_leaders_own_move_are_recorded_at_once() {
        let mut reports = AddressReports::default();
        let info = MemberInfo {
            client_urls: vec!["http://new:2".to_owned()],
            ..at("new:1")
        };
        reports.insert(MEMBER, info.clone(), Now(0));
        assert_eq!(reports.correction(MEMBER, &at("new:1"), LEADER), Some(info.clone()));
        assert_eq!(reports.correction(MEMBER, &at("old:1"), MEMBER), Some(info));
    }
}
