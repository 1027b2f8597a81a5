//! A Prometheus without rules that has twenty minutes of four clusters in two namespaces, and no `up`.
//!
//! | cluster | has |
//! |---|---|
//! | `a/many` | 1,000 tenants, which take turns at having the most watches; `growing` fills its quota |
//! | `b/alive` | a second member, which has been silent for two minutes, as `althing:silent` says |
//! | `b/dead` | only the operator's series, no backup, and an unavailable keyspace |
//! | `b/live` | the tenant `12345`, whose name looks like a number |

use std::fmt::Write;
use std::path::Path;

use althing_harness::observability::{MEMBER_METRICS, OPERATOR_METRICS};
use althing_harness::prometheus::{Period, Prometheus};

use crate::exporter::samples;

const MINUTES: u64 = 20;
const START: u64 = 1_800_000_000;
pub(crate) const PERIOD: Period = Period {
    from: START,
    to: START + 60 * MINUTES,
    step: 60,
};

pub(crate) fn start(folder: &Path) -> Prometheus {
    start_with(folder, &[])
}

/// With further samples, at each minute.
pub(crate) fn start_with(folder: &Path, more: &[String]) -> Prometheus {
    let mut text = String::new();
    for minute in 0..=MINUTES {
        for sample in clusters(minute)
            .into_iter()
            .chain(tenants(minute))
            .chain(more.iter().cloned())
        {
            writeln!(text, "{sample} {}", START + 60 * minute).unwrap();
        }
    }
    Prometheus::with_history(folder, &(text + "# EOF\n")).unwrap()
}

fn clusters(minute: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for (namespace, cluster, keyspace) in [
        ("a", "many", "default"),
        ("b", "alive", "default"),
        ("b", "dead", "default"),
        ("b", "live", "12345"),
    ] {
        let is_dead = cluster == "dead";
        let mut add = |metrics: &[_], own: &[(&str, &str)]| {
            for (name, mut labels, value) in samples(0, metrics, minute) {
                labels
                    .entry("keyspace".into())
                    .and_modify(|name| *name = keyspace.into());
                labels.insert("namespace".into(), namespace.into());
                labels.extend(own.iter().map(|&(label, value)| (label.into(), value.into())));
                let labels: Vec<String> = labels
                    .iter()
                    .map(|(label, value)| format!("{label}={value:?}"))
                    .collect();
                let value = if is_dead && (name.contains("backup") || name.ends_with("available")) {
                    0.0
                } else {
                    value
                };
                lines.push(format!("{name}{{{}}} {value}", labels.join(",")));
            }
        };
        add(OPERATOR_METRICS, &[("name", cluster)]);
        if !is_dead {
            add(MEMBER_METRICS, &[("althing_cluster", cluster), ("pod", "first")]);
        }
        if cluster == "alive" && minute + 2 <= MINUTES {
            add(
                MEMBER_METRICS,
                &[("althing_cluster", cluster), ("pod", "second"), ("instance", "second")],
            );
        }
    }
    if minute == MINUTES {
        lines.push(r#"althing:silent{instance="second"} 120"#.to_owned());
    }
    lines
}

fn tenants(minute: u64) -> Vec<String> {
    let line = |metric: &str, keyspace: &str, value: f64| {
        format!(r#"althing_keyspace_{metric}{{namespace="a",althing_cluster="many",keyspace="{keyspace}"}} {value}"#)
    };
    let watches = (0..1000).map(|tenant| {
        let count = if tenant % MINUTES == minute { tenant } else { 0 };
        line("watches", &format!("t{tenant}"), count as f64)
    });
    let quotas = [
        line("quota_used_ratio", "growing", 0.02 * minute as f64),
        line("quota_used_ratio", "steady", 0.9),
        line("full_in_seconds", "growing", f64::INFINITY),
    ];
    watches.chain(quotas).collect()
}
