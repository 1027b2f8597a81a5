//! Leaves the series of other tenants out of the metrics that a client port serves. Pure.

use super::sample::Sample;
use althing_raft::ids::GroupId;
use althing_shard::map::KeyspaceId;

/// The page without what is measured for other keyspaces than `default`, and for other groups than those that `is_own` accepts.
pub(crate) fn of_default(page: &str, is_own: impl Fn(GroupId) -> bool) -> String {
    let is_kept = |line: &&str| {
        // Shards beyond the first few share the label `other`.
        let is_own = |shard: &str| shard.parse().is_ok_and(|id| is_own(GroupId(id)));
        Sample::read(line.trim_end()).is_none_or(|Sample { labels, .. }| {
            labels
                .get("keyspace")
                .is_none_or(|name| *name == KeyspaceId::DEFAULT_NAME)
                && labels.get("shard").copied().is_none_or(is_own)
        })
    };
    page.split_inclusive('\n').filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_of_other_keyspaces_and_their_shards_are_left_out() {
        let lines = [
            ("# TYPE a gauge\n", true),
            ("a 1\n", true),
            ("b{keyspace=\"default\"} 1\n", true),
            ("b{le=\"1.0\",keyspace=\"blue\"} 1\n", false),
            ("c{shard=\"1\",peer=\"2\"} 1\n", true),
            ("c{shard=\"2\"} 1\n", false),
            ("c{shard=\"other\"} 1\n", false),
            ("# EOF\n", true),
        ];
        let kept = lines.iter().filter(|(_, is_kept)| *is_kept).map(|(line, _)| *line);
        let page = lines.map(|(line, _)| line).concat();
        assert_eq!(of_default(&page, |group| group == GroupId(1)), kept.collect::<String>());
    }
}
