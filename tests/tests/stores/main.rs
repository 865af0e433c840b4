//! Real stores that join, stop, leave or cannot be reached, and what PD does about them.

mod changes;
mod come_and_go;
mod scheduling;
mod stopped;
mod two_in_one_process;
mod unreached;
