//! A port that is a Unix socket: a file, for programs on the same machine.
//!
//! Contract: as in etcd, the file has the permissions that the inherited umask leaves, and goes with the port. A process that is killed leaves
//! it behind, so the next one replaces it. The socket of a process that still listens, and any other file, stay as they are.

use crate::permissions;
use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};

/// Listens until it is dropped.
#[derive(Debug)]
pub(super) struct UnixPort {
    /// Dropped first: once this process does not listen any more, another one may replace the file.
    _file: SocketFile,
    listener: UnixListener,
}

#[derive(Debug)]
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // If it stays, the next process replaces it.
        let _ = fs::remove_file(&self.0);
    }
}

impl UnixPort {
    /// Makes the file, and listens.
    ///
    /// # Errors
    /// If there is another file or a process that listens, or if the file cannot be made.
    pub(super) async fn bind(path: &Path) -> io::Result<Self> {
        let listener = match UnixListener::bind(path) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                remove_abandoned(path).await?;
                UnixListener::bind(path)?
            }
            bound => bound?,
        };
        let port = Self {
            _file: SocketFile(path.to_owned()),
            listener,
        };
        permissions::open_socket(path)?;
        Ok(port)
    }

    /// The next connection.
    ///
    /// # Errors
    /// If none can be accepted.
    pub(super) async fn accept(&self) -> io::Result<UnixStream> {
        let (socket, _) = self.listener.accept().await?;
        Ok(socket)
    }
}

/// Removes the socket of a process that listens no more.
async fn remove_abandoned(path: &Path) -> io::Result<()> {
    // A file of another kind refuses connections too.
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        let reason = "there is a file of this name, and it is no socket";
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, reason));
    }
    match UnixStream::connect(path).await {
        Ok(_) => Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            "another process listens there",
        )),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener as Abandoned;

    #[tokio::test]
    async fn only_a_socket_without_a_listener_is_replaced_and_it_goes_with_its_port() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        // The file of a std listener outlives it, as that of a killed process does.
        drop(Abandoned::bind(&path).unwrap());
        let port = UnixPort::bind(&path).await.unwrap();
        let refused = UnixPort::bind(&path).await.unwrap_err();
        assert_eq!(refused.to_string(), "another process listens there");
        UnixStream::connect(&path).await.unwrap();
        drop(port);
        assert!(!path.exists());

        fs::write(&path, "notes").unwrap();
        let refused = UnixPort::bind(&path).await.unwrap_err();
        assert!(refused.to_string().contains("it is no socket"), "{refused}");
        assert_eq!(fs::read_to_string(&path).unwrap(), "notes");
    }
}
