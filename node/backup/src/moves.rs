//! A tenant that moves is saved by one cluster after another. The revisions at which it has arrived divide its backups, so a restore
//! never has to choose between those before and after a move.

use crate::catalog::{MARK_GAP_SECONDS_MAX, Point, plan_restore};
use crate::manifest::Manifest;
use crate::storage::Storage;
use crate::{BackupError, Revision, heartbeats};
use serde::Deserialize;
use std::collections::BTreeSet;

const FORMAT: u32 = 1;

/// The moves of a folder's tenant into one cluster, beside backups of format 1.
#[derive(Deserialize)]
struct MoveRecord {
    revisions: BTreeSet<i64>,
}

pub(crate) fn record_path(folder: &str, cluster: &str) -> String {
    format!("{folder}/moves/{cluster}.json")
}

/// The revisions at which the tenant of these backups has arrived in a cluster.
pub(crate) async fn read(storage: &Storage, folder: &str, backups: &[Manifest]) -> Result<BTreeSet<i64>, BackupError> {
    let tenants = backups.iter().filter_map(Manifest::tenant);
    let mut moves = BTreeSet::from_iter(tenants.flat_map(|tenant| &tenant.moves).copied());
    let unmarked = backups.iter().filter(|backup| backup.origin().is_none());
    for cluster in BTreeSet::from_iter(unmarked.map(|backup| &backup.cluster)) {
        let path = record_path(folder, cluster);
        let record = storage.find_record::<MoveRecord>(&path, FORMAT).await?;
        moves.extend(record.into_iter().flat_map(|record| record.revisions));
    }
    Ok(moves)
}

/// The last move of a folder's tenant that a full backup has followed: its revision, and its target.
pub(crate) async fn last_arrival(storage: &Storage, folder: &str) -> Result<Option<(Revision, String)>, BackupError> {
    let fulls = storage.list_kinds(folder, &["full"]).await?.0.manifests;
    let arrival = read(storage, folder, &fulls).await?.pop_last().map(Revision);
    let first_after = |arrival: Revision| fulls.into_iter().find(|full| full.content.through() >= arrival);
    Ok(arrival.zip(arrival.and_then(first_after).map(|full| full.cluster)))
}

/// Leaves out the backups that a move separates from the point. Returns when those of the next home begin.
pub(crate) async fn narrow(
    storage: &Storage,
    folder: &str,
    backups: &mut Vec<Manifest>,
    point: Point,
) -> Result<Option<u64>, BackupError> {
    if backups.iter().all(|backup| backup.cluster == backups[0].cluster) {
        return Ok(None);
    }
    let moves = read(storage, folder, backups).await?;
    let is_made = |backup: &&Manifest| match point {
        Point::Time(time) => backup.marks.first().is_some_and(|mark| mark.time <= time),
        Point::Latest | Point::Revision(_) => true,
    };
    let wanted = match point {
        Point::Revision(revision) => Some(revision),
        Point::Latest | Point::Time(_) => backups.iter().filter(is_made).map(|made| made.content.through()).max(),
    };
    let Some(wanted) = wanted else { return Ok(None) };
    let moves_until = |revision: Revision| moves.range(..=revision.0).count();
    let next_home = backups
        .iter()
        .filter(|backup| moves_until(backup.content.through()) == moves_until(wanted) + 1);
    let arrival = next_home.filter_map(|backup| Some(backup.marks.first()?.time)).min();
    backups.retain(|backup| moves_until(backup.content.through()) == moves_until(wanted));
    Ok(arrival)
}

/// As [`heartbeats::resolve`], for the backups of a home that the tenant may have left. The seconds between their end and the `arrival`
/// in the next home's are restored as that end, if they are no more than between two marks of one cluster.
pub(crate) async fn resolve(
    storage: &Storage,
    backups: &[Manifest],
    point: Point,
    arrival: Option<u64>,
) -> Result<Point, BackupError> {
    if let (Point::Time(asked), Some(arrival)) = (point, arrival) {
        for time in (arrival.saturating_sub(MARK_GAP_SECONDS_MAX)..=asked.min(arrival)).rev() {
            let point = heartbeats::resolve(storage, backups, Point::Time(time)).await?;
            if plan_restore(backups, point).is_ok() {
                return Ok(point);
            }
        }
    }
    heartbeats::resolve(storage, backups, point).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn format_1_opens_and_each_point_is_with_the_cluster_that_had_the_tenant_then() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap()).unwrap();
        let first = r#"{"format":1,"revisions":[100]}"#;
        storage.write("blue/moves/b.json", first.into()).await.unwrap();
        let backup = |(cluster, revision): (&str, i64)| -> Manifest {
            let mut fields = json!({
                "format": 1, "keyspace": "blue", "cluster": cluster, "content": {"full": {"revision": revision}},
                "marks": [{"time": revision * 10, "revision": revision}], "objects": [],
            });
            if revision == 200 {
                let tenant = json!({"name": "blue", "uid": "a-2", "moves": [200]});
                fields["origin"] = json!({"id": "1-1", "writer": {"name": "daily"}, "tenant": tenant});
                fields["format"] = 2.into();
            }
            serde_json::from_value(fields).unwrap()
        };
        for (point, expected) in [
            (Point::Latest, &[200][..]),
            (Point::Time(1_999), &[100, 150]),
            (Point::Time(999), &[7]),
            (Point::Revision(Revision(120)), &[100, 150]),
        ] {
            let mut backups = Vec::from([("a", 7), ("b", 100), ("b", 150), ("a", 200)].map(backup));
            narrow(&storage, "blue", &mut backups, point).await.unwrap();
            let left = Vec::from_iter(backups.iter().map(|backup| backup.content.through().0));
            assert_eq!(left, expected, "{point:?}");
        }
        for (left, asked, expected) in [(995, 999, 995), (995, 995, 995), (994, 999, 999), (995, 990, 990)] {
            let mut backups = Vec::from([("a", 7), ("b", 100), ("a", 200)].map(backup));
            backups[0].marks[0].time = left;
            let arrival = narrow(&storage, "blue", &mut backups, Point::Time(999)).await.unwrap();
            let point = resolve(&storage, &backups, Point::Time(asked), arrival).await.unwrap();
            assert_eq!(
                (arrival, point),
                (Some(1_000), Point::Time(expected)),
                "{left}, {asked}"
            );
        }
    }
}
