//! Fuzz targets for the decoders of the replicated state.

use super::command::{CommandResult, StateCommand};
use super::layout::{data_key, history_key, parse_data_key, parse_history_key};

/// A command or result that can be decoded must survive encoding and decoding.
pub fn state_command(data: &[u8]) {
    if let Ok(command) = StateCommand::decode(data) {
        assert_eq!(StateCommand::decode(&command.encode()), Ok(command));
    }
    if let Ok(response) = CommandResult::decode(data) {
        assert_eq!(CommandResult::decode(&response.encode()), Ok(response));
    }
}

/// A table key that can be parsed must encode to the same bytes.
pub fn state_key(data: &[u8]) {
    if let Some((key, position)) = parse_data_key(data) {
        assert_eq!(data_key(&key, position), data);
    }
    if let Some(position) = parse_history_key(data) {
        assert_eq!(history_key(position), data);
    }
}
