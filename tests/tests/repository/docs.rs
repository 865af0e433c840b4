//! Checks that all commands, files, links and headings in the documentation exist, and all commands that the
//! health status suggests.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries;

use crate::root;

/// This page also lists commands of tikv/pd that do not exist here. Another test generates it.
const COVERAGE: &str = "docs/coverage.md";

/// Examples of all steps that the health status suggests. A test of `pd-server` writes them.
const SUGGESTED: &str = "pd-server/diagnosis/src/health/next.txt";

struct DocPage {
    /// Path in the repository.
    path: String,
    text: String,
}

#[test]
fn every_command_exists() -> Result<()> {
    let tool = binaries::pd_ctl()?;
    let mut named = BTreeSet::new();
    for page in pages()?.into_iter().filter(|page| page.path != COVERAGE) {
        for words in commands(&page.text) {
            if named.insert(words.clone()) {
                ensure!(exists(&tool, &words)?, "{}: pd-ctl has no {words:?}", page.path);
            }
        }
    }
    for wrong in [&["frobnicate"][..], &["config", "frobnicate", "x", "1"], &["store", "frobnicate", "2"]] {
        let wrong: Vec<String> = wrong.iter().map(|word| (*word).to_owned()).collect();
        ensure!(!exists(&tool, &wrong)?, "{wrong:?} passes as a command, so this test is blind");
    }
    Ok(())
}

#[test]
fn every_command_that_the_status_suggests_exists() -> Result<()> {
    let tool = binaries::pd_ctl()?;
    let suggested = commands(&std::fs::read_to_string(root().join(SUGGESTED))?);
    for words in &suggested {
        ensure!(exists(&tool, words)?, "{SUGGESTED}: pd-ctl has no {words:?}");
    }
    ensure!(!suggested.is_empty(), "{SUGGESTED} has no command");
    Ok(())
}

#[test]
fn every_link_leads_to_a_heading_or_a_file() -> Result<()> {
    for page in pages()? {
        let links = page.text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.starts_with("http")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let here = root().join(&page.path);
            let target = if file.is_empty() { here } else { here.with_file_name(file) };
            ensure!(target.exists(), "{} links to {link}, which is not there", page.path);
            if !heading.is_empty() {
                let text = std::fs::read_to_string(target)?;
                ensure!(headings(&text).contains(heading), "{} links to {link}: no such heading", page.path);
            }
        }
    }
    Ok(())
}

#[test]
fn every_alert_links_to_its_remedy() -> Result<()> {
    let alerts = std::fs::read_to_string(root().join("deploy/prometheus/alerts.yml"))?;
    for alert in alerts.split("- alert: ").skip(1) {
        let link = alert.lines().find_map(|line| line.trim().strip_prefix("runbook: "));
        let link = link.with_context(|| format!("no runbook: {alert}"))?.trim_matches('\'');
        let (file, heading) = link.split_once('#').with_context(|| format!("no heading: {link}"))?;
        let headings = headings(&std::fs::read_to_string(root().join(file))?);
        for code in api::Code::ALL {
            let heading = heading.replace("{{ $labels.code | toLower }}", &code.word().to_lowercase());
            ensure!(headings.contains(&heading), "{file} has no heading {heading}");
        }
    }
    Ok(())
}

#[test]
fn every_file_and_directory_exists() -> Result<()> {
    for page in pages()? {
        let spans = page.text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
        // A path is recognized by its first part, which is a directory of the repository.
        let is_path = |span: &&str| {
            let is_directory =
                |(first, _)| !["", ".", "..", "target"].contains(&first) && root().join(first).is_dir();
            span.split_once('/').is_some_and(is_directory) && !span.contains([' ', '*', '{', '<'])
        };
        for span in spans.filter(is_path) {
            ensure!(root().join(span).exists(), "{} names {span}, which is not there", page.path);
        }
    }
    Ok(())
}

#[test]
fn the_readme_lists_every_page() -> Result<()> {
    let pages = pages()?;
    let readme = pages.iter().find(|page| page.path == "README.md").context("no README.md")?;
    for page in pages.iter().filter(|page| page.path != readme.path) {
        ensure!(readme.text.contains(&format!("]({})", page.path)), "README.md does not list {}", page.path);
    }
    Ok(())
}

/// Whether `pd-ctl` has this command with these flags and this number of arguments.
fn exists(tool: &Path, words: &[String]) -> Result<bool> {
    let done = Command::new(tool).args(words).arg("--help").output()?;
    let help = String::from_utf8_lossy(&done.stdout).into_owned();
    let words = without_flags(words, &help);
    let usage = help.lines().filter_map(|line| line.strip_prefix("  pd-ctl "));
    let fits = usage.filter(|line| !line.starts_with('[')).any(|line| {
        let is_place = |word: &&str| word.starts_with(['<', '[', '(']) || word.contains('|');
        let is_of_command =
            |word: &&str| *word != "[flags]" && *word != "[command]" && !word.starts_with("--");
        let own: Vec<&str> = line.split_whitespace().filter(is_of_command).collect();
        let literal = own.iter().take_while(|word| !is_place(word)).count();
        words.len() >= literal && words[..literal] == own[..literal] && words.len() <= own.len()
    });
    Ok(done.status.success() && fits)
}

/// Removes the flags that the help text lists, and their values.
fn without_flags<'a>(words: &'a [String], help: &str) -> Vec<&'a str> {
    let mut left = Vec::new();
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let names = |line: &&str| line.split_whitespace().any(|part| part.trim_end_matches(',') == word);
        match help.lines().filter(|line| line.trim_start().starts_with('-')).find(names) {
            Some(line) if word.starts_with('-') => {
                if line.split_whitespace().take(4).any(|part| part == "string") {
                    words.next();
                }
            }
            _ => left.push(word),
        }
    }
    left
}

/// Finds all `pd-ctl` commands, in examples and within sentences.
fn commands(text: &str) -> Vec<Vec<String>> {
    let lines = text.lines().filter_map(|line| line.split(['#', '>']).next());
    let spans = text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    let all = lines.chain(spans).filter_map(|line| line.trim().strip_prefix("pd-ctl "));
    let words = all.map(|rest| rest.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
    // `pd-ctl -i` has no command.
    words.filter(|words| words.iter().any(|word| !word.starts_with('-'))).collect()
}

/// Returns the headings of a page in the form that links use.
fn headings(text: &str) -> BTreeSet<String> {
    let titles = text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#'));
    let name = |title: &str| {
        let kept = title.trim().chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
    };
    titles.map(name).collect()
}

fn pages() -> Result<Vec<DocPage>> {
    let mut pages = Vec::new();
    for directory in ["", "docs", "docs/internals"] {
        for entry in std::fs::read_dir(root().join(directory))? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name.ends_with(".md") {
                let path = if directory.is_empty() { name } else { format!("{directory}/{name}") };
                pages.push(DocPage { text: std::fs::read_to_string(root().join(&path))?, path });
            }
        }
    }
    Ok(pages)
}
