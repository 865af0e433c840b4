//! The manual page of a program and its completions for shells, made from the program's own flags.

use clap::{Command, ValueEnum};
use clap_complete::Shell;
use clap_mangen::Man;

/// What a program prints for `--generate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Generate {
    /// The manual page, for `man`
    Man,
    /// Completions for bash
    Bash,
    /// Completions for zsh
    Zsh,
    /// Completions for fish
    Fish,
}

impl Generate {
    /// The text for the program that `command` describes.
    pub fn text(self, command: Command) -> String {
        let shell = match self {
            Self::Man => return manual_page(command),
            Self::Bash => Shell::Bash,
            Self::Zsh => Shell::Zsh,
            Self::Fish => Shell::Fish,
        };
        let (mut command, mut script) = (command, Vec::new());
        let name = command.get_name().to_owned();
        clap_complete::generate(shell, &mut command, name, &mut script);
        String::from_utf8_lossy(&script).into_owned()
    }
}

fn manual_page(command: Command) -> String {
    let mut page = Vec::new();
    // Writing to memory cannot fail.
    let _ = Man::new(command).render(&mut page);
    String::from_utf8_lossy(&page).into_owned()
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn each_kind_names_the_flags_of_the_program() {
        for kind in Generate::value_variants() {
            let command = Command::new("example").about("Shows flags").arg(Arg::new("depth").long("depth"));
            let text = kind.text(command);
            assert!(text.contains("example") && text.contains("depth"), "{kind:?}: {text}");
        }
    }
}
