//! How full the volume and the keyspaces were in the last day: what forecasts are made from.

use crate::forecast::forecast;
use crate::ring::REMEMBERED_SECONDS;
use althing_admin::Forecast;
use std::collections::BTreeMap;
use std::sync::OnceLock;

/// What one level stands for. No forecast needs more: what is full within an hour has other alerts.
pub(crate) const SLOT_SECONDS: u64 = 15 * 60;
/// As long as a member remembers its samples, so that a day and a night are among them.
const SLOTS: usize = (REMEMBERED_SECONDS / SLOT_SECONDS) as usize;

/// The least and the most that was held within a slot of time.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Level {
    pub(crate) low: f32,
    pub(crate) high: f32,
}

impl Level {
    /// That of a time in which nothing was measured.
    const UNKNOWN: Self = Self {
        low: f32::INFINITY,
        high: f32::NEG_INFINITY,
    };
}

/// What the volume or a keyspace holds now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Space {
    /// The keyspace; empty: the volume.
    pub keyspace: String,
    /// Bytes that it holds, if that is known.
    pub held: Option<u64>,
    /// Bytes that it may hold.
    pub capacity: u64,
}

#[derive(Clone, Debug)]
struct Levels {
    /// The oldest first.
    slots: Vec<Level>,
    /// The number of the newest slot.
    newest: u64,
    capacity: u64,
    /// Whether it is full now. The newest slot also has what was freed since.
    is_full: bool,
    /// Kept until the slots or the capacity change: every status request and scrape asks for all forecasts.
    forecast: OnceLock<Option<Forecast>>,
}

impl Levels {
    fn new() -> Self {
        Self {
            slots: Vec::with_capacity(SLOTS),
            newest: 0,
            capacity: 0,
            is_full: false,
            forecast: OnceLock::new(),
        }
    }

    fn update(&mut self, now: u64, space: &Space) {
        let inputs = |levels: &Self| (levels.newest, levels.slots.last().copied(), levels.capacity);
        let before = inputs(self);
        self.record(now, space.held);
        self.capacity = space.capacity;
        self.is_full = space.held.is_some_and(|held| held >= space.capacity);
        if inputs(self) != before {
            self.forecast.take();
        }
    }

    fn record(&mut self, now: u64, held: Option<u64>) {
        let slot = now / SLOT_SECONDS;
        let passed = if self.slots.is_empty() {
            1
        } else {
            slot.saturating_sub(self.newest)
        };
        for _ in 0..passed.min(SLOTS as u64) {
            if self.slots.len() >= SLOTS {
                self.slots.remove(0);
            }
            self.slots.push(Level::UNKNOWN);
        }
        self.newest = slot;
        if let (Some(level), Some(held)) = (self.slots.last_mut(), held) {
            level.low = level.low.min(held as f32);
            level.high = level.high.max(held as f32);
        }
    }
}

/// How full the volume and the keyspaces of a member were in the last day, in less than 1 KiB each. Times are seconds since its
/// process started.
#[derive(Clone, Debug, Default)]
pub struct Spaces(BTreeMap<String, Levels>);

impl Spaces {
    /// Takes note of what each holds now. Those that are left out are forgotten.
    pub fn record(&mut self, now: u64, spaces: Vec<Space>) {
        let mut before = std::mem::take(&mut self.0);
        for space in spaces {
            let mut levels = before.remove(&space.keyspace).unwrap_or_else(Levels::new);
            levels.update(now, &space);
            self.0.insert(space.keyspace, levels);
        }
    }

    /// Those that will be full, the soonest first.
    #[must_use]
    pub fn forecasts(&self) -> Vec<Forecast> {
        let forecasts = self.0.iter().filter_map(|(keyspace, levels)| {
            let forecast = if levels.is_full {
                Forecast {
                    latest_seconds: Some(0),
                    ..Forecast::default()
                }
            } else {
                let compute = || forecast(&levels.slots, levels.capacity as f64);
                levels.forecast.get_or_init(compute).clone()?
            };
            Some(Forecast {
                keyspace: keyspace.clone(),
                ..forecast
            })
        });
        let mut forecasts: Vec<Forecast> = forecasts.collect();
        forecasts.sort_by_key(|forecast| forecast.seconds);
        forecasts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(keyspace: &str, held: Option<u64>) -> Space {
        Space {
            keyspace: keyspace.to_owned(),
            held,
            capacity: 1000,
        }
    }

    #[test]
    fn the_least_and_the_most_of_each_quarter_of_an_hour_are_kept_for_a_day() {
        let mut levels = Levels::new();
        for (now, held) in [
            (0, Some(5)),
            (60, Some(3)),
            (899, Some(9)),
            (900, None),
            (2700, Some(4)),
        ] {
            levels.record(now, held);
        }
        let level = |low, high| Level { low, high };
        let expected = [level(3.0, 9.0), Level::UNKNOWN, Level::UNKNOWN, level(4.0, 4.0)];
        assert_eq!(levels.slots, expected);
        levels.record(100 * REMEMBERED_SECONDS, Some(7));
        assert_eq!(levels.slots.len(), SLOTS);
        assert_eq!(levels.slots[SLOTS - 2..], [Level::UNKNOWN, level(7.0, 7.0)]);
    }

    #[test]
    fn the_soonest_comes_first_and_a_keyspace_that_was_dropped_is_forgotten() {
        let mut spaces = Spaces::default();
        let names = |spaces: &Spaces| -> Vec<String> {
            let forecasts = spaces.forecasts().into_iter();
            forecasts.map(|forecast| forecast.keyspace).collect()
        };
        for slot in 0..80 {
            let all = vec![
                space("", Some(2 * slot)),
                space("audit", Some(5)),
                space("orders", Some(8 * slot)),
            ];
            spaces.record(slot * SLOT_SECONDS, all);
        }
        assert_eq!(names(&spaces), ["orders", ""]);
        spaces.record(80 * SLOT_SECONDS, vec![space("", Some(160))]);
        assert_eq!(names(&spaces), [""]);
    }

    #[test]
    fn what_was_full_is_not_any_more_once_space_is_freed() {
        let mut spaces = Spaces::default();
        for (now, held, forecasts) in [(0, 1000, 1), (5, 400, 0)] {
            spaces.record(now, vec![space("orders", Some(held))]);
            assert_eq!(spaces.forecasts().len(), forecasts, "{held} bytes of 1000");
        }
    }

    #[test]
    fn each_of_a_thousand_keyspaces_has_its_forecast() {
        let mut spaces = Spaces::default();
        for slot in 0..30 {
            let all = (0..1000).map(|tenant| space(&format!("t{tenant}"), Some(20 * slot)));
            spaces.record(slot * SLOT_SECONDS, all.collect());
        }
        assert_eq!(spaces.forecasts().len(), 1000);
    }

    #[test]
    fn a_forecast_follows_a_new_quota_a_new_level_and_the_time() {
        let (mut asked, mut unasked) = (Spaces::default(), Spaces::default());
        let growth = (0..30).map(|slot| (slot, 20 * slot, 1000));
        let standstill = (30..45).map(|slot| (slot, 580, 2000));
        for (slot, held, capacity) in growth.chain([(29, 580, 2000), (29, 450, 2000)]).chain(standstill) {
            for spaces in [&mut asked, &mut unasked] {
                let space = Space {
                    capacity,
                    ..space("orders", Some(held))
                };
                spaces.record(slot * SLOT_SECONDS, vec![space]);
            }
            assert_eq!(asked.forecasts(), unasked.clone().forecasts(), "slot {slot}");
        }
    }

    #[test]
    fn the_levels_of_a_keyspace_take_less_than_a_kibibyte() {
        let bytes = SLOTS * size_of::<Level>() + size_of::<Levels>();
        assert!(bytes < 1 << 10, "{bytes} bytes");
    }
}
