//! Requests by which a member asks the others for their status, so that the admin page of each member shows all members.
//!
//! The questions are JSON among the commands about replicas (`althing_routing::rpc::replica_command`). A member whose release does not know a
//! question says so, as with an unknown command.

use crate::platform::member::Member;
use althing_admin::history::HistoryQuery;
use althing_raft::ids::MemberId;
use althing_routing::platform::Rpc;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use async_trait::async_trait;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a person waits for a member that does not answer: longer than a round trip around the world, short enough for a page that shows
/// the others meanwhile.
const PATIENCE: Duration = Duration::from_secs(1);

/// What a member may be asked to describe.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Itself, without its shards.
    Status,
    /// Keyspaces and shards, as it sees them.
    Layout,
    /// What its clients do.
    Activity,
    /// What it remembers of a time.
    History(HistoryQuery),
    /// How far its takeover of etcd's data is.
    Takeover,
    /// Whether that data is within its limits.
    TakeoverCheck,
    /// What a disruption of the member with this id does to its shards.
    Disruption(u64),
    /// Its clients' connections.
    Connections,
    /// The host names by which they reach the default keyspace.
    HostNames,
    /// The version of the map whose dropped keyspaces this process has erased from its files.
    ErasedVersion,
}

/// A question as it is sent.
#[derive(Serialize, Deserialize)]
enum Sent {
    Describe(Question),
}

/// Why a member does not say what it was asked.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Unsaid {
    /// It gives no answer.
    #[error("{0}")]
    Silent(String),
    /// It does not know the question, or answers it in another way.
    #[error("it runs a version that does not support this request")]
    OtherRelease,
}

/// Describes this member, or what it sees.
#[async_trait]
pub(crate) trait Describer: Send + Sync + 'static {
    /// The answer in JSON. The caller knows its type.
    async fn describe(&self, question: Question) -> Bytes;
}

impl Question {
    /// The question in a request of another member; `None` if it is a command.
    #[must_use]
    pub(crate) fn read(json: &[u8]) -> Option<Self> {
        let Sent::Describe(question) = serde_json::from_slice::<Sent>(json).ok()?;
        Some(question)
    }

    fn write(self) -> Bytes {
        let json = serde_json::to_vec(&Sent::Describe(self)).expect("invariant: names and numbers always serialise");
        json.into()
    }

    /// Asks a member, which may be this one.
    ///
    /// # Errors
    /// If it does not say it within a second.
    pub(crate) async fn ask<T: DeserializeOwned>(self, platform: &Member, member: MemberId) -> Result<T, Unsaid> {
        let asked = platform
            .call(member, ShardRequest::Control(self.write()), PATIENCE)
            .await;
        let ShardResponse::Control(json) = asked.map_err(|error| Unsaid::Silent(error.to_string()))? else {
            return Err(Unsaid::Silent("it is starting, or going down".to_owned()));
        };
        serde_json::from_slice(&json).map_err(|_| Unsaid::OtherRelease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_admin::NodeStatus;
    use althing_admin::activity::Activity;
    use althing_routing::rpc::replica_command::{ReplicaCommand, ReplicaReport};
    use std::collections::BTreeMap;

    #[test]
    fn a_question_is_read_back_and_no_command_is_taken_for_one() {
        for question in [Question::Status, Question::Layout, Question::Activity] {
            let sent = question.write();
            assert_eq!(Question::read(&sent), Some(question));
            assert!(serde_json::from_slice::<ReplicaCommand>(&sent).is_err());
        }
        let known = BTreeMap::from([(1, 2)]);
        let command = serde_json::to_vec(&ReplicaCommand::Observe { known }).unwrap();
        assert_eq!(Question::read(&command), None);
    }

    #[test]
    fn the_answer_of_a_release_that_does_not_know_a_question_is_no_description() {
        let refusal = serde_json::to_vec(&ReplicaReport::No("not understood".to_owned())).unwrap();
        assert!(serde_json::from_slice::<NodeStatus>(&refusal).is_err());
        assert!(serde_json::from_slice::<Activity>(&refusal).is_err());
    }
}
