//! The members' sites and the distances between them. Pure.
//!
//! The round trips are those between five Google Cloud regions, measured by S. Tollman, S. J. Park and J. Ousterhout
//! ("EPaxos Revisited", NSDI 2021, page 7). The evaluation of roster leases by G. Hu and A. Arpaci-Dusseau ("Bodega",
//! OSDI 2026, set-up "GEO") emulates the same regions, so its figures can be compared with ours.

use std::time::Duration;

use serde::Serialize;

/// Number of sites.
pub const SITES: usize = 5;

/// Names of the sites. The member at the first one leads, as in that evaluation.
pub const NAMES: [&str; SITES] = ["Virginia", "Europe", "California", "Oregon", "Japan"];

/// Round trips in milliseconds. The values above the diagonal were measured; the matrix is symmetric.
const RTT_MS: [[u64; SITES]; SITES] = [
    [0, 77, 59, 64, 146],
    [77, 0, 129, 137, 221],
    [59, 129, 0, 26, 91],
    [64, 137, 26, 0, 98],
    [146, 221, 91, 98, 0],
];

/// The distances, as shown in tables and pictures.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Distances {
    /// Names of the sites, the leader's first.
    pub sites: [&'static str; SITES],
    /// Round trips in milliseconds, in the same order.
    pub rtt_ms: [[u64; SITES]; SITES],
    /// Source of the measurements.
    pub source: &'static str,
}

/// The distances between all sites.
pub fn distances() -> Distances {
    Distances {
        sites: NAMES,
        rtt_ms: RTT_MS,
        source: "Google Cloud regions, measured by Tollman et al., EPaxos Revisited, NSDI 2021",
    }
}

/// The round trip between two sites.
pub fn rtt(one: usize, other: usize) -> Duration {
    Duration::from_millis(RTT_MS[one][other])
}

/// The delay of a message in one direction.
pub fn delay(from: usize, to: usize) -> Duration {
    rtt(from, to) / 2
}

/// The longest round trip between two sites. A change of rosters is measured in these, because it exchanges leases
/// between all members.
pub fn longest_rtt() -> Duration {
    let all = RTT_MS.iter().flatten().max();
    all.map_or(Duration::ZERO, |ms| Duration::from_millis(*ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_there_is_as_long_as_the_way_back_and_a_site_has_no_distance_to_itself() {
        for one in 0..SITES {
            assert_eq!(rtt(one, one), Duration::ZERO);
            for other in 0..SITES {
                assert_eq!(rtt(one, other), rtt(other, one));
                assert_eq!(delay(one, other) + delay(other, one), rtt(one, other));
            }
        }
    }

    #[test]
    fn no_detour_is_much_shorter_than_the_way_itself() {
        // The values are rounded measurements of a real network. A typing error in the matrix would show here.
        let all = || NAMES.iter().enumerate();
        for (from, here) in all() {
            for (to, there) in all() {
                for (by, between) in all() {
                    let detour = rtt(from, by) + rtt(by, to) + Duration::from_millis(10);
                    assert!(rtt(from, to) <= detour, "{here} to {there} by {between}");
                }
            }
        }
    }

    #[test]
    fn the_longest_way_is_from_europe_to_japan() {
        assert_eq!(longest_rtt(), rtt(1, 4));
        assert_eq!(longest_rtt(), Duration::from_millis(221));
    }
}
