//! Decides which layout owns a keyspace or port, if several layouts of a cluster claim it: the oldest.

use std::collections::BTreeMap;

use althing_admin::tenants::TenantList;

use super::Obstacle;
use crate::Reason;

/// The keyspace and port that a layout claims.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LayoutClaim {
    /// The layout's name.
    pub layout: String,
    /// Its uid, which tells it from an earlier layout of this name; empty on a laptop, where no object needs it.
    pub uid: String,
    /// Its creation time in seconds. The names decide between layouts of the same second.
    pub born: i64,
    /// The keyspace.
    pub keyspace: String,
    /// The port, if it claims one.
    pub port: Option<u16>,
}

/// Why another layout owns the claimed keyspace or port; `None` if none does.
#[must_use]
pub fn taken(layout: &str, claims: &[LayoutClaim]) -> Option<Obstacle> {
    let mine = claims.iter().find(|claim| claim.layout == layout)?;
    let elders = || {
        claims
            .iter()
            .filter(|other| (other.born, &other.layout) < (mine.born, &mine.layout))
    };
    if let Some(elder) = elders().find(|elder| elder.keyspace == mine.keyspace) {
        return Some(Obstacle {
            reason: Reason::KeyspaceTaken,
            message: format!(
                "keyspace {} has the older ShardLayout {elder} already; change {elder} instead, or name another keyspace here",
                mine.keyspace,
                elder = elder.layout
            ),
            stuck: true,
        });
    }
    let port = mine.port?;
    elders().find(|elder| elder.port == Some(port)).map(|elder| Obstacle {
        reason: Reason::PortTaken,
        message: format!(
            "spec.port {port} is the older ShardLayout {}'s already; write another port",
            elder.layout
        ),
        stuck: true,
    })
}

/// The claims that compete with a layout's. None does for the port of its tenant, also of a deleted one: its clients have that address.
pub fn rivals<'a>(
    own: &LayoutClaim,
    claims: impl Iterator<Item = &'a LayoutClaim>,
    tenants: &TenantList,
) -> Vec<LayoutClaim> {
    let held = tenants.named(&own.keyspace).and_then(|tenant| tenant.port);
    let is_contested = own.port.is_some() && own.port != held;
    let competes = |other: &&LayoutClaim| other.keyspace == own.keyspace || (is_contested && other.port == own.port);
    claims.filter(competes).cloned().collect()
}

/// Each claim, with the reason that [`taken`] gives, in one pass.
fn judged(claims: &[LayoutClaim]) -> impl Iterator<Item = (&LayoutClaim, Option<Reason>)> {
    let mut youngest_first: Vec<&LayoutClaim> = claims.iter().collect();
    youngest_first.sort_by(|one, other| (other.born, &other.layout).cmp(&(one.born, &one.layout)));
    let (mut keyspaces, mut ports) = (BTreeMap::new(), BTreeMap::new());
    for claim in youngest_first {
        keyspaces.insert(&claim.keyspace, &claim.layout);
        ports.insert(claim.port, &claim.layout);
    }
    claims.iter().map(move |claim| {
        let reason = if *keyspaces[&claim.keyspace] != claim.layout {
            Some(Reason::KeyspaceTaken)
        } else {
            (claim.port.is_some() && *ports[&claim.port] != claim.layout).then_some(Reason::PortTaken)
        };
        (claim, reason)
    })
}

/// The claims of the layouts that own what they claim.
pub fn owners(claims: &[LayoutClaim]) -> impl Iterator<Item = &LayoutClaim> {
    judged(claims).filter_map(|(claim, taken)| taken.is_none().then_some(claim))
}

/// The keyspaces with a port, and their ports, for the cluster's Service. `served` says which keyspace members serve at a port.
/// It stays so until that keyspace gives the port up, also if its layout is deleted, and clients of another one would get its
/// data.
#[must_use]
pub fn ports(claims: &[LayoutClaim], served: &BTreeMap<u16, String>) -> Vec<(String, u16)> {
    let published = judged(claims).filter_map(|(claim, taken)| {
        let port = claim.port?;
        let served = served.get(&port).map(|keyspace| *keyspace == claim.keyspace);
        let has_port = match taken {
            None => served.unwrap_or(true),
            Some(reason) => reason == Reason::PortTaken && served.unwrap_or(false),
        };
        has_port.then(|| (claim.keyspace.clone(), port))
    });
    let mut ports: Vec<(String, u16)> = published.collect();
    ports.sort_unstable();
    ports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(layout: &str, born: i64, keyspace: &str, port: Option<u16>) -> LayoutClaim {
        LayoutClaim {
            layout: layout.into(),
            uid: String::new(),
            born,
            keyspace: keyspace.into(),
            port,
        }
    }

    #[test]
    fn the_oldest_layout_has_the_keyspace_and_the_port() {
        let claims = [
            claim("b", 2, "default", None),
            claim("a", 3, "default", None),
            claim("c", 1, "audit", Some(2479)),
            claim("d", 1, "events", Some(2479)),
            claim("e", 9, "jobs", Some(2579)),
        ];
        let reason = |layout| taken(layout, &claims).map(|obstacle| obstacle.reason);
        assert_eq!(
            ["a", "b", "c", "d", "e", "z"].map(reason),
            [
                Some(Reason::KeyspaceTaken),
                None,
                None,
                Some(Reason::PortTaken),
                None,
                None
            ]
        );
        assert_eq!(
            ports(&claims, &BTreeMap::new()),
            [("audit".into(), 2479), ("jobs".into(), 2579)]
        );
    }

    #[test]
    fn a_port_is_published_for_the_keyspace_that_members_serve_there() {
        let claims = [
            claim("old", 1, "audit", Some(2479)),
            claim("new", 2, "events", Some(2479)),
            claim("later", 3, "jobs", Some(2579)),
        ];
        // `audit` wants the port of `events`, and the layout of `left` is gone.
        let served: BTreeMap<u16, String> = [(2479, "events".to_owned()), (2579, "left".to_owned())].into();
        assert_eq!(ports(&claims, &served), [("events".to_owned(), 2479)]);
    }

    #[test]
    fn a_refused_layout_names_the_layout_to_change() {
        let claims = [claim("old", 1, "audit", None), claim("new", 2, "audit", None)];
        let message = taken("new", &claims).expect("taken").message;
        assert!(
            message.contains("keyspace audit has the older ShardLayout old"),
            "{message}"
        );
    }
}
