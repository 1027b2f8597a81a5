//! Loopback addresses and ports that no other test has, in this process or in another.
//!
//! A member binds its own sockets, and again after each restart, so its ports cannot be held open for it. Instead a
//! process reserves a block of addresses or ports by binding a UDP socket that stands for the block. The kernel grants
//! that socket to one process, whichever user runs it, and frees it however the process ends.

use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ADMIN_PORT: u16 = 2381;

/// 127.0.0.0/16 is left to fixed addresses, and everything from 127.64.0.0 on to the pods that benchmarks emulate.
static HOSTS: Mutex<Pool> = Mutex::new(Pool::new(
    Ipv4Addr::new(127, 1, 0, 0).to_bits()..Ipv4Addr::new(127, 64, 0, 0).to_bits(),
    256,
    |first| SocketAddr::from((Ipv4Addr::from_bits(first), CLIENT_PORT)),
));
/// Below 32768, where the ports of outgoing connections begin.
static PORTS: Mutex<Pool> = Mutex::new(Pool::new(10_000..20_000, 50, |first| {
    SocketAddr::from((Ipv4Addr::LOCALHOST, first as u16))
}));

/// Where a member listens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Addresses {
    /// For etcd's API.
    pub client: SocketAddr,
    /// For the other members.
    pub peer: SocketAddr,
    /// For the admin API, which etcd does not have.
    pub admin: SocketAddr,
}

impl Addresses {
    /// The standard ports, for a host from [`reserve_host`].
    pub fn standard(host: Ipv4Addr) -> Self {
        let [client, peer, admin] = [CLIENT_PORT, PEER_PORT, ADMIN_PORT].map(|port| SocketAddr::from((host, port)));
        Self { client, peer, admin }
    }

    /// Free ports of a shared host. They stay reserved, on all hosts, until this process ends.
    ///
    /// # Errors
    /// No port is left, or the host is not this machine's.
    pub fn reserve(host: Ipv4Addr) -> io::Result<Self> {
        let mut ports = PORTS.lock();
        Ok(Self {
            client: free_port(&mut ports, host)?,
            peer: free_port(&mut ports, host)?,
            admin: free_port(&mut ports, host)?,
        })
    }
}

/// A loopback address with all its ports. It stays reserved until this process ends.
///
/// # Errors
/// No address is left, or this system does not treat all of 127.0.0.0/8 as loopback.
pub fn reserve_host() -> io::Result<Ipv4Addr> {
    let mut hosts = HOSTS.lock();
    hosts.take().map(Ipv4Addr::from_bits)
}

/// Passes over ports at which unrelated programs listen.
fn free_port(ports: &mut Pool, host: Ipv4Addr) -> io::Result<SocketAddr> {
    loop {
        let address = SocketAddr::from((host, ports.take()? as u16));
        match TcpListener::bind(address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            bound => return bound.map(|_| address),
        }
    }
}

/// Numbers that processes share out in blocks. The first number of a block is its lock, and is not handed out.
struct Pool {
    numbers: Range<u32>,
    block_size: u32,
    lock_address: fn(u32) -> SocketAddr,
    locks: Vec<UdpSocket>,
    unused: Range<u32>,
}

impl Pool {
    const fn new(numbers: Range<u32>, block_size: u32, lock_address: fn(u32) -> SocketAddr) -> Self {
        Self {
            numbers,
            block_size,
            lock_address,
            locks: Vec::new(),
            unused: 0..0,
        }
    }

    fn take(&mut self) -> io::Result<u32> {
        loop {
            match self.unused.next() {
                Some(number) => return Ok(number),
                None => self.unused = self.reserve_block()?,
            }
        }
    }

    fn reserve_block(&mut self) -> io::Result<Range<u32>> {
        let blocks = (self.numbers.end - self.numbers.start) / self.block_size;
        for step in 0..blocks {
            // Not always from the first block: the members of a test that was killed may still listen there.
            let first = self.numbers.start + (std::process::id() + step) % blocks * self.block_size;
            match UdpSocket::bind((self.lock_address)(first)) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                lock => {
                    self.locks.push(lock?);
                    return Ok(first + 1..first + self.block_size);
                }
            }
        }
        let start = (self.lock_address)(self.numbers.start);
        let message = format!("all {blocks} blocks from {start} on are reserved; run fewer tests at once");
        Err(io::Error::new(ErrorKind::AddrInUse, message))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    static HOST: LazyLock<Ipv4Addr> = LazyLock::new(|| reserve_host().unwrap());

    /// Two pools share nothing but the kernel's sockets, as two processes do.
    fn pool(ports: Range<u32>) -> Pool {
        Pool::new(ports, 3, |first| SocketAddr::from((*HOST, first as u16)))
    }

    #[test]
    fn competing_pools_hand_out_each_number_once_and_then_fail() {
        let mut pools = [pool(9000..9012), pool(9000..9012)];
        let mut taken: Vec<u32> = (0..8).map(|turn| pools[turn % 2].take().unwrap()).collect();
        taken.sort_unstable();
        assert_eq!(taken, [9001, 9002, 9004, 9005, 9007, 9008, 9010, 9011]);
        let error = pools[0].take().unwrap_err().to_string();
        assert!(error.contains("all 4 blocks"), "{error}");
    }

    #[test]
    fn a_port_with_a_listener_is_passed_over() {
        let _listener = TcpListener::bind((*HOST, 9021)).unwrap();
        assert_eq!(free_port(&mut pool(9020..9023), *HOST).unwrap().port(), 9022);
    }
}
