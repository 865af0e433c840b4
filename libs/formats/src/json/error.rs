//! The error of the decoder.

use std::fmt;

use serde::de::{self, Expected, Unexpected};

/// The number of characters of a name that an error repeats.
const NAME_CHARS_MAX: usize = 64;
/// How similar a known name must be to be suggested, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.6;

/// Says what is wrong, in which field and in which line. It does not quote a string of the wrong type,
/// because that could be a user's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    problem: String,
    /// The path from the top-level value, such as `.rules[0].count`.
    path: String,
    line: Option<usize>,
    syntax_offset: Option<usize>,
}

impl Error {
    /// What is wrong, without the field and the line.
    #[must_use]
    pub fn problem(&self) -> &str {
        &self.problem
    }

    /// The number of bytes that were read, if the text is not JSON at all.
    #[must_use]
    pub fn syntax_offset(&self) -> Option<usize> {
        self.syntax_offset
    }

    pub(super) fn new(problem: String) -> Self {
        Self { problem, path: String::new(), line: None, syntax_offset: None }
    }

    pub(super) fn syntax(problem: String, text: &[u8], offset: usize) -> Self {
        Self { syntax_offset: Some(offset), ..Self::new(problem) }.at(text, offset.saturating_sub(1))
    }

    /// Sets the line, unless a value further inside has set it already.
    pub(super) fn at(mut self, text: &[u8], position: usize) -> Self {
        self.line
            .get_or_insert_with(|| 1 + text.iter().take(position).filter(|byte| **byte == b'\n').count());
        self
    }

    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.path.insert_str(0, &format!(".{}", shortened(name)));
        self
    }

    pub(super) fn in_element(mut self, index: usize) -> Self {
        self.path.insert_str(0, &format!("[{index}]"));
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "field {} in ", self.path.strip_prefix('.').unwrap_or(&self.path))?;
        }
        if let Some(line) = self.line {
            write!(f, "line {line}: ")?;
        }
        f.write_str(&self.problem)
    }
}

impl std::error::Error for Error {}

impl de::Error for Error {
    fn custom<T: fmt::Display>(problem: T) -> Self {
        Self::new(problem.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::invalid_value(found, expected)
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::new(match found {
            Unexpected::Str(_) => format!("expected {expected}, found a string"),
            other => format!("expected {expected}, found {other}"),
        })
    }

    fn unknown_field(name: &str, known: &'static [&'static str]) -> Self {
        let name = shortened(name);
        Self::new(match nearest(&name, known) {
            Some(nearest) => format!("unknown field {name:?}; did you mean {nearest:?}?"),
            None => format!("unknown field {name:?}; the known fields are {}", known.join(", ")),
        })
    }
}

fn shortened(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

/// The known name that is most similar, regardless of letter case and punctuation.
fn nearest(name: &str, known: &[&'static str]) -> Option<&'static str> {
    let letters = |name: &str| name.replace(['_', '-', ' '], "").to_lowercase();
    let name = letters(name);
    let scored =
        known.iter().map(|known| (strsim::normalized_damerau_levenshtein(&name, &letters(known)), *known));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(similarity, _)| *similarity >= SIMILARITY_MIN).map(|(_, known)| known)
}
