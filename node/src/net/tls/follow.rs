//! Keeps what is made of files up to date.
//!
//! Contract: files of one group are taken together or not at all, and only when they have not changed since the look before: whatever
//! replaces them may do so one by one, or write a file in parts. What is compared is the content, so it does not matter whether a file was
//! written anew, or a link leads elsewhere (as Kubernetes does it).

use crate::net::tls::files::Contents;
use parking_lot::RwLock;
use std::path::PathBuf;
use std::sync::Arc;

/// What was made last.
pub(crate) struct Latest<T>(RwLock<Arc<T>>);

impl<T> Latest<T> {
    pub(super) fn new(value: T) -> Self {
        Self(RwLock::new(Arc::new(value)))
    }

    pub(super) fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.read())
    }

    pub(super) fn set(&self, value: T) {
        *self.0.write() = Arc::new(value);
    }
}

/// What was made of files.
pub(super) struct Made<T> {
    pub(super) value: T,
    /// Why others will not accept it, as far as that is certain.
    pub(super) flaw: Option<String>,
}

/// Puts what was read in the place of what is in use, or says why not.
type Take = dyn Fn(&Contents, &Contents) -> Result<(), String> + Send + Sync;

/// Files that belong together.
pub(super) struct FileGroup {
    /// What they are for.
    purpose: &'static str,
    paths: Vec<PathBuf>,
    /// What they held at the last look.
    read: Contents,
    /// What is in use.
    used: Contents,
    /// The log says why `read` is not.
    told: bool,
    take: Box<Take>,
}

/// Reads files, and makes something of them now and when [`FileGroup::look`] finds others. What others will not accept is used only if the
/// same is true of what was there before: a member may be alone, or its clock wrong, and it must start all the same.
///
/// # Errors
/// If nothing can be made of them now.
pub(super) fn follow<T: Send + Sync + 'static>(
    purpose: &'static str,
    paths: Vec<PathBuf>,
    make: impl Fn(&Contents) -> Result<Made<T>, String> + Send + Sync + 'static,
) -> Result<(Arc<Latest<T>>, FileGroup), String> {
    let read = Contents::read(&paths);
    let Made { value, flaw } = make(&read)?;
    tell(purpose, flaw);
    let latest = Arc::new(Latest::new(value));
    let kept = Arc::clone(&latest);
    let take = move |read: &Contents, used: &Contents| {
        let Made { value, flaw } = make(read)?;
        if let Some(flaw) = &flaw
            && make(used).is_ok_and(|used| used.flaw.is_none())
        {
            return Err(flaw.clone());
        }
        tell(purpose, flaw);
        kept.set(value);
        Ok(())
    };
    let group = FileGroup {
        purpose,
        paths,
        used: read.clone(),
        read,
        told: false,
        take: Box::new(take),
    };
    Ok((latest, group))
}

fn tell(purpose: &str, flaw: Option<String>) {
    if let Some(reason) = flaw {
        tracing::warn!(purpose, reason, "others will not accept the certificate of this member");
    }
}

impl FileGroup {
    /// Takes the files if they have changed. Waits for the disk.
    pub(super) fn look(&mut self) {
        let read = Contents::read(&self.paths);
        if read != self.read {
            (self.read, self.told) = (read, false);
            return;
        }
        if read == self.used {
            return;
        }
        let purpose = self.purpose;
        match (self.take)(&read, &self.used) {
            Ok(()) => {
                self.used = read;
                tracing::info!(purpose, "the files of TLS have changed; new connections use them");
            }
            // Tried again with each look: by this machine's clock, a new certificate may be valid in a moment only.
            Err(reason) => {
                if !std::mem::replace(&mut self.told, true) {
                    tracing::warn!(
                        purpose,
                        reason,
                        "the files of TLS have changed and cannot be used; new connections use what was there before"
                    );
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    /// The text of a file. One that begins with `old` will not be accepted, and an empty one makes no sense.
    fn made(read: &Contents, path: &Path) -> Result<Made<String>, String> {
        let value = read.text(path)?;
        if value.is_empty() {
            return Err("empty".to_owned());
        }
        let flaw = value.starts_with("old").then(|| "old".to_owned());
        Ok(Made { value, flaw })
    }

    struct Followed {
        dir: tempfile::TempDir,
        latest: Arc<Latest<String>>,
        group: FileGroup,
    }

    impl Followed {
        fn new(text: &str) -> Result<Self, String> {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("certificate");
            fs::write(&path, text).unwrap();
            let (latest, group) = follow("tests", vec![path.clone()], move |read| made(read, &path))?;
            Ok(Self { dir, latest, group })
        }

        /// What is in use after one look at a new text.
        fn look_at(&mut self, text: &str) -> String {
            fs::write(self.dir.path().join("certificate"), text).unwrap();
            self.look()
        }

        fn look(&mut self) -> String {
            self.group.look();
            self.latest.get().to_string()
        }
    }

    #[test]
    fn files_that_change_are_taken_once_they_stay_the_same_and_make_sense() {
        assert!(Followed::new("").is_err());
        let mut followed = Followed::new("1").unwrap();
        assert_eq!(followed.look_at("2, in par"), "1");
        assert_eq!(followed.look_at("2, in parts"), "1");
        assert_eq!(followed.look(), "2, in parts");
        // What stays wrong is told, and what was there before stays in use.
        assert_eq!(followed.look_at(""), "2, in parts");
        assert!(!followed.group.told);
        assert_eq!(followed.look(), "2, in parts");
        assert!(followed.group.told);
        fs::remove_file(followed.dir.path().join("certificate")).unwrap();
        assert_eq!([followed.look(), followed.look()], ["2, in parts", "2, in parts"]);
        followed.look_at("3");
        assert_eq!(followed.look(), "3");
    }

    #[test]
    fn what_others_will_not_accept_replaces_only_what_they_accept_as_little() {
        let mut followed = Followed::new("old 1").unwrap();
        for (text, used) in [("old 2", "old 2"), ("3", "3"), ("old 4", "3"), ("5", "5")] {
            followed.look_at(text);
            assert_eq!(followed.look(), used, "{text}");
        }
    }
}
