//! Reads the valid requests from which all others are derived. The head of the file explains its format.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use tests::coverage;
use tests::replay::record;

use super::facts::Fields;
use super::request::{Request, absolute};

const FILE: &str = "comparison-examples.txt";

/// Examples that concern the same part of a server's state.
#[derive(Default)]
pub struct Topic {
    pub name: String,
    /// The requests that bring a server into the initial state of the topic. They may fail.
    pub resets: Vec<Request>,
    /// The reads that show the state.
    pub state: Vec<Example>,
    pub examples: Vec<Example>,
    /// The routes that are left out.
    skipped: Vec<String>,
}

pub struct Example {
    /// The request as it is written in the file.
    pub text: String,
    pub request: Request,
    /// The fields of the response that are compared. Without them, the response is not compared.
    pub fields: Option<Fields>,
}

/// Returns the topics without the lines that are for other major versions of tikv/pd.
pub fn read(version: u32) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    for (number, line) in lines(FILE, version)? {
        parse(&line, &mut topics).with_context(|| format!("{FILE}:{number}"))?;
    }
    Ok(topics)
}

/// Returns the numbered lines of a data file that apply to a major version of tikv/pd, without comments. A
/// line that starts with `>=9` or `<9` applies only to those versions.
pub fn lines(file: &str, version: u32) -> Result<Vec<(usize, String)>> {
    let text = std::fs::read_to_string(record::data(file)).with_context(|| format!("reading {file}"))?;
    let applicable = text.lines().zip(1..).filter_map(|(line, number)| {
        let (first, rest) = line.split_once(' ').unwrap_or_default();
        let bound = |operator: &str| first.strip_prefix(operator)?.parse::<u32>().ok();
        let line = match (bound(">="), bound("<")) {
            (Some(oldest), _) => (version >= oldest).then_some(rest)?,
            (_, Some(limit)) => (version < limit).then_some(rest)?,
            _ => line,
        };
        (!line.is_empty() && !line.starts_with('#')).then(|| (number, line.to_owned()))
    });
    Ok(applicable.collect())
}

pub fn parse(line: &str, topics: &mut Vec<Topic>) -> Result<()> {
    let (keyword, rest) = line.split_once(' ').context("the line has only one word")?;
    if keyword == "topic" {
        topics.push(Topic { name: rest.to_owned(), ..Topic::default() });
        return Ok(());
    }
    let topic = topics.last_mut().context("the line is before the first topic")?;
    match keyword {
        "reset" => topic.resets.push(Request::parse(rest)?),
        "state" => topic.state.push(example(rest)?),
        "skip" => {
            let (route, _reason) = rest.split_once(" because ").context("a skipped route needs a reason")?;
            let (method, path) = route.split_once(' ').context("a route needs a method and a path")?;
            topic.skipped.push(format!("{method} {}", absolute(path)));
        }
        _ => topic.examples.push(example(line)?),
    }
    Ok(())
}

pub fn example(line: &str) -> Result<Example> {
    let (text, fields) = match line.split_once(" => ") {
        Some((text, fields)) => (text, Some(Fields::parse(fields))),
        None => (line, None),
    };
    Ok(Example { text: text.to_owned(), request: Request::parse(text)?, fields })
}

/// Checks that the file names exactly those routes of `http.tsv` that `coverage.tsv` does not list as
/// missing.
pub fn check_routes() -> Result<()> {
    let reasons = coverage::reasons()?;
    let mut served = BTreeSet::from_iter(coverage::route_names()?);
    served.retain(|route| !reasons.iter().any(|reason| reason.applies_to("HTTP", route)));
    let mut named = BTreeSet::new();
    for topic in read(u32::MAX)? {
        named.extend(topic.examples.iter().map(|example| example.request.route()));
        named.extend(topic.skipped);
    }
    let forgotten: Vec<_> = served.difference(&named).collect();
    ensure!(forgotten.is_empty(), "{FILE} needs an example or a `skip` line for {forgotten:#?}");
    let unknown: Vec<_> = named.difference(&served).collect();
    ensure!(unknown.is_empty(), "{FILE} names routes that are not served: {unknown:#?}");
    Ok(())
}
