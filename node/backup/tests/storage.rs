//! Backups in a local folder and in memory. `src/storage/cloud/tests.rs` has a bucket.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use althing_backup::manifest::{Content, FORMAT, MANIFEST, Manifest};
use althing_backup::storage::{Listing, Storage};
use bytes::Bytes;
use object_store::memory::InMemory;
use object_store::path::Path;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

fn manifest(content: Content) -> Manifest {
    Manifest {
        format: FORMAT,
        keyspace: "orders".to_owned(),
        cluster: "a1".to_owned(),
        keyspace_id: None,
        content,
        marks: Vec::new(),
        encryption: None,
        objects: Vec::new(),
        users: None,
        needs_login: false,
    }
}

/// Writes an object and then the manifest, as a backup does.
async fn write(storage: &Storage, manifest: &Manifest) {
    let folder = manifest.folder();
    let rows = format!("{folder}/00000000.rows");
    storage.write(&rows, Bytes::from_static(b"rows")).await.unwrap();
    let json = manifest.encode().into();
    storage.write(&format!("{folder}/{MANIFEST}"), json).await.unwrap();
}

async fn keeps_backups(storage: &Storage) {
    assert_eq!(storage.manifests("orders").await, Ok(Vec::new()));
    let full = manifest(Content::Full { revision: 9 });
    let before = manifest(Content::Changes { after: 3, through: 8 });
    let after = manifest(Content::Changes { after: 8, through: 12 });
    for backup in [&full, &after, &before] {
        write(storage, backup).await;
    }
    let expected = vec![before.clone(), full.clone(), after.clone()];
    assert_eq!(storage.manifests("orders").await, Ok(expected));
    // The name of one keyspace may begin with that of another.
    assert_eq!(storage.manifests("order").await, Ok(Vec::new()));

    let rows = format!("{}/00000000.rows", full.folder());
    assert_eq!(storage.read(&rows).await, Ok(Bytes::from_static(b"rows")));
    storage.delete(&full.folder()).await.unwrap();
    storage.delete(&full.folder()).await.unwrap();
    assert_eq!(storage.manifests("orders").await, Ok(vec![before, after]));
    let missing = storage.read(&rows).await.unwrap_err().to_string();
    assert!(
        missing.starts_with(&rows) && missing.contains("it is not there"),
        "{missing}"
    );
}

async fn tells_whole_backups_from_others(storage: &Storage) {
    let full = manifest(Content::Full { revision: 9 });
    write(storage, &full).await;
    let interrupted = "orders/full/00000000000000000010";
    let rows = format!("{interrupted}/00000000.rows");
    storage.write(&rows, Bytes::from_static(b"rows")).await.unwrap();
    let expected = Listing {
        manifests: vec![full.clone()],
        unfinished: vec![interrupted.to_owned()],
    };
    assert_eq!(storage.list("orders").await, Ok(expected));

    // A copy at another place, half a manifest, and something else.
    let json = full.encode();
    for foreign in [&json[..], &json[..json.len() / 2], b"rows"] {
        let path = format!("{interrupted}/{MANIFEST}");
        storage.write(&path, Bytes::copy_from_slice(foreign)).await.unwrap();
        let refusal = storage.manifests("orders").await.unwrap_err().to_string();
        assert!(refusal.starts_with(&path), "{refusal}");
        assert!(refusal.contains("until its folder is moved away"), "{refusal}");
    }
    storage.delete(interrupted).await.unwrap();
    assert_eq!(storage.manifests("orders").await, Ok(vec![full]));
}

fn in_memory() -> Storage {
    Storage {
        store: Arc::new(InMemory::new()),
        root: Path::from("some/folder"),
        local: None,
    }
}

#[tokio::test]
async fn memory_keeps_backups() {
    keeps_backups(&in_memory()).await;
    tells_whole_backups_from_others(&in_memory()).await;
}

#[tokio::test]
async fn a_folder_keeps_backups_and_leaves_no_empty_folders() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("not/there yet");
    let storage = Storage::open(place.to_str().unwrap()).unwrap();
    keeps_backups(&storage).await;
    // Deleting the last backup of a kind deletes its folder too.
    assert!(!place.join("orders/full").exists());
    assert!(place.join("orders/changes").exists());

    let other = format!("file://{}", folder.path().join("other").display());
    tells_whole_backups_from_others(&Storage::open(&other).unwrap()).await;
}

#[tokio::test]
async fn the_folder_of_a_keyspace_is_closed_to_other_users_also_if_it_exists() {
    let folder = tempfile::tempdir().unwrap();
    // As a volume with an `fsGroup`.
    fs::set_permissions(folder.path(), Permissions::from_mode(0o2775)).unwrap();
    let storage = Storage::open(folder.path().to_str().unwrap()).unwrap();
    let mode = |name: &str| fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o7777;
    fs::create_dir(folder.path().join("plain")).unwrap();
    let inherited = mode("plain") & 0o2000;
    let full = manifest(Content::Full { revision: 9 });
    write(&storage, &full).await;
    assert_eq!(mode("orders"), 0o770 | inherited);
    // The folder goes with its last backup.
    storage.delete(&full.folder()).await.unwrap();
    write(&storage, &full).await;
    assert_eq!(mode("orders"), 0o770 | inherited);

    fs::set_permissions(folder.path().join("orders"), Permissions::from_mode(0o755)).unwrap();
    write(&storage, &full).await;
    assert_eq!(mode("orders"), 0o750);
}

#[test]
fn credentials_in_a_url_are_refused_and_not_quoted() {
    let error = Storage::open("s3://KEY:secret@bucket/folder").unwrap_err().to_string();
    assert!(error.contains("environment") && !error.contains("secret"), "{error}");
}

#[test]
fn a_place_of_an_unknown_kind_is_refused() {
    let error = Storage::open("ftp://bucket/folder").unwrap_err().to_string();
    assert!(
        error.contains("use s3://, gs://, az:// or the path of a folder"),
        "{error}"
    );
}
