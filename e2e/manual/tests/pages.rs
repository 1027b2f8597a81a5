//! Generated blocks, links and the book.

use std::fs;

use althing_manual::{blocks, book, checkout, links};

#[test]
fn generated_blocks_are_current() {
    let mut stale = checkout::pages().unwrap();
    assert!(stale.iter().any(|page| page.ends_with("reference/crds.md")));
    stale.retain(|page| blocks::regenerated(page).unwrap() != checkout::read(page).unwrap());
    assert!(
        stale.is_empty(),
        "{stale:?} are stale: run `cargo run -p althing-manual -- generate`"
    );
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let problems = links::problems().unwrap();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Whoever registers that name on GitHub would supply the code that users install, and the runbooks that they follow.
#[test]
fn no_file_names_the_github_account_at_which_the_project_is_not_published() {
    // In two parts, so that this file passes.
    let account = ["althing", "dev"].join("-");
    let folders = ["", ".cargo", ".ci", ".config", ".github"].into_iter();
    let mut files: Vec<_> = folders
        .filter(|folder| checkout::root().join(folder).is_dir())
        .flat_map(|folder| checkout::files(folder).unwrap())
        .collect();
    assert!(files.iter().any(|file| file.ends_with("Chart.yaml")));
    files.retain(|file| {
        let bytes = fs::read(checkout::root().join(file)).unwrap();
        String::from_utf8_lossy(&bytes).contains(&account)
    });
    assert!(
        files.is_empty(),
        "{files:?} name {account}: give a path in the checkout"
    );
}

#[test]
fn the_book_is_not_built_over_other_files() {
    let out = tempfile::tempdir().unwrap();
    fs::write(out.path().join("notes"), "kept").unwrap();
    let error = book::build(out.path()).unwrap_err().to_string();
    assert!(error.contains("not an empty directory"), "{error}");
}

#[test]
#[ignore = "needs mdbook"]
fn the_book_builds_with_a_search_index_that_has_the_standard_terms() {
    let out = tempfile::tempdir().unwrap();
    book::build(out.path()).unwrap();
    let mut files = fs::read_dir(out.path()).unwrap().map(Result::unwrap);
    let index = files.find(|file| file.file_name().to_string_lossy().starts_with("searchindex"));
    let index = fs::read_to_string(index.unwrap().path()).unwrap().to_lowercase();
    for term in [
        "mtls",
        "disaster recovery",
        "rate limit",
        "rollback",
        "point-in-time",
        "keep-alive",
    ] {
        assert!(index.contains(term), "a search for {term} finds nothing");
    }
    let page = fs::read_to_string(out.path().join("start/local.html")).unwrap();
    assert!(page.contains("<code>manifests/samples/quickstart.yaml</code>"));
}
