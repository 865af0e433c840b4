//! Formats times and numbers for people.

use jiff::Timestamp;

/// Formats a time. Within 18 hours of `now_ms` the result is `12:03:07 UTC`, otherwise
/// `2026-11-24 12:03 UTC`.
pub fn moment(at_ms: u64, now_ms: u64) -> String {
    let at = Timestamp::from_millisecond(at_ms.try_into().unwrap_or(i64::MAX)).unwrap_or(Timestamp::MAX);
    let is_near = now_ms.abs_diff(at_ms) < 18 * 3_600_000;
    at.strftime(if is_near { "%T UTC" } else { "%F %R UTC" }).to_string()
}

/// Formats a number with thousands separators, such as `1,204`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a figure with its unit.
pub fn figure(value: f64, unit: &str) -> String {
    if let Some(per) = unit.strip_prefix("bytes") {
        return bytes(value) + per;
    }
    let number = if value.fract() == 0.0 || value >= 100.0 {
        count(value.round().max(0.0) as u64)
    } else {
        format!("{value:.1}")
    };
    match unit {
        "" => number,
        unit => format!("{number}{unit}"),
    }
}

fn bytes(mut value: f64) -> String {
    let mut unit = "B";
    for larger in ["KiB", "MiB", "GiB", "TiB", "PiB"] {
        if value < 1_024.0 {
            break;
        }
        value /= 1_024.0;
        unit = larger;
    }
    // One decimal below 100, and none if it is 0. The JavaScript of the page formats sizes in the same way.
    let number = if unit == "B" || value >= 100.0 { format!("{value:.0}") } else { format!("{value:.1}") };
    format!("{} {unit}", number.strip_suffix(".0").unwrap_or(&number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_short_when_they_are_near() {
        let noon = 1_795_521_787_000; // 2026-11-24 12:03:07
        assert_eq!(moment(noon, noon + 60_000), "12:03:07 UTC");
        assert_eq!(moment(noon, noon + 86_400_000), "2026-11-24 12:03 UTC");
        assert_eq!(moment(951_782_400_000, noon), "2000-02-29 00:00 UTC");
        assert_eq!(moment(u64::MAX, noon), "9999-12-30 22:00 UTC");
    }

    #[test]
    fn figures_have_units() {
        assert_eq!(figure(1_204.0, ""), "1,204");
        assert_eq!(figure(0.0, ""), "0");
        assert_eq!(figure(12.34, "/s"), "12.3/s");
        assert_eq!(figure(212_400.4, "/s"), "212,400/s");
        assert_eq!(figure(1_536.0, "bytes"), "1.5 KiB");
        assert_eq!(figure(7.0, "bytes"), "7 B");
        assert_eq!(figure(2_097_152.0, "bytes"), "2 MiB");
        assert_eq!(figure(157_286_400.0, "bytes"), "150 MiB");
    }
}
