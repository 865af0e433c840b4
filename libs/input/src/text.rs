//! Text files as editors save them: UTF-8 or UTF-16, with or without a byte-order mark, with any line ending.

use std::io::{self, Read};

/// Largest file that is read, in bytes. A configuration with limits for thousands of stores has less than 1
/// MiB.
pub const BYTES_MAX: u64 = 4 << 20;

/// Why a file cannot be read as text.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is longer than {} MiB, the limit for this kind of file", BYTES_MAX >> 20)]
    TooLong,
    /// The encoding is neither UTF-8 nor UTF-16.
    #[error("line {line}, column {column}: {what}; save the file as UTF-8")]
    Encoding {
        /// Counted from 1.
        line: usize,
        /// Counted from 1, in characters.
        column: usize,
        /// Describes the invalid data at that place.
        what: String,
    },
    /// A character that has no meaning at this place in the format.
    #[error(
        "line {line}, column {column}: {found:?} (U+{:04X}) is only allowed between straight quotes",
        u32::from(*found)
    )]
    Misplaced {
        /// Counted from 1.
        line: usize,
        /// Counted from 1, in characters.
        column: usize,
        found: char,
    },
}

pub fn read(file: impl Read) -> Result<String, TextError> {
    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(TextError::TooLong);
    }
    decode(&bytes)
}

/// Decodes a text. Each line of the result ends with `\n`.
///
/// # Errors
/// The encoding is neither UTF-8 nor UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(wrong("", "this is UTF-32")),
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest)?,
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        // A file begins with an ASCII character. So UTF-16 can be recognised without a mark.
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => utf8(bytes)?,
    };
    if let Some(at) = text.find('\0') {
        return Err(wrong(&text[..at], "a NUL character is not allowed in text"));
    }
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

fn utf8(bytes: &[u8]) -> Result<String, TextError> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let (good, bad) = bytes.split_at(error.valid_up_to());
        let found = bad.first().copied().unwrap_or_default();
        wrong(&String::from_utf8_lossy(good), &format!("the byte 0x{found:02x} is not valid UTF-8"))
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (units, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(units.len());
    for decoded in char::decode_utf16(units.iter().copied().map(unit)) {
        match decoded {
            Ok(c) => text.push(c),
            Err(_) => return Err(wrong(&text, "incomplete UTF-16 character")),
        }
    }
    if rest.is_empty() { Ok(text) } else { Err(wrong(&text, "incomplete UTF-16 character")) }
}

fn wrong(before: &str, what: &str) -> TextError {
    let (line, column) = behind(before);
    TextError::Encoding { line, column, what: what.to_owned() }
}

/// Line and column of the character that follows a text.
pub(crate) fn behind(text: &str) -> (usize, usize) {
    let line = text.matches('\n').count() + 1;
    let column = text.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    (line, column)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_editor_gives_the_same_text() {
        const TEXT: &str = "name = 'pd'\n# ä €\nlease = 3\n";
        let windows = TEXT.replace('\n', "\r\n");
        let marked = format!("\u{feff}{windows}");
        for (how, bytes) in [
            ("plain", TEXT.as_bytes().to_vec()),
            ("CRLF", windows.clone().into_bytes()),
            ("old Mac", TEXT.replace('\n', "\r").into_bytes()),
            ("UTF-8 with a mark", marked.clone().into_bytes()),
            ("UTF-16LE", utf16_bytes(&marked, u16::to_le_bytes)),
            ("UTF-16BE", utf16_bytes(&marked, u16::to_be_bytes)),
            ("UTF-16LE without a mark", utf16_bytes(&windows, u16::to_le_bytes)),
            ("UTF-16BE without a mark", utf16_bytes(&windows, u16::to_be_bytes)),
        ] {
            assert_eq!(read(&bytes[..]).unwrap(), TEXT, "{how}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn other_encodings_are_named_with_their_place() {
        for (bytes, expected) in [
            (
                &b"a = 1\nb = '\xe4'"[..],
                "line 2, column 6: the byte 0xe4 is not valid UTF-8; save the file as UTF-8",
            ),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\xff\xfea\0b", "line 1, column 2: incomplete UTF-16"),
            (b"\xff\xfea\0\0\xd8b\0", "line 1, column 2: incomplete UTF-16"),
            (b"ab\0", "line 1, column 3: a NUL"),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_file_without_an_end_is_left_alone() {
        assert!(matches!(read(io::repeat(b'a')), Err(TextError::TooLong)));
    }
}
