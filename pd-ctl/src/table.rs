//! Formats responses as tables.

use serde_json::Value;

use crate::table_names::TableNames;

#[derive(Debug)]
pub struct Columns {
    /// JSON pointer to the list in the response. If there is no list, the response itself is one row. `*`
    /// stands for all fields of an object.
    pub list: &'static str,
    /// Header of each column, and JSON pointer to the value in a row. `*` stands for all items of a list.
    pub columns: &'static [(&'static str, &'static str)],
}

/// In place of a pointer: the labels of a store, and the decoded keys of a Region.
const LABELS: &str = "labels";
const COVERS: &str = "covers";

impl Columns {
    pub fn decodes_keys(&self) -> bool {
        self.columns.iter().any(|(_, path)| *path == COVERS)
    }
}

pub const STORES: Columns = Columns {
    list: "/stores",
    columns: &[
        ("ID", "/store/id"),
        ("ADDRESS", "/store/address"),
        ("STATE", "/store/state_name"),
        ("CAPACITY", "/status/capacity"),
        ("AVAILABLE", "/status/available"),
        ("LEADERS", "/status/leader_count"),
        ("REGIONS", "/status/region_count"),
        ("VERSION", "/store/version"),
        ("LAST HEARTBEAT", "/status/last_heartbeat_ts"),
        ("LABELS", LABELS),
    ],
};

pub const REGIONS: Columns = Columns {
    list: "/regions",
    columns: &[
        ("ID", "/id"),
        ("START", "/start_key"),
        ("END", "/end_key"),
        ("LEADER", "/leader/store_id"),
        ("STORES", "/peers/*/store_id"),
        ("SIZE MiB", "/approximate_size"),
        ("KEYS", "/approximate_keys"),
        ("COVERS", COVERS),
    ],
};

/// The load is that between the last two heartbeats.
pub const REGION_LOADS: Columns = Columns {
    list: "/regions",
    columns: &[
        ("ID", "/id"),
        ("START", "/start_key"),
        ("END", "/end_key"),
        ("LEADER", "/leader/store_id"),
        ("STORES", "/peers/*/store_id"),
        ("SIZE MiB", "/approximate_size"),
        ("KEYS", "/approximate_keys"),
        ("WRITTEN BYTES", "/written_bytes"),
        ("READ BYTES", "/read_bytes"),
        ("COVERS", COVERS),
    ],
};

pub const HOT_REGIONS: Columns = Columns {
    list: "/as_leader/*/statistics",
    columns: &[
        ("REGION", "/region_id"),
        ("LEADER", "/store_id"),
        ("BYTES/s", "/flow_bytes"),
        ("KEYS/s", "/flow_keys"),
        ("QUERIES/s", "/flow_query"),
        ("HOT DEGREE", "/hot_degree"),
    ],
};

pub const MEMBERS: Columns = Columns {
    list: "/members",
    columns: &[
        ("NAME", "/name"),
        ("ROLE", "/role"),
        ("ID", "/member_id"),
        ("CLIENT URLS", "/client_urls/*"),
        ("PEER URLS", "/peer_urls/*"),
        ("PRIORITY", "/leader_priority"),
        ("VERSION", "/binary_version"),
    ],
};

pub const HEALTH: Columns = Columns {
    list: "",
    columns: &[
        ("NAME", "/name"),
        ("ID", "/member_id"),
        ("CLIENT URLS", "/client_urls/*"),
        ("HEALTH", "/health"),
        ("REASON", "/reason"),
    ],
};

/// Formats any response as a table. A list has the given columns, or the fields of its rows. An object has
/// names and values.
pub fn of(value: &Value, columns: Option<&Columns>, names: &TableNames) -> String {
    if let Some(columns) = columns {
        let header = columns.columns.iter().map(|(name, _)| (*name).to_owned()).collect();
        let row = |item: &Value| columns.columns.iter().map(|(_, path)| cell(item, path, names)).collect();
        let rows = match (columns.list.split_once("/*"), value.pointer(columns.list)) {
            (Some((object, list)), _) => {
                let fields =
                    value.pointer(object).and_then(Value::as_object).into_iter().flat_map(|it| it.values());
                fields.filter_map(|field| field.pointer(list)?.as_array()).flatten().map(row).collect()
            }
            (None, Some(Value::Array(items))) => items.iter().map(row).collect(),
            (None, _) => vec![row(value)],
        };
        return lines(header, rows);
    }
    match value {
        Value::Array(items) if items.iter().any(Value::is_object) => {
            let mut names: Vec<&String> = Vec::new();
            for name in items.iter().filter_map(Value::as_object).flat_map(|fields| fields.keys()) {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
            let rows =
                items.iter().map(|item| names.iter().map(|name| plain(&item[name.as_str()])).collect());
            lines(names.iter().map(|name| name.to_uppercase()).collect(), rows.collect())
        }
        Value::Array(items) => items.iter().map(|item| plain(item) + "\n").collect(),
        Value::Object(_) => {
            let mut rows = Vec::new();
            flatten("", value, &mut rows);
            lines(vec!["NAME".into(), "VALUE".into()], rows)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => plain(value) + "\n",
    }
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
            line.push_str(cell);
            line.extend(std::iter::repeat_n(' ', width + 2 - cell.chars().count()));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

fn cell(item: &Value, path: &str, names: &TableNames) -> String {
    match path.split_once("/*") {
        None if path == LABELS => {
            let labels = item["store"]["labels"].as_array().into_iter().flatten();
            labels
                .map(|label| format!("{}={}", plain(&label["key"]), plain(&label["value"])))
                .collect::<Vec<_>>()
                .join(",")
        }
        None if path == COVERS => names.covered_by(item).unwrap_or_default(),
        Some((list, rest)) => {
            let items = item.pointer(list).and_then(Value::as_array).into_iter().flatten();
            items.map(|item| cell(item, rest, names)).collect::<Vec<_>>().join(",")
        }
        None => item.pointer(path).map(plain).unwrap_or_default(),
    }
}

fn flatten(path: &str, value: &Value, rows: &mut Vec<Vec<String>>) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, field) in fields {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                flatten(&path, field, rows);
            }
        }
        _ => rows.push(vec![path.to_owned(), plain(value)]),
    }
}

/// Formats a value, without the quotes of a string. Control characters are replaced, because they would shift
/// the columns or move the terminal's cursor.
fn plain(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = if value.is_null() { String::new() } else { text };
    text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::{Columns, REGIONS, TableNames};
    use serde_json::{Value, json};

    fn of(value: &Value, columns: Option<&Columns>) -> String {
        super::of(value, columns, &TableNames::default())
    }

    #[test]
    fn known_lists_have_their_columns() {
        let regions = json!({"count": 1, "regions": [{"id": 7, "start_key": "", "end_key": "74",
            "peers": [{"store_id": 1}, {"store_id": 20}], "leader": {"store_id": 1}, "approximate_size": 3}]});
        let expected = "ID  START  END  LEADER  STORES  SIZE MiB  KEYS  COVERS\n7          74   1       1,20    3               everything before \"t\"\n";
        assert_eq!(of(&regions, Some(&REGIONS)), expected);
        assert_eq!(of(&regions["regions"][0], Some(&REGIONS)), expected, "a single one, too");
    }

    #[test]
    fn any_response_becomes_a_table() {
        assert_eq!(of(&json!({"a": {"b": 1}, "c": "x"}), None), "NAME  VALUE\na.b   1\nc     x\n");
        assert_eq!(of(&json!([{"a": 1}, {"b": "é\u{1b}"}]), None), "A  B\n1\n   é\u{fffd}\n");
        assert_eq!(of(&json!(["x", "y"]), None), "x\ny\n");
    }
}
