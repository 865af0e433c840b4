//! Reads what people type and save: text in the encodings that editors write, TOML with characters that chat
//! programs insert, and words of fixed lists in any letter case.
//!
//! For output, it formats numbers and keys for people, generates man pages and shell completions, and keeps
//! line breaks in untrusted text out of logs. It works only on values, so callers open the files themselves.

mod generate;
mod invisible;
pub mod key_text;
pub mod number_text;
mod one_line;
mod text;
mod toml;
mod word;

pub use generate::Generate;
pub use invisible::{Invisible, invisible};
pub use one_line::OneLine;
pub use text::{BYTES_MAX, TextError, decode, read};
pub use toml::read_toml;
pub use word::{boolean, choose, find, plain, same};
