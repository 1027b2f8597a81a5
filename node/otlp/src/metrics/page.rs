//! Reads a page of OpenMetrics as `prometheus-client` writes it: no timestamps, and of a histogram the sum, the count, and then the
//! buckets with `le` as their first label. Pure.

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum MetricKind {
    #[default]
    Gauge,
    Counter,
    Histogram,
}

#[derive(Default)]
pub(super) struct MetricFamily<'a> {
    /// As Prometheus has it, so a counter's ends with `_total`.
    pub(super) name: &'a str,
    pub(super) help: &'a str,
    pub(super) kind: MetricKind,
    /// A histogram's finite bounds, which all its series have.
    pub(super) bounds: Vec<f64>,
    /// By their labels, as between the braces.
    pub(super) series: Vec<(&'a str, SeriesValue)>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Number {
    Integer(i64),
    Float(f64),
}

impl Number {
    fn read(text: &str) -> Self {
        text.parse()
            .map_or_else(|_| Self::Float(text.parse().unwrap_or(f64::NAN)), Self::Integer)
    }

    pub(super) fn float(self) -> f64 {
        match self {
            Self::Integer(value) => value as f64,
            Self::Float(value) => value,
        }
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct SeriesValue {
    /// Of a histogram, the sum.
    pub(super) number: Number,
    /// The count of each bucket alone.
    pub(super) buckets: Vec<u64>,
}

/// The families that have series.
pub(super) fn families(page: &str) -> Vec<MetricFamily<'_>> {
    let (mut families, mut help, mut below) = (Vec::<MetricFamily<'_>>::new(), "", 0);
    let mut start = 0;
    for end in memchr::memchr_iter(b'\n', page.as_bytes()) {
        let line = &page[std::mem::replace(&mut start, end + 1)..end];
        if let Some(comment) = line.strip_prefix("# ") {
            let mut words = comment.splitn(3, ' ');
            match [(); 3].map(|()| words.next().unwrap_or_default()) {
                ["HELP", _, text] => help = text,
                ["TYPE", name, kind] => families.push(MetricFamily {
                    name,
                    help: std::mem::take(&mut help),
                    kind: match kind {
                        "counter" => MetricKind::Counter,
                        "histogram" => MetricKind::Histogram,
                        _ => MetricKind::Gauge,
                    },
                    ..MetricFamily::default()
                }),
                _ => {}
            }
            continue;
        }
        // Most values have a digit or two: a plain loop is faster than `rsplit_once`.
        let (Some(family), Some(space)) = (families.last_mut(), line.bytes().rposition(|byte| byte == b' ')) else {
            continue;
        };
        let (series, value) = (&line[..space], &line[space + 1..]);
        let is_histogram = family.kind == MetricKind::Histogram;
        let suffix = series.get(family.name.len()..).unwrap_or_default();
        if let Some(bound) = suffix.strip_prefix("_bucket{le=\"") {
            if family.series.len() == 1 {
                let bound = Number::read(bound.split('"').next().unwrap_or_default()).float();
                family.bounds.extend(bound.is_finite().then_some(bound));
            }
            let total: u64 = value.parse().unwrap_or(below);
            if let Some((_, histogram)) = family.series.last_mut() {
                histogram.buckets.push(total.saturating_sub(below));
            }
            below = total;
        } else if !suffix.starts_with("_count") {
            let name_rest = suffix.bytes().take_while(|byte| *byte != b'{').count();
            let (name, labels) = series.split_at(series.len() - suffix.len() + name_rest);
            if !is_histogram {
                family.name = name;
            }
            let buckets = Vec::with_capacity(family.bounds.len() + usize::from(is_histogram));
            family.series.push((
                labels.get(1..labels.len().saturating_sub(1)).unwrap_or_default(),
                SeriesValue {
                    number: Number::read(value),
                    buckets,
                },
            ));
            below = 0;
        }
    }
    families.retain(|family| !family.series.is_empty());
    families
}

/// The names and values in `a="1",b="2"`.
pub(super) fn labels(mut text: &str) -> impl Iterator<Item = (&str, String)> {
    std::iter::from_fn(move || {
        let (name, rest) = text.trim_start_matches(',').split_once('=')?;
        let mut value = String::new();
        text = rest.get(1..)?;
        loop {
            let (plain, rest) = text.split_at(text.find(['"', '\\'])?);
            value.push_str(plain);
            if let Some(next) = rest.strip_prefix('"') {
                text = next;
                return Some((name, value));
            }
            let escaped = rest.get(1..2)?;
            value.push_str(if escaped == "n" { "\n" } else { escaped });
            text = &rest[2..];
        }
    })
}
