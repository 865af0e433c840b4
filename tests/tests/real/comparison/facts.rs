//! Reduces a JSON response to facts such as `stores[1].store.labels[zone].value="z1"`, which can be compared
//! regardless of the order of lists and of whether a server omits empty values.

use std::collections::BTreeSet;

use serde_json::Value;

pub type Facts = BTreeSet<String>;

/// The fields that tell the items of a list apart.
const IDENTIFIERS: [&str; 7] = ["/group_id", "/id", "/store/id", "/region_id", "/name", "/key", "/start_key"];

/// Selects fields by name, at any depth. `id labels` selects these two, `all` selects everything, and
/// `all -version` everything but one.
pub struct Fields {
    included: Vec<String>,
    excluded: Vec<String>,
}

impl Fields {
    pub fn parse(words: &str) -> Fields {
        let (excluded, included) =
            words.split(' ').map(str::to_owned).partition(|word| word.starts_with('-'));
        Fields { included, excluded }
    }

    pub fn facts(&self, body: &str) -> Facts {
        let value = serde_json::from_str(body).unwrap_or_else(|_| Value::from(body));
        let mut facts = Facts::new();
        self.collect("", &value, self.includes("all"), &mut facts);
        facts
    }

    fn includes(&self, name: &str) -> bool {
        self.included.iter().any(|word| word == name)
    }

    fn collect(&self, path: &str, value: &Value, selected: bool, facts: &mut Facts) {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields {
                    if !self.excluded.contains(&format!("-{name}")) {
                        self.collect(
                            &format!("{path}.{name}"),
                            field,
                            selected || self.includes(name),
                            facts,
                        );
                    }
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let names = IDENTIFIERS.iter().filter_map(|pointer| text(item.pointer(pointer)?));
                    let mut name = names.take(2).collect::<Vec<_>>().join("/").replace('"', "");
                    // The order of words in a field has a meaning, as in `location_labels`.
                    if item.is_string() && !path.is_empty() {
                        name = index.to_string();
                    }
                    let path = format!("{path}[{name}]");
                    self.collect(&path, item, selected, facts);
                    // An item counts even if all its fields are empty, like the range of all keys.
                    facts.extend((selected && item.is_object()).then_some(path));
                }
            }
            _ => facts.extend(text(value).filter(|_| selected).map(|text| format!("{path}={text}"))),
        }
    }
}

/// Returns `None` for the values that Go's `omitempty` leaves out. `2` and `2.0` have the same text.
fn text(value: &Value) -> Option<String> {
    let text = value.as_f64().map_or_else(|| value.to_string(), |number| number.to_string());
    (!["null", "false", "0", "\"\""].contains(&text.as_str())).then_some(text)
}

/// Returns the facts that were added, with a `+`, and those that were removed, with a `-`.
pub fn changes(before: &Facts, after: &Facts) -> Facts {
    let added = after.difference(before).map(|fact| format!("+{fact}"));
    added.chain(before.difference(after).map(|fact| format!("-{fact}"))).collect()
}
