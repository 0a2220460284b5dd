//! A key-value store, and a server for Redis clients.

mod commands;
mod resp;
pub mod server;
pub mod store;
