//! JSON objects with a checksum of their other fields, since a flipped bit often turns one valid id into another. Earlier releases
//! ignore the field, and their files lack it.

use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

const FIELD: &str = "checksum";
const SERIALISES: &str = "invariant: an object of strings and numbers serialises";

type JsonFields = BTreeMap<String, Value>;

fn checksum(fields: &JsonFields) -> Value {
    let compact = serde_json::to_vec(fields).expect(SERIALISES);
    format!("{:08x}", althing_wal::crc32c(&compact)).into()
}

pub(super) fn encode(object: &impl Serialize) -> Vec<u8> {
    let mut fields: JsonFields = serde_json::to_value(object)
        .and_then(serde_json::from_value)
        .expect(SERIALISES);
    fields.insert(FIELD.to_owned(), checksum(&fields));
    serde_json::to_vec_pretty(&fields).expect(SERIALISES)
}

/// Whether the object has a checksum.
///
/// # Errors
/// If it is no object, or its checksum is wrong.
pub(super) fn verify(bytes: &[u8]) -> Result<bool, serde_json::Error> {
    let mut fields: JsonFields = serde_json::from_slice(bytes)?;
    match fields.remove(FIELD) {
        Some(stored) if stored != checksum(&fields) => Err(serde::de::Error::custom("its checksum is wrong")),
        stored => Ok(stored.is_some()),
    }
}
