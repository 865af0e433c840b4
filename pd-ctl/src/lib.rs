//! `pd-ctl`: the command-line tool to observe and control the cluster. Its commands, flags and responses are
//! the same as in tikv/pd's `pd-ctl`. In addition, every failure has a non-zero exit code and says what to
//! do.

mod catalog;
mod client;
mod command;
mod command_output;
mod completion;
mod examples;
mod failure;
#[cfg(feature = "fuzz")]
pub mod fuzz;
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

pub use failure::FAILED;
pub use run::{output, program};
