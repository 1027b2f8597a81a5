//! Notes how far a load is, so that the same command goes on after an interruption.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use althing_backup::target::admin::AdminTarget;
use althing_backup::work::witness::Witness;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::local::files;
use crate::run::state_dir;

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
    stage: Option<NotedStage>,
    witness: Option<Witness>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NotedStage {
    pub(super) key: String,
    pub(super) id: u32,
}

/// The file about the load of one keyspace.
pub(super) struct Notes {
    path: PathBuf,
    from: String,
    /// When the last note was written, and whether it had a witness.
    written: Mutex<Option<(Instant, bool)>>,
    pub(super) skips_history: bool,
    pub(super) stage: Option<NotedStage>,
    pub(super) witness: Mutex<Option<Witness>>,
}

fn path(cluster: &str, keyspace: &str) -> PathBuf {
    state_dir("althing-loads").join(format!("{cluster}-{keyspace}.json"))
}

impl Notes {
    fn new<P>(path: PathBuf, from: String, note: Option<Note<P>>) -> (Notes, Option<P>) {
        let (place, skips_history, stage, witness) = note.map_or((None, true, None, None), |note| {
            (Some(note.place), note.skips_history, note.stage, note.witness)
        });
        (
            Notes {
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
    pub(super) fn exist(cluster: &str, keyspace: &str) -> bool {
        path(cluster, keyspace).exists()
    }

    /// As [`Notes::find`], for a staged load. That begins again if the note is damaged, or about other keys.
    pub(super) fn find_staged<P: DeserializeOwned>(cluster: &str, keyspace: &str, from: String) -> (Notes, Option<P>) {
        let path = path(cluster, keyspace).with_extension("staged.json");
        let note = files::read_json::<Note<P>>(&path, "the interrupted load")
            .ok()
            .flatten()
            .filter(|note| note.from == from);
        Notes::new(path, from, note)
    }

    /// Finds out how far an interrupted load of the keyspace is. `from` says where the keys come from: another place has
    /// other keys, and those that are loaded would stay.
    pub(super) async fn find<P: DeserializeOwned>(
        target: &mut AdminTarget,
        from: String,
    ) -> Result<(Notes, Option<P>), Error> {
        let path = path(&target.cluster().await?, &target.keyspace);
        let is_loading = target.status().await?.is_some_and(|status| status.loading);
        let note: Option<Note<P>> = if is_loading {
            files::read_json(&path, "the interrupted load, so that the keyspace has to be dropped")?
        } else {
            // They are about a keyspace that was loaded or dropped since then.
            files::remove(&path)?;
            None
        };
        if let Some(note) = note.as_ref().filter(|note| note.from != from) {
            return Err(Error::Data(format!(
                "keyspace {} is partly loaded from {}\n  go on with that, or load another one (--keyspace NAME)",
                target.keyspace, note.from
            )));
        }
        target.goes_on = note.is_some();
        Ok(Notes::new(path, from, note))
    }

    /// Notes a place, if the last note is old enough or lacks the witness.
    pub(super) fn write<P: Serialize>(&self, place: &P) {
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
        drop(files::write_json(&self.path, &note));
    }

    pub(super) fn witness(&self) -> Option<Witness> {
        self.witness.lock().clone()
    }

    /// Forgets a load that has ended.
    pub(super) fn end(&self) -> Result<(), Error> {
        files::remove(&self.path)
    }
}
