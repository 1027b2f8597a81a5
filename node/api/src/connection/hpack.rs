//! Removes a field from HTTP/2 header blocks (HPACK, RFC 7541).
//!
//! A header block refers to fields of earlier blocks by their index in a table that both ends keep. If one field were
//! removed, the others would have other indexes in the HTTP/2 library's table. So [`Reader`] keeps a copy of the
//! client's table. From the first removed field on, it writes every field as a literal, and the library's table is not
//! used any more.

use std::borrow::Cow;
use std::collections::VecDeque;

/// Size of the table in bytes (SETTINGS_HEADER_TABLE_SIZE): the protocol's default, which the server does not change.
const TABLE_BYTES_MAX: usize = 4_096;
/// Bytes that each entry of the table counts besides its name and value.
const ENTRY_BYTES: usize = 32;
/// Most bytes of a rewritten block. The server refuses blocks of a quarter of this, but only after the rewriting, and a
/// short block with many references to a long field must not take much memory before that.
const BLOCK_BYTES_MAX: usize = 64 << 10;

/// Index of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// Lengths of the names in the static table (appendix A).
const STATIC_NAMES: [u8; 61] = [
    10, 7, 7, 5, 5, 7, 7, 7, 7, 7, 7, 7, 7, 7, 14, 15, 15, 13, 6, 27, 3, 5, 13, 13, 19, 16, 16, 14, 16, 13, 12, 6, 4,
    4, 6, 7, 4, 4, 8, 17, 13, 8, 19, 13, 4, 8, 12, 18, 19, 5, 7, 7, 11, 6, 10, 25, 17, 10, 4, 3, 16,
];

/// An invalid header block. The connection must end, because the tables of its two ends differ from then on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Malformed;

/// An entry of the dynamic table.
struct Entry {
    /// The field as a literal, which refers to no dynamic table.
    literal: Vec<u8>,
    /// Length of the name within `literal`.
    name_len: usize,
    name: Name,
    /// Size as the table counts it.
    bytes: usize,
    /// Whether the field is kept in rewritten blocks.
    stays: bool,
}

#[derive(Clone, Copy)]
struct Name {
    bytes: usize,
    is_authority: bool,
}

/// Reads the header blocks of one connection, in order.
pub(crate) struct Reader {
    /// Newest first.
    table: VecDeque<Entry>,
    bytes: usize,
    bytes_max: usize,
    /// Whether a field was removed, so that all fields are written as literals now.
    writes_out: bool,
}

impl Reader {
    pub(crate) fn new() -> Self {
        Self {
            table: VecDeque::new(),
            bytes: 0,
            bytes_max: TABLE_BYTES_MAX,
            writes_out: false,
        }
    }

    /// Whether blocks are rewritten. Then the library can no longer read the client's own blocks.
    pub(crate) fn writes_out(&self) -> bool {
        self.writes_out
    }

    /// Returns the block without each `:authority` whose value does not fit; `None` if the block is unchanged.
    pub(crate) fn read(&mut self, block: &[u8], fits: impl Fn(&[u8]) -> bool) -> Result<Option<Vec<u8>>, Malformed> {
        let mut out = Vec::new();
        let mut rest = block;
        while let Some(first) = rest.first() {
            let field = rest;
            let stays = match first {
                0x80.. => {
                    let index = integer(&mut rest, 7)?;
                    let (literal, stays) = match index {
                        0 => return Err(Malformed),
                        // In the static table `:authority` has an empty value.
                        AUTHORITY => (&field[..1], fits(&[])),
                        _ if index <= STATIC_NAMES.len() => (&field[..field.len() - rest.len()], true),
                        _ => {
                            let entry = self.entry(index)?;
                            (&entry.literal[..], entry.stays)
                        }
                    };
                    if self.writes_out && stays {
                        out.extend_from_slice(literal);
                    }
                    stays
                }
                0x40..=0x7f => {
                    let entry = self.literal(&mut rest, 6, &fits)?;
                    if self.writes_out && entry.stays {
                        out.extend_from_slice(&entry.literal);
                    }
                    let stays = entry.stays;
                    self.insert(entry);
                    stays
                }
                0x20..=0x3f => {
                    let bytes_max = integer(&mut rest, 5)?;
                    if bytes_max > TABLE_BYTES_MAX {
                        return Err(Malformed);
                    }
                    self.bytes_max = bytes_max;
                    self.evict();
                    continue;
                }
                _ => {
                    let entry = self.literal(&mut rest, 4, &fits)?;
                    if self.writes_out && entry.stays {
                        out.extend_from_slice(&entry.literal);
                    }
                    entry.stays
                }
            };
            if !stays && !self.writes_out {
                // The library has the same table up to here, so the beginning of the block can stay.
                self.writes_out = true;
                out.extend_from_slice(&block[..block.len() - field.len()]);
            }
            if out.len() > BLOCK_BYTES_MAX {
                return Err(Malformed);
            }
        }
        Ok(self.writes_out.then_some(out))
    }

    fn entry(&self, index: usize) -> Result<&Entry, Malformed> {
        self.table.get(index - STATIC_NAMES.len() - 1).ok_or(Malformed)
    }

    /// Reads a literal field, whose name may refer to a table.
    fn literal(&self, rest: &mut &[u8], prefix: u32, fits: impl Fn(&[u8]) -> bool) -> Result<Entry, Malformed> {
        let index = integer(rest, prefix)?;
        let mut literal = Vec::new();
        let name = match index {
            0 => {
                let text = Text::read(rest)?;
                literal.push(0);
                literal.extend_from_slice(text.whole);
                Name {
                    bytes: text.len()?,
                    is_authority: text.may_be_authority() && *text.decode()? == *b":authority",
                }
            }
            _ if index <= STATIC_NAMES.len() => {
                write_integer(&mut literal, 4, index);
                Name {
                    bytes: usize::from(STATIC_NAMES[index - 1]),
                    is_authority: index == AUTHORITY,
                }
            }
            _ => {
                let named = self.entry(index)?;
                literal.extend_from_slice(&named.literal[..named.name_len]);
                named.name
            }
        };
        let name_len = literal.len();
        let value = Text::read(rest)?;
        literal.extend_from_slice(value.whole);
        Ok(Entry {
            literal,
            name_len,
            name,
            bytes: ENTRY_BYTES + name.bytes + value.len()?,
            stays: !name.is_authority || fits(&value.decode()?),
        })
    }

    fn insert(&mut self, entry: Entry) {
        self.bytes += entry.bytes;
        self.table.push_front(entry);
        self.evict();
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.table.pop_back()
        {
            self.bytes -= oldest.bytes;
        }
    }
}

/// Reads an integer that begins in the last `prefix` bits of a byte (RFC 7541, section 5.1).
fn integer(rest: &mut &[u8], prefix: u32) -> Result<usize, Malformed> {
    /// Most bytes after the first: enough for every length that fits a block.
    const MORE_MAX: usize = 4;
    let (first, mut bytes) = rest.split_first().ok_or(Malformed)?;
    let mask = (1_usize << prefix) - 1;
    let mut value = usize::from(*first) & mask;
    if value == mask {
        let mut more = 0;
        loop {
            let (byte, behind) = bytes.split_first().ok_or(Malformed)?;
            if more == MORE_MAX {
                return Err(Malformed);
            }
            value += usize::from(byte & 0x7f) << (7 * more);
            (more, bytes) = (more + 1, behind);
            if byte & 0x80 == 0 {
                break;
            }
        }
    }
    *rest = bytes;
    Ok(value)
}

/// Writes an integer with a prefix of `prefix` bits. The byte's other bits are 0.
fn write_integer(out: &mut Vec<u8>, prefix: u32, value: usize) {
    let mask = (1_usize << prefix) - 1;
    let byte = |value: usize| u8::try_from(value).expect("invariant: below 256");
    if value < mask {
        return out.push(byte(value));
    }
    out.push(byte(mask));
    let mut left = value - mask;
    while left >= 0x80 {
        out.push(byte(left & 0x7f | 0x80));
        left >>= 7;
    }
    out.push(byte(left));
}

/// An encoded string (RFC 7541, section 5.2).
struct Text<'a> {
    /// Including its length.
    whole: &'a [u8],
    bytes: &'a [u8],
    coded: bool,
}

impl<'a> Text<'a> {
    fn read(rest: &mut &'a [u8]) -> Result<Self, Malformed> {
        let (from, mut left) = (*rest, *rest);
        let coded = from.first().ok_or(Malformed)? & 0x80 != 0;
        let len = integer(&mut left, 7)?;
        let (bytes, behind) = left.split_at_checked(len).ok_or(Malformed)?;
        *rest = behind;
        Ok(Self {
            whole: &from[..from.len() - behind.len()],
            bytes,
            coded,
        })
    }

    /// Length of the decoded text.
    fn len(&self) -> Result<usize, Malformed> {
        if !self.coded {
            return Ok(self.bytes.len());
        }
        let mut len = 0;
        huffman::decode(self.bytes, |_| len += 1)?;
        Ok(len)
    }

    fn decode(&self) -> Result<Cow<'a, [u8]>, Malformed> {
        if !self.coded {
            return Ok(Cow::Borrowed(self.bytes));
        }
        let mut text = Vec::new();
        huffman::decode(self.bytes, |byte| text.push(byte))?;
        Ok(Cow::Owned(text))
    }

    /// Whether the encoded length is that of `:authority`, which rules out most names without decoding them.
    fn may_be_authority(&self) -> bool {
        self.bytes.len() == if self.coded { 8 } else { 10 }
    }
}

/// The Huffman code of header fields (RFC 7541, appendix B). It is canonical: codes of equal length are consecutive
/// numbers in the order of their symbols, and continue where the shorter codes end.
mod huffman {
    use super::Malformed;

    /// Code length of each byte and of the end-of-string symbol.
    #[rustfmt::skip]
    const LENGTHS: [u8; 257] = [
        13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28,
        28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6,
        6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
        7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6,
        6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22,
        20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23,
        22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22,
        23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
        19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22,
        25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
    ];
    const SHORTEST: usize = 5;
    const LONGEST: usize = 30;
    /// The end-of-string symbol, which must not occur.
    const END: u16 = 256;

    struct Code {
        /// By length: the number after the last code of that length.
        ends: [u32; LONGEST + 1],
        /// By length: the index in `symbols` after the last code of that length.
        places: [usize; LONGEST + 1],
        /// Sorted by code.
        symbols: [u16; 257],
    }

    static CODE: Code = {
        let (mut ends, mut places, mut symbols) = ([0; LONGEST + 1], [0; LONGEST + 1], [0; 257]);
        let (mut length, mut next, mut place) = (1, 0, 0);
        while length <= LONGEST {
            next <<= 1;
            let mut symbol = 0;
            while symbol < LENGTHS.len() {
                if LENGTHS[symbol] as usize == length {
                    symbols[place] = symbol as u16;
                    place += 1;
                    next += 1;
                }
                symbol += 1;
            }
            ends[length] = next;
            places[length] = place;
            length += 1;
        }
        Code { ends, places, symbols }
    };

    pub(super) fn decode(coded: &[u8], mut decoded: impl FnMut(u8)) -> Result<(), Malformed> {
        // The last `left` bits of `bits` are not decoded yet.
        let (mut bits, mut left) = (0_u64, 0);
        for byte in coded {
            bits = bits << 8 | u64::from(*byte);
            left += 8;
            while let Some((length, symbol)) = (SHORTEST..=LONGEST.min(left)).find_map(|length| {
                let code = (bits >> (left - length)) & ((1 << length) - 1);
                let behind = u64::from(CODE.ends[length])
                    .checked_sub(code)
                    .filter(|behind| *behind > 0)?;
                let place = CODE.places[length] - usize::try_from(behind).ok()?;
                Some((length, CODE.symbols[place]))
            }) {
                if symbol == END {
                    return Err(Malformed);
                }
                decoded(symbol.to_le_bytes()[0]);
                left -= length;
            }
        }
        // The last byte is padded with ones.
        let filling = (1 << left) - 1;
        if left >= 8 || bits & filling != filling {
            return Err(Malformed);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use loona_hpack::Decoder;
    use proptest::prelude::*;

    type Fields = Vec<(Vec<u8>, Vec<u8>)>;

    fn is_word(value: &[u8]) -> bool {
        !value.is_empty() && value.iter().all(u8::is_ascii_alphanumeric)
    }

    fn name() -> impl Strategy<Value = Vec<u8>> {
        let known = [":authority", ":path", "te", "grpc-timeout", "accept-encoding", "x"];
        proptest::sample::select(known.to_vec()).prop_map(|name| name.as_bytes().to_vec())
    }

    fn way() -> impl Strategy<Value = Way> {
        proptest::sample::select(vec![Way::Refer, Way::Refer, Way::Keep, Way::Forget, Way::Never])
    }

    fn field() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
        // Values long enough that fields leave the table, and few enough that they occur again.
        let value = prop_oneof![
            Just(vec![]),
            Just(b"#initially=[x]".to_vec()),
            "[a-d]{1,2}".prop_map(String::into_bytes),
            proptest::collection::vec(any::<u8>(), 0..40),
            Just(vec![b'a'; 1_500]),
        ];
        (name(), value)
    }

    /// A client that writes fields in every representation and keeps the matching table.
    #[derive(Default)]
    struct Client {
        table: VecDeque<(Vec<u8>, Vec<u8>)>,
    }

    impl Client {
        fn write(&mut self, (name, value): &(Vec<u8>, Vec<u8>), way: Way, out: &mut Vec<u8>) {
            let start = out.len();
            let first_place = STATIC_NAMES.len() + 1;
            let whole = self
                .table
                .iter()
                .position(|field| field.0 == *name && field.1 == *value);
            if let (Way::Refer, Some(place)) = (way, whole) {
                write_integer(out, 7, first_place + place);
                out[start] |= 0x80;
                return;
            }
            let (prefix, bits) = match way {
                Way::Refer | Way::Keep => (6, 0x40),
                Way::Forget => (4, 0),
                Way::Never => (4, 0x10),
            };
            let named = self.table.iter().position(|field| field.0 == *name);
            let index = match named {
                Some(place) => first_place + place,
                None if name == b":authority" => AUTHORITY,
                None => 0,
            };
            write_integer(out, prefix, index);
            out[start] |= bits;
            if index == 0 {
                write_integer(out, 7, name.len());
                out.extend_from_slice(name);
            }
            write_integer(out, 7, value.len());
            out.extend_from_slice(value);
            if bits == 0x40 {
                self.table.push_front((name.clone(), value.clone()));
                let bytes = |table: &VecDeque<(Vec<u8>, Vec<u8>)>| -> usize {
                    table
                        .iter()
                        .map(|(name, value)| name.len() + value.len() + ENTRY_BYTES)
                        .sum()
                };
                while bytes(&self.table) > TABLE_BYTES_MAX {
                    self.table.pop_back();
                }
            }
        }
    }

    #[derive(Clone, Copy, Debug)]
    enum Way {
        Refer,
        Keep,
        Forget,
        Never,
    }

    proptest! {
        #[test]
        fn the_library_sees_every_field_but_authorities_that_do_not_fit(
            blocks in proptest::collection::vec(proptest::collection::vec((field(), way()), 0..12), 1..12)
        ) {
            let (mut client, mut server, mut reader) = (Client::default(), Decoder::new(), Reader::new());
            let mut unread = Decoder::new();
            for fields in blocks {
                let mut block = Vec::new();
                for (field, way) in &fields {
                    client.write(field, *way, &mut block);
                }
                let mut expected: Fields = fields.into_iter().map(|(field, _)| field).collect();
                prop_assert_eq!(&unread.decode(&block).expect("a good block"), &expected);
                let read = reader.read(&block, is_word).expect("a good block");
                let seen = server.decode(read.as_deref().unwrap_or(&block)).expect("a good block");
                expected.retain(|(name, value)| name != b":authority" || is_word(value));
                prop_assert_eq!(seen, expected);
            }
        }

        #[test]
        fn no_block_makes_it_panic_or_grow(blocks in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..200), 1..8)) {
            let mut reader = Reader::new();
            for block in blocks {
                let Ok(read) = reader.read(&block, is_word) else { break };
                prop_assert!(read.is_none_or(|read| read.len() <= BLOCK_BYTES_MAX));
                prop_assert!(reader.bytes <= TABLE_BYTES_MAX);
            }
        }
    }

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
        digits.chunks(2).map(byte).collect()
    }

    #[test]
    fn the_rfcs_requests_in_huffman_code_lose_their_authority_and_nothing_else() {
        // Appendix C.4.
        let requests = [
            "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff",
            "8286 84be 5886 a8eb 1064 9cbf",
            "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf",
        ];
        let (mut all, mut none) = (Reader::new(), Reader::new());
        let mut server = Decoder::new();
        for (request, left) in requests.into_iter().zip([3, 4, 4]) {
            let request = hex(request);
            assert_eq!(all.read(&request, |value| value == b"www.example.com"), Ok(None));
            let read = none.read(&request, |_| false).unwrap().unwrap();
            let fields = server.decode(&read).unwrap();
            assert_eq!(fields.len(), left);
            assert!(fields.iter().all(|(name, _)| name != b":authority"));
        }
    }

    #[test]
    fn a_few_bytes_that_stand_for_many_are_refused() {
        let mut reader = Reader::new();
        // The first field is removed, so later fields are written as literals; then a field of 4,000 bytes, referred to
        // again and again.
        let mut block = vec![0x81, 0x40, 1, b'x', 0x7f, 0xa1, 0x1e];
        block.extend(vec![b'a'; 4_000]);
        assert!(reader.read(&block, |_| false).is_ok());
        assert_eq!(reader.read(&[0xbe; 1_000], |_| false), Err(Malformed));
    }
}
