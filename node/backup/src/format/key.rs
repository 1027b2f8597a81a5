//! The key that encrypts backups.

use crate::BackupError;
use crate::format::hex;
use crate::manifest::Encryption;
use data_encoding::BASE64;
use ring::hmac;

/// Bytes of a key.
pub const KEY_BYTES: usize = 32;
/// Bytes of a key's id: enough to tell the keys of one owner apart.
const ID_BYTES: usize = 8;

/// A key of AES-256. It has no `Debug`, so that no log shows it.
#[derive(Clone)]
pub struct Key {
    /// Names the key in manifests, and does not give it away.
    pub id: String,
    /// The key itself.
    pub secret: [u8; KEY_BYTES],
}

impl Key {
    /// Makes a key of its bytes, with its id.
    #[must_use]
    pub fn new(secret: [u8; KEY_BYTES]) -> Self {
        // Keyed with the secret, so that the id says nothing about it.
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), b"id of a backup's key");
        let id: &[u8] = tag.as_ref();
        Self {
            id: hex(&id[..ID_BYTES]),
            secret,
        }
    }

    /// Reads a key file: 32 bytes as base64 or hex digits, with a line end or without.
    ///
    /// # Errors
    /// `Key` says what the file should have.
    pub fn parse(text: &str) -> Result<Self, BackupError> {
        let text = text.trim();
        let bytes = from_hex(text).or_else(|| BASE64.decode(text.as_bytes()).ok());
        let secret = bytes.and_then(|bytes| <[u8; KEY_BYTES]>::try_from(bytes).ok());
        secret.map(Self::new).ok_or_else(|| BackupError::Key {
            what: "the key file has no key: it needs 32 random bytes as base64 or hex digits, as \
                   `openssl rand -base64 32` prints them"
                .to_owned(),
        })
    }

    /// What the manifest says of a backup with this key.
    #[must_use]
    pub fn encryption(&self) -> Encryption {
        Encryption {
            key_id: self.id.clone(),
        }
    }
}

/// The bytes of a key in hex digits. Nothing: the text is something else.
fn from_hex(text: &str) -> Option<Vec<u8>> {
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
    bytes.filter(|bytes| bytes.len() == KEY_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_has_base64_or_hex_digits() {
        let secret: [u8; KEY_BYTES] = std::array::from_fn(|byte| byte as u8 + 200);
        let in_base64 = format!("{}\n", BASE64.encode(secret.as_ref()));
        for text in [in_base64, hex(&secret), hex(&secret).to_uppercase()] {
            let key = Key::parse(&text).unwrap();
            assert_eq!(key.secret, secret);
            assert_eq!(key.id, Key::new(secret).id);
            assert_eq!(key.id.len(), 2 * ID_BYTES);
        }
    }

    #[test]
    fn a_key_file_with_anything_else_is_refused() {
        let short = BASE64.encode([7; 31].as_ref());
        for text in ["", "secret", &short, &"ä".repeat(KEY_BYTES)] {
            let error = Key::parse(text).err().unwrap();
            assert!(error.to_string().contains("openssl rand -base64 32"), "{text}: {error}");
        }
    }
}
