//! Parses a command line as cobra does, the library of tikv/pd's `pd-ctl`, and with the same error messages.
//!
//! clap does not do the parsing, because it binds each flag to the command in front of it. cobra first finds
//! the command, and then reads that command's flags from anywhere in the line.

#[cfg(test)]
mod tests;
mod unknown;

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction};

use crate::command::{Args, Command, Flag};
use crate::completion::values;
use crate::failure::Failure;
use crate::unsupported;

pub use unknown::suggest_subcommand;

/// Address of PD if the user gives none.
pub const DEFAULT_PD: &str = "http://127.0.0.1:2379";

pub const GLOBAL_FLAGS: [Flag; 7] = [
    Flag::text("cacert", None, "path of file that contains list of trusted SSL CAs"),
    Flag::text("cert", None, "path of file that contains X509 certificate in PEM format"),
    Flag::text("jq", None, "filter the JSON of the response with this jq query"),
    Flag::text("key", None, "path of file that contains X509 key in PEM format"),
    Flag {
        short: Some('o'),
        ..Flag::text(
            "output",
            None,
            "output format, json or table (default: PD_OUTPUT, or else the same as tikv/pd's)",
        )
    },
    Flag::text(
        "user",
        None,
        "log in as this user, prompting for the password (in scripts, set PD_USER=NAME:PASSWORD or PD_TOKEN)",
    ),
    Flag { short: Some('u'), ..Flag::text("pd", Some(DEFAULT_PD), "address of PD") },
];

pub const ROOT_FLAGS: [Flag; 2] = [
    Flag::switch("interact", Some('i'), "Run pd-ctl with readline."),
    Flag::switch("version", Some('V'), "Print version information and exit."),
];

/// Flags that every command accepts, unless it uses the letter itself. They are not listed with the global
/// flags.
const UNLISTED_FLAGS: [Flag; 2] = [
    Flag::switch("help", Some('h'), "show the help"),
    Flag::switch("detach", Some('d'), "do not start the interactive shell (the default)"),
];

#[derive(Debug)]
pub struct Typed {
    /// The names of the commands, from the top level down.
    pub path: Vec<&'static str>,
    pub args: Args,
    pub help: bool,
}

/// Parses the words after the program's name. An error comes with the path of the command that does not
/// accept them.
pub fn parse(root: &Command, words: &[String]) -> Result<Typed, (Vec<&'static str>, Failure)> {
    let (path, rest) = find_command(root, api::without_comment(words));
    match arguments(root, &path, &rest) {
        Ok(mut args) => Ok(Typed { path, help: args.flags.remove("help").is_some(), args }),
        Err(failure) => Err((path, failure)),
    }
}

/// Separates the path of the command from the other words. It ends at the first argument that is not a
/// subcommand.
fn find_command<'a>(root: &Command, words: &'a [String]) -> (Vec<&'static str>, Vec<&'a str>) {
    let (mut command, mut path, mut rest) = (root, Vec::new(), Vec::new());
    let mut words = words.iter().map(String::as_str);
    while let Some(word) = words.next() {
        if let Some(child) = command.child(word) {
            path.push(child.name);
            command = child;
            continue;
        }
        rest.push(word);
        if word == "--" || !is_flag(command, word) {
            break;
        }
        // The flag may belong to a subcommand that is still to come.
        let mut possible = GLOBAL_FLAGS.to_vec();
        add_flags_beneath(command, &mut possible);
        possible.extend(UNLISTED_FLAGS);
        let given = flags_in(word, &possible).unwrap_or_default();
        if given.last().is_some_and(|(flag, value)| flag.value.is_some() && value.is_none()) {
            rest.extend(words.next());
        }
    }
    rest.extend(words);
    (path, rest)
}

fn add_flags_beneath(command: &Command, flags: &mut Vec<Flag>) {
    flags.extend_from_slice(&command.flags);
    for child in &command.children {
        add_flags_beneath(child, flags);
    }
}

fn arguments(root: &Command, path: &[&'static str], words: &[&str]) -> Result<Args, Failure> {
    let command = root.at(path);
    let mut known = [command.flags.as_slice(), GLOBAL_FLAGS.as_slice(), UNLISTED_FLAGS.as_slice()].concat();
    if path.is_empty() {
        known.extend(ROOT_FLAGS);
    }
    let (mut args, mut reads_flags) = (Args::default(), true);
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        if reads_flags && word == "--" {
            reads_flags = false;
        } else if reads_flags && is_flag(command, word) {
            for (flag, value) in flags_in(word, &known)? {
                let value = match (flag.value, value) {
                    (None, None) => "true",
                    (_, Some(value)) => value,
                    (Some(_), None) => words.next().ok_or_else(|| missing_value(&flag, word))?,
                };
                set(&mut args, &flag, value)?;
            }
        } else if command.runs() && unsupported::reason(path, word).or(unknown::guessed(path, word)).is_none()
        {
            args.words.push(word.to_owned());
        } else {
            return Err(unknown::command(root, path, word));
        }
    }
    // The global flags get no defaults here, because the environment comes before them.
    for flag in &command.flags {
        if let Some(default) = flag.default {
            args.flags.entry(flag.name.to_owned()).or_insert_with(|| default.to_owned());
        }
    }
    Ok(args)
}

fn is_flag(command: &Command, word: &str) -> bool {
    word.len() > 1 && word.starts_with('-') && !(command.accepts_negative && word.parse::<i64>().is_ok())
}

/// The flags in one word, each with its value if the word contains it: `--name`, `--name=value`, `-u`,
/// `-uvalue`, `-u=value`, or several switches such as `-fr`.
fn flags_in<'a>(word: &'a str, known: &[Flag]) -> Result<Vec<(Flag, Option<&'a str>)>, Failure> {
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
        let flag = known.iter().find(|flag| flag.name == name || flag.former_name == Some(name));
        let flag = flag.ok_or_else(|| wrong_flag(format!("unknown flag: --{name}\n")))?;
        return Ok(vec![(*flag, value)]);
    }
    let mut given = Vec::new();
    let mut letters = word.strip_prefix('-').unwrap_or(word).chars();
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        let flag = known.iter().find(|flag| flag.short == Some(letter));
        let flag = flag
            .ok_or_else(|| wrong_flag(format!("unknown shorthand flag: '{letter}' in -{letter}{rest}\n")))?;
        let value = rest.strip_prefix('=').or((flag.value.is_some() && !rest.is_empty()).then_some(rest));
        given.push((*flag, value));
        if value.is_some() {
            break;
        }
    }
    Ok(given)
}

/// Stores the value of a flag. If the flag is repeated, the last value counts, unless the flag is a list.
fn set(args: &mut Args, flag: &Flag, value: &str) -> Result<(), Failure> {
    let name = flag.name.to_owned();
    let earlier = args.flags.remove(&name);
    let stored = match (flag.value, earlier) {
        (None, _) => {
            let invalid = || {
                wrong_flag(format!(
                    "invalid argument {value:?} for \"--{name}\" flag: expected true or false\n"
                ))
            };
            input::boolean(value).ok_or_else(invalid)?.then(String::new)
        }
        (Some(_), Some(earlier)) if flag.is_list => Some(format!("{earlier},{value}")),
        (Some(_), _) => Some(value.to_owned()),
    };
    args.flags.extend(stored.map(|stored| (name, stored)));
    Ok(())
}

fn missing_value(flag: &Flag, word: &str) -> Failure {
    wrong_flag(match flag.short {
        Some(letter) if !word.starts_with("--") => {
            format!("flag needs an argument: '{letter}' in -{letter}\n")
        }
        _ => format!("flag needs an argument: {word}\n"),
    })
}

fn wrong_flag(words: String) -> Failure {
    Failure { words, ..Failure::usage() }
}

/// The catalog as a clap command, for completions, suggestions and the manual page.
pub fn clap_of(root: &Command) -> clap::Command {
    let mut command = of(root, &[]);
    for flag in ROOT_FLAGS {
        command = command.arg(arg(&flag));
    }
    for flag in GLOBAL_FLAGS {
        command = command.arg(arg(&flag).global(true));
    }
    command.arg(Arg::new("help").short('h').long("help").action(ArgAction::SetTrue).global(true))
}

fn of(root: &Command, path: &[&'static str]) -> clap::Command {
    let command = root.at(path);
    let mut made = clap::Command::new(command.name)
        .about(command.about)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .disable_version_flag(true)
        .subcommands(command.children.iter().map(|child| of(root, &[path, &[child.name]].concat())));
    for flag in &command.flags {
        made = made.arg(arg(flag));
    }
    if command.runs() {
        let words = Arg::new("words").num_args(0..).help(command.usage);
        made = made.arg(offering(words, &values::of_argument(root, path)));
    }
    made
}

fn arg(flag: &Flag) -> Arg {
    let mut arg = Arg::new(flag.name).long(flag.name).help(flag.about);
    if let Some(short) = flag.short {
        arg = arg.short(short);
    }
    match flag.value {
        Some(_) => offering(arg.action(ArgAction::Set), values::of_flag(flag.name)),
        None => arg.action(ArgAction::SetTrue),
    }
}

fn offering(arg: Arg, values: &[&'static str]) -> Arg {
    if values.is_empty() { arg } else { arg.value_parser(PossibleValuesParser::new(values.iter().copied())) }
}
