//! Suggests keys at which busy shards could be split, from the load of key ranges. Pure.
//!
//! Only writes count: all replicas answer reads, and a write is the work of one leader. What is suggested stays suggested for as long as it
//! helps, so that people who read it later find the same keys.

use althing_admin::activity::Heat;
use althing_admin::text::{read_key, write_key};
use althing_admin::{KeyspaceState, KeyspaceStatus, LayoutStatus, MAX_SHARDS, Partitioning, ShardInfo, SuggestedSplit};
use std::cmp::Reverse;

/// Complete columns of the heat map that count: ten minutes. Half of them must be busy, so that a burst suggests nothing.
const COLUMNS: usize = 10;
/// Writes a second from which on a shard is busy. A leader can do some times as many, and a split is done in time.
const WRITES_MIN: u64 = 1_000;
/// A suggestion stays until a shard has less than this part of that.
const STAYS: u64 = 2;
/// Each half must have at least one in so many writes. Otherwise one key has nearly all of them, and a split does not help.
const PART: u64 = 4;
/// Suggestions for one keyspace. The next ones come when these are taken over.
const KEYSPACE_MAX: usize = 8;

/// Writes in each counted column.
type Writes = [u64; COLUMNS];

/// A range of keys, up to the next one.
struct Range {
    start: Vec<u8>,
    writes: Writes,
}

fn ranges(heat: &Heat, keyspace: &str) -> Vec<Range> {
    let ranges = heat.ranges.iter().filter(|range| range.keyspace == keyspace);
    let ranges = ranges.filter_map(|range| {
        let mut writes = [0; COLUMNS];
        // The last column is not complete yet.
        let complete = range.writes.iter().rev().skip(1);
        writes.iter_mut().zip(complete).for_each(|(sum, count)| *sum = *count);
        let start = read_key(&range.start).ok()?;
        Some(Range { start, writes })
    });
    ranges.collect()
}

fn sum(ranges: &[&Range]) -> Writes {
    std::array::from_fn(|column| ranges.iter().map(|range| range.writes[column]).sum())
}

/// Writes of the smaller half of the ranges, if they are divided at a key. Each column has a smaller half of its own: where new keys always
/// come last, all writes of a moment are on one side, and a split does not help.
fn smaller_half(ranges: &[&Range], key: &[u8]) -> u64 {
    let upper = ranges.partition_point(|range| range.start.as_slice() < key);
    let is_start = ranges.get(upper).is_some_and(|range| range.start == key);
    // Of a range that the key itself divides, nothing else is known. It counts for neither half.
    let lower = if is_start { upper } else { upper.saturating_sub(1) };
    let [below, above] = [&ranges[..lower], &ranges[upper..]].map(sum);
    below.iter().zip(above).map(|(below, above)| above.min(*below)).sum()
}

/// Whether a key lies in a shard, and is not its first one.
fn is_inside(shard: &ShardInfo, key: &[u8]) -> bool {
    let [start, end] = [&shard.start, &shard.end].map(|bound| read_key(bound).unwrap_or_default());
    start.as_slice() < key && (end.is_empty() || key < end.as_slice())
}

/// The folders that a key is in, such as `/registry/` and `/registry/pods/`, and the key.
fn folders(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (1..=key.len()).filter(move |end| *end == key.len() || key[*end - 1] == b'/');
    ends.map(move |end| &key[..end])
}

/// The number of names in a key: `/registry/pods/` has two.
fn depth(key: &[u8]) -> usize {
    let names = key.split(|byte| *byte == b'/');
    names.filter(|name| !name.is_empty()).count()
}

fn suggest(
    keyspace: &KeyspaceStatus,
    shard: &ShardInfo,
    ranges: &[Range],
    column_seconds: u64,
    before: &[SuggestedSplit],
) -> Option<SuggestedSplit> {
    // A range that reaches in from the shard before counts there. It has little load: busy ranges are divided.
    let start = read_key(&shard.start).ok()?;
    let ranges: Vec<&Range> = ranges
        .iter()
        .filter(|range| range.start == start || is_inside(shard, &range.start))
        .collect();
    let mut columns = sum(&ranges);
    let writes: u64 = columns.iter().sum();
    columns.sort_unstable();
    let rate = columns[COLUMNS / 2] / column_seconds.max(1);
    if rate < WRITES_MIN / STAYS {
        return None;
    }
    let divides = |key: &[u8]| is_inside(shard, key) && smaller_half(&ranges, key) * PART >= writes;
    let known = before
        .iter()
        .find(|known| known.keyspace == keyspace.name && read_key(&known.key).is_ok_and(|key| divides(&key)));
    if known.is_some() || rate < WRITES_MIN {
        return known.cloned();
    }
    let keys = ranges.iter().flat_map(|range| folders(&range.start));
    // Clients list whole folders, such as the pods of a namespace. So a folder is divided only if no split between folders helps.
    let best = keys
        .filter(|key| divides(key))
        .max_by_key(|key| (Reverse(depth(key)), smaller_half(&ranges, key)))?;
    Some(SuggestedSplit {
        keyspace: keyspace.name.clone(),
        key: write_key(best),
        reason: format!("shard {} takes {rate} writes a second", shard.id),
    })
}

/// Whether shards of a keyspace can be split at keys, and none is being made.
fn is_settled(keyspace: &KeyspaceStatus) -> bool {
    let by_range = match keyspace.partitioning {
        Partitioning::Range { .. } => true,
        Partitioning::Hash { .. } => false,
    };
    let shards = keyspace.current_shards;
    by_range
        && keyspace.state == KeyspaceState::Active
        && !keyspace.loading
        && shards == keyspace.desired_shards
        && keyspace.autoscales_to().is_none()
        && shards < MAX_SHARDS
}

/// Keys at which busy shards could be split. `before` is what was suggested last.
#[must_use]
pub fn suggest_splits(layout: &LayoutStatus, heat: &Heat, before: &[SuggestedSplit]) -> Vec<SuggestedSplit> {
    let keyspaces = layout.keyspaces.iter().filter(|keyspace| is_settled(keyspace));
    let suggested = keyspaces.flat_map(|keyspace| {
        let ranges = ranges(heat, &keyspace.name);
        let shards = keyspace.shards.iter();
        let splits = shards.filter_map(|shard| suggest(keyspace, shard, &ranges, heat.column_seconds, before));
        splits.take(KEYSPACE_MAX).collect::<Vec<_>>()
    });
    suggested.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_admin::RevisionSource;
    use althing_admin::activity::HeatRange;

    /// Shards that begin at these keys, beside the first one.
    fn layout(bounds: &[&str]) -> LayoutStatus {
        let starts = [""].iter().chain(bounds);
        let ends = bounds.iter().chain(&[""]);
        let shards: Vec<ShardInfo> = (1..)
            .zip(starts.zip(ends))
            .map(|(id, (start, end))| ShardInfo {
                id,
                start: (*start).to_owned(),
                end: (*end).to_owned(),
                epoch: 0,
                leader: None,
                replicas: vec![],
                voters: vec![],
                learners: vec![],
                keys: 0,
                bytes: 0,
                revision: 0,
                lag: None,
                hibernating: false,
                operation: None,
            })
            .collect();
        let count = u32::try_from(shards.len()).unwrap();
        LayoutStatus {
            keyspaces: vec![KeyspaceStatus {
                id: 1,
                name: "default".to_owned(),
                state: KeyspaceState::Active,
                source: RevisionSource::Dense,
                desired_shards: count,
                max_shards: None,
                current_shards: count,
                replicas: None,
                port: None,
                partitioning: Partitioning::Range { split_keys: vec![] },
                quota_bytes: None,
                full: false,
                full_in_seconds: None,
                reads: None,
                limits: althing_admin::KeyspaceLimits::default(),
                loading: false,
                client_authorities: None,
                access: None,
                sequencer: None,
                retention: None,
                history: None,
                inherited_history: None,
                shards,
                message: String::new(),
            }],
            ..LayoutStatus::default()
        }
    }

    /// Writes a second from each of these keys on, for an hour.
    fn heat(rates: &[(&str, u64)]) -> Heat {
        let range = |(start, rate): &(&str, u64)| HeatRange {
            keyspace: "default".to_owned(),
            start: (*start).to_owned(),
            reads: vec![0; 60],
            writes: vec![rate * 60; 60],
            bytes: vec![0; 60],
        };
        Heat {
            column_seconds: 60,
            last_began: 0,
            ranges: rates.iter().map(range).collect(),
        }
    }

    fn keys(suggested: &[SuggestedSplit]) -> Vec<&str> {
        suggested.iter().map(|split| split.key.as_str()).collect()
    }

    #[test]
    fn a_busy_shard_could_be_split_where_that_divides_its_writes() {
        for (what, bounds, rates, expected) in [
            (
                "one shard",
                &[][..],
                &[("", 100), ("/b", 900), ("/c", 800), ("/d", 100)][..],
                &["/c"][..],
            ),
            ("a quiet one", &[], &[("", 400), ("/b", 400)], &[]),
            (
                "one hot key, which no split divides",
                &[],
                &[("", 100), ("/b", 5_000), ("/b\\x00", 100)],
                &[],
            ),
            (
                "the second of two",
                &["/m"],
                &[("", 300), ("/m", 900), ("/p", 900)],
                &["/p"],
            ),
            (
                "both",
                &["/m"],
                &[("", 900), ("/b", 900), ("/m", 900), ("/p", 900)],
                &["/b", "/p"],
            ),
            ("nothing known", &[], &[], &[]),
        ] {
            let suggested = suggest_splits(&layout(bounds), &heat(rates), &[]);
            assert_eq!(keys(&suggested), expected, "{what}");
        }
        let suggested = suggest_splits(&layout(&[]), &heat(&[("", 900), ("/b", 900)]), &[]);
        assert_eq!(suggested[0].reason, "shard 1 takes 1800 writes a second");
    }

    #[test]
    fn a_folder_is_divided_only_if_no_split_between_folders_helps() {
        let events: [(&str, u64); 4] = [
            ("", 0),
            ("/registry/events/shop/a", 500),
            ("/registry/events/shop/k", 400),
            ("/registry/events/shop/t", 300),
        ];
        let others = [
            ("/registry/leases/kube-node-lease/n1", 500),
            ("/registry/leases/kube-node-lease/n5", 400),
            ("/registry/pods/shop/web", 100),
        ];
        let all = [&events[..], &others[..]].concat();
        for (rates, expected) in [
            (&all[..], "/registry/leases/"),
            (&events[..], "/registry/events/shop/k"),
        ] {
            let suggested = suggest_splits(&layout(&[]), &heat(rates), &[]);
            assert_eq!(keys(&suggested), [expected]);
        }
    }

    #[test]
    fn neither_a_burst_nor_keys_that_grow_with_time_suggest_anything() {
        let mut burst = heat(&[("", 100), ("/b", 100)]);
        for range in &mut burst.ranges {
            range.writes[55..59].fill(60 * 10_000);
        }
        let starts: Vec<String> = (0..12).map(|minute| format!("/{minute:02}")).collect();
        let rates: Vec<(&str, u64)> = starts.iter().map(|start| (start.as_str(), 0)).collect();
        let mut growing = heat(&rates);
        for (minute, range) in growing.ranges.iter_mut().enumerate() {
            range.writes[48 + minute] = 60 * 10_000;
        }
        for heat in [burst, growing] {
            assert!(suggest_splits(&layout(&[]), &heat, &[]).is_empty());
        }
    }

    #[test]
    fn a_suggestion_stays_while_it_helps() {
        let before = suggest_splits(&layout(&[]), &heat(&[("", 900), ("/b", 900)]), &[]);
        let again = |bounds: &[&str], rates: &[(&str, u64)]| suggest_splits(&layout(bounds), &heat(rates), &before);
        // The middle of the load has moved a little, and there are fewer writes.
        assert_eq!(again(&[], &[("", 250), ("/b", 200), ("/c", 250)]), before);
        assert_eq!(keys(&again(&[], &[("", 100), ("/b", 900), ("/c", 900)])), ["/c"]);
        assert!(again(&[], &[("", 200), ("/b", 200)]).is_empty(), "hardly any writes");
        assert!(
            again(&["/b"], &[("", 900), ("/b", 900)]).is_empty(),
            "it was taken over"
        );
    }

    #[test]
    fn nothing_is_suggested_for_hashed_keys_or_while_shards_are_made() {
        let busy = heat(&[("", 900), ("/b", 900)]);
        let changed = |change: fn(&mut KeyspaceStatus)| {
            let mut layout = layout(&[]);
            change(&mut layout.keyspaces[0]);
            suggest_splits(&layout, &busy, &[])
        };
        let hashed = |keyspace: &mut KeyspaceStatus| {
            keyspace.partitioning = Partitioning::Hash {
                slots: 16,
                prefix_segments: None,
            };
        };
        assert_eq!(changed(|_| {}).len(), 1);
        assert!(changed(hashed).is_empty());
        assert!(changed(|keyspace| keyspace.desired_shards = 2).is_empty());
        assert!(changed(|keyspace| keyspace.max_shards = Some(8)).is_empty());
        assert!(changed(|keyspace| keyspace.loading = true).is_empty());
    }
}
