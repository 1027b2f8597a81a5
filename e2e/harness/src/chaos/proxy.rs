//! The network paths between members. Each ordered pair of members has its own, through a TCP proxy in this process.
//!
//! Members advertise the proxy's address instead of their own. The proxy identifies the calling member by the
//! advertised address in the connection's first bytes; it knows nothing else of the protocol. The two directions of a
//! connection are two paths, and a connection is established only if both are open.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::fault::{Cut, MemberIndex};
use super::hang::name_of;
use crate::error::{Error, Result};

/// Bytes per read.
const READ_BYTES: usize = 64 << 10;
/// Most bytes in flight on one path. When a slow path reaches the limit, the sender waits, as with a full TCP window.
const IN_FLIGHT_MAX: usize = 4 << 20;
/// Most bytes in which the caller must name its address.
const HELLO_BYTES_MAX: usize = 4 << 10;
/// Time limit for that. It is longer than the members' own timeouts, so that the member gives up first.
const HELLO_LIMIT: Duration = Duration::from_secs(10);
/// Time limit to connect over loopback. It takes microseconds, or for ever if the process is stopped and its queue is
/// full.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// What a path does with bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// Passes them on.
    Open,
    /// Passes them on after a delay.
    Slow(Duration),
    /// Does not pass them on.
    Cut(Cut),
}

impl Path {
    fn delay(self) -> Option<Duration> {
        match self {
            Self::Open => Some(Duration::ZERO),
            Self::Slow(delay) => Some(delay),
            Self::Cut(_) => None,
        }
    }
}

/// The addresses of a member.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// Where the member listens for peers.
    pub real: SocketAddr,
    /// Where the proxy listens for it: the address that the member advertises first, and the address after a move.
    pub advertised: [SocketAddr; 2],
}

/// All network paths of a cluster.
#[derive(Debug)]
pub struct Network {
    /// Indexed as `paths[from][to]`.
    paths: Vec<Vec<watch::Sender<Path>>>,
    /// Index of the advertised address that each member uses now.
    homes: Vec<watch::Sender<usize>>,
}

impl Network {
    /// Starts the proxies of all members.
    ///
    /// # Errors
    /// An address cannot be bound.
    pub fn start(runtime: &Handle, members: &[Addresses]) -> Result<Self> {
        let row = || members.iter().map(|_| watch::Sender::new(Path::Open)).collect();
        let network = Self {
            paths: members.iter().map(|_| row()).collect(),
            homes: members.iter().map(|_| watch::Sender::new(0)).collect(),
        };
        for (to, addresses) in members.iter().enumerate() {
            let proxy = Proxy {
                callers: members
                    .iter()
                    .map(|member| {
                        let ways = member.advertised.into_iter();
                        ways.flat_map(|address| [address.to_string(), name_of(address)])
                            .collect()
                    })
                    .collect(),
                real: addresses.real,
                towards: network.paths.iter().map(|row| row[to].subscribe()).collect(),
                back: network.paths[to].iter().map(watch::Sender::subscribe).collect(),
                home: network.homes[to].subscribe(),
            };
            for (number, address) in addresses.advertised.into_iter().enumerate() {
                let listener = runtime
                    .block_on(TcpListener::bind(address))
                    .map_err(Error::io("listen on", address.to_string()))?;
                runtime.spawn(proxy.clone().run(listener, number));
            }
        }
        Ok(network)
    }

    /// Sets what happens to bytes from one member to another.
    pub fn set(&self, from: MemberIndex, to: MemberIndex, path: Path) {
        self.paths[from.0][to.0].send_replace(path);
    }

    /// Moves a member to its first or second advertised address. Connections to the other address get no answer.
    pub fn move_to(&self, member: MemberIndex, number: usize) {
        self.homes[member.0].send_replace(number);
    }

    /// Opens all paths.
    pub fn heal(&self) {
        self.paths.iter().flatten().for_each(|path| {
            path.send_replace(Path::Open);
        });
    }
}

/// The proxy of one member.
#[derive(Clone)]
struct Proxy {
    /// For each member, its advertised addresses and their names. One of them is in the first bytes of its connections.
    callers: Vec<Vec<String>>,
    real: SocketAddr,
    /// The path from each caller to the member.
    towards: Vec<watch::Receiver<Path>>,
    /// The path from the member to each caller.
    back: Vec<watch::Receiver<Path>>,
    home: watch::Receiver<usize>,
}

impl Proxy {
    async fn run(self, listener: TcpListener, number: usize) {
        // Runs until the runtime ends. The number of connections is limited by those that the members open.
        loop {
            if let Ok((socket, _)) = listener.accept().await {
                let proxy = self.clone();
                let lives_here = *self.home.borrow() == number;
                // Errors are ignored: broken connections are part of the test.
                tokio::spawn(async move {
                    let ended = if lives_here {
                        proxy.serve(socket).await
                    } else {
                        swallow(socket).await
                    };
                    drop(ended);
                });
            }
        }
    }

    async fn serve(self, mut caller: TcpStream) -> io::Result<()> {
        caller.set_nodelay(true)?;
        let (from, hello) = timeout(HELLO_LIMIT, self.identify(&mut caller)).await??;
        let (mut towards, mut back) = (self.towards[from].clone(), self.back[from].clone());
        loop {
            let (there, here) = (*towards.borrow_and_update(), *back.borrow_and_update());
            match (there, here) {
                (Path::Cut(Cut::Refuse), _) | (_, Path::Cut(Cut::Refuse)) => return reset(&caller),
                (Path::Cut(Cut::Vanish), _) | (_, Path::Cut(Cut::Vanish)) => return swallow(caller).await,
                (Path::Cut(Cut::Hold | Cut::Swallow), _) | (_, Path::Cut(Cut::Hold | Cut::Swallow)) => {}
                (Path::Open | Path::Slow(_), Path::Open | Path::Slow(_)) => break,
            }
            tokio::select! {
                changed = towards.changed() => changed.map_err(io::Error::other)?,
                changed = back.changed() => changed.map_err(io::Error::other)?,
            }
            // The bytes swallowed meanwhile are lost, so the connection must break.
            if there == Path::Cut(Cut::Swallow) || here == Path::Cut(Cut::Swallow) {
                return reset(&caller);
            }
        }
        let member = timeout(CONNECT_LIMIT, TcpStream::connect(self.real)).await??;
        member.set_nodelay(true)?;
        let (from_caller, to_caller) = caller.into_split();
        let (from_member, to_member) = member.into_split();
        tokio::select! {
            ended = pump(from_caller, to_member, towards, hello) => ended,
            ended = pump(from_member, to_caller, back, Bytes::new()) => ended,
        }
    }

    /// Reads until an advertised address has arrived. Returns the index of its member, and all bytes read.
    async fn identify(&self, caller: &mut TcpStream) -> io::Result<(usize, Bytes)> {
        let mut said = Vec::new();
        loop {
            if caller.read_buf(&mut said).await? == 0 || said.len() > HELLO_BYTES_MAX {
                return Err(io::Error::other("the caller did not name its address"));
            }
            let is_in = |address: &String| said.windows(address.len()).any(|window| window == address.as_bytes());
            if let Some(from) = self.callers.iter().position(|addresses| addresses.iter().any(is_in)) {
                return Ok((from, said.into()));
            }
        }
    }
}

/// Closes with RST instead of FIN.
fn reset(socket: &TcpStream) -> io::Result<()> {
    socket.set_zero_linger()
}

/// Discards all bytes and sends nothing, until the caller closes the connection.
async fn swallow(mut caller: TcpStream) -> io::Result<()> {
    tokio::io::copy(&mut caller, &mut tokio::io::sink()).await.map(drop)
}

/// Passes bytes on in one direction until the connection or the path breaks.
async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut path: watch::Receiver<Path>,
    first: Bytes,
) -> io::Result<()> {
    let mut bytes = first.len();
    let mut in_flight = VecDeque::from([(Instant::now(), first)]);
    let mut lost = false;
    let mut ended = false;
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let now = *path.borrow_and_update();
        if now == Path::Cut(Cut::Vanish) {
            // Whatever happens to the path later, and even if one end closes: the other end is never told.
            drop(tokio::io::copy(&mut from, &mut tokio::io::sink()).await);
            return std::future::pending().await;
        }
        if now == Path::Cut(Cut::Swallow) {
            lost |= !in_flight.is_empty();
            in_flight.clear();
            bytes = 0;
        }
        in_flight.pop_front_if(|(_, chunk)| chunk.is_empty());
        let carries = now.delay().is_some();
        // Bytes are missing in the stream, so the connection breaks as soon as the path is open again.
        if now == Path::Cut(Cut::Refuse) || (lost && carries) {
            return reset(from.as_ref());
        }
        if ended && in_flight.is_empty() {
            return Ok(());
        }
        let reads = !ended && bytes < IN_FLIGHT_MAX && now != Path::Cut(Cut::Hold);
        let due = in_flight.front().map_or_else(Instant::now, |(due, _)| *due);
        let waits = carries && !in_flight.is_empty();
        tokio::select! {
            // In this order, so that bytes read after a change of the path are treated by the new rule.
            biased;
            changed = path.changed() => changed.map_err(io::Error::other)?,
            () = sleep_until(due), if waits && due > Instant::now() => {}
            wrote = write_front(&mut to, &in_flight), if waits && due <= Instant::now() => {
                let wrote = wrote?;
                bytes -= wrote;
                if let Some((_, chunk)) = in_flight.front_mut() {
                    drop(chunk.split_to(wrote));
                }
            }
            read = from.read(&mut buffer), if reads => {
                let read = read?;
                ended = read == 0;
                match now {
                    Path::Open | Path::Slow(_) if read > 0 => {
                        let delay = now.delay().unwrap_or_default();
                        in_flight.push_back((Instant::now() + delay, Bytes::copy_from_slice(&buffer[..read])));
                        bytes += read;
                    }
                    Path::Open | Path::Slow(_) => {}
                    Path::Cut(Cut::Hold | Cut::Swallow | Cut::Vanish | Cut::Refuse) => lost |= read > 0,
                }
            }
        }
    }
}

/// Writes once. `select!` can cancel a single write without losing count of the written bytes.
async fn write_front(to: &mut OwnedWriteHalf, in_flight: &VecDeque<(Instant, Bytes)>) -> io::Result<usize> {
    match in_flight.front() {
        Some((_, chunk)) => to.write(chunk).await,
        None => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::cluster;
    use super::*;

    /// Free, because each test has loopback addresses of its own.
    const PORT: u16 = 2380;

    /// Two members. The test accepts the connections of the second one, and plays the first one as the caller.
    struct Pair {
        runtime: tokio::runtime::Runtime,
        network: Network,
        caller: TcpStream,
        member: TcpStream,
    }

    const FIRST: MemberIndex = MemberIndex(0);
    const SECOND: MemberIndex = MemberIndex(1);

    fn pair() -> Pair {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let at = |host: Ipv4Addr| SocketAddr::from((host, PORT));
        let members = cluster::addresses(2).unwrap().into_iter();
        let addresses: Vec<_> = members
            .map(|(host, proxies)| Addresses {
                real: at(host),
                advertised: proxies.map(at),
            })
            .collect();
        let member = runtime.block_on(TcpListener::bind(addresses[1].real)).unwrap();
        let network = Network::start(runtime.handle(), &addresses).unwrap();
        let (caller, member) = runtime.block_on(async {
            let mut caller = TcpStream::connect(addresses[1].advertised[0]).await.unwrap();
            let hello = format!("hello from {}!", addresses[0].advertised[1]);
            caller.write_all(hello.as_bytes()).await.unwrap();
            let (mut member, _) = member.accept().await.unwrap();
            let mut heard = vec![0; hello.len()];
            member.read_exact(&mut heard).await.unwrap();
            assert_eq!(heard, hello.as_bytes());
            (caller, member)
        });
        Pair {
            runtime,
            network,
            caller,
            member,
        }
    }

    /// Whether a byte arrives soon; `Err` if the connection is broken.
    async fn arrives(socket: &mut TcpStream) -> io::Result<bool> {
        let mut byte = [0];
        match timeout(Duration::from_millis(300), socket.read_exact(&mut byte)).await {
            Ok(read) => read.map(|_| true),
            Err(_) => Ok(false),
        }
    }

    #[test]
    fn what_is_held_comes_late_and_whole_and_the_other_way_stays_open() {
        let mut pair = pair();
        pair.network.set(FIRST, SECOND, Path::Cut(Cut::Hold));
        pair.runtime.block_on(async {
            pair.caller.write_all(b"a").await.unwrap();
            assert!(!arrives(&mut pair.member).await.unwrap());
            pair.member.write_all(b"b").await.unwrap();
            assert!(arrives(&mut pair.caller).await.unwrap());
            pair.network.heal();
            assert!(arrives(&mut pair.member).await.unwrap());
        });
    }

    #[test]
    fn a_connection_with_a_hole_breaks_when_the_path_is_healed() {
        let mut pair = pair();
        pair.network.set(FIRST, SECOND, Path::Cut(Cut::Swallow));
        pair.runtime.block_on(async {
            pair.caller.write_all(b"a").await.unwrap();
            assert!(!arrives(&mut pair.member).await.unwrap());
            pair.network.heal();
            assert!(arrives(&mut pair.member).await.is_err());
            assert!(arrives(&mut pair.caller).await.is_err());
        });
    }

    #[test]
    fn a_connection_that_vanished_stays_dead_and_open_when_the_path_is_healed_or_one_end_goes() {
        let mut pair = pair();
        pair.network.set(FIRST, SECOND, Path::Cut(Cut::Vanish));
        pair.network.set(SECOND, FIRST, Path::Cut(Cut::Vanish));
        pair.runtime.block_on(async {
            pair.caller.write_all(b"a").await.unwrap();
            assert!(!arrives(&mut pair.member).await.unwrap());
            pair.network.heal();
            pair.caller.write_all(b"b").await.unwrap();
            assert!(!arrives(&mut pair.member).await.unwrap());
            drop(pair.member);
            assert!(!arrives(&mut pair.caller).await.unwrap());
        });
    }

    #[test]
    fn a_refused_path_breaks_its_connections_at_once() {
        let mut pair = pair();
        pair.network.set(SECOND, FIRST, Path::Cut(Cut::Refuse));
        pair.runtime.block_on(async {
            assert!(arrives(&mut pair.caller).await.is_err());
            assert!(arrives(&mut pair.member).await.is_err());
        });
    }

    #[test]
    fn a_slow_path_carries_in_order_and_late() {
        let mut pair = pair();
        let delay = Duration::from_millis(100);
        pair.network.set(FIRST, SECOND, Path::Slow(delay));
        pair.runtime.block_on(async {
            let begun = Instant::now();
            pair.caller.write_all(b"ab").await.unwrap();
            let mut heard = [0; 2];
            pair.member.read_exact(&mut heard).await.unwrap();
            assert_eq!(&heard, b"ab");
            assert!(begun.elapsed() >= delay);
        });
    }
}
