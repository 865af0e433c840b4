//! Decodes keys as people type them.

/// Decodes hexadecimal digits. The errors are those of Go's decoder.
pub fn from_hex(text: &str) -> Result<Vec<u8>, String> {
    if let Some(wrong) = text.chars().find(|c| !c.is_ascii_hexdigit()) {
        return Err(format!("invalid byte: U+{:04X} '{wrong}'", u32::from(wrong)));
    }
    hex::decode(text).map_err(|_| "odd length hex string".to_owned())
}

/// Decodes escapes as in C and Go. `None` if one is invalid.
pub fn unescaped(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        bytes.push(match rest.next()? {
            b'a' => 7,
            b'b' => 8,
            b't' => b'\t',
            b'n' => b'\n',
            b'v' => 11,
            b'f' => 12,
            b'r' => b'\r',
            kept @ (b'\\' | b'\'' | b'"') => kept,
            b'x' | b'X' => number([rest.next()?, rest.next()?], 16)?,
            first @ b'0'..=b'3' => number([first, rest.next()?, rest.next()?], 8)?,
            _ => return None,
        });
    }
    Some(bytes)
}

fn number<const N: usize>(digits: [u8; N], radix: u32) -> Option<u8> {
    let digits =
        digits.iter().try_fold(0, |sum, digit| Some(sum * radix + char::from(*digit).to_digit(radix)?));
    digits.and_then(|sum| u8::try_from(sum).ok())
}
