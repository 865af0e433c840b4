//! Keeps each event on one line of a log. Texts from clients and stores could otherwise add lines of their
//! own, or control the terminal that shows the log.

use std::borrow::Cow;
use std::io::{self, Write};

/// A writer for a log. It escapes control characters, and gets each event with one call.
#[derive(Debug)]
pub struct OneLine<W>(pub W);

impl<W: Write> Write for OneLine<W> {
    /// Receives a whole event, with the line break after it.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        self.0.write_all(escaped(&String::from_utf8_lossy(event)).as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn escaped(event: &str) -> Cow<'_, str> {
    let text = event.strip_suffix('\n').unwrap_or(event);
    if !text.contains(char::is_control) {
        return Cow::Borrowed(event);
    }
    let mut line = String::with_capacity(event.len() + 16);
    for c in text.chars() {
        match c.is_control() {
            true => line.extend(c.escape_default()),
            false => line.push(c),
        }
    }
    Cow::Owned(line + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_one_line_whatever_it_contains() {
        assert_eq!(escaped("an é is fine\n"), "an é is fine\n");
        assert_eq!(escaped("a\nERROR b\r\u{1b}[2J\u{9b}\n"), "a\\nERROR b\\r\\u{1b}[2J\\u{9b}\n");
        let mut written = Vec::new();
        OneLine(&mut written).write_all(b"a\tb\n").unwrap();
        assert_eq!(written, b"a\\tb\n");
    }
}
