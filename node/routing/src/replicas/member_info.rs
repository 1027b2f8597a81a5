//! What is replicated about a member: the context of a configuration change, as JSON.
//!
//! JSON, so that old versions can ignore new fields. It is small and rare.

use althing_raft::entry::ConfigState;
use althing_raft::ids::MemberId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A member's name and addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberInfo {
    /// Name.
    pub name: String,
    /// `host:port` for peers.
    pub peer_address: String,
    /// URLs for clients.
    #[serde(default)]
    pub client_urls: Vec<String>,
    /// What the member said of itself when a person wrote down other addresses: until it says something else, those
    /// hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overridden: Option<Addresses>,
    /// How the member came, if a client invited it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invitation: Option<Invitation>,
    /// Set before a member of a large cluster gives up its vote: it tells a non-voter from a learner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_promoted: bool,
}

/// A client named an address where a member will listen, as in etcd's `MemberAdd`. Until the member is there, the
/// invitation has a row of its own in the list of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Invitation {
    /// The id that the client was told. The member has another one, which is that of its volume.
    pub id: u64,
    /// Whether the member gets a vote as soon as it has caught up.
    pub votes: bool,
}

/// Where a member is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Addresses {
    /// `host:port` for peers.
    pub peer_address: String,
    /// URLs for clients.
    #[serde(default)]
    pub client_urls: Vec<String>,
}

impl MemberInfo {
    /// Where it is reached.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        Addresses {
            peer_address: self.peer_address.clone(),
            client_urls: self.client_urls.clone(),
        }
    }

    /// Whether this is the row of an invitation that no member has come to yet; `member` is the row's id.
    #[must_use]
    pub fn is_awaited(&self, member: MemberId) -> bool {
        self.invitation.is_some_and(|invitation| invitation.id == member.0)
    }

    /// Whether the member waits for its promotion; `config` is the meta group's.
    #[must_use]
    pub fn is_learner(&self, member: MemberId, config: &ConfigState) -> bool {
        !self.was_promoted && config.learners.contains(&member)
    }

    /// Whether it is a full member without a vote in the meta group.
    #[must_use]
    pub fn is_non_voter(&self, member: MemberId, config: &ConfigState) -> bool {
        self.was_promoted && config.learners.contains(&member)
    }

    /// What is to be written down in place of this, when the member itself says `said`; `None` if this is right.
    #[must_use]
    pub fn corrected(&self, said: &Self) -> Option<Self> {
        let holds = match &self.overridden {
            Some(overridden) => *overridden == said.addresses(),
            None => self.name == said.name && self.addresses() == said.addresses(),
        };
        // An older version says nothing.
        if holds || said.peer_address.is_empty() {
            return None;
        }
        let corrected = Self {
            overridden: None,
            invitation: self.invitation,
            was_promoted: self.was_promoted,
            ..said.clone()
        };
        // Other client URLs alone do not bring the old peer address back.
        Some(corrected.moved(Addresses {
            peer_address: self.peer_address_for(&said.peer_address).to_owned(),
            client_urls: said.client_urls.clone(),
        }))
    }

    /// Where to call a member that announces this address: there, unless a person has replaced it.
    #[must_use]
    pub fn peer_address_for<'a>(&'a self, announced: &'a str) -> &'a str {
        match &self.overridden {
            Some(replaced) if replaced.peer_address == announced => &self.peer_address,
            Some(_) | None => announced,
        }
    }

    /// What is to be written down when a person says where the member is reached.
    #[must_use]
    pub fn moved(&self, to: Addresses) -> Self {
        let said = self.overridden.clone().unwrap_or_else(|| self.addresses());
        Self {
            name: self.name.clone(),
            overridden: (said != to).then_some(said),
            peer_address: to.peer_address,
            client_urls: to.client_urls,
            invitation: self.invitation,
            was_promoted: self.was_promoted,
        }
    }

    /// As bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("invariant: strings always serialise")
            .into()
    }

    /// From bytes. What cannot be read counts as unknown: the member list is for people and for connecting, and a
    /// member whose addresses are unknown says them itself when it connects.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

/// A member's client URL with the port of a keyspace. Clients that take their endpoints from the member list would
/// otherwise reach another keyspace.
#[must_use]
pub fn with_port(url: &str, port: u16) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (authority, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
    // An IPv6 address has colons too, within brackets.
    let host = match authority.rfind(':') {
        Some(at) if !authority[at..].contains(']') => &authority[..at],
        Some(_) | None => authority,
    };
    format!("{scheme}://{host}:{port}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(peer_address: &str) -> MemberInfo {
        MemberInfo {
            name: "a-0".to_owned(),
            peer_address: peer_address.to_owned(),
            ..MemberInfo::default()
        }
    }

    #[test]
    fn what_a_member_says_at_its_start_is_written_down_once() {
        let (old, new) = (at("old:1"), at("new:1"));
        assert_eq!(old.corrected(&old), None);
        assert_eq!(old.corrected(&new), Some(new.clone()));
        assert_eq!(new.corrected(&new), None);
        assert_eq!(
            old.corrected(&MemberInfo::default()),
            None,
            "an older version says nothing"
        );
    }

    #[test]
    fn what_a_person_writes_down_holds_until_the_member_says_something_new() {
        let (old, new) = (at("old:1"), at("new:1"));
        let updated = old.moved(new.addresses());
        assert_eq!(updated.peer_address, "new:1");
        assert_eq!(updated.corrected(&old), None, "it has not been started anew yet");
        assert_eq!(updated.corrected(&new), Some(new.clone()));
        let other_clients = MemberInfo {
            client_urls: vec!["http://elsewhere:2379".to_owned()],
            ..old.clone()
        };
        let kept = updated.corrected(&other_clients).unwrap();
        assert_eq!(kept.peer_address, new.peer_address);
        assert_eq!(kept.client_urls, other_clients.client_urls);
        assert_eq!(kept.corrected(&other_clients), None);
        assert_eq!(updated.corrected(&at("other:1")), Some(at("other:1")));
        assert_eq!(updated.moved(old.addresses()), old, "taken back");
        assert_eq!(MemberInfo::decode(&updated.encode()), updated);
    }

    #[test]
    fn a_member_keeps_its_invitation_and_is_awaited_under_that_id_only() {
        let invited = MemberInfo {
            invitation: Some(Invitation { id: 7, votes: true }),
            ..at("new:1")
        };
        assert!(invited.is_awaited(MemberId(7)) && !invited.is_awaited(MemberId(8)));
        assert!(!at("new:1").is_awaited(MemberId(7)));
        let said = MemberInfo {
            client_urls: vec!["http://new:2".to_owned()],
            ..at("new:1")
        };
        let corrected = invited.corrected(&said).unwrap();
        assert_eq!(
            (corrected.invitation, corrected.client_urls),
            (invited.invitation, said.client_urls)
        );
        assert_eq!(invited.moved(at("a:1").addresses()).invitation, invited.invitation);
    }

    #[test]
    fn stored_rows_keep_their_meaning() {
        let member = r#"{"name":"a","peerAddress":"a:1","clientUrls":[]}"#;
        let non_voter = r#"{"name":"a","peerAddress":"a:1","clientUrls":[],"wasPromoted":true}"#;
        let invited = r#"{"name":"a","peerAddress":"a:1","clientUrls":[],"invitation":{"id":7,"votes":true}}"#;
        for row in [member, non_voter, invited] {
            let info = MemberInfo::decode(&Bytes::from(row));
            assert_eq!(info.was_promoted, row == non_voter);
            assert_eq!(info.is_awaited(MemberId(7)), row == invited);
            assert_eq!(info.encode(), row);
        }
    }

    #[test]
    fn a_non_voter_that_moves_does_not_become_a_learner() {
        let info = MemberInfo {
            was_promoted: true,
            ..at("old:1")
        };
        assert!(info.corrected(&at("new:1")).unwrap().was_promoted);
        assert!(info.moved(at("new:1").addresses()).was_promoted);
    }

    #[test]
    fn a_members_url_keeps_all_but_its_port() {
        for (url, expected) in [
            ("http://orders-0.orders:2379", "http://orders-0.orders:4001"),
            ("https://10.0.0.1:2379/", "https://10.0.0.1:4001/"),
            ("http://[::1]:2379", "http://[::1]:4001"),
            ("http://[::1]", "http://[::1]:4001"),
            ("http://orders", "http://orders:4001"),
        ] {
            assert_eq!(with_port(url, 4001), expected);
        }
    }
}
