//! Clients that read and write data in real stores.

mod batch_commands;
mod log_sync;
mod stock_client;
