//! Transfers between nodes: message frames in production's wire format, snapshots, and calls with their answers.

use super::machine::Store;
use super::task::{Promise, promise, within};
use super::{Errand, Node, Todo, World};
use crate::mutant::Sabotage;
use crate::process_todo::ProcessTodo;
use crate::testbed::conditions::MS;
use crate::testbed::trace::describe;
use crate::world::machine::Parcel;
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::message::{Body, Message};
use althing_routing::message::{ShardRequest, ShardResponse};
use althing_routing::platform::CallError;
use althing_shard::Event;
use althing_shard::frame::{Frame, HEADER_BYTES, Header, messages_to_frames};
use bytes::Bytes;
use std::sync::Arc;

/// Longest time until a caller notices that a connection broke.
const BREAK_MAX: u64 = 200 * MS;

/// Where the answer to a call goes.
pub(crate) type Reply = Promise<Result<ShardResponse, CallError>>;

fn not_sent() -> CallError {
    CallError::NotSent("the node cannot be reached".to_owned())
}

fn broken() -> CallError {
    CallError::Unknown("the connection broke".to_owned())
}

impl World {
    pub(super) fn send(&mut self, number: usize, to: MemberId, messages: &[Message]) {
        let now = self.now;
        for message in messages {
            self.invariants(message.group).sent(now, message, false);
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
                }
                self.poll(number, vec![Event::Messages(messages)]);
            }
            Ok(other) => self.violation(format!("messages came out of their frame as {other:?}")),
            Err(error) => self.violation(format!("a frame does not survive its codec: {error}")),
        }
    }

    pub(super) fn send_snapshot(&mut self, number: usize, group: GroupId, to: MemberId, term: Term) {
        let machine = &self.machines[number];
        let (from_boot, member) = (machine.boot, machine.member);
        let store = machine.process.as_ref().and_then(|process| process.groups.get(&group));
        let (Some(store), Some(target)) = (store.map(Arc::clone), self.machine_of(to)) else {
            return;
        };
        let parcel = match parcel(&store) {
            Ok(parcel) => parcel,
            Err(error) => {
                return self.violation(format!("{member} cannot export a snapshot of group {group}: {error}"));
            }
        };
        let at = parcel.meta.position;
        self.trace.note(
            self.now,
            number as u64,
            "snapshot",
            &[group.0, to.0, at.index.0],
            || format!("group {group}: {at:?} to {to}"),
        );
        // As in production, a receiver that installs a snapshot refuses the next one before the transfer begins.
        let receiver = self.machines[target].process.as_ref();
        let refused = receiver.is_some_and(|process| process.imports.is_installing(group));
        if !refused {
            let event = Event::SnapshotBegun {
                group,
                to,
                covers: at.index,
            };
            self.process_later(0, number, ProcessTodo::Tell(event));
        }
        let delay = 10 * self.net.draw_delay();
        let lost = self.net.send(number, target, true).is_empty() || refused;
        let todo = Todo::Snapshot {
            from: number,
            from_boot,
            to: target,
            sent: self.now,
            group,
            term,
            parcel,
            lost,
        };
        self.later(delay, todo);
    }

    pub(super) fn take_parcel(
        &mut self,
        number: usize,
        from: usize,
        group: GroupId,
        term: Term,
        parcel: &Parcel,
    ) -> bool {
        let sender = self.machines[from].member;
        let machine = &self.machines[number];
        let member = machine.member;
        let Some(process) = &machine.process else {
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
        let event = Event::SnapshotReceived {
            group,
            from: sender,
            term,
            meta,
        };
        self.poll(number, vec![event]);
        true
    }

    /// Sends a call.
    fn send_call(&mut self, from: usize, to: usize, ask: ShardRequest, reply: Reply) {
        if self.machines[to].is_silent(self.now) {
            return self.reply_later(0, from, Err(not_sent()), reply);
        }
        let target = &self.machines[to];
        if target.vanished {
            // The old connection looks open until then.
            let wait = target.silent_at - self.now;
            return self.reply_later(wait, from, Err(broken()), reply);
        }
        if !self.net.reaches(from, to) || !self.net.reaches(to, from) {
            let wait = self.net.draw_delay();
            return self.reply_later(wait, from, Err(not_sent()), reply);
        }
        match self.net.send(from, to, true).first().copied() {
            Some(delay) => {
                let sent = self.now;
                let call = Todo::Call {
                    from,
                    to,
                    sent,
                    ask,
                    reply,
                };
                self.later(delay, call);
            }
            // A stream loses no single message: it breaks.
            None => self.break_off(from, reply),
        }
    }

    fn break_off(&mut self, from: usize, reply: Reply) {
        let wait = self.machines[from].rng.below(BREAK_MAX);
        self.reply_later(wait, from, Err(broken()), reply);
    }

    fn reply_later(&mut self, wait: u64, from: usize, answer: Result<ShardResponse, CallError>, reply: Reply) {
        let boot = self.machines[from].boot;
        let todo = Todo::Reply {
            from,
            boot,
            answer,
            reply,
        };
        self.later(wait, todo);
    }

    pub(super) fn called(&mut self, from: usize, to: usize, ask: ShardRequest, reply: Reply) {
        if self.machines[to].process.is_none() {
            // No process is running, or the connection broke on the way: a caller cannot tell them apart.
            return self.break_off(from, reply);
        }
        self.counts.calls += 1;
        self.errands.push(Errand::Answer { from, to, ask, reply });
    }

    pub(super) fn send_reply(
        &mut self,
        to: usize,
        from: usize,
        answer: Result<ShardResponse, CallError>,
        reply: Reply,
    ) {
        match self.net.send(to, from, true).first().copied() {
            Some(delay) => self.reply_later(delay, from, answer, reply),
            None => self.break_off(from, reply),
        }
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

impl Node {
    /// Sends a request to another node, or to this one.
    pub(crate) async fn send_request(
        &self,
        member: MemberId,
        ask: ShardRequest,
        timeout: u64,
    ) -> Result<ShardResponse, CallError> {
        let target = self.simulation.world.borrow().machine_of(member);
        let Some(target) = target else {
            return Err(not_sent());
        };
        let (said, mut reply) = promise();
        if target == self.number {
            // The request continues even if the caller stops waiting, as on other nodes.
            if let Some(shell) = self.simulation.shell(self.number, self.boot) {
                let work = async move { said.keep(Ok(shell.answer(ask).await)) };
                self.simulation.tasks.spawn(Some(self.number), work);
            }
        } else {
            self.simulation
                .world
                .borrow_mut()
                .send_call(self.number, target, ask, said);
        }
        let look = self
            .simulation
            .world
            .borrow()
            .shard_conditions
            .conditions
            .election_timeout_ns();
        let mut left = timeout;
        loop {
            let wait = left.min(look);
            match within(&mut reply, self.pause(wait)).await {
                Some(Some(answer)) => return answer,
                Some(None) => return Err(broken()),
                None => left -= wait,
            }
            if left == 0 {
                return Err(CallError::Unknown("no answer in time".to_owned()));
            }
            let world = self.simulation.world.borrow();
            if world.machines[target].is_silent(world.now) {
                return Err(broken());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Simulation;
    use super::super::task::Tasks;
    use super::*;
    use crate::profile::Profile;
    use crate::run::Run;
    use althing_raft::io::Witness;
    use std::cell::{Cell, RefCell};
    use std::rc::Rc;

    #[test]
    fn calls_to_a_paused_machine_end_once_it_counts_as_silent() {
        let timeout = 20_000 * MS;
        let mut world = World::new(Run::of(Profile::Shards, 1));
        world.initial_map();
        // Without faults and wishes.
        world.queue.clear();
        world.net.calm();
        world.start(0);
        world.pause(1, 60_000 * MS);
        let (member, boot) = (world.machines[1].member, world.machines[0].boot);
        let (silent_at, look) = (
            world.machines[1].silent_at,
            world.shard_conditions.conditions.election_timeout_ns(),
        );
        let simulation = Rc::new(Simulation {
            world: RefCell::new(world),
            tasks: Tasks::default(),
            shells: RefCell::default(),
            seed: 1,
        });
        let node = simulation.node(0, boot).expect("the first machine runs");
        let ended = Rc::new(Cell::new(0));
        let noted = Rc::clone(&ended);
        simulation.tasks.spawn(None, async move {
            let ask = || ShardRequest::Newest {
                group: GroupId::META,
                confirmed: false,
                witness: Witness::default(),
            };
            let under_way = node.send_request(member, ask(), timeout).await;
            assert!(matches!(under_way, Err(CallError::Unknown(_))), "{under_way:?}");
            noted.set(node.simulation.world.borrow().now);
            let later = node.send_request(member, ask(), timeout).await;
            assert!(matches!(later, Err(CallError::NotSent(_))), "{later:?}");
            node.simulation.world.borrow_mut().done = true;
        });
        simulation.drive(&Cell::new(0));
        let within = silent_at..=silent_at + look;
        assert!(
            within.contains(&ended.get()),
            "at {} and not in {within:?}",
            ended.get()
        );
    }
}
