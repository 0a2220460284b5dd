//! A key-value store, with a server and a client for the protocol of Redis.

mod client;
mod commands;
mod engine;
mod metrics;
mod pool;
mod reply;
mod resp;
pub mod server;
pub mod store;

pub use client::Client;
pub use commands::execute;
pub use engine::Engine;
pub use pool::ThreadPool;
pub use reply::Reply;
pub use server::{Job, listen};
pub use store::{Changes, Store};
