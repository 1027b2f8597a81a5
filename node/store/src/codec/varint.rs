//! Numbers in seven bits a byte, the lowest first (LEB128). For lists with millions of small numbers.

use super::CodecError;

pub(crate) fn put(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Takes a number from the front of `rest`.
pub(crate) fn take<T: TryFrom<u64>>(rest: &mut &[u8], what: &'static str) -> Result<T, CodecError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let (needed, left) = (1, 0);
        let byte = *rest.split_off_first().ok_or(CodecError::Short { what, needed, left })?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return T::try_from(number).map_err(|_| CodecError::Impossible { what });
        }
    }
    Err(CodecError::Impossible { what })
}

/// Puts a revision as its distance from an earlier one. Any other pair takes ten bytes.
pub(crate) fn put_after(earlier: i64, revision: i64, out: &mut Vec<u8>) {
    put(revision.wrapping_sub(earlier).cast_unsigned(), out);
}

pub(crate) fn take_after(earlier: i64, rest: &mut &[u8], what: &'static str) -> Result<i64, CodecError> {
    Ok(earlier.wrapping_add(take::<u64>(rest, what)?.cast_signed()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn numbers_are_read_as_they_were_written(number: u64, shift in 0..64_u32, earlier: i64, revision: i64) {
            let mut out = Vec::new();
            put(number >> shift, &mut out);
            put_after(earlier, revision, &mut out);
            let mut rest = &out[..];
            prop_assert_eq!(take(&mut rest, "it"), Ok(number >> shift));
            prop_assert_eq!(take_after(earlier, &mut rest, "it"), Ok(revision));
            prop_assert!(take::<u64>(&mut rest, "it").is_err());
        }
    }

    #[test]
    fn a_number_that_is_too_large_or_never_ends_is_refused() {
        let impossible = Err(CodecError::Impossible { what: "it" });
        assert_eq!(take::<u8>(&mut &[0x80, 2][..], "it"), impossible);
        assert_eq!(take::<u8>(&mut &[0x80; 11][..], "it"), impossible);
    }
}
