//! Translates revisions and leases between a program and one server.

use super::answer::{Answer, Part};
use super::program::{Field, Step};

/// Distance from the newest revision to those that stand for revisions that do not exist yet.
const FUTURE: i64 = 1 << 40;

/// A lease that no server has: it stands for one that the server has not chosen yet.
const NO_LEASE: i64 = 4_444_444_444_444_444_444;

/// What a program's numbers mean at one server.
#[derive(Clone, Debug, Default)]
pub(super) struct Numbers {
    /// The revision of the empty keyspace at the program's start, and then those of its writes.
    revisions: Vec<i64>,
    /// Whether revisions have gaps, as in a keyspace of several shards. Otherwise only the first one is kept.
    gaps: bool,
    /// Leases whose ids the server chose.
    leases: Vec<i64>,
}

impl Numbers {
    /// For a program that begins at this revision.
    pub(super) fn since(revision: i64, gaps: bool) -> Self {
        Self {
            revisions: vec![revision],
            gaps,
            leases: Vec::new(),
        }
    }

    /// Says which revision the server gave to a write.
    pub(super) fn learn(&mut self, number: i64, revision: i64) {
        if self.is_future(number) {
            self.revisions.push(revision);
        }
    }

    /// Adds a lease whose id the server chose.
    pub(super) fn add_lease(&mut self, lease: i64) {
        self.leases.push(lease);
    }

    /// Whether it is not known yet which revision the server will give to this one.
    pub(super) fn is_future(&self, number: i64) -> bool {
        self.gaps && usize::try_from(number).is_ok_and(|number| number > self.revisions.len())
    }

    fn at_server(&self, number: i64) -> i64 {
        let (Some(first), Some(last)) = (self.revisions.first(), self.revisions.last()) else {
            return number;
        };
        if number <= 0 {
            // No revision, or none that a server could have.
            return number;
        }
        if !self.gaps {
            return first.saturating_add(number - 1);
        }
        let known = usize::try_from(number - 1)
            .ok()
            .and_then(|index| self.revisions.get(index));
        known.copied().unwrap_or((last + FUTURE).saturating_add(number))
    }

    /// The number in the program of a server's revision.
    pub(super) fn in_program(&self, revision: i64) -> i64 {
        let Some(first) = self.revisions.first().filter(|_| revision != 0) else {
            return revision;
        };
        if !self.gaps {
            return revision - first + 1;
        }
        let known = self.revisions.partition_point(|known| *known <= revision);
        i64::try_from(known).expect("invariant: a program has few writes")
    }

    fn lease_at_server(&self, lease: i64) -> i64 {
        if lease >= 0 {
            return lease;
        }
        let chosen = usize::try_from(-(lease + 1)).ok();
        let chosen = chosen.and_then(|index| self.leases.get(index));
        chosen.copied().unwrap_or(NO_LEASE)
    }

    fn lease_in_program(&self, lease: i64) -> i64 {
        let index = self.leases.iter().position(|chosen| *chosen == lease);
        let index = index.and_then(|index| i64::try_from(index).ok());
        index.map_or(lease, |index| -1 - index)
    }

    /// A step as this server must get it.
    pub(super) fn asked(&self, step: &Step) -> Step {
        let mut step = step.clone();
        step.visit(&mut |name, field| match field {
            Field::Revision(revision) => *revision = self.at_server(*revision),
            Field::Lease(lease) => *lease = self.lease_at_server(*lease),
            // With several shards, the header of a serializable answer has the revision of the shard that is furthest
            // behind.
            Field::Flag(flag) if self.gaps && name == "serializable" => *flag = false,
            Field::Bytes(_) | Field::Number(_) | Field::Flag(_) | Field::Choice(..) | Field::Choices(..) => {}
        });
        step
    }

    /// Makes an answer of this server comparable.
    pub(super) fn translate(&self, answer: &mut Answer) {
        answer.visit(&mut |part| match part {
            Part::Header(header) => {
                (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
                header.revision = self.in_program(header.revision);
            }
            Part::Key(key) => {
                key.create_revision = self.in_program(key.create_revision);
                key.mod_revision = self.in_program(key.mod_revision);
                key.lease = self.lease_in_program(key.lease);
            }
            Part::Revision(revision) => *revision = self.in_program(*revision),
            Part::Lease(lease) => *lease = self.lease_in_program(*lease),
        });
        answer.settle();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_without_gaps_count_from_the_start_of_the_program() {
        let numbers = Numbers::since(100, false);
        assert_eq!([1, 2, 50].map(|number| numbers.at_server(number)), [100, 101, 149]);
        assert_eq!([100, 101, 149].map(|revision| numbers.in_program(revision)), [1, 2, 50]);
        assert_eq!(
            [0, -3, i64::MAX].map(|number| numbers.at_server(number)),
            [0, -3, i64::MAX]
        );
        assert_eq!(numbers.in_program(0), 0);
    }

    #[test]
    fn revisions_with_gaps_are_those_that_the_server_gave_to_the_writes() {
        let mut numbers = Numbers::since(100, true);
        numbers.learn(2, 107);
        numbers.learn(2, 109);
        numbers.learn(3, 112);
        assert_eq!([1, 2, 3].map(|number| numbers.at_server(number)), [100, 107, 112]);
        assert_eq!(
            [100, 107, 111, 112, 200].map(|revision| numbers.in_program(revision)),
            [1, 2, 2, 3, 3]
        );
        assert!(numbers.is_future(4) && !numbers.is_future(3));
        assert!(numbers.at_server(4) > 1 << 40);
    }

    #[test]
    fn leases_below_zero_are_those_that_the_server_chose() {
        let mut numbers = Numbers::default();
        numbers.add_lease(777);
        assert_eq!(
            [5, -1, -2, i64::MIN].map(|lease| numbers.lease_at_server(lease)),
            [5, 777, NO_LEASE, NO_LEASE]
        );
        assert_eq!([5, 777].map(|lease| numbers.lease_in_program(lease)), [5, -1]);
    }
}
