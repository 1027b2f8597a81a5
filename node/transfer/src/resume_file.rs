//! Notes how far a load is, so that the same command goes on after an interruption.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use althing_backup::work::fingerprint::SourceFingerprint;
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
    stage: Option<ResumedStage>,
    #[serde(rename = "witness")]
    fingerprint: Option<SourceFingerprint>,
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
    /// When the last note was written, and whether it had a fingerprint.
    written: Mutex<Option<(Instant, bool)>>,
    pub(crate) stage: Option<ResumedStage>,
    pub(crate) fingerprint: Mutex<Option<SourceFingerprint>>,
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

impl ResumeFile {
    /// Finds out how far an interrupted load of the keyspace is. It begins again if the note is damaged, or is not about the keys `from`.
    pub(crate) fn find<P: DeserializeOwned>(
        frontend: &dyn Frontend,
        cluster: &str,
        keyspace: &str,
        from: String,
    ) -> (Self, Option<P>) {
        let path = frontend
            .resume_folder()
            .join(format!("{cluster}-{keyspace}.staged.json"));
        let note = std::fs::read(&path)
            .ok()
            .and_then(|note| serde_json::from_slice::<Note<P>>(&note).ok());
        let note = note.filter(|note| note.from == from);
        let (place, stage, fingerprint) = note.map_or((None, None, None), |note| {
            (Some(note.place), note.stage, note.fingerprint)
        });
        let file = Self {
            path,
            from,
            written: Mutex::new(None),
            stage,
            fingerprint: Mutex::new(fingerprint),
        };
        (file, place)
    }

    /// Notes a place, if the last note is old enough or lacks the fingerprint.
    pub(crate) fn write<P: Serialize>(&self, place: &P) {
        let mut written = self.written.lock();
        let fingerprint = self.fingerprint();
        if written
            .is_some_and(|(time, had_fingerprint)| time.elapsed() < EVERY && had_fingerprint == fingerprint.is_some())
        {
            return;
        }
        *written = Some((Instant::now(), fingerprint.is_some()));
        let note = Note {
            from: self.from.clone(),
            place,
            stage: self.stage.clone(),
            fingerprint,
        };
        // Without a note the load goes on, and only an interruption would cost a new beginning.
        drop(replace(&self.path, &note));
    }

    pub(crate) fn fingerprint(&self) -> Option<SourceFingerprint> {
        self.fingerprint.lock().clone()
    }

    /// Forgets a load that has ended.
    pub(crate) fn end(&self) -> Result<(), TransferError> {
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(TransferError::file("remove", &self.path)(error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}
