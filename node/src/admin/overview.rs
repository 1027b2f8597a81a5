//! All members and shards at one look. This member asks the others, because a page behind a port-forward reaches no other.

use super::Context;
use super::activity::of_this_member;
use super::health::node_status;
use super::layout::{observe, view_of};
use super::layout_view::{ObservedGroups, lags, loads};
use super::splits::Suggestions;
use crate::diagnostics::descriptions::{Describer, Question, Unsaid};
use crate::platform::member::Member;
use crate::service::connection_report::ConnectionReport;
use althing_admin::activity::Activity;
use althing_admin::host_names::HostNames;
use althing_admin::overview::{ClusterRole, MemberOverview, Overview, ShardLoad};
use althing_admin::{LayoutStatus, NodeStatus, paths};
use althing_api::OneLook;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::member_info::MemberInfo;
use async_trait::async_trait;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Members that are asked for one look. The largest cluster has fewer.
const ASKED_MAX: usize = 1_024;

/// Looks that requests share: each asks all members.
#[derive(Default)]
pub(crate) struct Looks {
    overview: OneLook<Arc<Overview>>,
    pub(super) activity: OneLook<Arc<Activity>>,
    pub(super) host_names: OneLook<Arc<HostNames>>,
    pub(super) splits: Suggestions,
    /// One comparison at a time: each takes up to a MiB for each member, and callers need no certificate.
    pub(super) why: tokio::sync::Mutex<()>,
}

/// The shards, as one member sees them.
#[derive(Serialize, Deserialize)]
struct Shards {
    layout: LayoutStatus,
    loads: Vec<ShardLoad>,
    lags: BTreeMap<String, u64>,
}

fn shards(context: &Context, groups: ObservedGroups) -> Shards {
    let (shard_map, observed) = (context.shard_maps.current(), context.scheduler.seen());
    Shards {
        layout: view_of(context, &shard_map.state, &shard_map.tenants, groups).layout(),
        loads: loads(&observed),
        lags: lags(&observed),
    }
}

#[async_trait]
impl Describer for Context {
    async fn describe(&self, question: Question) -> Bytes {
        let json = match question {
            Question::Status => serde_json::to_vec(&node_status(self, Vec::new())),
            Question::Layout => serde_json::to_vec(&shards(self, observe(self).await)),
            Question::Activity => serde_json::to_vec(&of_this_member(self)),
            Question::Connections => {
                serde_json::to_vec(&ConnectionReport::of(&self.member, &self.shard_maps.current()))
            }
            Question::HostNames => serde_json::to_vec(&super::host_names::of_this_member(self)),
            Question::ErasedVersion => {
                serde_json::to_vec(&self.member.erased_version.load(std::sync::atomic::Ordering::Acquire))
            }
            Question::Takeover => serde_json::to_vec(&self.member.takeover.status()),
            Question::TakeoverCheck => serde_json::to_vec(&self.member.takeover.check()),
            Question::Disruption(id) => serde_json::to_vec(&super::disruption::impacts(self, MemberId(id))),
            Question::History(query) => serde_json::to_vec(&self.member.recorder.history(&query)),
        };
        json.expect("invariant: numbers, strings and lists always serialise")
            .into()
    }
}

/// Asks members, all at the same time. Those beyond [`ASKED_MAX`] are left out.
pub(super) async fn ask_all<T>(
    context: &Context,
    members: impl IntoIterator<Item = MemberId>,
    question: Question,
) -> BTreeMap<MemberId, Result<T, Unsaid>>
where
    T: DeserializeOwned + Send + 'static,
{
    let ask = |platform, member| async move { question.ask(&platform, member).await };
    ask_each(context, members, ask).await
}

/// The same with several questions for each.
pub(super) async fn ask_each<F>(
    context: &Context,
    members: impl IntoIterator<Item = MemberId>,
    ask: impl Fn(Member, MemberId) -> F,
) -> BTreeMap<MemberId, F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for member in members.into_iter().take(ASKED_MAX) {
        let answer = ask(context.layer.platform.clone(), member);
        asked.spawn(async move { (member, answer.await) });
    }
    let mut answers = BTreeMap::new();
    while let Some(ended) = asked.join_next().await {
        // One that panicked counts as silent.
        answers.extend(ended.ok());
    }
    answers
}

/// The members, without what they say of themselves.
pub(super) fn members(context: &Context) -> BTreeMap<MemberId, MemberOverview> {
    let node = &context.member.node;
    let member = |id: MemberId, name, role| MemberOverview {
        id: id.to_string(),
        name,
        role,
        lag: None,
        answers: false,
        status: None,
        problem: None,
    };
    let mut members = BTreeMap::new();
    if let Some(store) = context.member.stores.get(GroupId::META) {
        let (config, soft) = (store.applied().config, context.member.status.soft(GroupId::META));
        let leader = soft.and_then(|soft| soft.leader);
        for (id, info) in store.members() {
            let info = MemberInfo::decode(&info);
            if info.is_awaited(id) {
                continue;
            }
            let role = if leader == Some(id) {
                ClusterRole::Leader
            } else if info.is_non_voter(id, &config) {
                ClusterRole::NonVoter
            } else if config.learners.contains(&id) {
                ClusterRole::Learner
            } else {
                ClusterRole::Voter
            };
            members.insert(id, member(id, info.name, Some(role)));
        }
    }
    // It belongs to no cluster yet, or not any more.
    let this = || member(node.me, node.advertised.name.clone(), None);
    members.entry(node.me).or_insert_with(this);
    members
}

/// The shards as the leader of the cluster sees them, or else as this member does; and the id of the member that sees them so.
async fn find_shards(context: &Context, leader: MemberId) -> (String, Shards) {
    for member in [leader, context.member.node.me] {
        if let Ok(seen) = Question::Layout.ask(&context.layer.platform, member).await {
            return (member.to_string(), seen);
        }
    }
    // The event loop of this member does not answer either. The shard map needs none.
    (String::new(), shards(context, ObservedGroups::default()))
}

async fn look(context: Context) -> Arc<Overview> {
    let me = context.member.node.me;
    let soft = context.member.status.soft(GroupId::META);
    let leader = soft.and_then(|soft| soft.leader).unwrap_or(me);
    let mut members = members(&context);
    let ids: Vec<MemberId> = members.keys().copied().collect();
    let (statuses, (layout_from, seen)) = tokio::join!(
        ask_all::<NodeStatus>(&context, ids, Question::Status),
        find_shards(&context, leader)
    );
    for (id, member) in &mut members {
        member.lag = seen.lags.get(&member.id).copied();
        member.answers = matches!(statuses.get(id), Some(Ok(_) | Err(Unsaid::OtherRelease)));
        (member.status, member.problem) = match statuses.get(id) {
            Some(Ok(status)) => (Some(status.clone()), None),
            Some(Err(unsaid)) => (None, Some(unsaid.to_string())),
            None => (None, Some(format!("only {ASKED_MAX} members are asked"))),
        };
    }
    Arc::new(Overview {
        asked: me.to_string(),
        layout_from,
        members: members.into_values().collect(),
        layout: seen.layout,
        loads: seen.loads,
    })
}

/// All members and shards, as far as they answer; the member that is asked asks the others
#[utoipa::path(get, path = paths::OVERVIEW, responses((status = 200, description = "the members and shards", body = Overview)))]
pub(super) async fn overview(State(context): State<Context>) -> Response {
    let overview = context.looks.overview.share(|| look(context.clone())).await;
    Json(&*overview).into_response()
}
