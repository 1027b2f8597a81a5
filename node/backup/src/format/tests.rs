use super::*;
use crate::{Change, LeaseId, LeaseRow, Revision, Row};
use proptest::prelude::*;
use std::slice::from_ref;

const FOLDER: &str = "orders/full/00000000000000000007";
const NAME: &str = "00000000.rows";

fn batch() -> impl Strategy<Value = LoadBatch> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from);
    let change = (any::<bool>(), bytes(), bytes(), 1..100_i64).prop_map(|(deleted, key, value, revision)| {
        if deleted {
            let revision = Revision(revision);
            return Change::Delete { key, revision };
        }
        Change::Put(Row {
            key,
            create_revision: Revision(1),
            mod_revision: Revision(revision),
            version: revision,
            value,
            lease: 0,
        })
    });
    let lease = (1..9_i64, 1..99_i64).prop_map(|(lease, ttl)| LeaseRow {
        lease: LeaseId(lease),
        ttl,
    });
    let leases = proptest::collection::vec(lease, 0..3);
    (leases, proptest::collection::vec(change, 0..5)).prop_map(|(leases, changes)| LoadBatch { leases, changes })
}

/// The record that a manifest would need to have these bytes pass as its object.
fn forged(record: &ObjectRecord, bytes: &Bytes) -> ObjectRecord {
    ObjectRecord {
        bytes: bytes.len() as u64,
        sha256: sha256(bytes),
        ..record.clone()
    }
}

fn error(result: Result<LoadBatch, BackupError>) -> String {
    result.unwrap_err().to_string()
}

proptest! {
    #[test]
    fn an_object_comes_back_encrypted_or_not(batch in batch(), secret: Option<[u8; KEY_BYTES]>, nonce: [u8; NONCE_BYTES]) {
        let key = secret.map(Key::new);
        let seal = key.as_ref().map(|key| Seal { key, nonce });
        let (record, object) = encode_object(FOLDER, NAME, &batch, seal).unwrap();
        prop_assert_eq!((record.name.as_str(), record.bytes), (NAME, object.len() as u64));
        // Whether the bytes are shared makes no difference.
        prop_assert_eq!(decode_object(FOLDER, &record, object.clone(), key.as_slice()), Ok(batch.clone()));
        prop_assert_eq!(decode_object(FOLDER, &record, object, key.as_slice()), Ok(batch));
    }

    #[test]
    fn an_object_that_was_changed_or_cut_short_is_refused_by_name(
        batch in batch(),
        encrypted in any::<bool>(),
        place in any::<prop::sample::Index>(),
        flip in 1..=u8::MAX,
    ) {
        let key = Key::new([7; KEY_BYTES]);
        let seal = encrypted.then_some(Seal { key: &key, nonce: [1; NONCE_BYTES] });
        let (record, object) = encode_object(FOLDER, NAME, &batch, seal).unwrap();
        let place = place.index(object.len());
        let mut changed = object.to_vec();
        changed[place] ^= flip;
        let longer = [&object[..], &[flip]].concat();
        for damaged in [Bytes::from(changed), object.slice(..place), longer.into()] {
            let refusal = error(decode_object(FOLDER, &record, damaged.clone(), from_ref(&key)));
            prop_assert!(refusal.starts_with(&format!("{FOLDER}/{NAME} is damaged: ")), "{}", refusal);
            prop_assert!(refusal.ends_with("restore another backup"), "{}", refusal);

            // A manifest that was changed too helps only where nothing is encrypted, and then only to another batch.
            let refused = decode_object(FOLDER, &forged(&record, &damaged), damaged, from_ref(&key)).is_err();
            prop_assert!(refused || !encrypted);
        }
    }
}

#[test]
fn users_come_back_and_damaged_ones_are_refused_by_name() {
    let (key, other) = (Key::new([7; KEY_BYTES]), Key::new([8; KEY_BYTES]));
    let users = Users(Bytes::from_static(b"the hash of a password"));
    let name = "00000000.users";
    for key in [None, Some(&key)] {
        let seal = key.map(|key| Seal {
            key,
            nonce: [1; NONCE_BYTES],
        });
        let (record, object) = encode_users(FOLDER, name, &users, seal).unwrap();
        let keys = key.map_or(&[][..], from_ref);
        assert_eq!(
            decode_users(FOLDER, &record, object.clone(), &[]).is_ok(),
            key.is_none()
        );
        assert_eq!(decode_users(FOLDER, &record, object.clone(), keys), Ok(users.clone()));
        if key.is_none() {
            let forged = decode_users(FOLDER, &record, object.clone(), from_ref(&other));
            assert!(forged.unwrap_err().to_string().contains("it is not encrypted"));
        }
        let mut changed = object.to_vec();
        changed[object.len() / 2] ^= 1;
        let refusal = decode_users(FOLDER, &record, changed.into(), keys)
            .unwrap_err()
            .to_string();
        assert!(
            refusal.starts_with(&format!("{FOLDER}/{name} is damaged: ")),
            "{refusal}"
        );
    }
    assert_eq!(format!("{users:?}"), "Users(22 bytes)");
}

#[test]
fn an_encrypted_object_needs_its_key_and_its_path() {
    let (key, other) = (Key::new([7; KEY_BYTES]), Key::new([8; KEY_BYTES]));
    let seal = Seal {
        key: &key,
        nonce: [1; NONCE_BYTES],
    };
    let batch = LoadBatch {
        leases: Vec::new(),
        changes: vec![Change::Delete {
            key: Bytes::from_static(b"a key that must not be seen"),
            revision: Revision(3),
        }],
    };
    let (record, object) = encode_object(FOLDER, NAME, &batch, Some(seal)).unwrap();
    let (_, plain) = encode_object(FOLDER, NAME, &batch, None).unwrap();
    assert!(!object.windows(8).any(|part| plain.ends_with(part)));
    let both = [other.clone(), key.clone()];
    assert_eq!(decode_object(FOLDER, &record, object.clone(), &both), Ok(batch));

    let read = |folder, key: &[Key]| error(decode_object(folder, &record, object.clone(), key));
    assert_eq!(
        read(FOLDER, &[]),
        format!("{FOLDER}/{NAME} is encrypted; give the file of key {}", key.id)
    );
    let wrong = read(FOLDER, from_ref(&other));
    assert!(wrong.contains(&key.id) && wrong.contains(&other.id), "{wrong}");
    let elsewhere = read("orders/full/00000000000000000008", from_ref(&key));
    assert!(elsewhere.contains("comes from another place"), "{elsewhere}");
}

#[test]
fn an_object_of_a_newer_version_or_of_something_else_says_so() {
    let (record, object) = encode_object(FOLDER, NAME, &LoadBatch::default(), None).unwrap();
    let read = |bytes: Bytes| error(decode_object(FOLDER, &forged(&record, &bytes), bytes, &[]));
    let mut newer = object.to_vec();
    newer[MAGIC.len()] += 1;
    assert!(read(newer.into()).ends_with("use a newer version"));
    for foreign in ["", "ALT", "ALTB", "{\"format\": 1}"] {
        assert!(
            read(Bytes::from(foreign)).contains("no object of a backup"),
            "{foreign}"
        );
    }
}
