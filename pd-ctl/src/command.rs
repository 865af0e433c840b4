//! The definition of a command: its name, its usage, and what it does. The catalog is a tree of commands. The
//! parser, the help, the completions and the shell are built from it.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;

use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;

const NO_SECTION: &str = "Available";

pub struct Command {
    pub name: &'static str,
    /// The arguments, as in tikv/pd's usage line.
    pub usage: &'static str,
    /// One line for the list of commands.
    pub about: &'static str,
    /// The heading under which the help lists it.
    pub section: &'static str,
    /// The command to use instead. It is printed before the response.
    pub deprecated: Option<&'static str>,
    /// Whether a word such as `-1` is an argument instead of a flag.
    pub accepts_negative: bool,
    pub flags: Vec<Flag>,
    pub children: Vec<Command>,
    pub work: Work,
}

#[derive(Clone, Copy)]
pub enum Work {
    /// The command only has subcommands, and shows its help.
    Group,
    /// The command needs no server.
    Local(fn(&Args) -> Result<CommandOutput, Failure>),
    /// The command sends one request and shows the response.
    Ask(fn(&Args) -> Result<ApiRequest, Failure>),
    /// The command sends several requests, or processes the response.
    Flow(fn(Session, Args) -> Flow),
}

pub type Flow = Pin<Box<dyn Future<Output = Result<CommandOutput, Failure>>>>;

#[derive(Debug, Clone, Copy)]
pub struct Flag {
    pub name: &'static str,
    pub short: Option<char>,
    /// Its name in older versions of tikv/pd, which is still accepted.
    pub former_name: Option<&'static str>,
    /// The type of its value. `None` for a switch.
    pub value: Option<&'static str>,
    /// Whether repeated values are joined with commas.
    pub is_list: bool,
    pub default: Option<&'static str>,
    pub about: &'static str,
}

impl Command {
    pub fn new(name: &'static str, usage: &'static str, about: &'static str, work: Work) -> Command {
        Command {
            name,
            usage,
            about,
            section: NO_SECTION,
            deprecated: None,
            accepts_negative: false,
            flags: Vec::new(),
            children: Vec::new(),
            work,
        }
    }

    pub fn group(name: &'static str, about: &'static str, children: Vec<Command>) -> Command {
        Command { children, ..Command::new(name, "", about, Work::Group) }
    }

    #[must_use]
    pub fn with(self, children: Vec<Command>) -> Command {
        Command { children, ..self }
    }

    #[must_use]
    pub fn flag(mut self, flag: Flag) -> Command {
        self.flags.push(flag);
        self
    }

    /// Adds a flag to the command and to all subcommands that it has so far.
    #[must_use]
    pub fn persistent_flag(mut self, flag: Flag) -> Command {
        self.children = self.children.into_iter().map(|child| child.persistent_flag(flag)).collect();
        self.flag(flag)
    }

    #[must_use]
    pub fn instead(self, other: &'static str) -> Command {
        Command { deprecated: Some(other), ..self }
    }

    pub fn child(&self, name: &str) -> Option<&Command> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The subcommands that are not deprecated, by section. Those without a section of their own are sorted
    /// by name.
    pub fn sections(&self) -> Vec<(&'static str, Vec<&Command>)> {
        let mut listed: Vec<&Command> =
            self.children.iter().filter(|child| child.deprecated.is_none()).collect();
        if listed.iter().all(|child| child.section == NO_SECTION) {
            listed.sort_by_key(|child| child.name);
        }
        listed.chunk_by(|a, b| a.section == b.section).map(|same| (same[0].section, same.to_vec())).collect()
    }

    pub fn at(&self, path: &[&str]) -> &Command {
        path.iter().fold(self, |command, name| command.child(name).unwrap_or(command))
    }

    /// Whether the command does something without a subcommand.
    pub fn runs(&self) -> bool {
        !matches!(self.work, Work::Group)
    }
}

impl Flag {
    pub const fn switch(name: &'static str, short: Option<char>, about: &'static str) -> Flag {
        Flag { name, short, former_name: None, value: None, is_list: false, default: None, about }
    }

    pub const fn text(name: &'static str, default: Option<&'static str>, about: &'static str) -> Flag {
        Flag { value: Some("string"), default, ..Flag::switch(name, None, about) }
    }

    /// A flag with several values, which the user separates by commas or passes by repeating the flag.
    pub const fn list(name: &'static str, about: &'static str) -> Flag {
        Flag { is_list: true, ..Flag::text(name, None, about) }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Args {
    /// The arguments that are not flags.
    pub words: Vec<String>,
    /// Flags that were given or have a default. A switch has an empty value.
    pub flags: BTreeMap<String, String>,
}

impl Args {
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.flags.get(name).map(String::as_str)
    }

    pub fn is_set(&self, name: &str) -> bool {
        self.flags.contains_key(name)
    }

    /// The filter of `--jq`, unless it is empty.
    pub fn jq(&self) -> Option<&str> {
        self.flag("jq").filter(|filter| !filter.is_empty())
    }

    pub fn word(&self, at: usize) -> Option<&str> {
        self.words.get(at).map(String::as_str)
    }

    /// Returns exactly `N` words. If there are more or fewer, the error shows the usage.
    pub fn exactly<const N: usize>(&self) -> Result<[&str; N], Failure> {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        words.try_into().map_err(|_| Failure::usage())
    }

    /// Fails with the usage if there are more words.
    pub fn at_most(&self, most: usize) -> Result<(), Failure> {
        if self.words.len() > most { Err(Failure::usage()) } else { Ok(()) }
    }
}
