//! The bytes of a backup's objects: a batch or the users with a header, compressed, and then encrypted if there is a key. Pure: the caller draws
//! the nonce.
//!
//! ```text
//! object    := "ALTB" | format u32 | 0 u8 | content
//!            | "ALTB" | format u32 | 1 u8 | key id | nonce | encrypted content | tag
//! key id    := len u8 | text
//! content   := len u32 | DEFLATE of a batch or the users; in format 1 just those
//! ```
//!
//! Little-endian; a batch is what [`LoadBatch::encode`] makes. An object is encrypted in one piece: it is small
//! enough to be held in memory, and nothing of it is used before all of it is checked. The tag also covers the header
//! and the object's path.

mod compression;
mod key;

pub use key::{KEY_BYTES, Key};

use crate::manifest::{BACKUP_FORMAT, ObjectRecord};
use crate::{BackupError, LoadBatch, Users};
use bytes::{Bytes, BytesMut};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};

/// Bytes of a nonce of AES-256-GCM. Each is used once: draw it at random for every object. That is safe for some four
/// billion objects of a key.
pub const NONCE_BYTES: usize = 12;

/// The first bytes of each object.
const MAGIC: [u8; 4] = *b"ALTB";
/// The content follows as it is.
const PLAIN: u8 = 0;
/// The content is encrypted.
const SEALED: u8 = 1;

/// The key, and the nonce of one object.
#[derive(Clone, Copy)]
pub struct Seal<'a> {
    /// The key.
    pub key: &'a Key,
    /// Never used before with this key.
    pub nonce: [u8; NONCE_BYTES],
}

/// Makes an object of a batch, with its record for the manifest. `folder` is the one of the manifest: an encrypted
/// object cannot be read under another path.
///
/// # Errors
/// If it cannot be encrypted.
pub fn encode_object(
    folder: &str,
    name: &str,
    batch: &LoadBatch,
    seal: Option<Seal<'_>>,
) -> Result<(ObjectRecord, Bytes), BackupError> {
    encode(folder, name, &batch.encode(), batch.changes.len() as u64, seal)
}

/// Makes the object with the users.
///
/// # Errors
/// As [`encode_object`].
pub fn encode_users(
    folder: &str,
    name: &str,
    users: &Users,
    seal: Option<Seal<'_>>,
) -> Result<(ObjectRecord, Bytes), BackupError> {
    encode(folder, name, &users.0, 0, seal)
}

fn encode(
    folder: &str,
    name: &str,
    content: &[u8],
    changes: u64,
    seal: Option<Seal<'_>>,
) -> Result<(ObjectRecord, Bytes), BackupError> {
    let path = path(folder, name);
    let compress = |object: &mut Vec<u8>| {
        compression::compress(content, object).map_err(|error| BackupError::Storage {
            object: path.clone(),
            why: error.to_string(),
        })
    };
    let mut object = Vec::new();
    object.extend_from_slice(&MAGIC);
    object.extend_from_slice(&BACKUP_FORMAT.to_le_bytes());
    match seal {
        None => {
            object.push(PLAIN);
            compress(&mut object)?;
        }
        Some(seal) => {
            let refused = |what: &str| BackupError::Key {
                what: format!("{path} cannot be encrypted: {what}"),
            };
            let id = seal.key.id.as_bytes();
            object.push(SEALED);
            object.push(u8::try_from(id.len()).map_err(|_| refused("the key's id is too long"))?);
            object.extend_from_slice(id);
            object.extend_from_slice(&seal.nonce);
            let header = object.len();
            let aad = Aad::from(bound(&object, &path));
            compress(&mut object)?;
            let nonce = Nonce::assume_unique_for_key(seal.nonce);
            let tag = cipher(seal.key).seal_in_place_separate_tag(nonce, aad, &mut object[header..]);
            let tag = tag.map_err(|_| refused("it is too large"))?;
            object.extend_from_slice(tag.as_ref());
        }
    }
    let record = ObjectRecord {
        name: name.to_owned(),
        bytes: object.len() as u64,
        content_bytes: Some(content.len() as u64),
        sha256: sha256(&object),
        changes,
    };
    Ok((record, object.into()))
}

/// Checks an object against its record, and reads it. It takes the key that the object names, if that is encrypted.
///
/// # Errors
/// `Damaged`, `Format` or `Key`.
pub fn decode_object(
    folder: &str,
    record: &ObjectRecord,
    bytes: Bytes,
    keys: &[Key],
) -> Result<LoadBatch, BackupError> {
    let (_, content) = checked(folder, record, bytes, keys)?;
    let damaged = |what: String| damaged(folder, record, what);
    let batch = LoadBatch::decode(content).map_err(|error| damaged(error.to_string()))?;
    if batch.changes.len() as u64 != record.changes {
        let (has, needs) = (batch.changes.len(), record.changes);
        return Err(damaged(format!("it has {has} changes, and its manifest says {needs}")));
    }
    Ok(batch)
}

/// Checks and decodes the users. Whether they are sound is found out by the keyspace that gets them.
///
/// With a key, only encrypted ones count: otherwise the right to write to the storage would be enough to replace them, and to
/// choose the password of root. A backup that is made with a key saves them encrypted, also if they have not changed.
///
/// # Errors
/// As [`decode_object`].
pub fn decode_users(folder: &str, record: &ObjectRecord, bytes: Bytes, keys: &[Key]) -> Result<Users, BackupError> {
    let (kind, content) = checked(folder, record, bytes, keys)?;
    if kind == PLAIN && !keys.is_empty() {
        let what = "there is a key, and it is not encrypted, so no backup with this key has written it".to_owned();
        return Err(damaged(folder, record, what));
    }
    Ok(Users(content))
}

fn damaged(folder: &str, record: &ObjectRecord, what: String) -> BackupError {
    let object = path(folder, &record.name);
    BackupError::Damaged { object, what }
}

/// Checks an object against its record. Returns its content, and whether that was [`PLAIN`] or [`SEALED`].
fn checked(folder: &str, record: &ObjectRecord, bytes: Bytes, keys: &[Key]) -> Result<(u8, Bytes), BackupError> {
    let damaged = |what: String| damaged(folder, record, what);
    if bytes.len() as u64 != record.bytes {
        let (has, needs) = (bytes.len(), record.bytes);
        return Err(damaged(format!("it has {has} bytes, and its manifest says {needs}")));
    }
    if sha256(&bytes) != record.sha256 {
        return Err(damaged("its checksum is not the one in its manifest".to_owned()));
    }
    content(&path(folder, &record.name), bytes, keys)
}

/// Returns what follows the header of an object, and whether that was [`PLAIN`] or [`SEALED`].
fn content(path: &str, bytes: Bytes, keys: &[Key]) -> Result<(u8, Bytes), BackupError> {
    let foreign = || BackupError::Damaged {
        object: path.to_owned(),
        what: "it is no object of a backup".to_owned(),
    };
    let rest = bytes.strip_prefix(&MAGIC).ok_or_else(foreign)?;
    let (format, rest) = rest.split_first_chunk::<4>().ok_or_else(foreign)?;
    let format = u32::from_le_bytes(*format);
    if format == 0 || format > BACKUP_FORMAT {
        return Err(BackupError::Format {
            object: path.to_owned(),
            found: format,
            known: BACKUP_FORMAT,
        });
    }
    let (kind, rest) = rest.split_first().ok_or_else(foreign)?;
    let kind = *kind;
    let content = match kind {
        PLAIN => bytes.slice_ref(rest),
        SEALED => {
            let (length, rest) = rest.split_first().ok_or_else(foreign)?;
            let (id, rest) = rest.split_at_checked(usize::from(*length)).ok_or_else(foreign)?;
            let (nonce, rest) = rest.split_first_chunk::<NONCE_BYTES>().ok_or_else(foreign)?;
            let key = right_key(path, &String::from_utf8_lossy(id), keys)?;
            let (nonce, header) = (*nonce, bytes.len() - rest.len());
            open(path, bytes, header, nonce, key)?
        }
        _ => return Err(foreign()),
    };
    if format == 1 {
        return Ok((kind, content));
    }
    let content = compression::decompress(&content).map_err(|error| BackupError::Damaged {
        object: path.to_owned(),
        what: error.to_string(),
    })?;
    Ok((kind, content))
}

/// The key that has encrypted the object.
fn right_key<'a>(path: &str, needed: &str, keys: &'a [Key]) -> Result<&'a Key, BackupError> {
    keys.iter().find(|key| key.id == needed).ok_or_else(|| {
        let given = Vec::from_iter(keys.iter().map(|key| key.id.as_str())).join(", ");
        let what = if keys.is_empty() {
            format!("{path} is encrypted; give the file of key {needed}")
        } else {
            format!("{path} is encrypted with key {needed}, and not with {given}; add the file of that key")
        };
        BackupError::Key { what }
    })
}

/// Decrypts what follows the header.
fn open(path: &str, bytes: Bytes, header: usize, nonce: [u8; NONCE_BYTES], key: &Key) -> Result<Bytes, BackupError> {
    // In place unless the bytes are shared: a restore holds several objects at a time.
    let mut bytes = bytes
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    let mut sealed = bytes.split_off(header);
    let aad = Aad::from(bound(&bytes, path));
    let opened = cipher(key).open_in_place(Nonce::assume_unique_for_key(nonce), aad, &mut sealed);
    let length = opened.map(|content| content.len()).map_err(|_| BackupError::Damaged {
        object: path.to_owned(),
        what: format!(
            "key {} does not open it: it was changed, or comes from another place",
            key.id
        ),
    })?;
    sealed.truncate(length);
    Ok(sealed.freeze())
}

fn cipher(key: &Key) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, &key.secret);
    LessSafeKey::new(key.expect("invariant: the secret is as long as a key of AES-256"))
}

/// What the tag covers beside the content.
fn bound(header: &[u8], path: &str) -> Vec<u8> {
    [header, path.as_bytes()].concat()
}

fn path(folder: &str, name: &str) -> String {
    format!("{folder}/{name}")
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

#[cfg(test)]
mod tests;
