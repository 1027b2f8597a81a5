//! The two systems that tests and benchmarks compare.

/// The system that is measured.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum System {
    /// etcd, for comparison.
    Etcd,
    /// Our program.
    Althing,
}

impl System {
    /// Both, in the order in which they take turns.
    pub const BOTH: [Self; 2] = [Self::Etcd, Self::Althing];

    /// Name in tables and texts.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Althing => "Althing",
        }
    }
}
