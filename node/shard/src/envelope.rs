//! The envelope around a command names the member, the boot and the request that proposed it. By it a member recognizes
//! its own commands when they are committed.
//!
//! ```text
//! envelope := version u8 | proposer u64 | nonce u64 | sequence u64 | (version 2: stamp i64) | command
//! ```
//!
//! Little-endian. `nonce` is drawn at each boot, so that an entry of an earlier boot never completes a request of this
//! one. Version 2 carries a revision from a sequencer. A command without one is written as version 1, which older
//! builds read.

use althing_raft::ids::MemberId;
use althing_raft::roster::Footprint;
use althing_store::ops::Revision;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Version of an envelope without a revision.
const PLAIN: u8 = 1;
/// Version of an envelope with a revision; the newest that this build reads.
const STAMPED: u8 = 2;
/// Bytes of an envelope without a revision, beside its command.
pub const OVERHEAD_BYTES: usize = 25;
/// Bytes of the revision.
pub const STAMP_BYTES: usize = 8;

/// A random number for each boot of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BootNonce(pub u64);

/// A command and the request that proposed it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    /// The member whose client sent the command.
    pub proposer: MemberId,
    /// The proposer's boot.
    pub nonce: BootNonce,
    /// The request, unique within that boot.
    pub sequence: u64,
    /// The revision that the command takes. `None` in a group that numbers its own revisions, and for commands that
    /// need none.
    pub stamp: Option<Revision>,
    /// The state machine's command, opaque here.
    pub command: Bytes,
}

/// Why bytes are not a valid envelope.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EnvelopeError {
    /// The bytes end within the envelope.
    #[error("a command of version {version} needs {needed} bytes around it and has {found}")]
    Short {
        /// The version in the first byte; 1 if there is no byte.
        version: u8,
        /// Bytes of an envelope of this version.
        needed: usize,
        /// Bytes found, with the command.
        found: usize,
    },
    /// This build does not know the version.
    #[error("command version {0} is not known to this build, which reads versions up to {STAMPED}")]
    Version(u8),
}

impl Envelope {
    /// Encodes the envelope and its command.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(OVERHEAD_BYTES + STAMP_BYTES + self.command.len());
        out.put_u8(if self.stamp.is_some() { STAMPED } else { PLAIN });
        out.put_u64_le(self.proposer.0);
        out.put_u64_le(self.nonce.0);
        out.put_u64_le(self.sequence);
        if let Some(stamp) = self.stamp {
            out.put_i64_le(stamp.0);
        }
        out.put_slice(&self.command);
        out.freeze()
    }

    /// Decodes an envelope; the command shares the memory of `bytes`.
    ///
    /// # Errors
    /// If the bytes are too few or of an unknown version.
    pub fn decode(mut bytes: Bytes) -> Result<Self, EnvelopeError> {
        let found = bytes.len();
        let version = bytes.first().copied().unwrap_or(PLAIN);
        let needed = match version {
            PLAIN => OVERHEAD_BYTES,
            STAMPED => OVERHEAD_BYTES + STAMP_BYTES,
            version => return Err(EnvelopeError::Version(version)),
        };
        if found < needed {
            return Err(EnvelopeError::Short { version, needed, found });
        }
        bytes.advance(1);
        Ok(Self {
            proposer: MemberId(bytes.get_u64_le()),
            nonce: BootNonce(bytes.get_u64_le()),
            sequence: bytes.get_u64_le(),
            stamp: (version == STAMPED).then(|| Revision(bytes.get_i64_le())),
            command: bytes,
        })
    }
}

/// The boot and the request that proposed a command.
pub type CommandId = (BootNonce, u64);

/// Which command an entry has, and its stamp. Unlike [`Envelope::decode`], it needs no share of the bytes.
#[must_use]
pub fn identify(entry: &[u8]) -> Option<(CommandId, Option<Revision>)> {
    let (version, fields) = entry.split_first()?;
    let [_proposer, nonce, sequence, rest @ ..] = fields.as_chunks().0 else {
        return None;
    };
    let id = (BootNonce(u64::from_le_bytes(*nonce)), u64::from_le_bytes(*sequence));
    let stamp = rest.first().filter(|_| *version == STAMPED);
    Some((id, stamp.map(|stamp| Revision(i64::from_le_bytes(*stamp)))))
}

/// The keys that an enveloped command writes; all keys if it cannot be decoded. For
/// [`althing_raft::io::Config::footprint`].
#[must_use]
pub fn footprint(entry: &Bytes) -> Footprint {
    Envelope::decode(entry.clone()).map_or(Footprint::All, |envelope| {
        althing_store::footprint::written_by(envelope.command)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn another_version_is_named() {
        let mut bytes = BytesMut::from(&[0; 40][..]);
        bytes[0] = 3;
        assert_eq!(Envelope::decode(bytes.freeze()), Err(EnvelopeError::Version(3)));
    }

    #[test]
    fn too_few_bytes_are_told_by_version() {
        for (version, needed) in [(PLAIN, 25), (STAMPED, 33)] {
            let mut bytes = vec![0; needed - 1];
            bytes[0] = version;
            let found = bytes.len();
            let expected = EnvelopeError::Short { version, needed, found };
            assert_eq!(Envelope::decode(bytes.into()), Err(expected));
        }
        assert!(Envelope::decode(Bytes::new()).is_err());
    }

    #[test]
    fn what_has_no_stamp_is_written_as_older_builds_read_it() {
        let plain = Envelope {
            proposer: MemberId(1),
            nonce: BootNonce(2),
            sequence: 3,
            stamp: None,
            command: Bytes::from_static(b"x"),
        };
        let expected = [&[1][..], &[1, 0, 0, 0, 0, 0, 0, 0], &[2, 0, 0, 0, 0, 0, 0, 0]].concat();
        let expected = [&expected[..], &[3, 0, 0, 0, 0, 0, 0, 0], b"x"].concat();
        assert_eq!(plain.encode(), expected);
    }

    proptest! {
        #[test]
        fn an_envelope_comes_back(proposer: u64, nonce: u64, sequence: u64, stamp: Option<i64>, command: Vec<u8>) {
            let (proposer, nonce, stamp) = (MemberId(proposer), BootNonce(nonce), stamp.map(Revision));
            let envelope = Envelope { proposer, nonce, sequence, stamp, command: command.into() };
            let bytes = envelope.encode();
            let around = OVERHEAD_BYTES + if stamp.is_some() { STAMP_BYTES } else { 0 };
            prop_assert_eq!(bytes.len(), around + envelope.command.len());
            prop_assert_eq!(Envelope::decode(bytes), Ok(envelope));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = Envelope::decode(bytes.into());
        }
    }
}
