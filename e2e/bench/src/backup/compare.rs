//! Compares all keys of two clusters, by etcd's API.

use althing_harness::error::{Error, Result};
use althing_proto::etcdserverpb::RangeRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::mvccpb::KeyValue;
use bytes::Bytes;
use tonic::Status;
use tonic::transport::Channel;

use super::super::load::{EVERYTHING, connect, failed};

/// Keys that are read at once: two megabytes. gRPC's clients take four.
const PAGE_KEYS: i64 = 500;

/// Compares the keys that a member had at a revision with those that another one has now, and returns their number.
pub(super) async fn compare(saved: &str, revision: i64, restored: &str) -> Result<usize> {
    let mut saved = KvClient::new(connect(saved).await.map_err(failed("connecting"))?);
    let mut restored = KvClient::new(connect(restored).await.map_err(failed("connecting"))?);
    let (mut from, mut same) = (Bytes::from_static(EVERYTHING), 0);
    loop {
        let before = page(&mut saved, &from, revision).await;
        let before = before.map_err(failed("reading the keys that were saved"))?;
        let after = page(&mut restored, &from, 0).await;
        let after = after.map_err(failed("reading the restored keys"))?;
        if let Some(key) = first_difference(&before, &after) {
            return Err(Error::refused(
                format!(
                    "{} is not as it was at revision {revision}",
                    String::from_utf8_lossy(key)
                ),
                "report this",
            ));
        }
        let Some(last) = before.last() else { return Ok(same) };
        same += before.len();
        from = [&last.key[..], EVERYTHING].concat().into();
    }
}

/// The first keys from `from` on, as they were at a revision; 0 means now.
async fn page(
    client: &mut KvClient<Channel>,
    from: &Bytes,
    revision: i64,
) -> std::result::Result<Vec<KeyValue>, Status> {
    let request = RangeRequest {
        key: from.clone(),
        range_end: Bytes::from_static(EVERYTHING),
        limit: PAGE_KEYS,
        revision,
        ..RangeRequest::default()
    };
    Ok(client.range(request).await?.into_inner().kvs)
}

/// The first key that is not the same in both, with its value, revisions, version and lease.
fn first_difference<'a>(before: &'a [KeyValue], after: &'a [KeyValue]) -> Option<&'a [u8]> {
    let mut places = 0..before.len().max(after.len());
    let place = places.find(|place| before.get(*place) != after.get(*place))?;
    before.get(place).or(after.get(place)).map(|kv| &kv.key[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_and_a_missing_key_are_found() {
        let kv = |key: &'static str, version| KeyValue {
            key: key.into(),
            version,
            ..KeyValue::default()
        };
        let both = [kv("a", 1), kv("b", 1)];
        assert_eq!(first_difference(&both, &both), None);
        assert_eq!(first_difference(&both, &[kv("a", 1), kv("b", 2)]), Some(&b"b"[..]));
        assert_eq!(first_difference(&both, &both[..1]), Some(&b"b"[..]));
        assert_eq!(first_difference(&[], &both), Some(&b"a"[..]));
    }
}
