//! Fuzz targets for the decoders of the replicated state.

use super::command::{CommandResult, StateCommand};
use super::layout::{data_key, history_key, parse_data_key, parse_history_key};
use crate::keys::{decode_be, decode_decimal, decode_hex, encode_be, encode_decimal, encode_hex};

/// A command or result that can be decoded must survive encoding and decoding.
fn state_command(data: &[u8]) {
    if let Ok(command) = StateCommand::decode(data) {
        assert_eq!(StateCommand::decode(&command.encode()), Ok(command));
    }
    if let Ok(response) = CommandResult::decode(data) {
        assert_eq!(CommandResult::decode(&response.encode()), Ok(response));
    }
}

/// A table key that can be parsed must encode to the same bytes.
fn state_key(data: &[u8]) {
    if let Some((key, position)) = parse_data_key(data) {
        assert_eq!(data_key(&key, position), data);
    }
    if let Some(position) = parse_history_key(data) {
        assert_eq!(history_key(position), data);
    }
}

/// Numbers in the replicated state. A number that was read must stay the same after it is written and read
/// again.
fn key_number(data: &[u8]) {
    if let Ok(number) = decode_be(data) {
        assert_eq!(encode_be(number), data);
    }
    if let Ok(number) = decode_hex(data) {
        assert_eq!(decode_hex(&encode_hex(number)), Ok(number));
    }
    if let Ok(number) = decode_decimal(data) {
        assert_eq!(decode_decimal(&encode_decimal(number)), Ok(number));
    }
}

type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

/// Each parser with its name and some valid inputs.
pub const PARSERS: &[Parser] = &[
    ("key_number", key_number, &["\0\0\0\0\0\0\0\u{1}", "0x00000000000000ff", "18446744073709551615"]),
    ("state_command", state_command, &["\u{8}\u{3}\u{12}\0", "\u{8}\u{1}\u{1a}\u{2}\n\0"]),
    ("state_key", state_key, &["d\0\u{1}\0\0\0\0\0\0\0\u{7}\0\0\0\u{1}", "h\0\0\0\0\0\0\0\u{7}\0\0\0\u{1}"]),
];
