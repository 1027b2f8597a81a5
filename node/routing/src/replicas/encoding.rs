//! Commands as bytes for the log.

use althing_store::codec::encode_command;
use althing_store::ops::{Command, Op, Put};
use bytes::{Bytes, BytesMut};

/// What a put takes beside its key and its value, at most.
const PUT_BYTES: usize = 24;
/// What a transaction of Kubernetes takes beside its keys and its value, at most: it compares a key, and writes it or else
/// reads it.
const TXN_BYTES: usize = 96;

/// Encodes a command.
pub(crate) fn encoded(command: &Command) -> Bytes {
    let mut bytes = BytesMut::with_capacity(room_for(command));
    encode_command(command, &mut bytes);
    bytes.freeze()
}

/// Bytes for the usual commands. A buffer that begins small grows several times, and copies a large value once more when
/// only a few bytes follow it. Other commands may need more.
fn room_for(command: &Command) -> usize {
    let value = |put: &Put| put.value.as_ref().map_or(0, Bytes::len);
    match command {
        Command::Put(put) => PUT_BYTES + put.key.len() + value(put),
        Command::Txn(txn) => {
            let puts = txn.success.iter().map(|op| match op {
                Op::Put(put) => TXN_BYTES + 3 * put.key.len() + value(put),
                Op::Range(_) | Op::Delete(_) | Op::Lease(_) | Op::Txn(_) => 0,
            });
            puts.sum()
        }
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => 0,
    }
}

/// A control message, or its response.
pub(crate) fn json(value: &impl serde::Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("invariant: numbers always serialise")
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::codec::decode_command;
    use althing_store::ops::{Compare, CompareOp, CompareTarget, KeyRange, Range, Txn};

    #[test]
    fn puts_and_writes_of_kubernetes_have_room_from_the_beginning() {
        let key = Bytes::from_static(b"/registry/pods/default/a");
        let keys = KeyRange::Single(key.clone());
        let put = Put {
            key,
            value: Some(Bytes::from(vec![7; 100_000])),
            lease: Some(7),
            prev_kv: true,
        };
        let txn = Txn {
            compares: vec![Compare {
                keys: keys.clone(),
                op: CompareOp::Equal,
                target: CompareTarget::Mod(7),
            }],
            success: vec![Op::Put(put.clone())],
            failure: vec![Op::Range(Range::of(keys))],
        };
        for command in [Command::Put(put), Command::Txn(txn)] {
            let bytes = encoded(&command);
            let room = room_for(&command);
            assert!((room - 32..=room).contains(&bytes.len()), "{} of {room}", bytes.len());
            assert_eq!(decode_command(bytes), Ok(command));
        }
    }
}
