//! `backup --list`.

use althing_backup::manifest::{Content, Manifest};
use althing_backup::owners::Folder;
use althing_backup::storage::Storage;
use althing_transfer::backup::size;
use bytesize::ByteSize;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::args::Backup;
use crate::args::Output;
use crate::error::Error;
use crate::show::{paint, print};
use crate::view::objects::rendered;
use crate::view::paint::{Paint, Tone, cell, plain};

/// A time as people and programs read it.
fn time(seconds: u64) -> String {
    let time = i64::try_from(seconds)
        .ok()
        .and_then(|time| Timestamp::from_second(time).ok());
    time.map(|time| time.to_string()).unwrap_or_default()
}

pub(super) async fn run(args: &Backup) -> Result<(), Error> {
    let (name, storage) = (args.name(), &Storage::connect(&args.place.url).await?);
    let (mut manifests, mut unreadable) = (Vec::new(), Vec::new());
    for folder in Folder::all(storage, name).await? {
        let (listing, skipped) = storage.list_readable(folder.name()).await?;
        manifests.extend(
            listing
                .manifests
                .into_iter()
                .map(|manifest| (folder.uid(&manifest.cluster), manifest)),
        );
        unreadable.extend(skipped);
    }
    if let Some(backup) = unreadable.first().filter(|_| manifests.is_empty()) {
        return Err(Error::Data(backup.to_string()));
    }
    unreadable.iter().for_each(|backup| eprintln!("warning: {backup}"));
    if manifests.is_empty() && matches!(args.output, Output::Table | Output::Wide) {
        eprintln!("there are no backups of {name} in {}", args.place.url);
        return Ok(());
    }
    print(&listed(paint(), args.output, &manifests)?)
}

fn listed(paint: Paint, output: Output, manifests: &[(Option<String>, Manifest)]) -> Result<String, Error> {
    let rows = manifests.iter().map(|(tenant, manifest)| {
        let (kind, after, through) = match manifest.content {
            Content::Full { revision } => ("all keys", None, revision),
            Content::Changes { after, through } if after == through => ("users", Some(after), through),
            Content::Changes { after, through } => ("changes", Some(after), through),
        };
        let made = manifest.marks.last().map_or(0, |mark| mark.time);
        let (changes, bytes) = size(manifest);
        (
            kind,
            after,
            through,
            time(made),
            changes,
            bytes,
            manifest.encryption.is_some(),
            &manifest.cluster,
            tenant.as_deref(),
        )
    });
    match output {
        Output::Table | Output::Wide => {
            let rows = rows.map(
                |(kind, after, through, made, changes, bytes, encrypted, history, tenant)| {
                    vec![
                        cell(if after.is_none() { Tone::Strong } else { Tone::Plain }, kind),
                        plain(match after {
                            Some(after) if after < through => format!("{}-{through}", after + 1),
                            Some(_) | None => through.to_string(),
                        }),
                        plain(made),
                        plain(changes),
                        plain(ByteSize(bytes)),
                        plain(if encrypted { "yes" } else { "no" }),
                        plain(history),
                        plain(tenant.unwrap_or("-")),
                    ]
                },
            );
            let heading = [
                "CONTENT",
                "REVISION",
                "TIME",
                "KEYS",
                "SIZE",
                "ENCRYPTED",
                "HISTORY",
                "TENANT",
            ];
            Ok(paint.table(&heading, rows.collect()))
        }
        Output::Json | Output::Yaml => {
            let rows = rows.map(|(_, after, through, made, changes, bytes, encrypted, history, tenant)| {
                json!({
                    "after": after, "through": through, "time": made, "changes": changes, "bytes": bytes, "encrypted": encrypted,
                    "history": history, "tenant": tenant
                })
            });
            rendered(output, &Value::Array(rows.collect())).map_err(Error::Supervisor)
        }
    }
}

#[cfg(test)]
mod tests {
    use althing_backup::manifest::{FORMAT, Mark, ObjectRecord};
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_list_shows_what_each_backup_has() {
        let manifest = |content: Content| Manifest {
            format: FORMAT,
            keyspace: "default".to_owned(),
            cluster: "00000000000000a1".to_owned(),
            keyspace_id: None,
            content,
            marks: vec![Mark {
                time: 1_800_000_000,
                revision: content.through().0,
            }],
            encryption: None,
            objects: vec![ObjectRecord {
                name: "00000000.rows".to_owned(),
                bytes: 2048,
                sha256: String::new(),
                changes: 12,
            }],
            users: None,
            needs_login: false,
        };
        let all = [
            manifest(Content::Full { revision: 13 }),
            manifest(Content::Changes { after: 13, through: 25 }),
            Manifest {
                objects: Vec::new(),
                ..manifest(Content::Changes { after: 25, through: 25 })
            },
        ];
        let all = all.map(|manifest| (Some("00000000000000a1-2".to_owned()), manifest));
        expect![[r#"
            CONTENT    REVISION   TIME                   KEYS   SIZE      ENCRYPTED   HISTORY            TENANT
            all keys   13         2027-01-15T08:00:00Z   12     2.0 KiB   no          00000000000000a1   00000000000000a1-2
            changes    14-25      2027-01-15T08:00:00Z   12     2.0 KiB   no          00000000000000a1   00000000000000a1-2
            users      25         2027-01-15T08:00:00Z   0      0 B       no          00000000000000a1   00000000000000a1-2
        "#]]
        .assert_eq(&listed(Paint::Mono, Output::Table, &all).unwrap());
        let json: Value = serde_json::from_str(&listed(Paint::Mono, Output::Json, &all).unwrap()).unwrap();
        assert_eq!((&json[0]["after"], &json[1]["after"]), (&Value::Null, &json!(13)));
    }
}
