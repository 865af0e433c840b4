//! Real stores that join, stop, leave or cannot be reached, and what PD does about them.

mod changes;
mod come_and_go;
mod garbage_collection;
mod on_call;
mod operators;
mod placement_rules;
mod rolling_restart;
mod scheduling;
mod stopped;
mod store_clients;
mod store_faults;
mod two_in_one_process;
mod unreached;
