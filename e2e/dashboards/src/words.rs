//! Words in the queries of dashboards. They keep the tables of panels readable: `up{CLUSTER}` is `up` of the chosen
//! cluster's members.

/// Each word with what it stands for, which may have words from below it.
const WORDS: [(&str, &str); 13] = [
    // Follows a timestamp. A pushed series outlives its sender by five minutes; the rule `althing:silent` has the same limit.
    ("IS_RECENT", ">= time() - 60"),
    // Series of members: of the chosen ones, and of the chosen shards and keyspaces.
    ("MEMBERS", r#"CLUSTER,pod=~"$pod""#),
    ("SHARDS", r#"CLUSTER,shard=~"$shard""#),
    ("KEYSPACES", r#"CLUSTER,keyspace=~"$keyspace""#),
    ("CLUSTER", r#"namespace="$namespace",althing_cluster="$cluster""#),
    // Series of members of all clusters in the chosen namespaces.
    ("ANY", r#"namespace=~"$namespace""#),
    // Series of the operator about the same cluster, and about all clusters that are chosen.
    ("DECLARED", r#"namespace="$namespace",name="$cluster""#),
    ("CHOSEN", r#"namespace=~"$namespace",name=~"$cluster""#),
    // Requests for keys. Others, such as those for a lock, may wait for days, and are right to.
    ("REQUESTS", r#"method=~"etcdserverpb.KV/.+""#),
    // Answers that mean a fault of the cluster, and not of the request.
    (
        "FAULTS",
        r#"code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|Unknown|DataLoss""#,
    ),
    // Steps of the operator that rollouts, repairs and changes of size consist of.
    ("CHANGES", r#"step=~"StartMember|StopMember|AddLearner|RemoveMember""#),
    // At least four scrapes, as Grafana knows them.
    ("RATE", "$__rate_interval"),
    // The value at the point before, so that a mark stands at the first point after its event.
    ("BEFORE", "offset $__interval"),
];

/// A query as Grafana takes it.
pub(super) fn fill(query: &str) -> String {
    let filled = |text: String, (word, meaning): &(&str, &str)| text.replace(word, meaning);
    WORDS.iter().fold(query.to_owned(), filled)
}

/// As [`fill`], without the last values of members and operators that have stopped pushing.
pub(super) fn fill_live(query: &str) -> String {
    let (query, mut live) = (fill(query), String::new());
    let mut rest = query.as_str();
    while let Some(start) = ["althing_", "process_"]
        .iter()
        .filter_map(|prefix| rest.find(prefix))
        .min()
    {
        let (before, from_name) = rest.split_at(start);
        rest = from_name.trim_start_matches(|letter: char| letter.is_ascii_lowercase() || letter == '_');
        if let Some((_, after_labels)) = rest.split_once('}').filter(|_| rest.starts_with('{')) {
            rest = after_labels;
        }
        let selector = &from_name[..from_name.len() - rest.len()];
        // A label; a range, which has no lookback; or the question for the last sample's age.
        if selector == "althing_cluster" || rest.starts_with('[') || before.ends_with("timestamp(") {
            live.extend([before, selector]);
        } else {
            live.extend([before, "(", selector, " unless on (job, instance) althing:silent)"]);
        }
    }
    live + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_a_query_are_filled_in_and_no_word_is_part_of_another() {
        assert_eq!(
            fill("rate(x{MEMBERS}[RATE])"),
            r#"rate(x{namespace="$namespace",althing_cluster="$cluster",pod=~"$pod"}[$__rate_interval])"#
        );
        for (word, _) in WORDS {
            let found = WORDS.iter().filter(|(other, _)| other.contains(word));
            assert_eq!(found.count(), 1, "{word}");
        }
    }
}
