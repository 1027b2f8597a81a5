//! Reads what cachegrind writes. Pure.

use std::collections::BTreeMap;

use rustc_demangle::demangle;

/// The instructions of each function, without those of the functions that it calls. All variants of a generic function are
/// one.
///
/// # Errors
/// The text does not have the expected form.
pub fn parse(text: &str) -> Result<BTreeMap<String, u64>, String> {
    let events = text.lines().find_map(|line| line.strip_prefix("events:"));
    if events.and_then(|events| events.split_whitespace().next()) != Some("Ir") {
        return Err("it has not counted instructions first".to_owned());
    }
    let (mut functions, mut function) = (BTreeMap::new(), None);
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            // Without the hash that differs from build to build.
            function = Some(format!("{:#}", demangle(name)));
        } else if line.starts_with(|first: char| first.is_ascii_digit()) {
            // The line of the source, and the counts.
            let count = line
                .split_whitespace()
                .nth(1)
                .and_then(|count| count.parse::<u64>().ok());
            let (Some(function), Some(count)) = (&function, count) else {
                return Err(format!("`{line}` is no count of a function"));
            };
            *functions.entry(function.clone()).or_default() += count;
        }
    }
    Ok(functions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_function_are_added_up_and_its_name_is_readable() {
        let text = "desc: I1 cache:         32768 B, 64 B, 8-way associative\ncmd: ./fixed_work put 1\nevents: Ir\n\
                    fl=/src/raft.rs\nfn=_ZN12althing_raft4raft4Raft4step17h0123456789abcdefE\n10 100\n12 7\n\
                    fl=/src/other.rs\nfn=_ZN12althing_raft4raft4Raft4step17hfedcba9876543210E\n3 1\n\
                    fl=???\nfn=memcpy\n0 50\nsummary: 158\n";
        let expected = [("althing_raft::raft::Raft::step", 108), ("memcpy", 50)];
        let expected = expected.map(|(name, count)| (name.to_owned(), count));
        assert_eq!(parse(text), Ok(expected.into()));
    }

    #[test]
    fn other_events_are_refused() {
        assert!(parse("events: Dr Dw\nfn=a\n1 2\n").is_err());
        assert!(parse("").is_err());
        assert!(parse("events: Ir\n1 2\n").unwrap_err().contains("`1 2`"));
    }
}
