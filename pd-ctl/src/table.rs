//! Formats responses as tables.

mod any;
mod gc;
mod known;
mod operators;
#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::table_names::TableNames;
use crate::units;

pub use gc::{GC_STATES, SERVICE_SAFE_POINTS};
pub use known::*;
pub use operators::OPERATORS;

/// How a response that we know becomes a table.
#[derive(Debug)]
pub enum Layout {
    Columns {
        /// JSON pointer to the list in the response. If there is no list, the response itself is one row.
        /// `*` stands for all fields of an object.
        list: &'static str,
        /// Each column with its header.
        columns: &'static [(&'static str, Cell)],
    },
    /// For a response that is not a flat list. The function also gets the current time in ms since 1970.
    Custom(fn(&Value, u64) -> String),
}

#[derive(Debug)]
pub enum Cell {
    /// JSON pointer to the value in a row. `*` stands for all items of a list.
    At(&'static str),
    /// Computed from the row and the current time.
    With(fn(&Value, u64) -> String),
    /// The decoded keys of a Region.
    Covers,
}

impl Layout {
    pub fn decodes_keys(&self) -> bool {
        match self {
            Layout::Columns { columns, .. } => columns.iter().any(|(_, cell)| matches!(cell, Cell::Covers)),
            Layout::Custom(_) => false,
        }
    }
}

/// Formats any response for people. No cell contains JSON.
pub fn of(value: &Value, layout: Option<&Layout>, names: &TableNames, now_ms: u64) -> String {
    let (list, columns) = match layout {
        None => return any::of(value),
        Some(Layout::Custom(format)) => return format(value, now_ms),
        Some(Layout::Columns { list, columns }) => (list, columns),
    };
    let listed: Vec<&Value> = match (list.split_once("/*"), value.pointer(list)) {
        (Some((object, list)), _) => {
            let lists = fields(value.pointer(object).unwrap_or(&Value::Null));
            lists.filter_map(|(_, field)| field.pointer(list)).flat_map(items).collect()
        }
        (None, Some(list)) => items(list).collect(),
        (None, None) => vec![value],
    };
    let row = |item: &Value| {
        let text = |(_, cell): &(&str, Cell)| match cell {
            Cell::At(pointer) => at(item, pointer),
            Cell::With(compute) => compute(item, now_ms),
            Cell::Covers => names.covered_by(item).unwrap_or_default(),
        };
        columns.iter().map(text).collect()
    };
    let header = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    lines(header, listed.into_iter().filter(|item| !item.is_null()).map(row).collect())
}

/// Each column is as wide as its widest cell, with two spaces between columns.
pub fn lines(header: Vec<String>, rows: Vec<Vec<String>>) -> String {
    let mut widths: Vec<usize> = header.iter().map(|cell| cell.chars().count()).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in std::iter::once(&header).chain(&rows) {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(&widths) {
            // Control characters would shift the columns or move the terminal's cursor.
            line.push_str(&units::plain(cell));
            line.extend(std::iter::repeat_n(' ', width + 2 - cell.chars().count()));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Like [`lines`], for a fixed number of columns.
pub fn with_header<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    lines(header.map(str::to_owned).into(), rows.into_iter().map(Vec::from).collect())
}

fn at(item: &Value, pointer: &str) -> String {
    match pointer.split_once("/*") {
        Some((list, rest)) => {
            let listed = item.pointer(list).into_iter().flat_map(items);
            listed.map(|item| at(item, rest)).collect::<Vec<_>>().join(",")
        }
        None => item.pointer(pointer).map(any::cell).unwrap_or_default(),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The age of a time in UTC, such as `12 s ago`. A time in another form is shown as it is.
fn ago(time: &str, now_ms: u64) -> String {
    let parsed = humantime::parse_rfc3339_weak(time).ok();
    match parsed.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok()) {
        Some(since) if since.is_zero() => "never".to_owned(),
        Some(since) => format!("{} ago", units::duration(now_ms.saturating_sub(since.as_millis() as u64))),
        None => time.to_owned(),
    }
}
