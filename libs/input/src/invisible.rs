//! Finds invisible characters, which often come with pasted text.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invisible(char);

impl fmt::Display for Invisible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            ' ' => f.write_str("a space at its start or end"),
            other => write!(f, "the invisible character U+{:04X}", u32::from(other)),
        }
    }
}

/// The first invisible character of a name or path. A normal space counts only at the beginning and at the
/// end.
#[must_use]
pub fn invisible(text: &str) -> Option<Invisible> {
    let outer_space =
        [text.chars().next(), text.chars().next_back()].into_iter().flatten().find(|c| *c == ' ');
    text.chars().find(|c| is_invisible(*c)).or(outer_space).map(Invisible)
}

fn is_invisible(c: char) -> bool {
    c != ' ' && (c.is_whitespace() || c.is_control() || has_no_width(c))
}

/// Soft hyphens, zero-width characters and marks of the writing direction.
pub(crate) fn has_no_width(c: char) -> bool {
    matches!(
        c,
        '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2064}'
            | '\u{2066}'..='\u{2069}' | '\u{feff}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_named() {
        for text in ["", "pd-1", "/data/pd 1", "Größe", "数据"] {
            assert_eq!(invisible(text), None, "{text:?}");
        }
        let named = |text: &str| invisible(text).unwrap().to_string();
        assert_eq!(named("data\u{a0}"), "the invisible character U+00A0");
        assert_eq!(named("pd\u{200b}1"), "the invisible character U+200B");
        assert_eq!((named("data "), named(" data")), (named(" "), "a space at its start or end".to_owned()));
        assert_eq!(named("a\tb"), "the invisible character U+0009");
    }
}
