//! Linearizable reads by read index (Raft thesis, section 6.4), batched: all reads of a step share one round.

use crate::ids::{Index, MemberId, Now};
use crate::io::{DropReason, RequestId, Role};
use crate::mark::Mark;
use crate::message::Body;
use crate::mutant::Mutant;
use crate::raft::Raft;
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Limit on reads that wait at one member: far above what the clients of one process keep open, far below what does
/// harm.
pub(crate) const READS_MAX: usize = 65_536;
/// Limit on open rounds at a leader, and on open requests of a follower. Reads that arrive meanwhile share the next
/// one.
const ROUNDS_MAX: usize = 4;
/// How long reads are collected while a round is open. Within a site the round ends sooner, and the next one starts at
/// once with all that has arrived: fewer, larger rounds. Between sites this time is nothing beside the round, and
/// several rounds overlap.
const ROUND_GAP: Duration = Duration::from_millis(1);
/// Limit on requests of followers that wait at a leader. Each stands for a whole batch of reads.
const PEER_ASKS_MAX: usize = 4_096;
/// With more learners, a round asks only voters. If each learner's read caused a heartbeat to all others, messages would
/// grow with the square of their number.
const ASKED_LEARNERS_MAX: usize = 5;
/// A read without an answer is given up after this many election timeouts: there is no leader, or none can be reached.
const PATIENCE_ELECTION_TIMEOUTS: u32 = 5;

/// An exchange of heartbeats, which proves that this leader still led after the reads had arrived.
///
/// The leader asks only as many members as a majority needs, those with the fastest recent answers. A member that is
/// not asked is not woken, and where one client reads at a time that is a good part of the cost of a read. The chosen
/// members may be slower now, so after `ROUND_GAP` all members are asked.
#[derive(Debug)]
struct Round {
    id: u64,
    index: Index,
    local: Vec<(RequestId, Now)>,
    peers: Vec<(MemberId, u64)>,
}

/// A batch of reads for which a follower has asked its leader.
#[derive(Debug)]
struct ReadIndexBatch {
    requests: Vec<(RequestId, Now)>,
    /// Tokens of all requests for this batch. An answer to any of them will do, since all these reads arrived before
    /// the first request. If only the newest one counted, and a round took longer than the time until the next request,
    /// every answer would come too late. There are as many tokens as requests fit into the time after which a read is
    /// given up.
    tokens: Vec<u64>,
    again_at: Now,
}

#[derive(Debug)]
pub(crate) struct Reads {
    /// Reads that are in no round, and for which no request was sent yet.
    waiting: VecDeque<(RequestId, Now)>,
    peers_waiting: Vec<(MemberId, u64)>,
    rounds: VecDeque<Round>,
    round: u64,
    /// When to ask all members about the newest round; `None` if that was done.
    widens_at: Option<Now>,
    asked: Vec<ReadIndexBatch>,
    asked_leader: Option<MemberId>,
    /// When the newest round began, or the first request for the newest batch.
    began: Now,
    /// Never used twice, not even by an earlier process: it starts at random (pitfall P2).
    token: u64,
    /// Number of reads of this member without an answer, including those held in `crate::read_gate`.
    pub(crate) count: usize,
    patience: Option<Duration>,
}

impl Reads {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            waiting: VecDeque::new(),
            peers_waiting: Vec::new(),
            rounds: VecDeque::new(),
            round: 0,
            widens_at: None,
            asked: Vec::new(),
            asked_leader: None,
            began: Now::default(),
            token: seed.rotate_left(17) >> 1,
            count: 0,
            patience: None,
        }
    }

    pub(crate) fn newest_round(&self) -> u64 {
        self.round
    }

    /// When reads need the next tick.
    pub(crate) fn deadline(&self) -> Option<Now> {
        let oldest = self.waiting.iter().map(|(_, since)| *since).min();
        let given_up = oldest.and_then(|since| self.patience.map(|patience| since.after(patience)));
        let again = self.asked.iter().map(|asked| asked.again_at).min();
        given_up.into_iter().chain(again).chain(self.widens_at).min()
    }

    /// Whether followers wait for a read index.
    pub(crate) fn asks_wait(&self) -> bool {
        !self.peers_waiting.is_empty() || !self.rounds.is_empty()
    }

    fn requeue_asked(&mut self) {
        for asked in std::mem::take(&mut self.asked) {
            self.waiting.extend(asked.requests);
        }
    }
}

impl Raft {
    /// Adds a read. The caller has checked `READS_MAX`.
    pub(crate) fn read_index(&mut self, request: RequestId) {
        self.reads.patience = Some(self.config.election_timeout * PATIENCE_ELECTION_TIMEOUTS);
        self.reads.count += 1;
        self.reads.waiting.push_back((request, self.now));
    }

    pub(crate) fn on_read_index(&mut self, from: MemberId, request: u64) {
        if self.role == Role::Leader && self.reads.peers_waiting.len() < PEER_ASKS_MAX {
            self.wake();
            self.reads.peers_waiting.push((from, request));
        } else {
            self.send(from, Body::ReadIndexReply { request, index: None });
        }
    }

    pub(crate) fn on_read_index_reply(&mut self, from: MemberId, request: u64, index: Option<Index>) {
        // A refusal is ignored: the follower asks again after a while. Asking the same member again at once would only
        // be a busy loop.
        let about = |asked: &ReadIndexBatch| {
            if Mutant::ReadByNewestQuestion.active() {
                asked.tokens.last() == Some(&request)
            } else {
                asked.tokens.contains(&request)
            }
        };
        if self.leader == Some(from)
            && let Some(index) = index
            && let Some(place) = self.reads.asked.iter().position(about)
        {
            let asked = self.reads.asked.remove(place);
            if asked.tokens.last() != Some(&request) {
                Mark::ReadAnsweredLate.hit();
            }
            self.answer(asked.requests, index);
        }
    }

    fn answer(&mut self, requests: Vec<(RequestId, Now)>, index: Index) {
        self.reads.count -= requests.len();
        self.out
            .reads
            .extend(requests.into_iter().map(|(request, _)| (request, index)));
    }

    /// Starts what can start, once per step: a round at a leader, a request at a follower.
    pub(crate) fn reads_ready(&mut self) {
        match (self.role, self.leader) {
            (Role::Leader, _) => {
                self.start_round();
                self.widen_round();
            }
            (Role::Learner | Role::Follower, Some(leader)) => self.ask(leader),
            (Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate, _) => {}
        }
    }

    /// Whether reads should wait for more reads, with this many rounds or requests open.
    fn gathers(&self, under_way: usize) -> bool {
        under_way >= ROUNDS_MAX || (under_way > 0 && self.now < self.reads.began.after(self.round_gap()))
    }

    /// When collected reads must start even if nothing else happens. If the maximum of rounds is open, the next one
    /// starts after an answer, not after a time.
    pub(crate) fn gather_deadline(&self) -> Option<Now> {
        let (may, waits, under_way) = match self.role {
            Role::Leader => (
                self.committed_in_term(),
                !(self.reads.waiting.is_empty() && self.reads.peers_waiting.is_empty()),
                self.reads.rounds.len(),
            ),
            Role::Learner | Role::Follower => (
                self.leader.is_some(),
                !self.reads.waiting.is_empty(),
                self.reads.asked.len(),
            ),
            Role::PreCandidate | Role::Candidate => return None,
        };
        (may && waits && (1..ROUNDS_MAX).contains(&under_way)).then(|| self.reads.began.after(self.round_gap()))
    }

    /// On a busy member hardly any round ends within [`ROUND_GAP`].
    fn round_gap(&self) -> Duration {
        if self.is_busy {
            self.config.heartbeat_interval / 2
        } else {
            ROUND_GAP
        }
    }

    fn start_round(&mut self) {
        if self.reads.waiting.is_empty() && self.reads.peers_waiting.is_empty() {
            return;
        }
        // A leader does not know what is committed before its no-op commits (pitfall P1).
        if !self.committed_in_term() && !Mutant::ReadBeforeOwnTerm.active() {
            Mark::ReadWaitsForOwnTerm.hit();
            return;
        }
        if self.gate_open() {
            // A lease that holds at the `now` of this step proves what a round would: no other leader has committed
            // anything.
            let index = self.commit;
            let local = self.reads.waiting.drain(..).collect();
            self.answer(local, index);
            for (peer, request) in std::mem::take(&mut self.reads.peers_waiting) {
                self.tell_read_index(peer, request, index);
            }
            return;
        }
        // A follower's request shows what an answer to a heartbeat would: that it knew no later term after its reads
        // had arrived. If the leader and that follower are a majority, no other member need be asked. So in a group of
        // three a follower's read costs two messages.
        let (witnesses, peers): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.reads.peers_waiting)
                .into_iter()
                .partition(|(peer, _)| {
                    self.members
                        .is_majority(|voter| voter == self.config.id || voter == *peer)
                });
        for (peer, request) in witnesses {
            self.tell_read_index(peer, request, self.commit);
        }
        self.reads.peers_waiting = peers;
        let nothing = self.reads.waiting.is_empty() && self.reads.peers_waiting.is_empty();
        if nothing || self.gathers(self.reads.rounds.len()) {
            return;
        }
        self.reads.began = self.now;
        self.reads.round += 1;
        let round = Round {
            id: self.reads.round,
            index: self.commit,
            local: self.reads.waiting.drain(..).collect(),
            peers: std::mem::take(&mut self.reads.peers_waiting),
        };
        self.reads.rounds.push_back(round);
        if self.members.is_majority(|voter| voter == self.config.id) {
            self.confirm_rounds();
        } else {
            self.ask_for_round();
        }
    }

    fn ask_for_round(&mut self) {
        self.reads.widens_at = Some(self.now);
        // If an earlier round is still open, the members that it asked are slow: then all members are asked at once.
        if self.reads.rounds.len() == 1 {
            self.reads.widens_at = Some(self.now.after(self.round_gap()));
            for peer in self.quickest_majority() {
                self.heartbeat_to(peer);
            }
        }
    }

    /// The smallest set of voters that makes a majority together with this member. Those that confirmed the newest
    /// round come first, and among them the fastest.
    fn quickest_majority(&self) -> BTreeSet<MemberId> {
        let mut voters: Vec<_> = self
            .members
            .voting()
            .iter()
            .filter_map(|voter| self.progress.get_key_value(voter))
            .collect();
        voters.sort_by_key(|(peer, progress)| (Reverse(progress.round), progress.confirmed_at, **peer));
        let mut chosen = BTreeSet::new();
        for (peer, _) in voters {
            if self
                .members
                .is_majority(|voter| voter == self.config.id || chosen.contains(&voter))
            {
                break;
            }
            chosen.insert(*peer);
        }
        chosen
    }

    /// Asks all members when the newest round takes too long.
    fn widen_round(&mut self) {
        if self.reads.widens_at.is_none_or(|at| at > self.now) {
            return;
        }
        Mark::RoundWidened.hit();
        self.reads.widens_at = None;
        let asked = if self.members.learners.len() > ASKED_LEARNERS_MAX {
            self.members.voting()
        } else {
            self.peers()
        };
        for peer in asked {
            self.heartbeat_to(peer);
        }
    }

    /// Answers all rounds that a majority has confirmed. A later round confirms the earlier ones.
    pub(crate) fn confirm_rounds(&mut self) {
        let newest = self.reads.round;
        let confirmed = self.members.reached_by_majority(|voter| {
            if voter == self.config.id || Mutant::ReadUnconfirmed.active() {
                newest
            } else {
                self.progress.get(&voter).map_or(0, |progress| progress.round)
            }
        });
        while self.reads.rounds.front().is_some_and(|round| round.id <= confirmed) {
            let round = self
                .reads
                .rounds
                .pop_front()
                .expect("invariant: the front was just seen");
            self.answer(round.local, round.index);
            for (peer, request) in round.peers {
                self.tell_read_index(peer, request, round.index);
            }
        }
        if self.reads.rounds.is_empty() {
            self.reads.widens_at = None;
        }
    }

    fn tell_read_index(&mut self, peer: MemberId, request: u64, index: Index) {
        if let Some(progress) = self.progress.get_mut(&peer) {
            progress.awaits = progress.awaits.max(index);
        }
        let index = Some(index);
        self.send(peer, Body::ReadIndexReply { request, index });
    }

    fn ask(&mut self, leader: MemberId) {
        if self.reads.asked_leader != Some(leader) {
            // With another leader the request must be new, with a new token (pitfall P2).
            self.reads.requeue_asked();
            self.reads.asked_leader = Some(leader);
        }
        if self.reads.waiting.is_empty() || self.gathers(self.reads.asked.len()) {
            return;
        }
        self.reads.began = self.now;
        let batch = ReadIndexBatch {
            requests: self.reads.waiting.drain(..).collect(),
            tokens: Vec::new(),
            again_at: self.now,
        };
        self.question(leader, batch);
    }

    /// Requests a read index for a batch, the first time or again.
    fn question(&mut self, leader: MemberId, mut batch: ReadIndexBatch) {
        self.reads.token = self.reads.token.wrapping_add(1);
        let request = self.reads.token;
        batch.tokens.push(request);
        batch.again_at = self.now.after(self.config.election_timeout / 2);
        self.reads.asked.push(batch);
        self.send(leader, Body::ReadIndex { request });
    }

    /// Called when leadership is lost. Reads change nothing, so those without an answer can be sent to the next leader
    /// (pitfall P3).
    pub(crate) fn reads_lose_leadership(&mut self) {
        for round in std::mem::take(&mut self.reads.rounds) {
            Mark::ReadsMoveToNextLeader.hit();
            if Mutant::ReadAfterLostLeadership.active() {
                self.answer(round.local, round.index);
                continue;
            }
            self.reads.waiting.extend(round.local);
        }
        self.reads.widens_at = None;
        self.reads.peers_waiting.clear();
        self.reads.asked_leader = None;
    }

    pub(crate) fn reads_gain_leadership(&mut self) {
        self.reads.requeue_asked();
    }

    pub(crate) fn reads_expire(&mut self) {
        let Some(patience) = self.reads.patience else {
            return;
        };
        let now = self.now;
        let mut given_up = Vec::new();
        let mut give_up = |requests: Vec<(RequestId, Now)>| -> Vec<_> {
            let (old, kept): (Vec<_>, Vec<_>) = requests
                .into_iter()
                .partition(|(_, since)| now.since(*since) >= patience);
            given_up.extend(old.into_iter().map(|(request, _)| request));
            kept
        };
        let waiting = give_up(self.reads.waiting.drain(..).collect());
        self.reads.waiting = waiting.into();
        let (due, asked): (Vec<_>, Vec<_>) = std::mem::take(&mut self.reads.asked)
            .into_iter()
            .partition(|asked| asked.again_at <= now);
        self.reads.asked = asked;
        for mut batch in due {
            batch.requests = give_up(batch.requests);
            if batch.requests.is_empty() {
                continue;
            }
            Mark::ReadAskedAgain.hit();
            match self.leader {
                Some(leader) if self.reads.asked_leader == Some(leader) => self.question(leader, batch),
                Some(_) | None => self.reads.waiting.extend(batch.requests),
            }
        }
        self.reads.count -= given_up.len();
        if !given_up.is_empty() {
            Mark::ReadGivenUp.hit();
        }
        self.refuse_all(given_up, DropReason::NoLeader);
    }
}
