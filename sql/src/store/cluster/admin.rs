//! What admin ports say of a keyspace: its shards, and which revision there was at a time. An etcd has no such port.

use super::connect::{Members, url};
use super::in_turn;
use super::routes::Shard;
use crate::error::Error;
use crate::store::marks::Marks;
use althing_admin::client::{AdminConnector, AdminError, AdminTimeouts};
use althing_admin::retention::{RevisionAnswer, RevisionQuery};
use althing_admin::text::read_key;
use althing_admin::{KeyspaceList, Partitioning, Problem, RevisionSource, ShardInfo, paths};
use bytes::Bytes;
use futures::StreamExt;
use std::time::Duration;

/// Time limit for an answer, which members have in memory.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The admin ports of members.
pub(super) struct Admins {
    connector: AdminConnector,
    urls: Vec<String>,
    keyspace: String,
}

impl Admins {
    /// Those that the command line names.
    pub(super) fn of(members: &Members) -> Result<Self, Error> {
        // The port has few places.
        let mut connector = members
            .admin_tls()?
            .admin_connector(|builder| builder.pool_max_idle_per_host(0))?;
        connector.timeouts = AdminTimeouts::all(ANSWER_TIMEOUT);
        Ok(Self {
            connector,
            urls: members.admin.iter().map(|address| url(address)).collect(),
            keyspace: members.keyspace().to_owned(),
        })
    }

    pub(super) async fn marks(&self) -> Result<Marks, Error> {
        if self.urls.is_empty() {
            return Err(Error::NoAdmin);
        }
        let answer = self.ask(&RevisionQuery::default().path(&self.keyspace)).await;
        marks(&answer.map_err(Error::NoMarks)?)
    }

    /// The shards in the order of their keys; `None`: they are not known, or have hash slots, which etcd's API cannot name.
    pub(super) async fn shards(&self) -> Option<Vec<Shard>> {
        let list: KeyspaceList = serde_json::from_slice(&self.ask(paths::KEYSPACES).await.ok()?).ok()?;
        let keyspace = list.keyspaces.iter().find(|found| found.name == self.keyspace)?;
        let shard = |info| shard(info, keyspace.source);
        let shards: Vec<Shard> = match keyspace.partitioning {
            Partitioning::Range { .. } => keyspace.shards.iter().map(shard).collect::<Option<_>>()?,
            Partitioning::Hash { .. } => return None,
        };
        let are_in_order = shards.is_sorted_by(|one, next| one.start < next.start);
        (are_in_order && !shards.is_empty()).then_some(shards)
    }

    /// The first answer. If it is a refusal, the other members would refuse too.
    async fn ask(&self, path: &str) -> Result<Bytes, String> {
        let mut causes = Vec::new();
        let mut calls = Vec::new();
        for url in &self.urls {
            calls.push(async move { (url, self.connector.at(url).read(path).await) });
        }
        let mut answers = in_turn(calls.into_iter());
        while let Some((url, answer)) = answers.next().await {
            match answer {
                Ok(answer) => return Ok(answer.into()),
                Err(AdminError::Refused { problem, .. }) => return Err(problem.message),
                Err(AdminError::Status { .. }) => return Err("--admin names another port".to_owned()),
                Err(AdminError::Silent { why, .. }) => causes.push(format!("{url}: {why}")),
            }
        }
        Err(causes.join("\n  "))
    }
}

fn shard(info: &ShardInfo, source: RevisionSource) -> Option<Shard> {
    let id = |id: &String| u64::from_str_radix(id, 16).ok();
    Some(Shard {
        start: read_key(&info.start).ok()?,
        leader: info.leader.as_ref().and_then(id),
        voters: info.voters.iter().filter_map(id).collect(),
        is_sequenced: source == RevisionSource::Sequenced,
    })
}

/// What an admin port answers: marks, or why there are none.
fn marks(answer: &[u8]) -> Result<Marks, Error> {
    if let Ok(Problem { message, .. }) = serde_json::from_slice(answer) {
        return Err(Error::NoMarks(message));
    }
    match serde_json::from_slice::<RevisionAnswer>(answer) {
        Ok(answer) => Ok(Marks(answer.marks)),
        Err(_) => Err(Error::NoMarks("--admin names another port".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_marks_the_reason_is_said() {
        let problem = r#"{"reason": "Conflict", "message": "it retains no history", "leader": null}"#;
        for (answer, expected) in [
            (problem, "it retains no history"),
            ("404 page not found", "another port"),
        ] {
            let error = marks(answer.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
