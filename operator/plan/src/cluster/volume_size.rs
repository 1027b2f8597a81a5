//! Remembers volumes that are larger than declared, such as by an autoresizer, so that their successors are as large.

use std::collections::BTreeMap;

use crate::model::Ordinal;

/// The sizes in bytes of the members' volumes that are larger than declared.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EnlargedVolumes(BTreeMap<Ordinal, u64>);

impl EnlargedVolumes {
    /// Reads what [`Self::text`] has written, and skips what is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let entry = |pair: &str| {
            let (ordinal, bytes) = pair.split_once('=')?;
            Some((Ordinal(ordinal.parse().ok()?), bytes.parse().ok()?))
        };
        Self(text.split(',').filter_map(entry).collect())
    }

    /// `ORDINAL=BYTES`, separated by commas; `None` if no volume is enlarged.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        let pairs = self.0.iter().map(|(ordinal, bytes)| format!("{ordinal}={bytes}"));
        (!self.0.is_empty()).then(|| pairs.collect::<Vec<String>>().join(","))
    }

    /// Takes the sizes that volumes have now. Those of missing volumes stay, also while the cluster hibernates.
    pub fn update(&mut self, sizes: impl IntoIterator<Item = (Ordinal, u64)>, members: u32, declared: u64) {
        self.0.extend(sizes);
        self.0
            .retain(|ordinal, bytes| *bytes > declared && (ordinal.0 < members || members == 0));
    }

    /// The size of a new volume; `None`: as declared. A member beyond `members` may stand in for any other.
    #[must_use]
    pub fn size_for(&self, ordinal: Ordinal, members: u32) -> Option<u64> {
        if ordinal.0 < members {
            self.0.get(&ordinal).copied()
        } else {
            self.0.values().copied().max()
        }
    }
}
