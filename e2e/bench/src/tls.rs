//! TLS for a run: an authority, and one certificate for all members and clients. Both are made when the run begins.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::certificates::{Authority, Identity};
use althing_harness::command::run;
use althing_harness::error::Result;
use althing_harness::http::CALL_LIMIT;

/// The folder of the files.
#[derive(Clone, Debug)]
pub(super) struct Tls(PathBuf);

impl Tls {
    /// Makes the certificate for these addresses: those that members listen at, and those that connections come from.
    pub(super) fn create(folder: &Path, addresses: Vec<String>) -> Result<Self> {
        let folder = folder.join("tls");
        Authority::create(&folder, "althing bench")?.issue(&Identity {
            file: "bench".to_owned(),
            user: "bench".to_owned(),
            group: None,
            names: addresses,
        })?;
        Ok(Self(folder))
    }

    /// The certificate, its key and the authority.
    pub(super) fn files(&self) -> [PathBuf; 3] {
        ["bench.crt", "bench.key", "ca.crt"].map(|file| self.0.join(file))
    }

    /// Arguments with the files of the certificate, its key and the authority, for a program whose flags have these
    /// names.
    pub(super) fn arguments(&self, flags: [&str; 3]) -> Vec<String> {
        let files = self.files().map(|file| file.display().to_string());
        let pairs = flags.into_iter().zip(files);
        pairs.flat_map(|(flag, file)| [format!("--{flag}"), file]).collect()
    }

    /// Calls the admin API, as `http::call` does without TLS. curl does it.
    pub(super) fn call(
        &self,
        method: &str,
        addr: SocketAddr,
        path: &str,
        body: &str,
    ) -> std::result::Result<String, String> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*"])
            .args(["--max-time", &CALL_LIMIT.as_secs().to_string(), "--request", method])
            .args(["--header", "Content-Type: application/json", "--data-raw", body])
            .args(self.arguments(["cert", "key", "cacert"]))
            .arg(format!("https://{addr}{path}"));
        run(&mut curl).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_program_gets_the_same_files_under_its_own_names() {
        let folder = tempfile::tempdir().unwrap();
        let tls = Tls::create(folder.path(), vec!["127.0.0.1".to_owned()]).unwrap();
        let arguments = tls.arguments(["cert-file", "key-file", "trusted-ca-file"]);
        let (flags, files): (Vec<&String>, Vec<&String>) = arguments.iter().partition(|text| text.starts_with("--"));
        assert_eq!(flags, ["--cert-file", "--key-file", "--trusted-ca-file"]);
        assert_eq!(files.len(), 3);
        for file in files {
            let text = std::fs::read_to_string(file).unwrap();
            assert!(text.starts_with("-----BEGIN "), "{file}: {text}");
        }
    }
}
