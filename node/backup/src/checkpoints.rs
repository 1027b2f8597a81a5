//! Until when the newest backup of each keyspace was current. An idle keyspace gets no new backups, and without a checkpoint a
//! restore could not tell that from backups that have stopped. One object serves all keyspaces of a writer.

use crate::BackupError;
use crate::catalog::{Point, plan_restore, saved_by};
use crate::manifest::{Manifest, Mark};
use crate::storage::Storage;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const DIRECTORY: &str = "_cluster/checkpoints";
const FORMAT: u32 = 1;
/// Keyspaces that are remembered beside a writer's present ones. Each rollback and each deletion leaves one.
const FORMER_KEYSPACES_MAX: usize = 1_000;

#[derive(Serialize, Deserialize)]
struct Checkpoints {
    format: u32,
    keyspaces: BTreeMap<u32, Mark>,
}

fn path(cluster: &str, name: Option<&str>) -> String {
    let scope = name.map_or("_all", crate::owners::name_of).replace('/', "_");
    format!("{DIRECTORY}/{cluster}-{scope}.json")
}

async fn read(storage: &Storage, path: &str) -> Result<BTreeMap<u32, Mark>, BackupError> {
    let found = storage.find_record::<Checkpoints>(path, FORMAT).await?;
    Ok(found.map(|found| found.keyspaces).unwrap_or_default())
}

/// Records the newest saved points, by keyspace id. `name` is that of the backups, unless the writer saves all keyspaces.
///
/// # Errors
/// If the storage refuses.
pub async fn record(
    storage: &Storage,
    cluster: &str,
    name: Option<&str>,
    saved: &BTreeMap<u32, Mark>,
) -> Result<(), BackupError> {
    let path = path(cluster, name);
    let mut former = Vec::from_iter(read(storage, &path).await?);
    former.retain(|(id, _)| !saved.contains_key(id));
    former.sort_by_key(|(_, mark)| Reverse(mark.time));
    let keyspaces = former
        .into_iter()
        .take(FORMER_KEYSPACES_MAX)
        .chain(saved.clone())
        .collect();
    let json = serde_json::to_vec(&Checkpoints {
        format: FORMAT,
        keyspaces,
    })
    .expect("invariant: numbers are valid keys");
    storage.write(&path, json.into()).await
}

/// Moves a time back to the last backup before it, if that was still current then. `backups` are of one cluster.
pub(crate) async fn resolve(storage: &Storage, backups: &[Manifest], point: Point) -> Result<Point, BackupError> {
    let Point::Time(time) = point else { return Ok(point) };
    let earlier = saved_by(backups, time);
    let (Err(_), Ok(plan)) = (plan_restore(backups, point), plan_restore(backups, earlier)) else {
        return Ok(point);
    };
    for name in [None, Some(plan.full.keyspace.as_str())] {
        let marks = read(storage, &path(&plan.full.cluster, name)).await?;
        let mark = marks.get(&plan.full.keyspace_id.unwrap_or_default());
        if mark.is_some_and(|mark| mark.time >= time && mark.revision <= plan.through.0) {
            return Ok(earlier);
        }
    }
    Ok(point)
}

pub(crate) async fn delete_of(storage: &Storage, cluster: &str) -> Result<(), BackupError> {
    for name in storage.names(DIRECTORY).await? {
        if name.split_once('-').is_some_and(|(writer, _)| writer == cluster) {
            storage.remove(&format!("{DIRECTORY}/{name}")).await?;
        }
    }
    Ok(())
}
