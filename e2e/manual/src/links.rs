//! Checks links within the checkout, with their anchors. Links to other sites are not fetched.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, ensure};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use regex::Regex;

use crate::checkout;

const CONTENTS: &str = "docs/SUMMARY.md";
/// Kinds of files whose messages and comments name pages by their path from the root.
const SOURCE_EXTENSIONS: [&str; 7] = ["rs", "yaml", "toml", "js", "mjs", "txt", "tpl"];

/// One line for each broken link, each missing page that a source names, and each page that the contents lack.
pub fn problems() -> Result<Vec<String>> {
    let mention = Regex::new(r"(?:^|[^/\w]|\.\./)(docs/[\w/-]+\.md(?:#[\w-]+)?)")?;
    let contents = destinations(&checkout::read(CONTENTS)?);
    let mut problems = Vec::new();
    for file in checkout::files("")? {
        let (base, links) = if checkout::is_page(&file) {
            if let Ok(page) = file.strip_prefix("docs")
                && file != Path::new(CONTENTS)
                && !contents.iter().any(|listed| page == Path::new(listed))
            {
                problems.push(format!("{CONTENTS} lacks {}", page.display()));
            }
            (file.as_path(), destinations(&checkout::read(&file)?))
        } else if SOURCE_EXTENSIONS
            .iter()
            .any(|extension| file.extension() == Some(extension.as_ref()))
        {
            let source = checkout::read(&file)?;
            let lines = source.lines().filter(|line| line.contains("docs/"));
            let mentions = lines.flat_map(|line| mention.captures_iter(line));
            (Path::new(""), mentions.map(|found| found[1].to_owned()).collect())
        } else {
            continue;
        };
        for link in links {
            if let Err(error) = check(base, &link) {
                problems.push(format!("{}: {link}: {error}", file.display()));
            }
        }
    }
    Ok(problems)
}

/// Where the relative links and images of a page lead.
pub(crate) fn destinations(markdown: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event
            && !dest_url.contains(':')
        {
            found.insert(dest_url.into_string());
        }
    }
    found
}

/// The file and the anchor of a link in a page; `None` if it leaves the checkout.
pub(crate) fn resolve<'a>(page: &Path, link: &'a str) -> Option<(PathBuf, &'a str)> {
    let (file, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
    let mut target = page.to_owned();
    if !file.is_empty() {
        target.pop();
    }
    for component in Path::new(file).components() {
        match component {
            Component::Normal(name) => target.push(name),
            Component::CurDir => {}
            Component::ParentDir => target.pop().then_some(())?,
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some((target, anchor))
}

fn check(page: &Path, link: &str) -> Result<()> {
    let (target, anchor) = resolve(page, link).context("leaves the repository")?;
    ensure!(checkout::root().join(&target).exists(), "no such file");
    if !anchor.is_empty() && checkout::is_page(&target) {
        ensure!(anchors(&checkout::read(target)?).contains(anchor), "no such heading");
    }
    Ok(())
}

/// The anchors that GitHub and mdBook give to headings, with their `#`.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let (mut anchors, mut heading) = (BTreeSet::new(), String::new());
    for event in Parser::new(markdown) {
        if let Event::Start(Tag::Heading { .. }) = event {
            heading.clear();
        } else if let Event::Text(text) | Event::Code(text) = &event {
            heading.push_str(text);
        } else if let Event::End(TagEnd::Heading(_)) = event {
            let mut name = heading.to_lowercase().replace(' ', "-");
            name.retain(|character| character.is_alphanumeric() || matches!(character, '-' | '_'));
            let (mut anchor, mut repeats) = (format!("#{name}"), 0);
            while !anchors.insert(anchor) {
                repeats += 1;
                anchor = format!("#{name}-{repeats}");
            }
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_have_anchors_and_comments_in_code_have_none() {
        let found = anchors("# A tenant's `CA`\n```sh\n# comment\n```\n## Use\n## Use\n");
        assert_eq!(Vec::from_iter(found), ["#a-tenants-ca", "#use", "#use-1"]);
    }

    #[test]
    fn links_are_found_in_all_forms_but_not_in_code() {
        let found = destinations("[a\nb](a.md) ![](b.png) [c] `[d](d.md)` [e](https://example.com)\n\n[c]: c.md");
        assert_eq!(Vec::from_iter(found), ["a.md", "b.png", "c.md"]);
    }

    #[test]
    fn each_kind_of_broken_link_is_named() {
        let page = Path::new(CONTENTS);
        check(page, "../README.md#althing").unwrap();
        for (link, problem) in [
            ("absent.md", "no such file"),
            ("../README.md#absent", "no such heading"),
            ("../../README.md", "leaves the repository"),
        ] {
            assert_eq!(check(page, link).unwrap_err().to_string(), problem);
        }
    }
}
