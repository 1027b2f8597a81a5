//! Notes how far a load is, so that the same command goes on after an interruption.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use althing_backup::target::admin::AdminTarget;
use althing_backup::work::witness::Witness;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::TransferError;
use crate::frontend::Frontend;

/// How often a note is written: what was loaded since then is loaded again, which changes nothing.
const EVERY: Duration = Duration::from_secs(1);

/// How far a load from one place is.
#[derive(Serialize, Deserialize)]
struct Note<P> {
    from: String,
    place: P,
    /// Earlier releases do not, and their loads must be resumed in the same way.
    #[serde(default)]
    skips_history: bool,
    stage: Option<ResumedStage>,
    witness: Option<Witness>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ResumedStage {
    pub(crate) key: String,
    pub(crate) id: u32,
}

/// The file about the load of one keyspace.
pub(crate) struct ResumeFile {
    path: PathBuf,
    from: String,
    /// When the last note was written, and whether it had a witness.
    written: Mutex<Option<(Instant, bool)>>,
    pub(crate) skips_history: bool,
    pub(crate) stage: Option<ResumedStage>,
    pub(crate) witness: Mutex<Option<Witness>>,
}

fn path(frontend: &dyn Frontend, cluster: &str, keyspace: &str) -> PathBuf {
    frontend.resume_folder().join(format!("{cluster}-{keyspace}.json"))
}

fn read<P: DeserializeOwned>(path: &Path) -> Result<Option<Note<P>>, TransferError> {
    match std::fs::read(path) {
        Ok(note) => serde_json::from_slice(&note).map(Some).map_err(|error| {
            TransferError::new(format!(
                "{} is damaged: {error}\n  move it away, and drop the keyspace of the interrupted load",
                path.display()
            ))
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(TransferError::file("read", path)(error)),
    }
}

fn replace<P: Serialize>(path: &Path, note: &Note<P>) -> std::io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    std::fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(&serde_json::to_vec_pretty(note)?)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn remove(path: &Path) -> Result<(), TransferError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(TransferError::file("remove", path)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

impl ResumeFile {
    fn new<P>(path: PathBuf, from: String, note: Option<Note<P>>) -> (ResumeFile, Option<P>) {
        let (place, skips_history, stage, witness) = note.map_or((None, true, None, None), |note| {
            (Some(note.place), note.skips_history, note.stage, note.witness)
        });
        (
            ResumeFile {
                path,
                from,
                written: Mutex::new(None),
                skips_history,
                stage,
                witness: Mutex::new(witness),
            },
            place,
        )
    }

    /// Whether a load in place has left a note.
    pub(crate) fn exists(frontend: &dyn Frontend, cluster: &str, keyspace: &str) -> bool {
        path(frontend, cluster, keyspace).exists()
    }

    /// As [`ResumeFile::find`], for a staged load. That begins again if the note is damaged, or about other keys.
    pub(crate) fn find_staged<P: DeserializeOwned>(
        frontend: &dyn Frontend,
        cluster: &str,
        keyspace: &str,
        from: String,
    ) -> (ResumeFile, Option<P>) {
        let path = path(frontend, cluster, keyspace).with_extension("staged.json");
        let note = read::<P>(&path).ok().flatten().filter(|note| note.from == from);
        ResumeFile::new(path, from, note)
    }

    /// Finds out how far an interrupted load of the keyspace is. `from` says where the keys come from: another place has
    /// other keys, and those that are loaded would stay.
    pub(crate) async fn find<P: DeserializeOwned>(
        frontend: &dyn Frontend,
        target: &mut AdminTarget,
        from: String,
    ) -> Result<(ResumeFile, Option<P>), TransferError> {
        let path = path(frontend, &target.cluster().await?, &target.keyspace);
        let is_loading = target.status().await?.is_some_and(|status| status.loading);
        let note: Option<Note<P>> = if is_loading {
            read(&path)?
        } else {
            // They are about a keyspace that was loaded or dropped since then.
            remove(&path)?;
            None
        };
        if let Some(note) = note.as_ref().filter(|note| note.from != from) {
            return Err(TransferError::new(format!(
                "keyspace {} is partly loaded from {}\n  go on with that, or load another one (--keyspace NAME)",
                target.keyspace, note.from
            )));
        }
        target.goes_on = note.is_some();
        Ok(ResumeFile::new(path, from, note))
    }

    /// Notes a place, if the last note is old enough or lacks the witness.
    pub(crate) fn write<P: Serialize>(&self, place: &P) {
        let mut written = self.written.lock();
        let witness = self.witness();
        if written.is_some_and(|(time, had_witness)| time.elapsed() < EVERY && had_witness == witness.is_some()) {
            return;
        }
        *written = Some((Instant::now(), witness.is_some()));
        let note = Note {
            from: self.from.clone(),
            place,
            skips_history: self.skips_history,
            stage: self.stage.clone(),
            witness,
        };
        // Without a note the load goes on, and only an interruption would cost a new beginning.
        drop(replace(&self.path, &note));
    }

    pub(crate) fn witness(&self) -> Option<Witness> {
        self.witness.lock().clone()
    }

    /// Forgets a load that has ended.
    pub(crate) fn end(&self) -> Result<(), TransferError> {
        remove(&self.path)
    }
}
