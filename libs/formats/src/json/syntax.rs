//! Checks that a text is JSON. Errors have the wording of Go's `encoding/json`, because tools for tikv/pd
//! know it.

use std::fmt::Write;

use super::Error;

/// The deepest nesting of lists and objects that Go accepts.
const DEPTH_MAX: usize = 10_000;

pub(super) fn check(text: &[u8]) -> Result<(), Error> {
    let scanned = Scanner { text, at: 0, open: Vec::new() }.scan();
    scanned.map_err(|(problem, offset)| Error::syntax(problem, text, offset))
}

/// Skips the bytes of a string that stand for themselves, and returns the position of the next quote,
/// backslash or control character.
pub(super) fn literal_end(text: &[u8], mut at: usize) -> usize {
    let end = text.len();
    while at < end && !matches!(text[at], b'"' | b'\\' | 0..0x20) {
        at += 1;
    }
    at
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
    /// After a complete value: a comma, a closing bracket, or the end of the text.
    Behind,
}

/// A list or object whose end is still missing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpenBracket {
    List,
    Object,
}

/// Finds the first place where a text is not JSON. It does not use recursion, because the sender chooses the
/// depth.
struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    open: Vec<OpenBracket>,
}

/// `Err` is the first error, with its text and the number of bytes read. `Ok` continues.
type ScanResult = Result<(), (String, usize)>;

impl Scanner<'_> {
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
            b'{' | b'[' if self.open.len() == DEPTH_MAX => self.wrong("exceeded max depth")?,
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
            self.at = literal_end(self.text, self.at);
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
                Some(_) => return self.wrong("in string literal"),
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
