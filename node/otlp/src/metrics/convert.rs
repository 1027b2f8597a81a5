//! Turns one page after another into OTLP's metrics, in batches that a collector accepts. Pure.

use super::page::{self, MetricKind, Number, SeriesValue};
use super::wire::{self, put_merged, put_start};
use indexmap::IndexMap;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, DataPointFlags, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
};
use prost::Message;
use std::collections::BTreeMap;

/// A batch ends with the point that reaches this: a quarter of what the Collector takes by default over gRPC.
const BATCH_BYTES: usize = 1 << 20;
/// For how long the end of a series is repeated while exports fail. Prometheus ends it by itself then.
const ENDED_NANOS_MAX: u64 = 300_000_000_000;

struct SeriesState {
    /// A point with only its attributes and bounds, encoded.
    constant: Vec<u8>,
    /// As the last page that had it says.
    total: SeriesValue,
    /// What is sent, if that is only the increase.
    delta: Option<SeriesValue>,
    /// Since when it counts.
    start: u64,
    /// The time of that page.
    seen: u64,
}

impl SeriesState {
    fn advance(&mut self, total: SeriesValue, now: u64, sends_deltas: bool) {
        let before = std::mem::replace(&mut self.total, total);
        // A tenant's counters begin anew when its keyspace is replaced.
        let is_reset = self.total.number.float() < before.number.float();
        if is_reset || sends_deltas {
            self.start = self.seen;
        }
        self.seen = now;
        self.delta = (sends_deltas && !is_reset).then(|| {
            let buckets = self.total.buckets.iter().zip(before.buckets);
            SeriesValue {
                number: match (self.total.number, before.number) {
                    (Number::Integer(total), Number::Integer(before)) => Number::Integer(total - before),
                    (total, before) => Number::Float(total.float() - before.float()),
                },
                buckets: buckets.map(|(total, before)| total.saturating_sub(before)).collect(),
            }
        });
    }
}

struct FamilyState {
    /// Without data.
    metric: Metric,
    kind: MetricKind,
    bounds: Vec<f64>,
    /// By their labels, in the order of the last page: the next one mostly has the same, and needs no lookups.
    series: IndexMap<String, SeriesState>,
    /// How many of them that page had. The others have ended.
    present: usize,
}

/// Remembers the last page. A series that it had and the next lacks is marked as ended, or Prometheus would show it for five more minutes.
pub(super) struct PageConverter {
    families: BTreeMap<String, FamilyState>,
    /// The time of the last page, in nanoseconds since 1970.
    now: u64,
    sends_deltas: bool,
    /// Of the first batch of the last page.
    batch_bytes: usize,
}

impl PageConverter {
    pub(super) fn new(now: u64, sends_deltas: bool) -> Self {
        Self {
            families: BTreeMap::new(),
            now,
            sends_deltas,
            batch_bytes: 0,
        }
    }

    /// Returns an encoded `ScopeMetrics` for each request.
    pub(super) fn convert(&mut self, page: &str, now: u64) -> Vec<Vec<u8>> {
        let start = std::mem::replace(&mut self.now, now);
        self.families.values_mut().for_each(|family| family.present = 0);
        for family in page::families(page) {
            let known = self
                .families
                .entry(family.name.to_owned())
                .or_insert_with_key(|name| FamilyState {
                    metric: Metric {
                        name: name.clone(),
                        description: family.help.to_owned(),
                        ..Metric::default()
                    },
                    kind: family.kind,
                    bounds: family.bounds,
                    series: IndexMap::new(),
                    present: 0,
                });
            let sends_deltas = self.sends_deltas && family.kind != MetricKind::Gauge;
            for (labels, total) in family.series {
                let is_next = known
                    .series
                    .get_index(known.present)
                    .is_some_and(|(next, _)| next == labels);
                let found = is_next
                    .then_some(known.present)
                    .or_else(|| known.series.get_index_of(labels));
                let at = if let Some(at) = found {
                    known.series[at].advance(total, now, sends_deltas);
                    at
                } else {
                    let series = SeriesState {
                        constant: constant_fields(labels, known.kind, &known.bounds),
                        total,
                        delta: None,
                        start,
                        seen: now,
                    };
                    known.series.insert_full(labels.to_owned(), series).0
                };
                if at >= known.present {
                    known.series.swap_indices(at, known.present);
                    known.present += 1;
                }
            }
        }
        let batches = self.batches();
        self.batch_bytes = batches.first().map_or(0, Vec::len);
        self.forget_older(ENDED_NANOS_MAX);
        batches
    }

    /// The collector has heard which series have ended.
    pub(super) fn forget_ended(&mut self) {
        self.forget_older(0);
    }

    fn forget_older(&mut self, nanos: u64) {
        for family in self
            .families
            .values_mut()
            .filter(|family| family.present < family.series.len())
        {
            family
                .series
                .retain(|_, series| series.seen.abs_diff(self.now) <= nanos);
        }
    }

    fn batches(&self) -> Vec<Vec<u8>> {
        let (mut batches, mut points) = (Vec::new(), Vec::new());
        let mut batch = Vec::with_capacity(self.batch_bytes + self.batch_bytes / 8);
        for family in self.families.values() {
            for (count, series) in (1..).zip(family.series.values()) {
                if family.kind == MetricKind::Histogram {
                    put_merged(
                        &mut points,
                        wire::DATA_POINTS,
                        &self.histogram(series),
                        &series.constant,
                    );
                } else {
                    put_merged(&mut points, wire::DATA_POINTS, &self.number(series), &series.constant);
                }
                let is_full = batch.len() + points.len() >= BATCH_BYTES;
                if is_full || count == family.series.len() {
                    let data = self.data_start(family.kind, points.len());
                    put_start(&mut batch, wire::METRICS, &family.metric, data.len() + points.len());
                    batch.extend(data);
                    batch.append(&mut points);
                }
                if is_full {
                    batches.push(std::mem::take(&mut batch));
                }
            }
        }
        batches.extend((!batch.is_empty()).then_some(batch));
        batches
    }

    /// The field of a metric that has its points, up to them.
    fn data_start(&self, kind: MetricKind, point_bytes: usize) -> Vec<u8> {
        let aggregation_temporality = if self.sends_deltas {
            AggregationTemporality::Delta
        } else {
            AggregationTemporality::Cumulative
        }
        .into();
        let mut data = Vec::new();
        match kind {
            MetricKind::Gauge => put_start(&mut data, wire::GAUGE, &Gauge::default(), point_bytes),
            MetricKind::Counter => {
                let sum = Sum {
                    data_points: Vec::new(),
                    aggregation_temporality,
                    is_monotonic: true,
                };
                put_start(&mut data, wire::SUM, &sum, point_bytes);
            }
            MetricKind::Histogram => {
                let histogram = Histogram {
                    data_points: Vec::new(),
                    aggregation_temporality,
                };
                put_start(&mut data, wire::HISTOGRAM, &histogram, point_bytes);
            }
        }
        data
    }

    /// The value to send, which an ended series lacks, and the flags that say so.
    fn present<'a>(&self, series: &'a SeriesState) -> (Option<&'a SeriesValue>, u32) {
        if series.seen == self.now {
            (Some(series.delta.as_ref().unwrap_or(&series.total)), 0)
        } else {
            (None, DataPointFlags::NoRecordedValueMask as u32)
        }
    }

    fn number(&self, series: &SeriesState) -> NumberDataPoint {
        let (value, flags) = self.present(series);
        NumberDataPoint {
            attributes: Vec::new(),
            start_time_unix_nano: series.start,
            time_unix_nano: self.now,
            exemplars: Vec::new(),
            flags,
            value: value.map(|value| match value.number {
                Number::Integer(value) => Value::AsInt(value),
                Number::Float(value) => Value::AsDouble(value),
            }),
        }
    }

    fn histogram(&self, series: &SeriesState) -> HistogramDataPoint {
        let (value, flags) = self.present(series);
        // Prometheus ends only the sum and the buckets that a point has.
        let bucket_counts = value.map_or_else(|| vec![0; series.total.buckets.len()], |value| value.buckets.clone());
        HistogramDataPoint {
            start_time_unix_nano: series.start,
            time_unix_nano: self.now,
            count: bucket_counts.iter().sum(),
            sum: Some(value.map_or(0.0, |value| value.number.float())),
            bucket_counts,
            flags,
            ..HistogramDataPoint::default()
        }
    }
}

fn constant_fields(labels: &str, kind: MetricKind, bounds: &[f64]) -> Vec<u8> {
    let attribute = |(name, value): (&str, String)| KeyValue {
        key: name.to_owned(),
        value: Some(AnyValue {
            value: Some(any_value::Value::StringValue(value)),
        }),
        ..KeyValue::default()
    };
    let attributes = page::labels(labels).map(attribute).collect();
    if kind == MetricKind::Histogram {
        HistogramDataPoint {
            attributes,
            explicit_bounds: bounds.to_vec(),
            ..HistogramDataPoint::default()
        }
        .encode_to_vec()
    } else {
        NumberDataPoint {
            attributes,
            ..NumberDataPoint::default()
        }
        .encode_to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_proto::tonic::metrics::v1::ScopeMetrics;
    use opentelemetry_proto::tonic::metrics::v1::metric::Data;
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::{counter, gauge, histogram};
    use prometheus_client::registry::{self, Registry};
    use std::sync::atomic::AtomicU64;

    type Labels = [(&'static str, String); 2];

    fn labels(keyspace: &str) -> Labels {
        [("keyspace", keyspace.to_owned()), ("kind", "put".to_owned())]
    }

    fn page(metric: &(impl registry::Metric + Clone)) -> String {
        let (mut registry, mut page) = (Registry::default(), String::new());
        registry.register("calls", "Calls", metric.clone());
        prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
        page
    }

    fn histograms() -> Family<Labels, histogram::Histogram> {
        Family::new_with_constructor(|| histogram::Histogram::new([0.5, 2.0]))
    }

    fn metrics(batches: Vec<Vec<u8>>) -> impl Iterator<Item = Metric> {
        batches
            .into_iter()
            .flat_map(|batch| ScopeMetrics::decode(&batch[..]).unwrap().metrics)
    }

    fn only(batches: Vec<Vec<u8>>) -> (String, Data) {
        let [metric] = Vec::from_iter(metrics(batches)).try_into().unwrap();
        (metric.name, metric.data.unwrap())
    }

    #[test]
    fn a_histogram_keeps_its_buckets_and_any_label_value() {
        let (family, odd) = (histograms(), "a\"} \\n,b=\n\u{e9}");
        family.get_or_create(&labels("z")).observe(1.0);
        for value in [0.25, 0.5, 9.0] {
            family.get_or_create(&labels(odd)).observe(value);
        }
        let (name, Data::Histogram(mut found)) = only(PageConverter::new(1, false).convert(&page(&family), 2)) else {
            panic!("no histogram")
        };
        found.data_points.sort_by_key(|point| point.count);
        let [other, point] = &found.data_points[..] else {
            panic!("{found:?}")
        };
        assert_eq!((name.as_str(), point.count, point.sum), ("calls", 3, Some(9.75)));
        assert_eq!([&point.bucket_counts[..], &other.bucket_counts], [[2, 0, 1], [0, 1, 0]]);
        assert_eq!(point.explicit_bounds, [0.5, 2.0]);
        let found = point
            .attributes
            .iter()
            .map(|one| (one.key.as_str(), one.value.clone().unwrap().value.unwrap()));
        assert!(found.eq(labels(odd).map(|(name, value)| (name, any_value::Value::StringValue(value)))));
    }

    #[test]
    fn a_gauge_may_be_infinite() {
        let gauge = gauge::Gauge::<f64, AtomicU64>::default();
        gauge.set(f64::INFINITY);
        let (name, Data::Gauge(found)) = only(PageConverter::new(1, false).convert(&page(&gauge), 2)) else {
            panic!("no gauge")
        };
        assert_eq!(
            (name.as_str(), found.data_points[0].value),
            ("calls", Some(Value::AsDouble(f64::INFINITY)))
        );
    }

    #[test]
    fn a_counter_says_since_when_it_counts_and_its_end_is_repeated_until_it_has_arrived() {
        for (sends_deltas, second) in [(false, (0, Some(8))), (true, (1, Some(3)))] {
            let mut converter = PageConverter::new(0, sends_deltas);
            let steps = [
                (Some(5), (0, Some(5))),
                (Some(8), second),
                (Some(2), (2, Some(2))),
                (None, (2, None)),
                (None, (2, None)),
            ];
            for (now, (total, (start, value))) in (1..).zip(steps) {
                let family = Family::<Labels, counter::Counter>::default();
                if let Some(total) = total {
                    family.get_or_create(&labels("blue")).inc_by(total);
                }
                let (name, Data::Sum(found)) = only(converter.convert(&page(&family), now)) else {
                    panic!("no sum")
                };
                let point = &found.data_points[0];
                assert_eq!(
                    (name.as_str(), point.flags),
                    ("calls_total", u32::from(total.is_none()))
                );
                assert_eq!(
                    (point.start_time_unix_nano, point.value),
                    (start, value.map(Value::AsInt)),
                    "at {now}"
                );
            }
            converter.forget_ended();
            assert!(converter.convert("", 9).is_empty());
        }
    }

    #[test]
    fn series_keep_their_own_values_when_pages_change_their_order() {
        let mut converter = PageConverter::new(0, true);
        let steps = [
            ([1, 2], vec![1, 2]),
            ([2, 1], vec![2, 1]),
            ([3, 1], vec![9, 1, -1]),
            ([1, 3], vec![1, 3]),
        ];
        for (now, (ids, increases)) in (1..).zip(steps) {
            let lines = ids.map(|id| format!("calls_total{{id=\"{id}\"}} {}\n", id * now));
            let page = format!("# TYPE calls counter\n{}", lines.concat());
            let (_, Data::Sum(found)) = only(converter.convert(&page, now)) else {
                panic!("no sum")
            };
            let found = found
                .data_points
                .iter()
                .map(|point| point.value.unwrap_or(Value::AsInt(-1)));
            assert!(found.eq(increases.into_iter().map(Value::AsInt)), "at {now}");
            converter.forget_ended();
        }
    }

    #[test]
    fn more_series_than_one_request_may_have_all_arrive_in_small_ones() {
        const SERIES: usize = 30_000;
        let family = histograms();
        (0..SERIES).for_each(|tenant| family.get_or_create(&labels(&format!("{tenant:063}"))).observe(1.0));
        let batches = PageConverter::new(1, false).convert(&page(&family), 2);
        let sizes = Vec::from_iter(batches.iter().map(Vec::len));
        assert!(
            sizes.iter().sum::<usize>() > 4 << 20 && sizes.iter().all(|size| *size < BATCH_BYTES + 1_000),
            "{sizes:?}"
        );
        let points = metrics(batches).map(|metric| {
            let Some(Data::Histogram(found)) = metric.data else {
                panic!("no histogram")
            };
            found.data_points.len()
        });
        assert_eq!(points.sum::<usize>(), SERIES);
    }
}
