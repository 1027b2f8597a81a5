//! A kube-apiserver has an incident: `e2e/sql/requests.json` says what its clients do before, during and after the ten minutes of
//! docs/use/sql.md. Here these take some seconds. At the end the history is compacted, as kube-apiserver would do.

use std::process::Command;
use std::time::Duration;

use althing_admin::retention::{Mark, RevisionAnswer, RevisionQuery};
use hyper::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::{BULK_KEYS, Check, LIMIT, fill, read, source};
use crate::apiserver::server::{Files, Server};
use crate::certificates;
use crate::command::{run, wait_until};
use crate::error::{Error, Result};
use crate::http;

/// Names of the folder with the backups, and of the file with their key.
pub(super) const BACKUPS: &str = "backups";
pub(super) const BACKUP_KEY: &str = "backups.key";
/// With so little, members note their revision every five seconds.
const RETENTION: Duration = Duration::from_secs(20 * 60);
/// Where the three shards begin.
const SPLIT_KEYS: [&str; 2] = ["/registry/d", "/registry/pods/shop/web-1"];

/// A method, a path and a body.
type Request = (String, String, Value);

#[derive(Deserialize)]
struct Requests {
    before: Vec<Request>,
    during: Vec<Request>,
    after: Vec<Request>,
}

pub(super) struct Incident<'a> {
    check: &'a Check<'a>,
    server: Server,
    runtime: Runtime,
}

fn json<T: serde::de::DeserializeOwned>(what: &str, text: &str) -> Result<T> {
    let what = what.to_owned();
    serde_json::from_str(text).map_err(|source| Error::Json { what, source })
}

impl<'a> Incident<'a> {
    /// Returns what the words of scripts stand for. The apiserver has ended then.
    pub(super) fn play(check: &'a Check<'a>) -> Result<Vec<(&'static str, String)>> {
        let requests: Requests = json("requests.json", &read(&source("requests.json"))?)?;
        check.member.lay_out(&[], Some(RETENTION))?;
        // The history begins with the empty keyspace.
        mark(check, 1)?;
        check.member.lay_out(&SPLIT_KEYS, Some(RETENTION))?;
        let runtime = Runtime::new().map_err(Error::io("start", "a runtime"))?;
        let files = Files::create(check.folder, check.programs.apiserver.clone())?;
        let server = Server::start(&files, &[check.member.endpoint()], &runtime)?;
        let incident = Self { check, server, runtime };
        let key = format!("{:064x}", crate::random_seed());
        certificates::write(&check.folder.join(BACKUP_KEY), &key)?;

        incident.send(&requests.before)?;
        incident.back_up(&[])?;
        let before = mark(check, revision(check)?)?;
        incident.send(&requests.during)?;
        let during = mark(check, revision(check)?)?;
        incident.send(&requests.after)?;
        incident.back_up(&["--changes"])?;
        let Self { server, runtime, .. } = incident;
        drop(server);
        check.etcdctl(&format!("compact --physical {}", revision(check)?))?;
        if check.etcdctl(&format!("get a --rev={}", during.revision)).is_ok() {
            return Err(Error::refused("clients see the retained history", "mend the member"));
        }
        let filled = runtime.block_on(async {
            let channel = tonic::transport::Endpoint::from_shared(check.member.url())?
                .connect()
                .await?;
            Ok::<_, Box<dyn std::error::Error>>(fill(channel, BULK_KEYS).await?)
        });
        filled.map_err(|error| Error::refused(error.to_string(), "run it again"))?;
        let time = |mark: Mark| {
            let mut date = Command::new("date");
            date.args(["--utc", &format!("--date=@{}", mark.time), "+%FT%TZ"]);
            run(&mut date).map(|text| text.trim().to_owned())
        };
        Ok(vec![
            ("2026-12-20T09:50:00Z", time(before)?),
            ("2026-12-20T10:00:00Z", time(during)?),
            ("{before}", before.revision.to_string()),
            ("{incident}", during.revision.to_string()),
            ("{folder}", check.path("")),
        ])
    }

    fn send(&self, requests: &[Request]) -> Result<()> {
        for (method, path, body) in requests {
            let method = Method::from_bytes(method.as_bytes()).unwrap_or_default();
            let content = match method {
                Method::PATCH => "application/merge-patch+json",
                _ => "application/json",
            };
            // The apiserver makes its namespaces, and serves a new resource, after a moment.
            wait_until("kube-apiserver takes a request", LIMIT, || {
                let client = &self.server.client;
                let sent = client.call_with(method.clone(), path, content, body.to_string().into());
                self.runtime.block_on(sent)
            })?;
        }
        Ok(())
    }

    fn back_up(&self, flags: &[&str]) -> Result<()> {
        let mut backup = Command::new(&self.check.programs.cli);
        backup.args([
            "backup",
            &self.check.path(BACKUPS),
            "--key-file",
            &self.check.path(BACKUP_KEY),
        ]);
        run(backup.args(self.check.cluster_flags()).args(flags)).map(drop)
    }
}

fn revision(check: &Check<'_>) -> Result<i64> {
    let answer: Value = json("the answer of etcdctl", &check.etcdctl("get a --write-out=json")?)?;
    Ok(answer["header"]["revision"].as_i64().unwrap_or_default())
}

/// Waits until the member has noted a revision.
fn mark(check: &Check<'_>, revision: i64) -> Result<Mark> {
    wait_until("the member notes its revision", LIMIT, || {
        let answer = http::call(
            "GET",
            check.member.admin(),
            &RevisionQuery::default().path("default"),
            "",
        )?;
        let noted: RevisionAnswer = serde_json::from_str(&answer).map_err(|error| error.to_string())?;
        noted
            .marks
            .into_iter()
            .find(|mark| mark.revision >= revision)
            .ok_or(answer)
    })
}
