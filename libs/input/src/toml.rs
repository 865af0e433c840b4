//! TOML that has been through a chat, a word processor or an input method. Such programs insert spaces,
//! quotes, dashes and wide letters that look right. Outside of strings and comments, TOML has only ASCII
//! characters. So each of the others can mean only one thing.

use std::io::Read;

use crate::invisible::has_no_width;
use crate::text::{TextError, behind, read};

/// Reads a TOML file, and replaces other characters by the ASCII characters that TOML needs. Strings and
/// comments stay as they are, and so do line numbers and columns.
///
/// # Errors
/// The file is no text, or has a character that has no meaning at its place in TOML.
pub fn read_toml(file: impl Read) -> Result<String, TextError> {
    // Some editors for Windows write Ctrl-Z at the end.
    let text = read(file)?;
    plain(text.trim_end_matches(|c: char| c == '\u{1a}' || c.is_whitespace()))
}

fn plain(text: &str) -> Result<String, TextError> {
    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    while let Some(found) = text[at..].chars().next() {
        if has_no_width(found) {
            // Web pages put such a character inside a long word to allow a line break.
            at += found.len_utf8();
            continue;
        }
        let rest = &text[at..];
        let misplaced = |at: usize, found: char| {
            let (line, column) = behind(&text[..at]);
            Err(TextError::Misplaced { line, column, found })
        };
        let taken = match ascii(found) {
            Some('#') => {
                let end = rest.find('\n').unwrap_or(rest.len());
                out.push('#');
                out.push_str(&rest[found.len_utf8()..end]);
                end
            }
            Some(quote @ ('"' | '\'')) if found == quote => match string(rest, quote) {
                Some(end) => {
                    out.push_str(&rest[..end]);
                    end
                }
                // The string does not end on its line. If a typographic quote ends it, that is the mistake.
                None => {
                    let end = rest.find('\n').unwrap_or(rest.len());
                    let wrong =
                        rest[..end].char_indices().find(|(_, c)| *c != quote && ascii(*c) == Some(quote));
                    if let Some((offset, c)) = wrong {
                        return misplaced(at + offset, c);
                    }
                    out.push_str(&rest[..end]);
                    end
                }
            },
            Some(quote @ ('"' | '\'')) => match typographic_string(rest, quote) {
                Some((inner, end)) => {
                    out.extend([quote]);
                    out.push_str(inner);
                    out.push(quote);
                    end
                }
                None => return misplaced(at, found),
            },
            Some(c) => {
                out.push(c);
                found.len_utf8()
            }
            None => return misplaced(at, found),
        };
        at += taken;
    }
    Ok(out)
}

fn ascii(c: char) -> Option<char> {
    Some(match c {
        '\0'..='\u{7f}' => c,
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' | '＂' => '"',
        '‘' | '’' | '‚' | '‛' | '′' | '＇' => '\'',
        '‐' | '‑' | '‒' | '–' | '−' => '-',
        '\u{2028}' | '\u{2029}' | '\u{85}' => '\n',
        // Wide letters of East Asian input methods.
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0)?,
        c if c.is_whitespace() => ' ',
        _ => return None,
    })
}

/// Length of the string at the beginning of `text`. None if the string must end on its line and does not.
fn string(text: &str, quote: char) -> Option<usize> {
    let triple: String = [quote; 3].iter().collect();
    let is_long = text.starts_with(&triple);
    let begin = if is_long { 3 } else { 1 };
    let mut escaped = false;
    for (offset, c) in text[begin..].char_indices() {
        let at = begin + offset;
        if std::mem::take(&mut escaped) {
            continue;
        }
        match c {
            '\\' if quote == '"' => escaped = true,
            '\n' if !is_long => return None,
            c if c != quote => {}
            _ if !is_long => return Some(at + 1),
            _ if text[at..].starts_with(&triple) => {
                // Two more quotes may belong to the string itself.
                let quotes = text[at..].chars().take_while(|c| *c == quote).count();
                return Some(at + quotes.min(5));
            }
            _ => {}
        }
    }
    is_long.then_some(text.len())
}

/// The content of the typographic quotes at the beginning of `text`, and the offset after them. None if it
/// could be read in two ways.
fn typographic_string(text: &str, quote: char) -> Option<(&str, usize)> {
    let mut chars = text.char_indices();
    let (_, open) = chars.next()?;
    let (end, close) = chars.find(|(_, c)| *c == '\n' || ascii(*c) == Some(quote))?;
    let inner = &text[open.len_utf8()..end];
    (close != '\n' && close != quote && !inner.contains('\\')).then_some((inner, end + close.len_utf8()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_chat_programs_replace_are_corrected() {
        for (pasted, meant) in [
            ("name\u{a0}=\u{a0}\"pd\"", "name = \"pd\""),
            ("\u{3000}lease = 3", " lease = 3"),
            ("name = “pd”\nlease = 3", "name = \"pd\"\nlease = 3"),
            ("name = ‘pd’ # ‘name’", "name = 'pd' # ‘name’"),
            ("name = „pd“", "name = \"pd\""),
            ("data‑dir = 'x'", "data-dir = 'x'"),
            ("［log］\nlevel ＝ “info”", "[log]\nlevel = \"info\""),
            ("lease = 3\u{200b}", "lease = 3"),
            (
                "[sched\u{ad}ule]\nleader-\u{200b}schedule-\u{2060}limit = 4",
                "[schedule]\nleader-schedule-limit = 4",
            ),
            ("\u{202a}lease\u{202c} = 3", "lease = 3"),
            ("location-labels = [“zone”， “host”]", "location-labels = [\"zone\", \"host\"]"),
        ] {
            assert_eq!(plain(pasted).unwrap(), meant, "{pasted}");
        }
    }

    #[test]
    fn a_file_may_end_with_ctrl_z() {
        assert_eq!(read_toml(&b"a = 1\r\n\x1a\r\n"[..]).unwrap(), "a = 1");
        assert!(read_toml(&b"a = 1\n\x1a\nb = 2"[..]).unwrap().contains('\u{1a}'));
    }

    #[test]
    fn strings_and_comments_stay_as_they_are() {
        for text in [
            "a = \"“x” – \u{a0}\" # “y” é",
            "a = 'é\"' # '",
            "a = \"\\\"“\" ",
            "a = ''\nb = \"\"",
            "a = \"\"\"\n“x” \"\" \\\"\"\"\"\nb = 1",
            "a = '''\n’'''''\nb = 1",
            "a = \"\"\"never ends “",
            "a = \"never ends",
        ] {
            assert_eq!(plain(text).unwrap(), text);
        }
    }

    #[test]
    fn ambiguous_characters_are_refused_with_line_and_column() {
        for (text, expected) in [
            ("a = 1\nb = “pd\"", "line 2, column 5: '“' (U+201C) is only allowed between straight quotes"),
            ("a = 1\nb = \"pd”", "line 2, column 8: '”' (U+201D)"),
            ("a = “x\n”", "line 1, column 5"),
            ("a = “C:\\x”", "line 1, column 5"),
            ("é = 1", "line 1, column 1: 'é' (U+00E9)"),
        ] {
            let error = plain(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
