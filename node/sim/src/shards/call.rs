//! Calls between nodes, with their answers.

use super::errand::Errand;
use super::member::Node;
use crate::testbed::conditions::MS;
use crate::world::World;
use crate::world::task::{Promise, promise, within};
use crate::world::todo::Todo;
use althing_raft::ids::MemberId;
use althing_routing::platform::CallError;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};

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

    pub(crate) fn called(&mut self, from: usize, to: usize, ask: ShardRequest, reply: Reply) {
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

impl Node {
    /// Sends a request to another node, as a call for whose response nobody waits.
    pub(crate) fn send_notification(&self, member: MemberId, request: ShardRequest) -> bool {
        let target = self.simulation.world.borrow().machine_of(member);
        let Some(target) = target.filter(|target| *target != self.number) else {
            return false;
        };
        let mut world = self.simulation.world.borrow_mut();
        world.send_call(self.number, target, request, promise().0);
        true
    }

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
        let look = self.simulation.world.borrow().scenario.conditions.election_timeout_ns();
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
    use super::*;
    use crate::profile::Profile;
    use crate::run::Run;
    use crate::world::scenario::Scenario;
    use crate::world::simulation::Simulation;
    use althing_raft::ids::GroupId;
    use althing_raft::io::Witness;
    use std::cell::Cell;
    use std::rc::Rc;

    #[test]
    fn calls_to_a_paused_machine_end_once_it_counts_as_silent() {
        let timeout = 20_000 * MS;
        let run = Run::of(Profile::Shards, 1);
        let mut world = World::under(Scenario::of(run), run);
        world.initial_map();
        // Without faults and wishes.
        world.queue.clear();
        world.net.calm();
        world.start(0);
        world.pause(1, 60_000 * MS);
        let (member, boot) = (world.machines[1].member, world.machines[0].boot);
        let (silent_at, look) = (
            world.machines[1].silent_at,
            world.scenario.conditions.election_timeout_ns(),
        );
        let simulation = Simulation::new(world, 1);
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
        simulation.drive();
        let within = silent_at..=silent_at + look;
        assert!(
            within.contains(&ended.get()),
            "at {} and not in {within:?}",
            ended.get()
        );
    }
}
