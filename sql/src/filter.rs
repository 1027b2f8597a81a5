//! What the filters of a question say about keys and revisions: intervals that the store can read instead of everything.
//! Pure.

use datafusion::logical_expr::expr::{Between, InList, Like};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown};
use datafusion::scalar::ScalarValue;

/// A key, or any text of which the store's order is that of its bytes.
pub(crate) type Key = Vec<u8>;

/// What is in an interval: keys, or revisions.
pub(crate) trait Position: Clone + Ord {
    /// Before all others.
    const FIRST: Self;

    /// The one after this.
    #[must_use]
    fn next(&self) -> Self;

    /// What a literal of SQL names.
    fn of(literal: &ScalarValue) -> Option<Self>;

    /// What a pattern of LIKE lets through.
    fn like(_pattern: &str) -> Option<Part<Self>> {
        None
    }
}

impl Position for Key {
    const FIRST: Self = Vec::new();

    fn next(&self) -> Self {
        [self.as_slice(), b"\0"].concat()
    }

    fn of(literal: &ScalarValue) -> Option<Self> {
        // A key that is no text is shown as `\x` and digits, and the store does not have it under that name.
        let text = literal.try_as_str().flatten()?;
        (!text.starts_with("\\x")).then(|| Self::from(text))
    }

    fn like(pattern: &str) -> Option<Part<Self>> {
        // The pattern may mean keys that are shown as `\x` and digits.
        if pattern.starts_with(r"\\") {
            return None;
        }
        let (mut prefix, mut letters) = (String::new(), pattern.chars());
        let exact = loop {
            match letters.next() {
                None => return Some(Part::exactly(Interval::one(prefix.into()))),
                Some('%') => break letters.as_str().is_empty(),
                Some('_') => break false,
                Some('\\') => match letters.next() {
                    Some(letter @ ('%' | '_' | '\\')) => prefix.push(letter),
                    Some(_) | None => break false,
                },
                Some(letter) => prefix.push(letter),
            }
        };
        Some(Part {
            intervals: vec![Interval::beginning_with(prefix)],
            exact,
        })
    }
}

impl Position for i64 {
    /// The first revision with a change is 2.
    const FIRST: Self = 1;

    fn next(&self) -> Self {
        self.saturating_add(1)
    }

    fn of(literal: &ScalarValue) -> Option<Self> {
        if let ScalarValue::Int64(number) = literal {
            *number
        } else {
            None
        }
    }
}

/// All from `start` on that are before `end`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Interval<T> {
    pub(crate) start: T,
    /// `None`: there is no end.
    pub(crate) end: Option<T>,
}

impl<T: Position> Interval<T> {
    /// Everything.
    pub(crate) fn all() -> Self {
        Self {
            start: T::FIRST,
            end: None,
        }
    }

    /// This position alone.
    pub(crate) fn one(position: T) -> Self {
        Self {
            end: Some(position.next()),
            start: position,
        }
    }

    /// The position, if there is only one.
    pub(crate) fn single(&self) -> Option<&T> {
        let is_single = self.end.as_ref() == Some(&self.start.next());
        is_single.then_some(&self.start)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// What is in both.
    pub(crate) fn and(&self, other: &Self) -> Self {
        Self {
            start: self.start.clone().max(other.start.clone()),
            end: match (&self.end, &other.end) {
                (Some(end), Some(other)) => Some(end.min(other).clone()),
                (end, None) | (None, end) => end.clone(),
            },
        }
    }
}

impl Interval<Key> {
    /// All keys with a prefix.
    pub(crate) fn beginning_with(prefix: impl Into<Key>) -> Self {
        let start = prefix.into();
        let mut end = start.clone();
        while end.pop_if(|byte| *byte == u8::MAX).is_some() {}
        if let Some(byte) = end.last_mut() {
            *byte += 1;
        }
        Self {
            start,
            end: Some(end).filter(|end| !end.is_empty()),
        }
    }
}

/// The part of a table that a filter lets through.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part<T> {
    /// In order, and apart from each other.
    pub(crate) intervals: Vec<Interval<T>>,
    /// Whether the filter lets all of it through. Otherwise each row has to be checked.
    exact: bool,
}

impl<T: Position> Part<T> {
    fn exactly(interval: Interval<T>) -> Self {
        Self {
            intervals: Some(interval).into_iter().filter(|found| !found.is_empty()).collect(),
            exact: true,
        }
    }

    fn and(&self, other: &Self) -> Self {
        let pairs = self
            .intervals
            .iter()
            .flat_map(|one| other.intervals.iter().map(move |other| one.and(other)));
        Self {
            intervals: pairs.filter(|both| !both.is_empty()).collect(),
            exact: self.exact && other.exact,
        }
    }

    fn or(mut self, other: Self) -> Self {
        self.intervals.extend(other.intervals);
        self.intervals.sort_by(|one, other| one.start.cmp(&other.start));
        let mut intervals: Vec<Interval<T>> = Vec::new();
        for next in self.intervals {
            match intervals.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| next.start <= *end) => {
                    last.end = last.end.take().zip(next.end).map(|(one, other)| one.max(other));
                }
                Some(_) | None => intervals.push(next),
            }
        }
        Self {
            intervals,
            exact: self.exact && other.exact,
        }
    }

    /// The part that a filter lets through, if it is about this column.
    pub(crate) fn of(filter: &Expr, column: &str) -> Option<Self> {
        if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter {
            return match (Self::of(left, column), Self::of(right, column)) {
                (Some(one), Some(other)) if *op == Operator::And => Some(one.and(&other)),
                (Some(one), None) | (None, Some(one)) if *op == Operator::And => Some(Self { exact: false, ..one }),
                (Some(one), Some(other)) if *op == Operator::Or => Some(one.or(other)),
                _ => Self::compared(left, *op, right, column),
            };
        }
        if let Expr::Between(Between {
            expr,
            negated: false,
            low,
            high,
        }) = filter
            && is(expr, column)
        {
            return Some(Self::exactly(Interval {
                start: literal(low)?,
                end: Some(literal::<T>(high)?.next()),
            }));
        }
        if let Expr::InList(InList {
            expr,
            list,
            negated: false,
        }) = filter
            && is(expr, column)
        {
            let values = list.iter().map(|value| literal(value).map(Interval::one));
            let values = Self {
                intervals: values.collect::<Option<_>>()?,
                exact: true,
            };
            // This sorts them.
            return Some(values.or(Self {
                intervals: Vec::new(),
                exact: true,
            }));
        }
        if let Expr::Like(Like {
            negated: false,
            expr,
            pattern,
            escape_char: None | Some('\\'),
            case_insensitive: false,
        }) = filter
            && is(expr, column)
            && let Expr::Literal(pattern, _) = &**pattern
        {
            return T::like(pattern.try_as_str().flatten()?);
        }
        None
    }

    fn compared(left: &Expr, op: Operator, right: &Expr, column: &str) -> Option<Self> {
        if !is(left, column) {
            return if is(right, column) {
                Self::compared(right, op.swap()?, left, column)
            } else {
                None
            };
        }
        let value: T = literal(right)?;
        let (start, end) = if op == Operator::Eq {
            return Some(Self::exactly(Interval::one(value)));
        } else if op == Operator::Lt {
            (T::FIRST, Some(value))
        } else if op == Operator::LtEq {
            (T::FIRST, Some(value.next()))
        } else if op == Operator::Gt {
            (value.next(), None)
        } else if op == Operator::GtEq {
            (value, None)
        } else {
            return None;
        };
        Some(Self::exactly(Interval { start, end }))
    }
}

fn is(expr: &Expr, column: &str) -> bool {
    matches!(expr, Expr::Column(found) if found.name == column)
}

fn literal<T: Position>(expr: &Expr) -> Option<T> {
    if let Expr::Literal(value, _) = expr {
        T::of(value)
    } else {
        None
    }
}

/// What all filters let through of a column.
pub(crate) fn intervals<T: Position>(filters: &[Expr], column: &str) -> Vec<Interval<T>> {
    let parts = filters.iter().filter_map(|filter| Part::of(filter, column));
    let all = Part::exactly(Interval::all());
    parts.fold(all, |both, part| both.and(&part)).intervals
}

/// The values that all filters let through of a column; `None`: they do not list them.
pub(crate) fn listed(filters: &[Expr], column: &str) -> Option<Vec<Key>> {
    let intervals = intervals::<Key>(filters, column);
    intervals.iter().map(|interval| interval.single().cloned()).collect()
}

/// How much of a filter the store applies if it reads the intervals of a column.
pub(crate) fn applied<T: Position>(filter: &Expr, column: &str) -> TableProviderFilterPushDown {
    match Part::<T>::of(filter, column) {
        Some(Part { exact: true, .. }) => TableProviderFilterPushDown::Exact,
        Some(Part { exact: false, .. }) => TableProviderFilterPushDown::Inexact,
        None => TableProviderFilterPushDown::Unsupported,
    }
}

/// The same, if the store reads less because of these columns, and each row still has to be checked.
pub(crate) fn narrows(filter: &Expr, columns: &[&str]) -> TableProviderFilterPushDown {
    if columns.iter().any(|column| Part::<Key>::of(filter, column).is_some()) {
        TableProviderFilterPushDown::Inexact
    } else {
        TableProviderFilterPushDown::Unsupported
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::datatypes::{DataType, Field, Schema};
    use datafusion::common::DFSchema;
    use datafusion::prelude::SessionContext;
    use std::fmt::Write;

    /// The condition of a WHERE.
    fn parsed(condition: &str) -> Expr {
        let fields = [
            ("key", DataType::Utf8),
            ("revision", DataType::Int64),
            ("version", DataType::Int64),
        ];
        let fields = fields.map(|(name, holds)| Field::new(name, holds, true));
        let schema = DFSchema::try_from(Schema::new(fields.to_vec())).unwrap();
        SessionContext::new().parse_sql_expr(condition, &schema).unwrap()
    }

    /// Intervals such as `[a, b)`, and whether they are all that the filter says.
    fn shown<T: Position>(condition: &str, column: &str, show: impl Fn(&T) -> String) -> String {
        let Some(part) = Part::<T>::of(&parsed(condition), column) else {
            return "everything".to_owned();
        };
        let mut text = String::new();
        for Interval { start, end } in &part.intervals {
            let end = end.as_ref().map_or_else(|| "end".to_owned(), &show);
            write!(text, "[{}, {end}) ", show(start)).unwrap();
        }
        text + if part.exact { "exactly" } else { "to check" }
    }

    #[test]
    fn filters_of_keys_become_ranges_of_the_store() {
        for (condition, expected) in [
            ("key = 'a'", "[a, a.) exactly"),
            ("'a' = key", "[a, a.) exactly"),
            ("key >= 'a' AND key < 'c'", "[a, c) exactly"),
            ("'a' < key", "[a., end) exactly"),
            ("key BETWEEN 'a' AND 'c'", "[a, c.) exactly"),
            ("key LIKE '/pods/%'", "[/pods/, /pods0) exactly"),
            ("key LIKE 'a\\_b%'", "[a_b, a_c) exactly"),
            ("key LIKE 'a'", "[a, a.) exactly"),
            ("key LIKE 'a%z'", "[a, b) to check"),
            ("key LIKE '%a'", "[, end) to check"),
            ("key IN ('c', 'a')", "[a, a.) [c, c.) exactly"),
            ("key = 'a' OR key LIKE 'a%'", "[a, b) exactly"),
            ("key = 'a' AND key = 'b'", "exactly"),
            ("key = 'a' AND version = 1", "[a, a.) to check"),
            ("key = 'a' OR version = 1", "everything"),
            (r"key = '\x61ff'", "everything"),
            (r"key LIKE '\\x61%'", "everything"),
            ("key <> 'a'", "everything"),
            ("key NOT LIKE 'a%'", "everything"),
            ("key ILIKE 'a%'", "everything"),
            ("version = 1", "everything"),
        ] {
            // The key after another one has a zero byte more, shown as a point.
            let show = |key: &Key| String::from_utf8_lossy(key).replace('\0', ".");
            assert_eq!(shown::<Key>(condition, "key", show), expected, "{condition}");
        }
    }

    #[test]
    fn filters_of_revisions_say_where_the_history_begins_and_ends() {
        for (condition, expected) in [
            ("revision > 5", "[6, end) exactly"),
            ("revision BETWEEN 5 AND 7 AND key = 'a'", "[5, 8) to check"),
            ("revision <= 5 OR revision = 9", "[1, 6) [9, 10) exactly"),
            ("revision > 7 AND revision < 6", "exactly"),
            ("revision % 2 = 0", "everything"),
        ] {
            assert_eq!(
                shown::<i64>(condition, "revision", i64::to_string),
                expected,
                "{condition}"
            );
        }
    }

    #[test]
    fn several_filters_hold_together() {
        let filters = ["key >= 'b'", "version = 1", "key < 'd'"].map(parsed);
        let (start, end) = (b"b".to_vec(), Some(b"d".to_vec()));
        assert_eq!(intervals::<Key>(&filters, "key"), [Interval { start, end }]);
        assert_eq!(intervals::<Key>(&[], "key"), [Interval::all()]);
    }

    #[test]
    fn the_end_of_a_prefix_is_behind_its_last_key() {
        let end = |prefix: &[u8]| Interval::beginning_with(prefix).end;
        assert_eq!(end(b"a/"), Some(b"a0".to_vec()));
        assert_eq!(end(b"a\xff"), Some(b"b".to_vec()));
        assert_eq!(end(b""), None);
    }
}
