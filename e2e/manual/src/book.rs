//! Builds the manual with mdBook.
//!
//! Pages link to sources and samples by relative paths, so that they read on GitHub. The book lacks those files, so it is
//! built from a copy in which such links lead to the repository.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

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
            fs::write(copy, with_repository_links(&file)?)?;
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

fn with_repository_links(page: &Path) -> Result<String> {
    let mut text = checkout::read(page)?;
    for link in links::destinations(&text) {
        if let Some((target, anchor)) = links::resolve(page, &link)
            && (!target.starts_with("docs") || checkout::root().join(&target).is_dir())
        {
            let url = format!(
                "{}/blob/main/{}{anchor}",
                env!("CARGO_PKG_REPOSITORY"),
                target.display()
            );
            text = text.replace(&format!("]({link})"), &format!("]({url})"));
        }
    }
    Ok(text)
}
