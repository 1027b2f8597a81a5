//! `export`: writes a keyspace to a snapshot file of etcd.

use std::fs::File;
use std::io::Write;

use althing_admin::DEFAULT_KEYSPACE;
use althing_backup::source::snapshot::Snapshot;
use althing_transfer::Frontend;
use bytesize::ByteSize;
use serde_json::json;

use super::args::Export;
use super::requests::ClusterFinder;
use super::tell;
use super::terminal::Terminal;
use crate::error::Error;
use crate::local::files::private_file;
use crate::ui::quoted;

pub(super) async fn run(args: &Export, finder: ClusterFinder<'_>, terminal: &Terminal) -> Result<(), Error> {
    let source = finder.endpoints(&args.members).await?.source().await?;
    let meter = terminal.meter("saving");
    // A part of a snapshot never has the name of a whole one.
    let mut part = args.file.clone().into_os_string();
    part.push(".part");
    let part = std::path::PathBuf::from(part);
    // Only its owner can read it, as with `etcdctl snapshot save`: a keyspace of Kubernetes has all Secrets.
    let mut file = private_file(&part).map_err(Error::file("write", &part))?;
    let saved = source.save(&mut file, &*meter).await?;
    let synced = file.flush().and_then(|()| file.sync_all());
    synced.map_err(Error::file("write", &part))?;
    // It has a checksum.
    let whole = File::open(&part).map_err(Error::file("read", &part))?;
    drop(Snapshot::open(&part.display().to_string(), whole)?);
    std::fs::rename(&part, &args.file).map_err(Error::file("write", &args.file))?;
    drop(meter);
    let name = args
        .members
        .keyspace
        .as_deref()
        .or(args.members.endpoint.is_empty().then_some(DEFAULT_KEYSPACE));
    let file = args.file.display().to_string();
    let sentence = format!(
        "{} is saved to {file} ({})\n  make an etcd from it with: etcdutl snapshot restore {} --data-dir DIR",
        name.unwrap_or("the keyspace of that endpoint"),
        ByteSize(saved.bytes),
        quoted(&file)
    );
    let fields = json!({"keyspace": name, "file": file, "bytes": saved.bytes, "revision": saved.through.0});
    tell(args.output, &sentence, &fields)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_snapshot_is_for_its_owner_alone_also_after_an_interruption() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd.db.part");
        std::fs::write(&path, "a part").unwrap();
        let mode = private_file(&path).unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
