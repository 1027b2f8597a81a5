//! The slowest requests of the last minutes, in a fixed number of places.

use althing_admin::activity::{RequestKind, RequestOutcome, WaitPlace};
use althing_admin::text::write_key;

/// Requests that are kept: more than a person reads.
pub(crate) const SLOW_MAX: usize = 64;
/// How long they are kept, in seconds. Older ones say nothing of the present trouble.
const KEPT_FOR: u64 = 900;
/// Bytes of a key that are shown whole.
const KEY_SHOWN: usize = 80;
/// What is shown of the two ends of a longer one. In Kubernetes the first says what it is, and the last which one.
const KEY_ENDS: (usize, usize) = (48, 24);

/// A request that took long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slow {
    /// Number of the keyspace.
    pub(super) keyspace: u32,
    pub(super) kind: RequestKind,
    /// The first key, as [`shorten`] writes it.
    pub(super) key: String,
    pub(super) is_range: bool,
    /// When it ended, in seconds.
    pub(super) ended: u64,
    pub(super) millis: u64,
    pub(super) outcome: RequestOutcome,
    /// What it waited for, and how many milliseconds.
    pub(super) waits: Vec<(WaitPlace, u64)>,
}

/// Writes a key for people, without the middle of a long one.
pub(super) fn shorten(key: &[u8]) -> String {
    if key.len() <= KEY_SHOWN {
        return write_key(key);
    }
    let (first, last) = KEY_ENDS;
    let [first, last] = [&key[..first], &key[key.len() - last..]].map(write_key);
    format!("{first}…{last}")
}

/// The slowest of the last minutes.
#[derive(Debug, Default)]
pub(super) struct SlowRequests(Vec<Slow>);

impl SlowRequests {
    /// Keeps a request, unless all that are kept took longer.
    pub(super) fn add(&mut self, slow: Slow) {
        self.forget_before(slow.ended.saturating_sub(KEPT_FOR));
        if self.0.len() < SLOW_MAX {
            self.0.push(slow);
            return;
        }
        // Of equally slow ones the newest stay.
        let least = self.0.iter_mut().min_by_key(|kept| (kept.millis, kept.ended));
        if let Some(least) = least.filter(|least| least.millis <= slow.millis) {
            *least = slow;
        }
    }

    /// Those that are kept at this time, in seconds.
    pub(super) fn at(&mut self, now: u64) -> &[Slow] {
        self.forget_before(now.saturating_sub(KEPT_FOR));
        &self.0
    }

    fn forget_before(&mut self, oldest: u64) {
        self.0.retain(|kept| kept.ended >= oldest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow(ended: u64, millis: u64) -> Slow {
        Slow {
            keyspace: 1,
            kind: RequestKind::Put,
            key: String::new(),
            is_range: false,
            ended,
            millis,
            outcome: RequestOutcome::Answered,
            waits: Vec::new(),
        }
    }

    #[test]
    fn the_slowest_of_the_last_minutes_stay() {
        let mut all = SlowRequests::default();
        let count = SLOW_MAX as u64;
        for number in 0..count * 2 {
            all.add(slow(100, 200 + number));
        }
        all.add(slow(100, 150));
        assert_eq!(all.at(100).len(), SLOW_MAX);
        assert!(all.at(100).iter().all(|kept| kept.millis >= 200 + count));
        // All as slow as each other: a disk that hangs.
        for ended in 101..101 + count {
            all.add(slow(ended, 5_000));
        }
        all.add(slow(900, 5_000));
        assert_eq!(all.at(900).iter().filter(|kept| kept.ended == 900).count(), 1);
        assert!(all.at(900).iter().all(|kept| kept.ended > 101));
        all.add(slow(1_800, 100));
        assert_eq!(all.at(1_800).len(), 2, "the old ones made room");
        assert!(all.at(10_000).is_empty());
    }

    #[test]
    fn a_long_key_loses_its_middle_and_every_byte_can_be_read() {
        assert_eq!(shorten(b"/pods/a\0"), "/pods/a\\x00");
        let key = [b"/registry/".to_vec(), vec![b'x'; 200], b"\xffend".to_vec()].concat();
        let text = shorten(&key);
        assert!(
            text.starts_with("/registry/xxx") && text.ends_with("xx\\xffend"),
            "{text}"
        );
        assert!(text.contains('…') && text.len() < 90, "{text}");
    }
}
