//! The clients themselves: they read what their watches bring, and renew their leases, until the process is killed.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::error::{Error, Result};
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use futures::future::{try_join, try_join_all};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Status, Streaming};

use super::super::leases::plan::Schedule;
use super::super::leases::{grant_all, keep_alives};
use super::super::load::{self, Clock, EVERYTHING, connect_with, failed, stream_ended};
use super::{Kept, READY};

/// Connections that share the watches and leases. Each has a stream for either.
const CONNECTIONS_MAX: usize = 100;
/// Time to live of a lease. Each is renewed three times in it, however busy the members are.
const TTL: Duration = Duration::from_secs(60);
/// Places at which a watch can begin, among the keys that etcd's `benchmark` puts: the first two bytes of a key have as
/// many values, see [`super::super::plan::split_keys`].
pub const PLACES: usize = 64 * SECOND_BYTES;
/// Values of the second byte. Like the first one, it has its highest bit set.
const SECOND_BYTES: usize = 128;

/// What the clients need to know.
#[derive(Clone, Debug)]
pub struct Options {
    /// The members' addresses.
    pub endpoints: Vec<String>,
    /// How much to keep.
    pub kept: Kept,
    /// `None`: plain text.
    pub tls: Option<Files>,
}

/// Files of a client's certificate (PEM).
#[derive(Clone, Debug)]
pub struct Files {
    /// The certificate.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The authority of the members' certificates.
    pub authority: PathBuf,
}

impl Files {
    /// What a connection needs of them.
    pub(crate) fn read(&self) -> Result<ClientTlsConfig> {
        let read = |path: &Path| fs::read(path).map_err(Error::io("read", path));
        let identity = Identity::from_pem(read(&self.certificate)?, read(&self.key)?);
        let authority = Certificate::from_pem(read(&self.authority)?);
        Ok(ClientTlsConfig::new().ca_certificate(authority).identity(identity))
    }
}

/// Creates the watches and leases, says so, and keeps them for ever.
///
/// # Errors
/// A watch or a lease cannot be created, or ends.
pub fn keep(options: &Options) -> Result<()> {
    let tls = options.tls.as_ref().map(Files::read).transpose()?;
    let (kept, clock) = (options.kept, Clock::start());
    let connections = CONNECTIONS_MAX.min(kept.leases).min(kept.watches);
    let schedule = Schedule {
        leases: kept.leases,
        connections,
        ttl: TTL,
    };
    load::runtime()?.block_on(async {
        let addresses = options.endpoints.iter().cycle().take(connections);
        let channels = try_join_all(addresses.map(|address| connect_with(tls.as_ref(), address)));
        let channels = channels.await.map_err(failed("connecting"))?;
        let watches = channels.iter().enumerate().map(|(connection, channel)| {
            let own = kept.watches * connection / connections..kept.watches * (connection + 1) / connections;
            watch(channel.clone(), own, kept.watches)
        });
        let watches = try_join_all(watches).await.map_err(failed("creating watches"))?;
        let granted = grant_all(schedule, |lease| channels[lease % connections].clone()).await;
        granted.map_err(failed("granting leases"))?;
        println!("{READY}");
        let begun = clock.now();
        let reading = try_join_all(watches.into_iter().map(load::read_all));
        let renewing = channels.iter().enumerate();
        let renewing = renewing.map(|(connection, channel)| renew(channel.clone(), schedule, connection, begun, clock));
        let ended = try_join(reading, try_join_all(renewing)).await;
        ended.map(drop).map_err(failed("keeping watches and leases"))
    })
}

/// Opens the stream of a connection with these of all watches.
async fn watch(
    channel: Channel,
    own: Range<usize>,
    all: usize,
) -> std::result::Result<Streaming<WatchResponse>, Status> {
    let create = |watch: usize| WatchCreateRequest {
        key: beginning(watch, all).into(),
        range_end: beginning(watch + 1, all).into(),
        ..WatchCreateRequest::default()
    };
    // A member may send many events with large values together.
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    load::watch(&mut client, own.map(create).collect()).await
}

/// Where the keys of a watch begin, and those of the watch before it end. All watches together have each key once, and about
/// equally many of those that are put.
fn beginning(watch: usize, all: usize) -> Vec<u8> {
    if watch == 0 || watch == all {
        return EVERYTHING.to_vec();
    }
    let place = watch * PLACES / all;
    // The first byte of a key is even.
    let (first, second) = (place / SECOND_BYTES * 2, place % SECOND_BYTES);
    vec![0x80 | first as u8, 0x80 | second as u8]
}

/// Renews the leases of a connection until one of them is gone, which is an error.
async fn renew(
    channel: Channel,
    schedule: Schedule,
    connection: usize,
    begun: Duration,
    clock: Clock,
) -> std::result::Result<(), Status> {
    let requests = keep_alives(schedule, connection, 0, begun, clock);
    let mut responses = LeaseClient::new(channel).lease_keep_alive(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        if response.ttl <= 0 {
            return Err(Status::not_found(format!("lease {:x} has expired", response.id)));
        }
    }
    Err(stream_ended())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of a key as etcd's `benchmark` writes it into the first bytes: a zigzag varint.
    fn key(number: u64) -> Vec<u8> {
        let (mut left, mut bytes) = (number << 1, Vec::new());
        while left >= 0x80 {
            bytes.push(0x80 | (left & 0x7f) as u8);
            left >>= 7;
        }
        bytes.push(left as u8);
        bytes.resize(32, 0);
        bytes
    }

    #[test]
    fn each_key_has_one_watch_and_no_watch_has_many_more_than_its_share() {
        const ALL: usize = 1_000;
        const KEYS: u64 = 100_000;
        let beginnings: Vec<Vec<u8>> = (1..ALL).map(|watch| beginning(watch, ALL)).collect();
        assert!(beginnings.is_sorted() && beginnings.windows(2).all(|pair| pair[0] != pair[1]));
        let mut of_watch = vec![0; ALL];
        for number in 0..KEYS {
            of_watch[beginnings.partition_point(|beginning| *beginning <= key(number))] += 1;
        }
        // The numbers below 8,192 have another second byte, and are all in 64 of the watches.
        let most = of_watch.iter().max().copied().unwrap_or_default();
        assert!(most <= 400, "{most}");
        let few = of_watch.iter().filter(|keys| **keys < 50).count();
        assert_eq!(few, 0, "{of_watch:?}");
    }

    #[test]
    fn the_first_watch_has_the_first_key_and_the_last_one_has_no_end() {
        assert_eq!([beginning(0, 4), beginning(4, 4)], [EVERYTHING, EVERYTHING]);
        // As the middle of four shards.
        assert_eq!(beginning(2, 4), [0xc0, 0x80]);
    }
}
