//! A tenant that moves is saved by one cluster after another. The revisions at which it has arrived divide its backups, so a restore
//! never has to choose between those before and after a move.

use crate::catalog::Point;
use crate::manifest::Manifest;
use crate::storage::Storage;
use crate::{BackupError, Revision, writers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const FORMAT: u32 = 1;

/// The moves of a folder's tenant into one cluster. Only that cluster writes it.
#[derive(Default, Serialize, Deserialize)]
struct MoveRecord {
    format: u32,
    revisions: BTreeSet<i64>,
}

fn record_path(folder: &str, cluster: &str) -> String {
    format!("{folder}/moves/{cluster}.json")
}

async fn read(storage: &Storage, folder: &str, cluster: &str) -> Result<MoveRecord, BackupError> {
    let record = storage.find_record(&record_path(folder, cluster), FORMAT).await?;
    Ok(record.unwrap_or_default())
}

/// Records that the tenant of a folder has arrived in a cluster at this revision. `name` is the one that it is saved under.
///
/// # Errors
/// If the storage refuses.
pub async fn record(
    storage: &Storage,
    name: &str,
    folder: &str,
    cluster: &str,
    revision: Revision,
) -> Result<(), BackupError> {
    let mut record = read(storage, folder, cluster).await?;
    if record.revisions.insert(revision.0) {
        writers::forget(storage, cluster, name).await?;
        record.format = FORMAT;
        let json = serde_json::to_vec(&record).expect("invariant: a record has text keys");
        storage.write(&record_path(folder, cluster), json.into()).await?;
    }
    Ok(())
}

/// Leaves out the backups that a move separates from the point.
pub(crate) async fn narrow(
    storage: &Storage,
    folder: &str,
    backups: &mut Vec<Manifest>,
    point: Point,
) -> Result<(), BackupError> {
    let clusters = BTreeSet::from_iter(backups.iter().map(|backup| backup.cluster.clone()));
    let mut moves = BTreeSet::new();
    for cluster in clusters.iter().filter(|_| clusters.len() > 1) {
        moves.extend(read(storage, folder, cluster).await?.revisions);
    }
    let is_made = |backup: &&Manifest| match point {
        Point::Time(time) => backup.marks.first().is_some_and(|mark| mark.time <= time),
        Point::Latest | Point::Revision(_) => true,
    };
    let wanted = match point {
        Point::Revision(revision) => Some(revision),
        Point::Latest | Point::Time(_) => backups.iter().filter(is_made).map(|made| made.content.through()).max(),
    };
    if let Some(wanted) = wanted {
        let moves_until = |revision: Revision| moves.range(..=revision.0).count();
        backups.retain(|backup| moves_until(backup.content.through()) == moves_until(wanted));
    }
    Ok(())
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
        record(&storage, "blue", "blue", "a", Revision(200)).await.unwrap();
        let backup = |(cluster, revision): (&str, i64)| -> Manifest {
            let fields = json!({
                "format": 1, "keyspace": "blue", "cluster": cluster, "content": {"full": {"revision": revision}},
                "marks": [{"time": revision * 10, "revision": revision}], "objects": [],
            });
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
    }
}
