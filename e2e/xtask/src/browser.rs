//! `cargo xtask browser`: uses the admin page and the playground in headless Chromium.

use std::path::Path;

use althing_harness::binaries::{OWN_PROFILE, build_node};
use althing_harness::{Result, browser, host, paths};
use clap::{Args, ValueEnum};

use crate::playground;

/// The folder of the pictures, in the checkout.
const FOLDER: &str = "docs/pictures";

#[derive(Args)]
pub(crate) struct Options {
    /// Only this page
    #[arg(value_enum)]
    page: Option<Page>,
    /// Minutes of load before the pictures of the admin page, for its heat map; 0 only checks the page, and saves nothing
    #[arg(long, default_value_t = 9)]
    minutes: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Page {
    Admin,
    Playground,
}

/// Uses the admin page of members of this program, and saves nothing.
///
/// # Errors
/// The browser cannot be had, or the page does not do what it should.
pub(crate) fn check(node: &Path) -> Result<()> {
    host::require_browser()?;
    browser::use_admin_page(node, &paths::cache()?, 0)
}

/// Uses the pages, and saves pictures of them for the docs.
///
/// # Errors
/// The browser or a page cannot be had, or a page does not do what it should.
pub(crate) fn run(options: &Options) -> Result<()> {
    let is_asked = |page| options.page.is_none_or(|only| only == page);
    host::require_browser()?;
    let pictures = paths::checkout().join(FOLDER);
    if is_asked(Page::Admin) && options.minutes == 0 {
        check(&build_node(OWN_PROFILE)?)?;
    } else if is_asked(Page::Admin) {
        host::require_pngquant()?;
        browser::use_admin_page(&build_node(OWN_PROFILE)?, &pictures, options.minutes)?;
    }
    if is_asked(Page::Playground) {
        playground::draw(&pictures)?;
    }
    if options.minutes > 0 || is_asked(Page::Playground) {
        println!("The pictures are in {FOLDER}.");
    }
    Ok(())
}
