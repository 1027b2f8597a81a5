//! The cases, and the arguments of etcd's `benchmark` for them. Pure.

use super::named;

/// Most connections. More clients share them, as in the documentation of `benchmark`.
const CONNECTIONS_MAX: usize = 100;
/// Bytes of a key.
pub const KEY_BYTES: usize = 32;
/// Bytes of a value, as on etcd's own performance pages.
pub const VALUE_BYTES: usize = 256;
/// Bytes of a large value, such as that of a big object in Kubernetes.
pub const LARGE_VALUE_BYTES: usize = 16 << 10;
/// Largest value that can be measured: etcd takes requests of 1.5 MiB.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// Most shards that split the keys of puts evenly by their first byte, which has half of all possible values.
pub const SHARDS_MAX: u32 = 64;
/// Number of different keys that puts write.
const KEY_SPACE: usize = 100_000;
/// Most requests of a run, which bounds its length.
const TOTAL_MAX: u64 = 1_000_000;
/// Most bytes of values that a run writes. Six members keep those of all runs, several times each.
const WRITTEN_MAX: usize = 256 << 20;
/// Number of different keys that mixed transactions write. Their reads count all keys that there are.
const MIXED_KEY_SPACE: usize = 1_000;
/// Keys that a read of a mixed transaction returns. With the default of 1000 the tool would mostly decode answers.
const MIXED_KEYS_READ: usize = 10;
/// Watchers of each key in [`Kind::Watch`], and so events for each put. With more the tool itself would be the limit.
const WATCHERS_PER_KEY: usize = 10;
/// Most events per second in [`Kind::WatchLatency`]: as many as the tool's defaults cause. With more, events would wait
/// for the tool.
const LATENCY_EVENTS_PER_SECOND: usize = 10_000;
/// Most puts per second in [`Kind::WatchLatency`], the tool's default.
const LATENCY_PUTS_PER_SECOND: usize = 100;
/// The key that ranges read.
pub const RANGE_KEY: &str = "althing/bench/range/key-of-32-by";

/// The kinds of requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Writes one key.
    Put,
    /// Reads one key, linearizable.
    RangeLinearizable,
    /// The same, while our shards use leader leases: the cost of a linearizable range where clocks are trusted. etcd
    /// has no such mode and answers as usual.
    RangeLeaderLease,
    /// Reads one key from the state of the member that is asked.
    RangeSerializable,
    /// Writes one key in a transaction.
    TxnPut,
    /// Writes one key in a transaction, or reads some of all keys in one, half of the requests each.
    TxnMixed,
    /// Writes watched keys; there are as many watchers as clients. Counts events.
    Watch,
    /// The same at a constant rate that no member finds hard. Counts events too.
    WatchLatency,
    /// Renews one lease, in a stream of its own.
    LeaseKeepalive,
    /// What kube-apiserver asks for: transactions that compare revisions, consistent lists, and a watch of each resource.
    Kubernetes,
}

impl Kind {
    /// All kinds, in the order in which they run.
    pub const ALL: [Self; 10] = [
        Self::Put,
        Self::RangeLinearizable,
        Self::RangeLeaderLease,
        Self::RangeSerializable,
        Self::TxnPut,
        Self::TxnMixed,
        Self::Watch,
        Self::WatchLatency,
        Self::LeaseKeepalive,
        Self::Kubernetes,
    ];

    /// The name in tables, files and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::RangeLinearizable => "range-linearizable",
            Self::RangeLeaderLease => "range-leader-lease",
            Self::RangeSerializable => "range-serializable",
            Self::TxnPut => "txn-put",
            Self::TxnMixed => "txn-mixed",
            Self::Watch => "watch",
            Self::WatchLatency => "watch-latency",
            Self::LeaseKeepalive => "lease-keepalive",
            Self::Kubernetes => "kubernetes",
        }
    }

    /// What the figures mean, if they are not those of all requests.
    pub const fn remark(self) -> Option<&'static str> {
        match self {
            Self::Put
            | Self::RangeLinearizable
            | Self::RangeLeaderLease
            | Self::RangeSerializable
            | Self::TxnPut
            | Self::LeaseKeepalive
            | Self::Kubernetes => None,
            Self::TxnMixed => Some("the latencies are those of the transactions that write"),
            Self::Watch => Some("requests are events; the latencies are those of creating a watch"),
            Self::WatchLatency => Some(
                "requests are events, at a constant rate; the latencies are from the answer to the put until the event, \
                 0 if the event came first",
            ),
        }
    }

    /// Whether the design has goals for this kind.
    pub const fn has_goals(self) -> bool {
        match self {
            Self::Put | Self::RangeLinearizable | Self::RangeLeaderLease => true,
            Self::RangeSerializable
            | Self::TxnPut
            | Self::TxnMixed
            | Self::Watch
            | Self::WatchLatency
            | Self::LeaseKeepalive
            | Self::Kubernetes => false,
        }
    }

    /// Whether `althing-bench` makes the requests, and not etcd's `benchmark`. It takes the same arguments.
    pub const fn is_ours(self) -> bool {
        match self {
            Self::Kubernetes => true,
            Self::Put
            | Self::RangeLinearizable
            | Self::RangeLeaderLease
            | Self::RangeSerializable
            | Self::TxnPut
            | Self::TxnMixed
            | Self::Watch
            | Self::WatchLatency
            | Self::LeaseKeepalive => false,
        }
    }

    /// The read mode of our shards during the run, as named in the admin API.
    pub const fn read_mode(self) -> &'static str {
        match self {
            Self::RangeLeaderLease => "LeaderLease",
            Self::Put
            | Self::RangeLinearizable
            | Self::RangeSerializable
            | Self::TxnPut
            | Self::TxnMixed
            | Self::Watch
            | Self::WatchLatency
            | Self::LeaseKeepalive
            | Self::Kubernetes => "ReadIndex",
        }
    }
}

impl std::str::FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        named(&Self::ALL, Self::name, "case", text)
    }
}

/// A line of the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Case {
    /// The kind of requests.
    pub kind: Kind,
    /// Number of concurrent requests.
    pub clients: usize,
    /// Size of the values that are written and read.
    pub value_bytes: usize,
}

/// The watchers of a case: one for each client, or a few more, so that every stream has equally many.
#[derive(Clone, Copy)]
struct Watchers {
    streams: usize,
    per_stream: usize,
}

impl Watchers {
    fn count(self) -> usize {
        self.streams * self.per_stream
    }

    /// Number of keys that are watched in [`Kind::Watch`].
    fn keys(self) -> usize {
        (self.count() / WATCHERS_PER_KEY).max(1)
    }

    /// Puts per second in [`Kind::WatchLatency`]. Each one reaches all watchers.
    fn puts_per_second(self) -> usize {
        (LATENCY_EVENTS_PER_SECOND / self.count()).clamp(1, LATENCY_PUTS_PER_SECOND)
    }
}

impl Case {
    fn watchers(self) -> Watchers {
        let streams = self.clients.clamp(1, CONNECTIONS_MAX);
        Watchers {
            streams,
            per_stream: self.clients.div_ceil(streams).max(1),
        }
    }

    /// The number of requests in a second, if the tool sends them at a constant rate.
    fn constant_rate(self) -> Option<u64> {
        let watchers = self.watchers();
        (self.kind == Kind::WatchLatency).then(|| (watchers.puts_per_second() * watchers.count()) as u64)
    }

    /// Requests of the first run, which measures the rate: at least five per client, or those of a second.
    pub fn first_total(self) -> u64 {
        self.constant_rate()
            .unwrap_or_else(|| (self.clients as u64 * 5).max(500))
    }

    /// Number of requests that take about `seconds` at `rate` requests a second, within bounds.
    pub fn total(self, rate: f64, seconds: f64) -> u64 {
        // The first run says nothing about a constant rate: the tool sends the requests of the first second at once.
        let rate = self.constant_rate().map_or(rate, |rate| rate as f64);
        let least = self.first_total();
        ((rate * seconds) as u64).clamp(least, self.total_max().max(least))
    }

    /// Most requests of a run.
    fn total_max(self) -> u64 {
        match self.kind {
            Kind::Put | Kind::TxnPut | Kind::TxnMixed => TOTAL_MAX.min((WRITTEN_MAX / self.value_bytes.max(1)) as u64),
            Kind::Kubernetes => (WRITTEN_MAX / self.value_bytes.max(crate::kubernetes::plan::WRITTEN_BYTES)) as u64,
            Kind::RangeLinearizable
            | Kind::RangeLeaderLease
            | Kind::RangeSerializable
            | Kind::Watch
            | Kind::WatchLatency
            | Kind::LeaseKeepalive => TOTAL_MAX,
        }
    }

    /// The arguments of the load generator ([`Kind::is_ours`]).
    ///
    /// Many clients are spread evenly over all members, like a client with three endpoints. A single client uses the
    /// leader in both systems, so that the order of the endpoints does not matter.
    pub fn arguments(self, endpoints: &[String], total: u64) -> Vec<String> {
        let watchers = self.watchers();
        let (key, value, space) = (
            format!("--key-size={KEY_BYTES}"),
            format!("--val-size={}", self.value_bytes),
            format!("--key-space-size={KEY_SPACE}"),
        );
        let mut arguments: Vec<String> = match self.kind {
            Kind::Put => vec!["put".to_owned(), "--sequential-keys".to_owned(), key, value, space],
            Kind::TxnPut => vec!["txn-put".to_owned(), "--txn-ops=1".to_owned(), key, value, space],
            Kind::RangeLinearizable | Kind::RangeLeaderLease => {
                vec!["range".to_owned(), RANGE_KEY.to_owned(), "--consistency=l".to_owned()]
            }
            Kind::RangeSerializable => vec!["range".to_owned(), RANGE_KEY.to_owned(), "--consistency=s".to_owned()],
            Kind::TxnMixed => vec![
                "txn-mixed".to_owned(),
                "--consistency=l".to_owned(),
                format!("--limit={MIXED_KEYS_READ}"),
                key,
                value,
                format!("--key-space-size={MIXED_KEY_SPACE}"),
            ],
            Kind::Watch => vec![
                "watch".to_owned(),
                "--sequential-keys".to_owned(),
                key,
                format!("--key-space-size={}", watchers.keys()),
                format!("--watched-key-total={}", watchers.keys()),
                format!("--streams={}", watchers.streams),
                format!("--watch-per-stream={}", watchers.per_stream),
            ],
            Kind::WatchLatency => vec![
                "watch-latency".to_owned(),
                key,
                value,
                format!("--put-rate={}", watchers.puts_per_second()),
                format!("--streams={}", watchers.streams),
                format!("--watchers-per-stream={}", watchers.per_stream),
            ],
            Kind::LeaseKeepalive => vec!["lease-keepalive".to_owned()],
            Kind::Kubernetes => vec!["kubernetes".to_owned(), value],
        };
        arguments.extend([
            format!("--endpoints={}", endpoints.join(",")),
            format!("--clients={}", self.clients),
            format!("--conns={}", self.clients.min(CONNECTIONS_MAX)),
            match self.kind {
                Kind::Put
                | Kind::RangeLinearizable
                | Kind::RangeLeaderLease
                | Kind::RangeSerializable
                | Kind::TxnPut
                | Kind::TxnMixed
                | Kind::LeaseKeepalive
                | Kind::Kubernetes => format!("--total={total}"),
                // These take the number of puts, each of which causes several events.
                Kind::Watch => format!(
                    "--put-total={}",
                    total.div_ceil((watchers.count() / watchers.keys()) as u64)
                ),
                Kind::WatchLatency => format!("--put-total={}", total.div_ceil(watchers.count() as u64)),
            },
        ]);
        if !self.kind.is_ours() {
            arguments.push("--precise".to_owned());
        }
        if self.clients == 1 {
            arguments.push("--target-leader".to_owned());
        }
        arguments
    }
}

/// Split keys that spread the puts evenly over the shards, in the admin API's notation.
///
/// The sequential keys of `benchmark` begin with a number as a zigzag varint. Its first byte has the number's lowest
/// bits, and from 64 on the highest bit set. So consecutive numbers lie far apart among the keys.
pub fn split_keys(shards: u32) -> Vec<String> {
    (1..shards)
        .map(|shard| format!("\\x{:02x}", 0x80 + 0x80 * shard / shards))
        .collect()
}

/// All combinations of these kinds and numbers of clients, with values of this size.
pub fn cases(kinds: &[Kind], clients: &[usize], value_bytes: usize) -> Vec<Case> {
    let of_kind = |&kind: &Kind| {
        clients.iter().map(move |&clients| Case {
            kind,
            clients,
            value_bytes,
        })
    };
    kinds.iter().flat_map(of_kind).collect()
}

/// The order in which to run the cases: mixed transactions first, because they read all keys, and the puts of other
/// cases add many.
pub fn running_order(cases: &[Case]) -> Vec<Case> {
    let mut order = cases.to_vec();
    order.sort_by_key(|case| case.kind != Kind::TxnMixed);
    order
}

/// The runs of a round. Every other round is in reverse order, so that slow changes of the machine affect all runs.
pub(super) fn turns<T: Clone>(runs: &[T], round: usize) -> Vec<T> {
    let mut turns = runs.to_vec();
    if round.is_multiple_of(2) {
        turns.reverse();
    }
    turns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_client_asks_the_leader_and_many_share_connections_to_all_members() {
        let endpoints = ["a:1".to_owned(), "b:2".to_owned()];
        let one = Case {
            kind: Kind::Put,
            clients: 1,
            value_bytes: VALUE_BYTES,
        }
        .arguments(&endpoints, 500);
        assert!(one.contains(&"--target-leader".to_owned()) && one.contains(&"--conns=1".to_owned()));
        let many = Case {
            kind: Kind::RangeLinearizable,
            clients: 1000,
            value_bytes: VALUE_BYTES,
        }
        .arguments(&endpoints, 5000);
        assert!(!many.contains(&"--target-leader".to_owned()));
        for argument in [
            "--conns=100",
            "--clients=1000",
            "--endpoints=a:1,b:2",
            "--consistency=l",
        ] {
            assert!(many.contains(&argument.to_owned()), "{argument} is missing in {many:?}");
        }
    }

    #[test]
    fn totals_follow_the_rate_and_stay_within_bounds() {
        let case = Case {
            kind: Kind::Put,
            clients: 1000,
            value_bytes: VALUE_BYTES,
        };
        assert_eq!(case.total(10_000.0, 3.0), 30_000);
        assert_eq!(case.total(1.0, 3.0), 5_000);
        assert_eq!(case.total(1e12, 3.0), TOTAL_MAX);
    }

    #[test]
    fn large_values_shorten_the_runs_that_write_them() {
        let total = |kind, value_bytes| {
            let case = Case {
                kind,
                clients: 1000,
                value_bytes,
            };
            case.total(1e12, 3.0)
        };
        assert_eq!(total(Kind::Put, LARGE_VALUE_BYTES), 16_384);
        assert_eq!(total(Kind::RangeLinearizable, LARGE_VALUE_BYTES), TOTAL_MAX);
        // Each client still has some requests.
        assert_eq!(total(Kind::Put, 1 << 20), 5_000);
    }

    #[test]
    fn every_client_is_a_watcher_and_the_number_of_puts_follows_from_that_of_events() {
        let arguments = |kind, clients, total| {
            let case = Case {
                kind,
                clients,
                value_bytes: VALUE_BYTES,
            };
            case.arguments(&["a:1".to_owned()], total)
        };
        for (arguments, expected) in [
            (
                arguments(Kind::Watch, 1000, 50_000),
                [
                    "--streams=100",
                    "--watch-per-stream=10",
                    "--watched-key-total=100",
                    "--put-total=5000",
                ],
            ),
            (
                arguments(Kind::Watch, 1, 700),
                [
                    "--streams=1",
                    "--watch-per-stream=1",
                    "--watched-key-total=1",
                    "--put-total=700",
                ],
            ),
            (
                arguments(Kind::WatchLatency, 1000, 50_000),
                [
                    "--streams=100",
                    "--watchers-per-stream=10",
                    "--put-rate=10",
                    "--put-total=50",
                ],
            ),
        ] {
            for expected in expected {
                assert!(
                    arguments.contains(&expected.to_owned()),
                    "{expected} is missing in {arguments:?}"
                );
            }
            assert!(!arguments.iter().any(|argument| argument.starts_with("--total")));
        }
    }

    #[test]
    fn the_calls_of_kube_apiserver_come_from_a_program_that_takes_the_flags_of_benchmark() {
        let case = Case {
            kind: Kind::Kubernetes,
            clients: 1,
            value_bytes: VALUE_BYTES,
        };
        let expected = [
            "kubernetes",
            "--val-size=256",
            "--endpoints=a:1",
            "--clients=1",
            "--conns=1",
            "--total=500",
            "--target-leader",
        ];
        assert_eq!(case.arguments(&["a:1".to_owned()], 500), expected);
    }

    #[test]
    fn a_constant_rate_is_not_taken_from_the_first_run() {
        let case = Case {
            kind: Kind::WatchLatency,
            clients: 1,
            value_bytes: VALUE_BYTES,
        };
        assert_eq!((case.first_total(), case.total(1e6, 3.0)), (100, 300));
    }

    #[test]
    fn mixed_transactions_run_before_the_others_write_keys() {
        let cases = cases(&Kind::ALL, &[1, 1000], VALUE_BYTES);
        let order = running_order(&cases);
        assert_eq!(order.len(), cases.len());
        assert!(order[..2].iter().all(|case| case.kind == Kind::TxnMixed));
        assert_eq!(order[2], cases[0]);
    }

    #[test]
    fn the_runs_swap_their_order_from_round_to_round() {
        let orders = [1, 2, 3].map(|round| turns(&["etcd", "Althing"], round));
        assert_eq!(orders[0], ["etcd", "Althing"]);
        assert_eq!(orders[1], ["Althing", "etcd"]);
        assert_eq!(orders[2], orders[0]);
    }

    #[test]
    fn shards_begin_in_equal_parts_of_the_keys_that_puts_write() {
        assert_eq!(split_keys(4), ["\\xa0", "\\xc0", "\\xe0"]);
        assert_eq!(split_keys(1), [""; 0]);
    }

    #[test]
    fn the_key_that_ranges_read_is_as_long_as_the_keys_that_puts_write() {
        assert_eq!(RANGE_KEY.len(), KEY_BYTES);
    }

    #[test]
    fn a_wrong_case_is_answered_with_the_right_ones() {
        assert_eq!("put".parse(), Ok(Kind::Put));
        assert!("puts".parse::<Kind>().unwrap_err().contains("range-serializable"));
    }
}
