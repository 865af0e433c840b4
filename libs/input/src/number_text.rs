//! Formats numbers in sentences, for the server and `pd-ctl`. `dashboard/ui/lib/format.js` has the same
//! format.

pub fn count(number: u64, noun: &str) -> String {
    let plural = match (number, noun.strip_suffix('y')) {
        (1, _) => noun.to_owned(),
        (_, Some(stem)) => format!("{stem}ies"),
        (_, None) => format!("{noun}s"),
    };
    format!("{} {plural}", grouped(number))
}

/// Separates thousands with commas.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// `12 s`, `1 m 23 s`, `34 m`, `2 d 4 h`: the largest unit, and the next one if the first number is below 10.
/// Rounded down.
pub fn duration(ms: u64) -> String {
    const UNITS: [(u64, &str); 4] = [(86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")];
    let seconds = ms / 1_000;
    let Some(first) = UNITS.iter().position(|(unit, _)| seconds >= *unit) else { return format!("{ms} ms") };
    let (unit, name) = UNITS[first];
    let whole = seconds / unit;
    let next = UNITS.get(first + 1).map(|(smaller, name)| (seconds % unit / smaller, name));
    match next.filter(|(rest, _)| *rest > 0 && whole < 10) {
        Some((rest, smaller)) => format!("{whole} {name} {rest} {smaller}"),
        None => format!("{whole} {name}"),
    }
}

/// Formats per mille as `80 %` or `80.4 %`.
pub fn percent(per_mille: u64) -> String {
    match (per_mille / 10, per_mille % 10) {
        (whole, 0) => format!("{whole} %"),
        (whole, tenth) => format!("{whole}.{tenth} %"),
    }
}

/// `512 KiB`, `1.5 GiB`: rounded, with one decimal below 100.
pub fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let step = bytes.max(1).ilog2() / 10;
    if step == 0 {
        return format!("{bytes} B");
    }
    // Integer arithmetic, because JavaScript rounds a half up, while `{:.1}` rounds it to the even digit.
    let (bytes, unit) = (u128::from(bytes), 1_u128 << (10 * step));
    let (tenths, wholes) = ((bytes * 10 + unit / 2) / unit, (bytes + unit / 2) / unit);
    let shown = match tenths % 10 {
        rest @ 1.. if bytes < 100 * unit => format!("{}.{rest}", tenths / 10),
        _ => wholes.to_string(),
    };
    format!("{shown} {}", UNITS[step as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_well() {
        assert_eq!(count(1, "region"), "1 region");
        assert_eq!(count(1_234_567, "entry"), "1,234,567 entries");
        assert_eq!(grouped(999), "999");
        assert_eq!([800, 26, 1_000].map(percent), ["80 %", "2.6 %", "100 %"]);
        assert_eq!(
            [0, 59_999, 60_000, 83_000, 2_099_000, 172_799_000, 172_800_000].map(duration),
            ["0 ms", "59 s", "1 m", "1 m 23 s", "34 m", "1 d 23 h", "2 d"]
        );
        assert_eq!(
            [0, 1_023, 1_280, 1_536, 1 << 30, 1_280_100, 2_076_180, 124_999_999_999, u64::MAX].map(bytes),
            ["0 B", "1023 B", "1.3 KiB", "1.5 KiB", "1 GiB", "1.2 MiB", "2 MiB", "116 GiB", "16 EiB"]
        );
    }
}
