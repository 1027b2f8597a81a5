//! Watches: clients hear of changes of their keys, in order, once each, whatever happens to shards and members.
//!
//! A watch is a position in the keyspace's history, and pulls what comes after it. So a client that does not read costs
//! nothing but its position, and nothing is lost when a shard is split, merged or moved: the watch goes on from its
//! position at the new owners of its keys.
//!
//! ```text
//! state machine ─▶ feed: one task for each watched shard ─▶ hub: recent changes ─▶ watch ─▶ stream of the client
//!        └──────────▶ history: for watches that are behind ───────────────────────▶
//! ```
//!
//! | module | what it has |
//! |---|---|
//! | `session`, `turns` | the watches of one client stream, and whose turn it is |
//! | `client_watch`, `bookmarks` | one watch over its shards; when clients hear how far they are |
//! | `feed`, `feeds` | reads the changes of a shard as soon as they are applied |
//! | `history` | shared reads for watches that are behind |
//! | `hold`, `remote_feeds` | keep what a feed, here or at another member, has yet to read |
//! | `resolve` | how far a shard without writes is, for watches over several shards |
//! | `pace` | rounds in which the feeds of a busy member read |
//! | `subscriber`, `pusher` | a member without a replica gets the changes of its watches' keys pushed |
//! | `read`, `message` | reads here or at another member |
//! | `memory` | keeps events within the member's memory |
//! | `present` | the present revision of a keyspace |

mod bell;
mod bookmarks;
mod client_watch;
mod feed;
mod feeds;
mod history;
mod hold;
mod memory;
mod message;
mod pace;
mod present;
mod pusher;
mod read;
mod remote_feeds;
mod resolve;
mod session;
mod subscriber;
#[cfg(test)]
mod tests;
mod turns;

pub use feeds::Feeds;
pub use message::{ChangesRequest, PushedChanges, Resolved, Subscription, WatchRequest, WatchResponse};
pub use present::SEARCH_MAX;
pub use session::{PROGRESS_INTERVAL, WatchSession};

use crate::platform::Platform;
use crate::queue::within;
use crate::revisions::newest_revision::NewestRevisions;
use crate::rpc::shard_client::ShardClient;
use crate::shard_map::ShardMapCache;
use althing_raft::ids::GroupId;
use althing_shard::map::KeyspaceId;
use althing_store::KeyspaceError;
use althing_store::ops::{Revision, Span};
use feed::Feed;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use present::RevisionBounds;
use pusher::ServedSubscriptions;
use remote_feeds::RemoteFeeds;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

/// Pause after a read or a question that failed: about the time in which a shard may get a new leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What the watches of a member share.
pub(crate) struct Watches<P> {
    platform: P,
    shard_maps: Arc<ShardMapCache<P>>,
    shard_client: Arc<ShardClient<P>>,
    newest: Arc<NewestRevisions<P>>,
    /// By shard and its partition keys: a shard that was split has another feed.
    feeds: Mutex<BTreeMap<(GroupId, Span), Arc<Feed>>>,
    remote_feeds: RemoteFeeds,
    served: ServedSubscriptions,
    /// Begins at random, so that pushes for an earlier process of this member match no subscription.
    last_subscription: AtomicU64,
    /// The last revision of each replica that was too large for a feed.
    left_out: Mutex<BTreeMap<GroupId, Revision>>,
    /// Shards that are being asked how far they are.
    resolving: AtomicUsize,
}

/// Work for watches, beside the streams of their clients.
pub(crate) enum Job<P> {
    /// Reads the changes of a shard.
    Feed { watches: Arc<Watches<P>>, feed: Arc<Feed> },
    /// Reads from the history of a shard.
    History { watches: Arc<Watches<P>>, feed: Arc<Feed> },
    /// Finds out how far a shard is.
    Resolve { watches: Arc<Watches<P>>, feed: Arc<Feed> },
    /// Keeps history for feeds of other members.
    Hold { watches: Arc<Watches<P>>, group: GroupId },
    /// Finds out the present revision.
    Present {
        watches: Arc<Watches<P>>,
        keyspace: KeyspaceId,
        /// The oldest start revision of new watches, and whether they may read retained history.
        start: Option<(Revision, bool)>,
        answer: oneshot::Sender<RevisionBounds>,
    },
}

impl<P: Platform> Job<P> {
    pub(crate) async fn run(self) {
        match self {
            Self::Feed { watches, feed } => watches.run_feed(&feed).await,
            Self::History { watches, feed } => watches.run_history(&feed).await,
            Self::Resolve { watches, feed } => watches.run_resolving(&feed).await,
            Self::Hold { watches, group } => watches.run_holding(group).await,
            Self::Present {
                watches,
                keyspace,
                start,
                mut answer,
            } => {
                // Without a leader it searches for as long as the stream is there.
                let present = within(watches.bounds(keyspace, start), answer.cancellation()).await;
                if let Some(present) = present {
                    // The stream may be gone just now.
                    let _ = answer.send(present);
                }
            }
        }
    }
}

impl<P> Watches<P> {
    pub(crate) fn new(
        platform: P,
        shard_maps: Arc<ShardMapCache<P>>,
        shard_client: Arc<ShardClient<P>>,
        newest: Arc<NewestRevisions<P>>,
        nonce: u64,
    ) -> Self {
        Self {
            platform,
            shard_maps,
            shard_client,
            newest,
            feeds: Mutex::default(),
            remote_feeds: RemoteFeeds::default(),
            served: ServedSubscriptions::default(),
            last_subscription: AtomicU64::new(nonce.rotate_left(32)),
            left_out: Mutex::default(),
            resolving: AtomicUsize::new(0),
        }
    }

    fn feeds(&self) -> MutexGuard<'_, BTreeMap<(GroupId, Span), Arc<Feed>>> {
        self.feeds.lock()
    }
}

/// A member's answer does not match the question.
fn unexpected(group: GroupId) -> KeyspaceError {
    tracing::warn!(%group, "a member answered a request for changes with something else; is its version newer?");
    KeyspaceError::Timeout
}
