//! Decodes JSON the way Go's `encoding/json` does, so that a request or a file means the same here as in
//! tikv/pd.
//!
//! - The fields of a struct match in any letter case, while the keys of a map stay as they are written.
//! - If a field is repeated, its last value wins.
//! - A field that is `null` counts as absent. Anywhere else, `null` is the zero value of the expected type.
//! - An integer has neither a fraction nor an exponent.
//! - Invalid UTF-8 and unpaired surrogates become U+FFFD.
//!
//! serde hides the fields of `#[serde(flatten)]` and of untagged enums from a decoder, so these rules do not
//! reach them. Code that reads a [`Value`] looks up its fields with [`field`].

mod error;
mod reader;
mod syntax;
#[cfg(test)]
mod tests;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub use self::error::Error;
use self::reader::{Reader, UnknownFields};

/// Decodes a text and skips the fields that `T` does not have.
///
/// # Errors
/// The text is not JSON, or does not fit `T`.
pub fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T, Error> {
    Reader::decode(text, UnknownFields::Skip)
}

/// Decodes a text that a person wrote, where an unknown field is probably a typo. Because JSON has no
/// comments, it still skips fields that are named `comment` or `description`, or that start with `_`, `#` or
/// `/`.
///
/// # Errors
/// The text is not JSON, does not fit `T`, or has an unknown field. In the last case, the error suggests the
/// nearest name.
pub fn read_strict<T: DeserializeOwned>(text: &[u8]) -> Result<T, Error> {
    Reader::decode(text, UnknownFields::Reject)
}

/// Looks up a field in any letter case. The exact spelling wins, because it is the only one that a Go map
/// would find.
#[must_use]
pub fn field<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let in_any_case = || object.iter().rev().find(|(key, _)| same_name(key, name)).map(|(_, value)| value);
    object.get(name).or_else(in_any_case)
}

/// Whether two field names differ in letter case at most.
#[must_use]
pub fn same_name(a: &str, b: &str) -> bool {
    // Go folds by the rules of Unicode, in which the Kelvin sign and the long s are forms of ASCII letters.
    let fold = |letter: char| match letter {
        '\u{212a}' => 'k',
        '\u{17f}' => 's',
        other => other.to_ascii_lowercase(),
    };
    a.chars().map(fold).eq(b.chars().map(fold))
}
