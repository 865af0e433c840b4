//! Decodes the column values in TiDB's keys. Each begins with a byte that gives its encoding, but not its SQL
//! type, so a date appears as the integer that TiDB packs it into, and a case-insensitive string as its sort
//! key.

use super::{SHOWN_MAX, hex, quoted_or_hex, split_groups, split_integer};

/// An index has at most 16 columns, and its entries can end with the primary key.
const VALUES_MAX: usize = 32;

const NULL: u8 = 0;
const BYTES: u8 = 1;
const SIGNED: u8 = 3;
const UNSIGNED: u8 = 4;
const FLOAT: u8 = 5;
const DURATION: u8 = 7;
/// Sorts after all values. TiDB uses it for the upper end of a range.
const MAX: u8 = 250;

/// Such as `7` or `("Ann", 7)`. From a value that is incomplete or has another encoding, the rest is in hex.
pub(super) fn text(mut encoded: &[u8]) -> String {
    let mut values = Vec::new();
    while values.len() < VALUES_MAX
        && let Some((value, rest)) = split_value(encoded)
    {
        values.push(value);
        encoded = rest;
    }
    if !encoded.is_empty() {
        let more = if encoded.len() > SHOWN_MAX { "…" } else { "" };
        values.push(format!("0x{}{more}", hex(&encoded[..encoded.len().min(SHOWN_MAX)])));
    }
    if values.len() == 1 { values.concat() } else { format!("({})", values.join(", ")) }
}

fn split_value(encoded: &[u8]) -> Option<(String, &[u8])> {
    let (flag, rest) = encoded.split_first()?;
    let unsigned = || rest.split_first_chunk().map(|(number, rest)| (u64::from_be_bytes(*number), rest));
    Some(match *flag {
        NULL => ("NULL".to_owned(), rest),
        MAX => ("MAX".to_owned(), rest),
        BYTES => {
            let (bytes, rest) = split_groups(rest)?;
            let text = quoted_or_hex(&bytes, rest.is_none());
            (if text.starts_with('"') { text } else { format!("0x{text}") }, rest.unwrap_or_default())
        }
        SIGNED | DURATION => split_integer(rest).map(|(number, rest)| (number.to_string(), rest))?,
        UNSIGNED => unsigned().map(|(number, rest)| (number.to_string(), rest))?,
        FLOAT => {
            // To sort like its bytes, a positive number has its sign bit set, and a negative one has all bits
            // flipped.
            let (bits, rest) = unsigned()?;
            let bits = if bits & super::SIGN == 0 { !bits } else { bits ^ super::SIGN };
            (format!("{:?}", f64::from_bits(bits)), rest)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_and_numbers_are_decoded() {
        let address = b"\x01secret.c\xffarol\0\0\0\0\xfb\x03\x80\0\0\0\0\0\0\x07";
        assert_eq!(text(address), "(\"secret.carol\", 7)");
        assert_eq!(text(b"\x03\x7f\xff\xff\xff\xff\xff\xff\xfb"), "-5");
        assert_eq!(text(b"\0\x04\0\0\0\0\0\0\x01\0\xfa"), "(NULL, 256, MAX)");
        assert_eq!(text(b"\x05\xbf\xf8\0\0\0\0\0\0\x05\x40\x07\xff\xff\xff\xff\xff\xff"), "(1.5, -1.5)");
        assert_eq!(text(b"\x01Zo\xc3\xab\0\0\0\0\xfb"), "\"Zoë\"");
    }

    #[test]
    fn what_is_cut_unknown_or_unreadable_is_marked() {
        assert_eq!(text(b"\x01secret.c\xffar\xc3"), "\"secret.car\"…");
        assert_eq!(text(b"\0\x06\x05\x02"), "(NULL, 0x060502)");
        assert_eq!(text(b"\x03\x80\0"), "0x038000");
        assert_eq!(text(b"\x01\x1b[2J\0\0\0\0\xfb"), "0x1B5B324A");
        assert_eq!(text(b"\x01\xe2\x80\xae\0\0\0\0\0\xfa"), "0xE280AE", "it would reverse the line");
    }
}
