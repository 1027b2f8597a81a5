//! An interface as lines of `subject: fact`, and the changes to it that break its users.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

/// A fact with this prefix restricts users: it may go, and only a new subject may get one. All other facts must stay.
const RESTRICTION: &str = "requires ";
const ENUM: &str = "requires a listed value";
const ENUM_VALUE: &str = "value ";

#[derive(Default)]
pub(super) struct Facts(BTreeSet<(String, String)>);

impl Facts {
    pub(super) fn parse(record: &str) -> Self {
        let mut facts = Self::default();
        for line in record.lines() {
            let (subject, fact) = line.split_once(": ").expect("a line is `subject: fact`");
            facts.add(subject, fact);
        }
        assert!(!facts.0.is_empty(), "the record is empty");
        facts
    }

    pub(super) fn add(&mut self, subject: &str, fact: impl Display) {
        self.0.insert((subject.to_owned(), fact.to_string()));
    }

    pub(super) fn require(&mut self, subject: &str, what: &str) {
        self.add(subject, format!("{RESTRICTION}{what}"));
    }

    pub(super) fn add_enum_value(&mut self, subject: &str, value: impl Display) {
        self.add(subject, ENUM);
        self.add(subject, format!("{ENUM_VALUE}{value}"));
    }

    pub(super) fn breaking_changes(&self, current: &Self) -> Vec<String> {
        let mut changes = Vec::new();
        for (subject, fact) in self.0.difference(&current.0) {
            let any_value = fact.starts_with(ENUM_VALUE) && !current.0.contains(&(subject.clone(), ENUM.to_owned()));
            if !fact.starts_with(RESTRICTION) && !any_value {
                changes.push(format!("{subject}: lost `{fact}`"));
            }
        }
        for (subject, fact) in current.0.difference(&self.0) {
            if fact.starts_with(RESTRICTION) && self.0.iter().any(|(released, _)| released == subject) {
                changes.push(format!("{subject}: now {fact}"));
            }
        }
        changes
    }
}

impl Display for Facts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(subject, fact)| writeln!(f, "{subject}: {fact}"))
    }
}
