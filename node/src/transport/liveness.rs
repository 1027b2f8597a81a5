//! Whether the stream to a peer still leads to it. Pure: the stream's task and the listener tell it what happens, and when.
//!
//! Members say every heartbeat that they are there. A peer that says nothing for two election timeouts is called anew, at the address
//! that its name has by then. Calls to it (`crate::transport::rpc`) end, and are refused until it says something. A peer that opens a new
//! stream is called back at once: it was started anew, perhaps elsewhere, or it hears nothing of this member. In either case the kernel
//! may go on for minutes to send into the old stream.

use althing_raft::ids::Now;
use althing_routing::platform::SILENCE_ELECTION_TIMEOUTS;
use std::time::Duration;

/// An attempt to connect takes milliseconds where the peer is reachable. One that takes longer is begun anew if the peer calls.
const ATTEMPT_QUICK: Duration = Duration::from_millis(250);
/// How much longer that one goes on. Two members that call each other at the same time hear the other's hello half a round trip before the
/// answer to their own. Without this time both would end their attempts then, and so again with the next ones. Nowhere on earth is a round
/// trip twice as long.
pub(crate) const ATTEMPT_REST: Duration = Duration::from_millis(250);

/// What the stream's task is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// Nothing needs the stream (`super::demand`).
    Unused,
    /// It waits before it tries again.
    Waiting,
    /// It connects, since then.
    Connecting(Now),
    /// The stream is open, since then.
    Open(Now),
}

/// What a look at an open stream finds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Look {
    /// All is well; look again then.
    At(Now),
    /// The peer is silent: the stream must be opened anew.
    Silent,
}

/// Signs of life of one peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Liveness {
    /// Of the node's election timeout.
    election: Duration,
    heard: Now,
    phase: Phase,
}

impl Liveness {
    /// Of a peer that has just become known.
    pub(crate) fn new(now: Now, election: Duration) -> Self {
        Self {
            election,
            heard: now,
            phase: Phase::Waiting,
        }
    }

    /// The stream's task does something else from now on.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
    }

    /// Whether messages go out to the peer.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open(_))
    }

    /// Whether the stream is needed and not open.
    pub(crate) fn is_missed(&self) -> bool {
        matches!(self.phase, Phase::Waiting | Phase::Connecting(_))
    }

    /// The stream is needed. Says whether it was unused; the peer's silence counts from now on then.
    pub(crate) fn wake(&mut self, now: Now) -> bool {
        let was_unused = self.phase == Phase::Unused;
        if was_unused {
            *self = Self::new(now, self.election);
        }
        was_unused
    }

    /// For how long the peer has said nothing.
    pub(crate) fn quiet_for(&self, now: Now) -> Duration {
        now.since(self.heard)
    }

    /// The peer sent messages. Says whether the stream's task must begin anew at once.
    pub(crate) fn spoke(&mut self, now: Now) -> bool {
        let silent = now.since(std::mem::replace(&mut self.heard, now));
        match self.phase {
            Phase::Waiting | Phase::Connecting(_) => silent >= self.election * SILENCE_ELECTION_TIMEOUTS,
            Phase::Open(_) | Phase::Unused => false,
        }
    }

    /// The peer opened a connection to this member: its `stream` of messages, or one for something else. Says whether the task must begin
    /// anew at once.
    pub(crate) fn called(&mut self, now: Now, stream: bool) -> bool {
        let silent = now.since(std::mem::replace(&mut self.heard, now));
        match self.phase {
            Phase::Unused => false,
            Phase::Waiting => true,
            Phase::Connecting(since) => now.since(since) >= ATTEMPT_QUICK,
            // A young stream was answered by the peer as it is now. Without this bound two members would go on to replace their streams
            // because of each other's.
            Phase::Open(since) => (stream || silent >= self.election) && now.since(since) >= self.election,
        }
    }

    /// Looks at the open stream, which was to happen at `due`.
    pub(crate) fn look(&mut self, now: Now, due: Now) -> Look {
        if now.since(due) >= self.election / 2 {
            // This process was held up itself: what the peer said meanwhile is still to be read.
            self.heard = now;
        }
        let since = match self.phase {
            Phase::Open(since) => since.max(self.heard),
            Phase::Unused | Phase::Waiting | Phase::Connecting(_) => self.heard,
        };
        let due = since.after(self.election * SILENCE_ELECTION_TIMEOUTS);
        if due <= now { Look::Silent } else { Look::At(due) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    fn at(millis: u64) -> Now {
        Now::default().after(Duration::from_millis(millis))
    }

    /// Last heard of at 10 s.
    fn liveness(phase: Phase) -> Liveness {
        let mut liveness = Liveness::new(at(10_000), ELECTION);
        liveness.enter(phase);
        liveness
    }

    #[test]
    fn a_peer_that_calls_is_called_back_unless_the_stream_leads_to_it_already() {
        let table = [
            (Phase::Waiting, 10_001, true, true),
            (Phase::Connecting(at(10_000)), 10_100, false, false),
            (Phase::Connecting(at(10_000)), 10_300, true, true),
            // A call, and it was never silent.
            (Phase::Open(at(5_000)), 10_100, true, false),
            (Phase::Open(at(5_000)), 30_000, true, true),
            (Phase::Open(at(29_500)), 30_000, false, false),
        ];
        for (phase, now, by_stream, by_call) in table {
            let called = |stream| liveness(phase).called(at(now), stream);
            assert_eq!(
                (called(true), called(false)),
                (by_stream, by_call),
                "{phase:?} at {now}"
            );
        }
    }

    #[test]
    fn of_two_members_that_call_each_other_at_once_the_first_is_answered_however_far_they_are_apart() {
        // A hello is heard after so many halves of a round trip, in plain text and with TLS, and answered after one more.
        for halves in [3, 5] {
            for round_trip in [1, 110, 221, 450] {
                let [heard, answered] = [halves, halves + 1].map(|halves| at(10_000 + halves * round_trip / 2));
                let anew = liveness(Phase::Connecting(at(10_000))).called(heard, true);
                assert!(
                    !anew || heard.after(ATTEMPT_REST) >= answered,
                    "{halves}, {round_trip} ms"
                );
            }
        }
    }

    #[test]
    fn messages_after_a_long_silence_end_a_wait_but_no_open_stream() {
        let table = [
            (Phase::Waiting, 10_100, false),
            (Phase::Waiting, 12_000, true),
            (Phase::Connecting(at(11_900)), 12_000, true),
            (Phase::Open(at(5_000)), 12_000, false),
        ];
        for (phase, now, anew) in table {
            let mut liveness = liveness(phase);
            assert_eq!(liveness.spoke(at(now)), anew, "{phase:?}, spoke at {now}");
            assert!(!liveness.spoke(at(now + 100)), "only the first ones are news");
        }
    }

    #[test]
    fn an_open_stream_is_given_up_two_election_timeouts_after_the_last_word() {
        let mut open = liveness(Phase::Open(at(5_000)));
        assert_eq!(open.look(at(11_000), at(11_000)), Look::At(at(12_000)));
        assert_eq!(open.look(at(12_000), at(12_000)), Look::Silent);
        let mut young = liveness(Phase::Open(at(11_500)));
        assert_eq!(young.look(at(12_000), at(12_000)), Look::At(at(13_500)));
    }

    #[test]
    fn a_process_that_was_paused_first_reads_what_its_peers_said() {
        let mut open = liveness(Phase::Open(at(5_000)));
        assert_eq!(open.look(at(60_000), at(12_000)), Look::At(at(62_000)));
        assert_eq!(open.look(at(62_000), at(62_000)), Look::Silent);
    }
}
