//! Format of the keys and values.
//!
//! The keys of all writers alternate over the whole key space, so that every Region has several writers. Each
//! value has the number of its write and of its key, so that no two writes have the same value.

use bytes::Bytes;

use super::KeyContent;

/// Number of writers. Key `n` belongs to writer `n % WRITERS`.
pub const WRITERS: u64 = 8;
/// Keys per writer. Once all are written, they hold about 4 MB, which is about 50 small Regions.
pub const KEYS_EACH: u64 = 512;
/// Bytes per value. With the keys of all writers, this makes several dozen small Regions within a minute.
const VALUE_BYTES: usize = 1_000;

pub fn key(number: u64) -> Bytes {
    format!("user{number:08}").into()
}

/// Returns the number of a writer's `n`th key.
pub fn key_of(writer: u64, n: u64) -> u64 {
    n * WRITERS + writer
}

pub fn value(key: u64, number: u64) -> Vec<u8> {
    let mut value = format!("write {number} of key {key} ").into_bytes();
    value.resize(VALUE_BYTES, b'.');
    value
}

/// Parses a value that was read. If no write of this key can have written the value, the error describes it.
pub fn content(key: u64, found: Option<&[u8]>) -> Result<KeyContent, String> {
    let Some(found) = found else { return Ok(KeyContent::Absent) };
    let head = String::from_utf8_lossy(&found[..found.len().min(64)]).into_owned();
    let number = head.strip_prefix("write ").and_then(|rest| rest.split(' ').next()?.parse().ok());
    match number {
        Some(number) if value(key, number) == found => Ok(KeyContent::Value(number)),
        Some(_) | None => Err(format!("{} bytes that were never written: {head}", found.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_written_value_of_a_key_is_accepted() {
        let (k, v) = (key_of(3, 17), value(key_of(3, 17), 99));
        assert_eq!(k % WRITERS, 3);
        assert_eq!(content(k, Some(&v)), Ok(KeyContent::Value(99)));
        assert_eq!(content(k, None), Ok(KeyContent::Absent));
        assert!(content(k + 1, Some(&v)).is_err(), "the value of another key");
        assert!(content(k, Some(&v[..v.len() - 1])).is_err(), "a value cut short");
        assert!(content(k, Some(b"")).is_err());
    }
}
