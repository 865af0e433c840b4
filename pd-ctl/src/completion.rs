//! `completion`: the scripts that complete commands in bash, zsh and fish.

pub mod values;

use clap_complete::{Shell, generate};

use crate::catalog::ROOT;
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::parser;

pub fn command() -> Command {
    let about = "print the completion script for a shell";
    Command::group(
        "completion",
        about,
        vec![
            Command::new(
                "bash",
                "",
                "print the completion script for bash",
                Work::Local(|args| script(args, Shell::Bash)),
            ),
            Command::new(
                "zsh",
                "",
                "print the completion script for zsh",
                Work::Local(|args| script(args, Shell::Zsh)),
            ),
            Command::new(
                "fish",
                "",
                "print the completion script for fish",
                Work::Local(|args| script(args, Shell::Fish)),
            ),
        ],
    )
}

fn script(args: &Args, shell: Shell) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let mut script = Vec::new();
    generate(shell, &mut parser::clap_of(&ROOT), ROOT.name, &mut script);
    // clap_complete 4.6 writes the dash of the program's name in two ways. Without this fix, bash finds no
    // subcommands.
    let mut script = String::from_utf8_lossy(&script).replace("pd__subcmd__ctl", "pd__ctl");
    if shell == Shell::Fish {
        script += &fish_arguments(&[]);
    }
    Ok(CommandOutput::words(script))
}

/// clap_complete leaves the values of arguments out of its script for fish.
fn fish_arguments(path: &[&str]) -> String {
    let (mut script, values) = (String::new(), values::of_argument(&ROOT, path));
    if !values.is_empty() {
        let seen: Vec<String> =
            path.iter().map(|name| format!("__fish_seen_subcommand_from {name}")).collect();
        script = format!(
            "complete -c {} -n \"{}\" -f -a \"{}\"\n",
            ROOT.name,
            seen.join("; and "),
            values.join(" ")
        );
    }
    script.extend(ROOT.at(path).children.iter().map(|child| fish_arguments(&[path, &[child.name]].concat())));
    script
}
