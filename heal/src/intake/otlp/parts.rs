//! Splits Protobuf messages into parts without decoding them.
//! Decoding a whole message is dangerous: 16 MiB of empty records would need gigabytes of memory.

use crate::intake::ReadError;
use prost::{bytes::Bytes, decode_length_delimiter};

pub const WHAT: &str = "OpenTelemetry data";
/// Maximum size of an encoded record, value or resource, in bytes.
/// The decoded form can need 40 times as much memory.
const MAX_PART_BYTES: usize = 1 << 20;

/// Returns the contents of a Protobuf field, which can occur several times in a message.
/// `field` is the number of the field.
pub fn parts(mut rest: Bytes, field: usize) -> impl Iterator<Item = Result<Bytes, ReadError>> {
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            match next(&mut rest) {
                Ok((number, part)) if number == field => return Some(Ok(part)),
                Ok(_) => {}
                Err(why) => {
                    rest.clear();
                    return Some(Err(ReadError::Shape { what: WHAT, why }));
                }
            }
        }
        None
    })
}

/// Removes the first field from a Protobuf message, and returns its number and content. Numeric
/// fields get the invalid number 0, so that callers skip them.
fn next(rest: &mut Bytes) -> Result<(usize, Bytes), String> {
    let number = |rest: &mut Bytes| decode_length_delimiter(rest).map_err(|error| error.to_string());
    let key = number(rest)?;
    let length = match key & 7 {
        0 => number(rest).map(|_| 0)?,
        1 => 8,
        2 => number(rest)?,
        5 => 4,
        other => return Err(format!("a field has the unknown type {other}")),
    };
    if length > rest.len() {
        return Err("the message ends too early".into());
    }
    Ok((if key & 7 == 2 { key >> 3 } else { 0 }, rest.split_to(length)))
}

pub fn decode<T: prost::Message + Default>(part: Bytes) -> Result<T, String> {
    if part.len() > MAX_PART_BYTES {
        return Err(format!("a record, value or resource has more than {} KiB", MAX_PART_BYTES / 1024));
    }
    T::decode(part).map_err(|error| error.to_string())
}
