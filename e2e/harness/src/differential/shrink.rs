//! Makes a program that shows a difference as small as possible, so that a person sees at once what differs. Pure.

use super::program::{Field, Fields, Op, Step, Txn};

/// Programs that are tried at most. Each takes some milliseconds a step.
const TRIES_MAX: usize = 600;

/// Makes the program smaller as long as `differs` says that a smaller one still shows a difference.
#[must_use]
pub fn shrink(program: Vec<Step>, differs: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
    let mut shrinker = Shrinker {
        program,
        tries: TRIES_MAX,
        differs,
    };
    loop {
        let before = shrinker.program.clone();
        shrinker.remove_steps();
        shrinker.simplify_steps();
        if shrinker.program == before || shrinker.tries == 0 {
            return shrinker.program;
        }
    }
}

struct Shrinker<F> {
    /// The smallest program so far that shows a difference.
    program: Vec<Step>,
    /// Programs that may still be tried.
    tries: usize,
    differs: F,
}

impl<F: FnMut(&[Step]) -> bool> Shrinker<F> {
    /// Takes a smaller program if it shows a difference.
    fn take(&mut self, smaller: Vec<Step>) -> bool {
        let Some(tries) = self.tries.checked_sub(1) else {
            return false;
        };
        self.tries = tries;
        let differs = (self.differs)(&smaller);
        if differs {
            self.program = smaller;
        }
        differs
    }

    /// Removes as many steps as possible: first halves, at last single ones.
    fn remove_steps(&mut self) {
        let mut size = self.program.len() / 2;
        while size > 0 {
            let mut at = 0;
            while at < self.program.len() {
                let mut smaller = self.program.clone();
                smaller.drain(at..(at + size).min(smaller.len()));
                if !self.take(smaller) {
                    at += size;
                }
            }
            size /= 2;
        }
    }

    fn simplify_steps(&mut self) {
        let mut at = 0;
        while let Some(step) = self.program.get(at) {
            let simplified = simpler(step).into_iter().any(|step| {
                let mut smaller = self.program.clone();
                smaller[at] = step;
                self.take(smaller)
            });
            if !simplified {
                at += 1;
            }
        }
    }
}

/// Steps that ask for a little less.
fn simpler(step: &Step) -> Vec<Step> {
    match step {
        Step::Op(op) => simpler_ops(op).into_iter().map(Step::Op).collect(),
        Step::RangeStream(_)
        | Step::Compact(_)
        | Step::Grant(_)
        | Step::Revoke(_)
        | Step::KeepAlive(_)
        | Step::TimeToLive(_)
        | Step::Leases
        | Step::Expire(_)
        | Step::Watch(_)
        | Step::Cancel(_)
        | Step::Events => without_a_field(step),
    }
}

fn simpler_ops(op: &Op) -> Vec<Op> {
    let Op::Txn(txn) = op else {
        return without_a_field(op);
    };
    // An operation instead of the transaction around it.
    let mut ops: Vec<Op> = txn.success.iter().chain(&txn.failure).cloned().collect();
    let mut add = |change: &dyn Fn(&mut Txn)| {
        let mut txn = txn.clone();
        change(&mut txn);
        ops.push(Op::Txn(txn));
    };
    for (at, compare) in txn.compare.iter().enumerate() {
        add(&|txn| drop(txn.compare.remove(at)));
        for simpler in without_a_field(compare) {
            add(&|txn| txn.compare[at] = simpler.clone());
        }
    }
    for branch in [success, failure] {
        let mut whole = txn.clone();
        for (at, op) in branch(&mut whole).iter().enumerate() {
            add(&|txn| drop(branch(txn).remove(at)));
            for simpler in simpler_ops(op) {
                add(&|txn| branch(txn)[at] = simpler.clone());
            }
        }
    }
    ops
}

fn success(txn: &mut Txn) -> &mut Vec<Op> {
    &mut txn.success
}

fn failure(txn: &mut Txn) -> &mut Vec<Op> {
    &mut txn.failure
}

/// Copies that each lack one of the fields that are set.
fn without_a_field<T: Fields>(item: &T) -> Vec<T> {
    let count = item.clone().fields().len();
    let without = |at| {
        let mut item = item.clone();
        let changed = item
            .fields()
            .into_iter()
            .nth(at)
            .is_some_and(|(_, field)| field.clear());
        changed.then_some(item)
    };
    (0..count).filter_map(without).collect()
}

impl Field<'_> {
    /// Gives the field its default. Returns whether it had another value.
    fn clear(self) -> bool {
        match self {
            Self::Bytes(bytes) => !std::mem::take(bytes).is_empty(),
            Self::Number(number) | Self::Revision(number) | Self::Lease(number) => std::mem::take(number) != 0,
            Self::Flag(flag) => std::mem::take(flag),
            Self::Choice(choice, _) => std::mem::take(choice) != 0,
            Self::Choices(choices, _) => !std::mem::take(choices).is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::draw::draw;
    use crate::differential::text::Program;

    /// Whether a put of this key, at whatever depth, comes before a compaction.
    fn differs(program: &[Step]) -> bool {
        let puts = |step: &Step| Program(vec![step.clone()]).to_string().contains("put key=\"b\"");
        let put = program.iter().position(puts);
        let compaction = program.iter().rposition(|step| matches!(step, Step::Compact(_)));
        matches!((put, compaction), (Some(put), Some(compaction)) if put < compaction)
    }

    #[test]
    fn what_is_left_of_a_program_is_what_makes_the_difference() {
        let program = (0..100)
            .map(|number| draw(1, number, false))
            .find(|program| differs(program));
        let smallest = Program(shrink(program.unwrap(), differs));
        assert_eq!(smallest.to_string(), "put key=\"b\"\ncompact\n");
    }

    #[test]
    fn a_difference_that_does_not_appear_again_leaves_the_program_as_it_is() {
        let program = draw(1, 0, false);
        assert_eq!(shrink(program.clone(), |_| false), program);
    }
}
