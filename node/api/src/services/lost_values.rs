//! Names the key in the error of a request that needs a lost value. Between members, the error has only a revision and a checksum.

use crate::errors::status_of;
use crate::keyspace::{Consistency, Keyspace, KeyspaceError};
use althing_kv::ops::{KeyRange, OpError, Range, Revision, key_checksum};
use althing_proto::metadata::LOST_KEY;
use bytes::Bytes;
use tonic::Status;
use tonic::metadata::BinaryMetadataValue;

/// Bytes of a key in the message, and in the metadata: clients limit the size of headers.
const SHOWN_BYTES_MAX: usize = 200;
const METADATA_BYTES_MAX: usize = 4 << 10;

/// As [`status_of`], for a request about these keys at a revision.
pub(super) async fn status_with_key(
    keyspace: &dyn Keyspace,
    error: &KeyspaceError,
    (keys, at): (KeyRange, Option<Revision>),
) -> Status {
    let KeyspaceError::Op(OpError::ValueLost {
        revision,
        key_checksum: checksum,
    }) = *error
    else {
        return status_of(error);
    };
    let Some(key) = written_at(keyspace, keys, at, revision)
        .await
        .into_iter()
        .find(|key| key_checksum(key) == checksum)
    else {
        return status_of(error);
    };
    let shown = key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii();
    let mut status = Status::data_loss(format!("etcdserver: key \"{shown}\": {error}"));
    if key.len() <= METADATA_BYTES_MAX {
        status
            .metadata_mut()
            .insert_bin(LOST_KEY, BinaryMetadataValue::from_bytes(&key));
    }
    status
}

/// Those of the keys that a revision may have written.
async fn written_at(
    keyspace: &dyn Keyspace,
    keys: KeyRange,
    at: Option<Revision>,
    Revision(written): Revision,
) -> Vec<Bytes> {
    if let KeyRange::Single(key) = keys {
        return vec![key];
    }
    let range = Range {
        revision: at,
        keys_only: true,
        mod_revision: (written, written),
        ..Range::of(keys)
    };
    let found = keyspace.range(range, Consistency::Linearizable).await;
    found
        .into_iter()
        .flat_map(|(_, found)| found.kvs)
        .map(|kv| kv.key)
        .collect()
}
