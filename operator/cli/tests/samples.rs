//! The samples pass the schema and the rules of the custom resources.

use std::path::Path;

use althing_crds::{
    KeyspaceClaim, KeyspaceMigration, RaftBackup, RaftBackupSchedule, RaftCluster, RaftClusterPool, RaftRecovery,
    RaftRestore, ShardLayout, ValidatedCluster, ValidatedLayout,
};
use serde_json::{Value, from_value};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../manifests/samples");
/// Samples with objects that only the operator knows.
const KUBERNETES_ONLY: [&str; 6] = [
    "pool.yaml",
    "backup-schedule.yaml",
    "backup.yaml",
    "migration.yaml",
    "recovery.yaml",
    "restore.yaml",
];

#[test]
fn every_sample_declares_a_valid_cluster_and_layouts_of_it() {
    let mut seen = Vec::new();
    for entry in std::fs::read_dir(FOLDER).unwrap() {
        let path = entry.unwrap().path();
        if KUBERNETES_ONLY.iter().any(|file| path.ends_with(file)) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let documents: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
        let (cluster, layouts) = documents.split_first().expect("a cluster and its layouts");
        let cluster: RaftCluster = from_value(cluster.clone()).unwrap();
        let cluster = ValidatedCluster::try_from(&cluster).unwrap();
        let mut keyspaces = Vec::new();
        for layout in layouts {
            let layout: ShardLayout = from_value(layout.clone()).unwrap();
            let layout = ValidatedLayout::try_from(&layout).unwrap();
            assert_eq!(layout.cluster, cluster.name, "{}", path.display());
            keyspaces.push(format!("{}:{}", layout.keyspace, layout.shards));
        }
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        seen.push((name, cluster.members.get(), keyspaces.join(" ")));
    }
    seen.sort();
    let expected = [
        ("five.yaml", 5, "default:1"),
        ("hash.yaml", 3, "locks:4"),
        ("keyspaces.yaml", 3, "default:1 events:1"),
        ("quickstart.yaml", 3, "default:1"),
        ("shards.yaml", 5, "default:4"),
        ("single.yaml", 1, "default:1"),
        ("tenants.yaml", 3, "blue:1 green:1"),
    ];
    assert_eq!(
        seen,
        expected.map(|(name, members, keyspaces)| (name.to_owned(), members, keyspaces.to_owned()))
    );
}

#[test]
fn samples_of_backups_migrations_and_recoveries_pass_the_rules() {
    for file in KUBERNETES_ONLY {
        let text = std::fs::read_to_string(Path::new(FOLDER).join(file)).unwrap();
        let documents: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
        for document in documents {
            let kind = document["kind"].as_str().unwrap().to_owned();
            match kind.as_str() {
                "RaftCluster" => {
                    let cluster: RaftCluster = from_value(document).unwrap();
                    ValidatedCluster::try_from(&cluster).unwrap();
                }
                "RaftBackup" => from_value::<RaftBackup>(document).unwrap().validate_cel().unwrap(),
                "RaftBackupSchedule" => {
                    let schedule: RaftBackupSchedule = from_value(document).unwrap();
                    schedule.validate_cel().unwrap();
                }
                "RaftClusterPool" => from_value::<RaftClusterPool>(document).unwrap().validate_cel().unwrap(),
                "KeyspaceClaim" => from_value::<KeyspaceClaim>(document).unwrap().validate_cel().unwrap(),
                "RaftRestore" => from_value::<RaftRestore>(document).unwrap().validate_cel().unwrap(),
                "KeyspaceMigration" => from_value::<KeyspaceMigration>(document)
                    .unwrap()
                    .validate_cel()
                    .unwrap(),
                "RaftRecovery" => assert_eq!(from_value::<RaftRecovery>(document).unwrap().spec.lost.len(), 2),
                other => assert_eq!(other, "PersistentVolumeClaim", "{file}"),
            }
        }
    }
}
