//! Format of the keys and values.
//!
//! The keys of all writers alternate over the whole key space, so that every Region has several writers. Each
//! value has the number of its write and of its key, so that no two writes have the same value.

use super::KeyContent;

/// Number of writers. Key `n` belongs to writer `n % WRITERS`.
pub const WRITERS: u64 = 8;
/// Keys per writer. Once all are written, they hold about 4 MB, which is about 50 small Regions.
pub const KEYS_EACH: u64 = 512;
/// Bytes per value. With the keys of all writers, this makes several dozen small Regions within a minute.
const VALUE_BYTES: usize = 1_000;

/// Keys that are added to the tail in one step. The tail lies behind all writers' keys and grows until it is
/// split off, so that the last Region has no writer's key. See [`WRITERS_END`].
pub const TAIL_STEP: u64 = 32;
/// End of the writers' keys. If a scan of the stock client ends within the last Region, the client continues
/// at the first Region. So scans are checked only up to this key, and only once the last Region begins behind
/// it.
pub const WRITERS_END: &[u8] = b"v";

/// Returns the key and value with this number in the tail behind all writers' keys.
pub fn tail(number: u64) -> (Vec<u8>, Vec<u8>) {
    (format!("{}{number:08}", String::from_utf8_lossy(WRITERS_END)).into_bytes(), value(number, 0))
}

pub fn key(number: u64) -> Vec<u8> {
    format!("user{number:08}").into_bytes()
}

pub fn key_number(key: &[u8]) -> Option<u64> {
    std::str::from_utf8(key).ok()?.strip_prefix("user")?.parse().ok()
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
    fn the_tail_lies_behind_every_writer() {
        assert!(key(WRITERS * KEYS_EACH).as_slice() < WRITERS_END);
        assert!(tail(0).0.as_slice() > WRITERS_END);
    }

    #[test]
    fn only_the_written_value_of_a_key_is_accepted() {
        let (k, v) = (key_of(3, 17), value(key_of(3, 17), 99));
        assert_eq!(key_number(&key(k)), Some(k));
        assert_eq!(k % WRITERS, 3);
        assert_eq!(content(k, Some(&v)), Ok(KeyContent::Value(99)));
        assert_eq!(content(k, None), Ok(KeyContent::Absent));
        assert!(content(k + 1, Some(&v)).is_err(), "the value of another key");
        assert!(content(k, Some(&v[..v.len() - 1])).is_err(), "a value cut short");
        assert!(content(k, Some(b"")).is_err());
    }
}
