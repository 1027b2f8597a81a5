//! `spec.cron` and `spec.timeZone` of a schedule.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// A cron expression of five fields, in a time zone.
#[derive(Clone, Debug)]
pub struct CronSchedule {
    cron: Cron,
    zone: TimeZone,
}

impl CronSchedule {
    /// Parses it; UTC without a zone.
    ///
    /// # Errors
    /// Names the wrong field.
    pub fn parse(expression: &str, zone: Option<&str>) -> Result<Self, String> {
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed);
        let cron = parser.sloppy_ranges(true).build().parse(expression);
        let cron = cron.map_err(|error| format!("spec.cron must have five fields, such as \"30 2 * * *\": {error}"))?;
        let name = zone.unwrap_or("UTC");
        let zone = TimeZone::get(name);
        let zone = zone.map_err(|_| format!("spec.timeZone: {name:?} is no IANA name such as Europe/Berlin"))?;
        let schedule = Self { cron, zone };
        match schedule.next_after(Duration::ZERO) {
            Some(_) => Ok(schedule),
            None => Err(format!("spec.cron: {expression:?} matches no date")),
        }
    }

    /// The first match after a time. Both are since 1970.
    #[must_use]
    pub fn next_after(&self, time: Duration) -> Option<Duration> {
        let time = Timestamp::from_second(i64::try_from(time.as_secs()).ok()?).ok()?;
        let local = time.to_zoned_datetime(self.zone.clone());
        let next = self.cron.find_next_occurrence(&local, false).ok()?;
        u64::try_from(next.timestamp().as_second())
            .ok()
            .map(Duration::from_secs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nightly_backup_runs_once_when_the_clocks_change() {
        let nightly = CronSchedule::parse("30 2 * * *", Some("Europe/Berlin")).unwrap();
        let time = |text: &str| Duration::from_secs(text.parse::<Timestamp>().unwrap().as_second().unsigned_abs());
        for (after, next) in [
            ("2026-01-10T12:00:00Z", "2026-01-11T01:30:00Z"),
            // 02:30 does not exist on this day, and twice on the next one.
            ("2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z"),
            ("2026-10-25T00:30:02Z", "2026-10-26T01:30:00Z"),
        ] {
            assert_eq!(nightly.next_after(time(after)), Some(time(next)), "{after}");
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_field() {
        for (expression, zone, says) in [
            ("0 0 2 * * *", None, "five fields"),
            ("61 2 * * *", None, "spec.cron"),
            ("*/0 * * * *", None, "spec.cron"),
            ("0 0 30 2 *", None, "matches no date"),
            ("@daily", Some("Berlin"), "spec.timeZone"),
        ] {
            let refusal = CronSchedule::parse(expression, zone).unwrap_err();
            assert!(refusal.contains(says), "{expression}: {refusal}");
        }
    }
}
