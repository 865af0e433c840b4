//! The three formats of a key: raw bytes, with escapes, and hexadecimal.

use crate::command::{Args, Flag};
use crate::failure::Failure;
use crate::key_text;

pub const FORMAT: Flag = Flag::text("format", Some("hex"), "the key format");

/// Decodes a key in the format of `--format`. The errors are the same as in tikv/pd's tool.
pub fn key(args: &Args, text: &str) -> Result<Vec<u8>, Failure> {
    let format = args.flag("format").unwrap_or("hex");
    match input::plain(format).as_str() {
        "raw" => Ok(text.as_bytes().to_vec()),
        "encode" => key_text::unescaped(text).ok_or_else(|| {
            Failure::typed(format!("Error:  invalid escape in {text:?}\n"))
                .advise("valid escapes are \\n \\r \\t \\a \\b \\f \\v \\\\ \\' \\\" \\xHH and \\OOO")
        }),
        "hex" => key_text::from_hex(text).map_err(|wrong| {
            Failure::typed(format!("Error:  encoding/hex: {wrong}\n"))
                .advise("write the key in hexadecimal, or pass --format=raw or --format=encode")
        }),
        _ => Err(Failure::typed(format!("Error:  unknown format {format}\n"))
            .advise("valid formats are raw, encode and hex")),
    }
}

#[cfg(test)]
mod tests {
    use super::key;
    use crate::command::Args;

    fn as_format(format: &str, text: &str) -> Result<Vec<u8>, String> {
        let flags = [("format".to_owned(), format.to_owned())].into();
        key(&Args { words: Vec::new(), flags }, text).map_err(|failure| failure.words)
    }

    #[test]
    fn the_same_key_in_three_ways() {
        assert_eq!(as_format("hex", "740A00ff").unwrap(), b"t\n\0\xff");
        assert_eq!(as_format("encode", r"t\n\000\xFF").unwrap(), b"t\n\0\xff");
        assert_eq!(as_format("raw", "t\\n").unwrap(), b"t\\n");
        for (format, text) in [("HEX", "74"), ("Encode", r"\x74"), ("RAW", "t")] {
            assert_eq!(as_format(format, text).unwrap(), b"t", "{format}");
        }
    }

    #[test]
    fn wrong_keys_are_reported_like_in_tikv_pd() {
        let words = as_format("hex", "t00007").unwrap_err();
        assert_eq!(words, "Error:  encoding/hex: invalid byte: U+0074 't'\n");
        assert_eq!(as_format("hex", "740").unwrap_err(), "Error:  encoding/hex: odd length hex string\n");
        for wrong in [r"\", r"\q", r"\x1", r"\xzz", r"\40", r"\777"] {
            assert!(as_format("encode", wrong).is_err(), "{wrong}");
        }
        assert!(as_format("base64", "").is_err());
    }
}
