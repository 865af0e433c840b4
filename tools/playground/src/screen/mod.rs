//! Terminal output: lines that stay, and below them a few lines that are redrawn in place. Without a
//! terminal, only the lines that stay are printed, without escape sequences.

mod live;
mod stage;
mod user_input;

pub use live::Screen;
pub use user_input::{UserAction, UserInput, stopped};
