//! Cuts the body of a request into its JSON objects. A client of a stream sends them one by one, and each is answered
//! before the next one comes, so a parser that waits for the end of the body would not do.

use crate::errors::message_too_large;
use bytes::{Buf, Bytes, BytesMut};
use tonic::Status;

/// Where in an object the next byte is.
#[derive(Clone, Copy)]
enum Place {
    Structure,
    Text,
    /// After a backslash in a text.
    Escape,
}

/// The JSON objects of a body, as far as it has arrived.
pub(super) struct Documents {
    /// The beginning of the next object.
    held: BytesMut,
    /// Number of held bytes that were looked at.
    seen: usize,
    /// Number of open brackets.
    depth: usize,
    place: Place,
    objects: usize,
    bytes_max: usize,
}

impl Documents {
    /// `bytes_max` is the limit of each object.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            held: BytesMut::new(),
            seen: 0,
            depth: 0,
            objects: 0,
            place: Place::Structure,
            bytes_max,
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// The objects at all levels of the last one.
    pub(super) fn objects(&self) -> usize {
        self.objects
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
    }

    /// The next object, if all of it is there. It need not be valid JSON, but nothing follows it.
    ///
    /// # Errors
    /// If it is no object, or too large.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Status> {
        while let Some(byte) = self.held.get(self.seen).copied() {
            if self.depth == 0 {
                match byte {
                    b' ' | b'\t' | b'\r' | b'\n' => {
                        self.held.advance(1);
                        continue;
                    }
                    b'{' => self.objects = 0,
                    _ => return Err(Status::invalid_argument("a request is a JSON object")),
                }
            }
            self.seen += 1;
            if self.seen > self.bytes_max {
                return Err(message_too_large(self.held.len(), self.bytes_max));
            }
            match (self.place, byte) {
                (Place::Structure, b'{') => (self.depth, self.objects) = (self.depth + 1, self.objects + 1),
                (Place::Structure, b'[') => self.depth += 1,
                (Place::Structure, b'}' | b']') => self.depth -= 1,
                (Place::Structure, b'"') | (Place::Escape, _) => self.place = Place::Text,
                (Place::Text, b'"') => self.place = Place::Structure,
                (Place::Text, b'\\') => self.place = Place::Escape,
                (Place::Structure | Place::Text, _) => {}
            }
            if self.depth == 0 {
                return Ok(Some(self.held.split_to(std::mem::take(&mut self.seen)).freeze()));
            }
        }
        Ok(None)
    }

    /// Takes the end of the body.
    ///
    /// # Errors
    /// If an object is incomplete.
    pub(super) fn end(&self) -> Result<(), Status> {
        if self.held.is_empty() {
            Ok(())
        } else {
            Err(Status::invalid_argument("the request ends within a JSON object"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    /// The objects of a body that arrives in pieces.
    fn cut(pieces: &[&str], bytes_max: usize) -> Result<Vec<String>, Code> {
        let mut documents = Documents::new(bytes_max);
        let mut found = Vec::new();
        for piece in pieces {
            documents.add(piece.as_bytes());
            while let Some(document) = documents.next().map_err(|status| status.code())? {
                found.push(String::from_utf8(document.to_vec()).unwrap());
            }
        }
        documents.end().map_err(|status| status.code())?;
        Ok(found)
    }

    #[test]
    fn objects_are_found_however_the_body_was_cut() {
        let body = " {\"a\\\"}\":\"]\\\\\"}\n\t{\"b\":[{},[1]]}{} ";
        for at in 0..=body.len() {
            let (left, right) = body.split_at(at);
            let found = cut(&[left, right], 100).unwrap();
            assert_eq!(found, [r#"{"a\"}":"]\\"}"#, r#"{"b":[{},[1]]}"#, "{}"], "cut at {at}");
        }
        assert!(cut(&["", " \n"], 100).unwrap().is_empty());
    }

    #[test]
    fn what_is_no_whole_object_within_the_limit_is_refused() {
        for (body, code) in [
            ("[{}]", Code::InvalidArgument),
            ("null", Code::InvalidArgument),
            ("{} x", Code::InvalidArgument),
            ("{\"a\":", Code::InvalidArgument),
            ("{\"a\":12345}", Code::ResourceExhausted),
            // Its end never comes.
            ("{\"a\":\"12345", Code::ResourceExhausted),
        ] {
            assert_eq!(cut(&[body], 10), Err(code), "{body}");
        }
        assert!(cut(&["{\"a\":1234}", "{\"a\":1234}"], 10).is_ok());
    }
}
