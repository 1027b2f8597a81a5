//! `althing kv`: writes, reads and watches keys, so that a first look needs no other program.
//!
//! It speaks etcd's API: every member and every etcd answers it. `server` says which members to ask.

mod credentials;
mod load;
mod server;

use std::io::Read;
use std::time::{Duration, Instant};

use althing_proto::connect::{cause, configure, endpoint, healthiest};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
};
use credentials::Token;
use futures::{StreamExt, stream};
pub(crate) use server::Server;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::args::{KeyAction, KeyOutput, Keys};
use crate::error::Error;
use crate::show::{paint, print, write};
use crate::view::keys as view;

/// Time limit of a request. A member gives up after 5 s and two election timeouts, so its own answer still arrives.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a watch looks for a member after it has lost one: longer than a restart of all members takes.
const SEARCH_MAX: Duration = Duration::from_secs(60);
/// Pause between two looks for a member.
const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// Bytes to read of a value: more than any member accepts, so that a longer one is refused and not cut.
const VALUE_MAX: u64 = 16 << 20;

/// A connection whose requests have the user's token.
type Connection = InterceptedService<Channel, Token>;

/// Runs a command of `kv`.
pub(crate) async fn run(server: &Server, output: KeyOutput, action: KeyAction) -> Result<(), Error> {
    match action {
        KeyAction::Put { key, value } => {
            let request = PutRequest {
                key: key.into(),
                value: value_of(value)?.into(),
                ..PutRequest::default()
            };
            let answer = server.client().await?.put(request).await.map_err(refused)?;
            print(&view::written(output, revision(answer.into_inner().header)).map_err(Error::Supervisor)?)
        }
        KeyAction::Get { keys, rev } => get(server, output, keys, rev).await,
        KeyAction::Del { keys } => {
            let (key, range_end) = range_of(&keys);
            let request = DeleteRangeRequest {
                key: key.into(),
                range_end: range_end.into(),
                prev_kv: false,
            };
            let answer = server.client().await?.delete_range(request).await.map_err(refused)?;
            let answer = answer.into_inner();
            let told = view::deleted(output, answer.deleted, revision(answer.header));
            print(&told.map_err(Error::Supervisor)?)
        }
        KeyAction::Watch { keys, rev } => watch(server, output, &keys, rev.unwrap_or(0)).await,
        KeyAction::Load { file, lease_ttl } => {
            let (keys, leases) = load::load(server, &file, lease_ttl).await?;
            print(&if output == KeyOutput::Text {
                format!("{keys} keys and {leases} leases are loaded\n")
            } else {
                format!("{}\n", serde_json::json!({"keys": keys, "leases": leases}))
            })
        }
    }
}

async fn get(server: &Server, output: KeyOutput, keys: Keys, rev: Option<i64>) -> Result<(), Error> {
    let (key, range_end) = range_of(&keys);
    let request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        revision: rev.unwrap_or(0),
        ..RangeRequest::default()
    };
    let answer = server.client().await?.range(request).await.map_err(refused)?;
    let found = answer.into_inner().kvs;
    let text = match found.first() {
        Some(kv) if !keys.prefix => view::value(output, kv),
        None if !keys.prefix => return Err(Error::NoKey(keys.key)),
        None if output == KeyOutput::Text => {
            eprintln!("no key begins with {:?}", keys.key);
            return Ok(());
        }
        Some(_) | None => view::list(paint(), output, &found).map(String::into_bytes),
    };
    write(&text.map_err(Error::Supervisor)?)
}

/// Prints changes until a person ends the program. A member that is lost is replaced by another one, and no change is
/// lost or printed twice.
async fn watch(server: &Server, output: KeyOutput, keys: &Keys, mut start: i64) -> Result<(), Error> {
    let (colours, mut lost) = (paint(), None::<Instant>);
    loop {
        let mut responses = match server.changes(keys, start).await {
            Ok(responses) => responses,
            Err(_) if lost.is_some_and(|lost| lost.elapsed() < SEARCH_MAX) => {
                tokio::time::sleep(LOOK_AGAIN).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        while let Ok(Some(response)) = responses.message().await {
            if response.canceled {
                return Err(Error::WatchEnded(ending(&response)));
            }
            for event in &response.events {
                print(&view::change(colours, output, event).map_err(Error::Supervisor)?)?;
            }
            start = next_start(start, &response);
            lost = None;
        }
        lost = Some(lost.unwrap_or_else(Instant::now));
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// The first revision that is still to come after a response.
fn next_start(start: i64, response: &WatchResponse) -> i64 {
    let last = response.events.last().and_then(|event| event.kv.as_ref());
    match last {
        Some(kv) => kv.mod_revision + 1,
        // The watch has just begun, at the present revision.
        None if start == 0 => revision(response.header) + 1,
        None => start,
    }
}

fn ending(response: &WatchResponse) -> String {
    if response.compact_revision > 0 {
        let first = response.compact_revision;
        format!("its history is compacted\n  the oldest revision left is {first}: --rev {first}")
    } else {
        response.cancel_reason.clone()
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn value_of(argument: String) -> Result<Vec<u8>, Error> {
    if argument != "-" {
        return Ok(argument.into_bytes());
    }
    let mut value = Vec::new();
    let read = std::io::stdin().lock().take(VALUE_MAX).read_to_end(&mut value);
    read.map_err(Error::file("read", "-"))?;
    Ok(value)
}

/// The first key and the end of a range, as requests have them.
fn range_of(keys: &Keys) -> (Vec<u8>, Vec<u8>) {
    let key = keys.key.clone().into_bytes();
    if !keys.prefix {
        return (key, Vec::new());
    }
    let end = althing_admin::text::prefix_end(&key);
    (if key.is_empty() { vec![0] } else { key }, end)
}

/// A member's refusal, with the next step.
fn refused(status: Status) -> Error {
    let hint = if status.code() == Code::Unavailable {
        "\n  `althing get` shows whether the cluster is ready, `althing why NAME` why not"
    } else if status.code() == Code::OutOfRange {
        "\n  without --rev you get the newest revision"
    } else if status.message().contains("user name is empty") {
        "\n  the keyspace has users: log in with --user NAME:PASSWORD"
    } else {
        ""
    };
    Error::Refused {
        message: status.message().to_owned(),
        hint,
    }
}

impl Server {
    /// Connects to a member, and logs the user in.
    async fn connect(&self) -> Result<Connection, Error> {
        let (_, channel) = healthiest(&self.addresses, |address| self.connect_to(address)).await?;
        let token = self.credentials.log_in(&channel).await?;
        Ok(InterceptedService::new(channel, token))
    }

    async fn connect_to(&self, address: &str) -> Result<Channel, String> {
        let found = endpoint(address)?;
        let server = found.uri().clone();
        let configured = |endpoint| configure(endpoint, &server, self.host.as_deref()).timeout(CALL_TIMEOUT);
        // `cargo althing` builds this binary without TLS.
        #[cfg(feature = "backup")]
        if server.scheme_str() == Some("https") {
            let tls = self.credentials.tls().map_err(|error| error.to_string())?;
            let (endpoint, connector) = tls.grpc(server.clone()).map_err(|error| error.to_string())?;
            return configured(endpoint)
                .connect_with_connector(connector)
                .await
                .map_err(|error| cause(&error));
        }
        configured(found).connect().await.map_err(|error| cause(&error))
    }

    async fn client(&self) -> Result<KvClient<Connection>, Error> {
        let client = KvClient::new(self.connect().await?);
        // The person has asked for all of it.
        Ok(client.max_decoding_message_size(usize::MAX))
    }

    /// Begins to watch; `start` 0: from the present revision on.
    async fn changes(&self, keys: &Keys, start: i64) -> Result<Streaming<WatchResponse>, Error> {
        let (key, range_end) = range_of(keys);
        let create = WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: start,
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        // The stream stays open, as those of etcd's clients do.
        let requests = stream::iter([request]).chain(stream::pending());
        let client = WatchClient::new(self.connect().await?);
        let answer = client.max_decoding_message_size(usize::MAX).watch(requests).await;
        Ok(answer.map_err(refused)?.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use althing_proto::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn a_prefix_ends_where_the_next_one_begins_and_no_prefix_means_all_keys() {
        let range = |key: &str, prefix| {
            let key = key.to_owned();
            range_of(&Keys { key, prefix })
        };
        assert_eq!(range("a/", false), (b"a/".to_vec(), Vec::new()));
        assert_eq!(range("a/", true), (b"a/".to_vec(), b"a0".to_vec()));
        assert_eq!(range("", true), (vec![0], vec![0]));
    }

    #[test]
    fn a_watch_goes_on_after_the_last_change_that_it_has_seen() {
        let response = |revision, changes: &[i64]| WatchResponse {
            header: Some(ResponseHeader {
                revision,
                ..ResponseHeader::default()
            }),
            events: changes
                .iter()
                .map(|change| Event {
                    kv: Some(KeyValue {
                        mod_revision: *change,
                        ..KeyValue::default()
                    }),
                    ..Event::default()
                })
                .collect(),
            ..WatchResponse::default()
        };
        assert_eq!(next_start(0, &response(7, &[])), 8, "it has begun");
        assert_eq!(next_start(3, &response(7, &[])), 3, "older changes are still to come");
        assert_eq!(next_start(3, &response(7, &[4, 6])), 7);
    }
}
