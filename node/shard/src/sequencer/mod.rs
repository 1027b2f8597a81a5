//! The sequencer gives out the revisions of a keyspace with several shards.
//!
//! Contract: every revision is given out once. A request gets revisions above everything that was given out before it
//! came, by any leader. The newest revision that a request is told is at or above all of that. So revisions agree with
//! real time, without clocks.
//!
//! The leader of the sequencer's group counts in memory, below a *ceiling* that the group has agreed on: a row of its
//! state machine, raised well before it is reached. The next leader starts above the ceiling, so no revision is given
//! out twice, and those between are never used. A leader uses revisions below a new ceiling only if it has raised the
//! row itself, by compare and swap. A leader that does not know that it was replaced could give out revisions that are
//! too small. So each request is answered only after a round (a read index, or a lease) has confirmed the leadership,
//! and the round must begin after the request. All requests of a turn share one round. A request that proves by itself
//! that this replica led when it was sent needs none (`SoftState::led_when_asked`).
//!
//! What it is not: it proposes nothing itself, knows no time and does not wait. The I/O layer runs the rounds and
//! proposals of its outputs.

use althing_raft::ids::Term;
use althing_raft::io::RequestId;
use althing_store::ops::{Compare, CompareOp, CompareTarget, KeyRange, Op, Put, Revision, Txn};
use bytes::Bytes;
use std::collections::VecDeque;

/// The row with the ceiling, as a decimal number.
pub const CEILING_KEY: &[u8] = b"ceiling";
/// How far ahead the ceiling is raised. Each raise is one log entry for this many revisions, and a change of the leader
/// leaves up to this many unused. A million writes a second need ten entries a second. A new leader every second uses
/// revisions no faster than the clock of restores counts.
pub const CEILING_STEP: i64 = 100_000;
/// Most revisions of one request: a leader's turn has fewer commands. At most half of what a raise brings, so that
/// every request can be answered.
pub const COUNT_MAX: u32 = 50_000;
/// Most requests that wait. Each shard has a few under way, so this is enough for thousands of shards. More are told to
/// ask again.
pub const REQUESTS_MAX: usize = 65_536;
/// Most rounds under way. With more, a request would not be answered sooner than by the next free round.
const ROUNDS_MAX: u64 = 8;

/// What happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Input {
    /// This replica leads, has applied everything of earlier terms and an entry of its own, and has read the row;
    /// `None`: there is no row yet. Also the answer to [`Output::Restart`].
    Elected {
        /// The term that it leads.
        term: Term,
        /// The ceiling in the row.
        ceiling: Option<Revision>,
    },
    /// This replica leads no more.
    Deposed,
    /// A node wants this many revisions, or for 0 the newest one that was given out.
    Request {
        /// Id for the answer.
        request: RequestId,
        /// Number of revisions, at most [`COUNT_MAX`].
        count: u32,
        /// The term in which this replica led when the request was sent, if the request proves that it did.
        led_in: Option<Term>,
    },
    /// A round ended.
    Confirmed {
        /// Number of the round.
        round: u64,
        /// The term in which this replica still led after the round began, as a majority or a lease confirms; `None` if
        /// that is not known.
        term: Option<Term>,
    },
    /// A raise of the ceiling ended.
    Raised {
        /// Number of the raise.
        attempt: u64,
        /// Whether its transaction was applied and its comparison held. `false` also if that is not known.
        done: bool,
    },
}

/// What to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Begin a round now that finds out whether this replica leads.
    Confirm {
        /// To be returned in [`Input::Confirmed`].
        round: u64,
    },
    /// Propose [`raise`] in the sequencer's group.
    Raise {
        /// To be returned in [`Input::Raised`].
        attempt: u64,
        /// The present ceiling.
        from: Revision,
        /// The new ceiling.
        to: Revision,
    },
    /// The row is not as expected. Read it again once everything that is committed is applied, and report
    /// [`Input::Elected`] if this replica still leads.
    Restart,
    /// Answer a request.
    Answer {
        /// Id of the request.
        request: RequestId,
        /// The first of the revisions, or the newest one if none was wanted. `None`: ask again, perhaps another
        /// replica.
        first: Option<Revision>,
    },
}

/// The value of the row for a ceiling.
#[must_use]
pub fn ceiling_value(ceiling: Revision) -> Bytes {
    Bytes::from(ceiling.to_string())
}

/// Reads the value of the row; `None` if it is not a ceiling.
#[must_use]
pub fn parse_ceiling(value: &[u8]) -> Option<Revision> {
    let number: i64 = std::str::from_utf8(value).ok()?.parse().ok()?;
    (number > 0).then_some(Revision(number))
}

fn swap(target: CompareTarget, to: Revision) -> Txn {
    let key = Bytes::from_static(CEILING_KEY);
    Txn {
        compares: vec![Compare {
            keys: KeyRange::Single(key.clone()),
            op: CompareOp::Equal,
            target,
        }],
        success: vec![Op::Put(Put {
            key,
            value: Some(ceiling_value(to)),
            lease: Some(0),
            prev_kv: false,
        })],
        failure: Vec::new(),
    }
}

/// The transaction that starts a keyspace's sequencer above the revisions that its shard has numbered itself. It
/// changes nothing if there is a row, so it may be repeated.
#[must_use]
pub fn start(above: Revision) -> Txn {
    swap(CompareTarget::Version(0), above)
}

/// The transaction that raises the ceiling, if the row has the value that the leader expects.
#[must_use]
pub fn raise(from: Revision, to: Revision) -> Txn {
    swap(CompareTarget::Value(ceiling_value(from)), to)
}

/// The transaction that takes a sequencer ahead to a ceiling, whatever it has. It changes nothing if there is no row: a
/// sequencer that was not started yet has to start above the revisions of its shard, see [`start`].
#[must_use]
pub fn ahead(to: Revision) -> Txn {
    let Txn {
        compares,
        success,
        failure,
    } = start(to);
    Txn {
        compares,
        success: failure,
        failure: success,
    }
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    request: RequestId,
    count: u32,
    /// The round that must confirm the leadership; `None`: it has not begun.
    round: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// This replica gives out no revisions.
    Idle,
    /// This replica gives out revisions.
    Counting {
        term: Term,
        /// The highest revision that may be given out.
        ceiling: i64,
        /// The raise under way: its number and the new ceiling.
        raising: Option<(u64, i64)>,
    },
}

/// One replica of a sequencer's group.
#[derive(Clone, Debug)]
pub struct Sequencer {
    state: State,
    /// Revisions up to here may have been given out, by this replica or by earlier leaders.
    given_out: i64,
    waiting: VecDeque<Waiting>,
    /// The last round that began, the last one that ended, and the last one that confirmed the leadership.
    round: u64,
    ended: u64,
    confirmed: u64,
    /// Number of the last raise.
    attempt: u64,
}

impl Default for Sequencer {
    fn default() -> Self {
        Self {
            state: State::Idle,
            given_out: 0,
            waiting: VecDeque::new(),
            round: 0,
            ended: 0,
            confirmed: 0,
            attempt: 0,
        }
    }
}

impl Sequencer {
    /// Takes everything that happened in one turn.
    pub fn turn(&mut self, inputs: impl IntoIterator<Item = Input>, out: &mut Vec<Output>) {
        for input in inputs {
            match input {
                Input::Elected { term, ceiling } => self.elected(term, ceiling, out),
                Input::Deposed => self.idle(out),
                Input::Request { request, count, led_in } => self.request(request, count, led_in, out),
                Input::Confirmed { round, term } => self.confirmed(round, term, out),
                Input::Raised { attempt, done } => self.raised(attempt, done, out),
            }
        }
        self.begin_round(out);
        self.raise_early(out);
    }

    /// The newest revision that may have been given out, and the term in which this replica leads. `None`: it gives out
    /// no revisions.
    ///
    /// Another replica may lead by now. The answer is valid if a round that begins later confirms that this replica led
    /// in this term.
    #[must_use]
    pub fn newest(&self) -> Option<(Term, Revision)> {
        match self.state {
            State::Idle => None,
            State::Counting { term, .. } => Some((term, Revision(self.given_out))),
        }
    }

    /// Whether this replica gives out revisions.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        self.state != State::Idle
    }

    fn elected(&mut self, term: Term, ceiling: Option<Revision>, out: &mut Vec<Output>) {
        match ceiling {
            None => self.idle(out),
            Some(Revision(ceiling)) => {
                // Earlier leaders may have given out everything up to the ceiling.
                self.given_out = self.given_out.max(ceiling);
                let raising = None;
                self.state = State::Counting { term, ceiling, raising };
            }
        }
    }

    fn idle(&mut self, out: &mut Vec<Output>) {
        self.state = State::Idle;
        for waiting in self.waiting.drain(..) {
            out.push(refused(waiting.request));
        }
    }

    fn request(&mut self, request: RequestId, count: u32, led_in: Option<Term>, out: &mut Vec<Output>) {
        if self.state == State::Idle || count > COUNT_MAX || self.waiting.len() >= REQUESTS_MAX {
            out.push(refused(request));
            return;
        }
        if let State::Counting { term, ceiling, .. } = self.state
            && led_in == Some(term)
            && i64::from(count) <= ceiling - self.given_out
        {
            // Those that wait for their round get later revisions.
            out.push(self.give_out(request, count));
            return;
        }
        let round = None;
        self.waiting.push_back(Waiting { request, count, round });
    }

    fn begin_round(&mut self, out: &mut Vec<Output>) {
        let waits = self.waiting.back().is_some_and(|waiting| waiting.round.is_none());
        if !waits || self.round - self.ended >= ROUNDS_MAX {
            return;
        }
        self.round += 1;
        let newest = self.waiting.iter_mut().rev();
        for waiting in newest.take_while(|waiting| waiting.round.is_none()) {
            waiting.round = Some(self.round);
        }
        out.push(Output::Confirm { round: self.round });
    }

    fn confirmed(&mut self, round: u64, led_in: Option<Term>, out: &mut Vec<Output>) {
        self.ended = self.ended.max(round);
        // If this replica has led in another term since, it knows an old ceiling.
        if matches!(self.state, State::Counting { term, .. } if led_in == Some(term)) {
            // A replica that led after this round began also led after earlier ones began.
            self.confirmed = self.confirmed.max(round);
            self.serve(out);
            return;
        }
        let confirmed = self.confirmed;
        self.waiting.retain(|waiting| {
            let failed = waiting
                .round
                .is_some_and(|wanted| wanted > confirmed && wanted <= round);
            if failed {
                out.push(refused(waiting.request));
            }
            !failed
        });
    }

    /// Answers confirmed requests in order, as far as the ceiling allows.
    fn serve(&mut self, out: &mut Vec<Output>) {
        let State::Counting { ceiling, .. } = self.state else {
            return;
        };
        while let Some(front) = self.waiting.front()
            && front.round.is_some_and(|wanted| wanted <= self.confirmed)
            && i64::from(front.count) <= ceiling - self.given_out
        {
            let (request, count) = (front.request, front.count);
            out.push(self.give_out(request, count));
            self.waiting.pop_front();
        }
    }

    /// The answer to a request. There must be room for its revisions below the ceiling.
    fn give_out(&mut self, request: RequestId, count: u32) -> Output {
        let first = if count == 0 { self.given_out } else { self.given_out + 1 };
        self.given_out += i64::from(count);
        let first = Some(Revision(first));
        Output::Answer { request, first }
    }

    /// Raises the ceiling before it is reached.
    fn raise_early(&mut self, out: &mut Vec<Output>) {
        let State::Counting { ceiling, raising, .. } = &mut self.state else {
            return;
        };
        if raising.is_none() && *ceiling - self.given_out < CEILING_STEP / 2 {
            let to = self.given_out + CEILING_STEP;
            self.attempt += 1;
            *raising = Some((self.attempt, to));
            out.push(Output::Raise {
                attempt: self.attempt,
                from: Revision(*ceiling),
                to: Revision(to),
            });
        }
    }

    fn raised(&mut self, attempt: u64, done: bool, out: &mut Vec<Output>) {
        let State::Counting { ceiling, raising, .. } = &mut self.state else {
            return;
        };
        let Some((_, to)) = raising.take_if(|(under_way, _)| *under_way == attempt) else {
            return;
        };
        if done {
            *ceiling = to;
            self.serve(out);
        } else {
            // Another leader has raised it, or may have. This replica must not give out the revisions between.
            self.idle(out);
            out.push(Output::Restart);
        }
    }
}

fn refused(request: RequestId) -> Output {
    Output::Answer { request, first: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Replica {
        sequencer: Sequencer,
        out: Vec<Output>,
    }

    impl Replica {
        fn leading(ceiling: i64) -> Self {
            let mut this = Self {
                sequencer: Sequencer::default(),
                out: Vec::new(),
            };
            this.turn(&[elected(1, ceiling)]);
            this
        }

        fn turn(&mut self, inputs: &[Input]) -> Vec<Output> {
            self.out.clear();
            self.sequencer.turn(inputs.iter().copied(), &mut self.out);
            self.out.clone()
        }
    }

    fn elected(term: u64, ceiling: i64) -> Input {
        Input::Elected {
            term: Term(term),
            ceiling: Some(Revision(ceiling)),
        }
    }

    fn request(id: u64, count: u32) -> Input {
        Input::Request {
            request: RequestId(id),
            count,
            led_in: None,
        }
    }

    fn confirmed(round: u64) -> Input {
        let term = Some(Term(1));
        Input::Confirmed { round, term }
    }

    fn answer(id: u64, first: Option<i64>) -> Output {
        Output::Answer {
            request: RequestId(id),
            first: first.map(Revision),
        }
    }

    const RAISED: Input = Input::Raised { attempt: 1, done: true };

    #[test]
    fn one_round_covers_a_turn_and_revisions_are_given_out_in_order() {
        let mut replica = Replica::leading(500);
        let asked = replica.turn(&[request(1, 3), request(2, 0), request(3, 1), RAISED]);
        assert_eq!(asked, [Output::Confirm { round: 1 }]);
        assert_eq!(replica.sequencer.newest(), Some((Term(1), Revision(500))));
        let answers = replica.turn(&[confirmed(1)]);
        assert_eq!(
            answers,
            [answer(1, Some(501)), answer(2, Some(503)), answer(3, Some(504))]
        );
        assert_eq!(replica.sequencer.newest(), Some((Term(1), Revision(504))));
        replica.turn(&[Input::Deposed]);
        assert_eq!(replica.sequencer.newest(), None);
    }

    #[test]
    fn a_request_waits_for_a_round_that_began_after_it_came() {
        let mut replica = Replica::leading(500);
        replica.turn(&[request(1, 1), RAISED]);
        assert_eq!(replica.turn(&[request(2, 1)]), [Output::Confirm { round: 2 }]);
        assert_eq!(replica.turn(&[confirmed(1)]), [answer(1, Some(501))]);
        assert_eq!(replica.turn(&[confirmed(2)]), [answer(2, Some(502))]);
    }

    #[test]
    fn a_request_that_proves_the_leadership_needs_no_round() {
        let mut replica = Replica::leading(500);
        replica.turn(&[request(1, 1), RAISED]);
        let proves = |id, term| Input::Request {
            request: RequestId(id),
            count: 2,
            led_in: Some(Term(term)),
        };
        assert_eq!(replica.turn(&[proves(2, 1)]), [answer(2, Some(501))]);
        assert_eq!(replica.turn(&[confirmed(1)]), [answer(1, Some(503))]);
        assert_eq!(replica.turn(&[proves(3, 2)]), [Output::Confirm { round: 2 }]);
    }

    #[test]
    fn nothing_is_given_out_above_the_ceiling_nor_from_below_what_was_there() {
        let mut replica = Replica {
            sequencer: Sequencer::default(),
            out: Vec::new(),
        };
        assert_eq!(replica.turn(&[request(1, 1)]), [answer(1, None)]);
        let (from, to) = (Revision(500), Revision(500 + CEILING_STEP));
        let attempt = 1;
        assert_eq!(replica.turn(&[elected(1, 500)]), [Output::Raise { attempt, from, to }]);
        replica.turn(&[request(2, 1), request(3, 0)]);
        // Earlier leaders may have given out everything up to the ceiling.
        assert_eq!(replica.turn(&[confirmed(1)]), []);
        assert_eq!(replica.turn(&[RAISED]), [answer(2, Some(501)), answer(3, Some(501))]);
    }

    #[test]
    fn a_round_of_another_term_confirms_nothing() {
        let mut replica = Replica::leading(500);
        replica.turn(&[request(1, 1), RAISED]);
        let other = Input::Confirmed {
            round: 1,
            term: Some(Term(3)),
        };
        assert_eq!(replica.turn(&[other]), [answer(1, None)]);
    }

    #[test]
    fn a_leader_that_loses_the_ceiling_starts_again_above_it() {
        let mut replica = Replica::leading(500);
        let lost = Input::Raised {
            attempt: 1,
            done: false,
        };
        assert_eq!(replica.turn(&[request(1, 1), lost]), [answer(1, None), Output::Restart]);
        assert_eq!(replica.turn(&[request(2, 1)]), [answer(2, None)]);
        let row = 500 + CEILING_STEP;
        replica.turn(&[elected(1, row)]);
        let raised = Input::Raised { attempt: 2, done: true };
        replica.turn(&[raised, request(3, 1)]);
        assert_eq!(replica.turn(&[confirmed(1)]), [answer(3, Some(row + 1))]);
    }

    #[test]
    fn the_ceiling_is_raised_before_it_is_reached_and_large_requests_are_refused() {
        let mut replica = Replica::leading(1);
        replica.turn(&[RAISED, request(1, COUNT_MAX), request(2, COUNT_MAX + 1)]);
        assert!(replica.out.contains(&answer(2, None)));
        let out = replica.turn(&[confirmed(1)]);
        assert_eq!(out[0], answer(1, Some(2)));
        replica.turn(&[request(3, 1)]);
        let out = replica.turn(&[confirmed(2)]);
        let raise = Output::Raise {
            attempt: 2,
            from: Revision(1 + CEILING_STEP),
            to: Revision(i64::from(COUNT_MAX) + 2 + CEILING_STEP),
        };
        assert_eq!(out, [answer(3, Some(i64::from(COUNT_MAX) + 2)), raise]);
    }

    #[test]
    fn the_row_says_what_was_written() {
        assert_eq!(parse_ceiling(&ceiling_value(Revision(77))), Some(Revision(77)));
        assert_eq!(parse_ceiling(b"-1"), None);
        assert_eq!(parse_ceiling(b"x"), None);
    }
}
