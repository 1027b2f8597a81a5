//! Transfers between machines: message frames in production's wire format, and snapshots.

use super::World;
use super::process::Store;
use super::todo::{ProcessTodo, Todo};
use crate::mutant::Sabotage;
use crate::testbed::conditions::MS;
use crate::testbed::trace::describe;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::message::{Body, Message};
use althing_routing::replicas::snapshot_imports::SnapshotImports;
use althing_shard::Event;
use althing_shard::frame::{Frame, HEADER_BYTES, Header, messages_to_frames};
use althing_store::{MemStore, Mvcc};
use bytes::Bytes;
use std::sync::Arc;

/// The leader that sent a snapshot, by its process and term. Unknown for stray, repeated and superseded snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Origin {
    pub(crate) machine: usize,
    pub(crate) boot: u64,
    pub(crate) term: Term,
}

/// A whole snapshot in transit.
#[derive(Clone, Debug)]
pub(crate) struct Parcel {
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) meta: SnapshotMeta,
}

impl Parcel {
    /// Takes it in, beside the state. Returns what multi-Raft has to decide on; `None` if another snapshot waits. The
    /// `number` is that of the sender's export.
    pub(crate) fn take_in(
        &self,
        imports: &SnapshotImports<MemStore>,
        store: &Arc<Mvcc<MemStore>>,
        (sender, number): (MemberId, u64),
    ) -> Result<Option<SnapshotMeta>, String> {
        let group = store.group();
        let Ok((import, _)) = imports.begin(|_| Some(Arc::clone(store)), group, (sender, number)) else {
            return Ok(None);
        };
        for chunk in &self.chunks {
            imports.chunk(group, import, chunk, |_| true)?;
        }
        let mut offered = None;
        imports.end(group, import, &self.meta, |meta| offered = Some(meta))?;
        Ok(offered)
    }
}

#[derive(Clone)]
pub(crate) struct SnapshotTransfer {
    pub(super) origin: Origin,
    receiver: MemberId,
    pub(super) to: usize,
    pub(super) sent: u64,
    pub(super) group: GroupId,
    pub(super) parcel: Parcel,
    pub(super) lost: bool,
    /// Whether it is stray, repeated or superseded, so that the sender does not learn the result.
    unasked: bool,
}

impl World {
    pub(super) fn send(&mut self, number: usize, to: MemberId, messages: &[Message]) {
        let now = self.now;
        for message in messages {
            let has_leases = self.scenario.conditions.leases.is_some();
            self.invariants(message.group).sent(now, message, has_leases);
            if has_leases
                && let Some(text) = self
                    .leases
                    .entry(message.group)
                    .or_default()
                    .sent(message, self.machines[number].clock.local(now))
            {
                self.lease_broken(message.group, text);
            }
            self.trace.note(
                now,
                number as u64,
                "send",
                &[message.group.0, to.0, message.term.0],
                || format!("group {}: {}", message.group, describe(message)),
            );
        }
        let Some(target) = self.machine_of(to) else {
            return;
        };
        let (mut frames, too_long) = messages_to_frames(messages);
        self.sent.add(messages, &frames);
        if let Some(loses) = self.loses {
            let kept: Vec<Message> = messages.iter().filter(|message| !loses(message)).cloned().collect();
            (frames, _) = messages_to_frames(&kept);
        }
        if too_long > 0 {
            self.violation(format!("{too_long} messages do not fit into a frame"));
        }
        let forwards = messages
            .iter()
            .filter(|message| matches!(message.body, Body::Forward { .. }))
            .count() as u64;
        self.counts.forwards += forwards;
        let twice = forwards > 0 && self.breaks(Sabotage::DuplicateForward);
        let arrive = |frame| Todo::Arrive {
            to: target,
            sent: now,
            frame,
        };
        for frame in frames {
            for delay in self.net.send(number, target, forwards > 0) {
                self.later(delay, arrive(frame.clone()));
            }
            if twice {
                self.later(30 * MS, arrive(frame));
            }
        }
    }

    pub(super) fn arrive(&mut self, number: usize, frame: Bytes) {
        if self.machines[number].process.is_none() {
            return;
        }
        let (head, body) = frame.split_at(HEADER_BYTES);
        let decoded = Header::decode(head.try_into().expect("invariant: split there"))
            .and_then(|header| header.decode_body(Bytes::copy_from_slice(body)));
        match decoded {
            Ok(Frame::Messages(messages)) => {
                let now = self.now;
                for message in &messages {
                    self.invariants(message.group).received(now, message);
                    let detail = [message.group.0, message.from.0, message.term.0];
                    self.trace.note(now, number as u64, "receive", &detail, || {
                        format!("group {}: {}", message.group, describe(message))
                    });
                }
                self.poll(number, vec![Event::Messages(messages)]);
            }
            Ok(other) => self.violation(format!("messages came out of their frame as {other:?}")),
            Err(error) => self.violation(format!("a frame does not survive its codec: {error}")),
        }
    }

    /// Sends a snapshot. A `stray` one was not asked for, and its result is not reported.
    pub(super) fn send_snapshot(&mut self, number: usize, group: GroupId, to: MemberId, term: Term, stray: bool) {
        let machine = &self.machines[number];
        let (boot, member) = (machine.boot, machine.member);
        let store = machine.process.as_ref().and_then(|process| process.groups.get(&group));
        let Some(store) = store.map(Arc::clone) else { return };
        let Some(target) = self.machine_of(to) else {
            let (wait, failed) = (
                10 * self.net.draw_delay(),
                Event::SnapshotSent {
                    group,
                    to,
                    covered: None,
                },
            );
            return self.process_later(wait, number, ProcessTodo::Tell(failed));
        };
        let parcel = match parcel(&store) {
            Ok(parcel) => parcel,
            Err(error) => {
                return self.violation(format!("{member} cannot export a snapshot of group {group}: {error}"));
            }
        };
        let at = parcel.meta.position;
        if stray && at.index == Index::ZERO {
            // An empty state is never sent as a snapshot: its log is complete.
            return;
        }
        self.trace.note(
            self.now,
            number as u64,
            "snapshot",
            &[group.0, to.0, at.index.0],
            || format!("group {group}: {at:?} to {to}"),
        );
        if !stray {
            self.supersede_snapshots(number, group, to);
        }
        // As in production, a receiver that installs a snapshot refuses the next one before the transfer begins.
        let receiver = self.machines[target].process.as_ref();
        let refused = !stray && receiver.is_some_and(|process| process.imports.is_installing(group));
        if !stray && !refused {
            let event = Event::SnapshotBegun {
                group,
                to,
                covers: at.index,
            };
            self.process_later(0, number, ProcessTodo::Tell(event));
        }
        // A stray snapshot may be the end of an old stream, and overtake newer messages of its leader.
        let (soonest, latest) = self.scenario.conditions.snapshot_time;
        let large = if latest == 0 || stray {
            0
        } else {
            self.machines[number].rng.between(soonest, latest)
        };
        let delay = large + if stray { 1 } else { 10 } * self.net.draw_delay();
        let lost = self.net.send(number, target, true).is_empty() || refused;
        let transfer = SnapshotTransfer {
            origin: Origin {
                machine: number,
                boot,
                term,
            },
            receiver: to,
            to: target,
            sent: self.now,
            group,
            parcel,
            lost,
            unasked: stray,
        };
        // A sender that does not learn of its success sends again; meanwhile the receiver may have moved on.
        if self.scenario.repeats_snapshots
            && let Some(after) = self.net.repeats_late()
        {
            let again = SnapshotTransfer {
                unasked: true,
                ..transfer.clone()
            };
            self.later(delay + after, Todo::Snapshot(again));
        }
        self.later(delay, Todo::Snapshot(transfer));
    }

    /// As in production, the sender forgets them. They may still arrive.
    fn supersede_snapshots(&mut self, number: usize, group: GroupId, to: MemberId) {
        for todo in self.queue.values_mut() {
            if let Todo::Snapshot(transfer) = todo {
                transfer.unasked |= (transfer.origin.machine, transfer.group, transfer.receiver) == (number, group, to);
            }
        }
    }

    pub(super) fn stray_snapshot(&mut self, machine: usize, group: GroupId) {
        if let Some(leader) = self.leader(group).filter(|leader| *leader != machine)
            && let Some(view) = self.view(leader, group)
        {
            self.counts.stray_snapshots += 1;
            self.send_snapshot(leader, group, self.machines[machine].member, view.raft.soft.term, true);
        }
    }

    pub(super) fn snapshot_arrives(&mut self, transfer: &SnapshotTransfer) {
        let SnapshotTransfer { origin, to, group, .. } = *transfer;
        let taken = !transfer.lost && self.net.reaches(origin.machine, to) && self.take_parcel(transfer);
        if !transfer.unasked && self.alive(origin.machine, origin.boot) {
            let covered = taken.then_some(transfer.parcel.meta.position.index);
            let to = transfer.receiver;
            self.poll(origin.machine, vec![Event::SnapshotSent { group, to, covered }]);
        }
    }

    /// Loses what is on its way to a machine whose member is gone, and the snapshots that this member was sending.
    pub(super) fn close_links(&mut self, number: usize) {
        self.queue.retain(|_, todo| {
            if let Todo::Snapshot(transfer) = todo {
                transfer.lost |= transfer.to == number || transfer.origin.machine == number;
            }
            !matches!(todo, Todo::Arrive { to, .. } | Todo::Call { to, .. } if *to == number)
        });
    }

    /// Returns whether the receiver accepted it.
    fn take_parcel(&mut self, transfer: &SnapshotTransfer) -> bool {
        let (number, group, parcel) = (transfer.to, transfer.group, &transfer.parcel);
        let Origin {
            machine: from, term, ..
        } = transfer.origin;
        let sender = self.machines[from].member;
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return false;
        };
        let Some(store) = process.groups.get(&group) else {
            return false;
        };
        let meta = match parcel.take_in(&process.imports, store, (sender, self.counts.events)) {
            Ok(Some(meta)) => meta,
            Ok(None) => return false,
            Err(error) => {
                self.violation(format!("{member} refuses a good snapshot of group {group}: {error}"));
                return false;
            }
        };
        process
            .received_from
            .insert(group, (!transfer.unasked).then_some(transfer.origin));
        let event = Event::SnapshotReceived {
            group,
            from: sender,
            term,
            meta,
        };
        self.poll(number, vec![event]);
        true
    }
}

fn parcel(store: &Store) -> Result<Parcel, althing_store::StoreError> {
    let mut export = store.export()?;
    let meta = export.meta().clone();
    let mut chunks = Vec::new();
    while let Some(chunk) = export.next_chunk()? {
        chunks.push(chunk);
    }
    Ok(Parcel { chunks, meta })
}
