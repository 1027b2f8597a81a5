//! The text of a result file: a report, with the commit, the CPU and the command of its run.

use std::fs;
use std::process::Command;

use althing_harness::command::run;
use althing_harness::paths;
use serde::Serialize;

/// What cannot be found out is `null`.
#[derive(Serialize)]
struct RunProvenance {
    /// Of the checkout, with `-dirty` if it has edits.
    commit: Option<String>,
    cpu: Option<String>,
    /// As typed; `cargo xtask` passes it on.
    command: Option<String>,
}

#[derive(Serialize)]
struct ResultFile<'a, R> {
    provenance: RunProvenance,
    #[serde(flatten)]
    report: &'a R,
}

/// The report as JSON. A list has no place for the provenance, and stays as it is.
pub fn render(report: &impl Serialize) -> String {
    let json = if serde_json::to_value(report).is_ok_and(|value| value.is_object()) {
        let provenance = provenance();
        serde_json::to_string_pretty(&ResultFile { provenance, report })
    } else {
        serde_json::to_string_pretty(report)
    };
    json.expect("invariant: a report is plain data") + "\n"
}

fn provenance() -> RunProvenance {
    let mut git = Command::new("git");
    git.args(["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]);
    let commit = run(git.current_dir(paths::checkout()));
    RunProvenance {
        commit: commit.ok().map(|commit| commit.trim().to_owned()),
        cpu: cpu_model(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default()),
        command: std::env::var("ALTHING_XTASK_COMMAND").ok(),
    }
}

fn cpu_model(cpuinfo: &str) -> Option<String> {
    let line = cpuinfo.lines().find(|line| line.starts_with("model name"))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_report_keeps_its_fields_and_gains_its_provenance() {
        let written = |report: Value| serde_json::from_str::<Value>(&render(&report)).unwrap();
        let file = written(json!({"puts": 7}));
        assert_eq!(file["puts"], 7);
        for field in ["commit", "cpu", "command"] {
            assert!(file["provenance"].get(field).is_some(), "{field}");
        }
        assert_eq!(written(json!([7])), json!([7]));
        assert_eq!(cpu_model("model\t: 85\nmodel name\t: A CPU\n").unwrap(), "A CPU");
    }
}
