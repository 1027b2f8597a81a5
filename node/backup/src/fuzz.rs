//! The entry point of the fuzz target `backup`.

use crate::format::{KEY_BYTES, Key, decode_object, decode_users, sha256};
use crate::manifest::{Manifest, ObjectRecord};
use crate::source::snapshot::Snapshot;
use crate::{BackupError, LoadBatch};
use bytes::Bytes;
use std::io::Cursor;

const NAME: &str = "input";

/// Whether the input decodes as a manifest, as an object whose record matches it, or as a snapshot of etcd.
///
/// # Panics
/// If a manifest or a batch changes when it is encoded and decoded again.
#[must_use]
pub fn backup(input: &[u8]) -> bool {
    manifest(input).is_ok() || object(input).is_ok() || snapshot(input).is_ok()
}

fn key() -> Key {
    Key::new([0; KEY_BYTES])
}

fn manifest(input: &[u8]) -> Result<(), BackupError> {
    let manifest = Manifest::decode(NAME, input)?;
    assert_eq!(Manifest::decode(&manifest.folder(), &manifest.encode()), Ok(manifest));
    Ok(())
}

/// The first byte is the number of changes that the record names.
fn object(input: &[u8]) -> Result<(), BackupError> {
    let (changes, object) = input.split_first().unwrap_or((&0, input));
    let record = ObjectRecord {
        name: NAME.to_owned(),
        bytes: object.len() as u64,
        content_bytes: None,
        sha256: sha256(object),
        changes: (*changes).into(),
    };
    let object = Bytes::copy_from_slice(object);
    let _ = decode_users(NAME, &record, object.clone(), &[]);
    let batch = decode_object(NAME, &record, object, &[key()])?;
    assert_eq!(LoadBatch::decode(batch.encode()).ok(), Some(batch));
    Ok(())
}

fn snapshot(input: &[u8]) -> Result<(), BackupError> {
    let mut snapshot = Snapshot::open(NAME, Cursor::new(input))?;
    while snapshot.next_batch()?.is_some() {}
    Ok(())
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
mod seeded;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{NONCE_BYTES, Seal, encode_object};
    use crate::manifest::{Content, FORMAT, Mark};
    use althing_proto::mvccpb::KeyValue;
    use prost::Message;

    #[test]
    fn a_mutated_backup_is_refused_or_survives_encoding() {
        let kv = KeyValue {
            key: "key".into(),
            value: "value".into(),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            lease: 7,
        };
        let place = |revision: i64, end: &[u8]| [&revision.to_be_bytes()[..], b"_", &[0; 8], end].concat();
        let file = althing_bolt::file([
            (
                "key",
                [place(2, b""), place(3, b"t")]
                    .map(|place| (place, kv.encode_to_vec()))
                    .into(),
            ),
            // Id 7, for 60 seconds.
            ("lease", [(vec![7], vec![8, 7, 16, 60])].into()),
            ("meta", [(b"finishedCompactRev".to_vec(), place(1, b""))].into()),
            ("authUsers", [(b"root".to_vec(), b"user".to_vec())].into()),
        ]);
        let batch = Snapshot::open(NAME, Cursor::new(&file))
            .unwrap()
            .next_batch()
            .unwrap()
            .unwrap();
        let (mut seeds, mut objects, key) = (vec![file], Vec::new(), key());
        for seal in [
            None,
            Some(Seal {
                key: &key,
                nonce: [1; NONCE_BYTES],
            }),
        ] {
            let (record, object) = encode_object(NAME, NAME, &batch, seal).unwrap();
            seeds.push([&[2], &object[..]].concat());
            objects.push(record);
        }
        let manifest = Manifest {
            format: FORMAT,
            keyspace: "orders".to_owned(),
            cluster: "00000000000000a1".to_owned(),
            keyspace_id: Some(1),
            content: Content::Changes { after: 1, through: 3 },
            marks: vec![Mark { time: 100, revision: 3 }],
            encryption: None,
            users: objects.pop(),
            needs_login: false,
            objects,
        };
        seeds.push(manifest.encode());
        seeded::run("backup", &seeds, backup);
    }
}
