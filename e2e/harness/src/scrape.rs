//! Reads the metrics of one of our members. Pure.

use std::collections::BTreeMap;

/// The values of all series, by name and labels as written.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// Parses the text. Lines that are not series are ignored.
    pub fn parse(text: &str) -> Self {
        let series = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            let (name, value) = line.rsplit_once(' ')?;
            Some((name.to_owned(), value.parse().ok()?))
        });
        Self(series.collect())
    }

    /// The value of a series such as `althing_groups` or `althing_raft_leader{shard="1"}`; 0 if it does not exist.
    pub fn get(&self, series: &str) -> f64 {
        self.0.get(series).copied().unwrap_or_default()
    }

    /// The sum of all series of a metric.
    pub fn sum(&self, name: &str) -> f64 {
        let series = self
            .0
            .iter()
            .filter(|(series, _)| series.split('{').next() == Some(name));
        series.map(|(_, value)| value).sum()
    }

    /// The buckets of a histogram, by their upper bounds: how many values are at most that large. `label` is one that the
    /// series have, such as `kind="RaftCluster"`.
    pub fn buckets(&self, name: &str, label: &str) -> Vec<(f64, f64)> {
        let series = self.0.iter().filter_map(|(series, count)| {
            let labels = series.strip_prefix(name)?.strip_prefix("_bucket{")?.strip_suffix('}')?;
            let bound = labels.split(',').find_map(|label| label.strip_prefix("le=\""))?;
            let bound = bound.strip_suffix('"')?.parse().ok()?;
            labels.split(',').any(|one| one == label).then_some((bound, *count))
        });
        let mut buckets: Vec<(f64, f64)> = series.collect();
        buckets.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        buckets
    }

    /// The value of a series whose only label is this shard.
    pub fn of_shard(&self, name: &str, shard: &str) -> f64 {
        self.get(&format!("{name}{{shard=\"{shard}\"}}"))
    }

    /// The shards of a metric whose only label is the shard.
    pub fn shards<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.keys().filter_map(move |series| {
            let labels = series.strip_prefix(name)?.strip_prefix("{shard=\"")?;
            labels.strip_suffix("\"}").filter(|shard| !shard.contains('"'))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_found_by_name_and_shard_and_what_is_not_there_is_nothing() {
        let page = Scrape::parse(
            "# HELP althing_groups Shards.\nalthing_groups 7\nalthing_raft_leader{shard=\"1\"} 1\n\
             althing_raft_leader{shard=\"other\"} 4\nalthing_raft_peer_lag{shard=\"1\",peer=\"aa\"} 2\n# EOF\n",
        );
        assert_eq!((page.get("althing_groups"), page.get("althing_nothing")), (7.0, 0.0));
        assert_eq!(page.of_shard("althing_raft_leader", "other"), 4.0);
        let shards: Vec<_> = page.shards("althing_raft_leader").collect();
        assert_eq!(shards, ["1", "other"]);
        assert_eq!(page.shards("althing_raft_peer_lag").count(), 0);
    }

    #[test]
    fn buckets_are_in_the_order_of_their_bounds() {
        let page = Scrape::parse(
            "took_bucket{le=\"+Inf\",kind=\"A\"} 9\ntook_bucket{le=\"10.0\",kind=\"A\"} 8\n\
             took_bucket{le=\"2.5\",kind=\"A\"} 7\ntook_bucket{le=\"2.5\",kind=\"B\"} 1\ntook_count{kind=\"A\"} 9\n",
        );
        let expected = [(2.5, 7.0), (10.0, 8.0), (f64::INFINITY, 9.0)];
        assert_eq!(page.buckets("took", "kind=\"A\""), expected);
    }
}
