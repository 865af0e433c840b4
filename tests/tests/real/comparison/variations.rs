//! Derives requests that differ from an example in one place.
//!
//! The name of a variation says what was done and where: `negative /rules/0/count` in the body,
//! `empty ?limit` in the query, and `wrong {id}` in the path. Every seed gives the same names, and chooses
//! the spellings and numbers behind them.

use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value, json};

use super::request::{Request, VERBATIM};

/// Replaces a name or a keyword. It is always the same word, so that a topic can delete what was created
/// under it.
const WRONG: &str = "wrong";

pub fn of(example: &Request, random: &mut StdRng) -> Vec<(String, Request)> {
    let mut all = Vec::new();
    let mut add = |name: String, change: &dyn Fn(&mut Request)| {
        let mut request = example.clone();
        change(&mut request);
        if request != *example {
            all.push((name, request));
        }
    };
    for (index, (name, value)) in example.path.iter().enumerate() {
        let Some(name) = name else { continue };
        for (kind, text) in parameters(value, random) {
            add(format!("{kind} {{{name}}}"), &|request| request.path[index].1.clone_from(&text));
        }
    }
    for (index, (name, value)) in example.query.iter().enumerate() {
        for (kind, text) in parameters(value.as_deref().unwrap_or_default(), random) {
            add(format!("{kind} ?{name}"), &|request| request.query[index].1 = Some(text.clone()));
        }
        add(format!("missing ?{name}"), &|request| drop(request.query.remove(index)));
        add(format!("repeated ?{name}"), &|request| request.query.push((name.clone(), Some(WRONG.into()))));
    }
    if let Some(body) = &example.body {
        add("missing /".into(), &|request| request.body = None);
        for (kind, pointer, body) in values(body, random) {
            let place = if pointer.is_empty() { "/" } else { &pointer };
            add(format!("{kind} {place}"), &|request| request.body = Some(body.clone()));
        }
    }
    all
}

/// Replacements for a parameter in the path or the query.
fn parameters(value: &str, random: &mut StdRng) -> Vec<(&'static str, String)> {
    let mut all = vec![("empty", String::new()), ("wrong", WRONG.to_owned())];
    if value.parse::<u32>().is_ok() {
        all.extend(numbers(value, random));
        all.push(("unknown", random.random_range(900..1000).to_string()));
    } else {
        all.push(("recased", recase(value, random)));
    }
    all
}

fn numbers(number: &str, random: &mut StdRng) -> [(&'static str, String); 5] {
    [
        ("decimal", if number.contains('.') { format!("{number}0") } else { format!("{number}.0") }),
        ("exponent", format!("{number}{}", ["e0", "E0", "e+0"][random.random_range(0..3)])),
        ("zero", "0".to_owned()),
        ("negative", format!("-{}", random.random_range(2..100))),
        // No integer type holds this number, so no server tries to allocate that much.
        ("huge", (u128::from(u64::MAX) * random.random_range(2..100)).to_string()),
    ]
}

/// Returns variations of a JSON value, each with its kind and the JSON pointer of the place that differs.
fn values(value: &Value, random: &mut StdRng) -> Vec<(&'static str, String, Value)> {
    let mut all: Vec<_> =
        replacements(value, random).into_iter().map(|(kind, new)| (kind, String::new(), new)).collect();
    let mut nest = |step: String, child: &Value, random: &mut StdRng| {
        for (kind, pointer, new) in values(child, random) {
            let mut parent = value.clone();
            parent.pointer_mut(&step).into_iter().for_each(|place| *place = new.clone());
            all.push((kind, format!("{step}{pointer}"), parent));
        }
    };
    match value {
        // The other items of a list would show nothing new.
        Value::Array(items) => items.first().into_iter().for_each(|item| nest("/0".into(), item, random)),
        Value::Object(fields) => {
            fields.iter().for_each(|(name, field)| nest(format!("/{name}"), field, random));
            for name in fields.keys() {
                let mut others = fields.clone();
                let field = others.shift_remove(name).unwrap_or_default();
                all.push(("missing", format!("/{name}"), others.clone().into()));
                others.insert(recase(name, random), field);
                all.push(("case", format!("/{name}"), others.into()));
            }
        }
        _ => {}
    }
    all
}

fn replacements(value: &Value, random: &mut StdRng) -> Vec<(&'static str, Value)> {
    let mut all = vec![("null", Value::Null)];
    match value {
        Value::Null => {}
        Value::Bool(flag) => all.extend([("quoted", json!(flag.to_string())), ("flipped", json!(!flag))]),
        Value::Number(number) => {
            all.push(("quoted", json!(number.to_string())));
            let verbatim = |(kind, text)| (kind, json!(format!("{VERBATIM}{text}{VERBATIM}")));
            all.extend(numbers(&number.to_string(), random).map(verbatim));
        }
        Value::String(text) => {
            all.extend([("empty", json!("")), ("wrong", json!(WRONG))]);
            all.push(("unquoted", text.parse().unwrap_or(json!(7))));
        }
        Value::Array(_) => all.push(("empty", json!([]))),
        Value::Object(fields) => {
            let mut more = fields.clone();
            more.insert("extra".into(), json!("x"));
            all.extend([("empty", json!({})), ("extra", more.into())]);
        }
    }
    all
}

/// Changes the case of the first letter, and of each other one by chance.
fn recase(text: &str, random: &mut StdRng) -> String {
    let first = text.find(char::is_alphabetic);
    let flip = |letter: char| match letter.is_uppercase() {
        true => letter.to_ascii_lowercase(),
        false => letter.to_ascii_uppercase(),
    };
    let letters = text.char_indices();
    letters
        .map(|(index, letter)| if Some(index) == first || random.random() { flip(letter) } else { letter })
        .collect()
}
