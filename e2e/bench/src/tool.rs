//! Reads the output of etcd's `benchmark`. Pure.

use super::plan::Kind;

/// The results of one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Run {
    /// Answered requests per second.
    pub rate: f64,
    /// Median latency in seconds.
    pub p50: f64,
    /// 99th percentile of the latency in seconds.
    pub p99: f64,
}

/// Reads the results of a run.
///
/// # Errors
/// A figure is missing, or requests failed: a run with errors measures something else.
pub fn parse(output: &str) -> Result<Run, String> {
    succeeded(output)?;
    Ok(Run {
        rate: after(output, "Requests/sec:")?,
        p50: after(output, "50% in")?,
        p99: after(output, "99% in")?,
    })
}

/// Reads the results of a run of this kind. Some kinds have two reports; [`Kind::remark`] says what is taken from them.
///
/// # Errors
/// As [`parse`].
pub fn parse_kind(kind: Kind, output: &str) -> Result<Run, String> {
    succeeded(output)?;
    match kind {
        Kind::Put
        | Kind::RangeLinearizable
        | Kind::RangeLeaderLease
        | Kind::RangeSerializable
        | Kind::TxnPut
        | Kind::LeaseKeepalive
        | Kind::Kubernetes => parse(output),
        Kind::TxnMixed => {
            let (reads, writes) = halves(output, "Total Write Ops:")?;
            let writes = parse(writes)?;
            Ok(Run {
                rate: after(reads, "Requests/sec:")? + writes.rate,
                ..writes
            })
        }
        Kind::Watch => {
            let (created, received) = halves(output, "Watch events received summary:")?;
            // Of a few watches there are no percentiles.
            let slowest = after(created, "Slowest:")?;
            Ok(Run {
                rate: after(received, "Requests/sec:")?,
                p50: after(created, "50% in").unwrap_or(slowest),
                p99: after(created, "99% in").unwrap_or(slowest),
            })
        }
        Kind::WatchLatency => {
            let (_, events) = halves(output, "Watch events summary:")?;
            Ok(Run {
                rate: after(events, "Requests/sec:")?,
                // The tool leaves out percentiles that are 0.
                p50: after(events, "50% in").unwrap_or_default(),
                p99: after(events, "99% in").unwrap_or_default(),
            })
        }
    }
}

/// The output before and after the heading of the second report.
fn halves<'a>(output: &'a str, heading: &str) -> Result<(&'a str, &'a str), String> {
    output.split_once(heading).ok_or_else(|| format!("no line `{heading}`"))
}

/// Reads the latency of the slowest request in seconds. For a single request `benchmark` prints no percentiles.
///
/// # Errors
/// As [`parse`].
pub fn slowest(output: &str) -> Result<f64, String> {
    succeeded(output)?;
    after(output, "Slowest:")
}

/// The output without its errors, and their number, if the only error is `too many requests`. Its rate counts answered requests.
pub(crate) fn without_overload(output: &str) -> Option<(&str, u64)> {
    let (report, errors) = output.split_once("Error distribution:")?;
    let (count, error) = errors.trim().strip_prefix('[')?.split_once(']')?;
    (error.trim() == "etcdserver: too many requests").then_some((report, count.parse().ok()?))
}

fn succeeded(output: &str) -> Result<(), String> {
    match output.split_once("Error distribution:") {
        Some((_, errors)) => Err(format!("requests failed: {}", errors.trim())),
        None => Ok(()),
    }
}

/// The first number in the line that begins with `label`.
fn after(output: &str, label: &str) -> Result<f64, String> {
    let number_in = |line: &str| line.split_whitespace().find_map(|word| word.parse::<f64>().ok());
    output
        .lines()
        .find_map(|line| line.trim_start().strip_prefix(label).and_then(number_in))
        .ok_or_else(|| format!("no line `{label}` with a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Output of etcd's `benchmark` 3.6.8 against etcd 3.7.3.
    const RECORDED: &str = include_str!("recorded-put.txt");

    #[test]
    fn only_overload_is_set_aside() {
        let output = "report\nError distribution:\n  [371]\tetcdserver: too many requests\n";
        assert_eq!(without_overload(output), Some(("report\n", 371)));
        assert_eq!(
            without_overload(&format!("{output}  [1]\tetcdserver: no leader\n")),
            None
        );
    }

    #[test]
    fn the_recorded_output_gives_its_figures() {
        let expected = Run {
            rate: 5_362.887_361_823_397,
            p50: 0.004_498_944,
            p99: 0.036_219_659,
        };
        assert_eq!(parse(RECORDED), Ok(expected));
        assert_eq!(slowest(RECORDED), Ok(0.049_494_068));
    }

    #[test]
    fn a_run_with_failed_requests_is_refused_with_their_words() {
        let failed = format!("{RECORDED}\nError distribution:\n  [3]\tetcdserver: no leader\n");
        assert!(parse(&failed).unwrap_err().contains("no leader"));
    }

    fn summary(rate: f64, percentiles: &str) -> String {
        format!("\nSummary:\n  Slowest:\t0.5 secs.\n  Requests/sec:\t{rate}\n\nLatency distribution:\n{percentiles}")
    }

    #[test]
    fn of_two_reports_each_figure_is_taken_from_the_right_one() {
        let slow = summary(100.0, "  50% in 0.02 secs.\n  99% in 0.03 secs.\n");
        let fast = summary(900.0, "  50% in 4.2e-07 secs.\n  99% in 5e-07 secs.\n");
        let run = |rate, p50, p99| Ok(Run { rate, p50, p99 });

        let watch = |created| format!("Watch creation summary:\n{created}Watch events received summary:\n{fast}");
        assert_eq!(parse_kind(Kind::Watch, &watch(&slow)), run(900.0, 0.02, 0.03));
        assert_eq!(parse_kind(Kind::Watch, &watch(&summary(1.0, ""))), run(900.0, 0.5, 0.5));

        let latency = |events| format!("\nPut summary:\n{slow}\nWatch events summary:\n{events}");
        assert_eq!(
            parse_kind(Kind::WatchLatency, &latency(&fast)),
            run(900.0, 4.2e-07, 5e-07)
        );
        assert_eq!(
            parse_kind(Kind::WatchLatency, &latency(&summary(900.0, "  99% in 0.01 secs.\n"))),
            run(900.0, 0.0, 0.01)
        );

        let mixed = format!("Total Read Ops: 9\nDetails:{fast}\nTotal Write Ops: 1\nDetails:{slow}\n");
        assert_eq!(parse_kind(Kind::TxnMixed, &mixed), run(1000.0, 0.02, 0.03));
        assert!(
            parse_kind(Kind::TxnMixed, &slow)
                .unwrap_err()
                .contains("Total Write Ops")
        );
    }

    #[test]
    fn an_output_without_figures_says_what_is_missing() {
        assert!(
            parse("bench with linearizable range")
                .unwrap_err()
                .contains("Requests/sec")
        );
    }
}
