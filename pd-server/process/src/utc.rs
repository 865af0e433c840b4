//! Times in UTC as text, for formats that files and tikv/pd prescribe. The patterns are those of
//! [`jiff::fmt::strtime`].

use std::time::Duration;

use jiff::civil::DateTime;

/// A civil time, because the range of jiff's timestamps ends a day before the year 9999 does.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats a time since 1970. Times after the year 9999 are shown as the end of that year.
pub fn format(pattern: &str, since_epoch: Duration) -> String {
    EPOCH.saturating_add(since_epoch).strftime(pattern).to_string()
}

/// Parses a time and returns it as the time since 1970. `pattern` must end with the seconds, which may have a
/// fraction in `text`.
pub fn parse(pattern: &str, text: &str) -> Option<Duration> {
    let time = DateTime::strptime(format!("{pattern}%.f"), text).ok()?;
    let since_epoch = Duration::try_from(time.duration_since(EPOCH)).ok()?;
    // jiff also accepts numbers without padding, but a file with such a name is not ours to delete.
    text.starts_with(&format(pattern, since_epoch)).then_some(since_epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATTERN: &str = "%FT%H-%M-%S";

    #[test]
    fn times_after_the_year_9999_are_shown_as_its_end() {
        assert_eq!(format(PATTERN, Duration::MAX), "9999-12-31T23-59-59");
        assert_eq!(parse(PATTERN, "9999-12-31T23-59-59"), Some(Duration::from_secs(253_402_300_799)));
    }

    #[test]
    fn parsing_accepts_only_the_exact_form_with_an_optional_fraction() {
        assert_eq!(parse(PATTERN, "1970-01-01T00-01-02.050"), Some(Duration::from_millis(62_050)));
        for bad in
            ["", "1970-1-1T0-1-2", "1969-12-31T23-59-59", "1970-02-30T00-00-00", "1970-01-01T00-00-00-copy"]
        {
            assert_eq!(parse(PATTERN, bad), None, "{bad}");
        }
    }
}
