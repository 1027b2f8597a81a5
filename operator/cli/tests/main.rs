//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.

#[cfg(feature = "backup")]
mod backups;
#[cfg(feature = "backup")]
mod connect;
#[cfg(all(feature = "backup", feature = "kubernetes"))]
mod kubernetes;
mod local;
mod samples;
#[cfg(feature = "backup")]
mod secrecy;
