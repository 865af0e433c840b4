//! The interactive shell: the same commands without the program's name, with history and completion.

mod complete;
mod history;
pub mod words;

use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Config, Editor};
use tokio::runtime::Runtime;

use crate::catalog::ROOT;
use crate::command::Args;
use crate::failure::FAILED;
use crate::parser;
use crate::run::{credentials, execute, report};
use complete::Completion;

const PROMPT: &str = "\u{bb} ";

/// Reads and runs lines until the end of the input or `exit`. The exit code is 0, unless the input is a
/// script and a line of it has failed.
pub fn run(runtime: &Runtime, outer: &Args) -> u8 {
    // This asks for the password, which must not happen later, while a line is being completed.
    if let Err(failure) = credentials(outer) {
        return report(&[], &failure);
    }

    let mut editor = match new_editor(runtime, outer) {
        Ok(editor) => editor,
        Err(error) => {
            eprintln!("cannot read from this terminal: {error}");
            return FAILED;
        }
    };
    let history_file = load_history(&mut editor);
    let is_interactive = rustix::termios::isatty(rustix::stdio::stdin());

    let mut code = 0;
    loop {
        let line = match editor.readline(PROMPT) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => {
                eprintln!("cannot read the next line: {error}");
                code = FAILED;
                break;
            }
        };

        // A line with a user can have a password.
        if is_interactive && !line.contains("--user") {
            // This cannot fail, because it only changes memory.
            let _ = editor.add_history_entry(&line);
        }
        // Each line is saved immediately, because the terminal may be closed at any time.
        if let Some(file) = &history_file
            && let Err(error) = editor.append_history(file)
        {
            eprintln!("hint: {}: {error}", file.display());
        }

        match words::split(&line).map(without_program) {
            Ok(words) if words.is_empty() => {}
            Ok(words) if words == ["exit"] || words == ["quit"] => break,
            Ok(words) => code = code.max(run_line(runtime, outer, &words)),
            Err(open) => {
                eprintln!("{open}");
                code = FAILED;
            }
        }
    }

    if is_interactive { 0 } else { code }
}

type LineEditor<'a> = Editor<Completion<'a>, DefaultHistory>;

fn new_editor<'a>(runtime: &'a Runtime, outer: &'a Args) -> Result<LineEditor<'a>, ReadlineError> {
    let config = Config::builder().max_history_size(history::LINES_MAX)?.build();
    let mut editor = LineEditor::with_config(config)?;
    editor.set_helper(Some(Completion::new(runtime, outer)));
    Ok(editor)
}

/// Loads the lines of earlier sessions. Returns the file for the new ones, if there is one.
fn load_history(editor: &mut LineEditor<'_>) -> Option<PathBuf> {
    let file = match history::file() {
        Ok(file) => file,
        Err(error) => {
            eprintln!("hint: this session's history will not be saved: {error}");
            return None;
        }
    };

    if let Err(error) = editor.load_history(&file) {
        eprintln!("hint: {}: {error}", file.display());
    }
    Some(file)
}

/// Removes the program's name. People copy lines from texts in which they start with it.
fn without_program(mut words: Vec<String>) -> Vec<String> {
    if words.first().is_some_and(|first| first == ROOT.name) {
        words.remove(0);
    }
    words
}

/// Runs one line. The flags of the shell apply, unless the line has its own.
fn run_line(runtime: &Runtime, outer: &Args, words: &[String]) -> u8 {
    match parser::parse(&ROOT, words) {
        Ok(mut typed) => {
            for name in ["pd", "output", "cacert", "cert", "key", "user"] {
                if let (false, Some(value)) = (typed.args.is_set(name), outer.flag(name)) {
                    typed.args.flags.insert(name.to_owned(), value.to_owned());
                }
            }
            runtime.block_on(execute(typed))
        }
        Err((path, failure)) => report(&path, &failure),
    }
}
