//! Looks after the user root, whose password is in a file that the settings name.
//!
//! Until the cluster has the user, this member serves no client of the default keyspace. So a new cluster is never open, not even one that
//! takes the place of another whose volumes are lost.

use crate::service::keyspace::DefaultKeyspace;
use crate::service::local_member::LocalMember;
use althing_api::keyspace::Keyspace;
use althing_api::{LoginSettings, PASSWORD_BYTES_MAX, RootUser};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time between two looks at the file: that of the files of TLS.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The same until the cluster has the user: clients wait for that.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// The password in a file. Waits for the disk.
fn read(file: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(file);
    let text = text.map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    // Editors and `echo` end a file with a newline.
    let password = text.trim_end_matches(['\r', '\n']);
    if (1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
        Ok(password.to_owned())
    } else {
        let file = file.display();
        Err(format!(
            "{file} must have a password of 1 to {PASSWORD_BYTES_MAX} bytes"
        ))
    }
}

/// The password of the user root, as its file has it.
pub(crate) struct RootPassword {
    file: PathBuf,
    user: RootUser,
    /// The password that the user has.
    given: Option<String>,
}

impl RootPassword {
    /// Looks whether the file has a password. Needs tokio's multi-threaded runtime.
    ///
    /// # Errors
    /// If it has none.
    pub(crate) fn load(file: PathBuf, logins: LoginSettings) -> Result<Self, String> {
        tokio::task::block_in_place(|| read(&file))?;
        Ok(Self {
            file,
            user: RootUser::new(logins),
            given: None,
        })
    }

    /// Gives the user the password that the file has now.
    async fn give(&mut self, keyspace: &dyn Keyspace) -> Result<(), String> {
        let password = tokio::task::block_in_place(|| read(&self.file))?;
        if self.given.as_ref() != Some(&password) {
            let secured = self.user.secure(keyspace, &password).await;
            secured.map_err(|status| status.message().to_owned())?;
            self.given = Some(password);
        }
        Ok(())
    }

    /// Has the user keep the password of the file, until the task is aborted. Clients are served from the first success on.
    pub(crate) async fn keep(mut self, member: Arc<LocalMember>, mut default: DefaultKeyspace) {
        let (mut interval, mut told) = (FIRST_INTERVAL, String::new());
        loop {
            let keyspace = {
                let present = default.borrow_and_update();
                self.given.take_if(|_| present.has_changed());
                Arc::clone(&present)
            };
            match self.give(&*keyspace).await {
                Ok(()) => {
                    member.awaits_root.store(false, Ordering::Release);
                    interval = LOOK_INTERVAL;
                    told.clear();
                }
                Err(reason) if reason != told => {
                    tracing::info!(reason, "the user root does not have the password of its file yet");
                    told = reason;
                }
                Err(_) => {}
            }
            tokio::time::sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_what_a_file_has_before_the_end_of_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read_back = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            read(file.path()).ok()
        };
        assert_eq!(read_back("secret"), Some("secret".to_owned()));
        assert_eq!(read_back(" secret \r\n"), Some(" secret ".to_owned()));
        assert_eq!(read_back("\n"), None);
        assert_eq!(read_back(&"x".repeat(PASSWORD_BYTES_MAX + 1)), None);
    }
}
