//! Shortens text from clients before it is logged.

/// The longest name, value or path in a log line.
const TEXT_BYTES_MAX: usize = 1_024;

/// A text of limited length. User data in marks keeps its end mark, so that a program still finds all of
/// it.
pub fn cut(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    let begin = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].trim_end_matches('‹');
    // Marks inside of the data are doubled, so their number is odd only if the end mark is missing.
    let is_open = begin.matches(['‹', '›']).count() % 2 == 1;
    format!("{begin}{}... ({} bytes)", if is_open { "›" } else { "" }, text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_data_that_is_cut_keeps_its_end_mark() {
        let long = "x".repeat(TEXT_BYTES_MAX);
        for (text, end) in [
            (format!("‹{long}›"), "x›... (1030 bytes)"),
            (format!("‹a››{long}›"), "x›... (1037 bytes)"),
            (format!("‹a› {long}"), "x... (1032 bytes)"),
            (long, "x"),
        ] {
            assert!(cut(&text).ends_with(end), "{}", cut(&text));
        }
    }
}
