//! Transfers between machines: message frames in production's wire format, and snapshots.

use super::machine::{GROUP, Origin, Parcel};
use super::{Todo, World};
use crate::mutant::Sabotage;
use crate::process_todo::ProcessTodo;
use crate::testbed::conditions::MS;
use crate::testbed::trace::describe;
use althing_raft::ids::{Index, MemberId, Term};
use althing_raft::message::{Body, Message};
use althing_shard::Event;
use althing_shard::frame::{Frame, HEADER_BYTES, Header, messages_to_frames};
use bytes::Bytes;

impl World {
    pub(super) fn send(&mut self, number: usize, to: MemberId, messages: &[Message]) {
        for message in messages {
            self.invariants
                .sent(self.now, message, self.conditions.leases.is_some());
            let local = self.machines[number].clock.local(self.now);
            if let Some(text) = self.leases.sent(message, local) {
                self.lease_broken(text);
            }
            self.trace
                .note(self.now, number as u64, "send", &[to.0, message.term.0], || {
                    describe(message)
                });
        }
        let Some(target) = self.machine_of(to) else {
            return;
        };
        let (frames, too_long) = messages_to_frames(messages);
        if too_long > 0 {
            self.invariants
                .violation(format!("{too_long} messages do not fit into a frame"));
        }
        let forwards = messages
            .iter()
            .filter(|message| matches!(message.body, Body::Forward { .. }))
            .count() as u64;
        self.counts.forwards += forwards;
        let once = forwards > 0 && !self.breaks(Sabotage::DuplicateForward);
        let sent = self.now;
        for frame in frames {
            for delay in self.net.send(number, target, once) {
                self.later(
                    delay,
                    Todo::Arrive {
                        to,
                        sent,
                        frame: frame.clone(),
                    },
                );
            }
            if forwards > 0 && self.breaks(Sabotage::DuplicateForward) {
                self.later(30 * MS, Todo::Arrive { to, sent, frame });
            }
        }
    }

    pub(super) fn arrive(&mut self, to: MemberId, frame: Bytes) {
        let Some(number) = self.machine_of(to) else {
            return;
        };
        if self.machines[number].process.is_none() {
            return;
        }
        let (head, body) = frame.split_at(HEADER_BYTES);
        let decoded = Header::decode(head.try_into().expect("invariant: split there"))
            .and_then(|header| header.decode_body(Bytes::copy_from_slice(body)));
        match decoded {
            Ok(Frame::Messages(messages)) => {
                for message in &messages {
                    self.invariants.received(self.now, message);
                    self.trace.note(
                        self.now,
                        number as u64,
                        "receive",
                        &[message.from.0, message.term.0],
                        || describe(message),
                    );
                }
                self.poll(number, vec![Event::Messages(messages)]);
            }
            Ok(other) => self
                .invariants
                .violation(format!("messages came out of their frame as {other:?}")),
            Err(error) => self
                .invariants
                .violation(format!("a frame does not survive its codec: {error}")),
        }
    }

    /// Sends a snapshot. A `stray` one was not asked for, and its result is not reported.
    pub(super) fn send_snapshot(&mut self, number: usize, to: MemberId, term: Term, stray: bool) {
        let machine = &self.machines[number];
        let Some(process) = &machine.process else {
            return;
        };
        let mut export = process
            .mvcc
            .export()
            .expect("invariant: the engine in memory does not fail");
        let meta = export.meta().clone();
        if stray && meta.position.index == Index::ZERO {
            // An empty state is never sent as a snapshot: its log is complete.
            return;
        }
        let mut chunks = Vec::new();
        loop {
            match export.next_chunk() {
                Ok(Some(chunk)) => chunks.push(chunk),
                Ok(None) => break,
                Err(error) => {
                    return self
                        .invariants
                        .violation(format!("{} cannot export a snapshot: {error}", machine.member));
                }
            }
        }
        let (from_boot, target) = (machine.boot, self.machine_of(to));
        // As in production, a receiver that installs a snapshot refuses the next one before the transfer begins.
        let receiver = target.and_then(|target| self.machines[target].process.as_ref());
        let refused = !stray && receiver.is_some_and(|process| process.imports.is_installing(GROUP));
        if !stray && !refused {
            let event = Event::SnapshotBegun {
                group: GROUP,
                to,
                covers: meta.position.index,
            };
            self.process_later(0, number, ProcessTodo::Tell(event));
        }
        let parcel = Parcel { chunks, meta };
        self.trace.note(
            self.now,
            number as u64,
            "snapshot",
            &[to.0, parcel.meta.position.index.0],
            || format!("{:?} to {to}", parcel.meta.position),
        );
        // A stray snapshot may be the end of an old stream, and overtake newer messages of its leader.
        let (soonest, latest) = self.conditions.snapshot_time;
        let large = if latest == 0 || stray {
            0
        } else {
            self.machines[number].rng.between(soonest, latest)
        };
        let delay = large + if stray { 1 } else { 10 } * self.net.draw_delay();
        let lost = target.is_none_or(|target| self.net.send(number, target, true).is_empty()) || refused;
        let sent = self.now;
        let todo = |parcel, again| Todo::Snapshot {
            from: number,
            from_boot,
            to,
            sent,
            term,
            parcel,
            lost,
            again,
        };
        // A sender that does not learn of its success sends again; meanwhile the receiver may have moved on.
        if let Some(after) = self.net.repeats_late() {
            self.later(delay + after, todo(parcel.clone(), true));
        }
        self.later(delay, todo(parcel, stray));
    }

    /// Returns whether the receiver accepted it.
    pub(super) fn snapshot_arrives(
        &mut self,
        from: usize,
        to: MemberId,
        term: Term,
        parcel: &Parcel,
        lost: bool,
        origin: Option<Origin>,
    ) -> bool {
        let target = self
            .machine_of(to)
            .filter(|&target| !lost && self.net.reaches(from, target));
        target.is_some_and(|target| self.take_parcel(target, from, term, parcel, origin))
    }

    fn take_parcel(&mut self, number: usize, from: usize, term: Term, parcel: &Parcel, origin: Option<Origin>) -> bool {
        let sender = self.machines[from].member;
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return false;
        };
        let meta = match parcel.take_in(&process.imports, &process.mvcc, (sender, self.counts.events)) {
            Ok(Some(meta)) => meta,
            Ok(None) => return false,
            Err(error) => {
                self.invariants
                    .violation(format!("{} refuses a good snapshot: {error}", machine.member));
                return false;
            }
        };
        process.received_from = origin;
        self.poll(
            number,
            vec![Event::SnapshotReceived {
                group: GROUP,
                from: sender,
                term,
                meta,
            }],
        );
        true
    }
}
