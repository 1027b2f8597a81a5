//! Scenarios for the pitfalls of `docs/internals/pitfalls.md` that concern the core, by topic. That list also names the tests of
//! the other pitfalls.
//!
//! | pitfalls | where |
//! |---|---|
//! | P1 to P3 | `pitfalls/reads.rs` |
//! | P4, P5, P23 | `pitfalls/elections.rs` |
//! | P6, P7, P14, P16, P17, P27 to P29 | `pitfalls/log.rs` |
//! | P8 to P12 | `pitfalls/membership.rs`, and `pitfalls/joint.rs` for several members at once |
//! | P13, P15 | `pitfalls/snapshots.rs` |
//! | P21, P22, P24, P25 | `leases.rs` |
//! | P26 | `hibernation.rs` |

mod elections;
mod help;
mod joint;
mod log;
mod membership;
mod reads;
mod snapshots;
