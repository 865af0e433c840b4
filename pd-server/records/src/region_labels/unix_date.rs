//! Dates in the form `Mon Dec 21 15:04:05 UTC 2026`. tikv/pd stores the start of a label in this form.

use std::time::{Duration, UNIX_EPOCH};

const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// The end of the year 9999, the last time that can be formatted.
const LAST_S: u64 = 253_402_300_799;

/// Formats a time in seconds since 1970.
pub fn format(at_s: u64) -> String {
    let at_s = at_s.min(LAST_S);
    let day = DAYS[usize::try_from(at_s / 86_400 % 7).unwrap_or(0)];
    // For example 2026-12-21T15:04:05Z.
    let text = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(at_s)).to_string();
    let month = text[5..7].parse().ok().and_then(|month: usize| MONTHS.get(month.checked_sub(1)?));
    let date = text[8..10].trim_start_matches('0');
    format!("{day} {} {date:>2} {} UTC {}", month.unwrap_or(&""), &text[11..19], &text[..4])
}

/// Reads a time in seconds since 1970. The time zone must be UTC: other names mean different offsets in different
/// places. Like Go, this treats them as UTC.
pub fn parse(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a date such as {:?}", format(1_797_865_445));
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    let [_, month, date, time, _, year] = words[..] else { return Err(wrong()) };
    let month = MONTHS.iter().zip(1..).find(|(name, _)| **name == month).ok_or_else(wrong)?.1;
    let time = humantime::parse_rfc3339(&format!("{year}-{month:02}-{date:0>2}T{time}Z"));
    let since = time.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since.map(|since| since.as_secs()).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_have_the_form_of_go() {
        for (at_s, text) in [
            (0, "Thu Jan  1 00:00:00 UTC 1970"),
            (1_797_865_445, "Mon Dec 21 15:04:05 UTC 2026"),
            (1_709_164_800, "Thu Feb 29 00:00:00 UTC 2024"),
        ] {
            assert_eq!(format(at_s), text);
            assert_eq!(parse(text), Ok(at_s));
        }
        assert_eq!(parse("Mon Dec 21 15:04:05 CST 2026"), Ok(1_797_865_445));
        for bad in
            ["", "2026-12-21T15:04:05Z", "Mon Foo 21 15:04:05 UTC 2026", "Mon Dec 21 25:04:05 UTC 2026"]
        {
            assert!(parse(bad).unwrap_err().contains("is not a date"), "{bad}");
        }
        assert!(format(u64::MAX).ends_with("9999"));
    }
}
