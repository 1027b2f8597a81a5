//! Points in the history of the store. Pure.

use chrono::{DateTime, Utc};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::logical_expr::Expr;
use datafusion::scalar::ScalarValue;

/// When something was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    Revision(i64),
    Time(DateTime<Utc>),
}

impl Moment {
    /// What an argument in SQL means: `123`, `'2026-01-31T12:00:00Z'` or `now() - interval '1 hour'`.
    pub(crate) fn of(argument: &Expr) -> Option<Moment> {
        let Expr::Literal(value, _) = argument else { return None };
        if let ScalarValue::Int64(revision) = value {
            return revision.filter(|revision| *revision > 0).map(Moment::Revision);
        }
        // As with a cast in SQL, a time without a zone is in UTC.
        let is_time = value.try_as_str().is_some() || value.data_type().is_temporal();
        let time = value.cast_to(&DataType::Timestamp(TimeUnit::Nanosecond, None));
        let (true, Ok(ScalarValue::TimestampNanosecond(Some(nanos), _))) = (is_time, time) else {
            return None;
        };
        Some(Moment::Time(DateTime::from_timestamp_nanos(nanos)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::lit;

    #[test]
    fn a_moment_is_a_revision_or_a_time() {
        assert_eq!(Moment::of(&lit(123_i64)), Some(Moment::Revision(123)));
        let noon = Moment::of(&lit("1970-01-01T12:00:00Z"));
        assert_eq!(noon, DateTime::from_timestamp(12 * 3600, 0).map(Moment::Time));
        assert_eq!(noon, Moment::of(&lit("1970-01-01T14:00:00+02:00")));
        assert_eq!(noon, Moment::of(&lit("1970-01-01 12:00:00")));
        for argument in [
            lit(0_i64),
            lit("yesterday"),
            lit(1.5),
            Expr::Literal(ScalarValue::Null, None),
        ] {
            assert_eq!(Moment::of(&argument), None, "{argument}");
        }
    }
}
