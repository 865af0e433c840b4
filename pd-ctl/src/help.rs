//! Help texts in the layout of tikv/pd's `pd-ctl`, except that the top level groups its commands by task.

use crate::command::{Command, Flag};
use crate::examples;
use crate::parser::{GLOBAL_FLAGS, ROOT_FLAGS};

/// The whole help of a command. `path` leads from the root to the command.
pub fn of(root: &Command, path: &[&str]) -> String {
    let about = root.at(path).about;
    format!("{about}\n\n{}", usage_with(root, path, &examples::of(root, path)))
}

/// The help without its first line and examples. It is shown after a wrong command.
pub fn usage(root: &Command, path: &[&str]) -> String {
    usage_with(root, path, "")
}

fn usage_with(root: &Command, path: &[&str], examples: &str) -> String {
    let command = root.at(path);
    let full = std::iter::once(root.name).chain(path.iter().copied()).collect::<Vec<_>>().join(" ");
    let mut text = "Usage:\n".to_owned();
    if command.runs() {
        let usage = if command.usage.is_empty() { String::new() } else { format!(" {}", command.usage) };
        text.push_str(&format!("  {full}{usage} [flags]\n"));
    }
    if !command.children.is_empty() {
        text.push_str(&format!("  {full} [command]\n"));
    }
    text.push_str(examples);
    let sections = command.sections();
    let width =
        sections.iter().flat_map(|(_, children)| children).map(|child| child.name.len()).max().unwrap_or(0);
    for (section, children) in sections {
        text.push_str(&format!("\n{section} Commands:\n"));
        for child in children {
            text.push_str(&format!("  {:width$} {}\n", child.name, child.about));
        }
    }
    let name = path.last().copied().unwrap_or(root.name);
    let help = format!("help for {name}");
    let mut own = command.flags.clone();
    if path.is_empty() {
        own.extend(ROOT_FLAGS);
        own.extend(GLOBAL_FLAGS);
    }
    text.push_str(&format!("\nFlags:\n{}", flags(&own, Some(&help))));
    if !path.is_empty() {
        text.push_str(&format!("\nGlobal Flags:\n{}", flags(&GLOBAL_FLAGS, None)));
    }
    if !command.children.is_empty() {
        text.push_str(&format!("\nUse \"{full} [command] --help\" for more information about a command.\n"));
    }
    text
}

/// With `help`, the flags are sorted. The global flags keep their order, in which the address of PD is last,
/// as in the usage of tikv/pd's tool.
fn flags(flags: &[Flag], help: Option<&str>) -> String {
    let mut lines: Vec<(String, &str, String)> = Vec::new();
    for flag in flags {
        let short = flag.short.map_or_else(|| "    ".to_owned(), |short| format!("-{short}, "));
        let value = flag.value.map(|value| format!(" {value}")).unwrap_or_default();
        let default = flag.default.map(|default| format!(" (default \"{default}\")")).unwrap_or_default();
        lines.push((format!("{short}--{}{value}", flag.name), flag.name, format!("{}{default}", flag.about)));
    }
    if let Some(help) = help {
        lines.push(("-h, --help".into(), "help", help.into()));
        lines.sort_by_key(|(_, name, _)| *name);
    }
    let width = lines.iter().map(|(left, ..)| left.len()).max().unwrap_or(0);
    lines.iter().map(|(left, _, about)| format!("  {left:width$}   {about}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::{Command, of};
    use crate::catalog::ROOT;

    #[test]
    fn the_everyday_commands_come_first() {
        let help = of(&ROOT, &[]);
        assert!(help.contains("[command]\n\nEveryday Commands:\n  status "), "{help}");
        assert!(of(&ROOT, &["plan"]).contains("\n\nAvailable Commands:\n  drain "));
    }

    /// `make generate` writes the list, which has the first two levels of commands.
    #[test]
    fn generated_list_of_commands_is_current() {
        const MARKER: &str = "<!-- `make generate` writes the rest of this page. -->\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/pd-ctl.md");
        let page = std::fs::read_to_string(path).unwrap();
        let row = |parent: &str, command: &Command| {
            let usage = if command.runs() { command.usage } else { "..." };
            let cell = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
            format!(
                "| `{}` | {} |\n",
                cell(&format!("{parent} {} {usage}", command.name)),
                cell(command.about)
            )
        };

        let mut made = format!("{}{MARKER}", page.split_once(MARKER).unwrap().0);
        for (section, commands) in ROOT.sections() {
            made += &format!("\n### {section}\n\n| command | purpose |\n|---|---|\n");
            for command in commands {
                made += &row("", command);
                for child in command.sections().into_iter().flat_map(|(_, children)| children) {
                    made += &row(command.name, child);
                }
            }
        }

        if std::env::var_os("UPDATE").is_some() {
            return std::fs::write(path, &made).unwrap();
        }
        let differs = made.lines().zip(page.lines()).find(|(made, written)| made != written);
        assert!(made == page, "docs/pd-ctl.md is outdated, run `make generate`: {differs:?}");
    }
}
