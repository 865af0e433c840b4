//! `pd-ctl`: the command-line tool to observe and control the cluster. Its commands, flags and responses are
//! the same as in tikv/pd's `pd-ctl`. In addition, every failure has a non-zero exit code and says what to
//! do.

mod catalog;
mod client;
mod command;
mod command_output;
mod completion;
mod failure;
mod health;
mod help;
mod jq;
mod key_text;
mod manual;
mod parser;
mod request;
mod run;
mod session;
mod shell;
mod standard_input;
mod table;
mod table_names;
mod top;
mod units;
mod unsupported;
mod why;

use std::process::ExitCode;

fn main() -> ExitCode {
    let words: Result<Vec<String>, _> =
        std::env::args_os().skip(1).map(std::ffi::OsString::into_string).collect();
    let Ok(words) = words else {
        eprintln!(
            "an argument is not UTF-8; keys with other bytes can be written in hexadecimal (--format=hex)"
        );
        return ExitCode::from(failure::FAILED);
    };
    ExitCode::from(run::program(&words))
}
