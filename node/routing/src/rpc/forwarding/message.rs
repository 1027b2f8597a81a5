//! Batches on the wire: `length u32 | item`, repeated.

use crate::replicas::encoding::encoded;
use crate::rpc::message::{ShardMessageError, ShardResponse};
use althing_store::codec::decode_command;
use althing_store::ops::{Command, Op, Range, Txn};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Most requests in one call.
pub(super) const BATCH_REQUESTS_MAX: usize = 256;

/// What the items of a batch are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum BatchKind {
    /// Commands as they go into the log.
    Writes,
    /// Keys of a sequenced keyspace, for linearizable reads.
    Reads,
    /// The same for any range, as a transaction with only that range.
    Ranges,
}

impl BatchKind {
    pub(crate) fn tag(self) -> u8 {
        match self {
            Self::Writes => 12,
            Self::Reads => 13,
            Self::Ranges => 14,
        }
    }

    pub(crate) fn of_tag(tag: u8) -> Option<Self> {
        [Self::Writes, Self::Reads, Self::Ranges]
            .into_iter()
            .find(|kind| kind.tag() == tag)
    }
}

pub(super) fn encode_range(range: &Range) -> Bytes {
    encoded(&Command::Txn(Txn {
        success: vec![Op::Range(range.clone())],
        ..Txn::default()
    }))
}

pub(super) fn decode_range(item: Bytes) -> Result<Range, ShardMessageError> {
    if let Command::Txn(txn) = decode_command(item)?
        && let Ok([Op::Range(range)]) = <[Op; 1]>::try_from(txn.success)
    {
        return Ok(range);
    }
    Err(ShardMessageError::NoRead)
}

/// Independent requests to the leader of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestBatch {
    pub(crate) kind: BatchKind,
    pub(super) items: Vec<Bytes>,
}

fn put_item(item: &[u8], out: &mut BytesMut) {
    out.put_u32_le(u32::try_from(item.len()).expect("invariant: items are small"));
    out.put_slice(item);
}

fn take_items(mut bytes: Bytes) -> Result<Vec<Bytes>, ShardMessageError> {
    let (total, mut items) = (bytes.len(), Vec::new());
    while !bytes.is_empty() {
        let length = bytes.try_get_u32_le().ok().map(|length| length as usize);
        let length = length.filter(|length| *length <= bytes.len() && items.len() < BATCH_REQUESTS_MAX);
        items.push(bytes.split_to(length.ok_or(ShardMessageError::Short(total))?));
    }
    Ok(items)
}

impl RequestBatch {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.reserve(self.items.iter().map(|item| size_of::<u32>() + item.len()).sum());
        self.items.iter().for_each(|item| put_item(item, out));
    }

    pub(crate) fn decode(kind: BatchKind, bytes: Bytes) -> Result<Self, ShardMessageError> {
        let items = take_items(bytes)?;
        for item in &items {
            match kind {
                // What cannot be read must not get into a log.
                BatchKind::Writes => drop(decode_command(item.clone())?),
                BatchKind::Ranges => drop(decode_range(item.clone())?),
                BatchKind::Reads => {}
            }
        }
        Ok(Self { kind, items })
    }
}

pub(crate) fn encode_responses(responses: &[ShardResponse], out: &mut BytesMut) {
    responses.iter().for_each(|response| put_item(&response.encode(), out));
}

pub(crate) fn decode_responses(bytes: Bytes) -> Result<Vec<ShardResponse>, ShardMessageError> {
    let decode = |item: Bytes| match item.first() {
        // Only answers and failures: batches within batches would recurse without a bound.
        Some(tag @ 3..) => Err(ShardMessageError::Tag(*tag)),
        Some(_) | None => ShardResponse::decode(item),
    };
    take_items(bytes)?.into_iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::message::ShardRequest;
    use althing_raft::ids::GroupId;
    use althing_store::KeyspaceError;
    use althing_store::ops::KeyRange;

    #[test]
    fn only_whole_bounded_and_readable_batches_are_decoded() {
        let command = encoded(&Command::Txn(Txn::default()));
        for (kind, item, count, is_valid) in [
            (
                BatchKind::Ranges,
                encode_range(&Range::of(KeyRange::From("a".into()))),
                2,
                true,
            ),
            (BatchKind::Ranges, command.clone(), 1, false),
            (BatchKind::Writes, command, 2, true),
            (BatchKind::Writes, "no command".into(), 1, false),
            (BatchKind::Reads, "key".into(), BATCH_REQUESTS_MAX, true),
            (BatchKind::Reads, "key".into(), BATCH_REQUESTS_MAX + 1, false),
        ] {
            let batch = RequestBatch {
                kind,
                items: vec![item; count],
            };
            let request = ShardRequest::Batch {
                group: GroupId(7),
                batch,
            };
            let bytes = request.encode();
            assert!(ShardRequest::decode(bytes.slice(..bytes.len() - 1)).is_err());
            assert_eq!(ShardRequest::decode(bytes).ok(), is_valid.then_some(request));
        }
    }

    #[test]
    fn responses_do_not_nest() {
        let flat = ShardResponse::Batch(vec![ShardResponse::Failure(KeyspaceError::Timeout); 2]);
        assert_eq!(ShardResponse::decode(flat.encode()).as_ref(), Ok(&flat));
        assert!(ShardResponse::decode(ShardResponse::Batch(vec![flat]).encode()).is_err());
    }
}
