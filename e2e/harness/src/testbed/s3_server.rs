//! A real S3 server, MinIO, on the control machine. It speaks HTTPS, with a CA of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Testbed;
use super::control::API_LIMIT;
use super::layout::CONTROL;
use crate::certificates::{Authority, Identity};
use crate::command::{run, wait_until};
use crate::error::{Error, Result};
use crate::prebuilt::MINIO;
use crate::process::ProcessId;

const PORT: u16 = 9000;

/// The server. It ends with this value.
#[derive(Debug)]
pub struct S3Server {
    /// Its URL, for pods too.
    pub endpoint: String,
    /// The file with its CA's certificate.
    pub ca: PathBuf,
    process: ProcessId,
}

impl S3Server {
    /// Its one bucket.
    pub const BUCKET: &str = "backups";
    /// Both the key id and the secret. Only the test bed reaches the server.
    pub const KEY: &str = "dummy-credentials";

    /// Sends a signed request for the bucket, and returns the response's body.
    ///
    /// # Errors
    /// The server refuses it.
    pub fn request(&self, testbed: &Testbed, method: &str, query: &str) -> Result<String> {
        run(&mut self.curl(testbed, method, query)?)
    }

    /// Writes a file as the object of this key.
    ///
    /// # Errors
    /// The server refuses it.
    pub fn upload(&self, testbed: &Testbed, file: &Path, key: &str) -> Result<()> {
        let mut curl = self.curl(testbed, "PUT", &format!("/{key}"))?;
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--upload-file"]);
        run(curl.arg(file)).map(drop)
    }

    fn curl(&self, testbed: &Testbed, method: &str, query: &str) -> Result<Command> {
        let mut curl = testbed.command("curl")?;
        curl.args([
            "-fsS",
            "--noproxy",
            "*",
            "-X",
            method,
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
        ]);
        curl.arg("--user")
            .arg([Self::KEY; 2].join(":"))
            .arg("--cacert")
            .arg(&self.ca);
        curl.arg(format!("{}/{}{query}", self.endpoint, Self::BUCKET));
        Ok(curl)
    }
}

impl Testbed {
    /// Starts the server, with an empty bucket.
    ///
    /// # Errors
    /// MinIO is not set up, or does not start.
    pub fn s3_server(&self) -> Result<S3Server> {
        let directory = self.folder.path(&format!("s3-{}", std::process::id()));
        Authority::create(&directory, "S3 of the bed")?.issue(&Identity {
            file: "public".to_owned(),
            user: "minio".to_owned(),
            group: None,
            names: vec![CONTROL.to_string()],
        })?;
        let key = directory.join("private.key");
        fs::rename(directory.join("public.key"), &key).map_err(Error::io("create", &key))?;
        let args = [
            format!("MINIO_ROOT_USER={}", S3Server::KEY),
            format!("MINIO_ROOT_PASSWORD={}", S3Server::KEY),
            "MINIO_UPDATE=off".to_owned(),
            "MINIO_BROWSER=off".to_owned(),
            format!("HOME={}", directory.display()),
            MINIO.path("minio")?.display().to_string(),
            "server".to_owned(),
            format!("--address={CONTROL}:{PORT}"),
            format!("--certs-dir={}", directory.display()),
            directory.join("data").display().to_string(),
        ];
        let (mut control, log) = (self.control()?.clone(), self.folder.log("minio"));
        let server = S3Server {
            endpoint: format!("https://{CONTROL}:{PORT}"),
            ca: directory.join("ca.crt"),
            process: control.start("minio", &log, &self.record.path, Path::new("/usr/bin/env"), &args)?,
        };
        wait_until("MinIO creates the bucket", API_LIMIT, || {
            server.request(self, "PUT", "").map_err(|error| error.to_string())
        })?;
        Ok(server)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // If it fails, the process ends with its machine.
        drop(self.process.kill());
    }
}
