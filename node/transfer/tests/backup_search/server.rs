//! The S3 server that all sequences share: MinIO, on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use althing_launcher::{Addresses, Process, bound};
use serde_json::json;

use crate::LIMIT;

pub(crate) const BUCKET: &str = "backups";
/// Both the key id and the secret.
pub(crate) const KEY: &str = "dummy-credentials";

pub(crate) struct S3Server {
    pub(crate) address: SocketAddr,
    _process: Process,
}

impl S3Server {
    /// Its bucket needs no signature, because it would refuse those of a clock that is days ahead.
    pub(crate) fn start(folder: &Path) -> Self {
        let program = env::var_os("MINIO").expect("MINIO names the server's program");
        let address = Addresses::reserve(Ipv4Addr::LOCALHOST).unwrap().client;
        fs::create_dir(folder).unwrap();
        let mut command = bound();
        command.arg(program).args(["server", &format!("--address={address}")]);
        command.arg(folder.join("data")).env("HOME", folder).envs([
            ("MINIO_ROOT_USER", KEY),
            ("MINIO_ROOT_PASSWORD", KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_SCANNER_SPEED", "slowest"),
        ]);
        let mut process = Process::start(&mut command, &folder.join("log")).unwrap();
        let resources = [format!("arn:aws:s3:::{BUCKET}"), format!("arn:aws:s3:::{BUCKET}/*")];
        let everybody = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources});
        let policy = json!({"Version": "2012-10-17", "Statement": [everybody]});
        process.wait_until(LIMIT, || put(address, "", "")).unwrap();
        put(address, "?policy=", &policy.to_string()).unwrap();
        Self {
            address,
            _process: process,
        }
    }
}

fn put(address: SocketAddr, query: &str, body: &str) -> Result<(), String> {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--noproxy", "*", "-X", "PUT", "--data", body]);
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &[KEY; 2].join(":")]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
    let output = curl.arg(format!("http://{address}/{BUCKET}{query}")).output().unwrap();
    output.status.success().then_some(()).ok_or(format!("{output:?}"))
}
