//! Free ports of this machine, for programs that are told where to listen.

use std::net::{Ipv4Addr, SocketAddr};

use althing_launcher::Addresses;

use crate::error::{Error, Result};

/// [`Addresses::reserve`], with this crate's error.
pub fn member_addresses(host: Ipv4Addr) -> Result<Addresses> {
    Addresses::reserve(host).map_err(Error::io("reserve ports on", host.to_string()))
}

/// The same for a program that is no member.
pub fn free_addresses(host: Ipv4Addr) -> Result<[SocketAddr; 3]> {
    member_addresses(host).map(|Addresses { client, peer, admin }| [client, peer, admin])
}
