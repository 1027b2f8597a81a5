//! The content of an object from format 2 on: its length as `u32`, and then raw DEFLATE.

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use std::io::{self, Read};

/// Bytes that an object may have when it is unpacked. It has some eight megabytes, or one change that is larger.
const CONTENT_BYTES_MAX: u32 = 128 << 20;
/// Higher levels take several times as long, for a few percent.
const LEVEL: Compression = Compression::new(3);

fn bounded(length: usize) -> io::Result<u32> {
    let allowed = u32::try_from(length).ok().filter(|length| *length <= CONTENT_BYTES_MAX);
    allowed.ok_or_else(|| io::Error::other(format!("it has {length} bytes, more than any object of a backup")))
}

/// Appends the content to an object.
pub(super) fn compress(content: &[u8], object: &mut Vec<u8>) -> io::Result<()> {
    object.extend_from_slice(&bounded(content.len())?.to_le_bytes());
    DeflateEncoder::new(content, LEVEL).read_to_end(object).map(drop)
}

pub(super) fn decompress(packed: &[u8]) -> io::Result<Bytes> {
    let (length, packed) = packed.split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
    let length = bounded(u32::from_le_bytes(*length) as usize)?;
    let mut content = Vec::with_capacity(length as usize);
    let mut decoder = DeflateDecoder::new(packed).take(u64::from(length) + 1);
    if decoder.read_to_end(&mut content)? != length as usize {
        return Err(io::Error::other("its content is not as long as it says"));
    }
    Ok(content.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_shrinks_and_never_unpacks_to_more_than_its_bounded_length() {
        let (content, mut packed) = (b"/registry/pods/".repeat(1_000), Vec::new());
        compress(&content, &mut packed).unwrap();
        assert!(packed.len() < content.len() / 10);
        assert_eq!(decompress(&packed).unwrap(), content);
        for (claimed, says) in [
            (100, "not as long"),
            (20_000, "not as long"),
            (u32::MAX, "more than any"),
        ] {
            packed[..4].copy_from_slice(&claimed.to_le_bytes());
            assert!(decompress(&packed).unwrap_err().to_string().contains(says));
        }
    }
}
