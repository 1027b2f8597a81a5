//! Reads the counters of `perf stat`, per request. Pure.

use std::collections::BTreeMap;

/// Prefix of the events of single system calls.
const CALL: &str = "syscalls:sys_enter_";
/// Event of context switches.
const SWITCHES: &str = "context-switches";
/// Event of all system calls.
const CALLS: &str = "raw_syscalls:sys_enter";

/// System calls that servers use most. The others are only in the total.
const NAMES: [&str; 14] = [
    "epoll_pwait",
    "epoll_wait",
    "fdatasync",
    "fsync",
    "futex",
    "nanosleep",
    "pwrite64",
    "read",
    "recvfrom",
    "recvmsg",
    "sendmsg",
    "sendto",
    "write",
    "writev",
];

/// The events, as an argument of `perf stat --event`.
pub(super) fn events() -> String {
    let calls = NAMES.iter().map(|name| format!("{CALL}{name}"));
    let all = [SWITCHES, CALLS].into_iter().map(str::to_owned).chain(calls);
    all.collect::<Vec<_>>().join(",")
}

/// Events of all members, per request.
#[derive(Clone, PartialEq, Debug, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// Context switches.
    pub context_switches: f64,
    /// All system calls.
    pub system_calls: f64,
    /// Some system calls, by name.
    pub by_name: BTreeMap<String, f64>,
}

/// Reads the output of `perf stat -x,`.
///
/// # Errors
/// An event was not counted; the error names it.
pub(super) fn parse(text: &str, requests: u64) -> Result<Counts, String> {
    let mut counts = Counts::default();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let mut fields = line.split(',');
        let (value, event) = (fields.next().unwrap_or_default(), fields.nth(1).unwrap_or_default());
        let value: f64 = value.parse().map_err(|_| format!("`{event}` was {value}"))?;
        let each = value / requests as f64;
        match event {
            SWITCHES => counts.context_switches = each,
            CALLS => counts.system_calls = each,
            event => {
                let name = event
                    .strip_prefix(CALL)
                    .ok_or_else(|| format!("`{event}` was not asked for"))?;
                counts.by_name.insert(name.to_owned(), each);
            }
        }
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_divided_by_requests() {
        let text = "# started on Thu\n\n300,,context-switches,9,100.00,,\n1000,,raw_syscalls:sys_enter,9,100.00,,\n\
                    250,,syscalls:sys_enter_futex,9,100.00,,\n";
        let counts = parse(text, 100).unwrap();
        assert_eq!((counts.context_switches, counts.system_calls), (3.0, 10.0));
        assert_eq!(counts.by_name, [("futex".to_owned(), 2.5)].into());
    }

    #[test]
    fn what_the_kernel_does_not_count_is_named() {
        let text = "<not supported>,,context-switches,0,100.00,,\n";
        assert_eq!(parse(text, 1).unwrap_err(), "`context-switches` was <not supported>");
    }
}
