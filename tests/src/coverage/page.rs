//! The text of `docs/coverage.md`.

use std::fmt::Write;

use super::{CoverageRow, Standing};

const HEAD: &str = "# Coverage of tikv/pd's API

This page lists every HTTP route, RPC and `pd-ctl` command of tikv/pd. [compatibility.md](compatibility.md) has a summary by
feature, and says where answers differ.

| column | meaning |
|---|---|
| tier | priority of the row, 1 is the highest |
| done | A running member or `pd-ctl` accepts the call. A recorded answer of tikv/pd that is replayed, or the named test, checks the result. |
| open | not supported |
| left out | has no meaning here, or was left out for the reason given |

`tests/tests/repository/coverage.rs` writes this page: `make generate`. Reasons and names of tests stand in
`tests/data/coverage.tsv`. Numbers behind a record are its rows (`tests/data/http.jsonl`, `grpc.jsonl`, `pdctl.jsonl`).
";

/// Writes the page. Each list has a title, the name of its recording, and rows.
#[must_use]
pub fn page(lists: &[(&str, &str, Vec<CoverageRow>)]) -> String {
    let mut page = HEAD.to_owned();
    page.push_str("\n| interface | tier | done | open | left out |\n|---|---|---|---|---|\n");
    for (title, _, rows) in lists {
        let mut tiers: Vec<Option<u8>> = rows.iter().map(|row| row.tier).collect();
        tiers.sort_unstable();
        tiers.dedup();
        for tier in tiers {
            let [done, open, left_out] = counts(rows.iter().filter(|row| row.tier == tier));
            let tier = tier.map_or_else(|| "-".to_owned(), |tier| tier.to_string());
            line(&mut page, &[title, &tier, &done.to_string(), &open.to_string(), &left_out.to_string()]);
        }
    }
    for (title, record, rows) in lists {
        let _ = write!(
            page,
            "\n## {title}\n\n| name | tier | state | checked by, or reason |\n|---|---|---|---|\n"
        );
        for row in rows {
            let tier = row.tier.map(|tier| tier.to_string()).unwrap_or_default();
            let (word, text) = match &row.standing {
                Standing::Done { replayed, tests } => ("done", tested_by(record, replayed, tests)),
                Standing::Open(why) => ("open", why.clone()),
                Standing::LeftOut(why) => ("left out", why.clone()),
            };
            line(&mut page, &[&format!("`{}`", row.name), &tier, word, &text]);
        }
    }
    page
}

fn counts<'a>(rows: impl Iterator<Item = &'a CoverageRow>) -> [usize; 3] {
    let mut counts = [0; 3];
    for row in rows {
        counts[match row.standing {
            Standing::Done { .. } => 0,
            Standing::Open(_) => 1,
            Standing::LeftOut(_) => 2,
        }] += 1;
    }
    counts
}

fn tested_by(record: &str, replayed: &[u32], tests: &[String]) -> String {
    let mut parts = Vec::new();
    if !replayed.is_empty() {
        parts.push(format!("{record} {}", ranges(replayed)));
    }
    parts.extend(tests.iter().map(|test| format!("`{test}`")));
    parts.join("; ")
}

/// Formats 1, 3, 4, 5 as `1, 3-5`.
fn ranges(numbers: &[u32]) -> String {
    let mut parts: Vec<(u32, u32)> = Vec::new();
    for number in numbers {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => parts.push((*number, *number)),
        }
    }
    let text = |(first, last): &(u32, u32)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    parts.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn line(page: &mut String, cells: &[&str]) {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

#[test]
fn neighbours_become_a_range() {
    assert_eq!(ranges(&[1, 3, 4, 5, 9]), "1, 3-5, 9");
}
