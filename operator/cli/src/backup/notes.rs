//! Notes how far a load is, so that the same command goes on after an interruption.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use althing_backup::target::admin::AdminTarget;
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
}

/// The file about the load of one keyspace.
pub(super) struct Notes {
    path: PathBuf,
    from: String,
    written: Mutex<Option<Instant>>,
}

async fn path(target: &AdminTarget) -> Result<PathBuf, Error> {
    let cluster = target.cluster().await?;
    Ok(state_dir("althing-loads").join(format!("{cluster}-{}.json", target.keyspace)))
}

impl Notes {
    /// Forgets an interrupted load, whose keyspace is to be dropped.
    pub(super) async fn forget(target: &AdminTarget) -> Result<(), Error> {
        let notes = Notes {
            path: path(target).await?,
            from: String::new(),
            written: Mutex::new(None),
        };
        notes.end()
    }

    /// Finds out how far an interrupted load of the keyspace is. `from` says where the keys come from: another place has
    /// other keys, and those that are loaded would stay.
    pub(super) async fn find<P: DeserializeOwned>(
        target: &mut AdminTarget,
        from: String,
    ) -> Result<(Notes, Option<P>), Error> {
        let path = path(target).await?;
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
        let notes = Notes {
            path,
            from,
            written: Mutex::new(None),
        };
        Ok((notes, note.map(|note| note.place)))
    }

    /// Notes a place, if the last note is old enough.
    pub(super) fn write<P: Serialize>(&self, place: &P) {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        if written.is_some_and(|written| written.elapsed() < EVERY) {
            return;
        }
        *written = Some(Instant::now());
        let from = self.from.clone();
        // Without a note the load goes on, and only an interruption would cost a new beginning.
        drop(files::write_json(&self.path, &Note { from, place }));
    }

    /// Forgets a load that has ended.
    pub(super) fn end(&self) -> Result<(), Error> {
        files::remove(&self.path)
    }
}
