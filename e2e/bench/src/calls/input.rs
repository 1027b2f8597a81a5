//! The keys and sizes of a run, from its seed.

use althing_lincheck::rng::{Rng, mix};
use bytes::Bytes;

/// Objects as those of Kubernetes, and rows as those of a service registry.
pub(super) const OBJECTS: &str = "/registry/pods/";
pub(super) const ROWS: &str = "/services/";
pub(super) const OBJECT_BYTES: usize = 5_000;
pub(super) const ROW_BYTES: usize = 100;
const NAMESPACES: u64 = 40;

/// Which of the two inputs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InputSize {
    /// About 1,200 objects and 5,000 rows, and values of 500 bytes in writes.
    Small,
    /// Ten times as much of each.
    Large,
}

impl InputSize {
    pub(super) const BOTH: [Self; 2] = [Self::Small, Self::Large];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Small => "small",
            Self::Large => "large",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Input {
    seed: u64,
    pub(super) size: InputSize,
    /// Of each amount, in hundredths.
    percent: usize,
}

impl Input {
    pub(super) fn new(seed: u64, size: InputSize) -> Self {
        let percent = Rng::new(seed).between(80, 120) as usize * if size == InputSize::Large { 10 } else { 1 };
        Self { seed, size, percent }
    }

    /// About this amount in the small input.
    pub(super) fn scaled(self, amount: usize) -> usize {
        amount * self.percent / 100
    }

    pub(super) fn objects(self) -> usize {
        self.scaled(1_200)
    }

    pub(super) fn rows(self) -> usize {
        self.scaled(5_000)
    }

    /// The order of keys is not that of their numbers.
    pub(super) fn key(self, prefix: &str, number: usize) -> Bytes {
        let drawn = mix(self.seed ^ mix(number as u64));
        format!("{prefix}namespace-{}/workload-{drawn:016x}", drawn % NAMESPACES).into()
    }

    /// Text that compresses about as well as an object's.
    pub(super) fn value(self, number: usize, bytes: usize) -> Bytes {
        let mut rng = Rng::split(self.seed, "value", number as u64);
        let mut value = Vec::with_capacity(bytes + 32);
        while value.len() < bytes {
            value.extend_from_slice(b"\"annotation\":\"");
            value.extend(rng.next_u64().to_le_bytes().map(|byte| b'a' + byte % 26));
        }
        value.truncate(bytes);
        value.into()
    }
}

/// The end of the range of a prefix that ends with a slash.
pub(super) fn end_of(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_end_matches('/')).into()
}
