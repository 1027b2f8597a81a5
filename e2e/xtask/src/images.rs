//! `cargo xtask images`: builds the project's images for a cluster of `cargo xtask cluster`.

use std::path::Path;
use std::process::ExitCode;

use althing_harness::testbed::Testbed;
use althing_harness::{Result, host, image};

use crate::cluster::Which;

/// Builds the images, and imports them into the named cluster if there is one.
///
/// # Errors
/// A build or an import fails.
pub(crate) fn run(which: &Which, programs: Option<&Path>) -> Result<ExitCode> {
    let images = match programs {
        Some(programs) => image::of_tests(programs)?,
        None => host::require_musl().and_then(|()| image::build())?,
    };
    let testbed = Testbed::find(&which.name)?;
    for image in &images {
        match &testbed {
            Some(testbed) => {
                testbed.import_image(&image.archive)?;
                println!("{} is on every node of cluster `{}`", image.name, testbed.name());
            }
            None => println!("{} is in {}", image.name, image.archive.display()),
        }
    }
    Ok(ExitCode::SUCCESS)
}
