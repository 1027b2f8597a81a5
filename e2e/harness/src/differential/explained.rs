//! The answers in which Althing differs from etcd, each with its reason. `docs/reference/etcd-api.md` leads here.

use althing_proto::etcdserverpb::RangeRequest;
use althing_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use althing_proto::mvccpb::Event;
use tonic::Code;

use super::answer::{Answer, Part};
use super::program::{Field, Step};

/// A difference that is no fault.
#[derive(Clone, Copy, Debug)]
pub struct Explained {
    /// Its name.
    pub name: &'static str,
    /// Why it is so.
    pub reason: &'static str,
    /// Whether it exists only between etcd and a keyspace of several shards.
    shards: bool,
    /// Whether it explains the answers to a step: etcd's and ours.
    explains: fn(&Step, &Answer, &Answer) -> bool,
}

/// All of them.
pub static EXPLAINED: [Explained; 8] = [
    Explained {
        name: "lease of keys-only",
        reason: "since 3.7, etcd answers reads of keys alone from an index that does not know leases; Althing says \
                 which lease a key has, as earlier versions do",
        shards: false,
        explains: |step, etcd, althing| {
            let mut step = step.clone();
            let mut keys_only = false;
            step.visit(&mut |name, field| {
                keys_only |= name == "keys-only" && matches!(field, Field::Flag(flag) if *flag);
            });
            keys_only && same_after(etcd, althing, forget_leases)
        },
    },
    Explained {
        name: "keys changed twice",
        reason: "etcd's check of a transaction misses keys that nested transactions change twice in one order, and \
                 deletions without an end; Althing refuses them all",
        shards: false,
        explains: |_, _, althing| refuses(althing, "etcdserver: duplicate key given in txn request"),
    },
    Explained {
        name: "unknown comparison",
        reason: "etcd takes a comparison that it does not know for true; Althing refuses it, because a client that is \
                 newer than its server would otherwise write what it must not",
        shards: false,
        explains: |_, _, althing| refuses(althing, "etcdserver: invalid compare option"),
    },
    Explained {
        name: "stream sorted by chunk",
        reason: "if a RangeStream names what to sort by but no order, etcd sorts each chunk by itself and may go on from \
                 the wrong key; Althing's chunks have other sizes",
        shards: false,
        explains: |step, etcd, althing| {
            let by_chunk = |range: &RangeRequest| {
                range.sort_target != i32::from(SortTarget::Key) && range.sort_order == i32::from(SortOrder::None)
            };
            matches!(step, Step::RangeStream(range) if by_chunk(range))
                && matches!((etcd, althing), (Answer::Range(_), Answer::Range(_)))
        },
    },
    Explained {
        name: "key before the oldest change",
        reason: "what a key was before a change at the compacted revision is no longer history; Althing says it as \
                 long as it still has it",
        shards: false,
        explains: |_, etcd, althing| same_after(etcd, althing, forget_oldest),
    },
    Explained {
        name: "one of several reasons",
        reason: "a request that is wrong in several ways is refused for one of them, and shards look at the same time",
        shards: true,
        explains: |_, etcd, althing| blames_the_request(etcd) && blames_the_request(althing),
    },
    Explained {
        name: "size of the request",
        reason: "programs ask several shards for no serializable reads, and a request without that flag is shorter",
        shards: true,
        explains: |_, etcd, althing| match (etcd, althing) {
            (Answer::Refused(Code::ResourceExhausted, one), Answer::Refused(Code::ResourceExhausted, other)) => {
                let words = |text: &str| text.replace(|letter: char| letter.is_ascii_digit(), "");
                words(one) == words(other)
            }
            _ => false,
        },
    },
    Explained {
        name: "order within a revision",
        reason: "the changes of a transaction come shard by shard",
        shards: true,
        explains: |_, etcd, althing| same_after(etcd, althing, sort_revisions),
    },
];

/// The reason why two answers differ, if there is a good one.
pub(super) fn find(shards: bool, step: &Step, etcd: &Answer, althing: &Answer) -> Option<&'static Explained> {
    let mut possible = EXPLAINED.iter().filter(|explained| shards || !explained.shards);
    possible.find(|explained| (explained.explains)(step, etcd, althing))
}

fn refuses(answer: &Answer, text: &str) -> bool {
    matches!(answer, Answer::Refused(Code::InvalidArgument, message) if message == text)
}

/// Whether the same request would be refused again. Otherwise the server had trouble.
fn blames_the_request(answer: &Answer) -> bool {
    let Answer::Refused(code, _) = answer else {
        return false;
    };
    [
        Code::InvalidArgument,
        Code::OutOfRange,
        Code::NotFound,
        Code::FailedPrecondition,
    ]
    .contains(code)
}

fn same_after(one: &Answer, other: &Answer, change: fn(&mut Answer)) -> bool {
    let (mut one, mut other) = (one.clone(), other.clone());
    change(&mut one);
    change(&mut other);
    one == other
}

fn forget_leases(answer: &mut Answer) {
    answer.visit(&mut |part| {
        if let Part::Key(key) = part {
            key.lease = 0;
        }
    });
}

/// Forgets what keys were before the first revision that a watch has told.
fn forget_oldest(answer: &mut Answer) {
    let Answer::Events(watches) = answer else {
        return;
    };
    for watch in watches {
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        let oldest = watch.events.first().and_then(revision);
        for event in &mut watch.events {
            if revision(event) == oldest {
                event.prev_kv = None;
            }
        }
    }
}

fn sort_revisions(answer: &mut Answer) {
    if let Answer::Events(watches) = answer {
        for watch in watches {
            let place = |event: &Event| event.kv.as_ref().map(|kv| (kv.mod_revision, kv.key.clone()));
            watch.events.sort_by_key(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use althing_proto::etcdserverpb::RangeResponse;
    use althing_proto::mvccpb::KeyValue;

    use super::*;
    use crate::differential::text::Program;

    #[test]
    fn a_difference_is_explained_only_where_its_reason_holds() {
        let with_lease = |lease| {
            let key = KeyValue {
                lease,
                ..KeyValue::default()
            };
            Answer::Range(RangeResponse {
                kvs: vec![key],
                ..RangeResponse::default()
            })
        };
        let explained = |text: &str| {
            let program: Program = text.parse().unwrap();
            let found = find(false, &program.0[0], &with_lease(0), &with_lease(7));
            found.map(|explained| explained.name)
        };
        assert_eq!(explained("range key=\"a\" keys-only"), Some("lease of keys-only"));
        assert_eq!(
            explained("txn\nrange key=\"a\" keys-only\nend"),
            Some("lease of keys-only")
        );
        assert_eq!(explained("range key=\"a\""), None);
        assert_eq!(explained("range key=\"a\" by=value"), None);
        assert_eq!(
            explained("range-stream key=\"a\" by=value"),
            Some("stream sorted by chunk")
        );
    }

    #[test]
    fn differences_of_several_shards_do_not_explain_those_of_one() {
        let refused = |text: &str| Answer::Refused(Code::OutOfRange, text.to_owned());
        let (one, other) = (refused("compacted"), refused("future"));
        assert!(find(false, &Step::Leases, &one, &other).is_none());
        assert!(find(true, &Step::Leases, &one, &other).is_some());
        let failed = Answer::Refused(Code::Unavailable, "no leader".to_owned());
        assert!(find(true, &Step::Leases, &one, &failed).is_none());
    }
}
