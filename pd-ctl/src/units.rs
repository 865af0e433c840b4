//! Formats numbers, times and texts of the server for people.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use input::number_text::{bytes, count, duration, grouped, percent};

/// The current time in ms since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The time of day in UTC, from ms since 1970: `12:03:07`.
pub fn clock(ms: u64) -> String {
    let seconds = ms / 1000 % 86_400;
    format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// Date and time in UTC, from ms since 1970.
pub fn moment(ms: u64) -> String {
    // Later years have five digits, which the format does not support.
    const LAST_MS: u64 = 253_402_300_799_000;
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms.min(LAST_MS))).to_string()
}

/// Replaces the control characters in a text from elsewhere, because they could move the terminal's cursor.
pub fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

/// Like [`plain`], for a text of several lines.
pub fn plain_lines(text: &str) -> String {
    let is_kept = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    text.chars().map(|c| if is_kept(c) { c } else { '\u{fffd}' }).collect()
}

#[cfg(test)]
mod tests {
    use super::{clock, plain, plain_lines};

    #[test]
    fn times_and_texts_are_readable() {
        assert_eq!(clock(1_700_000_003_500), "22:13:23");
        assert_eq!(plain("a\u{1b}[2J"), "a\u{fffd}[2J");
        assert_eq!(plain_lines("a\u{9b}2J\r\n\tb"), "a\u{fffd}2J\u{fffd}\n\tb");
    }
}
