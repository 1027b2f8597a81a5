//! The series that a member records. The set is fixed, which bounds memory and lets every member be compared.

/// What the values of a series count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Events in a second.
    PerSecond,
    /// Seconds.
    Seconds,
    /// Bytes.
    Bytes,
    /// Bytes in a second.
    BytesPerSecond,
    /// Things that there are.
    Count,
    /// A part of the whole, from 0 to 1.
    Share,
    /// Processor time in a second.
    Cores,
    /// The number of a shard.
    Id,
    /// 1 for yes, 0 for no.
    Flag,
}

/// How several values become one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Merge {
    /// Their mean.
    Mean,
    /// The largest.
    Max,
    /// The newest.
    Last,
}

/// Which changes are worth a word.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// More than before.
    More,
    /// Less than before.
    Less,
    /// Both.
    Either,
}

/// What is known of a series.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct About {
    /// Its name in the admin API.
    pub name: &'static str,
    /// What it measures, for people.
    pub title: &'static str,
    /// What its values count.
    pub unit: Unit,
    /// How several values become one.
    pub merge: Merge,
    /// Which changes are worth a word.
    pub side: Side,
    /// What it varies by without a reason, at least. Without this floor every change of a constant series would be
    /// infinitely unusual.
    pub floor: f32,
}

macro_rules! series {
    ($($variant:ident: $name:literal, $title:literal, $unit:ident, $merge:ident, $side:ident, $floor:literal;)*) => {
        /// A series that members record.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Series {
            $(#[doc = $title] $variant,)*
        }

        /// How many there are.
        pub(crate) const COUNT: usize = [$($name,)*].len();

        impl Series {
            /// All of them.
            pub const ALL: [Self; COUNT] = [$(Self::$variant,)*];

            /// What is known of it.
            #[must_use]
            pub fn about(self) -> About {
                match self {
                    $(Self::$variant => About {
                        name: $name,
                        title: $title,
                        unit: Unit::$unit,
                        merge: Merge::$merge,
                        side: Side::$side,
                        floor: $floor,
                    },)*
                }
            }
        }
    };
}

series! {
    // Requests of clients.
    Reads: "reads", "reads", PerSecond, Mean, Either, 5.0;
    Writes: "writes", "writes", PerSecond, Mean, Either, 5.0;
    LeaseRequests: "leaseRequests", "requests about leases", PerSecond, Mean, More, 5.0;
    OtherRequests: "otherRequests", "other requests", PerSecond, Mean, More, 5.0;
    FailedRequests: "failedRequests", "failed requests", PerSecond, Mean, More, 0.5;
    LimitedRequests: "limitedRequests", "requests refused by limits of keyspaces", PerSecond, Mean, More, 0.5;
    ReadTime: "readSeconds", "time of a read", Seconds, Mean, More, 0.001;
    WriteTime: "writeSeconds", "time of a write", Seconds, Mean, More, 0.003;
    ReceivedBytes: "receivedBytes", "bytes from clients", BytesPerSecond, Mean, More, 262144.0;
    SentBytes: "sentBytes", "bytes to clients", BytesPerSecond, Mean, More, 262144.0;
    Connections: "connections", "connections of clients", Count, Last, Either, 10.0;
    Watches: "watches", "watches", Count, Last, Either, 20.0;
    Leases: "leases", "leases", Count, Last, Either, 50.0;
    // The way of a write.
    Proposals: "proposals", "commands of clients", PerSecond, Mean, Either, 5.0;
    PendingProposals: "pendingProposals", "commands under way", Count, Max, More, 20.0;
    BusiestShard: "busiestShard", "shard with most commands", Id, Last, Either, 1.0;
    BusiestProposals: "busiestProposals", "commands of the busiest shard", PerSecond, Mean, More, 5.0;
    CommitTime: "commitSeconds", "time until a command is committed", Seconds, Mean, More, 0.003;
    ApplyTime: "applySeconds", "time from commit to state store", Seconds, Mean, More, 0.003;
    SyncTime: "syncSeconds", "sync of the write-ahead log", Seconds, Mean, More, 0.002;
    LongestSync: "longestSyncSeconds", "longest sync of the write-ahead log", Seconds, Max, More, 0.01;
    // The other members.
    NearestPeer: "nearestPeerSeconds", "round trip to the nearest member", Seconds, Mean, More, 0.001;
    FarthestPeer: "farthestPeerSeconds", "round trip to the farthest member", Seconds, Mean, More, 0.001;
    LeaderlessShards: "leaderlessShards", "shards without a known leader", Count, Max, More, 0.1;
    Shards: "shards", "shards", Count, Last, Either, 1.0;
    // Space.
    DatabaseBytes: "databaseBytes", "bytes of keys and history", Bytes, Last, More, 16777216.0;
    StoreBytes: "storeBytes", "bytes of the state store", Bytes, Last, More, 33554432.0;
    LogBytes: "logBytes", "bytes of the write-ahead log", Bytes, Last, More, 67108864.0;
    FreeBytes: "freeBytes", "free bytes of the volume", Bytes, Last, Less, 67108864.0;
    FreeShare: "freeShare", "free part of the volume", Share, Last, Less, 0.01;
    Refusing: "refusing", "whether writes are refused because the volume is full", Flag, Max, More, 0.1;
    FullKeyspaces: "fullKeyspaces", "keyspaces at their quota", Count, Max, More, 0.1;
    FullIndex: "fullIndex", "whether writes are refused because the key index is full", Flag, Max, More, 0.1;
    // The process.
    Cores: "cores", "processor", Cores, Mean, More, 0.05;
    Busy: "busyShare", "used time of the busiest thread or of all processors", Share, Mean, More, 0.1;
    MemoryBytes: "memoryBytes", "memory", Bytes, Last, More, 16777216.0;
    Pause: "pauseSeconds", "time for which the process was paused", Seconds, Max, More, 0.1;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_series_has_a_name_and_a_place_of_its_own() {
        let names: BTreeSet<&str> = Series::ALL.iter().map(|series| series.about().name).collect();
        assert_eq!(names.len(), COUNT);
        for (place, series) in Series::ALL.into_iter().enumerate() {
            assert_eq!(series as usize, place, "{series:?}");
            assert!(
                series.about().floor > 0.0,
                "{series:?} would be unusual at every change"
            );
        }
    }
}
