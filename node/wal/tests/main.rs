//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

mod crashes;
mod erasure;
mod kept;
mod log;
mod pitfalls;
mod watermark;
