//! The encodings of [`althing_kv::codec`], and the one that only stored rows use.

pub(crate) mod varint;

pub use althing_kv::codec::*;
