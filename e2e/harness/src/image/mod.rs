//! Container images, of the project's programs and for the test bed's nodes.

mod oci;
mod project;

pub use oci::{Image, Start, USER, write};
pub use project::{
    Built, PROGRAMS, RELEASE_PROFILE, TITLES, Title, build, compile, compile_release, of_release, of_tests, program,
    target_folder,
};
