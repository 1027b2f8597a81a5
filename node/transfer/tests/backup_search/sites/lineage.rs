//! The states of one tenant, and which of them a keyspace may serve. Pure, and without the product's code.
//!
//! Each write names the state that it follows, so the states form a tree. It branches only where two homes have taken writes.

use std::collections::{BTreeMap, BTreeSet};

use super::Outcome;
use crate::count;

/// A reported time is exact to so many seconds.
const EXACT_TO_SECONDS: u64 = 5;
/// The key whose value is the number of the state.
pub(super) const HEAD: &str = "head";

pub(super) type Keys = BTreeMap<String, String>;

/// A keyspace of a cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Place {
    pub(super) site: usize,
    pub(super) cluster: String,
    pub(super) keyspace_id: u32,
}

/// What a keyspace has served.
#[derive(Debug)]
struct Tenure {
    place: Place,
    first_revision: i64,
    /// Each state that a client has seen there, with its revision and the time.
    seen: Vec<(usize, i64, u64)>,
    /// The newest of them that was in the bucket before a forced order, and that was reported as saved at any time.
    saved: usize,
    reported: Option<usize>,
    /// Whether an order has taken it. What it saves afterwards is not owed, also if another order follows.
    is_given_up: bool,
}

impl Tenure {
    fn tip(&self) -> usize {
        self.seen.last().unwrap().0
    }
}

pub(super) struct Lineage {
    /// Each with its parent. The first is the empty one.
    states: Vec<(usize, Keys)>,
    /// In their order.
    tenures: Vec<Tenure>,
    /// The sites that a forced order has taken it from since it has last had one home.
    pub(super) ousted: BTreeSet<usize>,
    /// Tells its values from those of an earlier tenant of the name.
    birth: String,
}

impl Lineage {
    pub(super) fn new(birth: String) -> Self {
        Self {
            states: vec![(0, Keys::new())],
            tenures: Vec::new(),
            ousted: BTreeSet::new(),
            birth,
        }
    }

    fn descends(&self, mut state: usize, ancestor: usize) -> bool {
        while state > ancestor {
            state = self.states[state].0;
        }
        state == ancestor
    }

    pub(super) fn home(&self) -> Option<&Place> {
        Some(&self.tenures.last()?.place)
    }

    /// Whether it is at this site, or nowhere yet, and was not loaded from backups there.
    pub(super) fn needs_own_backup(&self, site: usize) -> bool {
        match &self.tenures[..] {
            [] => true,
            [only] => only.place.site == site,
            [.., before, last] => last.place.site == site && before.place.site == site,
        }
    }

    pub(super) fn writes_at_home(&self) -> usize {
        self.tenures.last().map_or(0, |tenure| tenure.seen.len())
    }

    /// A state to write: its number, the keys to put, and the one to delete.
    pub(super) fn propose(&mut self, parent: usize) -> (usize, [(String, String); 2], String) {
        let (state, mut keys) = (self.states.len(), self.states[parent].1.clone());
        let puts = [
            (HEAD.to_owned(), state.to_string()),
            (format!("k{}", state % 7), format!("{} {state}", self.birth)),
        ];
        let deleted = format!("k{}", (state + 3) % 7);
        keys.extend(puts.clone());
        keys.remove(&deleted);
        self.states.push((parent, keys));
        (state, puts, deleted)
    }

    pub(super) fn acknowledge(&mut self, place: &Place, state: usize, revision: i64, time: u64) {
        if let Some(tenure) = self.tenures.iter_mut().find(|tenure| tenure.place == *place) {
            tenure.seen.push((state, revision, time));
        }
    }

    /// Judges a linearizable read, and returns its state. `None`: a former home has answered, whose first read comes too late to judge.
    pub(super) fn read(&mut self, place: &Place, keys: &Keys, revision: i64, time: u64) -> Option<usize> {
        let state = keys.get(HEAD).map_or(0, |head| head.parse().unwrap());
        let written = self.states.get(state).map(|(_, keys)| keys);
        assert_eq!(
            Some(keys),
            written,
            "{} was never so, but {place:?} serves that",
            self.birth
        );
        let says = |what: &str| {
            format!(
                "{}: {place:?} serves state {state}, {what}\n{:?}",
                self.birth,
                self.tenures.last()
            )
        };
        if let Some(position) = self.tenures.iter().position(|tenure| tenure.place == *place) {
            assert!(
                self.descends(state, self.tenures[position].tip()),
                "{}",
                says("which lacks its own write")
            );
            if position + 1 < self.tenures.len() {
                assert!(self.ousted.contains(&place.site), "{}", says("beside a later home"));
                count(Outcome::TwoHomesAfterForce);
            }
            self.acknowledge(place, state, revision, time);
            return Some(state);
        }
        if let Some(last) = self.tenures.last() {
            if revision < last.first_revision {
                assert!(self.ousted.contains(&place.site), "{}", says("at an earlier revision"));
                return None;
            }
            let is_whole = self.descends(state, last.tip());
            if self.ousted.contains(&last.place.site) {
                assert!(
                    self.descends(state, last.saved),
                    "{}",
                    says("which is older than the newest saved one")
                );
                count(if is_whole {
                    Outcome::ForcedWithoutLoss
                } else {
                    Outcome::ForcedWithLoss
                });
            } else {
                assert!(
                    is_whole && revision > last.seen.last().unwrap().1,
                    "{}",
                    says("and has lost a write")
                );
                if last.place.site != place.site {
                    let returns = self.tenures.iter().any(|tenure| tenure.place.cluster == place.cluster);
                    count(if returns {
                        Outcome::FailedBack
                    } else {
                        Outcome::HandedOver
                    });
                }
            }
        }
        // Until it has a backup of its own, that of the keyspace before stands for it. A move's last changes may not be in that.
        let before = self
            .tenures
            .last()
            .filter(|last| last.place.site == place.site && !self.ousted.contains(&place.site));
        self.tenures.push(Tenure {
            saved: before.map_or(if self.tenures.is_empty() { 0 } else { state }, |before| before.saved),
            place: place.clone(),
            first_revision: revision,
            seen: vec![(state, revision, time)],
            reported: None,
            is_given_up: false,
        });
        Some(state)
    }

    /// The bucket has its home's keys up to this revision.
    pub(super) fn note_saved(&mut self, place: &Place, revision: i64) {
        if let Some(tenure) = self.tenures.iter_mut().find(|tenure| tenure.place == *place)
            && !std::mem::replace(&mut tenure.is_given_up, true)
            && let Some((state, ..)) = tenure.seen.iter().rfind(|(_, at, _)| *at <= revision)
        {
            tenure.saved = *state;
        }
    }

    /// A continuous backup says that a keyspace can be restored to this time.
    pub(super) fn note_reported(&mut self, place: &Place, until: u64) {
        if let Some(tenure) = self.tenures.iter_mut().find(|tenure| tenure.place == *place) {
            let saved = tenure.seen.iter().rfind(|(.., time)| time + EXACT_TO_SECONDS <= until);
            tenure.reported = tenure.reported.max(saved.map(|(state, ..)| *state));
        }
    }

    /// Call this when it has one home.
    pub(super) fn settle(&mut self) {
        for [before, next] in self.tenures.array_windows() {
            if let Some(reported) = before.reported {
                let first = next.seen[0].0;
                assert!(
                    self.descends(first, reported),
                    "{}: {next:?} lacks the reported state {reported} of {before:?}",
                    self.birth
                );
                if self.ousted.contains(&before.place.site) {
                    count(Outcome::ReportedSaveKept);
                }
            }
        }
        self.ousted.clear();
        self.tenures.iter_mut().for_each(|tenure| tenure.is_given_up = false);
    }
}
