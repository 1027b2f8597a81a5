//! The data: sizes, keys, and how much is written and read at once. Pure.

use std::time::Duration;

use super::super::plan::KEY_BYTES;

/// Most keys.
pub const KEYS_MAX: u64 = 100_000_000;
/// How far apart keys lie that are written one after another, like objects with random names. A prime number above that of
/// keys, so that each key comes once.
const STEP: u64 = 2_654_435_761;
const _: () = assert!(STEP > KEYS_MAX && u64::MAX / KEYS_MAX > STEP);
/// Most keys of a transaction; etcd takes twice as many by default.
const TXN_KEYS_MAX: usize = 64;
/// Bytes of a transaction. etcd takes three times as many.
const TXN_BYTES: usize = 512 << 10;
/// Bytes of a page of the list. gRPC's clients take twice as many.
const PAGE_BYTES: usize = 2 << 20;
/// Most keys of a page, however small they are.
const PAGE_KEYS_MAX: usize = 10_000;

/// What the members hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Data {
    /// Number of keys.
    pub keys: usize,
    /// Bytes of all values.
    pub bytes: u64,
}

impl Data {
    /// Size of a value.
    pub fn value_bytes(self) -> usize {
        usize::try_from(self.bytes / self.keys as u64).unwrap_or(usize::MAX)
    }

    /// How many keys of this size have so many bytes: at least one, and at most so many.
    fn keys_of(self, bytes: usize, most: usize) -> usize {
        (bytes / (KEY_BYTES + self.value_bytes())).clamp(1, most)
    }

    /// Keys that are written together.
    pub fn txn_keys(self) -> usize {
        self.keys_of(TXN_BYTES, TXN_KEYS_MAX)
    }

    /// Keys that are listed together.
    pub fn page_keys(self) -> usize {
        self.keys_of(PAGE_BYTES, PAGE_KEYS_MAX)
    }

    /// Althing deletes in rounds that look at all keys, and gets smaller only at the end of each. This is over twice as long
    /// as a round takes on two cores.
    pub fn round_max(self) -> Duration {
        Duration::from_micros(100 * self.keys as u64)
    }

    /// Whether a member has lost the old half of its history, by its bytes in use before and now. Clients had added so many
    /// `earlier` rows before, and so many `puts` since. It may lack half of a round, an eighth of the old rows: the last round
    /// has begun to free them then.
    pub fn is_halved(self, before: i64, now: i64, earlier: f64, puts: f64) -> bool {
        let keys = self.keys as f64;
        let stays = (1.125 * keys + earlier + puts) / (2.0 * keys + earlier);
        now as f64 <= stays * before as f64
    }

    /// The key that is written as this one, from 0. After all keys the first one comes again.
    pub fn key(self, written: usize) -> String {
        let keys = self.keys as u64;
        format!("althing/bench/large/{:012}", written as u64 % keys * STEP % keys)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_key_is_written_once_and_neighbours_are_not_written_together() {
        for keys in [1, 2, 999, 65_536] {
            let data = Data { keys, bytes: 0 };
            let written: BTreeSet<String> = (0..keys).map(|number| data.key(number)).collect();
            assert_eq!(written.len(), keys);
            assert!(written.iter().all(|key| key.len() == KEY_BYTES));
            assert_eq!(data.key(keys), data.key(0));
        }
    }

    #[test]
    fn a_compaction_has_not_ended_before_its_last_round() {
        let data = Data { keys: 1_000, bytes: 0 };
        for (now, puts, ended) in [
            (2_000, 0.0, false),
            (1_250, 0.0, false),
            (1_000, 0.0, true),
            (1_750, 500.0, false),
            (1_500, 500.0, true),
        ] {
            assert_eq!(data.is_halved(2_000, now, 0.0, puts), ended, "{now} {puts}");
        }
        let with_earlier_puts = |now| data.is_halved(3_000, now, 1_000.0, 0.0);
        assert_eq!([2_250, 2_000].map(with_earlier_puts), [false, true]);
    }

    #[test]
    fn transactions_and_pages_have_as_many_keys_as_members_take() {
        let of = |value: u64| {
            let data = Data {
                keys: 1_000,
                bytes: 1_000 * value,
            };
            (data.value_bytes(), data.txn_keys(), data.page_keys())
        };
        assert_eq!(of(16), (16, 64, 10_000));
        assert_eq!(of(1_024), (1_024, 64, 1_985));
        assert_eq!(of(16 << 10), (16 << 10, 31, 127));
        assert_eq!(of(1 << 20), (1 << 20, 1, 1));
    }
}
