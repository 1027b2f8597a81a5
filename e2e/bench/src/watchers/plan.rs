//! The watchers, their keys, and the order of the runs. Pure.

use std::ops::Range;

use super::super::plan;
use super::super::report::System;

/// The events that each stream with watchers that do not read gets before the measurement. The stream's window, the
/// buffers of etcd's gRPC library and its queue for a stream take about 250 of [`FILL_VALUE_BYTES`].
const FILL_EVENTS: usize = 300;
/// Size of the values that fill those buffers.
pub const FILL_VALUE_BYTES: usize = 1024;

/// How many watchers there are and how they are spread. Each watcher that reads has a key of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shape {
    /// All watchers.
    pub watchers: usize,
    /// Connections. The watchers of a connection share a stream, and those that do not read have a second one.
    pub connections: usize,
    /// How many of a hundred watchers do not read; at most half of them.
    pub stuck_percent: usize,
}

impl Shape {
    /// Number of watchers that do not read.
    pub fn stuck(self) -> usize {
        (self.watchers * self.stuck_percent / 100).max(1)
    }

    /// Number of watchers that read, and of keys.
    pub fn readers(self) -> usize {
        self.watchers.saturating_sub(self.stuck()).max(1)
    }

    /// The keys that a connection's readers watch.
    pub fn keys_of_readers(self, connection: usize) -> Vec<usize> {
        self.part(self.readers(), connection).collect()
    }

    /// The keys of a connection's watchers that do not read. A reader watches each of them too.
    pub fn keys_of_stuck(self, connection: usize) -> Vec<usize> {
        self.part(self.stuck(), connection)
            .map(|watcher| self.key_of_stuck(watcher))
            .collect()
    }

    fn key_of_stuck(self, watcher: usize) -> usize {
        watcher * self.readers() / self.stuck()
    }

    /// An equal part of `all` for each connection.
    fn part(self, all: usize, connection: usize) -> Range<usize> {
        all * connection / self.connections..all * (connection + 1) / self.connections
    }

    /// Number of puts that fill the buffers of the watchers that do not read.
    pub fn fill(self) -> usize {
        FILL_EVENTS * self.stuck().min(self.connections)
    }

    /// The key of each of these puts: the watchers that do not read get all their events.
    pub fn fill_key(self, put: usize) -> usize {
        self.key_of_stuck(put % self.stuck())
    }
}

/// A watched key, as long as those of etcd's `benchmark`.
pub fn key(number: usize) -> String {
    format!("althing/bench/watched/{number:010}")
}

/// What a run measures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    /// The system.
    pub system: System,
    /// Whether there are also watchers that do not read.
    pub stuck: bool,
}

/// The runs of a round, in their order.
pub fn turns(systems: &[System], round: usize) -> Vec<Turn> {
    let runs = [false, true]
        .into_iter()
        .flat_map(|stuck| systems.iter().map(move |&system| Turn { system, stuck }));
    plan::turns(&runs.collect::<Vec<_>>(), round)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::super::plan::KEY_BYTES;
    use super::*;

    const SHAPES: [Shape; 3] = [
        Shape {
            watchers: 10_000,
            connections: 100,
            stuck_percent: 10,
        },
        Shape {
            watchers: 37,
            connections: 4,
            stuck_percent: 50,
        },
        Shape {
            watchers: 2,
            connections: 1,
            stuck_percent: 1,
        },
    ];

    #[test]
    fn each_key_has_one_reader_and_at_most_one_watcher_that_does_not_read() {
        for shape in SHAPES {
            let all = |of: &dyn Fn(usize) -> Vec<usize>| (0..shape.connections).flat_map(of).collect::<Vec<_>>();
            let readers = all(&|connection| shape.keys_of_readers(connection));
            assert_eq!(readers, (0..shape.readers()).collect::<Vec<_>>());
            let stuck = all(&|connection| shape.keys_of_stuck(connection));
            assert_eq!(stuck.len() + readers.len(), shape.watchers);
            let distinct: BTreeSet<usize> = stuck.iter().copied().collect();
            assert_eq!(distinct.len(), stuck.len());
            assert!(distinct.iter().all(|key| *key < shape.readers()));
        }
    }

    #[test]
    fn every_stream_that_is_not_read_gets_enough_events_to_fill_its_buffers() {
        for shape in SHAPES {
            let written: Vec<usize> = (0..shape.fill()).map(|put| shape.fill_key(put)).collect();
            for connection in 0..shape.connections {
                let keys = shape.keys_of_stuck(connection);
                let events = written.iter().filter(|key| keys.contains(key)).count();
                // Parts of the watchers are equal up to one.
                assert!(keys.is_empty() || events >= FILL_EVENTS / 2, "{shape:?}: {events}");
            }
        }
    }

    #[test]
    fn all_runs_take_place_in_each_round_and_the_last_ones_come_first_in_the_next() {
        let (first, mut second) = (turns(&System::BOTH, 1), turns(&System::BOTH, 2));
        assert_eq!(first.len(), 4);
        assert_ne!(first, second);
        second.reverse();
        assert_eq!(first, second);
    }

    #[test]
    fn watched_keys_are_as_long_as_those_of_other_benchmarks() {
        assert_eq!(key(9_999).len(), KEY_BYTES);
    }
}
