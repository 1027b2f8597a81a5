//! Reads entries back from the log for members that are far behind, and sends them. The log's own thread only says where they are.

use crate::replica::event_loops::EventLoops;
use althing_raft::ids::MemberId;
use althing_raft::message::Message;
use althing_routing::replicas::stored_append::UnreadAppend;
use std::sync::mpsc::Receiver;

/// Appends that wait to be read: those of some dozen groups to one peer, each of which has 16 MiB under way in pieces of 1 MiB. What is more is
/// dropped, as a network would.
pub(crate) const QUEUE_MAX: usize = 1_024;

/// Runs until the log's thread has ended.
pub(crate) fn run(queue: &Receiver<UnreadAppend>, send: impl Fn(MemberId, Vec<Message>), host: &EventLoops) {
    while let Ok(append) = queue.recv() {
        match append.read() {
            Ok(message) => send(message.to, vec![message]),
            Err((forgotten, error)) => {
                // Their segment was freed before they were read.
                tracing::debug!(?forgotten, %error, "entries for a member that is behind are gone");
                host.tell(forgotten.into());
            }
        }
    }
}
