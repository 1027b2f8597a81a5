//! The simulator as WebAssembly, for the page beside this crate. `cargo xtask playground` builds and serves both.
//!
//! Contract: this is the binding between JavaScript and `Stage` (`node/sim/src/stage/mod.rs`), and nothing else. What a
//! run is, and what there is to see of it, is decided there.

#[cfg(target_family = "wasm")]
pub mod module;
