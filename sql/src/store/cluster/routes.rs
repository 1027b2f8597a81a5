//! Which member is asked for which keys: a follower of their shard, if one can answer. Pure.

use crate::filter::{Interval, Key, Position};
use crate::store::Piece;

/// A shard, as far as the choice of a member needs it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Shard {
    pub(super) start: Key,
    pub(super) leader: Option<u64>,
    /// Empty: not known.
    pub(super) voters: Vec<u64>,
    /// Whether a sequencer allocates its revisions. Then a follower passes reads that name a revision on to the leader.
    pub(super) is_sequenced: bool,
}

/// A member that answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Answering {
    /// Its position among the endpoints.
    pub(super) member: usize,
    pub(super) id: u64,
}

/// A piece for each shard, in the order of their keys. Together they have all keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::store) struct Routes(Vec<Piece>);

impl Routes {
    /// All keys in one piece.
    pub(in crate::store) fn to_one() -> Self {
        Self::new(&[Shard::default()], &[])
    }

    /// Chooses a member for each shard. A wrong or old map costs messages between members, and never changes an answer.
    pub(super) fn new(shards: &[Shard], members: &[Answering]) -> Self {
        let pieces = shards.iter().enumerate().map(|(number, shard)| {
            // A member without a replica would pass the read on, most likely to the leader.
            let burden = |member: &&Answering| {
                let has_replica = shard.voters.is_empty() || shard.voters.contains(&member.id);
                let leads = shard.leader == Some(member.id);
                (!has_replica, leads != shard.is_sequenced)
            };
            // Each shard begins at another member, so that followers share the work.
            let in_turn = members.iter().cycle().skip(number).take(members.len());
            Piece {
                keys: Interval {
                    start: if number == 0 { Key::FIRST } else { shard.start.clone() },
                    end: shards.get(number + 1).map(|next| next.start.clone()),
                },
                member: in_turn.min_by_key(burden).map_or(0, |chosen| chosen.member),
            }
        });
        Self(pieces.collect())
    }

    pub(in crate::store) fn member_of(&self, key: &Key) -> usize {
        let shard = self.0.iter().rfind(|shard| shard.keys.start <= *key);
        shard.map_or(0, |shard| shard.member)
    }

    /// The pieces of ranges, with a partition for each shard. Neighbours share one if there would be more than `most`.
    pub(in crate::store) fn partitions(&self, ranges: &[Interval<Key>], most: usize) -> Vec<Vec<Piece>> {
        let of_shard = |shard: &Piece| {
            let parts = ranges.iter().map(|range| range.and(&shard.keys));
            let pieces = parts.filter(|keys| !keys.is_empty()).map(|keys| Piece {
                keys,
                member: shard.member,
            });
            Some(pieces.collect::<Vec<_>>()).filter(|pieces| !pieces.is_empty())
        };
        let shards: Vec<_> = self.0.iter().filter_map(of_shard).collect();
        if shards.is_empty() {
            return vec![Vec::new()];
        }
        shards.chunks(shards.len().div_ceil(most)).map(<[_]>::concat).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(start: &str, leader: u64, voters: &[u64]) -> Shard {
        Shard {
            start: start.into(),
            leader: Some(leader),
            voters: voters.to_vec(),
            is_sequenced: false,
        }
    }

    /// Members whose ids are their positions.
    fn answering(ids: &[u8]) -> Vec<Answering> {
        let member = |id: &u8| Answering {
            member: usize::from(*id),
            id: u64::from(*id),
        };
        ids.iter().map(member).collect()
    }

    #[test]
    fn a_follower_is_asked_before_the_leader_and_the_leader_before_a_member_without_a_replica() {
        for (voters, members, expected) in [
            (&[0, 1, 2][..], &[0, 1, 2][..], 1),
            (&[], &[0, 2], 2),
            (&[0, 1, 2], &[3, 0], 0),
            (&[0, 1, 2], &[3], 3),
        ] {
            let routes = Routes::new(&[shard("", 0, voters)], &answering(members));
            assert_eq!(routes.member_of(&"a".into()), expected, "{voters:?} {members:?}");
        }
    }

    #[test]
    fn the_leader_is_asked_at_once_where_a_follower_would_ask_it() {
        let sequenced = Shard {
            is_sequenced: true,
            ..shard("", 2, &[0, 1, 2])
        };
        let routes = Routes::new(&[sequenced], &answering(&[0, 1, 2]));
        assert_eq!(routes.member_of(&"a".into()), 2);
    }

    #[test]
    fn each_shard_with_a_part_of_the_keys_is_a_partition() {
        let shards = [shard("", 0, &[]), shard("g", 1, &[]), shard("p", 2, &[])];
        let routes = Routes::new(&shards, &answering(&[0, 1, 2]));
        let shown = |ranges: &[Interval<Key>], most| {
            let text = |key: &Key| String::from_utf8_lossy(key).into_owned();
            let piece = |Piece { keys, member }: &Piece| {
                let end = keys.end.as_ref().map(text).unwrap_or_default();
                format!("{}..{end}@{member}", text(&keys.start))
            };
            let partitions = routes.partitions(ranges, most);
            let partitions = partitions.iter().map(|pieces| pieces.iter().map(piece).collect());
            partitions.map(|pieces: Vec<_>| pieces.join(" ")).collect::<Vec<_>>()
        };
        assert_eq!(shown(&[Interval::all()], 9), ["..g@1", "g..p@2", "p..@0"]);
        assert_eq!(shown(&[Interval::all()], 2), ["..g@1 g..p@2", "p..@0"]);
        let prefixes = ["a", "c", "x"].map(Interval::beginning_with);
        assert_eq!(shown(&prefixes, 9), ["a..b@1 c..d@1", "x..y@0"]);
        assert_eq!(shown(&[], 9), [""]);
    }
}
