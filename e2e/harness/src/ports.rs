//! Free ports of this machine, for programs that are told where to listen.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::error::{Error, Result};

/// The first port. Those of clients' connections begin at 32768.
const FIRST_PORT: u16 = 10_000;
/// So many processes, one after another, have ports of their own.
const PROCESSES: u32 = 60;
/// Programs for which a process has ports: more than a test runs at once at an address.
const PROGRAMS_MAX: u32 = 50;
/// How often other ports are tried: all of a process.
const TRIES_MAX: u32 = PROGRAMS_MAX;

/// Addresses for a program whose ports were free a moment ago. Linux gives none of them to a client's connection, and this
/// process gives them to no other program, so they are still free when the program listens there.
pub fn free_addresses(host: Ipv4Addr) -> Result<[SocketAddr; 3]> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..TRIES_MAX {
        let number = NEXT.fetch_add(1, Ordering::Relaxed) % PROGRAMS_MAX;
        let number = std::process::id() % PROCESSES * PROGRAMS_MAX + number;
        let first = FIRST_PORT + number as u16 * 3;
        let addresses = [first, first + 1, first + 2].map(|port| SocketAddr::from((host, port)));
        if addresses.iter().all(|address| TcpListener::bind(address).is_ok()) {
            return Ok(addresses);
        }
    }
    Err(Error::refused(
        format!("no port is free from {FIRST_PORT} on"),
        "end the programs that listen there",
    ))
}
