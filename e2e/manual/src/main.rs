//! The command line of [`althing_manual`].

use std::path::Path;

use althing_manual::{blocks, book, checkout, links};
use anyhow::{Result, bail, ensure};

const USAGE: &str = "usage: althing-manual COMMAND
  generate [PAGE...]   rewrite the generated blocks of these pages, or of all
  links                check links, and the paths of pages that sources name
  book DIRECTORY       build the manual as HTML into a new or empty directory; needs mdbook";

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["generate"] => checkout::pages()?.iter().try_for_each(|page| blocks::rewrite(page)),
        ["generate", pages @ ..] => pages.iter().try_for_each(|page| blocks::rewrite(Path::new(page))),
        ["links"] => {
            let problems = links::problems()?;
            ensure!(problems.is_empty(), "{}", problems.join("\n"));
            Ok(())
        }
        ["book", directory] => book::build(Path::new(directory)),
        _ => bail!(USAGE),
    }
}
