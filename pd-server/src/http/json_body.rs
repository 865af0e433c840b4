//! Reads JSON from request bodies. Errors have the texts of Go's `encoding/json`, which tools for tikv/pd know. So if
//! serde_json refuses a body, a scanner looks for the error again and words it like Go.

use std::fmt::Write;

use serde::de::DeserializeOwned;

use crate::limits::BODY_BYTES_MAX;
use crate::redaction::user_data;
use crate::state::compute_in_place;

/// Estimated memory for a parsed object, and for any other value, in bytes.
const OBJECT_BYTES: usize = 256;
const VALUE_BYTES: usize = 32;
/// Most memory for a large parsed body, as a multiple of its size. The requests of TiDB have a factor of 2 to 6.
const GROWTH_MAX: usize = 10;

/// Why a body is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed {
    pub text: String,
    /// Number of bytes before the error. `None` if the body is JSON of another type than expected.
    pub offset: Option<usize>,
}

/// Reads a body. A body from a file may start with a byte-order mark.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Malformed> {
    if let [0xef, 0xbb, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = body
        && let Ok(text) = input::decode(body)
    {
        return read(text.as_bytes());
    }
    read(body)
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Malformed> {
    let malformed = |error: serde_json::Error| match Scanner::new(body).find_error() {
        Some((text, offset)) => Malformed { text, offset: Some(offset) },
        None => Malformed { text: format!("json: {}", error_text(&error)), offset: None },
    };
    if body.len() > BODY_BYTES_MAX {
        // The second pass below would need many times the memory of such a body.
        return compute_in_place(|| {
            check_growth(body)?;
            serde_json::from_slice(body).map_err(malformed)
        });
    }
    // A struct skips fields that it does not know, however deep or damaged they are.
    let is_json = |parsed| serde_json::from_slice::<serde_json::Value>(body).map(|_| parsed);
    serde_json::from_slice(body).and_then(is_json).map_err(malformed)
}

/// Rejects a body that would need far more memory when it is parsed. For example, each `{}` in a list becomes a whole rule.
fn check_growth(body: &[u8]) -> Result<(), Malformed> {
    let parsed_bytes = |byte: &u8| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => VALUE_BYTES,
        _ => 0,
    };
    if body.iter().map(parsed_bytes).sum::<usize>() <= GROWTH_MAX * body.len() {
        return Ok(());
    }
    let text = "the body has too many objects or values for its size; send them in several requests";
    Err(Malformed { text: text.to_owned(), offset: None })
}

/// The text of an error of serde_json. It quotes a string that has the wrong type or value, which can be a key.
fn error_text(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let parts =
        text.split_once('"').and_then(|(what, rest)| Some((what, rest.rsplit_once("\", expected ")?)));
    match parts {
        Some((what, (quoted, expected))) => {
            format!("{what}\"{}\", expected {expected}", user_data(quoted))
        }
        None => text,
    }
}

/// The token that the scanner expects next.
#[derive(Clone, Copy)]
enum Expect {
    Value,
    /// A value, or the end of an empty list.
    ValueOrEnd,
    /// A key, or the end of an empty object.
    KeyOrEnd,
    Key,
    Colon,
    /// After a complete value: a comma, a closing bracket, or the end of the body.
    Behind,
}

/// A list or object whose end is still missing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpenBracket {
    List,
    Object,
}

/// Finds the first place where a text is not JSON. It does not use recursion, because the sender chooses the depth.
struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    open: Vec<OpenBracket>,
}

/// `Err` is the first error, with its text and the number of bytes read. `Ok` continues.
type ScanResult = Result<(), (String, usize)>;

impl<'a> Scanner<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self { text, at: 0, open: Vec::new() }
    }

    fn find_error(mut self) -> Option<(String, usize)> {
        self.scan().err()
    }

    fn scan(&mut self) -> ScanResult {
        let mut expect = Expect::Value;
        loop {
            self.skip_space();
            let Some(byte) = self.peek() else {
                let whole = matches!(expect, Expect::Behind) && self.open.is_empty();
                return if whole { Ok(()) } else { self.ended() };
            };
            expect = match (expect, byte) {
                (Expect::ValueOrEnd, b']') | (Expect::KeyOrEnd, b'}') => self.close(),
                (Expect::Value | Expect::ValueOrEnd, _) => self.value(byte)?,
                (Expect::Key | Expect::KeyOrEnd, b'"') => {
                    self.string()?;
                    Expect::Colon
                }
                (Expect::Key | Expect::KeyOrEnd, _) => {
                    return self.wrong("looking for beginning of object key string");
                }
                (Expect::Colon, b':') => {
                    self.at += 1;
                    Expect::Value
                }
                (Expect::Colon, _) => return self.wrong("after object key"),
                (Expect::Behind, _) => self.behind(byte)?,
            };
        }
    }

    fn value(&mut self, byte: u8) -> Result<Expect, (String, usize)> {
        match byte {
            b'{' => {
                self.at += 1;
                self.open.push(OpenBracket::Object);
                return Ok(Expect::KeyOrEnd);
            }
            b'[' => {
                self.at += 1;
                self.open.push(OpenBracket::List);
                return Ok(Expect::ValueOrEnd);
            }
            b'"' => self.string()?,
            b'-' | b'0'..=b'9' => self.number()?,
            b't' => self.literal("true")?,
            b'f' => self.literal("false")?,
            b'n' => self.literal("null")?,
            _ => self.wrong("looking for beginning of value")?,
        }
        Ok(Expect::Behind)
    }

    fn behind(&mut self, byte: u8) -> Result<Expect, (String, usize)> {
        match (self.open.last(), byte) {
            (Some(OpenBracket::List), b',') => {
                self.at += 1;
                Ok(Expect::Value)
            }
            (Some(OpenBracket::Object), b',') => {
                self.at += 1;
                Ok(Expect::Key)
            }
            (Some(OpenBracket::List), b']') | (Some(OpenBracket::Object), b'}') => Ok(self.close()),
            (Some(OpenBracket::List), _) => self.wrong("after array element").map(|()| Expect::Behind),
            (Some(OpenBracket::Object), _) => {
                self.wrong("after object key:value pair").map(|()| Expect::Behind)
            }
            (None, _) => self.wrong("after top-level value").map(|()| Expect::Behind),
        }
    }

    fn close(&mut self) -> Expect {
        self.at += 1;
        self.open.pop();
        Expect::Behind
    }

    fn string(&mut self) -> ScanResult {
        self.at += 1;
        loop {
            match self.peek() {
                None => return self.ended(),
                Some(b'"') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b'\\') => {
                    self.at += 1;
                    self.escape()?;
                }
                Some(0..0x20) => return self.wrong("in string literal"),
                Some(_) => self.at += 1,
            }
        }
    }

    fn escape(&mut self) -> ScanResult {
        match self.peek() {
            None => self.ended(),
            Some(b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"') => {
                self.at += 1;
                Ok(())
            }
            Some(b'u') => {
                self.at += 1;
                for _ in 0..4 {
                    self.expect(|byte| byte.is_ascii_hexdigit(), "in \\u hexadecimal character escape")?;
                }
                Ok(())
            }
            Some(_) => self.wrong("in string escape code"),
        }
    }

    fn number(&mut self) -> ScanResult {
        if self.peek() == Some(b'-') {
            self.at += 1;
        }
        if self.peek() == Some(b'0') {
            self.at += 1;
        } else {
            self.digits("in numeric literal")?;
        }
        if self.peek() == Some(b'.') {
            self.at += 1;
            self.digits("after decimal point in numeric literal")?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.at += 1;
            }
            self.digits("in exponent of numeric literal")?;
        }
        Ok(())
    }

    fn digits(&mut self, place: &str) -> ScanResult {
        self.expect(|byte| byte.is_ascii_digit(), place)?;
        while self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
        }
        Ok(())
    }

    fn literal(&mut self, word: &str) -> ScanResult {
        self.at += 1;
        for wanted in word.bytes().skip(1) {
            let place = format!("in literal {word} (expecting '{}')", char::from(wanted));
            self.expect(|byte| byte == wanted, &place)?;
        }
        Ok(())
    }

    fn expect(&mut self, fits: impl Fn(u8) -> bool, place: &str) -> ScanResult {
        match self.peek() {
            None => self.ended(),
            Some(byte) if fits(byte) => {
                self.at += 1;
                Ok(())
            }
            Some(_) => self.wrong(place),
        }
    }

    fn skip_space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn ended(&self) -> ScanResult {
        Err(("unexpected end of JSON input".to_owned(), self.at))
    }

    fn wrong(&self, place: &str) -> ScanResult {
        let mut shown = String::new();
        match self.peek() {
            None => return self.ended(),
            Some(b'\'') => shown.push_str("'\\''"),
            Some(byte) if byte.is_ascii_control() => {
                let _ = write!(shown, "'{}'", byte.escape_ascii());
            }
            Some(byte) => {
                let _ = write!(shown, "'{}'", char::from(byte));
            }
        }
        Err((format!("invalid character {shown} {place}"), self.at + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::parse;
    use crate::redaction::in_test::hidden;
    use serde_json::Value;

    #[test]
    fn a_string_of_the_wrong_type_can_be_hidden() {
        let text = || parse::<Vec<String>>(br#""a\"b""#).unwrap_err().text;
        for (text, begin) in [
            (text(), r#"json: invalid type: string "a\"b", expected a sequence"#),
            (hidden(text), r#"json: invalid type: string "?", expected a sequence"#),
        ] {
            assert!(text.starts_with(begin), "{text}");
        }
    }

    #[test]
    fn a_large_body_of_empty_objects_is_rejected_before_it_is_parsed() {
        let list = |entry: &str| format!("[{}]", vec![entry; super::BODY_BYTES_MAX / entry.len()].join(","));
        for entry in ["{}", r#""""#] {
            let refused = parse::<Value>(list(entry).as_bytes()).unwrap_err();
            assert!(refused.text.contains("too many objects or values"), "{refused:?}");
        }
        let deletion = r#"{"group_id":"TiDB_DDL_100","group_index":0,"group_override":false,"rules":null}"#;
        for entry in [deletion, r#""schema/d/t""#] {
            assert!(parse::<Value>(list(entry).as_bytes()).is_ok(), "{entry}");
        }
    }

    #[test]
    fn mistakes_have_the_texts_that_tools_know() {
        for (body, text) in [
            ("", "unexpected end of JSON input"),
            ("{\"a\": ", "unexpected end of JSON input"),
            ("not json", "invalid character 'o' in literal null (expecting 'u')"),
            ("xyz", "invalid character 'x' looking for beginning of value"),
            ("{1: 2}", "invalid character '1' looking for beginning of object key string"),
            ("{\"a\" 2}", "invalid character '2' after object key"),
            ("{\"a\": 1 \"b\"}", "invalid character '\"' after object key:value pair"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("1 2", "invalid character '2' after top-level value"),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            ("-a", "invalid character 'a' in numeric literal"),
            ("1.", "unexpected end of JSON input"),
            ("'a'", "invalid character '\\'' looking for beginning of value"),
        ] {
            assert_eq!(parse::<Value>(body.as_bytes()).unwrap_err().text, text, "{body}");
        }
        assert_eq!(parse::<Value>(b"").unwrap_err().offset, Some(0));
    }

    #[test]
    fn bodies_from_a_file_of_an_editor_are_read() {
        let text = "\u{feff}{\"a\": \"ä\"}\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for body in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(parse::<Value>(&body).unwrap()["a"], "ä");
        }
        assert!(parse::<Value>(b"\xff\xfe").is_err());
    }

    #[test]
    fn json_of_another_form_names_what_was_wanted() {
        let refused = parse::<String>(b"{\"a\": 1}").unwrap_err();
        assert!(refused.text.contains("expected a string") && refused.offset.is_none(), "{refused:?}");
        let deep = "[".repeat(100_000);
        assert_eq!(parse::<Value>(deep.as_bytes()).unwrap_err().text, "unexpected end of JSON input");
        let closed = deep + &"]".repeat(100_000);
        assert!(parse::<Value>(closed.as_bytes()).unwrap_err().text.contains("recursion limit"));
    }
}
