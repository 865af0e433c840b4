//! Operators as short rows. The API v1 has each as one long line, in a fixed format that tikv/pd defined.

use serde_json::Value;

use super::{Layout, ago, items, with_header};

/// A list of operators, or a single one with its status.
pub const OPERATORS: Layout = Layout::Custom(operators);

/// A split names all its keys.
const CHANGE_CHARS_MAX: usize = 48;

fn operators(response: &Value, now_ms: u64) -> String {
    let lines = items(response).chain([response]).filter_map(Value::as_str);
    let rows =
        lines.map(|line| row(line, now_ms).unwrap_or_else(|| ["", "", "", "", "", line].map(str::to_owned)));
    with_header(["REGION", "CAUSE", "STATE", "STEPS DONE", "STARTED", "CHANGE"], rows)
}

fn row(line: &str, now_ms: u64) -> Option<[String; 6]> {
    let between = |before: &str, after: &str| Some(line.split_once(before)?.1.split_once(after)?.0);
    let cause = line.split_once(" {")?.0.rsplit(' ').next()?;
    let mut change = between(" {", "} (kind:")?.to_owned();
    if let Some((end, _)) = change.char_indices().nth(CHANGE_CHARS_MAX) {
        change.replace_range(end.., "…");
    }
    let steps = between("steps:[", "], timeout:")?.matches(":{").count();
    let ending = line.split_once("], timeout:[")?.1.split_once("])")?.1.trim_start();
    let state = match between("status: ", ", operator: ") {
        Some("SUCCESS") => "finished".to_owned(),
        Some("CANCEL") => "cancelled".to_owned(),
        Some("REPLACE") => "replaced".to_owned(),
        Some(status) => status.to_lowercase(),
        None if ending.is_empty() => "running".to_owned(),
        // The history does not say why an operator was stopped.
        None => {
            ["finished", "timeout"].into_iter().find(|it| ending.starts_with(it)).unwrap_or("ended").into()
        }
    };
    let created = between("createAt:", " m=").or(between("createAt:", ","))?;
    Some([
        between(", region:", "(")?.to_owned(),
        cause.to_owned(),
        state,
        format!("{} of {steps}", between("currentStep:", ",")?),
        ago(created.trim_end_matches(" +0000 UTC"), now_ms),
        change,
    ])
}
