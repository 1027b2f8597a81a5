use super::*;
use crate::catalog::Retention;

fn saved(id: u32, name: &str, revision: i64, time: u64) -> BTreeMap<u32, SavedKeyspace> {
    let (name, saved) = (name.to_owned(), Mark { time, revision });
    [(id, SavedKeyspace { name, saved })].into()
}

fn folder() -> (tempfile::TempDir, Storage) {
    let directory = tempfile::tempdir().unwrap();
    let storage = Storage::open(directory.path().to_str().unwrap()).unwrap();
    (directory, storage)
}

#[tokio::test]
async fn only_clusters_that_are_alive_at_the_same_time_conflict() {
    let ((_directory, storage), writer) = (folder(), Writer::new(None, None));
    let conflicts = async |cluster: &str, id, name: &str, now| {
        let mut heartbeats = HeartbeatWriter::new(&storage, &writer, None);
        let written = heartbeats.write(cluster, saved(id, name, 1, now), now, Some(now + 180));
        written.await.unwrap().is_some()
    };
    assert!(!conflicts("a", 1, "blue", 100).await);
    assert!(!conflicts("b", 1, "blue", 110).await, "the successor of a lost cluster");
    assert!(conflicts("a", 1, "blue", 120).await);
    assert!(conflicts("b", 1, "blue", 130).await);
    assert!(!conflicts("c", 1, "red", 135).await && !conflicts("c", 1, "red", 140).await);
    assert!(!conflicts("a", 1, "blue", 310).await);
    assert!(!conflicts("b", 2, "blue", 320).await, "the tenant has returned");
    assert_eq!(quiet_from(&storage, "b").await, Ok(500));
    let earlier = r#"{"format":1,"cluster":"b","keyspaces":["blue"],"first":10,"last":400,"aliveUntil":580}"#;
    storage
        .write("_cluster/writers/b-_all.json", earlier.into())
        .await
        .unwrap();
    assert_eq!(quiet_from(&storage, "b").await, Ok(580));
}

#[tokio::test]
async fn a_writer_thins_and_expires_only_its_own_heartbeats() {
    let (_directory, storage) = folder();
    let retention = Retention {
        fulls: 1,
        seconds: None,
    };
    let [own, other] = ["own", "other"].map(|name| Writer::new(Some(name.to_owned()), Some(retention)));
    let [mut own, mut other] = [&own, &other].map(|writer| HeartbeatWriter::new(&storage, writer, None));
    other.write("a", saved(1, "blue", 1, 5), 5, None).await.unwrap();
    for now in [10, 20, 1_300, 1_310] {
        own.write("a", saved(1, "blue", 1, now), now, None).await.unwrap();
    }
    let times = async || {
        let series = Series::list(&storage, "a", ALL).await.unwrap();
        Vec::from_iter(series.paths.iter().map(|(time, _)| *time))
    };
    assert_eq!(times().await, [5, 20, 1_310]);
    own.expire("a", 1_000).await.unwrap();
    assert_eq!(times().await, [5, 1_310]);
    let sides = ConfirmedTimes::around(&storage, "a", 700).await.unwrap();
    for (mut side, nearest) in sides.into_iter().zip([5, 1_310]) {
        assert_eq!(side.find(&storage, |_, _| true).await, Ok(Some(nearest)));
    }
}

#[tokio::test]
async fn the_writer_of_one_name_leaves_the_heartbeats_of_the_tenant_that_had_it_before() {
    let (fulls, seconds) = (1, None);
    let ((_directory, storage), writer) = (folder(), Writer::new(None, Some(Retention { fulls, seconds })));
    let next = "blue@00000000000000a0-4";
    for (id, folder, now) in [(2, "blue", 10), (4, next, 20), (4, next, 30)] {
        let mut run = HeartbeatWriter::new(&storage, &writer, Some(folder));
        run.write("a", saved(id, folder, 1, now), now, None).await.unwrap();
        run.expire("a", now).await.unwrap();
    }
    let series = Series::list(&storage, "a", "blue").await.unwrap();
    assert_eq!(Vec::from_iter(series.paths.iter().map(|(time, _)| *time)), [10, 30]);
}

#[tokio::test]
async fn a_move_within_a_fleet_is_no_conflict() {
    let ((_directory, storage), writer) = (folder(), Writer::new(None, None));
    // Cluster a has saved blue until 110. Cluster b does from 120 on.
    for (cluster, now, blue) in [
        ("a", 100, Some(100)),
        ("b", 105, None),
        ("a", 110, Some(110)),
        ("b", 120, Some(120)),
        ("a", 125, Some(110)),
        ("b", 130, Some(130)),
    ] {
        let mut keyspaces = saved(1, &format!("default@{cluster}"), 1, now);
        keyspaces.extend(blue.into_iter().flat_map(|time| saved(2, "blue", 1, time)));
        let mut heartbeats = HeartbeatWriter::new(&storage, &writer, None);
        assert_eq!(heartbeats.write(cluster, keyspaces, now, None).await, Ok(None), "{now}");
    }
}

#[test]
fn a_change_after_a_long_silence_gets_a_heartbeat_within_a_minute() {
    let (mut pace, mut last, mut promised) = (HeartbeatPace::default(), 0, u64::MAX);
    for now in (0..20_000).step_by(10) {
        let keyspaces = saved(1, "blue", now.max(10_000), now.unsigned_abs());
        if let Some(next) = pace.due(&keyspaces, now.unsigned_abs(), 10) {
            pace.note(&keyspaces, now.unsigned_abs());
            (last, promised) = (now, next);
        }
        assert!(
            now.unsigned_abs() < promised && (now < 10_060 || now - last < 60),
            "{now}"
        );
    }
}

#[test]
fn a_heartbeat_keeps_its_stored_form() {
    let stored = r#"{"format":2,"cluster":"a","writer":"daily","time":30,"first":10,"later":{"2":20},"aliveUntil":210,"next":210,"keyspaces":{"2":{"name":"blue","saved":{"time":30,"revision":7}}}}"#;
    let read: Heartbeat = serde_json::from_str(stored).unwrap();
    assert_eq!([1, 2].map(|id| read.since(id)), [10, 20]);
    assert_eq!(serde_json::to_string(&read).unwrap(), stored);
}
