//! Latencies in figures. Pure.

use std::time::Duration;

use serde::Serialize;

use super::Put;

/// Latencies in milliseconds; all 0 without samples.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    /// Number of samples.
    pub count: usize,
    /// Median.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// The largest one.
    pub slowest_ms: f64,
}

impl Latency {
    /// Of the time that each put took.
    pub(crate) fn of_puts<'a>(puts: impl IntoIterator<Item = &'a Put>) -> Self {
        Self::of(puts.into_iter().map(|put| put.took))
    }

    /// Sorts the samples and takes the figures from them.
    pub fn of(samples: impl IntoIterator<Item = Duration>) -> Self {
        let mut sorted: Vec<Duration> = samples.into_iter().collect();
        sorted.sort_unstable();
        // The smallest sample that so many percent do not exceed.
        let percentile = |percent: usize| {
            let rank = (sorted.len() * percent).div_ceil(100);
            let sample = sorted.get(rank.saturating_sub(1));
            sample.map_or(0.0, |sample| sample.as_secs_f64() * 1e3)
        };
        Self {
            count: sorted.len(),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            slowest_ms: percentile(100),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_samples_that_were_seen() {
        let latency = Latency::of((1..=200).rev().map(Duration::from_millis));
        let expected = Latency {
            count: 200,
            p50_ms: 100.0,
            p99_ms: 198.0,
            slowest_ms: 200.0,
        };
        assert_eq!(latency, expected);
        assert_eq!(Latency::of([]), Latency::default());
    }
}
