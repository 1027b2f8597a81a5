//! Decides whether members may change from the release that they run to the declared one: by one minor release at a time,
//! as with etcd.
//!
//! Members of neighbouring minor releases understand each other's messages and log entries, so rolling changes work
//! between them, and need not work over more. A release reads what the release before has written. Whether the
//! release before reads what a release has written, its members say. Patches of a minor release may change in any order.

use std::collections::BTreeMap;
use std::fmt;

use semver::Version;

use crate::Reason;
use crate::model::Held;

/// The earliest release that the operator manages, and from which members are upgraded one by one.
const OLDEST: Version = Version::new(0, 1, 1);

/// A version such as `0.2.1` or `v0.2.0-rc.1`.
fn parse(version: &str) -> Option<Version> {
    Version::parse(version.strip_prefix('v').unwrap_or(version)).ok()
}

/// A prerelease counts as its release.
fn is_outdated(version: &Version) -> bool {
    Version::new(version.major, version.minor, version.patch) < OLDEST
}

/// What a member says of its program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Program {
    /// Its version.
    pub version: String,
    /// The first release that reads what it writes; `None` if the member has not said.
    pub oldest_reader: Option<String>,
}

/// A minor release such as 0.2, without its patches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Minor {
    major: u64,
    minor: u64,
}

impl fmt::Display for Minor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl Minor {
    /// The minor release of a semantic version; `None` for any other text.
    fn of_version(version: &str) -> Option<Self> {
        parse(version).map(|Version { major, minor, .. }| Self { major, minor })
    }

    fn of_image(reference: &str) -> Option<Self> {
        Self::of_version(tag(reference)?)
    }

    /// Whether this release is the next one after `before`. The first release of a major version follows any minor
    /// release of the major version before, because the last of those is not known here.
    fn follows(self, before: Self) -> bool {
        if self.major == before.major {
            before.minor.checked_add(1) == Some(self.minor)
        } else {
            before.major.checked_add(1) == Some(self.major) && self.minor == 0
        }
    }

    /// The next release on the way to `to`.
    fn first_step(self, to: Self) -> Self {
        if self.major == to.major {
            Self {
                minor: self.minor.saturating_add(1),
                ..self
            }
        } else {
            Self {
                major: self.major.saturating_add(1),
                minor: 0,
            }
        }
    }
}

/// The tag of an image reference such as `registry:5000/althing-node:0.2.0@sha256:...`; `None` if it has no tag.
#[must_use]
pub fn tag(reference: &str) -> Option<&str> {
    let named = reference.split('@').next()?;
    let (_, tag) = named.rsplit_once(':')?;
    // A colon before a slash belongs to the port of the registry.
    (!tag.contains('/')).then_some(tag)
}

/// Whether the declared version or the image's tag names a release before 0.2. They differ while lost members start as they ran.
#[must_use]
pub fn is_before_0_2(version: &str, image: &str) -> bool {
    let mut named = Minor::of_version(version).into_iter().chain(Minor::of_image(image));
    named.any(|release| release < Minor { major: 0, minor: 2 })
}

/// Why the declared image must not start now; `None` if it may. `served` is the image that members served with last,
/// and `members` is what they say of their programs.
///
/// An image whose tag is no semantic version is accepted, because its release is not known. If the tag of the `served`
/// image differs from the reported versions, the image has its own version numbers, and every image is accepted. A member
/// that cannot read its volume does not start, so such an image costs one member.
#[must_use]
pub fn held(declared: &str, served: &str, members: &[Program]) -> Option<Held> {
    let (from, to) = (Minor::of_image(served)?, Minor::of_image(declared)?);
    let running = running(members);
    let own_numbers = !running.is_empty() && !running.contains_key(&from);
    let refused = |message: String| {
        Some(Held {
            reason: Reason::VersionRefused,
            message,
            passes: false,
        })
    };
    let is_old = |version: &str| parse(version).as_ref().is_some_and(is_outdated);
    if own_numbers {
        return None;
    } else if tag(declared).is_some_and(is_old) {
        return refused(format!(
            "releases before {OLDEST} are not supported; declare {OLDEST} or a later one"
        ));
    } else if to == from {
        return None;
    } else if members.iter().any(|member| is_old(&member.version))
        || (members.is_empty() && tag(served).is_some_and(is_old))
    {
        let is_under_way = !tag(served).is_some_and(is_old);
        let message =
            format!("a member runs a release before {OLDEST}, and {to} is declared; upgrade all to {OLDEST} first");
        return refused(message).map(|held| Held {
            passes: is_under_way,
            ..held
        });
    }
    let pending = |still: &Minor| Held {
        reason: Reason::VersionPending,
        message: format!(
            "release {to} is declared, and a member still runs {still}; {to} follows when every member runs {from}"
        ),
        passes: true,
    };
    if to.follows(from) {
        running.keys().next().filter(|oldest| **oldest < from).map(pending)
    } else if to > from {
        let first = from.first_step(to);
        refused(format!(
            "members run release {from}, and {to} is declared: releases cannot be skipped; upgrade to {first} first"
        ))
    } else if let Some(newest) = running.keys().next_back().filter(|newest| **newest > from) {
        Some(pending(newest))
    } else if !is_readable(&running, to) {
        refused(format!(
            "members run release {from}, and {to} may not be able to read what they have written; declare {from} again, or \
             restore a backup into a new cluster"
        ))
    } else if from.follows(to) {
        None
    } else {
        refused(format!(
            "members run release {from}, and {to} is declared: releases cannot be skipped; go back one minor release at a \
             time"
        ))
    }
}

/// The releases that members run, each with the first one that reads what it writes.
fn running(members: &[Program]) -> BTreeMap<Minor, Option<Minor>> {
    let mut running: BTreeMap<Minor, Option<Minor>> = BTreeMap::new();
    for member in members {
        if let Some(release) = Minor::of_version(&member.version) {
            let said = member.oldest_reader.as_deref().and_then(Minor::of_version);
            let oldest_reader = running.entry(release).or_default();
            *oldest_reader = said.max(*oldest_reader);
        }
    }
    running
}

/// Whether release `to` reads what the members have written. Of members that do not say, it does while their upgrade from `to`
/// has not ended.
fn is_readable(running: &BTreeMap<Minor, Option<Minor>>, to: Minor) -> bool {
    let is_unfinished = running.contains_key(&to);
    let mut newer = running.iter().filter(|(release, _)| **release > to);
    !running.is_empty() && newer.all(|(_, oldest_reader)| oldest_reader.map_or(is_unfinished, |oldest| oldest <= to))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reason and the message; empty if the declared tag is accepted. `reported` has the members' versions, some with the
    /// first release that reads what they write: `0.2.0 0.1.1`.
    fn judged(served: &str, reported: &[&str], declared: &str) -> String {
        let image = |tag: &str| format!("registry:5000/team/althing-node:{tag}");
        let program = |said: &&str| {
            let mut words = said.split(' ').map(str::to_owned);
            Program {
                version: words.next().expect("a version"),
                oldest_reader: words.next(),
            }
        };
        let members: Vec<Program> = reported.iter().map(program).collect();
        held(&image(declared), &image(served), &members)
            .map_or_else(String::new, |held| format!("{}: {}", held.reason, held.message))
    }

    #[test]
    fn members_go_up_by_one_minor_release_and_back_as_far_as_their_data_can_be_read() {
        for (served, reported, declared, says) in [
            ("0.1.1", &["0.1.1"][..], "0.1.3", ""),
            ("0.1.3", &["0.1.3"], "0.1.1", ""),
            ("0.1.1", &["0.1.1"], "0.2.0", ""),
            ("0.1.1", &["0.1.1"], "0.2.0-rc.1", ""),
            ("0.1.1", &[], "0.2.0", ""),
            ("0.1.1", &["0.1.1"], "0.4.0", "VersionRefused: members run release 0.1"),
            ("0.1.1", &["0.1.1"], "0.4.0", "upgrade to 0.2 first"),
            ("0.1.1", &[], "0.3.0", "upgrade to 0.2 first"),
            ("0.1.0", &["0.1.0"], "0.1.1", ""),
            ("0.1.0", &["0.1.0"], "0.1.0", "declare 0.1.1 or a later one"),
            ("0.1.1", &["0.1.1"], "0.1.0", "declare 0.1.1 or a later one"),
            ("0.1.0", &["0.1.0"], "0.2.0", "upgrade all to 0.1.1 first"),
            ("0.1.0", &[], "0.2.0", "upgrade all to 0.1.1 first"),
            ("0.1.1", &["0.1.0", "0.1.1"], "0.2.0", "upgrade all to 0.1.1 first"),
            ("0.1.1-dev.g1", &["0.1.1-dev.g1"], "0.2.0", ""),
            ("0.9.2", &["0.9.2"], "1.0.0", ""),
            ("0.9.2", &["0.9.2"], "1.1.0", "upgrade to 1.0 first"),
            // The rollout to 0.2 has begun, and no member has served with 0.2 yet.
            ("0.1.1", &["0.1.1", "0.2.0"], "0.2.0", ""),
            ("0.1.1", &["0.1.1", "0.2.0"], "0.1.1", ""),
            // One member has served with 0.2.
            ("0.2.0", &["0.1.1", "0.2.0"], "0.2.1", ""),
            ("0.2.0", &["0.1.1", "0.2.0"], "0.1.1", ""),
            (
                "0.2.0",
                &["0.1.1", "0.2.0"],
                "0.3.0",
                "VersionPending: release 0.3 is declared, and a member still runs 0.1",
            ),
            // The upgrade has ended.
            ("0.2.0", &["0.2.0"], "0.1.1", "VersionRefused: members run release 0.2"),
            ("0.2.0", &["0.2.0"], "0.1.1", "declare 0.2 again"),
            ("0.3.0", &["0.3.0"], "0.1.1", "declare 0.3 again"),
            ("1.0.0", &["1.0.0"], "0.9.0", "declare 1.0 again"),
            // The members say which release reads what they have written. A silent one runs the same release as the others.
            ("0.2.0", &["0.2.0 0.1.1"], "0.1.1", ""),
            ("0.2.0", &["0.2.0 0.1.1+90313641"], "0.1.1", ""),
            ("0.2.0", &["0.2.0 0.1.1", "0.2.0"], "0.1.1", ""),
            ("0.2.0", &["0.2.0 0.2.0"], "0.1.1", "declare 0.2 again"),
            ("0.2.0", &["0.1.1 0.1.1", "0.2.0 0.2.0"], "0.1.1", "declare 0.2 again"),
            ("1.0.0", &["1.0.0 0.9.0"], "0.9.0", ""),
            (
                "0.3.0",
                &["0.3.0 0.1.1"],
                "0.1.1",
                "go back one minor release at a time",
            ),
            // The way back to 0.2 has not ended.
            (
                "0.2.0",
                &["0.2.0 0.1.1", "0.3.0 0.1.1"],
                "0.1.1",
                "VersionPending: release 0.1 is declared, and a member still runs 0.3",
            ),
        ] {
            let told = judged(served, reported, declared);
            assert!(
                told.contains(says) && told.is_empty() == says.is_empty(),
                "{served} to {declared}, {reported:?}: expected `{says}`, was `{told}`"
            );
        }
    }

    #[test]
    fn an_image_whose_release_is_not_known_is_let_through() {
        for (served, declared) in [
            ("latest", "0.4.0"),
            ("0.1.1", "latest"),
            ("0.1.1", "2026-01-31"),
            ("0.1.1", "0.4"),
            ("0.1.1", "build.0.4.0"),
        ] {
            assert_eq!(judged(served, &["0.1.1"], declared), "", "{served} to {declared}");
        }
        // The image has its own version numbers: its program reports 0.1.1.
        assert_eq!(judged("17.2.0", &["0.1.1"], "19.0.0"), "");
    }

    #[test]
    fn a_tag_is_found_between_the_registrys_port_and_the_digest() {
        for (reference, expected) in [
            ("localhost/althing-node:0.1.1", Some("0.1.1")),
            ("r:5000/n:0.1.1@sha256:aa", Some("0.1.1")),
            ("r:5000/n", None),
            ("r/n@sha256:aa", None),
        ] {
            assert_eq!(tag(reference), expected, "{reference}");
        }
    }
}
