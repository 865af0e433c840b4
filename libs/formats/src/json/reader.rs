//! A serde deserializer for a text whose syntax has been checked. It builds no tree, because a body can
//! exceed 100 MB.
//!
//! serde_json cannot do this job, because it hands each field to the struct as it arrives, and a struct
//! rejects a field that it has seen before. This reader first finds the last value of each field, and then
//! decodes only those.

use std::borrow::Cow;
use std::iter::empty;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::syntax::{self, literal_end};
use super::{Error, same_name};

/// The deepest nesting that is decoded, which bounds the recursion. A value that is skipped may be deeper.
const DEPTH_MAX: usize = 127;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownFields {
    Skip,
    Reject,
}

pub(super) struct Reader<'de> {
    text: &'de [u8],
    at: usize,
    depth: usize,
    unknown_fields: UnknownFields,
}

/// The name of a field, and the position of its value.
type FieldAt<'de> = (Cow<'de, str>, usize);

impl<'de> Reader<'de> {
    pub(super) fn decode<T: DeserializeOwned>(
        text: &'de [u8],
        unknown_fields: UnknownFields,
    ) -> Result<T, Error> {
        syntax::check(text)?;
        Self { text, at: 0, depth: 0, unknown_fields }.value(PhantomData::<T>)
    }

    /// Decodes the next value, and gives an error the line in which that value starts.
    fn value<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.peek();
        let start = self.at;
        seed.deserialize(&mut *self).map_err(|error| error.at(self.text, start))
    }

    /// Moves to the next token and returns its first byte. Since the syntax is valid, commas and colons carry
    /// no information, and the end of the text can be treated like a closing bracket.
    fn peek(&mut self) -> u8 {
        while self.at < self.text.len() {
            match self.text[self.at] {
                b' ' | b'\t' | b'\r' | b'\n' | b',' | b':' => self.at += 1,
                byte => return byte,
            }
        }
        b']'
    }

    /// Whether the current list or object has another entry.
    fn has_next(&mut self) -> bool {
        !matches!(self.peek(), b']' | b'}')
    }

    /// Consumes a number, `true`, `false` or `null`.
    fn word(&mut self) -> &'de str {
        let rest: &'de [u8] = self.text.get(self.at..).unwrap_or_default();
        let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(**byte, b'+' | b'-' | b'.');
        let length = rest.iter().take_while(is_part).count();
        self.at += length;
        std::str::from_utf8(&rest[..length]).unwrap_or_default()
    }

    /// Consumes the next value if it is `null`.
    fn take_null(&mut self) -> bool {
        self.peek() == b'n' && self.word() == "null"
    }

    /// Consumes a string and returns the bytes between its quotes.
    fn quoted(&mut self) -> &'de [u8] {
        let start = self.at + 1;
        let mut end = literal_end(self.text, start);
        while end < self.text.len() && self.text[end] == b'\\' {
            end = literal_end(self.text, end + 2);
        }
        self.at = end + 1;
        self.text.get(start..end).unwrap_or_default()
    }

    fn string(&mut self) -> Cow<'de, str> {
        let text = lossy(self.quoted());
        if text.contains('\\') { Cow::Owned(unescaped(&text)) } else { text }
    }

    /// Consumes a value without recursion.
    fn skip(&mut self) {
        let mut open = 0_usize;
        loop {
            match self.peek() {
                b'"' => {
                    self.quoted();
                }
                b'[' | b'{' => {
                    open += 1;
                    self.at += 1;
                }
                b']' | b'}' => {
                    open = open.saturating_sub(1);
                    self.at += 1;
                }
                _ => {
                    self.word();
                }
            }
            if open == 0 {
                return;
            }
        }
    }

    /// Consumes a list or an object, whose entries `read` consumes.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::new(format!(
                "lists and objects are nested more than {DEPTH_MAX} levels deep"
            )));
        }
        self.depth += 1;
        self.at += 1;
        let value = read(self)?;
        if self.has_next() {
            return Err(Error::new("there are more entries than expected".to_owned()));
        }
        self.depth -= 1;
        self.at += 1;
        Ok(value)
    }

    /// Consumes the entries of an object and returns the value that counts for each known field. The first
    /// unknown field is included as well, so that a struct with `deny_unknown_fields` can reject it.
    fn find_fields(&mut self, known: &'static [&'static str]) -> Result<Vec<FieldAt<'de>>, Error> {
        let mut positions: Vec<Option<usize>> = vec![None; known.len()];
        let mut first_unknown = None;
        while self.has_next() {
            let name_at = self.at;
            let name = self.string();
            let is_null = self.peek() == b'n';
            let exact = known.iter().position(|known| *known == name);
            match exact.or_else(|| known.iter().position(|known| same_name(known, &name))) {
                // In Go, `null` resets a slice or a map, but has no effect on a string, a number or a
                // Boolean.
                Some(index) if is_null => {
                    positions[index] = positions[index].filter(|at| !matches!(self.text[*at], b'[' | b'{'));
                }
                Some(index) => positions[index] = Some(self.at),
                None if self.unknown_fields == UnknownFields::Reject && !is_comment(&name) => {
                    return Err(<Error as de::Error>::unknown_field(&name, known).at(self.text, name_at));
                }
                None => {
                    first_unknown.get_or_insert((name, self.at));
                }
            }
            self.skip();
        }
        let found = known.iter().zip(positions).filter_map(|(name, at)| Some((Cow::Borrowed(*name), at?)));
        Ok(first_unknown.into_iter().chain(found).collect())
    }

    /// Consumes a number and returns its text, which is `0` for `null`.
    fn number(&mut self, expected: &str) -> Result<&'de str, Error> {
        if self.take_null() {
            return Ok("0");
        }
        if matches!(self.peek(), b'-' | b'0'..=b'9') { Ok(self.word()) } else { Err(self.mismatch(expected)) }
    }

    fn mismatch(&mut self, expected: &str) -> Error {
        let found = match self.peek() {
            b'"' => "a string",
            b'[' => "a list",
            b'{' => "an object",
            b't' => "true",
            b'f' => "false",
            b'n' => "null",
            _ => "a number",
        };
        Error::new(format!("expected {expected}, found {found}"))
    }
}

fn is_comment(name: &str) -> bool {
    name.starts_with(['_', '#', '/']) || same_name(name, "comment") || same_name(name, "description")
}

/// Replaces each byte of invalid UTF-8 by U+FFFD. `String::from_utf8_lossy` would replace several bytes by
/// one.
fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    Cow::Owned(text)
}

fn unescaped(mut rest: &str) -> String {
    let mut text = String::with_capacity(rest.len());
    while let Some((literal, escape)) = rest.split_once('\\') {
        text.push_str(literal);
        rest = &rest[literal.len()..];
        // Adjacent `\u` escapes are decoded together, because two of them can form one character.
        let units = std::iter::from_fn(|| {
            let unit = u16::from_str_radix(rest.strip_prefix("\\u")?.get(..4)?, 16).ok()?;
            rest = &rest[6..];
            Some(unit)
        });
        let length = text.len();
        text.extend(char::decode_utf16(units).map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER)));
        if text.len() > length {
            continue;
        }
        let mut letters = escape.chars();
        text.extend(letters.next().map(|letter| match letter {
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            other => other,
        }));
        rest = letters.as_str();
    }
    text.push_str(rest);
    text
}

fn float(number: &str) -> Result<f64, Error> {
    let finite = number.parse::<f64>().ok().filter(|number| number.is_finite());
    finite.ok_or_else(|| Error::new("the number is out of range".to_owned()))
}

macro_rules! integers {
    ($($method:ident $visit:ident $type:ty),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.number("an integer")?.parse::<$type>() {
                Ok(number) => visitor.$visit(number),
                Err(_) => Err(Error::new(format!(
                    "expected an integer from {} to {}, without a fraction or an exponent",
                    <$type>::MIN,
                    <$type>::MAX
                ))),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.peek() {
            b'"' => self.deserialize_str(visitor),
            b'[' => self.deserialize_seq(visitor),
            b'{' => self.deserialize_map(visitor),
            b't' | b'f' => self.deserialize_bool(visitor),
            b'n' => self.deserialize_ignored_any(visitor),
            _ => {
                let number = self.word();
                match (number.parse::<u64>(), number.parse::<i64>()) {
                    (Ok(unsigned), _) => visitor.visit_u64(unsigned),
                    // Only a float can hold `-0`.
                    (_, Ok(signed)) if signed < 0 => visitor.visit_i64(signed),
                    _ => visitor.visit_f64(float(number)?),
                }
            }
        }
    }

    integers!(
        deserialize_i8 visit_i8 i8, deserialize_i16 visit_i16 i16, deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64, deserialize_u8 visit_u8 u8, deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32, deserialize_u64 visit_u64 u64
    );

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(float(self.number("a number")?)?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.peek() {
            b't' | b'f' | b'n' => visitor.visit_bool(self.word() == "true"),
            _ => Err(self.mismatch("true or false")),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.take_null() {
            return visitor.visit_borrowed_str("");
        }
        if self.peek() != b'"' {
            return Err(self.mismatch("a string"));
        }
        match self.string() {
            Cow::Borrowed(text) => visitor.visit_borrowed_str(text),
            Cow::Owned(text) => visitor.visit_string(text),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.take_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.take_null() {
            return visitor.visit_seq(SeqDeserializer::<_, Error>::new(empty::<()>()));
        }
        if self.peek() != b'[' {
            return Err(self.mismatch("a list"));
        }
        self.nested(|reader| visitor.visit_seq(Elements { reader, index: 0 }))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.take_null() {
            return visitor.visit_map(MapDeserializer::<_, Error>::new(empty::<((), ())>()));
        }
        if self.peek() != b'{' {
            return Err(self.mismatch("an object"));
        }
        self.nested(|reader| visitor.visit_map(Entries::all(reader)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if self.peek() != b'{' {
            return self.deserialize_map(visitor);
        }
        self.nested(|reader| {
            let fields = Some(reader.find_fields(known)?.into_iter());
            let end = reader.at;
            let value =
                visitor.visit_map(Entries { reader: &mut *reader, fields, key: Cow::Borrowed("") })?;
            reader.at = end;
            Ok(value)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.peek() {
            b'"' => visitor.visit_enum(StrDeserializer::<Error>::new(&self.string())),
            b'{' => {
                self.nested(|reader| visitor.visit_enum(MapAccessDeserializer::new(Entries::all(reader))))
            }
            _ => Err(self.mismatch("a string or an object")),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.skip();
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! { char bytes byte_buf unit unit_struct tuple tuple_struct identifier }
}

/// The elements of a list.
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    index: usize,
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if !self.reader.has_next() {
            return Ok(None);
        }
        let element = self.reader.value(seed).map_err(|error| error.in_element(self.index))?;
        self.index += 1;
        Ok(Some(element))
    }
}

/// The entries of an object.
struct Entries<'a, 'de> {
    reader: &'a mut Reader<'de>,
    /// The remaining fields of a struct. `None` for a map, which receives all entries in their order.
    fields: Option<std::vec::IntoIter<FieldAt<'de>>>,
    /// The key of the current entry.
    key: Cow<'de, str>,
}

impl<'a, 'de> Entries<'a, 'de> {
    fn all(reader: &'a mut Reader<'de>) -> Self {
        Self { reader, fields: None, key: Cow::Borrowed("") }
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if let Some(fields) = &mut self.fields {
            let Some((name, at)) = fields.next() else { return Ok(None) };
            self.key = name;
            self.reader.at = at;
        } else if self.reader.has_next() {
            self.key = self.reader.string();
        } else {
            return Ok(None);
        }
        let key = seed.deserialize(StrDeserializer::<Error>::new(&self.key));
        key.map(Some).map_err(|error| error.at(self.reader.text, self.reader.at))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.reader.value(seed).map_err(|error| error.in_field(&self.key))
    }
}
