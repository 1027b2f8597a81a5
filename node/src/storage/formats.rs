//! What this release writes, and to which release members may go back from it.

use crate::storage::identity::FORMAT_VERSION;
use althing_admin::Formats;
use althing_shard::frame::PROTOCOL_VERSION;

/// The first release that reads all that this one writes: to its volume, into the log of every shard, and to other members.
/// The operator lets members go back to it, and no further. CONTRIBUTING.md says when to raise it.
const OLDEST_READER: &str = "0.2.0";
/// The same until the cluster's level rises.
const OLDEST_READER_IN_UPGRADE: &str = "0.1.1";

/// Each of these numbers needs a fixture in `e2e/compat`.
const PARTS: [(&str, u32); 5] = [
    ("identity", FORMAT_VERSION),
    ("wal", althing_wal::FORMAT_VERSION),
    ("store", althing_store::STORE_FORMAT),
    ("shardMap", althing_shard::meta::FORMAT),
    ("users", althing_auth::FORMAT),
];

/// The formats of this release.
#[must_use]
pub fn formats() -> Formats {
    let changes: u32 = PARTS.iter().map(|(_, format)| format - 1).sum();
    Formats {
        volume: 1 + changes,
        parts: PARTS.map(|(part, format)| (part.to_owned(), format)).into(),
        protocol: PROTOCOL_VERSION,
        oldest_reader: OLDEST_READER.to_owned(),
    }
}

/// As [`formats`], for a member that speaks this version of the protocol now.
pub(crate) fn formats_in_use(protocol: u16) -> Formats {
    let mut formats = Formats { protocol, ..formats() };
    if protocol < PROTOCOL_VERSION {
        OLDEST_READER_IN_UPGRADE.clone_into(&mut formats.oldest_reader);
    }
    formats
}
