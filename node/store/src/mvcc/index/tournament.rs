//! Finds the smallest of the next keys of many sorted lists, again and again.
//!
//! It is a tree of losers with offset-value codes (Graefe, "Implementing sorting in database systems", 2006, section 2.2).
//! Each loser remembers where it first differs from the key that beat it. So most matches compare two numbers, however
//! long a prefix the keys share.

use std::cmp::Reverse;

/// Bytes of a key in one word. The eighth byte has their number, so that a key comes before the longer ones that begin with it.
const WORD_BYTES: usize = 7;

fn word(key: &[u8], number: usize) -> u64 {
    let rest = key.get(number * WORD_BYTES..).unwrap_or_default();
    let mut word = rest.first_chunk().copied().unwrap_or_else(|| {
        let mut word = [0; 8];
        word[..rest.len()].copy_from_slice(rest);
        word
    });
    word[WORD_BYTES] = u8::try_from(rest.len().min(WORD_BYTES)).expect("invariant: at most seven");
    u64::from_be_bytes(word)
}

/// How a key differs from a base that is not larger. Of two keys with the same base, a smaller code means a smaller key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Code {
    Same,
    /// The number of the first word that differs, and that word.
    Differs(Reverse<usize>, u64),
    /// The list has no key left.
    Ended,
}

impl Code {
    fn of(key: Option<&[u8]>, base: &[u8]) -> Self {
        let Some(key) = key else { return Self::Ended };
        let mut words = (0..=key.len() / WORD_BYTES).map(|number| (number, word(key, number)));
        let differs = words.find(|(number, own)| *own != word(base, *number));
        differs.map_or(Self::Same, |(number, word)| Self::Differs(Reverse(number), word))
    }
}

#[derive(Clone, Copy, Debug)]
struct Player {
    list: usize,
    code: Code,
}

/// The winner and the loser of two players whose codes have the same base. The loser's base is the winner afterwards.
fn play<'a>(one: Player, other: Player, key: &impl Fn(usize) -> Option<&'a [u8]>) -> (Player, Player) {
    if one.code != other.code {
        // The loser differs from the winner in the same word as from their base.
        return if one.code < other.code {
            (one, other)
        } else {
            (other, one)
        };
    }
    let is_first = (key(one.list), one.list) < (key(other.list), other.list);
    let (winner, loser) = if is_first { (one, other) } else { (other, one) };
    let code = Code::of(key(loser.list), key(winner.list).unwrap_or_default());
    (winner, Player { code, ..loser })
}

/// The overall winner at position 0, and the loser of each match after it. Match `n` has the winners of `2n` and `2n + 1`.
pub(super) struct Tournament(Vec<Player>);

impl Tournament {
    /// `key` gives the next key of a list, by its number.
    pub(super) fn new<'a>(lists: usize, key: impl Fn(usize) -> Option<&'a [u8]>) -> Self {
        let enter = |list| Player {
            list,
            code: Code::of(key(list), &[]),
        };
        let mut losers: Vec<Player> = (0..lists).map(enter).collect();
        let mut winners = losers.repeat(2);
        for at in (1..lists).rev() {
            (winners[at], losers[at]) = play(winners[2 * at], winners[2 * at + 1], &key);
        }
        if let Some(winner) = winners.get(1) {
            losers[0] = *winner;
        }
        Self(losers)
    }

    /// The list with the smallest next key; of equal keys, the one with the lowest number. `None` if all have ended.
    pub(super) fn winner(&self) -> Option<usize> {
        let winner = self.0.first()?;
        (winner.code != Code::Ended).then_some(winner.list)
    }

    /// Finds the next winner, after the key `taken` has left the winner's list.
    pub(super) fn replay<'a>(&mut self, taken: &[u8], key: impl Fn(usize) -> Option<&'a [u8]>) {
        let list = self.0[0].list;
        let code = Code::of(key(list), taken);
        let (mut winner, mut at) = (Player { list, code }, self.0.len().midpoint(list));
        while at > 0 {
            (winner, self.0[at]) = play(winner, self.0[at], &key);
            at /= 2;
        }
        self.0[0] = winner;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    /// Keys that share prefixes, and end at and around the ends of words.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        (0_usize..16, vec(0_u8..2, 0..4)).prop_map(|(zeros, tail)| [vec![0; zeros], tail].concat())
    }

    proptest! {
        #[test]
        fn the_keys_of_all_lists_come_in_order_and_equal_ones_by_their_lists(lists in vec(btree_set(key(), 0..12), 0..9)) {
            let lists: Vec<Vec<Vec<u8>>> = lists.into_iter().map(Vec::from_iter).collect();
            let mut left: Vec<&[Vec<u8>]> = lists.iter().map(Vec::as_slice).collect();
            let mut tournament = Tournament::new(left.len(), |list| left[list].first().map(Vec::as_slice));
            let mut merged = Vec::new();
            while let Some(list) = tournament.winner() {
                let taken = left[list].split_off_first().unwrap();
                merged.push((taken, list));
                tournament.replay(taken, |list| left[list].first().map(Vec::as_slice));
            }
            let all = lists.iter().zip(0..).flat_map(|(keys, list)| keys.iter().map(move |key| (key, list)));
            let mut sorted: Vec<_> = all.collect();
            sorted.sort();
            prop_assert_eq!(merged, sorted);
        }
    }
}
