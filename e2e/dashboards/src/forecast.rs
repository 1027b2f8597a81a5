//! Graphs of the time until a volume or a quota is full. What does not fill up has no line.

use super::panel::{Panel, Rank, Unit, graph};

/// Ten minutes say nothing about a longer time.
const EXTRAPOLATED_SECONDS_MAX: u32 = 24 * 3600;

/// The members' own forecast, which is infinite where there is none.
pub(super) fn forecast(space: &str, seconds: &str, legend: &str) -> Panel {
    graph(
        &format!("{space} is full in: forecast"),
        Unit::Seconds,
        "The members' forecast from the growth of the last hours, up to a week ahead.",
        &[(&format!("{seconds} < Inf"), legend)],
    )
    .top(Rank::LowestValue)
    .if_empty("No forecast: too little growth, or under five hours of history")
    .runbook("AlthingFullSoon")
}

/// For growth that is too fast for the forecast. `used` is a share.
pub(super) fn extrapolation(space: &str, used: &str, legend: &str) -> Panel {
    let seconds = format!("clamp_min(1 - ({used}), 0) / (deriv(({used})[10m:1m]) > 0) < {EXTRAPOLATED_SECONDS_MAX}");
    graph(
        &format!("{space} is full in: last 10 min extrapolated"),
        Unit::Seconds,
        "A straight line through the last ten minutes, up to a day ahead. It ignores what the next compaction frees, so no alert depends on it.",
        &[(&seconds, legend)],
    )
    .top(Rank::LowestValue)
    .if_empty("No data, or no growth that fills it within a day")
}
