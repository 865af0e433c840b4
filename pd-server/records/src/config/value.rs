//! Reads and writes URLs, durations, sizes and booleans in the form of the configuration.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use semver::Version;
use serde::{Deserialize, Serialize};

use super::version;
use crate::address;

/// Defines types whose values are text in JSON.
macro_rules! text_types {
    ($($(#[$doc:meta])* $name:ident($type:ty): $read:expr, $write:expr;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(pub $type);

        impl TryFrom<String> for $name {
            type Error = String;

            fn try_from(text: String) -> Result<Self, String> {
                $read(&text).map(Self).map_err(|error| error.to_string())
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                $write(value.0)
            }
        }
    )*};
}

text_types! {
    /// True or false.
    Flag(bool): parse_bool, to_text;
    /// A duration such as `1h30m0s`.
    ReadableDuration(Duration): parse_duration, format_duration;
    /// A size such as `8GiB`.
    ReadableSize(u64): parse_size, format_size;
    /// A comma-separated list of texts.
    StringList(Vec<String>): parse_list, format_list;
    /// The lowest version of all stores.
    ClusterVersion(Version): version::parse, to_text;
}

/// The items of a list with commas between them. Scripts that build a list often leave a comma at its end.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    let text = text.trim();
    text.strip_suffix(',').unwrap_or(text).split(',').map(str::trim)
}

/// A URL of a server: `http://host:port` or `https://host:port`, without a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerUrl {
    /// True for `https`.
    is_https: bool,
    host: String,
    port: u16,
}

impl ServerUrl {
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = |what: &str| format!("{text:?}: {what}; a URL like http://127.0.0.1:2379 is expected");
        if !text.contains("://") {
            return Err(wrong("the scheme is missing"));
        }
        // An empty host is a wildcard, but the parser does not accept it.
        let url =
            url::Url::parse(&text.replacen("://:", "://0.0.0.0:", 1)).map_err(|e| wrong(&e.to_string()))?;
        let (is_https, default_port) = match url.scheme() {
            "http" => (false, 80),
            "https" => (true, 443),
            other => return Err(wrong(&format!("scheme {other:?} is unknown"))),
        };
        if url.path() != "/"
            || url.query().is_some()
            || url.fragment().is_some()
            || !url.username().is_empty()
        {
            return Err(wrong("only a host and a port are allowed"));
        }
        // The parser drops the default port of the scheme. The port must still be in the text.
        let names_default = text.trim_end_matches('/').ends_with(&format!(":{default_port}"));
        let port = url.port().or_else(|| names_default.then_some(default_port));
        let port = port.filter(|port| *port != 0).ok_or_else(|| wrong("the port is missing"))?;
        let host = url.host_str().ok_or_else(|| wrong("the host is missing"))?;
        Ok(Self { is_https, host: host.to_owned(), port })
    }

    /// Reads a comma-separated list of URLs.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        let urls = items(text).map(Self::parse).collect::<Result<Vec<_>, _>>()?;
        if let Some(twice) = urls.iter().enumerate().find(|(i, url)| urls[..*i].contains(url)) {
            return Err(format!("{} is listed twice", twice.1));
        }
        Ok(urls)
    }

    /// `host:port`, to listen on or to connect to. An IPv6 address has brackets.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn is_https(&self) -> bool {
        self.is_https
    }

    /// True if one of `others` leads to the same socket, even if it is written differently.
    pub fn is_in<'a>(&self, others: impl IntoIterator<Item = &'a Self>) -> bool {
        others.into_iter().any(|other| address::is_same(&self.address(), &other.address()))
    }

    /// The same port with another address.
    pub fn at(&self, address: IpAddr) -> Self {
        let host = match address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("[{address}]"),
        };
        Self { is_https: self.is_https, host, port: self.port }
    }

    /// Whether the host stands for all addresses of the machine, such as 0.0.0.0.
    pub fn is_wildcard(&self) -> bool {
        tls::is_wildcard(&self.address())
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}:{}", self.host, self.port)
    }
}

pub(super) const fn hours(hours: u64) -> ReadableDuration {
    minutes(hours * 60)
}

pub(super) const fn minutes(minutes: u64) -> ReadableDuration {
    seconds(minutes * 60)
}

pub(super) const fn seconds(seconds: u64) -> ReadableDuration {
    ReadableDuration(Duration::from_secs(seconds))
}

pub(super) const fn millis(millis: u64) -> ReadableDuration {
    ReadableDuration(Duration::from_millis(millis))
}

/// Longest duration. Go stores durations as 64-bit nanoseconds, and Go tools cannot read a configuration with
/// a longer one.
const DURATION_MAX: Duration = Duration::from_nanos(i64::MAX.unsigned_abs());

/// Reads a duration in Go's form: numbers with units in any order, such as `1h30m`, `1.5s`, `100ms`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is not a duration, such as 30m, 1h30m or 500ms");
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let mut total = Duration::ZERO;
    loop {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(wrong)?;
        let (number, tail) = rest.split_at(digits);
        let unit_end = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, next) = tail.split_at(unit_end);
        let unit_seconds = match unit.to_ascii_lowercase().as_str() {
            "h" => 3_600.0,
            "m" => 60.0,
            "s" => 1.0,
            "ms" => 1e-3,
            // The micro sign and the Greek letter.
            "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
            "ns" => 1e-9,
            _ => return Err(wrong()),
        };
        let number: f64 = number.parse().map_err(|_| wrong())?;
        let part = Duration::try_from_secs_f64(number * unit_seconds).map_err(|_| wrong())?;
        total = total.checked_add(part).ok_or_else(wrong)?;
        rest = next;
        if rest.is_empty() {
            break;
        }
    }
    if text.starts_with('-') && !total.is_zero() {
        return Err(wrong());
    }
    if total > DURATION_MAX {
        return Err(format!("{text:?} is too long: at most {} are kept", format_duration(DURATION_MAX)));
    }
    Ok(total)
}

/// Reads a size such as `512MiB`, `8G` or `1.5gb`. As in tikv/pd, all units are powers of 1,024, their `i` and
/// `B` are optional, and a part of a byte is dropped.
pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    let wrong = || format!("{text:?} is not a size, such as 512MiB or 8GiB");
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit = unit.trim().to_ascii_lowercase();
    let unit = unit.strip_suffix('b').unwrap_or(&unit);
    let unit = unit.strip_suffix('i').unwrap_or(unit);
    let power = ["", "k", "m", "g", "t", "p"].iter().position(|known| *known == unit).ok_or_else(wrong)?;
    let unit_bytes = 1_u64 << (10 * power);
    let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
    let whole: u64 = whole.parse().map_err(|_| wrong())?;
    let fraction: f64 = if fraction.is_empty() { 0.0 } else { fraction.parse().map_err(|_| wrong())? };
    let rest = (fraction * unit_bytes as f64) as u64;
    whole.checked_mul(unit_bytes).and_then(|bytes| bytes.checked_add(rest)).ok_or_else(wrong)
}

/// Writes a duration in Go's form: `1h30m0s`, `1.5s`, `50ms`, `0s`.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let nanos = duration.subsec_nanos();
    if seconds == 0 && nanos > 0 {
        let (unit, digits) = match nanos {
            1_000_000.. => ("ms", 6),
            1_000.. => ("µs", 3),
            _ => ("ns", 0),
        };
        return decimal(u64::from(nanos), digits) + unit;
    }
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    let last = decimal(seconds % 60 * 1_000_000_000 + u64::from(nanos), 9) + "s";
    match (hours, minutes) {
        (0, 0) => last,
        (0, minutes) => format!("{minutes}m{last}"),
        (hours, minutes) => format!("{hours}h{minutes}m{last}"),
    }
}

/// Writes `number` / 10^`digits` without trailing zeros.
fn decimal(number: u64, digits: usize) -> String {
    let padded = format!("{number:0>width$}", width = digits + 1);
    let (whole, fraction) = padded.split_at(padded.len() - digits);
    match fraction.trim_end_matches('0') {
        "" => whole.to_owned(),
        fraction => format!("{whole}.{fraction}"),
    }
}

/// Writes a size in the largest unit without a fraction: `8GiB`, `150MiB`, `12B`.
pub(super) fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut size = bytes;
    let mut unit = 0;
    while size >= 1_024 && size.is_multiple_of(1_024) && unit + 1 < UNITS.len() {
        size /= 1_024;
        unit += 1;
    }
    format!("{size}{}", UNITS[unit])
}

/// Reads a boolean from text.
pub(super) fn parse_bool(text: &str) -> Result<bool, String> {
    input::boolean(text).ok_or_else(|| format!("{text:?} is neither true nor false"))
}

fn to_text(value: impl ToString) -> String {
    value.to_string()
}

fn format_list(list: Vec<String>) -> String {
    list.join(",")
}

fn parse_list(text: &str) -> Result<Vec<String>, String> {
    Ok(text.split(',').filter(|part| !part.is_empty()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls() {
        let url = ServerUrl::parse("http://pd-1.example:2379").unwrap();
        assert_eq!(
            (url.address().as_str(), url.to_string().as_str()),
            ("pd-1.example:2379", "http://pd-1.example:2379")
        );
        assert_eq!(ServerUrl::parse("http://[::1]:80/").unwrap().address(), "[::1]:80");
        assert_eq!(ServerUrl::parse("https://pd:443/").unwrap().to_string(), "https://pd:443");
        for wildcard in ["http://0.0.0.0:1", "http://[::]:1", "http://:1"] {
            assert!(ServerUrl::parse(wildcard).unwrap().is_wildcard(), "{wildcard}");
        }
        assert!(!url.is_wildcard());
        for (text, reason) in [
            ("127.0.0.1:2379", "scheme is missing"),
            ("localhost:2379", "scheme is missing"),
            ("", "scheme is missing"),
            ("http://127.0.0.1", "port is missing"),
            ("http://127.0.0.1:0", "port is missing"),
            ("http://", "empty host"),
            ("http://127.0.0.1:99999", "port"),
            ("https://127.0.0.1", "port is missing"),
            ("unix://localhost:1", "scheme \"unix\""),
            ("http://127.0.0.1:2379/pd", "only a host and a port"),
            ("http://me@127.0.0.1:2379", "only a host and a port"),
        ] {
            let error = ServerUrl::parse(text).unwrap_err();
            assert!(error.contains(reason) && error.contains(text), "{text}: {error}");
        }
        assert_eq!(ServerUrl::parse_list("http://a:1, http://b:2").unwrap().len(), 2);
        assert_eq!(ServerUrl::parse_list("http://a:1,http://b:2, ").unwrap().len(), 2);
        for text in [",", "http://a:1,,http://b:2", ",http://a:1"] {
            assert!(ServerUrl::parse_list(text).is_err(), "{text}");
        }
        assert_eq!(ServerUrl::parse_list("http://a:1,http://a:1").unwrap_err(), "http://a:1 is listed twice");
    }

    #[test]
    fn durations() {
        for (text, ms) in [
            ("30m", 1_800_000),
            ("1h30m", 5_400_000),
            ("1h0m0s", 3_600_000),
            ("500ms", 500),
            ("1.5s", 1_500),
            ("0s", 0),
            ("0", 0),
            ("2m500ms", 120_500),
            ("1H30M", 5_400_000),
            ("+5s", 5_000),
            ("-0", 0),
            ("-0s", 0),
            (".5s", 500),
            ("5.s", 5_000),
            ("2000\u{b5}s", 2),
            ("2000\u{3bc}s", 2),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in [
            "",
            "+",
            "+-5m",
            "5",
            "m",
            "5 m",
            "-5m",
            "5min",
            "1h30",
            "1..5s",
            "1e9h",
            "99999999999999999999h",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    /// With such a value, Go tools could not read any part of the configuration.
    #[test]
    fn durations_that_go_cannot_read_are_refused() {
        assert!(parse_duration("2562047h47m16s").is_ok());
        for text in ["2562047h47m17s", "99999999999h", "9223372037s"] {
            let reported = format!("{text:?} is too long: at most 2562047h47m16.854775807s are kept");
            assert_eq!(parse_duration(text), Err(reported));
        }
    }

    #[test]
    fn durations_are_written_as_they_are_read() {
        for text in [
            "0s",
            "1s",
            "1.5s",
            "50ms",
            "1.5ms",
            "2µs",
            "3ns",
            "1m0s",
            "30m0s",
            "1h0m0s",
            "48h0m0s",
            "1h0m0.25s",
        ] {
            assert_eq!(format_duration(parse_duration(text).unwrap()), text);
        }
        assert_eq!(format_duration(parse_duration("2m500ms").unwrap()), "2m0.5s");
    }

    #[test]
    fn sizes_and_booleans() {
        for text in ["0B", "12B", "8GiB", "150MiB", "1025B", "16384TiB"] {
            assert_eq!(format_size(parse_size(text).unwrap()), text);
        }
        for text in ["8GiB", "8gib", "8GB", "8G", "8g", "8Gi", "8 G", "8.0GiB", "8192M", "0.0078125T"] {
            assert_eq!(parse_size(text), Ok(8 << 30), "{text}");
        }
        for (text, bytes) in [("12", 12), ("12iB", 12), ("1.5GiB", 3 << 29), ("0.1k", 102), ("1P", 1 << 50)] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "GiB", "8XB", "-1", "99999999999TiB", "1.5.1G", "8.G", ".5G", "8Gbi", "8GiBB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
        assert_eq!((parse_bool("true"), parse_bool("false")), (Ok(true), Ok(false)));
        assert!(parse_bool("yes").is_err());
    }
}
