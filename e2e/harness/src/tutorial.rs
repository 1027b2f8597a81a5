//! Turns a page of the manual into a script, so that a test does what a reader does.
//!
//! A `sh` block is run. A `text` block has lines that the commands print, with `...` for any text. Any other block is saved to the
//! file that the paragraph before it names last, as in "Save this as `main.go`:".

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::command::run;
use crate::error::{Error, Result};
use crate::paths;

/// Some sections of a page.
#[derive(Debug, Default)]
pub struct Tutorial {
    /// The commands of each block.
    pub blocks: Vec<String>,
    /// Lines that they print, in this order.
    pub expected: Vec<String>,
}

impl Tutorial {
    /// Reads a page of the checkout from the heading `first` up to the heading `end`, or to its end.
    ///
    /// # Errors
    /// The page or a heading is missing.
    pub fn read(page: &str, first: &str, end: Option<&str>) -> Result<Self> {
        let path = paths::checkout().join(page);
        let text = fs::read_to_string(&path).map_err(Error::io("read", &path))?;
        let find = |heading: &str| {
            let found = text.find(&format!("# {heading}\n"));
            found
                .ok_or_else(|| Error::refused(format!("{page} has no heading {heading:?}"), "name it as the page does"))
        };
        Ok(Self::parse(&text[find(first)?..end.map_or(Ok(text.len()), find)?]))
    }

    fn parse(text: &str) -> Self {
        let (mut tutorial, mut lines, mut paragraph) = (Self::default(), text.lines(), "");
        while let Some(line) = lines.next() {
            let Some((indent, language)) = line.split_once("```") else {
                paragraph = if line.is_empty() { paragraph } else { line };
                continue;
            };
            let inside = lines.by_ref().take_while(|line| line.trim() != "```");
            let block: String = inside
                .flat_map(|line| [line.strip_prefix(indent).unwrap_or(line), "\n"])
                .collect();
            match (language, paragraph.rsplit('`').nth(1)) {
                ("sh", _) => tutorial.blocks.push(block),
                ("text", _) => tutorial.expected.extend(block.lines().map(str::to_owned)),
                (_, Some(file)) => tutorial
                    .blocks
                    .push(format!("cat > {file} <<'END OF FILE'\n{block}END OF FILE\n")),
                (_, None) => tutorial
                    .blocks
                    .push(format!("echo 'no file is named for this {language}'; false\n")),
            }
        }
        tutorial
    }

    /// Runs `prelude` and all blocks in one bash, which `launcher` starts in `directory`. Returns what they have printed.
    ///
    /// # Errors
    /// A command fails, or an expected line is not printed. The error quotes the output.
    pub fn follow(&self, launcher: &mut Command, directory: &Path, prelude: &str) -> Result<String> {
        // Output goes to a file, because a process that a failure leaves behind would keep a pipe open.
        let script = format!(
            "exec > tutorial.log 2>&1\n\
             trap 'echo \"failed: $BASH_COMMAND\"' ERR\n\
             trap 'jobs -p | xargs --no-run-if-empty kill || true' EXIT\n\
             {prelude}\n{}",
            self.blocks.concat()
        );
        let outcome = run(launcher
            .args(["bash", "-euo", "pipefail", "-c", &script])
            .current_dir(directory));
        let log = directory.join("tutorial.log");
        let printed = fs::read_to_string(&log).map_err(Error::io("read", &log))?;
        let problem = match (outcome, self.first_missing(&printed)) {
            (Ok(_), None) => return Ok(printed),
            (Ok(_), Some(line)) => format!("the page shows `{line}`"),
            (Err(_), _) => "a command of the page has failed".to_owned(),
        };
        Err(Error::refused(problem, format!("see what was printed:\n{printed}")))
    }

    fn first_missing(&self, printed: &str) -> Option<&String> {
        let mut lines = printed.lines();
        self.expected
            .iter()
            .find(|expected| !lines.any(|line| matches(expected, line)))
    }
}

/// Columns may have any width.
fn matches(expected: &str, line: &str) -> bool {
    let [expected, line] = [expected, line].map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut parts = expected.split("...");
    let rest = parts.next().and_then(|first| line.strip_prefix(first));
    let rest = parts.fold(rest, |rest, part| Some(rest?.split_once(part)?.1));
    rest.is_some_and(|rest| rest.is_empty() || expected.ends_with("..."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_passes_only_if_its_commands_succeed_and_print_its_lines_in_order() {
        let follow = |command: &str, shown: &str| {
            let page = format!(
                "1. Save this as `a.yaml`:\n\n   ```yaml\n   first:   1\n     second: $2\n   ```\n\n```sh\n{command}\n```\n```text\n{shown}\n```\n"
            );
            let directory = tempfile::tempdir().unwrap();
            Tutorial::parse(&page)
                .follow(&mut Command::new("env"), directory.path(), "")
                .is_ok()
        };
        assert!(follow("cat a.yaml", "first: 1\nsec... $2"));
        assert!(!follow("cat a.yaml", "second: ...\nfirst: ..."));
        assert!(!follow("cat a.yaml", "first:"));
        assert!(!follow("cat a.yaml; false", "first: 1"));
    }
}
