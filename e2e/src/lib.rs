//! The end-to-end tests are in `tests/`. This library offers the harness and the benchmarks under one name;
//! `e2e/README.md` has the map.

pub use althing_bench as bench;
pub use althing_harness::*;
