//! Where backups are kept: a folder, a bucket, or memory in tests.
//!
//! Objects are written and read whole: they are small ([`OBJECT_BYTES`](crate::OBJECT_BYTES)). A request to a bucket outlasts
//! minutes of a passing fault, and fails at once at a lasting one (`cloud/retry.rs`).

mod cloud;
mod failure;
mod location;
mod unreadable;

pub use cloud::virtual_hosted_style;
pub use unreadable::UnreadableBackup;
pub(crate) use unreadable::named_content;

use crate::catalog::{Point, plan_restore};
use crate::manifest::{MANIFEST, Manifest, decode_json};
use crate::{BackupError, Revision};
use bytes::Bytes;
use cloud::{RetryPolicy, Variables};
use failure::{failed, is_absent};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use location::Location;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, PutMode};
use serde::de::DeserializeOwned;
use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Manifests that are read at a time. Each costs a round trip, and a day of segments has thousands.
const READS_MAX: usize = 64;
/// If that many all fail, and take longer, the fault is the whole storage's, and each further manifest would take as long.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(60);
/// The largest object that is read. An object of a backup has some eight megabytes, a manifest of a terabyte thirty.
const READ_BYTES_MAX: u64 = 128 << 20;
/// The mode of a keyspace's local folder. Backups have all values and the hashes of passwords, so other users stay out.
/// The group does not: in Kubernetes, the next Job may be another user with the same `fsGroup`.
const FOLDER_MODE: u32 = 0o770;
const OTHERS: u32 = 0o007;
/// The bit by which a folder hands its group on to new files, as a volume with an `fsGroup` does.
const SETGID: u32 = 0o2000;

/// A place for backups. Paths are those of [`Manifest::folder`], below the root.
#[derive(Clone, Debug)]
pub struct Storage {
    /// What keeps the objects.
    pub store: Arc<dyn ObjectStore>,
    /// The folder in it that has the backups.
    pub root: Path,
    /// The folder of this machine that the store writes to; `None`: the store is elsewhere.
    pub local: Option<PathBuf>,
}

/// What a storage has of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    /// Its backups, oldest revision first.
    pub manifests: Vec<Manifest>,
    /// Folders without a manifest: backups that are being written, or were interrupted.
    pub unfinished: Vec<String>,
}

impl Storage {
    /// Opens `s3://BUCKET/FOLDER`, `gs://BUCKET/FOLDER`, `az://CONTAINER/FOLDER` or the path of a local folder, which is made
    /// if it is not there. Credentials and endpoints come from the environment.
    ///
    /// # Errors
    /// If the URL is none of these, or a variable is missing or invalid.
    pub async fn connect(url: &str) -> Result<Self, BackupError> {
        let storage = Self::open_with(url, &Variables::of_process(), RetryPolicy::DEFAULT)?;
        storage.or_encoded_root(url).await
    }

    /// As [`Storage::connect`], without any request. So in S3 it always percent-encodes a folder such as `größe~1`.
    ///
    /// # Errors
    /// As [`Storage::connect`].
    pub fn open(url: &str) -> Result<Self, BackupError> {
        let mut storage = Self::open_with(url, &Variables::of_process(), RetryPolicy::DEFAULT)?;
        storage.root = encoded_root(url).unwrap_or(storage.root);
        Ok(storage)
    }

    fn open_with(url: &str, variables: &Variables, policy: RetryPolicy) -> Result<Self, BackupError> {
        match Location::parse(url)? {
            Location::S3 => cloud::open(url, cloud::s3, variables, policy),
            Location::Gcs => cloud::open(url, cloud::gcs, variables, policy),
            Location::Azure => cloud::open(url, cloud::azure, variables, policy),
            Location::Folder(folder) => Self::folder(folder),
        }
    }

    /// Stays with the percent-encoded folder if that has backups.
    async fn or_encoded_root(self, url: &str) -> Result<Self, BackupError> {
        let Some(root) = encoded_root(url).filter(|root| *root != self.root) else {
            return Ok(self);
        };
        match self.store.list_with_delimiter(Some(&root)).await {
            Ok(found) if found.common_prefixes.is_empty() => Ok(self),
            Ok(_) => Ok(Self { root, ..self }),
            // A policy may allow only the folder that is named. The errors of a listing have no kinds.
            Err(error) if error.to_string().contains("AccessDenied") => Ok(self),
            Err(error) => Err(failed(url, &error)),
        }
    }

    fn folder(folder: &str) -> Result<Self, BackupError> {
        std::fs::create_dir_all(folder).map_err(|error| BackupError::Storage {
            object: folder.to_owned(),
            why: error.to_string(),
        })?;
        let store = LocalFileSystem::new_with_prefix(folder).map_err(|error| failed(folder, &error))?;
        // On the disk when a write returns, as with S3; and no empty folders after a deletion.
        let store = store.with_fsync(true).with_automatic_cleanup(true);
        Ok(Self {
            store: Arc::new(store),
            root: Path::default(),
            local: Some(PathBuf::from(folder)),
        })
    }

    /// Writes an object whole, or not at all.
    ///
    /// # Errors
    /// After all tries.
    pub async fn write(&self, path: &str, bytes: Bytes) -> Result<(), BackupError> {
        self.put(path, bytes, PutMode::Overwrite).await.map(drop)
    }

    /// Writes an object unless there is one, and returns whether it has. After a lost response, the one that is there may be its own.
    pub(crate) async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, BackupError> {
        self.put(path, bytes, PutMode::Create).await
    }

    async fn put(&self, path: &str, bytes: Bytes, mode: PutMode) -> Result<bool, BackupError> {
        let (at, may_exist) = (self.at(path), mode == PutMode::Create);
        // Before each write: the store deletes a folder with its last object, and would make it again for all users.
        self.make_folder(&at).map_err(|error| BackupError::Storage {
            object: path.to_owned(),
            why: format!("its folder cannot be made: {error}; check that this user may write there"),
        })?;
        match self.store.put_opts(&at, bytes.into(), mode.into()).await {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. }) if may_exist => Ok(false),
            Err(error) => Err(failed(path, &error)),
        }
    }

    /// Reads an object.
    ///
    /// # Errors
    /// After all tries, or if there is none.
    pub async fn read(&self, path: &str) -> Result<Bytes, BackupError> {
        self.find(path).await?.ok_or_else(|| BackupError::Storage {
            object: path.to_owned(),
            why: "it is not there; if it belongs to a backup, restore another one".to_owned(),
        })
    }

    /// The manifests of a keyspace, oldest revision first.
    ///
    /// # Errors
    /// If one cannot be read. A restore could take an old backup for the newest one without it.
    pub async fn manifests(&self, keyspace: &str) -> Result<Vec<Manifest>, BackupError> {
        Ok(self.list(keyspace).await?.manifests)
    }

    /// As [`Storage::manifests`], without those that cannot be read and are older than all that a point needs.
    ///
    /// # Errors
    /// If another one cannot be read.
    pub async fn manifests_for(&self, keyspace: &str, point: Point) -> Result<Vec<Manifest>, BackupError> {
        let (listing, mut unreadable) = self.list_readable(keyspace).await?;
        if let Ok(plan) = plan_restore(&listing.manifests, point) {
            unreadable.retain(|backup| !backup.is_before(plan.full.content.through()));
        }
        unreadable
            .pop()
            .map_or(Ok(listing.manifests), |backup| Err(backup.error))
    }

    /// Everything that there is of a keyspace. It reads each manifest, so ask once and keep the answer.
    ///
    /// # Errors
    /// As [`Storage::manifests`].
    pub async fn list(&self, keyspace: &str) -> Result<Listing, BackupError> {
        let (listing, mut unreadable) = self.list_readable(keyspace).await?;
        unreadable.pop().map_or(Ok(listing), |backup| Err(backup.error))
    }

    /// As [`Storage::list`], with the backups whose manifests cannot be read set apart.
    ///
    /// # Errors
    /// If the storage does not respond, or cannot be listed.
    pub async fn list_readable(&self, keyspace: &str) -> Result<(Listing, Vec<UnreadableBackup>), BackupError> {
        self.list_kinds(keyspace, &["full", "changes"]).await
    }

    pub(crate) async fn list_kinds(
        &self,
        keyspace: &str,
        kinds: &[&str],
    ) -> Result<(Listing, Vec<UnreadableBackup>), BackupError> {
        self.read_manifests(&self.backup_folders(keyspace, kinds).await?).await
    }

    /// The folders of the whole segments that begin at a revision or later.
    pub(crate) async fn segments_from(&self, keyspace: &str, after: Revision) -> Result<Vec<String>, BackupError> {
        let parent = format!("{keyspace}/changes");
        let offset = self.at(&format!("{parent}/{:020}", after.0));
        let listed = self.store.list_with_offset(Some(&self.at(&parent)), &offset);
        let listed: Vec<_> = listed.try_collect().await.map_err(|error| failed(&parent, &error))?;
        let manifests = listed
            .iter()
            .filter(|object| object.location.filename() == Some(MANIFEST));
        let folder = |path: &Path| Some(format!("{parent}/{}", path.parent()?.filename()?));
        Ok(manifests.filter_map(|object| folder(&object.location)).collect())
    }

    pub(crate) async fn read_manifests(
        &self,
        folders: &[String],
    ) -> Result<(Listing, Vec<UnreadableBackup>), BackupError> {
        let (mut listing, mut unreadable) = (Listing::default(), Vec::new());
        for some in folders.chunks(READS_MAX) {
            let started = Instant::now();
            let reads: Vec<_> = some.iter().map(|folder| self.manifest(folder)).collect();
            let manifests = join_all(reads).await;
            let is_outage = started.elapsed() > REFUSAL_TIME_MAX && manifests.iter().all(Result::is_err);
            for (folder, manifest) in some.iter().zip(manifests) {
                match manifest {
                    Ok(Some(manifest)) => listing.manifests.push(manifest),
                    Ok(None) => listing.unfinished.push(folder.clone()),
                    Err(error) if is_outage => return Err(error),
                    Err(error) => unreadable.push(UnreadableBackup::new(folder, error)),
                }
            }
        }
        listing.manifests.sort_by_key(|manifest| manifest.content.through());
        Ok((listing, unreadable))
    }

    /// The names of the objects in a folder.
    pub(crate) async fn names(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let listed = self.store.list_with_delimiter(Some(&self.at(folder))).await;
        let objects = listed.map_err(|error| failed(folder, &error))?.objects;
        let names = objects.iter().filter_map(|object| object.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    /// The names of the keyspaces that have a folder here.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn keyspaces(&self) -> Result<Vec<String>, BackupError> {
        let listed = self.store.list_with_delimiter(Some(&self.root)).await;
        let folders = listed
            .map_err(|error| failed(self.root.as_ref(), &error))?
            .common_prefixes;
        let names = folders.iter().filter_map(Path::filename);
        Ok(names.filter(|name| !name.starts_with('_')).map(str::to_owned).collect())
    }

    /// The folders beside this one, whose name may have slashes.
    pub(crate) async fn siblings(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let parent = &folder[..folder.rfind('/').map_or(0, |slash| slash + 1)];
        let inside = Self {
            root: self.at(parent),
            ..self.clone()
        };
        Ok(inside
            .keyspaces()
            .await?
            .iter()
            .map(|name| format!("{parent}{name}"))
            .collect())
    }

    /// Deletes one object.
    pub(crate) async fn remove(&self, path: &str) -> Result<(), BackupError> {
        self.delete_all(path, vec![self.at(path)]).await
    }

    /// Whether a folder has a manifest, and so a whole backup.
    ///
    /// # Errors
    /// As [`Storage::manifests`].
    pub async fn is_whole(&self, folder: &str) -> Result<bool, BackupError> {
        Ok(self.manifest(folder).await?.is_some())
    }

    /// Deletes a backup: the manifest first, so that no half of a backup looks like a whole one.
    ///
    /// # Errors
    /// After all tries. What is left is deleted by the next call.
    pub async fn delete(&self, folder: &str) -> Result<(), BackupError> {
        let manifest = self.at(&format!("{folder}/{MANIFEST}"));
        self.delete_all(folder, vec![manifest]).await?;
        let objects = self.store.list(Some(&self.at(folder)));
        let objects = objects.map_ok(|object| object.location).try_collect::<Vec<Path>>();
        let objects = objects.await.map_err(|error| failed(folder, &error))?;
        self.delete_all(folder, objects).await
    }

    /// Deletes the objects that a manifest names, and nothing else in its folder: another program may be writing a backup
    /// of the same revision there.
    ///
    /// # Errors
    /// After all tries.
    pub async fn delete_objects(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let folder = manifest.folder();
        let objects = manifest.objects.iter().chain(&manifest.users);
        let objects = objects.map(|object| self.at(&format!("{folder}/{}", object.name)));
        self.delete_all(&folder, objects.collect()).await
    }

    /// When something was added to a folder last, in seconds since 1970; `None` if nothing is in it.
    ///
    /// # Errors
    /// If it cannot be listed.
    pub async fn newest(&self, folder: &str) -> Result<Option<u64>, BackupError> {
        let objects = self.store.list(Some(&self.at(folder)));
        let times = objects.map_ok(|object| object.last_modified.timestamp());
        let times = times.try_collect::<Vec<i64>>().await;
        let newest = times.map_err(|error| failed(folder, &error))?.into_iter().max();
        Ok(newest.map(|newest| u64::try_from(newest).unwrap_or(0)))
    }

    /// When an object was written, in seconds since 1970; `None` if there is none.
    pub(crate) async fn modified(&self, path: &str) -> Result<Option<u64>, BackupError> {
        match self.store.get_opts(&self.at(path), GetOptions::default()).await {
            Ok(found) => Ok(u64::try_from(found.meta.last_modified.timestamp()).ok()),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(failed(path, &error)),
        }
    }

    /// Makes the local folder of an object's keyspace, closed to other users. One that exists is closed to them too.
    fn make_folder(&self, object: &Path) -> io::Result<()> {
        let (Some(local), Some(keyspace)) = (&self.local, object.parts().next()) else {
            return Ok(());
        };
        let name: &str = keyspace.as_ref();
        let folder = local.join(name);
        match DirBuilder::new().mode(FOLDER_MODE).create(&folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let mode = folder.metadata()?.permissions().mode();
                if mode & OTHERS != 0 {
                    // Only its owner may, and the new files are closed in any case.
                    drop(std::fs::set_permissions(
                        &folder,
                        Permissions::from_mode(mode & !OTHERS),
                    ));
                }
                return Ok(());
            }
            made => made?,
        }
        // The umask may have taken from the group. A file system without modes refuses this, and can have backups too.
        let mode = FOLDER_MODE | (folder.metadata()?.permissions().mode() & SETGID);
        drop(std::fs::set_permissions(&folder, Permissions::from_mode(mode)));
        // The store syncs only the folders that it makes itself.
        File::open(local)?.sync_all()
    }

    async fn delete_all(&self, folder: &str, objects: Vec<Path>) -> Result<(), BackupError> {
        let objects = stream::iter(objects.into_iter().map(Ok::<Path, Error>)).boxed();
        let mut deleted = self.store.delete_stream(objects);
        while let Some(result) = deleted.next().await {
            match result {
                // Another call may have deleted it.
                Err(error) if is_absent(&error) => {}
                Ok(_) => {}
                Err(error) => return Err(failed(folder, &error)),
            }
        }
        Ok(())
    }

    pub(crate) async fn backup_folders(&self, keyspace: &str, kinds: &[&str]) -> Result<Vec<String>, BackupError> {
        let mut folders = Vec::new();
        for kind in kinds {
            let parent = format!("{keyspace}/{kind}");
            let listed = self.store.list_with_delimiter(Some(&self.at(&parent))).await;
            let listed = listed.map_err(|error| failed(&parent, &error))?;
            let names = listed.common_prefixes.iter().filter_map(Path::filename);
            folders.extend(names.map(|name| format!("{parent}/{name}")));
        }
        Ok(folders)
    }

    /// The manifest in a folder, if there is one. It names its folder, so that a copy at another place is not taken for
    /// a backup of that place.
    async fn manifest(&self, folder: &str) -> Result<Option<Manifest>, BackupError> {
        let path = format!("{folder}/{MANIFEST}");
        let Some(json) = self.find(&path).await? else {
            return Ok(None);
        };
        let damaged = |what: String| BackupError::Damaged {
            object: path.clone(),
            what: format!("{what}, and only later full backups are used until its folder is moved away"),
        };
        let manifest = match Manifest::decode(&path, &json) {
            Err(BackupError::Damaged { what, .. }) => return Err(damaged(what)),
            decoded => decoded?,
        };
        let own = manifest.folder();
        if own != folder {
            return Err(damaged(format!("it belongs to {own}")));
        }
        Ok(Some(manifest))
    }

    /// Reads a JSON record that its writer can make again, so a damaged one counts as absent. A newer format is an error.
    pub(crate) async fn find_record<T: DeserializeOwned>(
        &self,
        path: &str,
        format: u32,
    ) -> Result<Option<T>, BackupError> {
        match self.find(path).await?.map(|json| decode_json(path, &json, format)) {
            None | Some(Err(BackupError::Damaged { .. })) => Ok(None),
            Some(record) => record.map(Some),
        }
    }

    /// Reads an object if it is there.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Bytes>, BackupError> {
        let found = match self.store.get_opts(&self.at(path), GetOptions::default()).await {
            Err(error) if is_absent(&error) => return Ok(None),
            found => found.map_err(|error| failed(path, &error))?,
        };
        if found.meta.size > READ_BYTES_MAX {
            return Err(BackupError::Damaged {
                object: path.to_owned(),
                what: format!("it has {} bytes, more than any object of a backup", found.meta.size),
            });
        }
        let bytes = found.bytes().await;
        bytes.map(Some).map_err(|error| failed(path, &error))
    }

    /// Where the store has a path.
    fn at(&self, path: &str) -> Path {
        let path = Path::from(path);
        self.root.parts().chain(path.parts()).collect()
    }
}

/// The folder of a URL of S3, as release 0.1 names it in the bucket.
fn encoded_root(url: &str) -> Option<Path> {
    Some(Path::from(url.strip_prefix("s3://")?.split_once('/')?.1))
}
