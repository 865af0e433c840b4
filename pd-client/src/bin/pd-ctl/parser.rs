//! Parses the command line with the commands of the catalog. The errors have the same text as in tikv/pd's `pd-ctl`.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches};

use crate::command::{Args, Command, Flag};
use crate::failure::{Failure, Shows};
use crate::unsupported;

/// Address of PD if the user gives none.
pub const DEFAULT_PD: &str = "http://127.0.0.1:2379";

pub const GLOBAL_FLAGS: [Flag; 6] = [
    Flag::text("cacert", None, "path of file that contains list of trusted SSL CAs"),
    Flag::text("cert", None, "path of file that contains X509 certificate in PEM format"),
    Flag::text("key", None, "path of file that contains X509 key in PEM format"),
    Flag {
        short: Some('o'),
        ..Flag::text("output", None, "form of the answer: json or table (as tikv/pd's without it)")
    },
    Flag::text(
        "user",
        None,
        "name of a user, whose password is asked for (scripts set PD_USER=NAME:PASSWORD or PD_TOKEN)",
    ),
    Flag { short: Some('u'), ..Flag::text("pd", Some(DEFAULT_PD), "address of PD") },
];

pub const ROOT_FLAGS: [Flag; 2] = [
    Flag::switch("interact", Some('i'), "Run pd-ctl with readline."),
    Flag::switch("version", Some('V'), "Print version information and exit."),
];

/// A parsed command line.
#[derive(Debug)]
pub struct Typed {
    /// The names of the commands, from the top level down.
    pub path: Vec<&'static str>,
    pub args: Args,
    pub help: bool,
}

/// The catalog as a clap command, for parsing and completions.
pub fn clap_of(root: &Command) -> clap::Command {
    let mut command = of(root);
    for flag in ROOT_FLAGS {
        command = command.arg(arg(&flag));
    }
    for flag in GLOBAL_FLAGS {
        command = command.arg(arg(&flag).global(true));
    }
    command.arg(Arg::new("help").short('h').long("help").action(ArgAction::SetTrue).global(true))
}

/// Parses the words after the program's name. An error comes with the path of the command that does not accept them.
pub fn parse(root: &'static Command, words: &[String]) -> Result<Typed, (Vec<&'static str>, Failure)> {
    let argv = std::iter::once(root.name.to_owned()).chain(words.iter().cloned());
    let matches = clap_of(root).try_get_matches_from(argv);
    let matches = matches.map_err(|error| usage_error(root, words, &error))?;
    let mut typed = Typed { path: Vec::new(), args: Args::default(), help: false };
    let (mut command, mut at) = (root, &matches);
    loop {
        take_flags(command, at, &mut typed);
        let Some((name, beneath)) = at.subcommand() else { break };
        // clap only knows the names in the catalog, so this always succeeds.
        let Some(child) = command.child(name) else { break };
        typed.path.push(child.name);
        (command, at) = (child, beneath);
    }
    if let Ok(Some(words)) = at.try_get_many::<String>("words") {
        typed.args.words = words.cloned().collect();
    }
    Ok(typed)
}

fn of(command: &Command) -> clap::Command {
    let mut made = clap::Command::new(command.name)
        .about(command.about)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .disable_version_flag(true)
        .subcommands(command.children.iter().map(of));
    for flag in &command.flags {
        made = made.arg(arg(flag));
    }
    if command.runs() {
        made = made.arg(Arg::new("words").num_args(0..).help(command.usage));
    }
    made
}

fn arg(flag: &Flag) -> Arg {
    let mut arg = Arg::new(flag.name).long(flag.name).help(flag.about);
    if let Some(short) = flag.short {
        arg = arg.short(short);
    }
    match flag.value {
        Some(_) => arg.action(ArgAction::Set),
        None => arg.action(ArgAction::SetTrue),
    }
}

fn take_flags(command: &Command, matches: &ArgMatches, typed: &mut Typed) {
    let known = command.flags.iter().chain(&ROOT_FLAGS).chain(&GLOBAL_FLAGS);
    for flag in known {
        let given = match flag.value {
            Some(_) => matches.try_get_one::<String>(flag.name).ok().flatten().cloned(),
            None => {
                let set = matches.try_get_one::<bool>(flag.name).ok().flatten();
                set.filter(|set| **set).map(|_| String::new())
            }
        };
        // `--pd` gets no default here, because `PD_ADDR` comes before the default.
        let default = flag.default.filter(|_| flag.name != "pd").map(str::to_owned);
        if let Some(value) = given {
            typed.args.flags.insert(flag.name.to_owned(), value);
        } else if let Some(value) = default {
            typed.args.flags.entry(flag.name.to_owned()).or_insert(value);
        }
    }
    typed.help |= matches.try_get_one::<bool>("help").ok().flatten().copied().unwrap_or(false);
}

/// Converts clap's error into the text of tikv/pd's tool.
fn usage_error(
    root: &'static Command,
    words: &[String],
    error: &clap::Error,
) -> (Vec<&'static str>, Failure) {
    let path = path_of(root, words);
    let full = std::iter::once(root.name).chain(path.iter().copied()).collect::<Vec<_>>().join(" ");
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        Some(ContextValue::Strings(texts)) => texts.first().cloned(),
        _ => None,
    };
    let wrong_flag = context(ContextKind::InvalidArg).unwrap_or_default();
    let failure = match error.kind() {
        ErrorKind::InvalidSubcommand => unknown(
            root,
            &full,
            &path,
            &context(ContextKind::InvalidSubcommand).unwrap_or_default(),
            &suggestions(error),
        ),
        ErrorKind::UnknownArgument if wrong_flag.starts_with('-') => {
            let text = match wrong_flag.strip_prefix("--") {
                Some(_) => format!("unknown flag: {wrong_flag}\n"),
                None => {
                    let letter = wrong_flag.chars().nth(1).unwrap_or('-');
                    let typed = words.iter().find(|word| word.starts_with(&wrong_flag));
                    format!("unknown shorthand flag: '{letter}' in {}\n", typed.unwrap_or(&wrong_flag))
                }
            };
            Failure { words: text, ..Failure::usage() }
        }
        ErrorKind::UnknownArgument => unknown(root, &full, &path, &wrong_flag, &[]),
        _ => {
            let first = error.to_string().lines().next().unwrap_or_default().to_owned();
            Failure { words: format!("{first}\n"), ..Failure::usage() }
        }
    };
    (path, failure)
}

/// Similar commands that clap suggests.
fn suggestions(error: &clap::Error) -> Vec<String> {
    match error.get(ContextKind::SuggestedSubcommand) {
        Some(ContextValue::String(one)) => vec![one.clone()],
        Some(ContextValue::Strings(many)) => many.clone(),
        _ => Vec::new(),
    }
}

/// The error for an unknown command. The text is tikv/pd's. Below the top level, the help of the group is shown, too.
fn unknown(root: &Command, full: &str, path: &[&'static str], word: &str, similar: &[String]) -> Failure {
    let words = format!("unknown command \"{word}\" for \"{full}\"\n");
    // People rarely mistype the first letter. The most similar names are at the end.
    let initial = |text: &str| text.chars().next();
    let likely = || similar.iter().rev().filter(|similar| initial(similar) == initial(word));
    let similar = likely().find(|similar| similar.starts_with(word)).or_else(|| likely().next());
    // People also leave out the group of a command.
    let mut elsewhere = Vec::new();
    find_named(root, root.name, word, &mut elsewhere);
    let advice = match similar {
        // The command exists in tikv/pd, so the user did not mean another one.
        _ if unsupported::is_of_tikv(path, word) => unsupported::advice(&format!("{full} {word}")),
        _ if elsewhere.len() == 1 => format!("did you mean `{}`?", elsewhere.concat()),
        Some(similar) => format!("did you mean `{full} {similar}`?"),
        None => format!("`{full} --help` lists the commands"),
    };
    let shows = if path.is_empty() { Shows::Words } else { Shows::Help };
    Failure { shows, ..Failure::typed(words) }.advise(advice)
}

/// Adds all commands beneath `command` whose last word is `word`, each with its path. `full` is the path of `command`.
fn find_named(command: &Command, full: &str, word: &str, found: &mut Vec<String>) {
    for child in &command.children {
        let path = format!("{full} {}", child.name);
        find_named(child, &path, word, found);
        if child.name == word {
            found.push(path);
        }
    }
}

/// The path of commands that the words name, up to the first word that is not a subcommand.
fn path_of(root: &'static Command, words: &[String]) -> Vec<&'static str> {
    let (mut command, mut path) = (root, Vec::new());
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if let Some(child) = command.child(word) {
            path.push(child.name);
            command = child;
        } else if word.starts_with('-') {
            if takes_next(command, word) {
                words.next();
            }
        } else {
            break;
        }
    }
    path
}

/// Whether the next word is the value of this flag.
fn takes_next(command: &Command, word: &str) -> bool {
    let is_typed = |flag: &&Flag| {
        word.strip_prefix("--") == Some(flag.name)
            || flag.short.is_some_and(|short| word.strip_prefix('-') == Some(short.to_string().as_str()))
    };
    let mut known = command.flags.iter().chain(&ROOT_FLAGS).chain(&GLOBAL_FLAGS);
    known.find(is_typed).is_some_and(|flag| flag.value.is_some())
}

#[cfg(test)]
mod tests {
    use super::{parse, path_of};
    use crate::catalog::ROOT;

    #[test]
    fn a_command_without_its_group_is_found() {
        let advice = |word: &str| parse(&ROOT, &[word.to_owned()]).unwrap_err().1.advice.unwrap();
        for name in ["placement-rules", "region-label"] {
            assert_eq!(advice(name), format!("did you mean `pd-ctl config {name}`?"));
        }
        assert_eq!(advice("stor"), "did you mean `pd-ctl store`?");
    }

    #[test]
    fn the_path_ends_where_a_word_is_no_command() {
        let path = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            path_of(&ROOT, &words).join(" ")
        };
        assert_eq!(path("hot store"), "hot store");
        assert_eq!(path("plugin load x"), "");
        assert_eq!(path("-u http://h:1 scheduler add bogus config"), "scheduler add");
        assert_eq!(path("--pd=http://h:1 config show nope"), "config show");
        assert_eq!(path("-u store region check bogus"), "region check");
        assert_eq!(path("-i config set label-property x"), "config set label-property");
    }
}
