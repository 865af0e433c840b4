//! Compares the table in `docs/limits.md` with [`TABLE`]. `make generate` writes it.

use std::fmt;

use super::Amount::{Any, Bytes, Count, PerCpu, Rate, Time, Total};
use super::{Amount, Limit, TABLE};

const HEAD: &str =
    "| what | per connection | in total | role `read` | beyond it | `queue` |\n|---|---|---|---|---|---|\n";

#[test]
fn generated_table_of_limits_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/limits.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once(HEAD).unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    let row = |Limit(what, per_connection, in_total, beyond): &Limit| {
        let (share, queue) = match in_total {
            Total(budget) => (budget.share().map(|share| share.amount), format!("`{}`", budget.queue)),
            _ => (None, "-".to_owned()),
        };
        let share = share.unwrap_or(Any);
        format!("| {what} | {per_connection} | {in_total} | {share} | {beyond} | {queue} |\n")
    };
    let made = format!("{before}{HEAD}{}\n{after}", TABLE.iter().map(row).collect::<String>());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &made).unwrap();
    }
    let written = std::fs::read_to_string(path).unwrap();
    let differs = made.lines().zip(written.lines()).find(|(made, written)| made != written);
    assert!(made == written, "docs/limits.md has another table, `make generate` writes it: {differs:?}");
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Any => write!(f, "-"),
            Bytes(bytes) if *bytes >= 1 << 20 => write!(f, "{} MiB", bytes >> 20),
            Bytes(bytes) => write!(f, "{} KiB", bytes >> 10),
            Count(count) if *count >= 1_000_000 => {
                write!(f, "{},{:03},{:03}", count / 1_000_000, count / 1_000 % 1_000, count % 1_000)
            }
            Count(count) if *count >= 1_000 => write!(f, "{},{:03}", count / 1_000, count % 1_000),
            Count(count) => write!(f, "{count}"),
            PerCpu(count) => write!(f, "{} per CPU", Count(*count)),
            Time(time) => write!(f, "{} s", time.as_secs()),
            Rate(bytes, time) => write!(f, "{} per {}", Bytes(*bytes), Time(*time)),
            Total(budget) => budget.amount().fmt(f),
        }
    }
}
