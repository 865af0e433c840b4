//! Sizes and times in the form that tools for tikv/pd print and parse.

use std::time::Duration;

use pd_process::utc;

/// Binary units in rising order.
const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/// Bytes as `110GiB` or `63.81GiB`: four significant digits, no trailing zeros.
pub fn size(bytes: u64) -> String {
    let unit = bytes.max(1).ilog2() / 10;
    let divisor = 1_u128 << (10 * unit);
    let decimals = 3 - (u128::from(bytes) / divisor).max(1).ilog10();
    let scale = 10_u128.pow(decimals);
    // Whole numbers, because printing a float with a given precision is slow. A tie goes to the even digit,
    // as in Go.
    let exact = u128::from(bytes) * scale;
    let digits = exact / divisor;
    let digits = digits + u128::from(2 * (exact % divisor) + digits % 2 > divisor);
    let mut text = format!("{}.{:0width$}", digits / scale, digits % scale, width = decimals as usize);
    trim_fraction(&mut text);
    text.push_str(UNITS[unit as usize]);
    text
}

/// A time since 1970 as `2026-11-23T20:30:38.62042895Z`: RFC 3339 without trailing zeros.
pub fn time(since_epoch: Duration) -> String {
    utc::format("%FT%T%.fZ", since_epoch)
}

fn trim_fraction(text: &mut String) {
    if text.contains('.') {
        let kept = text.trim_end_matches('0').trim_end_matches('.').len();
        text.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{size, time};

    #[test]
    fn sizes_have_four_digits_that_count() {
        for (bytes, text) in [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1KiB"),
            (1536, "1.5KiB"),
            (1088, "1.062KiB"),
            (1216, "1.188KiB"),
            (1_048_575, "1024KiB"),
            (1_024_000, "1000KiB"),
            (118_111_600_640, "110GiB"),
            (68_519_714_816, "63.81GiB"),
            (u64::MAX, "16EiB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn times_drop_trailing_zeros() {
        assert_eq!(time(Duration::from_secs(1_700_000_001)), "2023-11-14T22:13:21Z");
        assert_eq!(time(Duration::new(1_795_465_838, 620_428_950)), "2026-11-23T20:30:38.62042895Z");
    }
}
