//! An HTTP request, in the parts that are varied.

use std::fmt;

use anyhow::{Context, Result};
use hyper::Method;
use serde_json::Value;

/// Stands for `$n` of the examples until a request is sent. It is a number, so that a body with it is valid
/// JSON.
pub const FRESH: &str = "7000000";
/// Encloses a string in a body that is sent without quotes, because [`Value`] would normalise a number such
/// as `2e0`.
pub const VERBATIM: char = '§';

#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub method: Method,
    /// The segments of the path. Those that are parameters have a name.
    pub path: Vec<(Option<String>, String)>,
    pub query: Vec<(String, Option<String>)>,
    pub body: Option<Value>,
}

impl Request {
    /// Parses a line such as `POST store/{id=1}/limit?ttlSecond=60 {"rate": 20}`.
    pub fn parse(line: &str) -> Result<Request> {
        let line = line.replace("$n", FRESH);
        let (method, rest) = line.split_once(' ').context("a request needs a method and a path")?;
        let (target, body) = split(rest, ' ');
        let (path, query) = split(&target, '?');
        let segment = |text: &str| match split(text.trim_matches(['{', '}']), '=') {
            (name, Some(value)) => (Some(name), value),
            (literal, None) => (None, literal),
        };
        Ok(Request {
            method: method.parse()?,
            path: absolute(&path).split('/').map(segment).collect(),
            query: query.iter().flat_map(|query| query.split('&')).map(|pair| split(pair, '=')).collect(),
            body: body.map(|body| serde_json::from_str(&body)).transpose()?,
        })
    }

    /// The name of the route in `http.tsv`.
    pub fn route(&self) -> String {
        let segments = self.path.iter().map(|(name, value)| match name {
            Some(name) => format!("{{{name}}}"),
            None => value.clone(),
        });
        format!("{} {}", self.method, segments.collect::<Vec<_>>().join("/"))
    }

    /// The path with the query.
    pub fn target(&self) -> String {
        let mut target = self.path.iter().map(|(_, value)| value.as_str()).collect::<Vec<_>>().join("/");
        for (index, (name, value)) in self.query.iter().enumerate() {
            target.push(if index == 0 { '?' } else { '&' });
            target.push_str(name);
            target.extend(value.iter().flat_map(|value| ["=", value]));
        }
        target
    }

    pub fn body_text(&self) -> String {
        let text = self.body.as_ref().map(Value::to_string).unwrap_or_default();
        text.replace(&format!("\"{VERBATIM}"), "").replace(&format!("{VERBATIM}\""), "")
    }
}

impl fmt::Display for Request {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {}", self.method, self.target(), self.body_text())
    }
}

/// A path without a leading slash is below `/pd/api/v1/`.
pub fn absolute(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("/pd/api/v1/{path}") }
}

fn split(text: &str, separator: char) -> (String, Option<String>) {
    match text.split_once(separator) {
        Some((first, rest)) => (first.to_owned(), Some(rest.to_owned())),
        None => (text.to_owned(), None),
    }
}
