//! Sizes and durations as people write them.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de};

/// A size in bytes, read from `"96MiB"`, `"64KB"` or a plain number of bytes. As in TiKV, 1 KB is 1,024
/// bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableSize(pub u64);

/// A duration, read from `"10s"`, `"1m 30s"` or `"250ms"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableDuration(pub Duration);

/// Units are powers of 1,024.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let wrong = || format!("`{text}` is not a size; expected a value such as 96MiB");
    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let number: f64 = text[..digits].parse().map_err(|_| wrong())?;
    let shift = match text[digits..].trim().to_ascii_uppercase().as_str() {
        "" | "B" => 0,
        "K" | "KB" | "KIB" => 10,
        "M" | "MB" | "MIB" => 20,
        "G" | "GB" | "GIB" => 30,
        "T" | "TB" | "TIB" => 40,
        _ => return Err(wrong()),
    };
    let bytes = number * (1u64 << shift) as f64;
    if bytes > u64::MAX as f64 { Err(wrong()) } else { Ok(bytes as u64) }
}

pub fn parse_duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text)
        .map_err(|_| format!("`{text}` is not a duration; expected a value such as 10s"))
}

impl<'de> Deserialize<'de> for ReadableSize {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Bytes(u64),
            Text(String),
        }
        match Written::deserialize(from)? {
            Written::Bytes(bytes) => Ok(Self(bytes)),
            Written::Text(text) => parse_size(&text).map(Self).map_err(de::Error::custom),
        }
    }
}

impl<'de> Deserialize<'de> for ReadableDuration {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        parse_duration(&String::deserialize(from)?).map(Self).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, bytes) in
            [("96MiB", 96 << 20), ("64KB", 64 << 10), ("1.5GiB", 3 << 29), ("77", 77), ("1 TB", 1 << 40)]
        {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "MiB", "12 parsecs", "-1", "1..5GB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }
}
