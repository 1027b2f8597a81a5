//! The entry points of the fuzz targets `http2` and `hpack`. Both parsers read what a client sends before any login.

use crate::connection::authority::{HELD_BYTES_MAX, is_host, rewritten};
use crate::connection::hpack::Reader;

/// The first byte is the length of the pieces in which the rest arrives, as a connection. Says whether that is rewritten.
///
/// # Panics
/// If the result depends on the pieces.
#[must_use]
pub fn connection(input: &[u8]) -> bool {
    let Some((piece, connection)) = input.split_first() else {
        return false;
    };
    let in_pieces = rewritten(connection.chunks(usize::from(*piece).max(1)));
    // A longer header block is refused only if it has to be buffered.
    if connection.len() <= HELD_BYTES_MAX {
        assert_eq!(in_pieces, rewritten([connection]));
    }
    in_pieces != connection
}

/// Whether the input is a sequence of valid header blocks, each after a byte with its length.
///
/// # Panics
/// If a rewritten block is invalid, or still has an authority that is no host.
#[must_use]
pub fn header_blocks(mut input: &[u8]) -> bool {
    let mut reader = Reader::new();
    while let Some((length, rest)) = input.split_first() {
        let block;
        (block, input) = rest.split_at(usize::from(*length).min(rest.len()));
        match reader.read(block, is_host) {
            Ok(Some(rewritten)) => assert_eq!(Reader::new().read(&rewritten, is_host), Ok(None)),
            Ok(None) => {}
            Err(_) => return false,
        }
    }
    true
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
mod seeded;

#[cfg(test)]
mod tests {
    use super::*;

    /// The first adds an authority to the table, and the second refers to it.
    const BLOCKS: [&[u8]; 2] = [b"\x83\x41\x03a b\x40\x01k\x01v\x86", b"\x83\xbf\xbe\x86"];

    #[test]
    fn a_mutated_connection_is_read_alike_in_any_pieces() {
        let seed = |piece: u8| {
            let mut seed = [&[piece][..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"].concat();
            for block in BLOCKS {
                seed.extend([0, 0, u8::try_from(block.len()).unwrap(), 1, 4, 0, 0, 0, 1]);
                seed.extend(block);
            }
            seed
        };
        seeded::run("http2", &[1, 7, 40].map(seed), connection);
    }

    #[test]
    fn a_mutated_header_block_is_refused_or_loses_each_authority_that_is_no_host() {
        let seed = BLOCKS.map(|block| [&[u8::try_from(block.len()).unwrap()], block].concat());
        seeded::run("hpack", &[seed.concat()], header_blocks);
    }
}
