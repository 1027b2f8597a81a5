//! Backups that releases wrote restore whole.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::UNIX_EPOCH;

use althing_harness::command::{run, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::build::{Build, CLI};
use crate::cluster::{Cluster, DEFAULT, TIMEOUT};
use crate::keyspace::SPLIT_KEY;
use crate::loads::{create_blue, drop_blue};
use crate::users::ROOT;
use crate::{archive, records};

const ARCHIVE: &str = "backups.tar.gz";
const DIRECTORY: &str = "backups";
const FULL: &str = "backups/full";
const ENCRYPTED: &str = "backups/encrypted";
const CONTINUOUS: &str = "backups/continuous";

#[derive(Serialize, Deserialize)]
struct RestorePoint {
    location: String,
    revision: i64,
    is_newest: bool,
    /// It is restored by this time, which only a heartbeat has.
    #[serde(default)]
    time: Option<u64>,
    contents: Vec<String>,
}

pub(crate) fn cli(build: &Build, action: &str, location: &Path, cluster: &Cluster) -> Command {
    let mut cli = Command::new(build.binary(CLI));
    cli.env_clear()
        .env("HOME", cluster.directory())
        .arg(action)
        .arg(location);
    cli.arg(format!("--endpoint={}", cluster.client_address(0)));
    cli.arg(format!("--admin=http://{}", cluster.admin_address(0)));
    if location.ends_with(ENCRYPTED) {
        let zero_key = cluster.directory().join("zero-key");
        fs::write(&zero_key, "A".repeat(43) + "=").unwrap();
        cli.arg("--key-file").arg(zero_key);
    }
    cli
}

pub(crate) fn manifests(path: &Path) -> Vec<Value> {
    if path.ends_with("manifest.json") {
        return vec![serde_json::from_slice(&fs::read(path).unwrap()).unwrap()];
    }
    let entries = fs::read_dir(path).into_iter().flatten();
    entries.flat_map(|entry| manifests(&entry.unwrap().path())).collect()
}

/// Seconds since 1970, as `--time` takes them.
pub(crate) fn date(time: u64) -> String {
    let printed = run(Command::new("date").args(["-u", &format!("-d@{time}"), "+%FT%TZ"]));
    printed.unwrap().trim().to_owned()
}

pub(crate) fn wait_past(time: u64) {
    wait_until("a second has passed", TIMEOUT, || {
        let has_passed = UNIX_EPOCH.elapsed().unwrap().as_secs() > time;
        has_passed.then_some(()).ok_or_else(String::new)
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn released_backups_restore() {
    for file in records::all(ARCHIVE) {
        let (directory, points) = archive::unpack::<Vec<RestorePoint>>(&file);
        for point in points {
            println!("{} at {}", point.location, point.revision);
            let cluster = Cluster::bootstrap(&Build::Current);
            let mut restore = cli(
                &Build::Current,
                "restore",
                &directory.path().join(&point.location),
                &cluster,
            );
            if !point.is_newest {
                restore.arg(format!("--revision={}", point.revision));
            }
            restore.args(point.time.map(|time| format!("--time={}", date(time))));
            run(&mut restore).unwrap();
            let root = cluster.client(0, DEFAULT).login(ROOT).await;
            assert_eq!(root.contents().await, point.contents);
            assert!(root.write_round(4).await[0] > point.revision);
            root.assert_revoke_deletes_keys(1).await;
            root.assert_permissions_hold().await;
        }
    }
}

#[test]
fn every_backup_format_up_to_the_written_one_has_a_fixture() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let location = cluster.directory().join(FULL);
    run(&mut cli(&Build::Current, "backup", &location, &cluster)).unwrap();
    let unpacked = records::all(ARCHIVE)
        .into_iter()
        .map(|file| archive::unpack::<Value>(&file).0);
    let recorded: Vec<_> = unpacked.flat_map(|directory| manifests(directory.path())).collect();
    for format in 1..=manifests(&location)[0]["format"].as_u64().unwrap() {
        let has_fixture = recorded.iter().any(|manifest| manifest["format"] == format);
        assert!(
            has_fixture,
            "backup format {format} has no fixture: see e2e/compat/README.md"
        );
    }
}

struct ContinuousBackup(Child);

impl Drop for ContinuousBackup {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) fn wait_for_backup(location: &Path, revision: i64) {
    wait_until(&format!("revision {revision} is backed up"), TIMEOUT, || {
        let manifests = manifests(location);
        let mut marks = manifests
            .iter()
            .flat_map(|manifest| manifest["marks"].as_array().unwrap());
        let is_saved = marks.any(|mark| mark["revision"].as_i64() >= Some(revision));
        is_saved.then_some(()).ok_or_else(|| format!("{manifests:?}"))
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "records the release that ALTHING_RELEASE names"]
async fn helper_record_backups() {
    const ROUNDS: i64 = 3;
    let (release, file) = records::create(ARCHIVE);
    let cluster = Cluster::bootstrap(&release);
    cluster.split(DEFAULT, &[SPLIT_KEY]);
    // For a purge in the index.
    create_blue(&cluster, "purged").await;
    drop_blue(&cluster);
    let client = cluster.client(0, DEFAULT);
    client.write_users().await;
    client.enable_auth().await;
    let root = client.login(ROOT).await;
    let backup = |location: &str| {
        let mut backup = cli(&release, "backup", &cluster.directory().join(location), &cluster);
        backup.arg(format!("--user={ROOT}:{ROOT}"));
        backup
    };

    let (mut points, mut continuous) = (Vec::new(), None);
    for round in 1..=ROUNDS {
        root.write_lease(round).await;
        let revision = root.write_round(round).await.pop().unwrap();
        continuous.get_or_insert_with(|| {
            ContinuousBackup(backup(CONTINUOUS).args(["--follow", "--every=1"]).spawn().unwrap())
        });
        wait_for_backup(&cluster.directory().join(CONTINUOUS), revision);
        let (contents, is_newest) = (root.contents().await, round == ROUNDS);
        let point = |location: &str| RestorePoint {
            location: location.to_owned(),
            revision,
            is_newest,
            time: None,
            contents: contents.clone(),
        };
        points.push(point(CONTINUOUS));
        if is_newest {
            for location in [FULL, ENCRYPTED] {
                run(&mut backup(location)).unwrap();
                points.push(point(location));
            }
            wait_past(UNIX_EPOCH.elapsed().unwrap().as_secs());
            let report: Value = serde_json::from_str(&run(backup(FULL).arg("--output=json")).unwrap()).unwrap();
            points.push(RestorePoint {
                time: Some(report["until"].as_u64().unwrap()),
                ..point(FULL)
            });
        }
    }
    drop(continuous);
    archive::pack(&file, cluster.directory(), DIRECTORY, &points);
}
