//! All rules that can be broken on purpose: those of production code (`althing_raft::mutant`) and those of the
//! simulated I/O layer around it.
//!
//! A search that finds no bug proves something only if it finds bugs that exist. So every rule can be broken, and a
//! test checks that the simulator notices each.

use crate::profile::Profile;
use althing_raft::mutant::Mutant as CoreMutant;
use std::fmt;
use std::str::FromStr;

/// A rule of the I/O layer that the simulator breaks on purpose. Production code stays as it is: what is broken lies
/// between multi-Raft and the simulated disks, network and clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sabotage {
    /// `Written` is reported before the sync.
    AckBeforeSync,
    /// Reads are answered from the local state, without a read index.
    ReadWithoutIndex,
    /// A restart forgets term and vote.
    ForgetVote,
    /// The network delivers forwarded proposals twice.
    DuplicateForward,
    /// A wiped machine comes back under its old member id.
    SameIdAfterWipe,
    /// One machine skips a command now and then.
    SkipCommand,
    /// Syncs do nothing, and report success.
    LyingDisk,
}

impl Sabotage {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::AckBeforeSync,
        Self::ReadWithoutIndex,
        Self::ForgetVote,
        Self::DuplicateForward,
        Self::SameIdAfterWipe,
        Self::SkipCommand,
        Self::LyingDisk,
    ];
}

/// A broken rule of either kind. Its name is the same on the command line, in tables and in regression files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// In production code.
    Core(CoreMutant),
    /// In the simulated shell.
    Shell(Sabotage),
}

impl Mutant {
    /// Every mutant.
    pub fn all() -> impl Iterator<Item = Self> {
        let core = CoreMutant::ALL.iter().copied().map(Self::Core);
        core.chain(Sabotage::ALL.into_iter().map(Self::Shell))
    }

    /// Whether it breaks a rule of hibernation, which scripted tests cover too (`crate::many_groups`).
    #[must_use]
    pub fn of_hibernation(self) -> bool {
        matches!(self, Self::Core(core) if core.of_hibernation())
    }

    /// The profile in which the simulator notices it.
    #[must_use]
    pub fn profile(self) -> Profile {
        match self {
            Self::Core(core) if core.of_leases() => Profile::LeaseHeavy,
            Self::Core(core) if core.of_waiting() => Profile::HotKeys,
            Self::Core(core) if core.of_tenants() => Profile::Tenants,
            Self::Core(core) if core.of_shards() => Profile::Shards,
            Self::Core(_) | Self::Shell(_) => Profile::Swarm,
        }
    }
}

impl fmt::Display for Mutant {
    /// The variant's name in lower case with hyphens.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Core(mutant) => format!("{mutant:?}"),
            Self::Shell(sabotage) => format!("{sabotage:?}"),
        };
        let mut text = String::new();
        for letter in name.chars() {
            if letter.is_uppercase() && !text.is_empty() {
                text.push('-');
            }
            text.push(letter.to_ascii_lowercase());
        }
        f.pad(&text)
    }
}

/// No mutant has this name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("there is no mutant {0:?}")]
pub struct UnknownMutant(String);

impl FromStr for Mutant {
    type Err = UnknownMutant;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::all()
            .find(|mutant| mutant.to_string() == name)
            .ok_or_else(|| UnknownMutant(name.to_owned()))
    }
}

/// While this value exists, the production code on this thread has one rule broken, or none. The rule is restored even
/// if the run panics.
#[derive(Debug)]
pub(crate) struct Broken(());

impl Broken {
    pub(crate) fn by(mutant: Option<Mutant>) -> Self {
        CoreMutant::set(match mutant {
            Some(Mutant::Core(core)) => Some(core),
            Some(Mutant::Shell(_)) | None => None,
        });
        Self(())
    }
}

impl Drop for Broken {
    fn drop(&mut self) {
        CoreMutant::set(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_mutant_has_a_name_of_its_own_and_is_found_by_it() {
        let names: BTreeSet<String> = Mutant::all().map(|mutant| mutant.to_string()).collect();
        assert_eq!(names.len(), Mutant::all().count());
        for mutant in Mutant::all() {
            assert_eq!(mutant.to_string().parse(), Ok(mutant));
        }
        assert!(names.contains("commit-earlier-term"), "{names:?}");
        assert!("nonsense".parse::<Mutant>().is_err());
    }

    #[test]
    fn a_broken_rule_is_mended_after_a_run_and_after_a_panic() {
        let rule = CoreMutant::CommitEarlierTerm;
        {
            let _broken = Broken::by(Some(Mutant::Core(rule)));
            assert!(rule.active());
        }
        assert!(!rule.active());
        let panic = std::panic::catch_unwind(|| {
            let _broken = Broken::by(Some(Mutant::Core(rule)));
            panic!("on purpose");
        });
        assert!(panic.is_err() && !rule.active());
    }
}
