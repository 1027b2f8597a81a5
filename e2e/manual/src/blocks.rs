//! Generated blocks: the lines between `<!-- generated: GENERATOR ARGUMENTS -->` and `<!-- end generated -->`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::{checkout, crds, figures, helm, help, metrics, reasons};

const BEGIN: &str = "<!-- generated: ";
const END: &str = "<!-- end generated -->";

/// The text of a page with all its blocks generated anew.
pub fn regenerated(page: &Path) -> Result<String> {
    fill(&checkout::read(page)?, generate).with_context(|| format!("cannot generate {}", page.display()))
}

/// Brings a page up to date.
pub fn rewrite(page: &Path) -> Result<()> {
    let text = regenerated(page)?;
    if text != checkout::read(page)? {
        fs::write(checkout::root().join(page), text).with_context(|| format!("cannot write {}", page.display()))?;
        println!("wrote {}", page.display());
    }
    Ok(())
}

fn generate(request: &str) -> Result<String> {
    match request.split(' ').collect::<Vec<_>>()[..] {
        ["crds"] => crds::reference(),
        ["reasons"] => reasons::reference(),
        ["help", binary] => help::reference(binary),
        ["helm", chart] => helm::reference(chart),
        ["metrics", source] => metrics::reference(source),
        ["headline"] => figures::headline(),
        ["tenant-cost"] => figures::tenant_cost(),
        ["figures", file] => figures::of_file(file),
        _ => bail!("there is no such generator"),
    }
}

fn fill(page: &str, generate: impl Fn(&str) -> Result<String>) -> Result<String> {
    let mut filled = String::new();
    let mut lines = page.split_inclusive('\n');
    while let Some(line) = lines.next() {
        ensure!(!line.starts_with(END), "`{END}` closes no block");
        filled.push_str(line);
        if let Some(request) = line.strip_prefix(BEGIN) {
            let request = request.trim_end().trim_end_matches(" -->");
            let marker = lines.find(|line| line.starts_with(END) || line.starts_with(BEGIN));
            ensure!(
                marker.is_some_and(|line| line.starts_with(END)),
                "block `{request}` lacks `{END}`"
            );
            let content = generate(request).with_context(|| format!("block `{request}`"))?;
            filled.push_str(&format!("\n{}\n\n{END}\n", content.trim()));
        }
    }
    Ok(filled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_inside_of_a_block_is_replaced() {
        let page = format!("before\n{BEGIN}a b -->\nstale\n{END}\nafter\n");
        let filled = fill(&page, |request| Ok(request.to_uppercase())).unwrap();
        assert_eq!(filled, page.replace("stale", "\nA B\n"));
    }

    #[test]
    fn unmatched_markers_are_refused_so_that_no_prose_is_overwritten() {
        for page in [
            format!("{BEGIN}a -->\nprose\n"),
            format!("{BEGIN}a -->\nprose\n{BEGIN}b -->\n{END}\n"),
            format!("<!-- generatd: a -->\n{END}\n"),
        ] {
            assert!(fill(&page, |_| Ok(String::new())).is_err(), "{page}");
        }
    }
}
