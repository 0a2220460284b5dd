//! A key-value store, with a server and a client for the protocol of Redis.

mod client;
mod commands;
mod engine;
mod pool;
mod reply;
mod resp;
pub mod server;
mod sled_engine;
pub mod store;

pub use client::Client;
pub use engine::Engine;
pub use pool::ThreadPool;
pub use reply::Reply;
pub use sled_engine::SledEngine;
pub use store::{Changes, Store};
