//! How members that are started with the same list form one cluster by themselves, as etcd's do with `--initial-cluster`.
//!
//! # Protocol
//!
//! 1. *Listen.* An empty node first hears whether members of a cluster look for another member at its address. If so, its volume is new and
//!    the cluster is not, and the node ends. No other founder counts on it before it has listened.
//! 2. *Hold.* It asks all other addresses of its list which member is there. Once all have answered, it knows the founders: the volumes at
//!    the listed addresses. If none of them is in a cluster, it writes the first log, which is the same at all founders and names them as
//!    voters. The id of the cluster follows from that log. The volume does not name the cluster yet.
//! 3. *Found.* Once all founders hold the same first log, each of them names the cluster and starts. No founder is the first, and none tells
//!    another what to do. A majority of them elects a leader.
//!
//! So as soon as one founder is in the cluster, all others can follow, and do: when they see it there, or when it calls them. From then on a
//! majority is enough, as in etcd. Before, nothing is final: members with different lists hold different first logs, say so, and begin anew
//! with the right list.
//!
//! # Without all members
//!
//! When the same majority of the list has answered for `ABSENT_TIME`, each of them *proposes* the cluster of just these founders. Once all of
//! them propose it, or one holds it, a founder holds it too. That is a *pledge*: its volume never holds another first log. They begin when all
//! have pledged. Two majorities share a volume, so no two clusters serve unless a volume is lost. The first log invites the absent members,
//! which join as after `MemberAdd`, each with the id of its own volume.
//!
//! Emptied volumes that no old member answers or calls cannot tell that this is not their first start, so this needs
//! [`FormationRules::allows_majority`]. Their cluster has another id: a survivor never mixes with it, and keeps its data.
//!
//! # Why all members together never form a second cluster
//!
//! *A volume is in one cluster only*, because it stores the cluster's id, and a lost volume comes back with another member id. So nothing
//! changes for a cluster that exists: each node that starts with its volume goes on in it, whatever its list says.
//!
//! *While the members are those of the list*, there is none, whatever is lost, delayed or cut off. Suppose that cluster 1 acknowledged a write
//! with the majority M, and that later a majority of cluster 2 serves. Both are more than half of the same list, so they meet at an address.
//! There, a volume of M was lost, and a new one founded cluster 2. It wrote the first log after all others had answered that they are in no
//! cluster, and that was after the write. So each other volume of M was lost too: it would have named cluster 1. Therefore cluster 2 serves
//! only if all copies of the write are lost anyway.
//!
//! *Once clients have added and removed members*, the two majorities need not meet, and only the first step prevents a second cluster. It does
//! as long as a member of the first one runs that counts on a listed address and reaches it. It does not if all such members are down or cut
//! off while the listed nodes start with empty volumes, nor if the cluster has none of the listed members any more. The same holds for a list
//! with one name whose cluster has grown.
//!
//! *A volume that is set back* to an older copy of itself has forgotten what it promised. Nothing here or in Raft makes up for that.
//!
//! `decide/tests.rs` tries this with members that start, crash, lose volumes and change their lists in any order.
//!
//! # What it costs
//!
//! The first start takes seconds longer than etcd's, because all listen first. A founder that stops in step 2 or 3 is waited for.
//!
//! A founder goes by answers that are moments old. If another one loses its volume in these moments, the rest may hold the first log of another
//! cluster by the time that the founder names this one, and be too few for a majority. No write was acknowledged then. The nodes say which member
//! is in which cluster, and a person decides.

mod decide;

use crate::config::InitialCluster;
use crate::join::{JoinError, Joiner, Way, first_log};
use crate::node_info::NodeInfo;
use crate::transport::Transport;
use crate::transport::handshake::Place;
use althing_shard::frame::Hello;
use decide::{Decision, Own, Plan, Seen, decide, invitation_of};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Between two rounds of questions: they are small, and clients wait for the cluster.
const INTERVAL: Duration = Duration::from_millis(100);
/// Longest time that a listed member may take to answer: four round trips between any two places on earth, and a retransmission.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an empty node listens for members that look for its predecessor: they call every second, and a call that was lost while the
/// machine was down is repeated by the kernel after another one.
const LISTEN_TIME: Duration = Duration::from_millis(2_500);
/// The same where only members on this machine can call: none of their calls is lost. They call every second, and the rest is for a slow one.
const LOCAL_LISTEN_TIME: Duration = Duration::from_millis(1_500);
/// How long a majority waits for the other listed members, which may be starting too, and may have a cluster.
const ABSENT_TIME: Duration = Duration::from_secs(5);
/// How long a node that sees a cluster waits for the call that invites it: its own name may have to reach the DNS first.
const INVITATION_TIME: Duration = Duration::from_secs(35);

/// After this long, a formation does not just wait for members that start at the same time.
const ADVICE_TIME: Duration = Duration::from_secs(10);

/// How the listed members form their cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormationRules {
    /// A majority is enough, as in etcd.
    pub(crate) allows_majority: bool,
    /// This member's name in the list, if that is another than its own.
    pub(crate) listed_name: Option<String>,
    /// The ids by which clients know the members already, by name.
    pub(crate) listed_ids: BTreeMap<String, u64>,
    /// What to do if others do not come or agree. The log warns of it once.
    pub(crate) advice: Option<&'static str>,
    /// Set if the node may have writes that a cluster without it lacks. It never joins such a cluster, and ends with this remedy.
    pub(crate) remedy_if_left_out: Option<&'static str>,
}

/// Why a node forms no cluster.
#[derive(Debug, thiserror::Error)]
pub enum FormationError {
    /// Its volume is new, and its place in a cluster is taken by the volume that was there before.
    #[error(
        "member {name} has already been bootstrapped: cluster {cluster:016x} looks for member {member:016x} at its address, and this volume is \
         empty. Put the volume back, or replace the member: `etcdctl member remove {member:x}`, `etcdctl member add {name} --peer-urls=…`, \
         and start it with --initial-cluster-state=existing. If the address belonged to another cluster before, remove the member there"
    )]
    Replaced {
        /// Its name.
        name: String,
        /// The cluster.
        cluster: u64,
        /// The member that was there.
        member: u64,
    },
    /// Another member of the list is in a cluster that does not know this volume.
    #[error(
        "member {name} has already been bootstrapped, or is new: {other} belongs to cluster {cluster:016x}, which does not know this empty volume. \
         To add it, use `etcdctl member add {name} --peer-urls=…` and start it with --initial-cluster-state=existing. If that cluster never \
         served, empty the data directories of all its members"
    )]
    Late {
        /// Its name.
        name: String,
        /// The other member.
        other: String,
        /// The cluster of the other member.
        cluster: u64,
    },
    /// The volume cannot store the cluster.
    #[error("cannot begin the cluster: {0}")]
    Join(String),
}

impl From<JoinError> for FormationError {
    fn from(error: JoinError) -> Self {
        Self::Join(error.to_string())
    }
}

/// Forms the cluster of a node that was started with a list.
pub(crate) struct Formation {
    pub(crate) initial: InitialCluster,
    pub(crate) rules: FormationRules,
    pub(crate) node: Arc<NodeInfo>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) joiner: Arc<Joiner>,
}

impl Formation {
    /// Ends when the node is in a cluster. Does nothing if its volume names one.
    ///
    /// # Errors
    /// If it must not found one, or cannot.
    pub(crate) async fn run(&self) -> Result<(), FormationError> {
        let name = self.listed_name();
        let (mut present, mut present_since) = (Vec::new(), Instant::now());
        let (mut has_seen_cluster, mut late_since) = (false, None);
        let mut quiet_since = Instant::now();
        let mut told = String::new();
        let (began, mut advice) = (Instant::now(), self.rules.advice);
        while self.node.cluster().is_none() {
            let listened = quiet_since.elapsed() >= self.listen_time();
            self.joiner.set_listened(listened);
            let seen = self.look().await;
            // After the answers, so that nothing is decided against a call that came meanwhile.
            let doubt = match self.joiner.take_sought() {
                Some(call) => self.look_into(&call).await?,
                None => None,
            };
            if self.joiner.way() == Way::Invited {
                tokio::time::sleep(INTERVAL).await;
                continue;
            }
            if !seen.keys().eq(&present) {
                (present, present_since) = (seen.keys().cloned().collect::<Vec<_>>(), Instant::now());
            }
            has_seen_cluster |= seen
                .values()
                .any(|standing| matches!(standing.place, Place::Cluster(_)));
            let own = Own {
                name,
                member: self.node.me,
                holds: self.joiner.holds(),
                listened: listened && doubt.is_none(),
                is_pledged: self.joiner.is_pledged().await,
                stops_waiting: self.rules.allows_majority
                    && !has_seen_cluster
                    && present_since.elapsed() >= ABSENT_TIME,
                listed_ids: &self.rules.listed_ids,
            };
            let decision = decide(&self.initial, own, &seen);
            self.joiner.set_proposal(if let Decision::Propose(proposal) = decision {
                proposal
            } else {
                0
            });
            let news = match decision {
                Decision::Hold(plan) => {
                    self.warn_of_absent(&seen);
                    self.hold(plan).await?;
                    continue;
                }
                Decision::Found(cluster) => {
                    self.joiner.found(cluster).await?;
                    continue;
                }
                Decision::Late { name: other, cluster } => {
                    self.check_may_join_late(cluster)?;
                    let waited = late_since.get_or_insert_with(Instant::now).elapsed();
                    if !self.rules.allows_majority || waited >= INVITATION_TIME {
                        let name = name.to_owned();
                        return Err(FormationError::Late { name, other, cluster });
                    }
                    format!("{other} belongs to cluster {cluster:016x}; waits for its invitation")
                }
                Decision::Propose(_) => format!(
                    "proposes to begin with only {}: they need the same --initial-cluster and --initial-cluster-token",
                    present.join(", ")
                ),
                Decision::KeepPledge => String::from(
                    "waits for the majority with which it has agreed to begin. If one of them is lost and the \
                     cluster never served, empty the data directories of all members",
                ),
                Decision::Listen => {
                    "listens for members of a cluster that this address belonged to, before it founds one".to_owned()
                }
                Decision::Wait(missing) => format!(
                    "waits for {}: a new cluster begins when {} members of --initial-cluster are there",
                    missing.join(", "),
                    if !self.rules.allows_majority || own.holds.is_some() {
                        "all"
                    } else {
                        "most"
                    }
                ),
                Decision::Agree(others) => format!(
                    "waits for {} to agree: all members need the same --initial-cluster and --initial-cluster-token, and \
                     --initial-cluster-state=new",
                    others.join(", ")
                ),
                Decision::Twice(one, other) => {
                    format!("the addresses of {one} and {other} in --initial-cluster lead to the same member")
                }
            };
            let news = match doubt {
                Some(doubt) => {
                    quiet_since = Instant::now();
                    doubt
                }
                None => news,
            };
            if let Some(advice) = advice.take_if(|_| began.elapsed() >= ADVICE_TIME) {
                tracing::warn!("{news}. {advice}");
            }
            if news != told {
                tracing::info!("{news}");
                told = news;
            }
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(())
    }

    /// A call for another member at this address: the cluster that the caller names may have had a member here. Says why that cannot be told
    /// yet; `None` if the caller is not what it said, or invites this node.
    ///
    /// # Errors
    /// If there is such a cluster.
    async fn look_into(&self, call: &Hello) -> Result<Option<String>, FormationError> {
        let (cluster, member, address) = (call.cluster, call.to, &call.address);
        let standing = tokio::time::timeout(ANSWER_TIMEOUT, self.transport.standing_at(address)).await;
        let is_invitation = member == invitation_of(&self.initial, self.listed_name(), &self.rules.listed_ids);
        match standing {
            Ok(Ok(standing)) if standing.place == Place::Cluster(cluster) => {
                self.check_may_join_late(cluster)?;
                if !is_invitation {
                    return Err(FormationError::Replaced {
                        name: self.node.advertised.name.clone(),
                        cluster,
                        member: member.0,
                    });
                }
                self.joiner.accept_invitation();
                Ok(None)
            }
            Ok(Ok(_)) => Ok(None),
            // It may be reached from elsewhere only.
            Ok(Err(_)) | Err(_) => Ok(Some(format!(
                "a call from {address}, where nothing answers, says that cluster {cluster:016x} has member {member} here; waits until the calls end"
            ))),
        }
    }

    fn check_may_join_late(&self, cluster: u64) -> Result<(), FormationError> {
        self.rules.remedy_if_left_out.map_or(Ok(()), |remedy| {
            let why = format!("cluster {cluster:016x} has begun without this member, and may lack its writes");
            Err(FormationError::Join(format!("{why}. {remedy}")))
        })
    }

    fn warn_of_absent(&self, seen: &Seen) {
        for name in self.initial.members.keys() {
            if name != self.listed_name() && !seen.contains_key(name) {
                tracing::warn!(
                    "a new cluster begins without {name}. If that member has data, this cluster lacks it: stop all \
                     members, and start {name} with --force-new-cluster"
                );
            }
        }
    }

    async fn hold(&self, plan: Plan) -> Result<(), JoinError> {
        if plan.founders.len() == 1 && self.rules.listed_ids.is_empty() {
            // No other log must begin with the same bytes, so this one has all that the node says of itself.
            return self.joiner.bootstrap(plan.cluster, false).await;
        }
        self.joiner.hold(first_log::founded(plan.founders, plan.absent)).await
    }

    /// Asks all other listed members at the same time.
    async fn look(&self) -> Seen {
        let mut asked = JoinSet::new();
        for (name, address) in &self.initial.members {
            if name == self.listed_name() {
                continue;
            }
            let (transport, name, address) = (Arc::clone(&self.transport), name.clone(), address.clone());
            asked.spawn(async move {
                let standing = tokio::time::timeout(ANSWER_TIMEOUT, transport.standing_at(&address)).await;
                match standing {
                    Ok(Ok(standing)) => Some((name, standing)),
                    Ok(Err(error)) => {
                        tracing::debug!(name, address, %error, "a listed member does not answer");
                        None
                    }
                    Err(_) => None,
                }
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    fn listed_name(&self) -> &str {
        self.rules.listed_name.as_ref().unwrap_or(&self.node.advertised.name)
    }

    fn listen_time(&self) -> Duration {
        let address = &self.node.advertised.peer_address;
        let local = ["127.", "localhost:", "[::1]:", "unix://"]
            .iter()
            .any(|local| address.starts_with(local));
        if local { LOCAL_LISTEN_TIME } else { LISTEN_TIME }
    }
}
