//! `althing kv load`: writes the keys that `etcdctl get --write-out=json` has saved, with their leases.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufReader;
use std::path::Path;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest};
use data_encoding::BASE64;
use futures::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use tonic::{Code, Status};

use super::{Connection, Server, refused};
use crate::error::Error;

const CONCURRENT_PUTS_MAX: usize = 32;
const KEYS_PER_PAGE: i64 = 1000;

#[derive(Deserialize)]
struct SavedRange {
    /// Only its presence matters: it tells etcdctl's output from other JSON.
    #[serde(rename = "header")]
    _header: serde::de::IgnoredAny,
    #[serde(default)]
    kvs: Vec<SavedKey>,
    #[serde(default)]
    more: bool,
}

/// etcdctl leaves out an empty value, and a lease of 0.
#[derive(Deserialize)]
struct SavedKey {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    lease: i64,
}

/// The puts, by key.
fn parse(json: impl std::io::Read) -> Result<BTreeMap<Vec<u8>, PutRequest>, String> {
    let range: SavedRange = serde_json::from_reader(json).map_err(|error| error.to_string())?;
    if range.more {
        return Err("it has only some of the keys, because of --limit".to_owned());
    }
    let decode = |text: &str| BASE64.decode(text.as_bytes()).map_err(|error| error.to_string());
    let put = |saved: SavedKey| {
        let key = decode(&saved.key)?;
        let request = PutRequest {
            key: key.clone().into(),
            value: decode(&saved.value)?.into(),
            lease: saved.lease,
            ..PutRequest::default()
        };
        Ok((key, request))
    };
    range.kvs.into_iter().map(put).collect()
}

/// The first key that the keyspace has, and the file has not, or with another value. An interrupted load leaves none.
async fn foreign_key(
    kv: &mut KvClient<Connection>,
    puts: &BTreeMap<Vec<u8>, PutRequest>,
) -> Result<Option<Vec<u8>>, Error> {
    let mut from = vec![0];
    loop {
        let request = RangeRequest {
            key: from.into(),
            range_end: vec![0].into(),
            limit: KEYS_PER_PAGE,
            ..RangeRequest::default()
        };
        let page = kv.range(request).await.map_err(refused)?.into_inner();
        let mut found = page.kvs.iter();
        if let Some(foreign) = found.find(|one| puts.get(&one.key[..]).is_none_or(|put| put.value != one.value)) {
            return Ok(Some(foreign.key.to_vec()));
        }
        match page.kvs.last() {
            Some(last) if page.more => from = [&last.key[..], &[0]].concat(),
            Some(_) | None => return Ok(None),
        }
    }
}

fn interrupted(status: &Status) -> Error {
    Error::Refused {
        message: status.message().to_owned(),
        hint: "\n  only some keys are loaded: the same command goes on with the rest",
    }
}

/// Returns the numbers of keys and leases.
pub(super) async fn load(server: &Server, file: &Path, lease_seconds: i64) -> Result<(usize, usize), Error> {
    let refusal = |why: String, hint| Error::Refused {
        message: format!("{} is not loaded: {why}", file.display()),
        hint,
    };
    let opened = std::fs::File::open(file).map_err(Error::file("read", file))?;
    let puts = parse(BufReader::new(opened));
    let puts = puts.map_err(|why| refusal(why, "\n  save it with: etcdctl get '' --from-key --write-out=json"))?;
    if puts.len() > 1 && puts.values().all(|put| put.value.is_empty()) {
        eprintln!(
            "warning: all values in {} are empty, as after --keys-only",
            file.display()
        );
    }
    let connection = server.connect().await?;
    let mut kv = KvClient::new(connection.clone()).max_decoding_message_size(usize::MAX);
    if let Some(key) = foreign_key(&mut kv, &puts).await? {
        let why = format!("the keyspace has other data, such as \"{}\"", key.escape_ascii());
        return Err(refusal(why, "\n  connect to an empty keyspace"));
    }
    let mut by_lease: BTreeMap<i64, Vec<PutRequest>> = BTreeMap::new();
    let keys = puts.len();
    for put in puts.into_values() {
        by_lease.entry(put.lease).or_default().push(put);
    }
    let leases: BTreeSet<i64> = by_lease.keys().copied().filter(|lease| *lease != 0).collect();
    // A lease runs from its grant, so its keys follow at once.
    for (id, puts) in by_lease {
        if leases.contains(&id) {
            let grant = LeaseGrantRequest { id, ttl: lease_seconds };
            match LeaseClient::new(connection.clone()).lease_grant(grant).await {
                // The code of a lease that exists, from an interrupted run.
                Err(status) if status.code() != Code::FailedPrecondition => return Err(interrupted(&status)),
                Ok(_) | Err(_) => {}
            }
        }
        let written = stream::iter(puts).map(|put| {
            let mut kv = kv.clone();
            async move { kv.put(put).await.map(drop).map_err(|status| interrupted(&status)) }
        });
        written
            .buffer_unordered(CONCURRENT_PUTS_MAX)
            .try_collect::<()>()
            .await?;
    }
    Ok((keys, leases.len()))
}
