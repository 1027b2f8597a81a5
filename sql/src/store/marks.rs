//! Revisions with their times. Members note now and then which revision is the newest, as far back as a keyspace retains its
//! history. Backups have such notes too. Pure.

use crate::error::Error;
use crate::filter::Position;
use althing_admin::retention::Mark;
use chrono::{DateTime, Utc};

/// What members have noted, oldest first. The retained history begins with it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Marks(pub(super) Vec<Mark>);

/// In seconds since 1970.
pub(super) fn seconds(time: DateTime<Utc>) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or_default()
}

impl Marks {
    /// The newest revision at a time, as it was noted last before.
    pub(super) fn at(&self, time: DateTime<Utc>) -> Result<i64, Error> {
        let found = self.0.iter().rfind(|mark| mark.time <= seconds(time));
        // A history that begins with an empty keyspace lacks nothing.
        let found = found.or(self.0.first().filter(|first| first.revision <= i64::FIRST));
        found.map(|mark| mark.revision).ok_or_else(|| {
            let begin = self.0.first().and_then(|mark| i64::try_from(mark.time).ok());
            Error::BeforeHistory {
                begin: begin.and_then(|begin| DateTime::from_timestamp(begin, 0)),
            }
        })
    }

    /// A revision that has all changes until a time; `None`: nothing was noted since.
    pub(super) fn after(&self, time: DateTime<Utc>) -> Option<i64> {
        // A mark names only its second, and may be from the very beginning of it.
        let until = seconds(time) + u64::from(time.timestamp_subsec_nanos() > 0);
        let next = self.0.partition_point(|mark| mark.time < until);
        self.0.get(next).map(|mark| mark.revision)
    }

    /// When there was a revision at the latest, in seconds since 1970; `None`: nothing was noted before it, or since.
    pub(crate) fn time_of(&self, revision: i64) -> Option<i64> {
        let next = self.0.partition_point(|mark| mark.revision < revision);
        // What the first mark has may be much older than the mark.
        let mark = self.0.get(next).filter(|_| next > 0);
        mark.and_then(|mark| i64::try_from(mark.time).ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(seconds: i64) -> DateTime<Utc> {
        DateTime::from_timestamp(seconds, 0).unwrap()
    }

    #[test]
    fn a_time_is_a_revision_and_a_revision_has_a_time() {
        let noted = [(100, 5), (200, 9)].map(|(time, revision)| Mark { time, revision });
        let marks = Marks(noted.into());
        // A time, the newest revision then, and one that has all changes until then.
        for (seconds, at, after) in [
            (99, None, Some(5)),
            (100, Some(5), Some(5)),
            (150, Some(5), Some(9)),
            (200, Some(9), Some(9)),
            (201, Some(9), None),
        ] {
            let found = (marks.at(time(seconds)).ok(), marks.after(time(seconds)));
            assert_eq!(found, (at, after), "{seconds}");
        }
        let within_the_second = DateTime::from_timestamp_millis(100_700).unwrap();
        assert_eq!(marks.after(within_the_second), Some(9));
        for (revision, seconds) in [(5, None), (6, Some(200)), (9, Some(200)), (10, None)] {
            assert_eq!(marks.time_of(revision), seconds, "{revision}");
        }
        let error = marks.at(time(-1)).unwrap_err().to_string();
        assert!(error.contains("begins at 1970-01-01 00:01:40 UTC"), "{error}");
    }

    #[test]
    fn before_the_first_mark_only_an_empty_keyspace_is_known() {
        let empty = Marks(vec![Mark { time: 100, revision: 1 }]);
        assert_eq!(empty.at(time(5)).ok(), Some(1));
        let error = Marks::default().at(time(100)).unwrap_err().to_string();
        assert!(error.contains("begins now"), "{error}");
    }
}
