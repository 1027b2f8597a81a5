//! Certificates, keys and revocation lists, for members and for their clients.
//!
//! Contract: what Go's `crypto/x509`, and so etcd, accepts is accepted if it is sound. webpki builds and verifies every chain; `normalize.rs`
//! lifts those of its rules that only the public web has. docs/operate/tls.md lists what still differs.
//!
//! What it is not: it reads no file and no clock, and knows no users or keyspaces.

mod bundle;
mod client;
mod curves;
mod handshake;
mod key;
mod normalize;
mod refusal;
mod revocation;

pub use bundle::{CaBundle, Purpose, check_dates_and_purpose, check_host};
pub use client::client_config;
pub use handshake::{signature_schemes, verify_tls12_signature, verify_tls13_signature};
pub use key::certified_key;
pub use refusal::explain;
pub use revocation::RevocationList;

/// An organizational unit that begins so, and goes on with a UID, confines a client's certificate to that tenant.
pub const TENANT_UNIT_PREFIX: &str = "althing-tenant:";
