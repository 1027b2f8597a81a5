//! `backup --list`.

use althing_backup::manifest::{Content, Manifest};
use althing_backup::owners::{Folder, name_of};
use althing_backup::storage::Storage;
use althing_transfer::backup::size;
use bytesize::ByteSize;
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use serde_json::json;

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
    let (name, storage) = (
        args.place.named(&args.members),
        &Storage::connect(&args.place.url).await?,
    );
    let (mut manifests, mut unreadable) = (Vec::new(), Vec::new());
    let mut folders = Vec::new();
    if let Some(name) = name {
        folders = Folder::all(storage, name).await?;
    } else {
        for name in storage.keyspaces().await? {
            folders.push(Folder::read(storage, &name).await?);
        }
    }
    for folder in folders {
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
        let of_name = name.map(|name| format!(" of {name}")).unwrap_or_default();
        eprintln!("there are no backups{of_name} in {}", args.place.url);
        return Ok(());
    }
    print(&listed(paint(), args.output, &manifests)?)
}

/// A line of the list.
#[derive(Serialize)]
struct Listed<'a> {
    after: Option<i64>,
    through: i64,
    time: String,
    changes: u64,
    bytes: u64,
    encrypted: bool,
    history: &'a str,
    tenant: Option<&'a str>,
    name: &'a str,
    writer: Option<&'a str>,
    /// The id of the key that it needs.
    key: Option<&'a str>,
}

impl<'a> Listed<'a> {
    fn new((tenant, manifest): &'a (Option<String>, Manifest)) -> Self {
        let (changes, bytes) = size(manifest);
        Self {
            after: match manifest.content {
                Content::Full { .. } => None,
                Content::Changes { after, .. } => Some(after),
            },
            through: manifest.content.through().0,
            time: time(manifest.marks.last().map_or(0, |mark| mark.time)),
            changes,
            bytes,
            encrypted: manifest.encryption.is_some(),
            history: &manifest.cluster,
            tenant: manifest
                .tenant()
                .map(|tenant| tenant.uid.as_str())
                .or(tenant.as_deref()),
            name: name_of(&manifest.keyspace),
            writer: manifest.writer().map(|writer| writer.name.as_str()),
            key: manifest
                .encryption
                .as_ref()
                .map(|encryption| encryption.key_id.as_str()),
        }
    }
}

fn listed(paint: Paint, output: Output, manifests: &[(Option<String>, Manifest)]) -> Result<String, Error> {
    let rows = Vec::from_iter(manifests.iter().map(Listed::new));
    if matches!(output, Output::Json | Output::Yaml) {
        return rendered(output, &json!(rows)).map_err(Error::Supervisor);
    }
    let cells = rows.into_iter().map(|row| {
        let through = row.through;
        let (content, revisions) = match row.after {
            None => (cell(Tone::Strong, "all keys"), through.to_string()),
            Some(after) if after < through => (plain("changes"), format!("{}-{through}", after + 1)),
            Some(_) => (plain("users"), through.to_string()),
        };
        vec![
            content,
            plain(revisions),
            plain(row.time),
            plain(row.changes),
            plain(ByteSize(row.bytes)),
            plain(if row.encrypted { "yes" } else { "no" }),
            plain(row.history),
            plain(row.tenant.unwrap_or("-")),
            plain(row.name),
            plain(row.writer.unwrap_or("-")),
        ]
    });
    let heading = [
        "CONTENT",
        "REVISION",
        "TIME",
        "KEYS",
        "SIZE",
        "ENCRYPTED",
        "HISTORY",
        "TENANT",
        "NAME",
        "WRITER",
    ];
    Ok(paint.table(&heading, cells.collect()))
}

#[cfg(test)]
mod tests {
    use althing_backup::manifest::{FORMAT, Mark, ObjectRecord};
    use expect_test::expect;
    use serde_json::Value;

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
                content_bytes: None,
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
            CONTENT    REVISION   TIME                   KEYS   SIZE      ENCRYPTED   HISTORY            TENANT               NAME      WRITER
            all keys   13         2027-01-15T08:00:00Z   12     2.0 KiB   no          00000000000000a1   00000000000000a1-2   default   -
            changes    14-25      2027-01-15T08:00:00Z   12     2.0 KiB   no          00000000000000a1   00000000000000a1-2   default   -
            users      25         2027-01-15T08:00:00Z   0      0 B       no          00000000000000a1   00000000000000a1-2   default   -
        "#]]
        .assert_eq(&listed(Paint::Mono, Output::Table, &all).unwrap());
        let json: Value = serde_json::from_str(&listed(Paint::Mono, Output::Json, &all).unwrap()).unwrap();
        assert_eq!((&json[0]["after"], &json[1]["after"]), (&Value::Null, &json!(13)));
    }
}
