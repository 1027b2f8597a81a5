//! Keys as text. etcd's keys are bytes; JSON, YAML and terminals need readable text that converts back to the same
//! bytes.

use data_encoding::HEXLOWER_PERMISSIVE;

/// Why a text is not a valid key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` has a `\\` at byte {at} that begins no escape; write `\\\\` for a backslash and `\\x00` for any byte"
)]
pub struct KeyTextError {
    /// The text.
    pub text: String,
    /// Position of the backslash in bytes.
    pub at: usize,
}

/// Quotes a word for a shell, so that printed commands can be pasted. One that is no text needs bash.
#[must_use]
pub fn shell_word(word: impl AsRef<[u8]>) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c);
    match std::str::from_utf8(word.as_ref()) {
        Ok(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Ok(text) if !text.contains('\0') => format!("'{}'", text.replace('\'', r"'\''")),
        _ => format!("$'{}'", word.as_ref().escape_ascii()),
    }
}

/// The `range_end` of etcd's API for all keys with a prefix.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
    last.map_or(vec![0], |last| [&prefix[..last], &[prefix[last] + 1]].concat())
}

/// Writes a key: printable ASCII as it is, a backslash as `\\`, any other byte as `\xNN`.
#[must_use]
pub fn write_key(key: &[u8]) -> String {
    use std::fmt::Write as _;
    let mut text = String::with_capacity(key.len());
    for byte in key {
        match byte {
            b'\\' => text.push_str("\\\\"),
            b' '..=b'~' => text.push(char::from(*byte)),
            0..=0x1f | 0x7f..=0xff => {
                write!(text, "\\x{byte:02x}").expect("invariant: a String takes all that is written to it");
            }
        }
    }
    text
}

/// Reads the output of [`write_key`] and any other text: characters outside escapes stand for their UTF-8 bytes.
///
/// # Errors
/// If a backslash begins neither `\\` nor `\xNN`.
pub fn read_key(text: &str) -> Result<Vec<u8>, KeyTextError> {
    let bytes = text.as_bytes();
    let mut key = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(byte) = bytes.get(at) {
        if *byte != b'\\' {
            key.push(*byte);
            at += 1;
            continue;
        }
        let escape = match bytes.get(at + 1) {
            Some(b'\\') => Some((b'\\', 2)),
            Some(b'x') => bytes
                .get(at + 2..at + 4)
                .and_then(|digits| HEXLOWER_PERMISSIVE.decode(digits).ok())
                .map(|byte| (byte[0], 4)),
            Some(_) | None => None,
        };
        let Some((byte, length)) = escape else {
            return Err(KeyTextError {
                text: text.to_owned(),
                at,
            });
        };
        key.push(byte);
        at += length;
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_written_for_people_and_read_back() {
        for (key, text) in [
            (&b"/orders/m"[..], "/orders/m"),
            (b"", ""),
            (b"a\\b", "a\\\\b"),
            (b"a\0\xff", "a\\x00\\xff"),
            ("ä".as_bytes(), "\\xc3\\xa4"),
        ] {
            assert_eq!(write_key(key), text);
            assert_eq!(read_key(text).as_deref(), Ok(key));
        }
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(read_key(&write_key(&all)), Ok(all));
    }

    #[test]
    fn a_person_may_write_letters_of_any_language() {
        assert_eq!(read_key("ä\\x2F").as_deref(), Ok("ä/".as_bytes()));
    }

    #[test]
    fn a_lone_backslash_is_refused_with_its_place() {
        for (text, at) in [("\\", 0), ("a\\n", 1), ("a\\x0", 1), ("\\xg0", 0), ("\\xä", 0)] {
            assert_eq!(read_key(text).expect_err("it is refused").at, at, "{text}");
        }
        let message = read_key("a\\n").expect_err("it is refused").to_string();
        assert!(message.contains("`a\\n` has a `\\` at byte 1"), "{message}");
    }
}
