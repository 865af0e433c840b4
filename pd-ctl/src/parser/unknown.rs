//! The error for a word that is not a command, with advice on what the user may have meant.

use clap::error::{ContextKind, ContextValue};

use crate::command::Command;
use crate::failure::{Failure, FailureKind, Shows};
use crate::unsupported;

/// The text is tikv/pd's. Below the top level, the help of the group is shown, too.
pub fn command(root: &Command, path: &[&'static str], word: &str) -> Failure {
    let full = std::iter::once(root.name).chain(path.iter().copied()).collect::<Vec<_>>().join(" ");
    let words = format!("unknown command \"{word}\" for \"{full}\"\n");
    if let Some(advice) = guessed(path, word) {
        return Failure::typed(words).advise(advice);
    }
    // People also leave out the group of a command.
    let mut elsewhere = Vec::new();
    find_named(root, root.name, word, &mut elsewhere);
    let advice = match (unsupported::reason(path, word), similar(root.at(path), word)) {
        (Some(reason), _) => format!("tikv/pd has `{full} {word}`, but it is not supported here: {reason}"),
        _ if elsewhere.len() == 1 => format!("did you mean `{}`?", elsewhere.concat()),
        (None, Some(similar)) => format!("did you mean `{full} {similar}`?"),
        (None, None) => format!("`{full} --help` lists the commands"),
    };
    let shows = if path.is_empty() { Shows::Words } else { Shows::Help };
    Failure { shows, ..Failure::typed(words) }.advise(advice)
}

/// The advice for a command that people expect from other tools.
pub fn guessed(path: &[&str], word: &str) -> Option<&'static str> {
    match (path, word) {
        (["store"], "list") => Some("`pd-ctl -o table store` lists the stores"),
        (["member"], "list") => Some("`pd-ctl -o table member` lists the members"),
        (["store"], "drain") => Some(
            "`pd-ctl plan drain ID` previews a drain, and `pd-ctl store delete ID` drains the store and removes it. For a restart, use `pd-ctl hold ID`",
        ),
        (["config"], "get") => {
            Some("`pd-ctl config show NAME` shows one setting, and `pd-ctl config show all` shows all")
        }
        _ => None,
    }
}

/// A command such as `store` has both arguments and subcommands, so it reads a mistyped subcommand as an
/// argument. If it then rejects its arguments, this suggests the subcommand.
pub fn suggest_subcommand(
    root: &Command,
    path: &[&'static str],
    first: Option<&str>,
    failure: Failure,
) -> Failure {
    let is_unexplained = failure.kind == FailureKind::Typed && failure.advice.is_none();
    match first.filter(|_| is_unexplained).and_then(|word| similar(root.at(path), word)) {
        Some(similar) => {
            failure.advise(format!("did you mean `{} {} {similar}`?", root.name, path.join(" ")))
        }
        None => failure,
    }
}

/// The subcommand of `group` that clap finds most similar to the word.
fn similar(group: &Command, word: &str) -> Option<String> {
    let children = group.children.iter().map(|child| clap::Command::new(child.name));
    let error = clap::Command::new(group.name)
        .disable_help_subcommand(true)
        .subcommands(children)
        .try_get_matches_from([group.name, word])
        .err()?;
    let names = match error.get(ContextKind::SuggestedSubcommand)? {
        ContextValue::String(one) => std::slice::from_ref(one),
        ContextValue::Strings(many) => many.as_slice(),
        _ => return None,
    };
    // People rarely mistype the first letter. The most similar names are at the end.
    let is_likely = |name: &&String| {
        name.chars().next() == word.chars().next()
            && group.child(name).is_some_and(|child| child.deprecated.is_none())
    };
    let likely: Vec<&String> = names.iter().rev().filter(is_likely).collect();
    likely.iter().find(|name| name.starts_with(word)).or(likely.first()).copied().cloned()
}

/// Adds all commands beneath `command` whose last word is `word`, each with its path. `full` is the path of
/// `command`.
fn find_named(command: &Command, full: &str, word: &str, found: &mut Vec<String>) {
    for child in command.children.iter().filter(|child| child.deprecated.is_none()) {
        let path = format!("{full} {}", child.name);
        find_named(child, &path, word, found);
        if child.name == word {
            found.push(path);
        }
    }
}
