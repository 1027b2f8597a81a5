//! Bytes as text.

use bytes::Bytes;
use data_encoding::HEXLOWER;

pub(crate) fn encode(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// `None` if the text is anything else than what [`encode`] writes.
pub(crate) fn decode(text: &str) -> Option<Bytes> {
    HEXLOWER.decode(text.as_bytes()).ok().map(Bytes::from)
}

/// Bytes in rows.
pub(crate) mod text {
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&super::encode(bytes))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
        let text = String::deserialize(from)?;
        super::decode(&text).ok_or_else(|| D::Error::custom("bytes are written in pairs of hexadecimal digits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_and_nothing_else_is_read() {
        let bytes: Vec<u8> = (0..=255).collect();
        assert_eq!(decode(&encode(&bytes)).unwrap(), bytes);
        assert_eq!(encode(b"\x0f\xa0"), "0fa0");
        for wrong in ["0", "0g", "0F", "é"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
