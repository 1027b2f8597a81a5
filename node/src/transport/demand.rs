//! Streams on demand. In a large cluster most pairs of members share no shard, and exchange no signs of life.
//!
//! There a stream is open only while messages or calls go to its peer. If the peer says nothing by itself, the stream
//! pings it, so that calls still end when it falls silent. The receiver responds on the same stream, with an empty frame.

use crate::transport::rpc::CALL_TIMEOUT_MAX;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::message::{Body, Message};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// A stream closes after one or two such periods without use. No call is under way then.
pub(super) const IDLE_PERIOD: Duration = CALL_TIMEOUT_MAX.saturating_add(Duration::from_secs(1));
/// No member has this group, so a release without pings drops them.
const PING_GROUP: GroupId = GroupId(u64::MAX);

pub(super) fn ping(from: MemberId, to: MemberId) -> Message {
    Message {
        group: PING_GROUP,
        from,
        to,
        term: Term::ZERO,
        body: Body::Heartbeat {
            commit: Index::ZERO,
            round: 0,
        },
    }
}

/// Removes the pings; says whether there were any.
pub(super) fn take_pings(messages: &mut Vec<Message>) -> bool {
    let before = messages.len();
    messages.retain(|message| message.group != PING_GROUP);
    messages.len() < before
}

/// Whether the stream to one peer is needed.
#[derive(Default)]
pub(super) struct StreamDemand {
    /// Whether it may close.
    pub(super) is_optional: AtomicBool,
    /// Whether it was used in this period.
    pub(super) is_used: AtomicBool,
    /// It was closed, and is needed again.
    pub(super) woken: Notify,
}

impl StreamDemand {
    /// Ends a period; says whether the stream should close.
    pub(super) fn has_lapsed(&self) -> bool {
        !self.is_used.swap(false, Ordering::AcqRel) && self.is_optional.load(Ordering::Acquire)
    }
}
