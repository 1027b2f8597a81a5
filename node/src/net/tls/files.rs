//! The files of TLS as they were read, and what is in them.

use crate::config::tls::CertificateFiles;
use althing_tls::RevocationList;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// What some files held at one moment, or why one could not be read. Without `Debug`: there are private keys among them.
#[derive(Clone, PartialEq, Eq, Default)]
pub(super) struct Contents(BTreeMap<PathBuf, Result<Vec<u8>, String>>);

impl Contents {
    /// Reads files. Waits for the disk.
    pub(super) fn read<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        let read = |path: &PathBuf| std::fs::read(path).map_err(|error| error.to_string());
        Self(paths.into_iter().map(|path| (path.clone(), read(path))).collect())
    }

    /// Files that are nowhere.
    pub(super) fn of<const N: usize>(files: [(&str, String); N]) -> Self {
        let files = files.map(|(path, text)| (PathBuf::from(path), Ok(text.into_bytes())));
        Self(files.into())
    }

    fn bytes(&self, path: &Path) -> Result<&[u8], String> {
        match self.0.get(path) {
            Some(Ok(bytes)) => Ok(bytes),
            Some(Err(error)) => Err(format!("cannot read {}: {error}", path.display())),
            None => Err(format!("{} was not read", path.display())),
        }
    }

    /// Whether a file is there, and has nothing in it.
    pub(super) fn is_empty(&self, path: &Path) -> bool {
        self.bytes(path).is_ok_and(<[u8]>::is_empty)
    }

    /// All PEM sections of one kind.
    fn sections<T: PemObject>(&self, path: &Path, kind: &str) -> Result<Vec<T>, String> {
        let bytes = self.bytes(path)?;
        if let Some(reason) = overlooked(bytes) {
            return Err(format!("{} has a section that {reason}", path.display()));
        }
        let found: Result<Vec<T>, _> = T::pem_slice_iter(bytes).collect();
        let found = found.map_err(|error| format!("{} is not PEM: {error}", path.display()))?;
        if found.is_empty() {
            return Err(format!("{} has no {kind} in PEM", path.display()));
        }
        Ok(found)
    }

    /// A certificate with its intermediate ones, and its key.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(super) fn certificate(
        &self,
        files: &CertificateFiles,
    ) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), String> {
        let chain = self.sections(&files.certificate, "certificate")?;
        let mut keys = self.sections(&files.key, "private key")?;
        Ok((chain, keys.swap_remove(0)))
    }

    /// The certificates of a bundle.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(super) fn authorities(&self, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
        self.sections(path, "certificate")
    }

    /// Revocation lists, in PEM or, as etcd takes them, in DER.
    ///
    /// # Errors
    /// Names the file that cannot be used.
    pub(super) fn revocation_lists(&self, path: &Path) -> Result<Vec<RevocationList>, String> {
        /// DER begins with the tag of a sequence, and PEM with text.
        const SEQUENCE: u8 = 0x30;
        let bytes = self.bytes(path)?;
        let lists = if bytes.first() == Some(&SEQUENCE) {
            vec![CertificateRevocationListDer::from(bytes.to_vec())]
        } else {
            self.sections(path, "revocation list")?
        };
        let lists: Result<Vec<_>, _> = lists.iter().map(|list| RevocationList::from_der(list)).collect();
        lists.map_err(|error| format!("{} has a revocation list that cannot be used: {error}", path.display()))
    }
}

/// Why a section would be passed over without a word, if one would. Without an authority its clients are locked out, and without a
/// revocation list those get in that it names.
fn overlooked(bytes: &[u8]) -> Option<&'static str> {
    const BEGIN: &[u8] = b"-----BEGIN ";
    let lines = bytes.split(|byte| b"\r\n".contains(byte));
    let mut sections = lines.filter_map(|line| {
        let at = line.windows(BEGIN.len()).rposition(|part| part == BEGIN)?;
        Some((at, &line[at + BEGIN.len()..]))
    });
    sections.find_map(|(at, label)| {
        if at > 0 {
            Some("does not begin at the start of a line; is there no newline at the end of the section before it?")
        } else if label.starts_with(b"TRUSTED CERTIFICATE") {
            Some("only OpenSSL can read; `openssl x509` writes it as an ordinary certificate")
        } else {
            None
        }
    })
}

#[cfg(test)]
impl Contents {
    pub(super) fn text(&self, path: &Path) -> Result<String, String> {
        let bytes = self.bytes(path)?;
        String::from_utf8(bytes.to_vec()).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::tls::testing::Authority;

    #[test]
    fn a_section_that_would_be_overlooked_makes_the_file_unfit() {
        let [old, new] = ["old", "new"].map(|name| Authority::new(name).0.pem());
        let read = |text: String| {
            let authorities = Contents::of([("bundle", text)]).authorities(Path::new("bundle"));
            authorities.map(|authorities| authorities.len())
        };
        assert_eq!(read(format!("{old}{new}")), Ok(2));
        assert_eq!(read(format!("The old one:\r\n{old}\r\nThe new one:\r\n{new}")), Ok(2));
        // `cat old.crt new.crt`, and the first one has no newline at its end.
        for (text, reason) in [
            (format!("{}{new}", old.trim_end()), "is there no newline"),
            (format!("{old}  {new}"), "is there no newline"),
            (
                format!("{old}{}", new.replace(" CERTIFICATE", " TRUSTED CERTIFICATE")),
                "only OpenSSL",
            ),
        ] {
            let refused = read(text).unwrap_err();
            assert!(refused.contains(reason), "{refused}");
        }
    }
}
