//! Fuzz targets for the parsers of `pd-ctl`. The programs that call them are in `fuzz/`. This is not part of the
//! library's API, and the parsers are files of the tool.

use std::fmt::Write;

#[path = "bin/pd-ctl/key_text.rs"]
mod key_text;
#[path = "bin/pd-ctl/shell/words.rs"]
mod words;

/// Splits a line of the shell into words. When each word is quoted, the same words must come out again.
pub fn typed_line(data: &[u8]) {
    let line = String::from_utf8_lossy(data);
    if let Ok(split) = words::split(&line) {
        let quoted = |word: &String| format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""));
        let again: Vec<String> = split.iter().map(quoted).collect();
        assert_eq!(words::split(&again.join(" ")), Ok(split), "{line:?}");
    }
}

/// Decodes a key. Valid hexadecimal text must give the bytes of its digits, and every byte can be escaped.
pub fn typed_key(data: &[u8]) {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn nothing_that_is_typed_makes_a_parser_panic(
            typed in prop_oneof![
                prop::collection::vec(any::<u8>(), 0..64),
                // Only characters that the parsers treat specially.
                prop::collection::vec(prop::sample::select(&b"\"'\\ \txX0123456789abcdefABCDEF\xc3\xa9"[..]), 0..24),
            ],
        ) {
            super::typed_line(&typed);
            super::typed_key(&typed);
        }
    }
}
