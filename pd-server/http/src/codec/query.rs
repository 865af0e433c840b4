//! Reads query strings and numbers. Keys can contain any bytes. Errors have the texts of tikv/pd, because
//! tools compare them.

use std::borrow::Cow;

use axum::extract::FromRequestParts;
use http::request::Parts;
use pd_records::placement_rules;
use serde_json::Value;

/// The parameters of a request, in order. A parameter with invalid escapes is ignored, as in tikv/pd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(Vec<u8>, Vec<u8>)>);

impl Query {
    pub fn parse(text: &str) -> Self {
        let pairs = text.split('&').filter(|pair| !pair.is_empty()).filter_map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(name).ok()?, decode(value).ok()?))
        });
        Self(pairs.collect())
    }

    /// True if a parameter is present, with or without a value.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// A boolean, which is true without a value and false if it is missing. An unknown word is an error,
    /// because it might mean either.
    pub fn flag(&self, name: &str) -> Result<bool, String> {
        match self.text(name) {
            given if given.is_empty() => Ok(self.has(name)),
            given => input::boolean(&given)
                .ok_or_else(|| format!("{name}={given} is not valid: use true or false")),
        }
    }

    /// The first value of a parameter.
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| known == name.as_bytes()).map(|(_, value)| value.as_slice())
    }

    /// The first value as text. Empty if it is missing.
    pub fn text(&self, name: &str) -> Cow<'_, str> {
        String::from_utf8_lossy(self.get(name).unwrap_or_default())
    }

    /// All values of a parameter that can be repeated.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter(move |(known, _)| known == name.as_bytes()).map(|(_, value)| value.as_slice())
    }

    /// A key: any bytes, or hex with `format=hex`.
    pub fn key(&self, name: &str) -> Result<Vec<u8>, String> {
        read_key(self.get(name).unwrap_or_default(), self)
    }

    /// A whole number, or `default` if it is missing or empty.
    pub fn integer(&self, name: &str, default: i64) -> Result<i64, String> {
        match self.text(name) {
            text if text.is_empty() => Ok(default),
            text => integer(&text),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, !> {
        Ok(Self::parse(parts.uri.query().unwrap_or_default()))
    }
}

/// Reads a key from a path or query. It is hex if the query has `format=hex`.
pub fn read_key(given: &[u8], query: &Query) -> Result<Vec<u8>, String> {
    if input::same(&query.text("format"), "hex") { hex_key(given) } else { Ok(given.to_vec()) }
}

pub fn hex_key(given: &[u8]) -> Result<Vec<u8>, String> {
    placement_rules::hex_key(given).map(Vec::from)
}

/// Decodes percent signs and plus signs in a part of a URL.
pub fn decode(text: &str) -> Result<Vec<u8>, String> {
    let bytes = text.as_bytes();
    let (mut out, mut at) = (Vec::with_capacity(bytes.len()), 0);
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'+' => out.push(b' '),
            b'%' => {
                let rest = &bytes[at..bytes.len().min(at + 3)];
                let digits = rest.get(1..3).and_then(|two| hex::decode(two).ok());
                let Some(decoded) = digits else {
                    return Err(format!("invalid URL escape \"{}\"", String::from_utf8_lossy(rest)));
                };
                out.extend_from_slice(&decoded);
                at += 2;
            }
            other => out.push(*other),
        }
        at += 1;
    }
    Ok(out)
}

/// A whole number with a sign.
///
/// # Errors
/// The text is no whole number, or the number is too large.
pub fn integer(text: &str) -> Result<i64, String> {
    text.parse().map_err(|error| number_error("Atoi", text, &error))
}

/// Reads an ID, which is a number without a sign.
pub fn id(text: &str) -> Result<u64, String> {
    if text.starts_with('+') {
        return Err(format!("strconv.ParseUint: parsing {text:?}: invalid syntax"));
    }
    text.parse().map_err(|error| number_error("ParseUint", text, &error))
}

/// Reads an ID or a count from a JSON body. tikv/pd reads these as floating-point numbers, so tools may send
/// `3.0`.
pub fn whole_number(value: &Value) -> Option<u64> {
    let float = || value.as_f64().filter(|f| f.fract() == 0.0 && (0.0..9.0e15).contains(f)).map(|f| f as u64);
    value.as_u64().or_else(float)
}

/// Reads a list of IDs from a JSON body.
pub fn whole_numbers(value: &Value) -> Option<Vec<u64>> {
    value.as_array()?.iter().map(whole_number).collect()
}

fn number_error(what: &str, text: &str, error: &std::num::ParseIntError) -> String {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let reason = if matches!(error.kind(), PosOverflow | NegOverflow) {
        "value out of range"
    } else {
        "invalid syntax"
    };
    format!("strconv.{what}: parsing {text:?}: {reason}")
}

#[cfg(test)]
mod tests {
    use super::{Query, decode, id, integer};

    #[test]
    fn keys_are_any_bytes() {
        let query = Query::parse("key=t%00%FD+x&format=&count&end=%zz&state=1&state=2");
        assert_eq!(query.key("key").unwrap(), b"t\0\xfd x");
        assert!(query.has("count") && !query.has("end") && !query.has("nope"));
        assert_eq!(query.all("state").collect::<Vec<_>>(), [b"1", b"2"]);
        let flags = Query::parse("a&b=1&c=true&d=false&e=0&f=no");
        assert_eq!(["a", "b", "c"].map(|name| flags.flag(name).unwrap()), [true; 3]);
        assert_eq!(["d", "e", "x"].map(|name| flags.flag(name).unwrap()), [false; 3]);
        assert_eq!(flags.flag("f").unwrap_err(), "f=no is not valid: use true or false");
        assert_eq!(decode("a%4").unwrap_err(), "invalid URL escape \"%4\"");
        let hex = Query::parse("key=74fD&format=hex&bad=7");
        assert_eq!(hex.key("key").unwrap(), b"t\xfd");
        assert_eq!(hex.key("bad").unwrap_err(), "[PD:hex:ErrHexDecodingString]decode string 7 error");
    }

    #[test]
    fn numbers_that_are_none_have_the_texts_that_tools_know() {
        assert_eq!(integer("x").unwrap_err(), "strconv.Atoi: parsing \"x\": invalid syntax");
        assert_eq!(integer("-5"), Ok(-5));
        assert_eq!(id("-1").unwrap_err(), "strconv.ParseUint: parsing \"-1\": invalid syntax");
        assert_eq!(id("+1").unwrap_err(), "strconv.ParseUint: parsing \"+1\": invalid syntax");
        assert_eq!(
            id("99999999999999999999").unwrap_err(),
            "strconv.ParseUint: parsing \"99999999999999999999\": value out of range"
        );
    }
}
