//! The heads of revision rows, which sled keeps beside its pointer into the value log. A start and a list of keys need no more.
//!
//! ```text
//! heads := (key delta | head delta | omitted varint)*      one for each row, in order
//! delta := prefix varint | suffix varint | length varint | bytes
//! ```
//!
//! A delta keeps a prefix and a suffix of the one before. The first key follows that of sled's row, and the first head follows zeros.

use super::rows::{Content, Kind};
use crate::codec::varint;
use crate::mvcc::layout::head_of;
use crate::pack;
use crate::state::RowHead;
use bytes::Bytes;

/// A head ends with small numbers.
const FIRST_HEAD: &[u8] = &[0; 16];

fn put_delta(before: &[u8], now: &[u8], out: &mut Vec<u8>) {
    let prefix = before.iter().zip(now).take_while(|(old, new)| old == new).count();
    let ends = before[prefix..].iter().rev().zip(now[prefix..].iter().rev());
    let suffix = ends.take_while(|(old, new)| old == new).count();
    let middle = &now[prefix..now.len() - suffix];
    for number in [prefix, suffix, middle.len()] {
        varint::put(number as u64, out);
    }
    out.extend_from_slice(middle);
}

fn take_delta(present: &mut Vec<u8>, rest: &mut &[u8]) -> Option<()> {
    let mut number = || varint::take::<usize>(rest, "a delta").ok();
    let (prefix, suffix, length) = (number()?, number()?, number()?);
    let end = present.len().checked_sub(suffix).filter(|end| prefix <= *end)?;
    present.splice(prefix..end, rest.split_off(..length)?.iter().copied());
    Some(())
}

/// Appends the heads of what is stored under a key.
pub(super) fn encode(stored_under: &[u8], content: &Content, out: &mut Vec<u8>) {
    let own = (content.kind == Kind::Value).then_some((stored_under, &content.bytes[..]));
    let packed = (content.kind == Kind::Pack).then(|| pack::entries(&content.bytes).flatten());
    let mut before = (stored_under, FIRST_HEAD);
    for (key, row) in own.into_iter().chain(packed.into_iter().flatten()) {
        let head = head_of(key, row);
        put_delta(before.0, key, out);
        put_delta(before.1, head, out);
        varint::put((row.len() - head.len()) as u64, out);
        before = (key, head);
    }
}

/// The heads whose keys are wanted. `None` if the bytes are damaged.
pub(super) fn decode(
    stored_under: &[u8],
    mut rest: &[u8],
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Option<Vec<(Bytes, RowHead)>> {
    let (mut key, mut head, mut heads) = (stored_under.to_vec(), FIRST_HEAD.to_vec(), Vec::new());
    while !rest.is_empty() {
        take_delta(&mut key, &mut rest)?;
        take_delta(&mut head, &mut rest)?;
        let omitted = varint::take::<u32>(&mut rest, "a length").ok()? as usize;
        if is_wanted(&key) {
            let bytes = Bytes::copy_from_slice(&head);
            heads.push((Bytes::copy_from_slice(&key), RowHead { bytes, omitted }));
        }
    }
    Some(heads)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::layout::{Live, Row, RowId, RowLocation, Slot};
    use althing_raft::ids::{GroupId, Index};
    use proptest::collection::vec;
    use proptest::prelude::*;

    const SLOT: Slot = Slot {
        group: GroupId(1),
        number: 0,
    };

    fn stored(main: i64, late: bool, key: &[u8], value: Option<&[u8]>) -> (Vec<u8>, Vec<u8>) {
        let live = value.map(|value| Live {
            create: main,
            version: 1,
            lease: 0,
            value: Bytes::copy_from_slice(value),
            is_lost: false,
        });
        let row = Row {
            key: Bytes::copy_from_slice(key),
            live,
        }
        .encode();
        let id = RowId { main, sub: 0 };
        let row = if late { Row::into_late(&row, Index(7)) } else { row };
        (SLOT.key_of(RowLocation { id, source: 0, late }), row)
    }

    #[test]
    fn the_heads_of_a_pack_are_stored_as_recorded() {
        let rows = [
            stored(2, false, b"/a", Some(b"one")),
            stored(3, false, b"/b", Some(b"three")),
        ];
        let bytes = pack::encode(rows.iter().map(|(key, row)| (&key[..], &row[..]))).into();
        let mut out = Vec::new();
        encode(
            &rows[0].0,
            &Content {
                kind: Kind::Pack,
                bytes,
            },
            &mut out,
        );
        let first = b"\x1a\0\0\0\x0f\x11\x01\x01\x02\0\0\0/a\x02\0\0\0\0\0\0\0\x01\x03";
        assert_eq!(out, [&first[..], b"\x15\x04\x01\x03\x07\x17\x02b\x03\x05"].concat());
    }

    proptest! {
        #[test]
        fn a_head_is_its_row_with_an_empty_value(
            changes in vec((vec(0..3_u8, 0..6), proptest::option::of(vec(any::<u8>(), 0..40))), 1..12),
            late: bool,
        ) {
            let numbered = || (250..).zip(&changes);
            let rows = Vec::from_iter(numbered().map(|(main, (key, value))| stored(main, late, key, value.as_deref())));
            let content = match &rows[..] {
                [(_, row)] => Content { kind: Kind::Value, bytes: row.clone().into() },
                _ => Content { kind: Kind::Pack, bytes: pack::encode(rows.iter().map(|(key, row)| (&key[..], &row[..]))).into() },
            };
            let mut out = Vec::new();
            encode(&rows[0].0, &content, &mut out);
            let expected = numbered().map(|(main, (key, value))| {
                let (at, head) = stored(main, late, key, value.as_ref().map(|_| &[][..]));
                (Bytes::from(at), RowHead { bytes: head.into(), omitted: value.as_ref().map_or(0, Vec::len) })
            });
            prop_assert_eq!(decode(&rows[0].0, &out, |_| true), Some(expected.collect()));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in vec(prop_oneof![0..20_u8, any::<u8>()], 0..60)) {
            let _ = decode(b"key", &bytes, |_| true);
        }
    }
}
