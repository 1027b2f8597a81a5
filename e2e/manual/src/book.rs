//! Builds the manual with mdBook.
//!
//! Pages link to sources and samples by relative paths, so that they read on GitHub. The book lacks those files, so it is
//! built from a copy that gives their paths as text.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{Event, Options, Parser, Tag};

use crate::{checkout, links};

/// Writes the HTML into a new or empty directory. `MDBOOK` names the binary if it is not in `PATH`.
pub fn build(out: &Path) -> Result<()> {
    let is_empty = !out.exists() || fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_none());
    ensure!(
        is_empty,
        "{} is not an empty directory, and mdBook would delete what it holds",
        out.display()
    );
    let stage = tempfile::tempdir()?;
    for file in checkout::files("docs")? {
        let copy = stage.path().join(&file);
        fs::create_dir_all(copy.with_file_name(""))?;
        if checkout::is_page(&file) {
            fs::write(copy, with_paths_for_outside_links(&file, &checkout::read(&file)?))?;
        } else {
            fs::copy(checkout::root().join(&file), copy)?;
        }
    }
    let mut mdbook = Command::new(env::var_os("MDBOOK").unwrap_or_else(|| "mdbook".into()));
    mdbook
        .arg("build")
        .arg(stage.path().join("docs"))
        .arg("--dest-dir")
        .arg(std::path::absolute(out)?);
    checkout::stdout(&mut mdbook).context("cannot build the book with the mdbook in PATH or MDBOOK")?;
    Ok(())
}

/// Replaces each inline link to something that the book lacks by its label and the path from the root.
fn with_paths_for_outside_links(page: &Path, markdown: &str) -> String {
    let (mut text, mut copied) = (String::new(), 0);
    for (event, range) in Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter() {
        if let Event::Start(Tag::Link { dest_url, .. }) = event
            && !dest_url.contains(':')
            && let Some((target, _)) = links::resolve(page, &dest_url)
            && (!target.starts_with("docs") || checkout::root().join(&target).is_dir())
            && let Some((label, _)) = markdown[range.start + 1..range.end].rsplit_once("](")
        {
            let path = target.display().to_string();
            let replacement = if path.ends_with(label.trim_matches('`')) && label.contains(['.', '/']) {
                format!("`{path}`")
            } else {
                format!("{label} (`{path}`)")
            };
            text.push_str(&markdown[copied..range.start]);
            text.push_str(&replacement);
            copied = range.end;
        }
    }
    text.push_str(&markdown[copied..]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_to_what_the_book_lacks_become_paths() {
        let page = Path::new("docs/operate/alerts.md");
        for (markdown, expected) in [
            (
                "See [the chart](../../charts/althing).",
                "See the chart (`charts/althing`).",
            ),
            (
                "[`Cargo.toml`](../../Cargo.toml), [all](../runbooks)",
                "`Cargo.toml`, all (`docs/runbooks`)",
            ),
        ] {
            assert_eq!(with_paths_for_outside_links(page, markdown), expected);
        }
        let kept = "[a](dashboards.md#limits) [b](#top) [c](https://example.com) `[d](../../Cargo.toml)`";
        assert_eq!(with_paths_for_outside_links(page, kept), kept);
    }
}
