//! Adds up what members say of their clients.

use crate::activity::{BYTES_PER_REQUEST, Fewer, RANGES_MAX, SLOW_MAX};
use althing_admin::activity::{Activity, ClientActivity, Heat, HeatRange};
use althing_admin::text::{read_key, write_key};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Clients of the sum: more than a person reads.
const CLIENTS_MAX: usize = 200;

/// A keyspace, and the first key of a range in it.
type Start = (String, Vec<u8>);

/// Reads, writes and bytes by column.
type Counts = [Vec<u64>; 3];

/// The sum of all answers.
pub(super) fn merge(answers: Vec<Activity>) -> Activity {
    let mut sum = Activity::default();
    let mut heats = Vec::new();
    let mut clients = BTreeMap::new();
    for answer in answers {
        sum.members.extend(answer.members);
        sum.slow.extend(answer.slow);
        heats.push(answer.heat);
        for client in answer.clients {
            add_client(&mut clients, client);
        }
    }
    sum.slow.sort_by_key(|slow| Reverse((slow.millis, slow.ended)));
    // As many as one member keeps.
    sum.slow.truncate(SLOW_MAX);
    sum.clients = clients.into_values().collect();
    let used = |client: &ClientActivity| Reverse((client.watches, client.leases_granted + client.renewals));
    sum.clients.sort_by_key(used);
    sum.clients.truncate(CLIENTS_MAX);
    sum.heat = merge_heat(&heats);
    sum
}

/// A client may be connected to several members.
fn add_client(
    clients: &mut BTreeMap<(String, Option<String>, Option<String>), ClientActivity>,
    client: ClientActivity,
) {
    let id = (client.keyspace.clone(), client.address.clone(), client.name.clone());
    match clients.get_mut(&id) {
        Some(sum) => {
            sum.watches += client.watches;
            sum.leases_granted += client.leases_granted;
            sum.renewals += client.renewals;
        }
        None => {
            clients.insert(id, client);
        }
    }
}

fn start_of(range: &HeatRange) -> Start {
    (range.keyspace.clone(), read_key(&range.start).unwrap_or_default())
}

/// Members divide the keys each by its own load. So a range is divided wherever that of another member begins, and its counts are shared evenly.
fn merge_heat(heats: &[Heat]) -> Heat {
    let Some(newest) = heats.iter().max_by_key(|heat| heat.last_began) else {
        return Heat::default();
    };
    // Members of another release may count by other columns.
    let is_alike = |heat: &&Heat| heat.column_seconds == newest.column_seconds;
    let heats: Vec<&Heat> = heats.iter().filter(is_alike).collect();
    let lengths = heats
        .iter()
        .flat_map(|heat| heat.ranges.iter().map(|range| range.reads.len()));
    let columns = lengths.max().unwrap_or_default();
    let starts = heats.iter().flat_map(|heat| heat.ranges.iter().map(start_of));
    let mut sums: BTreeMap<Start, Counts> = starts
        .map(|start| (start, [(); 3].map(|()| vec![0; columns])))
        .collect();
    for heat in heats {
        // The clocks of members differ, by less than a column as a rule.
        let late = (newest.last_began - heat.last_began) / newest.column_seconds.max(1);
        let late = usize::try_from(late).unwrap_or(usize::MAX);
        for (at, range) in heat.ranges.iter().enumerate() {
            let start = start_of(range);
            let next = heat.ranges.get(at + 1).map(start_of);
            let end = next.filter(|next| next.0 == start.0 && next.1 > start.1);
            let keyspace = start.0.clone();
            let bounds = (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded));
            let is_inside = |place: &Start| place.0 == keyspace;
            let parts = sums.range(bounds.clone()).take_while(|(place, _)| is_inside(place));
            let parts = parts.count() as u64;
            let inside = sums.range_mut(bounds).take_while(|(place, _)| is_inside(place));
            for (number, (_, sum)) in inside.enumerate() {
                for (sum, counts) in sum.iter_mut().zip([&range.reads, &range.writes, &range.bytes]) {
                    add(sum, counts, late, parts, number == 0);
                }
            }
        }
    }
    Heat {
        column_seconds: newest.column_seconds,
        last_began: newest.last_began,
        ranges: join_quiet(sums.into_iter().collect()),
    }
}

/// Adds one of so many equal parts of `counts`, which end `late` columns earlier. The first part also gets what is left over.
fn add(sum: &mut [u64], counts: &[u64], late: usize, parts: u64, is_first: bool) {
    let sums = sum.iter_mut().rev().skip(late);
    for (sum, count) in sums.zip(counts.iter().rev()) {
        *sum += count / parts + if is_first { count % parts } else { 0 };
    }
}

fn weight([reads, writes, bytes]: &Counts) -> u64 {
    let sum = |counts: &[u64]| counts.iter().sum::<u64>();
    sum(reads) + sum(writes) + sum(bytes) / BYTES_PER_REQUEST
}

/// Joins or leaves out what is quiet until there are as few ranges as one member has.
fn join_quiet(mut ranges: Vec<(Start, Counts)>) -> Vec<HeatRange> {
    let load = |((keyspace, _), counts): &(Start, Counts)| (keyspace.clone(), weight(counts));
    let mut loads: Vec<(String, u64)> = ranges.iter().map(load).collect();
    while ranges.len() > RANGES_MAX {
        match Fewer::choose(&loads) {
            Some(Fewer::Join(at)) => {
                let ((_, right), (_, load)) = (ranges.remove(at + 1), loads.remove(at + 1));
                loads[at].1 += load;
                for (sum, counts) in ranges[at].1.iter_mut().zip(&right) {
                    add(sum, counts, 0, 1, true);
                }
            }
            Some(Fewer::LeaveOut(places)) => {
                ranges.drain(places.clone());
                loads.drain(places);
            }
            None => break,
        }
    }
    let shown = |((keyspace, start), [reads, writes, bytes]): (Start, Counts)| HeatRange {
        keyspace,
        start: write_key(&start),
        reads,
        writes,
        bytes,
    };
    ranges.into_iter().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(keyspace: &str, start: &str, reads: [u64; 3]) -> HeatRange {
        HeatRange {
            keyspace: keyspace.to_owned(),
            start: start.to_owned(),
            reads: reads.to_vec(),
            writes: vec![0; 3],
            bytes: vec![0; 3],
        }
    }

    fn heat(last_began: u64, ranges: Vec<HeatRange>) -> Heat {
        Heat {
            column_seconds: 60,
            last_began,
            ranges,
        }
    }

    fn reads(heat: &Heat) -> Vec<(&str, &str, &[u64])> {
        let shown = heat.ranges.iter();
        shown
            .map(|range| (range.keyspace.as_str(), range.start.as_str(), range.reads.as_slice()))
            .collect()
    }

    #[test]
    fn counts_add_up_although_members_divide_the_keys_elsewhere_and_at_other_times() {
        let one = heat(600, vec![range("a", "", [0, 9, 5]), range("b", "", [1, 1, 1])]);
        // Its last column is one earlier.
        let other = heat(540, vec![range("a", "", [0, 0, 10]), range("a", "/m", [0, 0, 20])]);
        let merged = merge_heat(&[one, other]);
        let expected: [(&str, &str, &[u64]); 3] =
            [("a", "", &[0, 15, 3]), ("a", "/m", &[0, 24, 2]), ("b", "", &[1, 1, 1])];
        assert_eq!(reads(&merged), expected);
        assert_eq!(merged.last_began, 600);
    }

    #[test]
    fn the_sum_has_as_many_ranges_as_one_member_and_loses_nothing_but_quiet_keyspaces() {
        let many = |prefix: &str| {
            let ranges = (0..RANGES_MAX).map(|number| {
                let start = if number == 0 {
                    String::new()
                } else {
                    format!("{prefix}{number:02}")
                };
                range("a", &start, [number as u64, 0, 0])
            });
            heat(60, ranges.collect())
        };
        let merged = merge_heat(&[many("k"), many("l")]);
        assert_eq!(merged.ranges.len(), RANGES_MAX);
        let sum: u64 = merged.ranges.iter().map(|range| range.reads[0]).sum();
        assert_eq!(sum, 2 * (0..RANGES_MAX as u64).sum::<u64>());
        let keyspaces = (0..RANGES_MAX + 1).map(|number| range(&format!("{number:02}"), "", [number as u64; 3]));
        let merged = merge_heat(&[heat(60, keyspaces.collect())]);
        assert_eq!(merged.ranges.len(), RANGES_MAX);
        assert_eq!(merged.ranges[0].keyspace, "01");
    }

    #[test]
    fn a_client_of_several_members_is_one_client() {
        let client = |address: &str, watches| ClientActivity {
            address: Some(address.to_owned()),
            watches,
            renewals: 1,
            ..ClientActivity::default()
        };
        let answer = |member: &str, clients| Activity {
            members: vec![member.to_owned()],
            clients,
            ..Activity::default()
        };
        let merged = merge(vec![
            answer("1", vec![client("10.0.0.1", 2), client("10.0.0.2", 4)]),
            answer("2", vec![client("10.0.0.1", 3)]),
        ]);
        assert_eq!(merged.members, ["1", "2"]);
        let clients: Vec<_> = merged
            .clients
            .iter()
            .map(|client| (client.watches, client.renewals))
            .collect();
        assert_eq!(clients, [(5, 2), (4, 1)]);
    }
}
