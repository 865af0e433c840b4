//! The manual page for all commands. It is generated from the catalog.

use std::io;

use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use crate::command::{Command, Flag};
use crate::parser;

pub fn page(root: &Command) -> String {
    let mut page = Vec::new();
    // Writing to memory cannot fail.
    let _ = write(root, &mut page);
    String::from_utf8_lossy(&page).into_owned()
}

fn write(root: &Command, page: &mut Vec<u8>) -> io::Result<()> {
    let man = Man::new(parser::clap_of(root).version(env!("CARGO_PKG_VERSION")));
    man.render_title(page)?;
    man.render_name_section(page)?;
    man.render_synopsis_section(page)?;
    man.render_options_section(page)?;
    // clap_mangen would refer to a separate page for each command.
    let mut commands = Roff::new();
    commands.control("SH", ["COMMANDS"]);
    for child in &root.children {
        describe(root.name, child, &mut commands);
    }
    commands.to_writer(page)
}

/// Describes a command with its flags, and then its subcommands.
fn describe(parent: &str, command: &Command, page: &mut Roff) {
    if command.deprecated.is_some() {
        return;
    }
    let name = format!("{parent} {}", command.name);
    if command.runs() {
        page.control("TP", []);
        page.text([bold(name.as_str()), roman(format!(" {}", command.usage))]);
        page.text([roman(command.about)]);
        for flag in &command.flags {
            page.control("br", []);
            page.text([bold(spelled(flag)), roman(format!(": {}", flag.about))]);
        }
    }
    for child in &command.children {
        describe(&name, child, page);
    }
}

fn spelled(flag: &Flag) -> String {
    let short = flag.short.map(|short| format!("-{short}, ")).unwrap_or_default();
    let value = flag.value.map(|value| format!(" {value}")).unwrap_or_default();
    format!("{short}--{}{value}", flag.name)
}
