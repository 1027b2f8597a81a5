//! Who a client is, what it may do, and the record of what it has done.

pub(crate) mod access;
pub mod audit;
pub(crate) mod client_certificate;
pub mod jwt;
pub(crate) mod lease_checks;
pub(crate) mod logins;
pub(crate) mod root_user;
