//! Completes a line. Commands and flags come from the catalog, and configuration items from the cluster.

use std::cell::OnceCell;
use std::time::Duration;

use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper, Result};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::catalog::{ROOT, config};
use crate::command::{Args, Command, Flag};
use crate::command_output::Form;
use crate::completion::values;
use crate::parser::GLOBAL_FLAGS;
use crate::run::session;

/// Longest wait for the cluster after the user has pressed Tab.
const ITEMS_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Completion<'a> {
    runtime: &'a Runtime,
    outer: &'a Args,
    /// The configuration items. The cluster is asked for them only once.
    items: OnceCell<Vec<String>>,
}

impl<'a> Completion<'a> {
    /// `outer` are the flags of the shell, which say which members to ask.
    pub fn new(runtime: &'a Runtime, outer: &'a Args) -> Completion<'a> {
        Completion { runtime, outer, items: OnceCell::new() }
    }

    /// Empty while the cluster does not respond.
    fn items(&self) -> &[String] {
        if let Some(items) = self.items.get() {
            return items;
        }
        let Ok(session) = session(self.outer, Form::Usual) else { return &[] };
        let asked = self.runtime.block_on(async { timeout(ITEMS_WITHIN, config::items(session)).await });
        match asked {
            Ok(Ok(items)) => self.items.get_or_init(|| items),
            Ok(Err(_)) | Err(_) => &[],
        }
    }
}

impl Completer for Completion<'_> {
    type Candidate = String;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> Result<(usize, Vec<String>)> {
        let line = line.get(..at).unwrap_or_default();
        let (start, mut found) = candidates(&ROOT, line);
        match setting(line) {
            Some(Setting::Item) => {
                let begun = &line[start..];
                found.extend(self.items().iter().filter(|item| item.starts_with(begun)).cloned());
                found.sort();
                found.dedup();
            }
            // There are no candidates for a value. If PD refuses a value, the error says which values the
            // item accepts.
            Some(Setting::Value) => found.clear(),
            None => {}
        }
        Ok((start, found))
    }
}

impl Hinter for Completion<'_> {
    type Hint = String;
}

impl Highlighter for Completion<'_> {}

impl Validator for Completion<'_> {}

impl Helper for Completion<'_> {}

/// The position of the last word in `config set ITEM VALUE`.
#[derive(Debug, PartialEq, Eq)]
enum Setting {
    Item,
    Value,
}

fn setting(line: &str) -> Option<Setting> {
    let start = line.rfind(char::is_whitespace).map_or(0, |at| at + 1);
    let before = line[..start].split_whitespace().skip_while(|word| *word == ROOT.name);
    match before.collect::<Vec<_>>().as_slice() {
        ["config", "set"] => Some(Setting::Item),
        ["config", "set", ..] => Some(Setting::Value),
        _ => None,
    }
}

/// Returns where the last word starts, and its possible completions.
fn candidates(root: &Command, line: &str) -> (usize, Vec<String>) {
    let start = line.rfind(char::is_whitespace).map_or(0, |at| at + 1);
    let (before, begun) = line.split_at(start);
    let (mut command, mut path) = (root, Vec::new());
    for word in before.split_whitespace() {
        if let Some(child) = command.child(word) {
            command = child;
            path.push(child.name);
        }
    }
    let previous = before.split_whitespace().next_back().unwrap_or_default();
    let flags = || command.flags.iter().chain(&GLOBAL_FLAGS);
    let is_previous = |flag: &&Flag| {
        previous == format!("--{}", flag.name)
            || flag.short.is_some_and(|short| previous == format!("-{short}"))
    };
    let mut found: Vec<String> = match flags().filter(|flag| flag.value.is_some()).find(is_previous) {
        Some(flag) => values::of_flag(flag.name).iter().map(|value| (*value).to_owned()).collect(),
        None if begun.starts_with('-') => flags().map(|flag| format!("--{}", flag.name)).collect(),
        None => {
            let values = if previous == command.name { values::of_argument(root, &path) } else { Vec::new() };
            command.children.iter().map(|child| child.name).chain(values).map(str::to_owned).collect()
        }
    };
    found.retain(|candidate| candidate.starts_with(begun));
    found.sort();
    (start, found)
}

#[cfg(test)]
mod tests {
    use super::{Setting, candidates, setting};
    use crate::catalog::ROOT;

    #[test]
    fn commands_and_flags() {
        assert_eq!(candidates(&ROOT, "st").1, ["status", "store", "stores"]);
        assert_eq!(candidates(&ROOT, "store de"), (6, vec!["delete".to_owned()]));
        assert_eq!(candidates(&ROOT, "region --j").1, ["--jq"]);
        assert!(candidates(&ROOT, "store 1 ").1.contains(&"weight".to_owned()));
    }

    #[test]
    fn values_of_arguments_and_flags() {
        assert_eq!(candidates(&ROOT, "store -o ").1, ["json", "table"]);
        assert_eq!(candidates(&ROOT, "mute STORE_DO").1, ["STORE_DOWN"]);
        assert_eq!(candidates(&ROOT, "scheduler pause balance-l").1, ["balance-leader-scheduler"]);
        assert_eq!(candidates(&ROOT, "plan set max-rep").1, ["max-replicas"]);
        assert!(candidates(&ROOT, "plan set max-replicas ").1.is_empty());
    }

    #[test]
    fn an_item_is_named_behind_config_set_only() {
        for line in ["config set ", "config set max-", "pd-ctl config set m"] {
            assert_eq!(setting(line), Some(Setting::Item), "{line}");
        }
        assert_eq!(setting("config set max-replicas "), Some(Setting::Value));
        assert!(["config set", "config show ", "set "].into_iter().all(|line| setting(line).is_none()));
    }
}
