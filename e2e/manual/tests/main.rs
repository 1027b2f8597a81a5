//! The manual agrees with the product.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]
#![allow(clippy::disallowed_methods, reason = "tutorials wait for real processes")]

mod pages;
mod tutorials;
