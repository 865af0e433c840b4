//! Fuzz targets for the parsers of `pd-ctl`.

use std::fmt::Write;

use crate::key_text;
use crate::shell::words;

/// Splits a line of the shell into words. When each word is quoted, the same words must come out again.
fn typed_line(data: &[u8]) {
    let line = String::from_utf8_lossy(data);
    if let Ok(split) = words::split(&line) {
        let quoted = |word: &String| format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""));
        let again: Vec<String> = split.iter().map(quoted).collect();
        assert_eq!(words::split(&again.join(" ")), Ok(split), "{line:?}");
    }
}

/// Decodes a key. Valid hexadecimal text must give the bytes of its digits, and every byte can be escaped.
fn typed_key(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(key) = key_text::from_hex(&text) {
        assert!(text.eq_ignore_ascii_case(&hex::encode(key)), "{text:?}");
    }
    let _ = key_text::unescaped(&text);
    let mut escaped = String::new();
    for byte in data {
        // Writing to a string cannot fail.
        let _ = write!(escaped, "\\x{byte:02x}");
    }
    assert_eq!(key_text::unescaped(&escaped).as_deref(), Some(data));
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[
    ("typed_line", typed_line, &[r#"config set 'a b' "c\"d" e\ f"#]),
    ("typed_key", typed_key, &["7480aBcD", r"t\x80\200\n"]),
];
