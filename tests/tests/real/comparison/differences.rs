//! Compares the outcomes of a request, and reports the differences that are not listed. The head of the list
//! explains its format.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};

use super::examples::{self, Example};
use super::server::Outcome;

/// The name of the variation that is the example itself.
pub const UNCHANGED: &str = "unchanged";
/// The report shows this many characters of a response or an effect.
const EXCERPT: usize = 300;

/// One request and its outcomes, first in tikv/pd and then in our server.
pub struct Trial<'a> {
    pub example: &'a Example,
    pub variation: &'a str,
    pub outcomes: &'a [Outcome; 2],
    /// The outcomes of the unchanged example. The steps of a sequence have none.
    pub usual: Option<&'a [Outcome; 2]>,
}

impl Trial<'_> {
    pub fn agrees(&self) -> bool {
        let [theirs, ours] = self.outcomes;
        // An example that both reject is out of date, and its variations would test nothing.
        let is_invalid = self.variation == UNCHANGED && !ours.accepted();
        theirs.accepted() == ours.accepted() && theirs.effect == ours.effect && !is_invalid
    }
}

/// A line of the list.
struct Listed {
    number: usize,
    example: String,
    variations: Vec<String>,
    verdict: String,
    matches: usize,
}

#[derive(Default)]
pub struct Differences {
    file: &'static str,
    listed: Vec<Listed>,
    /// The descriptions of the other differences, by route.
    report: BTreeMap<String, Vec<String>>,
    unlisted: usize,
    requests: usize,
}

impl Differences {
    pub fn read(file: &'static str, version: u32) -> Result<Differences> {
        let (mut listed, mut has_reason) = (Vec::new(), false);
        for (number, line) in examples::lines(file, version)? {
            match line.split(" | ").collect::<Vec<_>>()[..] {
                [reason] if reason.starts_with("why ") => has_reason = true,
                [example, variations, verdict] => {
                    ensure!(has_reason, "{file}:{number} has no reason");
                    let variations = variations.split(", ").map(str::to_owned).collect();
                    listed.push(Listed {
                        number,
                        example: example.into(),
                        variations,
                        verdict: verdict.into(),
                        matches: 0,
                    });
                }
                _ => bail!("{file}:{number} is neither `why REASON` nor `EXAMPLE | VARIATIONS | VERDICT`"),
            }
        }
        Ok(Differences { file, listed, ..Differences::default() })
    }

    pub fn judge(&mut self, trial: &Trial<'_>) {
        self.requests += 1;
        if !trial.agrees() {
            self.note(trial, &[trial.variation]);
        }
    }

    /// Judges a step of a sequence. The list must name each fact that differs, so that one known difference
    /// does not hide another.
    pub fn judge_facts(&mut self, trial: &Trial<'_>) {
        self.requests += 1;
        let [theirs, ours] = trial.outcomes;
        let facts = theirs.effect.symmetric_difference(&ours.effect).map(String::as_str);
        let status = (theirs.accepted() != ours.accepted()).then_some("status");
        self.note(trial, &Vec::from_iter(facts.chain(status)));
    }

    /// Reports a trial unless the list allows it under all these names.
    fn note(&mut self, trial: &Trial<'_>, names: &[&str]) {
        let [theirs, ours] = trial.outcomes;
        let usual = |server: usize| trial.usual.map(|usual| &usual[server]);
        let verdict = format!("{} / {}", behaviour(theirs, usual(0)), behaviour(ours, usual(1)));
        let is_listed = |name: &&str| {
            let line = self.listed.iter_mut().find(|line| {
                line.verdict == verdict
                    && matches(&line.example, &trial.example.text)
                    && line.variations.iter().any(|pattern| matches(pattern, name))
            });
            line.map(|line| line.matches += 1).is_some()
        };
        if names.iter().all(is_listed) {
            return;
        }
        self.unlisted += 1;
        self.report.entry(trial.example.request.route()).or_default().push(format!(
            "  {} | {verdict}\n    request: {}\n    tikv/pd: {}\n    here:    {}\n",
            trial.variation,
            ours.request,
            describe(theirs, ours),
            describe(ours, theirs)
        ));
    }

    /// Describes the unlisted differences that were found since the last call.
    pub fn take_report(&mut self) -> String {
        let routes = std::mem::take(&mut self.report);
        routes.iter().map(|(route, found)| format!("\n\n{route}\n{}", found.concat())).collect()
    }

    /// Prints the totals, and fails if a difference was not listed.
    pub fn conclude(&self) -> Result<()> {
        let file = self.file;
        let listed: usize = self.listed.iter().map(|line| line.matches).sum();
        eprintln!("{} requests, {listed} listed differences", self.requests);
        let unused = self.listed.iter().filter(|line| line.matches == 0).map(|line| line.number);
        eprintln!("lines of {file} that matched nothing: {:?}", unused.collect::<Vec<_>>());
        ensure!(
            self.unlisted == 0,
            "{} differences are not in {file}. They are printed above",
            self.unlisted
        );
        Ok(())
    }
}

/// Says in one word what a server did.
fn behaviour(outcome: &Outcome, usual: Option<&Outcome>) -> &'static str {
    match (outcome.accepted(), outcome.effect.is_empty()) {
        (false, true) => "rejects",
        (false, false) => "partial",
        (true, _) if usual.is_some_and(|usual| usual.accepted() && outcome.effect == usual.effect) => "usual",
        (true, true) => "nothing",
        (true, false) => "other",
    }
}

/// Shows the response, and the part of the effect that the other server lacks.
fn describe(outcome: &Outcome, other: &Outcome) -> String {
    let excerpt = |text: &str| {
        text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(EXCERPT).collect::<String>()
    };
    let status = outcome.status.map_or("no response".to_owned(), |status| status.as_u16().to_string());
    let mut text = format!("{status} {}", excerpt(&outcome.body));
    let own: Vec<_> = outcome.effect.difference(&other.effect).map(String::as_str).collect();
    if !own.is_empty() {
        text += &format!("\n      effect: {}", excerpt(&own.join(" ")));
    }
    text
}

/// A `*` in the pattern stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|index| text.get(index..)).any(|end| matches(rest, end))
}
