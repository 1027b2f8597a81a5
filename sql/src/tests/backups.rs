//! Statements over backups in a folder: full ones at revisions 3, 6 and 20, and two segments that overlap.

use super::{check, rows};
use crate::args::Cli;
use althing_backup::format::encode_object;
use althing_backup::manifest::{Content, FORMAT, MANIFEST, Manifest, Mark};
use althing_backup::storage::Storage;
use althing_backup::{Change, LoadBatch, Revision, Row};
use clap::Parser;
use tempfile::TempDir;

/// A key whose value is its revision.
fn put(key: &'static str, revision: i64) -> Change {
    Change::Put(Row {
        key: key.into(),
        create_revision: Revision(2),
        mod_revision: Revision(revision),
        version: 1,
        value: revision.to_string().into(),
        lease: 0,
    })
}

async fn saved() -> (TempDir, Cli) {
    let folder = TempDir::new().unwrap();
    let place = folder.path().to_str().unwrap();
    let storage = Storage::open(place).unwrap();
    let delete = Change::Delete {
        key: "b".into(),
        revision: Revision(5),
    };
    let full = |revision| Content::Full { revision };
    let changes = |after, through| Content::Changes { after, through };
    for (content, changes) in [
        (full(3), vec![put("b", 2), put("d", 3)]),
        (changes(3, 5), vec![put("a", 4), delete.clone()]),
        (changes(4, 8), vec![delete, put("d", 6), put("c", 7), put("e", 8)]),
        (full(6), vec![put("a", 4), put("d", 6)]),
        (full(20), vec![put("/registry/secrets/a/b", 20), put("a", 4)]),
    ] {
        let revision = content.through().0;
        let mut manifest = Manifest {
            format: FORMAT,
            keyspace: "default".to_owned(),
            cluster: "00000000000000a1".to_owned(),
            keyspace_id: None,
            content,
            marks: vec![Mark {
                time: revision.unsigned_abs(),
                revision,
            }],
            encryption: None,
            objects: Vec::new(),
            users: None,
            needs_login: false,
        };
        let (leases, folder) = (Vec::new(), manifest.folder());
        let (record, bytes) = encode_object(&folder, "0.rows", &LoadBatch { leases, changes }, None).unwrap();
        manifest.objects.push(record);
        for (name, bytes) in [("0.rows", bytes), (MANIFEST, manifest.encode().into())] {
            storage.write(&format!("{folder}/{name}"), bytes).await.unwrap();
        }
    }
    let cli = Cli::parse_from(["sql", "?", "--backup", place]);
    (folder, cli)
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_have_the_keys_of_each_revision_and_each_change_once() {
    let (_folder, cli) = saved().await;
    for (column, table, expected) in [
        ("key || value", "keys AS OF 3", "b2 d3"),
        ("key || value", "keys AS OF 4", "a4 b2 d3"),
        ("key || value", "keys AS OF '1970-01-01T00:00:05Z'", "a4 d3"),
        ("key || value", "keys AS OF 8", "a4 c7 d6 e8"),
        ("key || value", "keys AS OF 8 WHERE key IN ('c', 'd')", "c7 d6"),
        // The Secret has no value.
        ("key || value", "keys", "a4"),
        ("operation || revision", "changes(4, 7)", "delete5 put4 put6 put7"),
        ("key || revision", "history WHERE revision <= 6", "a4 b5 d6"),
        (
            "key || change",
            "diff(3, 8)",
            "acreated bdeleted ccreated dupdated ecreated",
        ),
        ("name", "diff(3, 20) WHERE namespace = 'a'", "b"),
    ] {
        let question = format!("SELECT string_agg(c, ' ' ORDER BY c) AS c FROM (SELECT {column} AS c FROM {table}) t");
        check(&cli, &question, &[&format!(r#"{{"c":"{expected}"}}"#)]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_backups_lack_is_an_error_and_no_shorter_answer() {
    let (_folder, cli) = saved().await;
    for (table, expected) in [
        ("keys AS OF 10", "no backup has revision 10"),
        ("keys AS OF '1970-01-01T00:00:10Z'", "no backup has 1970"),
        ("changes(4, 20)", "do not have all changes after revision 3 up to 20"),
        (
            "diff(3, '1970-01-01T00:01:00Z')",
            "nearest times are 1970-01-01T00:00:20Z",
        ),
        ("changes(20, '1970-01-01T00:01:00Z')", "nearest times are"),
        ("diff(3, 21)", "no backup has revision 21"),
        ("changes(2, 5)", "do not have all changes after revision 1 up to 5"),
    ] {
        let error = rows(&cli, &format!("SELECT * FROM {table}")).await.unwrap_err();
        assert!(error.contains(expected), "{table}: {error}");
    }
}
