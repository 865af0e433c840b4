//! Values that identify the write that made them, and reveal damage.

use anyhow::{Context, Result, ensure};

/// Returns the value for write number `write` to a key. After a readable head, it has pseudorandom bytes that
/// depend on all arguments. So neither zeros nor parts of other values look valid.
#[must_use]
pub fn value(key: &str, write: u64, size: usize) -> Vec<u8> {
    let mut bytes = format!("{key} {write} ").into_bytes();
    // xorshift64, with an FNV-1a hash as its seed.
    let mut state = bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    bytes.reserve(size);
    while bytes.len() < size {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

/// Returns the number of the write that made a value.
///
/// # Errors
///
/// If it is not a complete value of this key.
pub fn number_of(key: &str, found: &[u8]) -> Result<u64> {
    let head = found.strip_prefix(key.as_bytes()).and_then(|rest| rest.strip_prefix(b" "));
    let digits = head.and_then(|rest| rest.split(|byte| *byte == b' ').next());
    let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    let number =
        number.with_context(|| format!("{key} has a value of other origin, {} bytes", found.len()))?;
    ensure!(found == value(key, number, found.len()), "{key}: the value of write {number} is damaged");
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_tells_its_write_and_damage_is_seen() {
        let mut bytes = value("key", 7, 5_000);
        assert_eq!(bytes.len(), 5_000);
        assert_eq!(number_of("key", &bytes).unwrap(), 7);
        assert!(number_of("other", &bytes).is_err());
        bytes[4_000] ^= 1;
        assert!(number_of("key", &bytes).is_err());
        assert!(number_of("key", &[0; 100]).is_err());
    }
}
