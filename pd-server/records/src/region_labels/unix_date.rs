//! Dates in the form `Mon Dec 21 15:04:05 UTC 2026`. tikv/pd stores the start of a label in this form.

use std::time::Duration;

use pd_process::utc;

/// Formats a time in seconds since 1970.
pub fn format(at_s: u64) -> String {
    utc::format("%a %b %e %T UTC %Y", Duration::from_secs(at_s))
}

/// Reads a time in seconds since 1970. The time zone must be UTC: other names mean different offsets in
/// different places. Like Go, this treats them as UTC.
pub fn parse(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a date such as {:?}", format(1_797_865_445));
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    let [_, month, date, time, _, year] = words[..] else { return Err(wrong()) };
    let since = utc::parse("%Y %b %d %T", &format!("{year} {month} {date:0>2} {time}"));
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
